//! Share sessions: each member's epoch and partitions on this broker.
//!
//! A session lives on the shard of the connection that opened it, and ends with that connection. Most requests therefore
//! find it without a message to another shard.
//!
//! Sessions are limited by `group.share.max.share.sessions`, the `sessions` pool of the memory budget, and 32 MiB per
//! shard. Beyond that, clients get `SHARE_SESSION_LIMIT_REACHED` and retry.

use crate::interface::ConnId;
use crate::interface::share::{Member, SessionId, SessionUpdate, SessionView};
use metadata::Refused;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::memory::{Budget, Lease, Pool, SETTING};
use types::{ErrorCode, TopicPartition};

/// Most memory for the share sessions of a shard.
const BYTES_MAX: usize = 32 << 20;
const SESSION_BYTES: usize = 768;
const PARTITION_BYTES: usize = 48;

pub(crate) struct Sessions {
    by_member: BTreeMap<Member, Session>,
    by_connection: BTreeMap<(ConnId, u64), Member>,
    memory: Lease,
    /// What this shard may hold even if fetch sessions have filled the pool. Unlike those, a share session is not optional.
    reserved_bytes: usize,
}

struct Session {
    id: SessionId,
    connection: ConnId,
    /// The epoch of the next request.
    epoch: i32,
    /// Fetches since the first. The epoch also counts other requests, so it could skip the same partitions forever.
    fetches: usize,
    partitions: BTreeSet<TopicPartition>,
}

impl Sessions {
    pub fn new(budget: &Arc<Budget>, shards: usize) -> Sessions {
        Sessions {
            by_member: BTreeMap::new(),
            by_connection: BTreeMap::new(),
            memory: budget.lease(Pool::Sessions),
            reserved_bytes: budget.portion(Pool::Sessions) / 4 / shards.max(1),
        }
    }

    pub fn count(&self) -> usize {
        self.by_member.len()
    }

    /// Replaces the member's session on this shard.
    pub fn open(
        &mut self,
        member: &Member,
        id: SessionId,
        connection: ConnId,
        partitions: &[TopicPartition],
    ) -> Result<SessionView, Refused> {
        let session =
            Session { id, connection, epoch: 1, fetches: 0, partitions: partitions.iter().copied().collect() };
        let replaced = self.by_member.get(member).map_or(0, |replaced| replaced.bytes(member));
        check_memory(&self.memory, self.reserved_bytes, session.bytes(member).saturating_sub(replaced))?;
        self.remove(member);
        self.memory.resize(self.memory.bytes() + session.bytes(member));
        let view = session.view(true);
        self.by_connection.insert((connection, id.number), member.clone());
        self.by_member.insert(member.clone(), session);
        Ok(view)
    }

    /// Checks and advances the epoch, or ends the session. `None` if this shard does not have it.
    pub fn update(&mut self, member: &Member, update: &SessionUpdate) -> Result<Option<SessionView>, Refused> {
        if update.epoch == SessionUpdate::FINAL_EPOCH {
            return Ok(self.remove(member).map(|session| session.view(false)));
        }
        let Some(session) = self.by_member.get_mut(member) else { return Ok(None) };
        if update.epoch != session.epoch {
            let message = format!("expected share session epoch {}, found {}", session.epoch, update.epoch);
            return Err(Refused::new(ErrorCode::INVALID_SHARE_SESSION_EPOCH, message));
        }
        let new = update.added.iter().filter(|partition| !session.partitions.contains(partition)).count();
        check_memory(&self.memory, self.reserved_bytes, new * PARTITION_BYTES)?;
        let others = self.memory.bytes() - session.bytes(member);
        session.partitions.extend(&update.added);
        for partition in &update.forgotten {
            session.partitions.remove(partition);
        }
        self.memory.resize(others + session.bytes(member));
        session.epoch = session.epoch.checked_add(1).unwrap_or(1);
        session.fetches = session.fetches.wrapping_add(update.is_fetch.into());
        Ok(Some(session.view(update.is_fetch)))
    }

    pub fn id_of(&self, member: &Member) -> Option<SessionId> {
        self.by_member.get(member).map(|session| session.id)
    }

    pub fn remove_if(&mut self, member: &Member, matches: impl FnOnce(SessionId) -> bool) {
        if self.id_of(member).is_some_and(matches) {
            self.remove(member);
        }
    }

