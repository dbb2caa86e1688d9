//! The network's part of the memory budget: decides which requests may be read, and notices when memory is short.
//!
//! A request's buffer grows as its bytes arrive, so a slow or frozen sender holds little. Three rules keep a full pool moving:
//!
//! 1. A buffer grows only if all the rest of its request would fit, so some request can always finish. In the last quarter of
//!    the pool it takes that rest at once, or the pool would fill with requests of which only one can.
//! 2. The more a connection would hold, the more it must leave free: a 64th of the pool for each doubling from 1 KiB to 4 MiB.
//!    In 128 MiB, requests of 1 MiB stop at 108 MiB, and one of 100 KiB still passes up to 116. A connection that has never
//!    completed a request above 1 KiB leaves two steps more, because a flood of frozen requests comes from such connections.
//! 3. One request that has waited for long may *overdraw* the pool, so that neither its size nor smaller ones block it for ever.
//!
//! That wait is 200 ms. Every connection can always have one request of up to 1 KiB in progress. A connection itself
//! counts as 2 KiB, or 8 KiB with TLS, plus what its socket buffers hold.

use broker::HealthIssue;
use broker::types::memory::{self, Budget, Pool};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Every connection may have one request of this size in progress, however short memory is.
pub const GUARANTEED_BYTES: usize = 1 << 10;
/// How often the shards look for connections to close while memory is short.
pub const RELIEF_INTERVAL: Duration = Duration::from_millis(100);
/// How long health reports a shortage after it has ended.
const REPORTED_FOR: Duration = Duration::from_secs(30);

/// A set of pools.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pools(usize);

impl Pools {
    pub fn with(self, pool: Pool) -> Pools {
        Pools(self.0 | 1 << pool as usize)
    }

    pub fn has(self, pool: Pool) -> bool {
        self.with(pool) == self
    }
}

/// The pools that closing clients' connections relieves.
const CLIENT_POOLS: [Pool; 3] = [Pool::Connections, Pool::Requests, Pool::Responses];

/// Shared by all shards.
#[derive(Debug)]
pub struct NetworkMemory {
    budget: Arc<Budget>,
    /// `queued.max.request.bytes`.
    queued_bytes_max: usize,
    /// The size of the request that overdraws its pool, or 0.
    overdraft: AtomicUsize,
    /// The `Pools` that have been short since the last relief.
    short: AtomicUsize,
    started: Instant,
    next_relief_ms: AtomicU64,
    /// The last consequence of a shortage of each pool.
    troubles: Mutex<BTreeMap<Pool, (Instant, String)>>,
    /// The client that has held the most of each pool on one shard during a shortage, and how much.
    holders: Mutex<BTreeMap<Pool, (Instant, usize, String)>>,
}

impl NetworkMemory {
    pub fn new(budget: Arc<Budget>, queued_bytes_max: usize) -> Arc<NetworkMemory> {
        Arc::new(NetworkMemory {
            budget,
            queued_bytes_max,
            overdraft: AtomicUsize::new(0),
            short: AtomicUsize::new(0),
            started: Instant::now(),
            next_relief_ms: AtomicU64::new(0),
            troubles: Mutex::default(),
            holders: Mutex::default(),
        })
    }

    pub fn budget(&self) -> &Arc<Budget> {
        &self.budget
    }

    /// The bytes of all requests and unsent responses.
    pub fn held(&self) -> usize {
        self.budget.used_by(&[Pool::Requests, Pool::Responses, Pool::Replication])
    }

    pub fn max(&self, pool: Pool) -> usize {
        self.budget.max(pool).min(self.ceiling(pool))
    }

    /// A limit besides that of the budget.
    fn ceiling(&self, pool: Pool) -> usize {
        match pool {
            Pool::Requests | Pool::Responses => self.queued_bytes_max,
            // Socket buffers are charged only after they have filled, so they need room to overshoot.
            // Connections therefore get at most a quarter of the budget.
            Pool::Connections => self.budget.bytes() / 4,
            _ => usize::MAX,
        }
    }

    /// Without the overdraft, which must not keep other requests out.
    pub fn used(&self, pool: Pool) -> usize {
        self.budget.used(pool).saturating_sub(if pool == Pool::Requests { self.overdraft.load(Relaxed) } else { 0 })
    }

    /// How much closing connections must free.
    pub fn excess(&self, pool: Pool) -> usize {
        self.budget.excess(pool).max(self.used(pool).saturating_sub(self.ceiling(pool)))
    }

    /// Whether more than so many quarters of the pool are in use.
    pub fn exceeds(&self, pool: Pool, quarters: usize) -> bool {
        self.used(pool) > self.max(pool) / 4 * quarters
    }

