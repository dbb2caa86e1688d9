//! The memory budget of a process.
//!
//! Clients decide how many connections, requests, groups and producers a broker holds, so without a bound any one of
//! them could get the process killed. Fixed limits for each kind would leave most of the memory unused. Instead, all
//! kinds share one budget, and none can take the memory that another needs to make progress.
//!
//! Memory is counted by *pool*, the kind of work that uses it. Every pool has the same small minimum, which no other can take.
//! Beyond that it borrows from a shared remainder: up to seven eighths of what the other pools have left. So a pool that is busy
//! alone gets half of the budget, and a second one still finds room. With 512 MiB, the minimum is 8 MiB and the remainder 298:
//!
//! | Groups use | The limit of groups | The limit of requests |
//! |---|---|---|
//! | Up to 8 | 268 | 268 |
//! | 108 | 268 | 181 |
//! | 268 | 268 | 41 |
//!
//! A fifth of the budget is in no pool. It is for the program itself, threads, and the allocator's overhead.
//!
//! All shards and jobs of a process share one [`Budget`]. The counters are atomic, and a simulation runs in one thread,
//! so a seed still gives the same run.
//!
//! Nothing here allocates. A user of memory holds a [`Lease`] for it, and dropping the lease returns the bytes. Work
//! that can wait or be refused calls [`Budget::try_lease`]: in the second row above, with 170 MiB of requests, it fails
//! for 20 MiB more. State that already exists, such as groups that are loaded from a log, calls [`Budget::charge`],
//! which always succeeds. A pool can therefore exceed its limit, and then admits nothing new.

use std::sync::Arc;
use std::sync::atomic::{AtomicIsize, AtomicU64, AtomicUsize, Ordering::Relaxed};

/// The setting with the size of the budget.
pub const SETTING: &str = "vltava.memory.bytes";
/// The smallest budget in which every pool can do its work.
pub const BUDGET_BYTES_MIN: usize = 128 << 20;
/// The budget of a broker that is not in a process of its own, as in tests, unless [`SETTING`] is set.
pub const EMBEDDED_BUDGET_BYTES: usize = if usize::BITS > 32 { 4_usize << 30 } else { usize::MAX };
/// From this percentage of its limit, a pool of lasting state is reported as nearly full.
pub const NEARLY_FULL_PERCENT: usize = 75;
/// A pool's minimum is this fraction of the budget.
const MINIMUM_DIVISOR: usize = 64;

crate::named_enum! {
    /// A user of memory. Metrics and messages have its name.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
    pub enum Pool {
        /// Inbound connections, with their socket buffers.
        Connections = "connections",
        /// The frames of clients' requests.
        Requests = "requests",
        /// Responses that clients have not read yet.
        Responses = "responses",
        /// Frames from and to other nodes: replication, the quorum and heartbeats.
        Replication = "replication",
        /// Fetch sessions, share sessions, and fetches that wait for records.
        Sessions = "sessions",
        /// The key maps and buffers of compactions.
        Compaction = "compaction",
        /// The buffers of recovery, scrubbing, repair and moves between directories.
        Storage = "storage",
        /// Uploads to the bucket, downloads and their caches.
        Bucket = "bucket",
        /// The state of idempotent and transactional producers in the partitions.
        Producers = "producers",
        /// Groups, their members and their committed offsets.
        Groups = "groups",
        /// Transactional ids.
        Transactions = "transactions",
        /// The schema registry's schemas and requests.
        Registry = "registry",
        /// Requests and responses of the HTTP port: metrics, health and the console.
        Http = "http",
        /// The metadata of all partitions, and the fixed state of this broker's replicas.
        Partitions = "partitions",
    }
}

/// The limits and the use of all pools.
#[derive(Debug)]
pub struct Budget {
    bytes: usize,
    remainder: usize,
    /// What all pools use beyond their minimums. Concurrent changes can make it negative for a moment.
    borrowed: AtomicIsize,
    pools: [Account; Pool::ALL.len()],
}

/// Each has its own cache line, because different threads write to different pools.
#[derive(Debug, Default)]
#[repr(align(64))]
struct Account {
    minimum: usize,
    used: AtomicUsize,
    refusals: AtomicU64,
}

impl Budget {
    #[must_use]
    pub fn new(bytes: usize) -> Arc<Budget> {
        let minimum = bytes / MINIMUM_DIVISOR;
        Budget::with_remainder(bytes, |_| minimum, bytes / 5 * 4 - minimum * Pool::ALL.len())
    }

    /// A budget whose pools have fixed limits, and share nothing.
    #[must_use]
    pub fn with_limits(bytes: usize, max: impl Fn(Pool) -> usize) -> Arc<Budget> {
        Budget::with_remainder(bytes, max, 0)
    }

    fn with_remainder(bytes: usize, minimum: impl Fn(Pool) -> usize, remainder: usize) -> Arc<Budget> {
        let pools = Pool::ALL.map(|pool| Account { minimum: minimum(pool), ..Account::default() });
        Arc::new(Budget { bytes, remainder, borrowed: AtomicIsize::new(0), pools })
    }

    /// The size of the whole budget.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// What the pool may hold now. It falls while other pools grow, but never below the minimum.
    #[must_use]
    pub fn max(&self, pool: Pool) -> usize {
        let minimum = self.account(pool).minimum;
        let by_all = usize::try_from(self.borrowed.load(Relaxed)).unwrap_or(0);
        let by_others = by_all.saturating_sub(self.used(pool).saturating_sub(minimum));
        minimum + self.remainder.saturating_sub(by_others) / 8 * 7
    }

