//! Recognizes a producer's EndTxn that arrives after its next transaction has begun.
//!
//! Without `transaction.version` 2, an EndTxn does not name its transaction. For example, a commit stays in a stalled
//! connection. The producer reconnects, commits again, and begins its next transaction. The first request then arrives,
//! and would commit a part of that one. So the entry of a transactional id holds the newest connection on which its
//! producer has added partitions, and an EndTxn from an older one gets [`Reply::ReplacedConnection`]. The check runs
//! when the transaction would end, so it also covers a request that has waited inside the broker.
//!
//! Some clients spread their requests over a pool of connections. Only such a client sends another EndTxn on a
//! connection on which one was refused. That request is accepted, and so is every later one of the same producer epoch.
//!
//! Connection ids are local to the process, so none of this is persisted.
//!
//! [`Reply::ReplacedConnection`]: super::Reply::ReplacedConnection

use super::command::End;
use super::{Coordinator, Producer, Transaction};
use types::Text;

/// Identifies a client's connection to this process. One that was accepted later has a higher id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConnectionId(pub u64);

/// Stands for all connections of a producer that uses a pool. It is the highest id, so no other replaces it.
const POOL: ConnectionId = ConnectionId(u64::MAX);

/// The newest connections of the open transactions, kept while their coordinator is not loaded in this process.
#[derive(Clone, Default)]
pub struct SavedConnections(Vec<(Text, Producer, ConnectionId)>);

impl Transaction {
    /// The current producer adds partitions on this connection.
    pub(super) fn note_connection(&mut self, connection: ConnectionId) {
        self.newest_connection = self.newest_connection.max(connection);
    }

    /// False if the producer has replaced the request's connection. Also detects a pool.
    pub(super) fn admit_end(&mut self, end: &End) -> bool {
        let is_replaced = end.producer == self.metadata.producer && end.connection < self.newest_connection;
        if is_replaced && end.follows_refusal {
            self.newest_connection = POOL;
        }
        !is_replaced || self.newest_connection == POOL
    }
}

impl Coordinator {
    /// The state to pass to `restore_connections` if the partition's leadership returns to this process.
    #[must_use]
    pub fn save_connections(&self) -> SavedConnections {
        let open = self.open.iter().map(|id| (id, &self.transactions[id]));
        // A decided transaction counts too, because its decision may be truncated.
        let saved = open.map(|(id, known)| (id.clone(), known.metadata.producer, known.newest_connection));
        SavedConnections(saved.collect())
    }

    /// Takes effect when the log has been replayed.
    pub fn restore_connections(&mut self, saved: SavedConnections) {
        self.saved_connections = saved;
    }

    pub(super) fn apply_saved_connections(&mut self) {
        for (id, producer, connection) in std::mem::take(&mut self.saved_connections).0 {
            if let Some(known) = self.transactions.get_mut(&id).filter(|known| known.metadata.producer == producer) {
                known.note_connection(connection);
            }
        }
    }
}
