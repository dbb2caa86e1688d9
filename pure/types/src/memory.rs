//! The memory budget of a process, divided into pools.
//!
//! Each pool has a fixed part of the budget, so that no kind of work can take the memory of another, and the parts add up
//! to less than the whole. The rest is for the program itself, the metadata, the fixed state of partitions,
//! and the allocator's overhead.
//!
//! All shards and jobs of a process share one [`Budget`]. The counters are atomic, and a simulation runs in one thread,
//! so a seed still gives the same run.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

/// The setting with the size of the budget.
pub const SETTING: &str = "vltava.memory.bytes";
/// The smallest budget in which every pool can do its work.
pub const BUDGET_BYTES_MIN: usize = 128 << 20;
/// The budget of a broker that is not in a process of its own, as in tests, unless [`SETTING`] is set.
pub const EMBEDDED_BUDGET_BYTES: usize = if usize::BITS > 32 { 4_usize << 30 } else { usize::MAX };
/// From this percentage of its limit, a pool of lasting state is reported as nearly full.
pub const NEARLY_FULL_PERCENT: usize = 75;

/// A user of memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pool {
    /// The fixed state of inbound connections.
    Connections,
    /// The frames of clients' requests, except small ones.
    Requests,
    /// The frames of small requests, such as heartbeats, fetches and single records.
    SmallRequests,
    /// Responses that clients have not read yet.
    Responses,
    /// Frames from and to other nodes: replication, the quorum and heartbeats.
    Replication,
    /// Fetch sessions, share sessions, and fetches that wait for records.
    Sessions,
    /// The key maps and buffers of compactions.
    Compaction,
    /// The buffers of recovery, scrubbing, repair and moves between directories.
    Storage,
    /// Uploads to the bucket, downloads and their caches.
    Bucket,
    /// The state of idempotent and transactional producers in the partitions.
    Producers,
    /// Groups, their members and their committed offsets.
    Groups,
    /// Transactional ids.
    Transactions,
    /// The schema registry's schemas and requests.
    Registry,
    /// Requests and responses of the HTTP port: metrics, health and the console.
    Http,
}

impl Pool {
    pub const ALL: [Pool; 14] = [
        Pool::Connections,
        Pool::Requests,
        Pool::SmallRequests,
        Pool::Responses,
        Pool::Replication,
        Pool::Sessions,
        Pool::Compaction,
        Pool::Storage,
        Pool::Bucket,
        Pool::Producers,
        Pool::Groups,
        Pool::Transactions,
        Pool::Registry,
        Pool::Http,
    ];

    /// Its name in metrics and messages.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Pool::Connections => "connections",
            Pool::Requests => "requests",
            Pool::SmallRequests => "small_requests",
            Pool::Responses => "responses",
            Pool::Replication => "replication",
            Pool::Sessions => "sessions",
            Pool::Compaction => "compaction",
            Pool::Storage => "storage",
            Pool::Bucket => "bucket",
            Pool::Producers => "producers",
            Pool::Groups => "groups",
            Pool::Transactions => "transactions",
            Pool::Registry => "registry",
            Pool::Http => "http",
        }
    }

    /// Its part of the budget.
    #[must_use]
    pub const fn percent(self) -> usize {
        match self {
            Pool::Requests => 14,
            Pool::Compaction | Pool::Producers => 8,
            Pool::Responses => 7,
            Pool::Bucket => 6,
            Pool::Connections | Pool::Replication | Pool::Sessions | Pool::Groups => 5,
            Pool::Registry | Pool::Http => 3,
            Pool::SmallRequests | Pool::Storage | Pool::Transactions => 2,
        }
    }
}

/// The limits and the use of all pools.
#[derive(Debug)]
pub struct Budget {
    bytes: usize,
    pools: [Account; Pool::ALL.len()],
}

/// Each has its own cache line, because different threads write to different pools.
#[derive(Debug, Default)]
#[repr(align(64))]
struct Account {
    max: usize,
    used: AtomicUsize,
    refusals: AtomicU64,
}

impl Budget {
    #[must_use]
    pub fn new(bytes: usize) -> Arc<Budget> {
        Budget::with_limits(bytes, |pool| bytes / 100 * pool.percent())
    }

    /// A budget that is not divided by [`Pool::percent`].
    #[must_use]
    pub fn with_limits(bytes: usize, max: impl Fn(Pool) -> usize) -> Arc<Budget> {
        let pools = Pool::ALL.map(|pool| Account { max: max(pool), ..Account::default() });
        Arc::new(Budget { bytes, pools })
    }

    /// The size of the whole budget.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    #[must_use]
    pub fn max(&self, pool: Pool) -> usize {
        self.account(pool).max
    }

    #[must_use]
    pub fn used(&self, pool: Pool) -> usize {
        self.account(pool).used.load(Relaxed)
    }

    #[must_use]
    pub fn free(&self, pool: Pool) -> usize {
        self.max(pool).saturating_sub(self.used(pool))
    }

