//! What the shards share to limit compactions: the queue for their memory, and the schedule of their I/O. The queue is first
//! come, first served, so that small compactions cannot keep a large one waiting.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use types::ShardId;
use types::memory::{Budget, Lease, Pool};

const NOT_WAITING: u64 = u64::MAX;

#[derive(Debug)]
pub(crate) struct CleanerQueue {
    budget: Arc<Budget>,
    /// By shard. Only that shard changes its ticket.
    tickets: Box<[AtomicU64]>,
    next_ticket: AtomicU64,
    pub(super) schedule: CleanerSchedule,
}

/// The rate limit of compactions, and the time up to which the shards have used it up.
#[derive(Debug, Default)]
pub(super) struct CleanerSchedule {
    pub bytes_per_second: AtomicU64,
    pub booked_until_us: AtomicU64,
}

impl CleanerQueue {
    pub fn new(budget: Arc<Budget>, shards: u16) -> CleanerQueue {
        let tickets = (0..shards).map(|_| AtomicU64::new(NOT_WAITING)).collect();
        CleanerQueue { budget, tickets, next_ticket: AtomicU64::new(0), schedule: CleanerSchedule::default() }
    }

    /// Leases `bytes` if it is the shard's turn, and all compactions then stay within `bytes_max` or this is the only one.
    /// Otherwise the shard waits in the queue until it calls again or leaves.
    pub fn admit(&self, shard: ShardId, bytes: usize, bytes_max: usize) -> Option<Lease> {
        let ticket = &self.tickets[usize::from(shard.0)];
        if ticket.load(SeqCst) == NOT_WAITING {
            ticket.store(self.next_ticket.fetch_add(1, SeqCst), SeqCst);
        }
        let fits = |others: usize| others == 0 || others.saturating_add(bytes) <= bytes_max;
        if self.first() != Some(shard) || !fits(self.budget.used(Pool::Compaction)) {
            return None;
        }
        let lease = self.budget.charge(Pool::Compaction, bytes);
        // Two shards that join at the same moment may both find themselves first.
        fits(self.budget.used(Pool::Compaction) - bytes).then(|| {
            self.leave(shard);
            lease
        })
    }

    pub fn leave(&self, shard: ShardId) {
        self.tickets[usize::from(shard.0)].store(NOT_WAITING, SeqCst);
    }

    /// The shard that has waited longest.
    pub fn first(&self) -> Option<ShardId> {
        let tickets = self.tickets.iter().map(|ticket| ticket.load(SeqCst)).zip((0..=u16::MAX).map(ShardId));
        tickets.filter(|(ticket, _)| *ticket != NOT_WAITING).min().map(|(_, shard)| shard)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_compaction_does_not_overtake_a_large_one() {
        let budget = Budget::new(100_000);
        let queue = CleanerQueue::new(Arc::clone(&budget), 3);
        let admit = |shard, bytes| queue.admit(ShardId(shard), bytes, 100);
        let small = admit(0, 10).unwrap();
        assert!(admit(2, 100).is_none() && admit(1, 10).is_none());
        drop(small);
        assert!(admit(0, 10).is_none() && admit(1, 10).is_none());
        let large = admit(2, 100).unwrap();
        assert!(admit(1, 10).is_none());
        drop(large);
        let both = (admit(1, 10).unwrap(), admit(0, 90).unwrap());
        assert_eq!((budget.used(Pool::Compaction), queue.first()), (100, None));
        drop(both);
        assert!(admit(1, 500).is_some());
        assert_eq!(budget.used(Pool::Compaction), 0);
    }
}
