//! Recognizes a forwarded request that arrives after a later attempt of the same request.
//!
//! A broker forwards a request again if its connection to the controller closes, but the first attempt may still be on its way.
//! For example, a client removes a quota, gets the response of the second attempt, and sets the quota anew. The first attempt then
//! arrives and would remove it again. So each Envelope names its attempt, and the controller's node remembers the repeated ones.

use super::ConnId;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::SeqCst};
use types::{Instant, NodeId};

const REMEMBERED_MAX: usize = 1024;
const COUNT_BITS: u32 = 16;

/// The id of a request, and in the low bits how often it was sent before. If two share an id by chance, one needs more attempts.
#[derive(Clone, Copy)]
pub(crate) struct Attempt(pub u64);

impl Attempt {
    pub fn first(node: NodeId, client: ConnId, now: Instant) -> Attempt {
        Attempt((client.0.rotate_left(30) ^ now.0.rotate_left(10) ^ u64::from(node.0.cast_unsigned())) << COUNT_BITS)
    }

    pub fn next(self) -> Attempt {
        Attempt(self.0 + 1)
    }
}

/// Shared by the shards, because each attempt has its own connection.
#[derive(Debug)]
pub(crate) struct RepeatedAttempts {
    latest: [AtomicU64; REMEMBERED_MAX],
    count: AtomicUsize,
}

impl RepeatedAttempts {
    pub fn new() -> RepeatedAttempts {
        RepeatedAttempts { latest: [const { AtomicU64::new(0) }; REMEMBERED_MAX], count: AtomicUsize::new(0) }
    }

    /// False if a later attempt of the request has arrived.
    pub fn admit(&self, Attempt(attempt): Attempt) -> bool {
        if attempt.trailing_zeros() < COUNT_BITS {
            self.latest[self.count.fetch_add(1, SeqCst) % REMEMBERED_MAX].store(attempt, SeqCst);
        }
        let mut known = self.latest.iter().map(|it| it.load(SeqCst));
        !known.any(|it| it >> COUNT_BITS == attempt >> COUNT_BITS && it > attempt)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_overtaken_attempt_is_refused() {
        let (attempts, first) = (RepeatedAttempts::new(), Attempt::first(NodeId(1), ConnId(1), Instant(5)));
        assert_eq!([0, 2, 1, 0].map(|count| attempts.admit(Attempt(first.0 + count))), [true, true, false, false]);
        let others = [(2, 1, 5), (1, 2, 5), (1, 1, 6)]
            .map(|(node, client, at)| Attempt::first(NodeId(node), ConnId(client), Instant(at)));
        assert_eq!(others.map(|it| attempts.admit(it)), [true; 3]);
    }
}