    /// False if another request has the overdraft.
    pub fn begin_overdraft(&self, bytes: usize) -> bool {
        self.overdraft.compare_exchange(0, bytes, Relaxed, Relaxed).is_ok()
    }

    pub fn end_overdraft(&self) {
        self.overdraft.store(0, Relaxed);
    }

    /// Notes that a connection waits for the pool, or that it is nearly full. Returns the pools that the caller must have all
    /// shards relieve, if that is due.
    pub fn note_short(&self, pool: Pool, now: Instant) -> Option<Pools> {
        if !Pools(self.short.load(Relaxed)).has(pool) {
            self.short.fetch_or(Pools::default().with(pool).0, Relaxed);
        }
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let now_ms = ms(now.saturating_duration_since(self.started));
        let claim = |due_ms| (due_ms <= now_ms).then(|| now_ms + ms(RELIEF_INTERVAL));
        self.next_relief_ms.try_update(Relaxed, Relaxed, claim).ok()?;
        let full = CLIENT_POOLS.into_iter().filter(|pool| self.exceeds(*pool, 4));
        Some(full.fold(Pools(self.short.swap(0, Relaxed)), Pools::with))
    }

    /// Keeps what a shortage has caused, for health.
    pub fn note_trouble(&self, pool: Pool, now: Instant, what: String) {
        self.troubles.lock().unwrap_or_else(PoisonError::into_inner).insert(pool, (now, what));
    }

    /// Keeps the client for health, unless another shard has just reported one that holds more.
    pub fn note_holder(&self, pool: Pool, now: Instant, bytes: usize, client: String) {
        let mut holders = self.holders.lock().unwrap_or_else(PoisonError::into_inner);
        let is_larger = |(at, known, _): &(Instant, usize, String)| *known > bytes && now < *at + 10 * RELIEF_INTERVAL;
        if !holders.get(&pool).is_some_and(is_larger) {
            holders.insert(pool, (now, bytes, client));
        }
    }

    pub fn health_issues(&self, now: Instant) -> Vec<HealthIssue> {
        let troubles = self.troubles.lock().unwrap_or_else(PoisonError::into_inner);
        let recent = troubles.iter().filter(|(_, (at, _))| now.saturating_duration_since(*at) < REPORTED_FOR);
        let issue = |(pool, (_, what)): (&Pool, &(Instant, String))| {
            let max = self.max(*pool);
            let setting = if *pool != Pool::Connections && max == self.queued_bytes_max {
                "queued.max.request.bytes"
            } else {
                memory::SETTING
            };
            let holders = self.holders.lock().unwrap_or_else(PoisonError::into_inner);
            let holder =
                holders.get(pool).map(|(_, _, client)| format!("; {client} held the most")).unwrap_or_default();
            let text = format!(
                "the memory for {} ({} KiB) is exhausted, and {what}{holder}. See `vltava top`, or raise {setting}",
                pool.name().replace('_', " "),
                max >> 10
            );
            HealthIssue::note("memory_pressure", text)
        };
        recent.map(issue).collect()
    }
}

/// The memory of one connection. Its frames keep it, because they may outlive the connection, and end on another thread.
#[derive(Debug)]
pub struct Account {
    memory: Arc<NetworkMemory>,
    /// It is a connection to another node.
    is_link: bool,
    /// The bytes of its complete requests that are still in progress.
    in_progress: AtomicUsize,
    is_node: AtomicBool,
    /// It has completed a request above `GUARANTEED_BYTES`.
    is_proven: AtomicBool,
}

impl Account {
    pub fn of_client(memory: &Arc<NetworkMemory>) -> Arc<Account> {
        Account::new(memory, false)
    }

    pub fn of_link(memory: &Arc<NetworkMemory>) -> Arc<Account> {
        Account::new(memory, true)
    }

    fn new(memory: &Arc<NetworkMemory>, is_link: bool) -> Arc<Account> {
        let (in_progress, is_proven) = Default::default();
        Arc::new(Account { memory: Arc::clone(memory), is_link, in_progress, is_node: is_link.into(), is_proven })
    }

    pub fn is_proven(&self) -> bool {
        self.is_proven.load(Relaxed)
    }

    pub fn memory(&self) -> &NetworkMemory {
        &self.memory
    }

    pub fn is_node(&self) -> bool {
        self.is_node.load(Relaxed)
    }

    pub fn become_node(&self) {
        self.is_node.store(true, Relaxed);
    }

    pub fn in_progress(&self) -> usize {
        self.in_progress.load(Relaxed)
    }

    pub fn begin_request(&self, bytes: usize) {
        self.in_progress.fetch_add(bytes, Relaxed);
        if bytes > GUARANTEED_BYTES {
            self.is_proven.store(true, Relaxed);
        }
    }

