//! Handles a shortage of memory: admits waiting connections in order, and closes those that hold memory without progress.

use super::ShardDriver;
use crate::network::connection::Connection;
use crate::network::memory::{Lane, Lanes};
use crate::network::relief::{self, Holding};
use crate::runtime::mailbox::Mail;
use broker::Input;
use broker::types::memory::Pool;
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::time::{Duration, Instant};

/// How often connections that wait for memory are retried.
pub(super) const RETRY: Duration = Duration::from_millis(10);
const OVERDUE_WAIT: Duration = Duration::from_millis(200);
/// Health reports a wait of this length.
const REPORTED_WAIT: Duration = Duration::from_secs(1);

/// A connection that waits for memory, and since when.
pub(super) type Waiting = (Weak<Connection>, Instant);

impl ShardDriver {
    /// Retries the connection later, when memory may be available.
    pub fn wait_for_memory(&self, connection: &Rc<Connection>) {
        self.waiting.borrow_mut().push((Rc::downgrade(connection), self.moment()));
        self.arm(self.moment() + RETRY);
    }

    /// Has all shards relieve the lane, unless they have just done so.
    pub fn note_short(&self, lane: Lane) {
        let Some(short) = self.memory.note_short(lane, self.moment()) else { return };
        for shard in &self.resources.shards {
            // The shard may have stopped.
            let _ = shard.send(Mail::Relieve(short));
        }
    }

    /// Admits the connections for which there is memory now, in the order in which they began to wait.
    pub(super) fn retry_waiting(&self, now: Instant) {
        let mut short = Lanes::default();
        self.waiting.borrow_mut().retain(|(connection, since)| {
            let Some(connection) = connection.upgrade() else { return false };
            let is_overdue = now.saturating_duration_since(*since) >= OVERDUE_WAIT;
            let Err(lane) = connection.retry_admission(is_overdue.then_some(now)) else { return false };
            if !short.has(lane) {
                short = short.with(lane);
                self.note_short(lane);
                if now.saturating_duration_since(*since) >= REPORTED_WAIT {
                    self.memory.note_trouble(lane, now, "requests wait until they can be read".to_owned());
                }
            }
            true
        });
    }

    pub(super) fn relieve(&self, short: Lanes) {
        let mut holdings = Vec::new();
        for connection in self.connections.borrow().values() {
            connection.sample(self, short, |holding| holdings.push((Rc::clone(connection), holding)));
        }
        self.note_holders(&holdings, short);
        for (connection, holding) in relief::victims(holdings, short, &self.memory) {
            if connection.is_aborted() {
                continue;
            }
            let (pool, why) = (holding.lane.pool(), holding.cause.describe());
            self.memory.budget().count_refusal(pool);
            let what = format!("a connection from {} was closed because {why}", connection.peer.ip());
            self.memory.note_trouble(holding.lane, self.moment(), what);
            self.input(Input::Evicted { connection: connection.id });
            connection.abort(Some(format!("{why} while the memory for {} was short", pool.name().replace('_', " "))));
        }
    }

    /// Finds the client that holds the most of each pool that is short.
    fn note_holders(&self, holdings: &[(Rc<Connection>, Holding)], short: Lanes) {
        let (core, mut sums) = (self.core(), BTreeMap::new());
        for (connection, holding) in holdings.iter().filter(|(_, holding)| short.has(holding.lane)) {
            let client = (connection.peer.ip(), core.shard.client_id(connection.id));
            *sums.entry((holding.lane.pool(), client)).or_insert(0) += holding.bytes;
        }
        for pool in Pool::ALL {
            let of_pool = sums.iter().filter(|((of, _), _)| *of == pool);
            let Some(((_, (address, id)), bytes)) = of_pool.max_by_key(|(_, bytes)| **bytes) else { continue };
            let client =
                id.map_or_else(|| format!("a client at {address}"), |id| format!("client {id:?} at {address}"));
            self.memory.note_holder(pool, self.moment(), *bytes, client);
        }
    }
}
