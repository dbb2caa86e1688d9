//! Recognizes a producer's EndTxn that arrives after its next transaction has begun.
//!
//! Without `transaction.version` 2, an EndTxn does not name its transaction. For example, a commit stays in a stalled connection.
//! The producer reconnects, commits again, and begins its next transaction. The first request then arrives, and would commit a part
//! of that one. So the node remembers the connection on which each producer last added partitions, and holds an EndTxn from an
//! older one for a second. A producer closes a connection before it retries, so that close follows the late request and cancels it.
//!
//! If the connection stays open, either the close is late too, or the client spreads its requests over a pool of connections. The
//! request then gets a retriable error. Only a pool sends another EndTxn on that connection. That one is not held, and neither is
//! a later one of the same producer and epoch.
//!
//! The table has a fixed size and no locks. A producer that another has displaced from its entry is unprotected until it adds
//! partitions again.

use super::ConnId;
use coordinator::machine::Producer;
use std::hash::{Hash, Hasher};
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

const ENTRIES: usize = 1 << 14;
/// An entry has a connection's id in these low bits, and a hash of its producer in the others.
const CONNECTION_MASK: u64 = (1 << 40) - 1;
/// Stands for all of a producer's connections, so no other replaces it.
const POOLED: u64 = CONNECTION_MASK;

/// Shared by the shards, because each connection may have another.
#[derive(Debug)]
pub(crate) struct ProducerConnections(Box<[AtomicU64]>);

impl ProducerConnections {
    pub fn new() -> ProducerConnections {
        ProducerConnections((0..ENTRIES).map(|_| AtomicU64::new(0)).collect())
    }

    /// The producer with this transactional id adds partitions.
    pub fn note(&self, producer: (&str, Producer), connection: ConnId) {
        let (entry, value) = self.entry(producer, connection);
        entry.update(SeqCst, SeqCst, |known| if is_newer(known, value) { known } else { value });
    }

    /// The producer uses several connections at once.
    pub fn note_pool(&self, producer: (&str, Producer)) {
        self.note(producer, ConnId(POOLED));
    }

    /// Whether the producer has added partitions on a newer connection, and is not known to use a pool.
    pub fn is_replaced(&self, producer: (&str, Producer), connection: ConnId) -> bool {
        let (entry, value) = self.entry(producer, connection);
        let known = entry.load(SeqCst);
        is_newer(known, value) && known & CONNECTION_MASK != POOLED
    }

    fn entry(&self, (id, producer): (&str, Producer), connection: ConnId) -> (&AtomicU64, u64) {
        let mut hasher = types::FixedHasher::default();
        (id, producer.id.0, producer.epoch.0).hash(&mut hasher);
        let (hash, [.., high, low]) = (hasher.finish(), hasher.finish().to_be_bytes());
        let entry = &self.0[usize::from(u16::from_be_bytes([high, low])) % ENTRIES];
        (entry, hash & !CONNECTION_MASK | connection.0 & CONNECTION_MASK)
    }
}

fn is_newer(known: u64, value: u64) -> bool {
    known & !CONNECTION_MASK == value & !CONNECTION_MASK && known > value
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::{ProducerEpoch, ProducerId};

    fn producer(id: i64, epoch: i16) -> Producer {
        Producer { id: ProducerId(id), epoch: ProducerEpoch(epoch) }
    }

    #[test]
    fn only_a_newer_connection_of_the_same_producer_replaces_one() {
        let (connections, own) = (ProducerConnections::new(), ("x", producer(7, 1)));
        [5, 3].into_iter().for_each(|id| connections.note(own, ConnId(id)));
        assert_eq!([3, 4, 5, 6].map(|id| connections.is_replaced(own, ConnId(id))), [true, true, false, false]);
        let others = [("y", producer(7, 1)), ("x", producer(8, 1)), ("x", producer(7, 0))];
        assert_eq!(others.map(|other| connections.is_replaced(other, ConnId(1))), [false; 3]);
        connections.note_pool(own);
        connections.note(own, ConnId(9));
        assert!(!connections.is_replaced(own, ConnId(3)));
    }

    #[test]
    fn many_producers_never_replace_each_others_connections_and_rarely_displace_them() {
        let (connections, ids) =
            (ProducerConnections::new(), Vec::from_iter((0..40_000).map(|at| format!("sink-{at}"))));
        let nth = |at: u16| (&*ids[usize::from(at)], producer(at.into(), 0));
        let note = |at: u16| connections.note(nth(at), ConnId(u64::from(at) + 1));
        (0..1_000).for_each(note);
        let protected = (0..1_000).filter(|at| connections.is_replaced(nth(*at), ConnId(0))).count();
        assert!(protected > 950, "{protected}");
        (0..40_000).for_each(note);
        assert!((0..40_000).all(|at| !connections.is_replaced(nth(at), ConnId(u64::from(at) + 1))));
    }
}
