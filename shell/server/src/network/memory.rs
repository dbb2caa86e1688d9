//! The network's part of the memory budget: decides which requests may be read, and notices when memory is short.
//!
//! A request is admitted as a whole before its body is read, so admitted requests can always finish. Requests of different
//! sizes use different [`Lane`]s, and the nearer a lane is to its limit, the fewer connections may draw on it:
//!
//! | Use of the lane | Who is admitted |
//! |---|---|
//! | Up to a half | Everyone |
//! | Up to three quarters | Connections that have completed a request of some size; others by size, the smallest longest |
//! | Up to the limit | Connections that have completed such a request, and have no other in progress |
//! | Beyond | One request of up to 1 KiB on each connection |
//!
//! So that nobody waits for ever, overdue requests are admitted regardless, at a limited rate.

use broker::HealthIssue;
use broker::types::memory::{self, Budget, Pool};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Every connection may have one request of this size in progress, however short memory is.
pub const GUARANTEED_BYTES: usize = 1 << 10;
pub const SMALL_BYTES_MAX: usize = 64 << 10;
/// A default producer sends at most 1 MiB.
const ORDINARY_BYTES_MAX: usize = 2 << 20;
/// How often the shards look for connections to close while memory is short.
pub const RELIEF_INTERVAL: Duration = Duration::from_millis(100);
/// No inbound connection has this id.
const LINK: u64 = 0;
/// Marks the id of a proven connection in `NetworkMemory::next_large`.
const PROVEN: u64 = 1 << 63;
/// How long health reports a shortage after it has ended.
const REPORTED_FOR: Duration = Duration::from_secs(30);

/// What bytes are held for. Each lane has its own limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// The fixed state of inbound connections.
    Connections,
    /// Requests up to 64 KiB, and received bytes that are not split into requests yet.
    Small,
    /// Requests up to 2 MiB.
    Ordinary,
    /// Larger requests. They may take half of the ordinary ones' pool, or more if one is alone.
    Large,
    Responses,
    /// Frames from and to other nodes. Responses never wait, because nodes that waited for each other would deadlock.
    Nodes,
}

impl Lane {
    const ALL: [Lane; 6] = [Lane::Connections, Lane::Small, Lane::Ordinary, Lane::Large, Lane::Responses, Lane::Nodes];

    pub fn pool(self) -> Pool {
        match self {
            Lane::Connections => Pool::Connections,
            Lane::Small => Pool::SmallRequests,
            Lane::Ordinary | Lane::Large => Pool::Requests,
            Lane::Responses => Pool::Responses,
            Lane::Nodes => Pool::Replication,
        }
    }
}

/// A set of lanes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lanes(usize);

impl Lanes {
    pub fn with(self, lane: Lane) -> Lanes {
        Lanes(self.0 | 1 << lane as usize)
    }

    pub fn has(self, lane: Lane) -> bool {
        self.with(lane) == self
    }
}

