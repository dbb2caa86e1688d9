//! The group coordinators of one shard: one for each partition of `__consumer_offsets` that it leads.

mod cluster;
mod overdue;
mod unknown_starts;

use crate::context::{Context, Deadline};
use crate::coordinators::host::{Host, HostedCoordinator, partition_of, place};
use crate::interface::metrics::{GroupMetrics, HealthIssue};
use crate::interface::operation::{Outcome, ReplyTo, ShardOp};
use crate::replicas::Replicas;
use cluster::{NewTopics, Snapshot};
use coordinator::group::cluster::{Cluster, ClusterChange, NEW_TOPIC_MS};
use coordinator::group::command::{Command, OffsetCommit, Reply};
use coordinator::group::{Coordinator, DeletedTopic, Expired, GroupView};
use coordinator::machine::Producer;
use log::Admission;
use metadata::config::Settings;
use metadata::names::CONSUMER_OFFSETS;
use metadata::{Delta, Image, TopicChange};
use std::sync::Arc;
use std::task::Poll::{self, Ready};
use types::{ErrorCode, PartitionIndex, ProducerId, Rng, TopicPartition};
use unknown_starts::UnknownStarts;

/// How long the warning about a group's expired offsets lasts.
const EXPIRY_WARNING_MS: i64 = 24 * 60 * 60 * 1000;

#[derive(Default)]
pub(crate) struct Groups {
    pub host: Host<Coordinator>,
    pub unknown_starts: UnknownStarts,
    /// A copy of the broker's settings that snapshots share.
    settings: Option<Arc<Settings>>,
    new_topics: NewTopics,
}

impl HostedCoordinator for Coordinator {
    const TOPIC: &'static str = CONSUMER_OFFSETS;
    const DUE: Deadline = Deadline::Groups;

    fn outcome(reply: Reply) -> Outcome {
        Outcome::Group(reply)
    }
}

impl Groups {
    /// The partition of `__consumer_offsets` that a group belongs to, if the topic exists.
    pub(crate) fn partition(context: &Context, group: &str) -> Option<TopicPartition> {
        partition_of(context, CONSUMER_OFFSETS, group)
    }

    /// A command for a group's coordinator.
    pub(crate) fn shard_op(context: &Context, group: &str, command: Command) -> ShardOp {
        match Groups::partition(context, group) {
            Some(partition) => {
                ShardOp::Group { partition: partition.partition, command: Box::new(command), verified: None }
            }
            None => ShardOp::refused(ErrorCode::COORDINATOR_NOT_AVAILABLE, String::new()),
        }
    }

    /// `verified` is the id of a transaction verification that succeeded.
    pub(crate) fn perform(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        partition: PartitionIndex,
        command: Command,
        verified: Option<u64>,
        to: ReplyTo,
    ) -> Poll<Outcome> {
        if let Command::OffsetCommit(OffsetCommit { transaction: Some(producer), .. }) = &command
            && let Some(refused) = self.admit(context, replicas, partition, *producer, verified)
        {
            return Ready(refused);
        }
        self.host.perform(context, replicas, partition, command, to)
    }

    /// Checks that offsets may be committed in the producer's transaction. Returns the outcome if they may not, or not
    /// yet.
    fn admit(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        partition: PartitionIndex,
        producer: Producer,
        verified: Option<u64>,
    ) -> Option<Outcome> {
        self.host.active(partition)?;
        let replica = replicas.leader(place::<Coordinator>(context, partition)?)?;
        match replica.admit_producer(producer.id, producer.epoch, verified, context.next_id())? {
            Admission::Granted => None,
            Admission::Ask(question) => Some(Outcome::Unverified { question, producer, records: bytes::Bytes::new() }),
            Admission::Late => {
                let message = "a transaction ended during verification with the transaction coordinator; retry";
                Some(Outcome::refused(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS, message))
            }
        }
    }

    /// Starts the coordinator of a `__consumer_offsets` partition that this shard now leads.
    pub(crate) fn begin(&mut self, context: &mut Context, replicas: &mut Replicas, partition: TopicPartition) {
        let rng = Rng::new(context.rng.next_u64());
        let machine = Coordinator::new(config(context), self.snapshot(context), rng);
        self.host.host(context, replicas, partition, machine);
    }

