//! Broker sessions, which the active controller tracks in memory.
//!
//! Heartbeats are not persisted, so a new controller gives every unfenced broker a full session. This module only
//! reports expired sessions; the controller fences the brokers.

use super::Heartbeat;
use crate::generated::Record;
use crate::image::{Broker, Image};
use std::collections::BTreeMap;
use types::{Instant, NodeId, Offset};

#[derive(Clone, Copy, Debug)]
struct Session {
    renewed_at: Instant,
    /// The last record that the broker is known to have applied.
    metadata_offset: Offset,
    /// Set during controlled shutdown: the other brokers must apply all records below this offset.
    shutdown_offset: Option<Offset>,
}

impl Session {
    fn new(now: Instant) -> Session {
        Session { renewed_at: now, metadata_offset: Offset::NONE, shutdown_offset: None }
    }
}

/// The heartbeat sessions of all brokers during one controller epoch.
#[derive(Clone, Debug)]
pub struct Liveness {
    session_timeout_ms: u64,
    /// At most one for each registered broker.
    sessions: BTreeMap<NodeId, Session>,
}

impl Liveness {
    /// For a new controller epoch. `end_offset` is the offset after the last record of `image`.
    #[must_use]
    pub fn new(image: &Image, end_offset: Offset, session_timeout_ms: u64, now: Instant) -> Liveness {
        let unfenced = image.brokers().filter(|broker| !broker.fenced);
        let session = |broker: &Broker| {
            // The shutdown began before this controller epoch, at an unknown offset.
            let shutdown_offset = broker.in_controlled_shutdown.then_some(end_offset);
            (broker.id, Session { shutdown_offset, ..Session::new(now) })
        };
        Liveness { session_timeout_ms, sessions: unfenced.map(session).collect() }
    }

    /// Whether the broker's session is still valid. If so, no other process may register with its id.
    #[must_use]
    pub fn is_alive(&self, broker: NodeId, now: Instant) -> bool {
        self.sessions.get(&broker).is_some_and(|session| now < self.end(session))
    }

    /// Renews the session of the controller's own broker, whose heartbeats may be queued behind records that cannot
    /// commit.
    pub fn renew_local_session(&mut self, broker: NodeId, now: Instant) {
        if let Some(session) = self.sessions.get_mut(&broker) {
            session.renewed_at = now;
        }
    }

    /// Records a heartbeat before the controller handles it. `image` is the controller's.
    pub fn record_heartbeat(&mut self, image: &Image, heartbeat: &mut Heartbeat, now: Instant) {
        let id = heartbeat.broker;
        let current = image.broker(id).filter(|broker| broker.epoch == heartbeat.epoch);
        heartbeat.others_know = false;
        if current.is_none() {
            return;
        }
        let session = self.sessions.entry(id).or_insert_with(|| Session::new(now));
        session.renewed_at = now;
        session.metadata_offset = session.metadata_offset.max(heartbeat.metadata_offset);
        let Some(shutdown_offset) = session.shutdown_offset else {
            return;
        };
        heartbeat.others_know = image.alive_brokers().filter(|other| other.id != id).all(|other| {
            let session = self.sessions.get(&other.id);
            session.is_some_and(|session| session.metadata_offset.0.saturating_add(1) >= shutdown_offset.0)
        });
    }

    /// After a decision was appended; `end_offset` is the offset that follows its records.
    pub fn decided(&mut self, records: &[Record], end_offset: Offset, now: Instant) {
        for record in records {
            if let Record::RegisterBroker(record) = record {
                let known = self.sessions.get(&NodeId(record.broker_id)).map(|session| session.metadata_offset);
                let session = Session { metadata_offset: known.unwrap_or(Offset::NONE), ..Session::new(now) };
                self.sessions.insert(NodeId(record.broker_id), session);
            } else if let Record::UnregisterBroker(record) = record {
                self.sessions.remove(&NodeId(record.broker_id));
            } else if let Record::BrokerRegistrationChange(record) = record {
                let id = NodeId(record.broker_id);
                if record.fenced > 0 {
                    self.sessions.remove(&id);
                } else if record.in_controlled_shutdown > 0
                    && let Some(session) = self.sessions.get_mut(&id)
                {
                    session.shutdown_offset = Some(end_offset);
                }
            }
        }
    }

    /// The unfenced brokers whose sessions have expired, with their epochs. They must be fenced.
    #[must_use]
    pub fn expired(&self, image: &Image, now: Instant) -> Vec<(NodeId, i64)> {
        let unfenced = image.brokers().filter(|broker| !broker.fenced);
        unfenced.filter(|broker| !self.is_alive(broker.id, now)).map(|broker| (broker.id, broker.epoch)).collect()
    }

    /// When the next session expires.
    #[must_use]
    pub fn next_wake(&self, image: &Image) -> Option<Instant> {
        let unfenced = image.brokers().filter(|broker| !broker.fenced);
        unfenced.map(|broker| self.sessions.get(&broker.id).map_or(Instant(0), |session| self.end(session))).min()
    }

    fn end(&self, session: &Session) -> Instant {
        session.renewed_at.plus_ms(self.session_timeout_ms)
    }
}
