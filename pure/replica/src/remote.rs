//! What remote storage may do to a replica: change its log, and delay its leadership.

use crate::role::Role;
use crate::{Failure, Following, Replica};
use log::{Error, Log};
use types::{ErrorCode, Now};

impl Replica {
    /// Runs `change` on the log, then brings the high watermark and the waiters in line with its new offsets.
    pub fn with_log<T>(&mut self, now: Now, change: impl FnOnce(&mut Log) -> Result<T, Error>) -> Result<T, Failure> {
        let log = self.online()?;
        let before = (log.start_offset(), log.end_offset());
        let changed = change(log);
        let (start, local_start, end) = (log.start_offset(), log.local_start_offset(), log.end_offset());
        if (start, end) != before {
            self.high_watermark = self.high_watermark.min(end);
            self.raise_high_watermark(start.max(local_start));
            self.unsynced_since.get_or_insert(now.at);
            self.waiters.change();
        }
        changed.map_err(|error| self.failure(error))
    }

    /// Whether it has led or fetched since it was opened.
    #[must_use]
    pub fn has_served(&self) -> bool {
        self.has_served
    }

    /// It is elected, but must first catch up from remote storage. Until `become_leader` it neither leads nor follows.
    pub fn await_leadership(&mut self) {
        self.role = Role::Follower(Following { leader_epoch: self.leader_epoch, ..Following::default() });
        self.waiters.fail(ErrorCode::NOT_LEADER_OR_FOLLOWER);
    }
}