    #[must_use]
    pub fn is_nearly_full(&self, pool: Pool) -> bool {
        self.used(pool) >= self.max(pool) / 100 * NEARLY_FULL_PERCENT
    }

    /// How often work was refused, or a connection closed, because the pool was full.
    #[must_use]
    pub fn refusals(&self, pool: Pool) -> u64 {
        self.account(pool).refusals.load(Relaxed)
    }

    pub fn count_refusal(&self, pool: Pool) {
        self.account(pool).refusals.fetch_add(1, Relaxed);
    }

    /// Counts bytes without a [`Lease`], for a user that releases them itself. Returns the pool's use before.
    pub fn add(&self, pool: Pool, bytes: usize) -> usize {
        self.account(pool).used.fetch_add(bytes, Relaxed)
    }

    /// Reverses [`Budget::add`].
    pub fn subtract(&self, pool: Pool, bytes: usize) {
        self.account(pool).used.fetch_sub(bytes, Relaxed);
    }

    /// A lease of no bytes, which can grow.
    #[must_use]
    pub fn lease(self: &Arc<Budget>, pool: Pool) -> Lease {
        Lease { budget: Arc::clone(self), pool, bytes: 0 }
    }

    /// A lease of `bytes`, if they fit. See [`Lease::try_resize`].
    #[must_use]
    pub fn try_lease(self: &Arc<Budget>, pool: Pool, bytes: usize) -> Option<Lease> {
        let mut lease = self.lease(pool);
        lease.try_resize(bytes).then_some(lease)
    }

    /// A lease of `bytes` even beyond the limit, for memory that is already in use or cannot be refused.
    #[must_use]
    pub fn charge(self: &Arc<Budget>, pool: Pool, bytes: usize) -> Lease {
        let mut lease = self.lease(pool);
        lease.resize(bytes);
        lease
    }

    fn account(&self, pool: Pool) -> &Account {
        &self.pools[pool as usize]
    }
}

/// Bytes of a pool, which return to it when the lease is dropped. Keep it beside the memory that it stands for.
#[derive(Debug)]
pub struct Lease {
    budget: Arc<Budget>,
    pool: Pool,
    bytes: usize,
}

impl Lease {
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    #[must_use]
    pub fn pool(&self) -> Pool {
        self.pool
    }

    #[must_use]
    pub fn budget(&self) -> &Arc<Budget> {
        &self.budget
    }

    /// Changes the size, even beyond the pool's limit.
    pub fn resize(&mut self, bytes: usize) {
        if bytes != self.bytes {
            self.budget.account(self.pool).used.fetch_add(bytes.wrapping_sub(self.bytes), Relaxed);
            self.bytes = bytes;
        }
    }

    /// Changes the size if it shrinks or fits, and returns whether it did. A pool's only lease may be larger than the pool,
    /// so that work which is larger than its pool is done alone instead of never.
    #[must_use]
    pub fn try_resize(&mut self, bytes: usize) -> bool {
        let Some(more) = bytes.checked_sub(self.bytes).filter(|more| *more > 0) else {
            self.resize(bytes);
            return true;
        };
        let account = self.budget.account(self.pool);
        let grow = |used: usize| used.checked_add(more).filter(|after| *after <= account.max || used == self.bytes);
        let has_grown = account.used.fetch_update(Relaxed, Relaxed, grow).is_ok();
        if has_grown {
            self.bytes = bytes;
        }
        has_grown
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pools_leave_a_quarter_of_the_budget() {
        assert!(Pool::ALL.iter().enumerate().all(|(at, pool)| *pool as usize == at));
        assert!(Pool::ALL.iter().map(|pool| pool.percent()).sum::<usize>() <= 75);
    }

    #[test]
    fn a_full_pool_refuses_until_a_lease_is_dropped_and_leaves_the_others_alone() {
        let budget = Budget::new(10_000);
        let first = budget.try_lease(Pool::Compaction, 500).unwrap();
        let mut second = budget.try_lease(Pool::Compaction, 300).unwrap();
        assert!(budget.try_lease(Pool::Compaction, 1).is_none() && !second.try_resize(301));
        assert!(budget.try_lease(Pool::Requests, 1_400).is_some());
        drop(first);
        assert!(second.try_resize(800));
        assert_eq!((budget.used(Pool::Compaction), budget.used(Pool::Requests)), (800, 0));
    }

    #[test]
    fn work_that_is_larger_than_its_pool_runs_alone() {
        let budget = Budget::new(10_000);
        let small = budget.try_lease(Pool::Storage, 1).unwrap();
        assert!(budget.try_lease(Pool::Storage, 5_000).is_none());
        drop(small);
        let large = budget.try_lease(Pool::Storage, 5_000).unwrap();
        assert!(budget.try_lease(Pool::Storage, 1).is_none());
        let forced = budget.charge(Pool::Storage, 7);
        assert_eq!((budget.used(Pool::Storage), budget.free(Pool::Storage)), (5_007, 0));
        drop((large, forced));
        assert_eq!(budget.used(Pool::Storage), 0);
    }
}