/// Shared by all shards.
#[derive(Debug)]
pub struct NetworkMemory {
    budget: Arc<Budget>,
    /// `queued.max.request.bytes`.
    queued_bytes_max: usize,
    /// The part of `Pool::Requests` that is in `Lane::Large`.
    large: AtomicUsize,
    /// The connection whose large request is admitted next, so that smaller ones cannot overtake it forever. 0 if none waits.
    next_large: AtomicU64,
    /// The `Lanes` that have been short since the last relief.
    short: AtomicUsize,
    started: Instant,
    next_relief_ms: AtomicU64,
    /// When the next overdue request may be admitted, for small and for ordinary ones.
    next_overdue_us: [AtomicU64; 2],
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
            large: AtomicUsize::new(0),
            next_large: AtomicU64::new(0),
            short: AtomicUsize::new(0),
            started: Instant::now(),
            next_relief_ms: AtomicU64::new(0),
            next_overdue_us: Default::default(),
            troubles: Mutex::default(),
            holders: Mutex::default(),
        })
    }

    pub fn budget(&self) -> &Arc<Budget> {
        &self.budget
    }

    /// The bytes of all requests and unsent responses.
    pub fn held(&self) -> usize {
        let pools = [Pool::SmallRequests, Pool::Requests, Pool::Responses, Pool::Replication];
        pools.into_iter().map(|pool| self.budget.used(pool)).sum()
    }

    /// The limit of a pool, which `queued.max.request.bytes` lowers for those of clients' frames.
    pub fn pool_max(&self, pool: Pool) -> usize {
        let is_queue = [Pool::SmallRequests, Pool::Requests, Pool::Responses].contains(&pool);
        self.budget.max(pool).min(if is_queue { self.queued_bytes_max } else { usize::MAX })
    }

    pub fn max(&self, lane: Lane) -> usize {
        let max = self.pool_max(lane.pool());
        if lane == Lane::Large { max.min(self.budget.max(Pool::Requests) / 2) } else { max }
    }

    pub fn used(&self, lane: Lane) -> usize {
        let large = || self.large.load(Relaxed);
        match lane {
            Lane::Large => large(),
            // Large requests count for at most a quarter, so that they never keep a newcomer's ordinary request out.
            Lane::Ordinary => {
                self.budget.used(Pool::Requests).saturating_sub(large().saturating_sub(self.max(lane) / 4))
            }
            Lane::Connections | Lane::Small | Lane::Responses | Lane::Nodes => self.budget.used(lane.pool()),
        }
    }

    /// Whether more than so many quarters of the lane are in use.
    pub fn exceeds(&self, lane: Lane, quarters: usize) -> bool {
        self.used(lane) > self.max(lane) / 4 * quarters
    }

    pub fn add(&self, lane: Lane, bytes: usize) {
        if lane == Lane::Large {
            self.large.fetch_add(bytes, Relaxed);
        }
        self.budget.add(lane.pool(), bytes);
    }

    pub fn subtract(&self, lane: Lane, bytes: usize) {
        self.budget.subtract(lane.pool(), bytes);
        if lane == Lane::Large {
            self.large.fetch_sub(bytes, Relaxed);
        }
    }

    /// Notes that a connection waits for the lane, or that it is nearly full. Returns the lanes that the caller must have all
    /// shards relieve, if that is due.
    pub fn note_short(&self, lane: Lane, now: Instant) -> Option<Lanes> {
        if !Lanes(self.short.load(Relaxed)).has(lane) {
            self.short.fetch_or(Lanes::default().with(lane).0, Relaxed);
        }
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let now_ms = ms(now.saturating_duration_since(self.started));
        let claim = |due_ms| (due_ms <= now_ms).then(|| now_ms + ms(RELIEF_INTERVAL));
        self.next_relief_ms.fetch_update(Relaxed, Relaxed, claim).ok()?;
        let full = Lane::ALL.into_iter().filter(|lane| *lane != Lane::Large && self.exceeds(*lane, 4));
        Some(full.fold(Lanes(self.short.swap(0, Relaxed)), Lanes::with))
    }

    /// Whether a request that has waited for long is admitted now. Each second, such requests may take an eighth of the lane, and
    /// exceed it by as much. Frozen ones are closed after a second, so they never hold much more.
    pub fn admits_overdue(&self, lane: Lane, bytes: usize, now: Instant) -> bool {
        let eighth = (self.max(lane) / 8).max(1);
        if ![Lane::Small, Lane::Ordinary].contains(&lane) || self.used(lane) > self.max(lane) + eighth {
            return false;
        }
        let now_us = u64::try_from(now.saturating_duration_since(self.started).as_micros()).unwrap_or(u64::MAX);
        let claim = |due_us| (due_us <= now_us).then(|| now_us + bytes as u64 * 1_000_000 / eighth as u64);
        self.next_overdue_us[usize::from(lane == Lane::Ordinary)].fetch_update(Relaxed, Relaxed, claim).is_ok()
    }

    /// Keeps what a shortage has caused, for health.
    pub fn note_trouble(&self, lane: Lane, now: Instant, what: String) {
        self.troubles.lock().unwrap_or_else(PoisonError::into_inner).insert(lane.pool(), (now, what));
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
            let max = self.pool_max(*pool);
            let setting = if max < self.budget.max(*pool) { "queued.max.request.bytes" } else { memory::SETTING };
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
    /// `LINK` for a connection to another node.
    connection: u64,
    /// The bytes of its complete requests that are still in progress.
    in_progress: AtomicUsize,
    is_node: AtomicBool,
    /// It has completed a request above `GUARANTEED_BYTES`.
    is_proven: AtomicBool,
}

impl Account {
    pub fn of_client(memory: &Arc<NetworkMemory>, connection: u64) -> Arc<Account> {
        Arc::new(Account {
            memory: Arc::clone(memory),
            connection,
            in_progress: AtomicUsize::new(0),
            is_node: AtomicBool::new(false),
            is_proven: AtomicBool::new(false),
        })
    }

    pub fn of_link(memory: &Arc<NetworkMemory>) -> Arc<Account> {
        let account = Account::of_client(memory, LINK);
        account.become_node();
        account
    }

    pub fn memory(&self) -> &NetworkMemory {
        &self.memory
    }