    /// A marker ended a producer's transaction in this partition.
    pub(crate) fn end_transaction(&mut self, partition: PartitionIndex, producer: ProducerId, commit: bool) {
        // A loading coordinator replays the marker itself.
        if let Some(machine) = self.host.active(partition) {
            machine.end_transaction(producer, commit);
        }
    }

    /// Deletes the offsets of deleted topics.
    pub(crate) fn forget_offsets(&mut self, context: &mut Context, replicas: &mut Replicas, topics: &[DeletedTopic]) {
        let deleted = topics.iter().map(|topic| topic.name.clone()).collect();
        self.update_cluster(context, &ClusterChange { topics: deleted, ..ClusterChange::default() });
        let now = context.now;
        self.host.decide_on_all(context, replicas, |machine| machine.topics_deleted(now, topics));
    }

    pub(crate) fn review_memory(&mut self, context: &mut Context, replicas: &mut Replicas) {
        self.unknown_starts.expire(context.now.at);
        if self.new_topics.values().all(|at| context.now.at.ms_since(*at) >= NEW_TOPIC_MS) {
            self.new_topics.clear();
        }
        self.expire_overdue(context, replicas);
    }

    /// Applies changed settings.
    pub(crate) fn configure(&mut self, context: &Context) {
        let config = config(context);
        self.host.machines_mut().for_each(|machine| machine.configure(config.clone()));
        self.settings = None;
        self.update_cluster(context, &ClusterChange::default());
    }

    pub(crate) fn image_changed(&mut self, context: &Context, last: &Image, delta: &Delta) {
        if self.host.machines().next().is_some() {
            for (id, change) in &delta.topics {
                match change {
                    TopicChange::Created => drop(self.new_topics.insert(*id, context.now.at)),
                    TopicChange::Deleted(_) => drop(self.new_topics.remove(id)),
                    TopicChange::Changed(_) => {}
                }
            }
            self.update_cluster(context, &cluster::change(last, &context.image, delta));
        }
    }

    fn update_cluster(&mut self, context: &Context, change: &ClusterChange) {
        let cluster = self.snapshot(context);
        self.host.machines_mut().for_each(|machine| machine.update_cluster(cluster.clone(), change));
    }

    fn snapshot(&mut self, context: &Context) -> Arc<dyn Cluster> {
        let settings = self.settings.get_or_insert_with(|| Arc::new(context.settings.values.clone())).clone();
        let (image, new_topics) = (context.image.clone(), self.new_topics.clone());
        Arc::new(Snapshot { image, settings, has_zookeeper: context.node.has_zookeeper, new_topics })
    }

    pub(crate) fn metrics(&self) -> Vec<GroupMetrics> {
        self.host.machines().flat_map(metrics).collect()
    }

    /// Names the groups whose offsets expired recently.
    pub(crate) fn health_issues(&self, context: &Context) -> Option<HealthIssue> {
        let is_recent = |expired: &&Expired| context.now.wall.0 - expired.at.0 < EXPIRY_WARNING_MS;
        let expired = self.host.machines().flat_map(Coordinator::expired).filter(is_recent);
        let named: Vec<&str> = expired.map(|expired| expired.group.as_str()).collect();
        let text = "groups whose offsets expired in the last day (offsets.retention.minutes), so their consumers \
             will start from auto.offset.reset";
        (!named.is_empty()).then(|| HealthIssue::note("expired_offsets", format!("{text}: {}", named.join(", "))))
    }
}

fn metrics(machine: &Coordinator) -> Vec<GroupMetrics> {
    let of_group = |view: GroupView<'_>| GroupMetrics {
        group: view.id().clone(),
        kind: view.group_type().name(),
        state: view.state(),
        members: view.members(),
        committed: view.committed().map(|(topic, index, offset)| (topic.clone(), index, offset)).collect(),
    };
    machine.views().map(of_group).collect()
}

/// Offsets from an old backup would otherwise expire before their consumers have restarted.
fn config(context: &Context) -> coordinator::group::Config {
    let mut config = context.settings.group_config();
    config.clock_uncertainty_ms = context.time.uncertainty_ms();
    if context.settings.values.pauses_retention() {
        config.offsets_retention_ms = i64::MAX;
    }
    config
}