    pub fn end_request(&self, bytes: usize) {
        self.in_progress.fetch_sub(bytes, Relaxed);
    }

    /// The pool of the frames that this connection receives. Responses from other nodes never wait, because nodes that waited for
    /// each other would deadlock. Without security any client can pass for a node, so a node's request competes with those of
    /// clients once the nodes' pool is full.
    pub fn pool(&self) -> Pool {
        let is_of_node = self.is_link || self.is_node() && !self.memory.exceeds(Pool::Replication, 4);
        if is_of_node { Pool::Replication } else { Pool::Requests }
    }

    /// How many bytes the connection may read between requests, which it does without knowing their sizes.
    pub fn readable_bytes(&self) -> usize {
        match self.is_node() || !self.memory.exceeds(Pool::Requests, 3) {
            true => usize::MAX,
            false if self.in_progress() == 0 || !self.memory.exceeds(Pool::Requests, 4) => GUARANTEED_BYTES,
            false => 0,
        }
    }

    /// Whether a frame gets its whole buffer before its bytes arrive. While memory is plentiful, that saves copying.
    pub fn reserves(&self, length: usize) -> bool {
        length <= GUARANTEED_BYTES
            || self.pool() == Pool::Replication
            || self.memory.used(Pool::Requests) + length <= self.memory.max(Pool::Requests) / 4
    }

    /// Whether the missing bytes of a request fit. Shards that ask at the same moment may each exceed the limit by one request.
    pub fn admits(&self, length: usize, missing: usize) -> bool {
        let doublings = ((self.in_progress() + length) / GUARANTEED_BYTES).max(1).ilog2().min(12) as usize;
        let steps = doublings + if self.is_proven() { 0 } else { 2 };
        self.memory.used(Pool::Requests) + missing <= self.memory.max(Pool::Requests) / 64 * (64 - steps)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use broker::types::memory::Lease;

    const MIB: usize = 1 << 20;

    fn memory() -> Arc<NetworkMemory> {
        NetworkMemory::new(Budget::new(512 * MIB), 128 * MIB)
    }

    /// Admits requests of this size until the connection would have to wait.
    fn fill(account: &Account, bytes: usize) -> Vec<Lease> {
        let admit = || account.admits(bytes, bytes).then(|| account.memory.budget.charge(Pool::Requests, bytes));
        std::iter::from_fn(admit).collect()
    }

    #[test]
    fn new_connections_leave_room_for_smaller_requests_and_for_connections_that_finish_theirs() {
        let memory = memory();
        let [new, pipelining, modest] = [(); 3].map(|()| Account::of_client(&memory));
        pipelining.begin_request(MIB);
        modest.begin_request(MIB);
        modest.end_request(MIB);
        let order = [(&new, 4 * MIB), (&modest, 4 * MIB), (&pipelining, MIB), (&modest, MIB), (&new, MIB / 8)];
        let held = order.map(|(account, bytes)| fill(account, bytes));
        assert_eq!(held.each_ref().map(Vec::len), [25, 1, 2, 2, 16]);
        drop(held);
        assert_eq!(memory.held(), 0);
    }

    #[test]
    fn each_connection_may_send_one_tiny_request_and_nodes_have_their_own_pool() {
        let memory = memory();
        let _full = memory.budget.charge(Pool::Requests, 200 * MIB);
        let client = Account::of_client(&memory);
        assert_eq!(client.readable_bytes(), GUARANTEED_BYTES);
        assert!(client.reserves(GUARANTEED_BYTES) && !client.reserves(GUARANTEED_BYTES + 1));
        client.begin_request(100);
        assert_eq!(client.readable_bytes(), 0);
        client.become_node();
        assert!(client.readable_bytes() == usize::MAX && client.reserves(50 * MIB));
        let _admitted = memory.budget.charge(Pool::Replication, 150 * MIB);
        assert_eq!((client.pool(), Account::of_link(&memory).pool()), (Pool::Requests, Pool::Replication));
    }

    #[test]
    fn relief_is_due_once_per_interval_and_health_forgets_a_shortage() {
        let (memory, now) = (memory(), Instant::now());
        assert_eq!(memory.note_short(Pool::Requests, now), Some(Pools::default().with(Pool::Requests)));
        assert_eq!(memory.note_short(Pool::Responses, now), None);
        let both = Pools::default().with(Pool::Responses).with(Pool::Connections);
        assert_eq!(memory.note_short(Pool::Connections, now + RELIEF_INTERVAL), Some(both));
        memory.note_trouble(Pool::Requests, now, "a connection waits".to_owned());
        assert!(memory.health_issues(now)[0].text.ends_with("raise queued.max.request.bytes"));
        assert!(memory.health_issues(now + REPORTED_FOR).is_empty());
    }
}
