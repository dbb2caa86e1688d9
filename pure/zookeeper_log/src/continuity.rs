//! Detects a ZooKeeper that has lost part of the metadata log, as after a restore from a backup.
//!
//! A broker remembers the last znode that it applied, and verifies it in each new session, periodically, and with each write. While
//! the znode is missing, the broker neither reads the log nor takes part in elections: appending would leave a gap, and older
//! metadata would elect replicas that lack acknowledged records. It resumes once a snapshot covers its position (`repair`).

use crate::operation::Node;
use crate::position::{Position, parse_report};
use crate::purpose::Purpose;
use crate::state::ZooKeeperLog;
use crate::znodes::{Pointer, is_batch, offset_of};

/// A session can survive a restore, so verifying at its start is not enough.
const VERIFY_INTERVAL_MS: u64 = 5_000;
const SUSPENDED_INTERVAL_MS: u64 = 500;

impl ZooKeeperLog {
    /// Requires ZooKeeper to contain what an earlier run has applied. Call it before the first session.
    pub fn require(&mut self, position: Position) {
        self.continuity.position = Some(position);
    }

    /// Describes the lost metadata, while this broker is suspended because of it.
    #[must_use]
    pub fn data_loss(&self) -> Option<String> {
        if let Some(position) = self.position().filter(|_| self.continuity.is_rolled_back) {
            return Some(format!(
                "ZooKeeper lacks metadata that this broker has applied, up to offset {}",
                position.end_offset
            ));
        }
        let (from, to) = self.continuity.gap?;
        Some(format!("ZooKeeper lacks metadata: its log has a gap from offset {from} to {to}"))
    }

    pub(crate) fn verify_position(&mut self, node: Option<&Node>) {
        match &self.continuity.verifying {
            Some(position) if !node.is_some_and(|node| position.matches(&node.data)) => {
                self.send(Purpose::Superseded { exists: node.is_some() });
            }
            Some(_) | None => self.verified(),
        }
    }

    pub(crate) fn verify_superseded(&mut self, pointer: Option<&Node>, exists: bool) {
        let snapshot = pointer.and_then(|node| Pointer::decode(&node.data));
        if self.continuity.verifying.as_ref().is_none_or(|position| position.is_superseded(snapshot, exists)) {
            return self.verified();
        }
        self.continuity.is_rolled_back = true;
        self.suspend();
        self.send(Purpose::Report);
        self.send_later(Purpose::Position, SUSPENDED_INTERVAL_MS);
    }

    /// Stops using the log until the position is verified again.
    pub(crate) fn suspend(&mut self) {
        self.continuity.is_verified = false;
        self.withdraw(Purpose::needs_admission);
    }

    fn verified(&mut self) {
        self.continuity.is_rolled_back = false;
        if !std::mem::replace(&mut self.continuity.is_verified, true) {
            self.follow();
        } else if self.continuity.gap.is_some() {
            self.poll_log();
        }
        self.send_later(Purpose::Position, VERIFY_INTERVAL_MS);
    }

    /// Before a controller appends, nothing in `LOG` may lie beyond what it could read.
    pub(crate) fn check_for_gap(&mut self, names: &[String]) {
        let batches = || names.iter().filter(|name| is_batch(name)).filter_map(|name| offset_of(name));
        if batches().any(|base| base == self.applied) {
            return self.send(Purpose::Next);
        }
        let reported = names.iter().filter_map(|name| parse_report(name)).map(|(_, end)| end);
        let known = batches().chain(reported).chain(self.position().map(|position| position.end_offset));
        // A report disappears when its broker stops, but the records are still missing.
        let known = known.chain(self.continuity.gap.map(|(_, end)| end));
        let gap = known.filter(|offset| *offset > self.applied).min().map(|next| (self.applied, next));
        let had_gap = std::mem::replace(&mut self.continuity.gap, gap).is_some();
        if gap.is_some() {
            self.decline_election();
            self.send(Purpose::Report);
        } else if self.become_controller() {
            return;
        } else if had_gap {
            self.send(Purpose::Controller);
        }
        self.send(Purpose::Await);
    }
}
