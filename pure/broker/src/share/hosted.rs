//! A share partition on its leader: the delivery state, the sessions that use it, and the work in progress for it.

use super::dead_letters::DeadLetters;
use super::delay::Delay;
use super::fetch::PageCache;
use super::lineage;
use super::partition::SharePartition;
use super::reports::Reports;
use super::storage::Storage;
use crate::interface::share::SessionId;
use coordinator::share_state::Key;
use metadata::Refused;
use replica::Replica;
use std::collections::{BTreeMap, BTreeSet};
use types::{ErrorCode, Instant, LeaderEpoch, Offset, Text};

/// A member that has not fetched from a partition for this long no longer keeps it in memory.
const IDLE_MS: u64 = 300_000;
const PARTITION_BYTES: usize = 2048;
const RANGE_BYTES: usize = 160;
const MEMBER_BYTES: usize = 192;

#[derive(Default)]
pub(super) struct Hosted {
    pub key: Key,
    pub leader_epoch: LeaderEpoch,
    /// `None` until it is loaded.
    pub state: Option<SharePartition>,
    /// The state that was kept only for its back-offs, while it is loaded again.
    pub earlier: Option<SharePartition>,
    pub delay: Delay,
    pub storage: Storage,
    pub dead_letters: DeadLetters,
    pub reports: Reports,
    pub cache: PageCache,
    members: BTreeMap<Text, Reader>,
    next_idle_check: Option<Instant>,
    /// Waiting fetches, oldest first.
    pub waiters: BTreeSet<u64>,
    /// Some of them wait only for the end of loading.
    pub has_load_waiters: bool,
    /// The records are reserved for the session that was woken for them, until it arrives or this time has passed.
    pub turn: Option<(SessionId, Instant)>,
    /// A read from this offset up to this end found no batch.
    pub exhausted: Option<(Offset, Offset)>,
    pub is_watching: bool,
    pub timer: Option<Instant>,
    pub counted_bytes: usize,
}

struct Reader {
    session: SessionId,
    /// `None` if the session has not fetched from the partition yet.
    last_used: Option<Instant>,
}

impl Hosted {
    pub fn new(key: Key, leader_epoch: LeaderEpoch, delay_ms: u32) -> Hosted {
        Hosted { key, leader_epoch, delay: Delay::new(delay_ms), ..Hosted::default() }
    }

    pub fn join(&mut self, now: Instant, member: &Text, session: SessionId, admits_new: bool) -> Result<(), Refused> {
        if let Some(refused) = self.storage.load_failure() {
            return Err(refused.clone());
        }
        // Without members the group may have been deleted and created again, which a verification cannot always tell.
        if self.is_idle() && self.state.is_some() && !self.storage.is_busy() {
            self.earlier = self.state.take();
        }
        let is_first_use = match self.members.get_mut(member) {
            Some(reader) if reader.session == session => reader.last_used.replace(now).is_none(),
            Some(_) => return Err(Refused::new(ErrorCode::SHARE_SESSION_NOT_FOUND, "the share session was replaced")),
            None if admits_new => {
                self.members.insert(member.clone(), Reader { session, last_used: Some(now) }).is_none()
            }
            None => return Err(super::out_of_memory()),
        };
        if is_first_use {
            self.storage.require_verification();
            self.next_idle_check.get_or_insert(now.plus_ms(IDLE_MS));
        }
        Ok(())
    }

    pub fn note_use(&mut self, now: Instant, member: &Text) {
        if let Some(last_used) = self.members.get_mut(member).and_then(|reader| reader.last_used.as_mut()) {
            *last_used = now;
        }
    }

    /// Hands the member's locks to its new session, and returns the previous one.
    pub fn replace(&mut self, member: &Text, session: SessionId) -> Option<SessionId> {
        let reader = self.members.get_mut(member).filter(|reader| reader.session != session)?;
        Some(std::mem::replace(reader, Reader { session, last_used: None }).session)
    }

