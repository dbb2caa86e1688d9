//! Ends the log with a znode that names the voters of a KRaft quorum, and resumes it after a migration back. A snapshot
//! beyond that znode then covers the records in between.

use crate::interface::Output;
use crate::operation::Node;
use crate::purpose::Purpose;
use crate::state::ZooKeeperLog;
use crate::write_queue::Migration;
use crate::znodes::voter;
use quorum::SnapshotId;
use types::{LeaderEpoch, NodeId};

/// The initial number of voters, if there are enough brokers. Otherwise there is one: two would depend on each other.
const VOTERS: usize = 3;

/// The backoff before the voters are looked up again, if too few brokers have a session.
const RETRY_MS: u64 = 500;

impl ZooKeeperLog {
    /// As the controller, ends the log and picks the first voters from `live_brokers`. Call it repeatedly until
    /// `Output::Moved`: appends continue while it waits for those brokers to register.
    pub fn end(&mut self, live_brokers: &[NodeId]) {
        let (own, now) = (self.as_voter(), self.now.at);
        let Some(writer) = &mut self.writer else { return };
        if matches!(&writer.migration, Some(Migration::Retry { at }) if *at <= now) {
            writer.migration = None;
        }
        if writer.migration.is_none() {
            // Reversed, because candidates are taken from the end.
            let candidates: Vec<NodeId> = live_brokers.iter().copied().filter(|id| *id != own.id).rev().collect();
            let wanted = if candidates.len() + 1 < VOTERS { 1 } else { VOTERS };
            writer.migration = Some(Migration::Gathering { candidates, wanted, voters: vec![own] });
            self.gather();
        }
    }

    fn gather(&mut self) {
        let retry_at = self.now.at.plus_ms(RETRY_MS);
        let Some(writer) = &mut self.writer else { return };
        let Some(Migration::Gathering { candidates, wanted, voters }) = &mut writer.migration else { return };
        if voters.len() == *wanted {
            writer.migration = Some(Migration::Closed(std::mem::take(voters)));
            return self.write_next();
        }
        match candidates.last().copied() {
            Some(next) => self.send(Purpose::Candidate(next)),
            None => writer.migration = Some(Migration::Retry { at: retry_at }),
        }
    }

    /// Handles the registration of a candidate voter.
    pub(crate) fn on_candidate(&mut self, id: NodeId, registered: Option<&Node>) {
        let Some(writer) = &mut self.writer else { return };
        if let Some(Migration::Gathering { candidates, voters, .. }) = &mut writer.migration {
            candidates.retain(|other| *other != id);
            let known = registered.map(|node| voter(id, &node.data));
            if known == Some(None) {
                let text = format!(
                    "broker {id} cannot become a voter, because its release does not register a quorum endpoint; \
                     upgrade it"
                );
                self.outputs.push(Output::Note(text));
            }
            voters.extend(known.flatten());
            self.gather();
        }
    }

    /// Whether the metadata has moved to KRaft and can be migrated back, which requires this node's session.
    #[must_use]
    pub fn can_migrate_back(&self) -> bool {
        self.has_ended && self.is_admitted()
    }

    /// Resumes the log after a migration back. This node has all records up to `id`, which others cannot read here
    /// until a snapshot is written. The next controller epoch will be above `epoch_floor`.
    pub fn resume(&mut self, id: SnapshotId, epoch_floor: LeaderEpoch) {
        (self.applied, self.last_epoch) = (id.end_offset, id.epoch);
        (self.has_ended, self.resumed) = (false, id.end_offset);
        (self.continuity.position, self.continuity.gap) = (None, None);
        self.restart_read();
        self.report_leader_again();
        self.raise_epoch_floor(epoch_floor);
    }

    /// Reports the controller again, because reports were ignored while the metadata was in KRaft.
    pub fn report_leader_again(&mut self) {
        self.election.reported = None;
        self.send(Purpose::Controller);
    }
}