    /// How much the pool must give back by force. Another pool may borrow much for a moment, as for a scrape of the metrics, so
    /// exceeding a limit that has fallen counts only as far as all pools together exceed their part of the budget.
    #[must_use]
    pub fn excess(&self, pool: Pool) -> usize {
        let minimums: usize = self.pools.iter().map(|account| account.minimum).sum();
        let of_all = self.used_by(&Pool::ALL).saturating_sub(minimums + self.remainder);
        let (used, highest_max) = (self.used(pool), self.account(pool).minimum + self.remainder / 8 * 7);
        used.saturating_sub(self.max(pool)).min(of_all).max(used.saturating_sub(highest_max))
    }

    #[must_use]
    pub fn used_by(&self, pools: &[Pool]) -> usize {
        pools.iter().map(|pool| self.used(*pool)).sum()
    }

    /// The size for work that fills whatever it is given, such as a cache or a key map: at most a sixteenth of the budget.
    #[must_use]
    pub fn portion(&self, pool: Pool) -> usize {
        self.max(pool).min(self.account(pool).minimum.saturating_mul(4))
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
        let before = self.account(pool).used.fetch_add(bytes, Relaxed);
        self.note_change(pool, before, before.wrapping_add(bytes));
        before
    }

    /// Reverses [`Budget::add`].
    pub fn subtract(&self, pool: Pool, bytes: usize) {
        self.add(pool, bytes.wrapping_neg());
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

    fn note_change(&self, pool: Pool, before: usize, after: usize) {
        let borrowed = |used: usize| used.saturating_sub(self.account(pool).minimum).cast_signed();
        let change = borrowed(after).wrapping_sub(borrowed(before));
        if change != 0 {
            self.borrowed.fetch_add(change, Relaxed);
        }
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

    /// As [`Lease::resize`], and counts the bytes in `pool` from now on.
    pub fn resize_in(&mut self, pool: Pool, bytes: usize) {
        if pool != self.pool {
            self.resize(0);
            self.pool = pool;
        }
        self.resize(bytes);
    }

    /// Changes the size, even beyond the pool's limit.
    pub fn resize(&mut self, bytes: usize) {
        if bytes != self.bytes {
            self.budget.add(self.pool, bytes.wrapping_sub(self.bytes));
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
        let max = self.budget.max(self.pool);
        let grow = |used: usize| used.checked_add(more).filter(|after| *after <= max || used == self.bytes);
        let Ok(before) = self.budget.account(self.pool).used.try_update(Relaxed, Relaxed, grow) else { return false };
        self.budget.note_change(self.pool, before, before + more);
        self.bytes = bytes;
        true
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
    fn a_busy_pool_borrows_what_the_others_leave() {
        let budget = Budget::new(512 << 20);
        let mut groups = budget.lease(Pool::Groups);
        let limits = [8, 108, 268, 600, 0].map(|mib| {
            groups.resize(mib << 20);
            [Pool::Groups, Pool::Requests].map(|pool| (budget.max(pool) + (1 << 19)) >> 20)
        });
        assert_eq!(limits, [[268, 268], [268, 181], [268, 41], [268, 8], [268, 268]]);
    }

    #[test]
    fn a_pool_gives_memory_back_only_if_the_budget_is_in_danger() {
        let budget = Budget::new(512 << 20);
        let _held = [(Pool::Groups, 200), (Pool::Connections, 39)].map(|(pool, mib)| budget.charge(pool, mib << 20));
        let excess_with = |pool, mib: usize| {
            let _more = budget.charge(pool, mib << 20);
            budget.excess(Pool::Connections) >> 20
        };
        assert_eq!([100, 180, 300].map(|mib| excess_with(Pool::Http, mib)), [0, 9, 31]);
    }

    #[test]
    fn full_pools_leave_a_fifth_of_the_budget() {
        assert!(Pool::ALL.iter().enumerate().all(|(at, pool)| *pool as usize == at));
        let budget = Budget::new(64_000);
        let leases = Pool::ALL.map(|pool| budget.try_lease(pool, budget.free(pool)).unwrap());
        assert!(leases.iter().all(|lease| lease.bytes() >= 1_000));
        assert!((51_000..=51_200).contains(&leases.iter().map(Lease::bytes).sum::<usize>()));
        drop(leases);
        assert_eq!(budget.borrowed.load(Relaxed), 0);
    }

    #[test]
    fn a_full_pool_refuses_until_a_lease_is_dropped_and_leaves_the_others_alone() {
        let budget = Budget::with_limits(10_000, |_| 800);
        let first = budget.try_lease(Pool::Compaction, 500).unwrap();
        let mut second = budget.try_lease(Pool::Compaction, 300).unwrap();
        assert!(budget.try_lease(Pool::Compaction, 1).is_none() && !second.try_resize(301));
        assert!(budget.try_lease(Pool::Requests, 800).is_some());
        drop(first);
        assert!(second.try_resize(800));
        assert_eq!((budget.used(Pool::Compaction), budget.used(Pool::Requests)), (800, 0));
    }

    #[test]
    fn a_moved_lease_counts_only_in_its_new_pool() {
        let budget = Budget::new(64_000);
        let used = || [Pool::Responses, Pool::Replication].map(|pool| budget.used(pool));
        let mut lease = budget.charge(Pool::Responses, 5_000);
        lease.resize_in(Pool::Replication, 4_000);
        assert_eq!(used(), [0, 4_000]);
        drop(lease);
        assert_eq!((used(), budget.borrowed.load(Relaxed)), ([0, 0], 0));
    }

    #[test]
    fn work_that_is_larger_than_its_pool_runs_alone() {
        let budget = Budget::with_limits(10_000, |_| 800);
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
