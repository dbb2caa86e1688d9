//! Recognizes a forwarded request that arrives after a later attempt.
//!
//! A broker forwards a request again if its connection to the controller closes, but the first attempt may still be on its way.
//! For example, a client removes a quota, gets the response of the second attempt, and sets the quota again. The first attempt then
//! arrives and would remove it again. So each Envelope names its attempt, and the controller's node remembers the repeated ones.

use crate::interface::rpc::Attempt;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::SeqCst};
use types::codec::TaggedFields;

const REMEMBERED_MAX: usize = 1024;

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

    /// False if the fields name an attempt, and a later one has arrived.
    pub fn admit(&self, fields: &TaggedFields) -> bool {
        let Some(attempt) = Attempt::from_fields(fields) else { return true };
        let used = self.latest.iter().take(self.count.load(SeqCst));
        let own = used.filter(|it| Attempt(it.load(SeqCst)).request_id() == attempt.request_id());
        let latest = own.map(|it| it.fetch_max(attempt.0, SeqCst)).max();
        if latest.is_none() && attempt.is_retry() {
            self.latest[self.count.fetch_add(1, SeqCst) % REMEMBERED_MAX].store(attempt.0, SeqCst);
        }
        latest <= Some(attempt.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interface::rpc::ATTEMPT_TAG;
    use types::{NodeId, Timestamp};

    fn admit(attempts: &RepeatedAttempts, attempt: u64) -> bool {
        let mut fields = TaggedFields::default();
        fields.push(ATTEMPT_TAG, attempt.to_be_bytes().to_vec().into());
        attempts.admit(&fields)
    }

    #[test]
    fn only_an_overtaken_attempt_is_refused() {
        let (attempts, first) = (RepeatedAttempts::new(), Attempt::first(NodeId(1), 1, Timestamp(5)));
        let counts = [0, 2, 2, 1, 0, 3, 2];
        assert_eq!(
            counts.map(|count| admit(&attempts, first.0 + count)),
            [true, true, true, false, false, true, false]
        );
        let others = [(2, 1, 5), (1, 2, 5), (1, 1, 6)]
            .map(|(node, source, at)| Attempt::first(NodeId(node), source, Timestamp(at)));
        assert_eq!(others.map(|it| admit(&attempts, it.0)), [true; 3]);
        assert!(attempts.admit(&TaggedFields::default()));
    }

    #[test]
    fn the_attempts_of_one_request_displace_no_other() {
        let attempts = RepeatedAttempts::new();
        let [quiet, busy] = [1, 2].map(|node| Attempt::first(NodeId(node), 1, Timestamp(5)).0);
        assert!(admit(&attempts, quiet + 1));
        assert!((0..2_000).all(|count| admit(&attempts, busy + count)));
        assert!(!admit(&attempts, quiet));
    }
}
