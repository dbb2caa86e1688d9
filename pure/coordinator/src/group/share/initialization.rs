//! Creates the state of subscribed partitions in the share coordinator, after which they can be assigned.
//!
//! The state is also verified after loading, and when `__share_group_state` is deleted. That or a power failure can
//! remove it while the group still lists it, and partition leaders could then never serve the group again.
//!
//! A partition whose state was lost is logged. It restarts at `share.auto.offset.reset`, or at its first record if only
//! lower partitions still have state. A partition that is added later, or whose topic is created while a member
//! subscribes to it, starts at its first record. Kafka before 4.4 starts those at `share.auto.offset.reset`.

use super::Config;
use super::command::Partitions;
use super::operations::{self, Kind, Results};
use super::state::{Group, Ledger, of_topic, partitions_of};
use crate::group::Step;
use crate::group::cluster::{Cluster, Topic};
use crate::group::command::Failure;
use crate::group::state::milliseconds;
use crate::machine::{Note, Record};
use crate::share_state::{Op, UNINITIALIZED_OFFSET};
use std::collections::BTreeSet;
use types::{ErrorCode, Instant, Offset, Text, Timestamp, TopicPartition};

/// Most partitions that have state in one share group.
const PARTITIONS_MAX: usize = 100_000;

pub(super) enum Plan {
    Nothing,
    /// An operation is running.
    Running {
        since: Timestamp,
    },
    BackingOff,
    Verify,
    Initialize {
        state_epoch: i32,
        partitions: Partitions,
        intent: Record,
    },
    /// Topics have grown beyond the limit. The members keep the partitions that they have.
    TooLarge(Failure),
}

impl Plan {
    /// Since when members have been waiting for partitions that may be ready at any moment.
    pub fn waiting_since(&self, now: Timestamp) -> Option<Timestamp> {
        match self {
            Plan::Running { since } => Some(*since),
            Plan::Verify | Plan::Initialize { .. } => Some(now),
            Plan::Nothing | Plan::BackingOff | Plan::TooLarge(_) => None,
        }
    }
}

impl Group {
    /// Fails only a heartbeat that changes the subscription.
    pub(super) fn plan_initialization(
        &self,
        step: &Step,
        state_epoch: i32,
        topics: &BTreeSet<&Text>,
        has_new_topics: bool,
    ) -> Result<Plan, Failure> {
        if let Some(since) = step.share.running_since(&self.id) {
            return Ok(Plan::Running { since });
        }
        if self.volatile.retry_at.is_some_and(|at| step.now.at < at) {
            return Ok(Plan::BackingOff);
        }
        let all =
            topics.iter().filter_map(|name| step.metadata.cluster.topic(name)).flat_map(|topic| partitions_of(&topic));
        let partitions: Partitions =
            all.filter(|one| !self.ledger.initialized.contains(one)).take(PARTITIONS_MAX + 1).collect();
        if partitions.is_empty() {
            return Ok(if self.volatile.needs_verification { Plan::Verify } else { Plan::Nothing });
        }
        let mut ledger = self.ledger.clone();
        ledger.begin_initializing(partitions.iter().copied());
        match self.bounded_ledger_record(step, &ledger) {
            Ok(intent) => Ok(Plan::Initialize { state_epoch, partitions, intent }),
            Err(failure) if has_new_topics => Err(failure),
            Err(failure) => Ok(Plan::TooLarge(failure)),
        }
    }

    /// The record for a ledger that has grown. Half a batch leaves room for every topic to be listed twice.
    pub(super) fn bounded_ledger_record(&self, step: &Step, ledger: &Ledger) -> Result<Record, Failure> {
        let (record, bytes_max) =
            (self.ledger_record(&*step.metadata.cluster, ledger), step.config.message_bytes_max / 2);
        if ledger.initializing.len() + ledger.initialized.len() <= PARTITIONS_MAX && record.size_bytes() <= bytes_max {
            return Ok(record);
        }
        let message = format!(
            "The share group would exceed {PARTITIONS_MAX} partitions or {bytes_max} bytes of topic metadata. \
             Subscribe to fewer topics, or delete the offsets of unused ones."
        );
        Err(Failure::new(ErrorCode::GROUP_MAX_SIZE_REACHED, message))
    }

    pub(super) fn start_initialization(&mut self, step: &mut Step, config: &Config, plan: Plan) {
        let retry_at = step.now.at.plus_ms(milliseconds(config.initialize_retry_interval_ms));
        match plan {
            Plan::Nothing | Plan::Running { .. } | Plan::BackingOff => {}
            Plan::Verify => {
                let ops = self.ledger.initialized.iter().map(|partition| (*partition, Op::Summarize));
                operations::start(step, &self.id, Kind::Verify { retry_at }, ops.collect());
            }
            Plan::Initialize { state_epoch, partitions, intent } => {
                step.out.records.push(intent);
                let has_safe_defaults = self.uses_safe_defaults(step);
                let ops = partitions.into_iter().map(|partition| {
                    let is_added = self.is_added(&*step.metadata.cluster, partition);
                    let start_offset = if is_added { Offset::ZERO } else { UNINITIALIZED_OFFSET };
                    (partition, Op::Initialize { state_epoch, start_offset, has_safe_defaults })
                });
                let ops = ops.collect();
                operations::start(step, &self.id, Kind::Initialize { retry_at }, ops);
            }
            Plan::TooLarge(failure) => self.back_off(step, retry_at, &failure),
        }
    }

