//! The share coordinators of one shard, one for each partition of `__share_group_state` that it leads, and the
//! persister through which the shard reaches any share coordinator.

mod persister;
mod pruning;
pub(crate) mod rpc;

pub(crate) use persister::{Action, Call};

use crate::context::{Context, Deadline};
use crate::coordinators::host::{Host, HostedCoordinator, partition_of, place};
use crate::interface::metrics::SharePosition;
use crate::interface::operation::{Outcome, ReplyTo, ShardOp};
use crate::interface::share_state::{Op, Timer};
use crate::replicas::Replicas;
use coordinator::share_state::{self, Command, Config, Coordinator, Effect, Failure, Key, Request};
use metadata::config::TopicConfig;
use metadata::names::SHARE_GROUP_STATE;
use persister::Persister;
use pruning::Pruning;
use std::task::Poll;
use types::{PartitionIndex, Text, TopicPartition};

#[derive(Default)]
pub(crate) struct ShareState {
    pub host: Host<Coordinator>,
    pub persister: Persister,
    pub pruning: Pruning,
}

impl HostedCoordinator for Coordinator {
    const TOPIC: &'static str = SHARE_GROUP_STATE;
    const DUE: Deadline = Deadline::ShareState(Timer::Coordinators);
    const COMMIT_TIMEOUT: metadata::config::Setting<i64> = setting!("share.coordinator.write.timeout.ms");

    fn outcome(reply: share_state::Reply) -> Outcome {
        Outcome::ShareState(Box::new(reply))
    }
}

impl ShareState {
    pub(crate) fn perform(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        partition: PartitionIndex,
        command: Command,
        to: ReplyTo,
    ) -> Poll<Outcome> {
        let partition_exists = context.image.partition(command.key.partition).is_some();
        self.host.perform(context, replicas, partition, Request { command, partition_exists }, to)
    }

    pub(crate) fn image_changed(&mut self, context: &mut Context, replicas: &mut Replicas, delta: &metadata::Delta) {
        if !delta.configs.is_empty() {
            self.configure(context);
        }
        if !delta.topics.is_empty() {
            self.persister.retry_now();
        }
        if delta.topics.values().any(|change| matches!(change, metadata::TopicChange::Deleted(_))) {
            self.remove_deleted_topics(context, replicas);
        }
    }

    /// This shard has gained or lost the leadership of a partition of `__share_group_state`.
    pub(crate) fn lead(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        partition: TopicPartition,
        leads: bool,
    ) {
        self.pruning.cancel(partition);
        match leads {
            true => self.host.host(context, replicas, partition, Coordinator::new(config(context))),
            false => self.host.unhost(context, partition.partition),
        }
    }

    /// Returns whether the coordinators had any effects.
    pub(crate) fn run_effects(&mut self, context: &mut Context, replicas: &mut Replicas) -> bool {
        let effects = self.host.take_effects();
        for (index, effect) in &effects {
            let Some(machine) = self.host.active(*index) else { continue };
            match effect {
                Effect::Loaded => {
                    self.persister.retry_now();
                    machine.remove_deleted_topics(|topic| context.image.topic(topic).is_some());
                    self.host.schedule(context, *index);
                }
                Effect::Prune(prune) => {
                    if let Some(partition) = place::<Coordinator>(context, *index) {
                        self.pruning.start(context, replicas, partition, prune.before);
                    }
                }
            }
        }
        !effects.is_empty()
    }

    fn remove_deleted_topics(&mut self, context: &mut Context, replicas: &mut Replicas) {
        let image = context.image.clone();
        self.host.decide_on_all(context, replicas, |machine| {
            machine.remove_deleted_topics(|topic| image.topic(topic).is_some());
            share_state::Decision::default()
        });
    }

    /// The progress of each share partition that has a start offset.
    pub(crate) fn positions(&self, image: &metadata::Image) -> Vec<SharePosition> {
        let states = self.host.machines().filter(|machine| machine.is_loaded()).flat_map(Coordinator::states);
        let started = states.filter(|(_, state)| state.start_offset != share_state::UNINITIALIZED_OFFSET);
        let positions = started.filter_map(|(key, state)| {
            let (group, topic) = (key.group.clone(), image.topic(key.partition.topic)?.name.clone());
            let (start_offset, complete) = (state.start_offset, state.delivery_complete_count.max(0).into());
            Some(SharePosition { group, topic, partition: key.partition.partition, start_offset, complete })
        });
        positions.collect()
    }

    /// The configs of the broker or of the topic may have changed.
    fn configure(&mut self, context: &Context) {
        let mut current = None;
        for machine in self.host.machines_mut() {
            machine.configure(current.get_or_insert_with(|| config(context)).clone());
        }
    }
}

/// The partition of `__share_group_state` that holds a share partition's state, if the topic exists.
pub(crate) fn partition(context: &Context, key: &Key) -> Option<TopicPartition> {
    partition_of(context, SHARE_GROUP_STATE, &key.to_string())
}

/// An operation that reaches the command's coordinator on any node. Its outcome is for [`reply_of`].
pub(crate) fn call_op(command: Command) -> ShardOp {
    ShardOp::ShareState(Box::new(Op::Call(command)))
}

pub(crate) fn reply_of(outcome: Outcome) -> share_state::Reply {
    match outcome {
        Outcome::ShareState(reply) => *reply,
        other => {
            let (code, message) = other.into_response_error();
            Err(Failure { code, message })
        }
    }
}

/// The topic can have any configs: an operator may have created it, or a release without share groups.
fn config(context: &Context) -> Config {
    let settings = &context.settings;
    let overrides = context.image.topic_overrides(&Text::from_static(SHARE_GROUP_STATE));
    let topic = TopicConfig::effective(&settings.values, overrides);
    let updates = settings.unsigned(setting!("share.coordinator.snapshot.update.records.per.snapshot"));
    Config {
        // Compaction would keep only the last of a share partition's updates.
        updates_per_snapshot: if topic.cleanup_policy.compact { 0 } else { u32::try_from(updates).unwrap_or(0) },
        prune_interval_ms: settings.unsigned(setting!("share.coordinator.state.topic.prune.interval.ms")).max(1),
        cold_snapshot_interval_ms: settings
            .unsigned(setting!("share.coordinator.cold.partition.snapshot.interval.ms"))
            .max(1),
        message_bytes_max: usize::try_from(topic.max_message_bytes).unwrap_or(0),
        has_retention: topic.cleanup_policy.delete && topic.retention_ms >= 0,
    }
}