    /// Returns false if the session does not use the partition.
    pub fn leave(&mut self, now: Instant, member: &Text, session: SessionId) -> bool {
        if self.members.get(member).is_none_or(|reader| reader.session != session) {
            return false;
        }
        self.members.remove(member);
        self.end_turn(session);
        if let Some(state) = &mut self.state {
            state.release_member(now, member);
        }
        true
    }

    pub fn end_turn(&mut self, session: SessionId) {
        self.turn.take_if(|(holder, _)| *holder == session);
    }

    pub fn forget_idle_members(&mut self, now: Instant) {
        if self.next_idle_check.is_none_or(|at| at > now) {
            return;
        }
        // A member may hold locks, or wait, for longer than the idle time.
        if self.waiters.is_empty() && self.state.as_ref().is_none_or(|state| state.counts().acquired == 0) {
            self.members.retain(|_, reader| reader.last_used.is_some_and(|at| now.ms_since(at) < IDLE_MS));
        }
        self.next_idle_check = (!self.members.is_empty()).then(|| now.plus_ms(IDLE_MS));
    }

    /// Adopts the replica's leader epoch, unless another broker may have led in between and changed the state, or the
    /// election has given up records.
    pub fn follow_epoch<'r>(&mut self, replica: &'r mut Replica) -> Result<&'r mut Replica, Refused> {
        let elections = replica.leader_epoch().0.saturating_sub(self.leader_epoch.0);
        let is_ahead = |state: &SharePartition| lineage::is_beyond_log(replica, state.in_flight_end());
        if elections > 1 || elections == 1 && self.state.as_ref().is_some_and(is_ahead) {
            return Err(Refused::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, ""));
        }
        self.leader_epoch = replica.leader_epoch();
        Ok(replica)
    }

    /// Whether fetches have to wait for the share coordinator or the disk.
    pub fn is_loading(&self) -> bool {
        self.storage.load_failure().is_none()
            && (self.state.as_ref().is_none_or(|state| !state.is_start_stored())
                || self.storage.is_verifying()
                || self.cache.is_warming())
    }

    pub fn is_unused(&self, now: Instant) -> bool {
        if self.storage.load_failure().is_some() {
            return self.storage.retry_at().is_none_or(|at| at <= now);
        }
        // The times of back-offs are not stored, so the partition stays in memory until they have passed.
        self.is_idle() && self.state.iter().chain(&self.earlier).all(|state| state.next_retry(now).is_none())
    }

    /// Drops the state of an unused partition, and returns whether the rest must stay. Without the times of its records, a
    /// consumer that runs for less than the delivery delay would never get any.
    pub fn unload(&mut self) -> bool {
        let stays = self.delay.is_enabled() && self.storage.load_failure().is_none();
        if stays && !self.storage.is_busy() {
            (self.state, self.earlier, self.storage) = (None, None, Storage::default());
        }
        stays
    }

    fn is_idle(&self) -> bool {
        self.members.is_empty() && self.waiters.is_empty() && self.state.as_ref().is_none_or(SharePartition::is_idle)
    }

    pub fn next_deadline(&self, now: Instant) -> Option<Instant> {
        let deadlines = [
            self.state.as_ref().and_then(|state| state.next_deadline(now)),
            self.earlier.as_ref().and_then(|state| state.next_retry(now)),
            self.state.as_ref().and_then(|state| self.delay.due_at(state.in_flight_end())),
            self.storage.retry_at(),
            self.dead_letters.retry_at(),
            self.reports.due_at(),
            self.turn.map(|(_, until)| until),
        ];
        deadlines.into_iter().flatten().filter(|at| *at > now).chain(self.next_idle_check).min()
    }

    pub fn bytes(&self) -> usize {
        let ranges: usize = self.state.iter().chain(&self.earlier).map(SharePartition::range_count).sum();
        PARTITION_BYTES
            + self.key.group.len()
            + ranges * RANGE_BYTES
            + self.members.len() * MEMBER_BYTES
            + self.delay.bytes()
    }
}
