//! The group, transaction and share coordinators of a shard, and what applies to all three.

mod groups;
mod host;
pub(crate) mod share_state;
mod transactions;
pub(crate) mod txn_markers;

pub(crate) use groups::Groups;
pub(crate) use transactions::{Event, Transactions, by_topic, find, runs};

use crate::context::Context;
use crate::interface::metrics::HealthIssue;
use crate::interface::operation::{Outcome, ShardOp};
use crate::replicas::Replicas;
use bytes::Bytes;
use metadata::names::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};
use share_state::ShareState;
use types::{ErrorCode, TopicPartition};

#[derive(Default)]
pub(crate) struct Coordinators {
    pub groups: Groups,
    pub transactions: Transactions,
    pub share_state: ShareState,
}

impl Coordinators {
    /// This shard has gained or lost the leadership of an internal topic's partition, and with it a coordinator.
    pub fn lead(&mut self, context: &mut Context, replicas: &mut Replicas, partition: TopicPartition, leads: bool) {
        // Only the id of a deleted topic is known.
        let topic = context.image.topic(partition.topic).map(|topic| topic.name.clone());
        match (topic.as_deref(), leads) {
            (Some(CONSUMER_OFFSETS), true) => self.groups.begin(context, replicas, partition),
            (Some(CONSUMER_OFFSETS), false) => self.groups.host.unhost(context, partition.partition),
            (Some(SHARE_GROUP_STATE), leads) => self.share_state.lead(context, replicas, partition, leads),
            (Some(_), leads) => self.transactions.lead(context, replicas, partition, leads),
            (None, _) => {
                self.groups.host.unhost_deleted(context);
                self.transactions.host.unhost_deleted(context);
                self.share_state.host.unhost_deleted(context);
            }
        }
    }

    /// Continues after a job for `JobFor::Load`.
    pub fn was_read(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        topic: &str,
        partition: TopicPartition,
        read: Result<Bytes, log::DiskError>,
    ) {
        match topic {
            CONSUMER_OFFSETS => self.groups.host.was_read(context, replicas, partition, read),
            SHARE_GROUP_STATE => self.share_state.host.was_read(context, replicas, partition, read),
            _ => {
                self.transactions.host.was_read(context, replicas, partition, read);
                self.transactions.begin_marking(context, replicas);
            }
        }
    }

    /// Activates the coordinator of a partition, if it has only waited for its replica to be ready for appends.
    pub fn resume_loading(&mut self, context: &mut Context, replicas: &mut Replicas, partition: TopicPartition) {
        match context.image.topic(partition.topic).map(|topic| &*topic.name) {
            Some(CONSUMER_OFFSETS) => self.groups.host.load(context, replicas, partition),
            Some(SHARE_GROUP_STATE) => self.share_state.host.load(context, replicas, partition),
            Some(TRANSACTION_STATE) => {
                self.transactions.host.load(context, replicas, partition);
                self.transactions.begin_marking(context, replicas);
            }
            Some(_) | None => {}
        }
    }

    /// Handles a waiter whose records are committed or have failed.
    pub fn fired(&mut self, context: &mut Context, replicas: &mut Replicas, waiter: u64, code: ErrorCode) {
        if !self.groups.host.fired(context, replicas, waiter, code)
            && !self.share_state.host.fired(context, replicas, waiter, code)
        {
            self.transactions.host.fired(context, replicas, waiter, code);
            self.transactions.begin_marking(context, replicas);
        }
    }

    /// Handles a waiter's timeout. False if it is not a coordinator's.
    pub fn give_up(&mut self, context: &mut Context, replicas: &mut Replicas, waiter: u64) -> bool {
        self.groups.host.give_up_committing(context, replicas, waiter)
            || self.transactions.host.give_up_committing(context, replicas, waiter)
            || self.share_state.host.give_up_committing(context, replicas, waiter)
    }

    /// Applies changed settings.
    pub fn configure(&mut self, context: &Context) {
        self.groups.configure(context);
        self.transactions.configure(context);
    }

    /// The refusal of a command whose principal may add no more state.
    pub fn refusal(&mut self, context: &Context, principal: &str, shard_op: &ShardOp) -> Option<Outcome> {
        match shard_op {
            ShardOp::Group { partition, command, .. } => {
                self.groups.host.refusal(context, *partition, command, principal)
            }
            ShardOp::Transaction { partition, command } => {
                self.transactions.host.refusal(context, *partition, command, principal)
            }
            _ => None,
        }
    }

    /// Frees memory if it is short, and loads the coordinators for which there is memory again.
    pub fn review_memory(&mut self, context: &mut Context, replicas: &mut Replicas) {
        self.groups.review_memory(context, replicas);
        let unloaded = [
            self.groups.host.review_memory(context),
            self.transactions.host.review_memory(context),
            self.share_state.host.review_memory(context),
        ];
        unloaded.into_iter().flatten().for_each(|partition| self.lead(context, replicas, partition, true));
    }

    pub fn health_issues(&self, context: &Context) -> Vec<HealthIssue> {
        let reuse_ids =
            "Reuse transactional ids, run `vltava transaction delete`, or lower transactional.id.expiration.ms";
        let found = [
            self.groups.health_issues(context),
            self.transactions.health_issues(context),
            self.groups.host.memory_issue(context, "Delete unused groups, or lower offsets.retention.minutes"),
            self.transactions.host.memory_issue(context, reuse_ids),
        ];
        found.into_iter().flatten().collect()
    }
}