    pub fn is_node(&self) -> bool {
        self.is_node.load(Relaxed)
    }

    pub fn become_node(&self) {
        self.is_node.store(true, Relaxed);
        self.give_up_turn();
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

    /// The lane of a frame that this connection sends. Without security any client can pass for a node, so a node's request
    /// competes with those of clients once the nodes' lane is full.
    pub fn lane(&self, length: usize) -> Lane {
        match length {
            _ if self.connection == LINK || self.is_node() && !self.memory.exceeds(Lane::Nodes, 4) => Lane::Nodes,
            ..=SMALL_BYTES_MAX => Lane::Small,
            _ if length <= ORDINARY_BYTES_MAX => Lane::Ordinary,
            _ => Lane::Large,
        }
    }

    /// How many bytes the connection may read between requests, which it does without knowing their sizes.
    pub fn readable_bytes(&self) -> usize {
        match self.is_node() || !self.memory.exceeds(Lane::Small, 1) {
            true => usize::MAX,
            false if self.in_progress() == 0 || !self.memory.exceeds(Lane::Small, 3) => GUARANTEED_BYTES,
            false => 0,
        }
    }

    /// Whether the connection may have a buffer of `bytes` in the lane now. Shards that ask at the same moment may each
    /// exceed the limit by one request.
    pub fn admits(&self, lane: Lane, bytes: usize) -> bool {
        let (used, max) = (self.memory.used(lane), self.memory.max(lane));
        let size_max = match lane {
            Lane::Nodes | Lane::Connections | Lane::Responses => return true,
            Lane::Large => return self.has_turn() && (used == 0 || used.saturating_add(bytes) <= max),
            Lane::Small if bytes <= GUARANTEED_BYTES => return true,
            Lane::Small => SMALL_BYTES_MAX,
            Lane::Ordinary => ORDINARY_BYTES_MAX,
        };
        let limit = match self.is_proven.load(Relaxed) {
            true if self.in_progress() == 0 => max,
            true => max / 4 * 3,
            false => max / 2 + max / 4 / 64 * (size_max.saturating_sub(bytes) * 64 / size_max),
        };
        // A limit that is set to the size of one request still lets them through, one at a time.
        used + bytes <= limit || used <= max / 4
    }

    /// Claims the next admission to the large lane, unless another connection has it. A proven connection takes it from one that
    /// is not, because each frozen request ahead of it would cost a second.
    fn has_turn(&self) -> bool {
        let own = self.connection | if self.is_proven.load(Relaxed) { PROVEN } else { 0 };
        let claim = |holder: u64| (holder == 0 || holder == own || holder & PROVEN < own & PROVEN).then_some(own);
        self.memory.next_large.fetch_update(Relaxed, Relaxed, claim).is_ok()
    }

    /// The connection's large request is admitted, or no longer waits.
    pub fn give_up_turn(&self) {
        let release = |holder: u64| (holder != 0 && holder & !PROVEN == self.connection).then_some(0);
        let _ = self.memory.next_large.fetch_update(Relaxed, Relaxed, release);
    }
}

/// Bytes of a lane whose number changes, such as those of a connection's unsent responses.
#[derive(Debug)]
pub struct Charge {
    memory: Arc<NetworkMemory>,
    lane: Lane,
    bytes: usize,
}

impl Charge {
    pub fn new(memory: &Arc<NetworkMemory>, lane: Lane, bytes: usize) -> Charge {
        memory.add(lane, bytes);
        Charge { memory: Arc::clone(memory), lane, bytes }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn set(&mut self, lane: Lane, bytes: usize) {
        if bytes != self.bytes || bytes > 0 && lane != self.lane {
            self.memory.subtract(self.lane, self.bytes);
            self.memory.add(lane, bytes);
            (self.lane, self.bytes) = (lane, bytes);
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.memory.subtract(self.lane, self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    fn memory() -> Arc<NetworkMemory> {
        NetworkMemory::new(Budget::new(512 * MIB), 128 * MIB)
    }

    /// Admits requests of this size until the connection would have to wait.
    fn fill(account: &Account, bytes: usize) -> Vec<Charge> {
        let lane = account.lane(bytes);
        std::iter::from_fn(|| account.admits(lane, bytes).then(|| Charge::new(&account.memory, lane, bytes))).collect()
    }

    #[test]
    fn strangers_leave_room_for_smaller_requests_and_for_connections_that_finish_theirs() {
        let memory = memory();
        let [stranger, pipelining, modest] = [1, 2, 3].map(|id| Account::of_client(&memory, id));
        pipelining.begin_request(MIB);
        modest.begin_request(MIB);
        modest.end_request(MIB);
        let held = [(&stranger, MIB), (&stranger, MIB / 8), (&pipelining, MIB / 8), (&modest, MIB)]
            .map(|(account, bytes)| fill(account, bytes));
        assert!(held.iter().all(|charges| !charges.is_empty()));
        assert!(memory.used(Lane::Ordinary) <= memory.max(Lane::Ordinary));
        assert!(stranger.admits(Lane::Small, SMALL_BYTES_MAX) && stranger.readable_bytes() == usize::MAX);
        drop(held);
        assert_eq!(memory.held(), 0);
    }

    #[test]
    fn each_connection_may_send_one_tiny_request_and_nodes_have_their_own_lane() {
        let memory = memory();
        let _full = [Lane::Small, Lane::Ordinary].map(|lane| Charge::new(&memory, lane, 100 * MIB));
        let client = Account::of_client(&memory, 1);
        assert_eq!(client.readable_bytes(), GUARANTEED_BYTES);
        assert!(client.admits(Lane::Small, GUARANTEED_BYTES) && !client.admits(Lane::Small, GUARANTEED_BYTES + 1));
        client.begin_request(100);
        assert_eq!(client.readable_bytes(), 0);
        client.become_node();
        assert!(client.readable_bytes() == usize::MAX && client.admits(client.lane(50 * MIB), 50 * MIB));
        let _admitted = Charge::new(&memory, Lane::Nodes, 50 * MIB);
        assert_eq!((client.lane(MIB), Account::of_link(&memory).lane(MIB)), (Lane::Ordinary, Lane::Nodes));
    }

    #[test]
    fn a_request_above_the_limit_is_admitted_alone_and_is_not_overtaken() {
        let memory = memory();
        let [giant, other] = [1, 2].map(|id| Account::of_client(&memory, id));
        let earlier = Charge::new(&memory, Lane::Large, 3 * MIB);
        assert!(!giant.admits(Lane::Large, 100 * MIB) && !other.admits(Lane::Large, 3 * MIB));
        drop(earlier);
        assert!(!other.admits(Lane::Large, 3 * MIB) && giant.admits(Lane::Large, 100 * MIB));
        giant.give_up_turn();
        let admitted = Charge::new(&memory, Lane::Large, 100 * MIB);
        assert!(!other.admits(Lane::Large, 3 * MIB) && other.admits(Lane::Ordinary, 2 * MIB));
        drop(admitted);
        assert!(other.admits(Lane::Large, 3 * MIB));
    }

    #[test]
    fn a_proven_connection_sends_its_large_request_before_strangers() {
        let memory = memory();
        let [stranger, proven] = [1, 2].map(|id| Account::of_client(&memory, id));
        proven.begin_request(MIB);
        let frozen = Charge::new(&memory, Lane::Large, 35 * MIB);
        assert!(!stranger.admits(Lane::Large, 35 * MIB) && !proven.admits(Lane::Large, 3 * MIB));
        drop(frozen);
        assert!(!stranger.admits(Lane::Large, 35 * MIB) && proven.admits(Lane::Large, 3 * MIB));
        proven.give_up_turn();
        assert!(stranger.admits(Lane::Large, 35 * MIB));
    }

    #[test]
    fn overdue_requests_are_admitted_at_a_limited_rate_beside_busy_producers() {
        let (memory, start) = (memory(), Instant::now());
        let _busy = Charge::new(&memory, Lane::Ordinary, memory.max(Lane::Ordinary));
        let admitted = |ms: &u64| memory.admits_overdue(Lane::Ordinary, MIB, start + Duration::from_millis(*ms));
        assert_eq!((0..1000).filter(admitted).count(), 9);
        let _frozen = Charge::new(&memory, Lane::Ordinary, 9 * MIB);
        assert!(!admitted(&5000));
    }

    #[test]
    fn relief_is_due_once_per_interval_and_health_forgets_a_shortage() {
        let (memory, now) = (memory(), Instant::now());
        assert_eq!(memory.note_short(Lane::Ordinary, now), Some(Lanes::default().with(Lane::Ordinary)));
        assert_eq!(memory.note_short(Lane::Small, now), None);
        let both = Lanes::default().with(Lane::Small).with(Lane::Large);
        assert_eq!(memory.note_short(Lane::Large, now + RELIEF_INTERVAL), Some(both));
        memory.note_trouble(Lane::Ordinary, now, "a connection waits".to_owned());
        assert!(memory.health_issues(now)[0].text.ends_with("raise vltava.memory.bytes"));
        assert!(memory.health_issues(now + REPORTED_FOR).is_empty());
    }
}
