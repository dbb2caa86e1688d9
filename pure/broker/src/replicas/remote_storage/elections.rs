//! Decides whether an elected replica must catch up from the bucket before it leads.
//!
//! An uploaded record is final. A leader that lacks it would give its offset to another record, so it adopts the
//! bucket's records first, and ends the transactions whose markers were lost. This is also how a restored cluster gets
//! its records. A clean election never waits for the bucket.
//!
//! - The replica may lack uploaded records after an unclean election, or if it was the last in sync and lost power. The
//!   partition then has no leader while the bucket is unreachable.
//! - Objects that are newer than the manifest that the leader found are not served, even if they arrive later. They
//!   stay until the topic is deleted or purged.
//! - If an unclean election loses the newest record of a compacted key, the key can return to an older value than the
//!   bucket had.
//! - The winner of a clean election that has missed a DeleteRecords serves the deleted records until it has read the
//!   bucket. If no uploaded record remains there, it keeps them, as Kafka does.

use super::RemoteStorage;
use crate::context::Context;
use crate::replicas::directories::Directories;
use crate::replicas::table::Table;
use log::{Log, Trust};
use metadata::names;
use types::{LeaderEpoch, TopicPartition};

impl RemoteStorage {
    /// Returns whether the replica is elected and has to wait.
    pub fn note_election(
        &mut self,
        context: &Context,
        directories: &Directories,
        table: &Table,
        partition: TopicPartition,
    ) -> bool {
        let must_wait = self.must_catch_up(context, directories, table, partition);
        if must_wait {
            self.elected.insert(partition);
            self.manager.wake(context.now, partition);
        } else {
            self.elected.remove(&partition);
        }
        must_wait
    }

    /// Whether a replica that has lost power may still have to adopt uploaded records. Until it has, a restart must count as a power
    /// loss too, because nothing else records the need.
    pub fn may_yet_catch_up(&self, context: &Context, directories: &Directories, has_unapplied: bool) -> bool {
        if !self.is_active {
            return false;
        }
        let awaits_election = context.image.broker(context.node.id).is_none_or(|it| it.fenced) || has_unapplied;
        let has_lost_power = || directories.iter().any(|it| it.last_run.trust == Trust::PowerLost);
        types::mark!("recovery-awaits-adoption", !self.elected.is_empty() && has_lost_power());
        (awaits_election || !self.elected.is_empty()) && has_lost_power()
    }

    pub(super) fn must_catch_up(
        &self,
        context: &Context,
        directories: &Directories,
        table: &Table,
        partition: TopicPartition,
    ) -> bool {
        let state =
            context.image.partition(partition).filter(|it| self.is_active && it.leader == Some(context.node.id));
        let Some((state, replica)) = state.zip(table.peek(partition)) else { return false };
        let Some(log) = replica.log() else { return false };
        let config = log.config().remote;
        let has_led_throughout =
            replica.is_leader() && state.leader_epoch.0 <= replica.leader_epoch().0.saturating_add(1);
        if has_led_throughout || !(config.uploads || config.is_tiered || log.has_remote_records()) {
            return false;
        }
        let directory = table.get(partition).expect("it has a replica").directory();
        let has_lost_power = directories[directory].last_run.trust == Trust::PowerLost && !replica.has_served();
        let may_have_lost_records = match state.replicas.len() {
            // It has uploaded only what it had synced, so a power loss can only undo an earlier catch-up. That also writes the
            // markers that end the transactions of a restore, which no coordinator would repeat.
            1 => {
                let may_be_undone =
                    log.latest_epoch() < Some(state.unclean_epoch) || log.first_unstable_offset().is_some();
                state.unclean_epoch != LeaderEpoch::NONE && (may_be_undone || self.elected.contains(&partition))
            }
            _ => state.isr.len() == 1,
        };
        types::mark!(
            "last-in-sync-leads-after-power-loss",
            has_lost_power && may_have_lost_records && state.replicas.len() > 1 && !state.recovering
        );
        let may_lack_records = state.recovering || has_lost_power && may_have_lost_records;
        may_lack_records || needs_local_records(context, partition, log) && log.has_remote_records()
    }
}

/// Coordinators and the cleaner read only local records, and a leader that drops remote records must have none.
pub(super) fn needs_local_records(context: &Context, partition: TopicPartition, log: &Log) -> bool {
    let (config, topic) = (log.config(), context.image.topic(partition.topic));
    let is_restored = config.remote.uploads && (config.cleanup.compact || config.remote.drops_remote_records);
    is_restored || topic.is_some_and(|topic| names::is_internal(&topic.name))
}