    /// Ends the sessions that a connection has opened.
    pub fn close_connection(&mut self, connection: ConnId) -> Vec<(Member, SessionId)> {
        let members = self.by_connection.range((connection, 0)..=(connection, u64::MAX)).map(|(_, member)| member);
        let members: Vec<Member> = members.cloned().collect();
        members.into_iter().filter_map(|member| self.remove(&member).map(|session| (member, session.id))).collect()
    }

    fn remove(&mut self, member: &Member) -> Option<Session> {
        let session = self.by_member.remove(member)?;
        self.by_connection.remove(&(session.connection, session.id.number));
        self.memory.resize(self.memory.bytes() - session.bytes(member));
        Some(session)
    }
}

impl Session {
    fn bytes(&self, member: &Member) -> usize {
        SESSION_BYTES + member.group.len() + member.id.len() + self.partitions.len() * PARTITION_BYTES
    }

    /// Each fetch begins with the next partition, so that a busy one does not starve the others.
    fn view(&self, with_partitions: bool) -> SessionView {
        let mut partitions = if with_partitions { self.partitions.iter().copied().collect() } else { Vec::new() };
        let first = self.fetches.checked_rem(partitions.len());
        partitions.rotate_left(first.unwrap_or(0));
        SessionView { id: self.id, partitions }
    }
}

fn check_memory(held: &Lease, reserved_bytes: usize, more_bytes: usize) -> Result<(), Refused> {
    let bytes = held.bytes() + more_bytes;
    if bytes <= BYTES_MAX && (bytes <= reserved_bytes || more_bytes <= held.budget().free(Pool::Sessions)) {
        return Ok(());
    }
    held.budget().count_refusal(Pool::Sessions);
    let message = format!(
        "share sessions would exceed their part of {SETTING}, or {} MiB per shard; use fewer consumers or partitions",
        BYTES_MAX >> 20
    );
    Err(Refused::new(ErrorCode::SHARE_SESSION_LIMIT_REACHED, message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::{PartitionIndex, ShardId, Uuid};

    fn member(number: u64) -> Member {
        Member { group: "g".into(), id: number.to_string().into() }
    }

    fn open(sessions: &mut Sessions, number: u64, partitions: &[TopicPartition]) -> Result<SessionView, Refused> {
        sessions.open(&member(number), SessionId { shard: ShardId(0), number }, ConnId(number), partitions)
    }

    #[test]
    fn memory_is_bounded_and_returned() {
        let partition = |index| TopicPartition { topic: Uuid([1; 16]), partition: PartitionIndex(index) };
        let many: Vec<_> = (0..100_000).map(partition).collect();
        let mut sessions = Sessions::new(&Budget::new(1 << 30), 1);
        let opened = (0..10).take_while(|number| open(&mut sessions, *number, &many).is_ok()).count();
        assert_eq!(opened, 6);
        open(&mut sessions, 9, &[]).unwrap();
        let update = SessionUpdate { epoch: 1, added: many, ..SessionUpdate::default() };
        assert_eq!(sessions.update(&member(9), &update).unwrap_err().code, ErrorCode::SHARE_SESSION_LIMIT_REACHED);
        assert_eq!(sessions.close_connection(ConnId(0)).len(), 1);
        assert!(sessions.update(&member(9), &update).unwrap().is_some());
        (0..10).for_each(|number| drop(sessions.close_connection(ConnId(number))));
        assert_eq!((sessions.count(), sessions.memory.bytes(), sessions.by_connection.len()), (0, 0, 0));
    }

    #[test]
    fn a_full_pool_leaves_a_reserve_and_the_open_sessions_working() {
        let budget = Budget::with_limits(0, |_| 100_000);
        let _fetch_sessions = budget.charge(Pool::Sessions, 100_000);
        let mut sessions = Sessions::new(&budget, 1);
        assert_eq!((0..100).take_while(|number| open(&mut sessions, *number, &[]).is_ok()).count(), 32);
        assert_eq!(budget.refusals(Pool::Sessions), 1);
        let update = SessionUpdate { epoch: 1, ..SessionUpdate::default() };
        assert!(sessions.update(&member(0), &update).unwrap().is_some());
    }

    #[test]
    fn the_epoch_wraps_to_one() {
        let mut sessions = Sessions::new(&Budget::new(1 << 30), 1);
        open(&mut sessions, 0, &[]).unwrap();
        sessions.by_member.get_mut(&member(0)).unwrap().epoch = i32::MAX;
        for epoch in [i32::MAX, 1, 2] {
            let update = SessionUpdate { epoch, ..SessionUpdate::default() };
            assert!(sessions.update(&member(0), &update).unwrap().is_some());
        }
    }
}