    /// Whether the partition was created after the group had subscribed to its topic. All its records are then new to the group.
    fn is_added(&self, cluster: &dyn Cluster, partition: TopicPartition) -> bool {
        match self.ledger.initialized.range(of_topic(partition.topic)).next_back() {
            Some(last) => *last < partition,
            None => cluster.topic_by_id(partition.topic).is_some_and(|topic| self.was_awaited(&topic)),
        }
    }

    /// The new value of `Volatile::awaited`, when the group subscribes to `topics`.
    pub(super) fn awaited(&self, cluster: &dyn Cluster, topics: &BTreeSet<&Text>) -> BTreeSet<Text> {
        let is_awaited = |name: &&&Text| {
            cluster.topic(name).is_none_or(|topic| {
                self.was_awaited(&topic)
                    && self.subscribers.contains_key(**name)
                    && self.ledger.assignable(&topic).next().is_none()
            })
        };
        topics.iter().filter(is_awaited).map(|name| name.detached()).collect()
    }

    fn was_awaited(&self, topic: &Topic) -> bool {
        match &self.volatile.awaited {
            Some(awaited) => awaited.contains(&topic.name),
            // A heartbeat lists the subscribed topics in the ledger, so any other was created since the last one.
            None => self.ledger.initializing.range(of_topic(topic.id)).next().is_none(),
        }
    }

    pub(super) fn initialized(&mut self, step: &mut Step, retry_at: Instant, results: Results) {
        let (mut created, mut incomplete, mut failure) = (Partitions::new(), BTreeSet::new(), None);
        for (partition, result) in results {
            match result.map(drop).map_err(|failure| (failure.code, failure)) {
                // Fenced by state that is newer than the group's records, which is kept.
                Ok(()) | Err((ErrorCode::FENCED_STATE_EPOCH, _)) => drop(created.insert(partition)),
                Err((ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, _)) => {}
                Err((_, error)) => {
                    incomplete.insert(partition.topic);
                    failure = Some(error);
                }
            }
        }
        // A topic's partitions are retried together, so that `is_added` has the same result.
        created.retain(|partition| !incomplete.contains(&partition.topic));
        self.mark_initialized(step, &created);
        failure.inspect(|failure| self.back_off(step, retry_at, failure));
    }

    pub(super) fn mark_initialized(&self, step: &mut Step, partitions: &Partitions) {
        let mut ledger = self.ledger.clone();
        ledger.initializing.retain(|partition| !partitions.contains(partition));
        ledger.initialized.extend(partitions);
        self.store_ledger(step, &ledger);
    }

    pub(super) fn verified(&mut self, step: &mut Step, retry_at: Instant, results: Results) {
        let (mut ledger, mut failure) = (self.ledger.clone(), None);
        for (partition, result) in results {
            match result {
                Ok(Some(state)) if state.state_epoch == 0 && state.start_offset == UNINITIALIZED_OFFSET => {
                    ledger.initialized.remove(&partition);
                }
                Err(error) if error.code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => failure = Some(error),
                Ok(_) | Err(_) => {}
            }
        }
        let lost = self.ledger.initialized.len() - ledger.initialized.len();
        if lost > 0 {
            let what = format!(
                "the share coordinator has lost the state of {lost} partition(s); they restart at share.auto.offset.reset"
            );
            step.out.notes.push(Note { of: self.id.clone(), what, is_news: true });
        }
        // Verified again after a change, whose record may not be appended.
        self.volatile.needs_verification = lost > 0 || failure.is_some();
        self.store_ledger(step, &ledger);
        failure.inspect(|failure| self.back_off(step, retry_at, failure));
    }

    pub(super) fn store_ledger(&self, step: &mut Step, ledger: &Ledger) {
        if *ledger != self.ledger {
            step.out.records.push(self.ledger_record(&*step.metadata.cluster, ledger));
        }
    }

    fn back_off(&mut self, step: &mut Step, retry_at: Instant, failure: &Failure) {
        self.volatile.retry_at = Some(retry_at);
        let reason = failure.message.clone().unwrap_or_else(|| failure.code.to_string());
        let what = format!(
            "failed to initialize share state, retrying after group.share.initialize.retry.interval.ms: {reason}"
        );
        step.out.notes.push(Note { of: self.id.clone(), what, is_news: true });
    }
}
