//! Implicit sessions, which serve the fetches that have no session of their own.
//!
//! A connection has one fetch at a time, which usually differs from the previous one in a few offsets. Its implicit session keeps
//! the subscriptions in between, so only those partitions are read. The client never learns its id, which is negative.

use super::{Opened, PartKey, PartitionRequest, Session, Sessions};
use crate::interface::ConnId;
use std::collections::BTreeMap;
use types::Instant;
use types::memory::{Lease, Pool};

/// An implicit session ends if its connection sends no fetch for this long.
const IDLE_MAX_MS: u64 = 5000;

#[derive(Debug, Default)]
pub(super) struct ImplicitSessions {
    pub sessions: BTreeMap<i32, Session>,
    owners: BTreeMap<ConnId, Owner>,
    last_id: i32,
}

#[derive(Debug)]
struct Owner {
    session: i32,
    /// `None` during a fetch, which holds the memory.
    idle: Option<Idle>,
}

#[derive(Debug)]
struct Idle {
    since: Instant,
    memory: Option<Lease>,
}

impl Sessions {
    pub(super) fn open_implicit(&mut self, connection: ConnId, parts: Vec<(PartKey, PartitionRequest)>) -> Opened {
        let ImplicitSessions { sessions, owners, last_id } = &mut self.implicit;
        let owner = owners.entry(connection).or_insert_with(|| {
            loop {
                *last_id = last_id.checked_sub(1).unwrap_or(-1);
                if !sessions.contains_key(last_id) {
                    return Owner { session: *last_id, idle: None };
                }
            }
        });
        owner.idle = None;
        let id = owner.session;
        Opened { id, listing: Some(sessions.entry(id).or_default().list(parts, |key| self.released.push((id, key)))) }
    }

    /// The memory that the connection's next fetch takes over.
    pub fn implicit_bytes(&self, connection: ConnId) -> usize {
        let idle = self.implicit.owners.get(&connection).and_then(|owner| owner.idle.as_ref());
        idle.and_then(|idle| idle.memory.as_ref()).map_or(0, Lease::bytes)
    }

    /// Keeps the session for the connection's next fetch, unless the pool is over half full and other fetches may need
    /// its memory.
    pub fn keep_implicit(&mut self, now: Instant, connection: ConnId, memory: Option<Lease>) {
        if memory.is_some() && self.budget.used(Pool::Sessions) > self.budget.max(Pool::Sessions) / 2 {
            self.close_implicit(connection);
        } else if let Some(owner) = self.implicit.owners.get_mut(&connection) {
            owner.idle = Some(Idle { since: now, memory });
        }
    }

    pub fn close_implicit(&mut self, connection: ConnId) {
        if let Some(Owner { session: id, .. }) = self.implicit.owners.remove(&connection)
            && let Some(session) = self.implicit.sessions.remove(&id)
        {
            self.released.extend(session.into_keys().map(|key| (id, key)));
        }
    }

    pub fn expire_implicit(&mut self, now: Instant) {
        let has_expired = |owner: &Owner| owner.idle.as_ref().is_some_and(|it| now.ms_since(it.since) >= IDLE_MAX_MS);
        let expired = self.implicit.owners.iter().filter(|(_, owner)| has_expired(owner));
        for connection in Vec::from_iter(expired.map(|(connection, _)| *connection)) {
            self.close_implicit(connection);
        }
    }
}
