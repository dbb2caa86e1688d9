//! Fetch sessions, which make the cost of a fetch independent of its idle partitions.
//!
//! A fetch may cover thousands of partitions on all shards, of which few have changed. Reading them all would take
//! messages to every shard each time. So every fetch has a session on the shard of its connection, and reads only the
//! session's *stale* partitions: those that are newly requested, have changed, or were not returned in full.
//!
//! Each partition of a session is either stale or subscribed to, so no change is missed. A read subscribes the session
//! on the partition's own shard (`replicas::subscriptions`), in the same step, so no append can come in between. The
//! next change sends a notification, which makes the partition stale and wakes a waiting fetch. A notification may
//! still be on its way when a fetch starts, so a fetch that will not wait first polls the session's shards.
//!
//! A change of the ACLs, or a follower's new broker epoch, makes all partitions of a session stale once.
//!
//! # Example
//!
//! A consumer on shard 1 fetches 100 idle partitions. Its first fetch reads all of them, finds nothing, and waits. Then
//! a record is committed in partition 42, on shard 3, which notifies shard 1. The fetch reads the stale partitions
//! again, and responds. The next fetch differs only in the offset of partition 42, so it reads that one and sends no
//! message about the other 99.
//!
//! # Kinds of sessions
//!
//! In an incremental session (KIP-227), a client lists its partitions once, and later requests and responses carry only
//! changes. It lives on the shard that created it, which its id encodes. On another shard it is not found, and the
//! client starts a new one. Its request to close the old one is forwarded.
//!
//! Any other fetch, such as librdkafka's, uses the [implicit] session of its connection. Its response lists every
//! partition, and takes the offsets of the unchanged ones from the session.

mod implicit;
mod session;
mod wakeups;

pub(crate) use session::{Listing, Offsets, Part, PartitionResponse, Reader, Session};

use crate::interface::ConnId;
use crate::interface::operation::ReplyTo;
use session::entry_bytes;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use types::memory::{Budget, Lease, Pool};
use types::{ErrorCode, Instant, LeaderEpoch, Offset, PartitionIndex, Rng, ShardId, Text, TopicId};

/// A session that was idle for this long may be evicted.
const EVICT_AFTER_MS: u64 = 120_000;
/// The capacity that `Sessions::uncounted` keeps.
const UNCOUNTED_KEPT: usize = 64;

/// Identifies a topic in a session: by id from version 13 on, by name before.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TopicKey {
    Id(TopicId),
    Name(Text),
}

/// A fetch compares hundreds of keys, mostly equal ids, and the derived order is slow for those.
impl Ord for TopicKey {
    #[inline]
    fn cmp(&self, other: &TopicKey) -> Ordering {
        match (self, other) {
            (TopicKey::Id(a), TopicKey::Id(b)) if a == b => Ordering::Equal,
            (TopicKey::Id(a), TopicKey::Id(b)) => a.cmp(b),
            (TopicKey::Name(a), TopicKey::Name(b)) => a.cmp(b),
            (TopicKey::Id(_), TopicKey::Name(_)) => Ordering::Less,
            (TopicKey::Name(_), TopicKey::Id(_)) => Ordering::Greater,
        }
    }
}

impl PartialOrd for TopicKey {
    fn partial_cmp(&self, other: &TopicKey) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

pub(crate) type PartKey = (TopicKey, PartitionIndex);

/// One partition of a Fetch request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PartitionRequest {
    pub fetch_offset: Offset,
    pub max_bytes: u32,
    pub current_leader_epoch: LeaderEpoch,
    pub last_fetched_epoch: LeaderEpoch,
    /// Where a follower's log starts; -1 for consumers.
    pub log_start_offset: Offset,
    /// A follower's high watermark, if it sends one.
    pub high_watermark: Option<Offset>,
    /// A follower's disk is full.
    pub is_full: bool,
    /// Consumers read from the follower, so it needs each new high watermark at once.
    pub has_consumers: bool,
}

/// A session that its client knows.
#[derive(Debug)]
struct Incremental {
    epoch: i32,
    is_of_follower: bool,
    uses_ids: bool,
    state: Session,
    /// An estimate of the memory that `state` takes.
    memory: Lease,
    used: Instant,
}

impl Incremental {
    fn is_idle(&self, now: Instant) -> bool {
        now.ms_since(self.used) >= EVICT_AFTER_MS
    }

    fn resize(&mut self, bytes: usize, follower_bytes: &AtomicUsize) {
        if self.is_of_follower && bytes != self.memory.bytes() {
            follower_bytes.fetch_add(bytes.wrapping_sub(self.memory.bytes()), Relaxed);
        }
        self.memory.resize(bytes);
    }
}

/// The sessions of one shard.
#[derive(Debug)]
pub(crate) struct Sessions {
    shard: ShardId,
    /// Of the whole broker.
    slots_max: usize,
    budget: Arc<Budget>,
    /// The number of shards that have sessions.
    shards: usize,
    /// The memory of the followers' sessions on all shards.
    follower_bytes: Arc<AtomicUsize>,
    sessions: BTreeMap<i32, Incremental>,
    implicit: implicit::ImplicitSessions,
    evictions: u64,
    /// Requests for a topic's partitions, until `take_request_counts`.
    uncounted: Vec<(TopicKey, u64)>,
    /// Partitions that have left a session, until `take_released`.
    released: Vec<(i32, PartKey)>,
    woken: wakeups::Woken,
}

/// A Fetch request, resolved against its session.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Opened {
    /// Negative for an implicit session.
    pub id: i32,
    /// `None` if the response is incremental.
    pub listing: Option<Listing>,
}

/// The session fields of a Fetch request.
#[derive(Debug)]
pub(crate) struct SessionRequest {
    pub connection: ConnId,
    pub id: i32,
    pub epoch: i32,
    /// Followers have their own slots and memory.
    pub is_of_follower: bool,
    pub uses_ids: bool,
    pub parts: Vec<(PartKey, PartitionRequest)>,
    pub forgotten: Vec<PartKey>,
}

/// The sessions of followers count as replication, and only those of consumers use `Pool::Sessions`.
fn pool(is_of_follower: bool) -> Pool {
    if is_of_follower { Pool::Replication } else { Pool::Sessions }
}

impl Sessions {
    pub fn new(
        shard: ShardId,
        slots_max: usize,
        budget: Arc<Budget>,
        shards: usize,
        follower_bytes: Arc<AtomicUsize>,
    ) -> Sessions {
        Sessions {
            follower_bytes,
            budget,
            shards,
            shard,
            slots_max,
            sessions: BTreeMap::new(),
            implicit: Default::default(),
            evictions: 0,
            uncounted: Vec::new(),
            released: Vec::new(),
            woken: Default::default(),
        }
    }

    pub fn count(&self) -> usize {
        self.sessions.len()
    }

    pub fn evictions(&self) -> u64 {
        self.evictions
    }

    /// Passes on how often each topic's partitions were fetched. Call it after `open`. Partitions that are still in a
    /// session are left out until `collect_request_counts`.
    pub fn take_request_counts(&mut self, mut count: impl FnMut(&TopicKey, u64)) {
        self.uncounted.drain(..).for_each(|(topic, requests)| count(&topic, requests));
        self.uncounted.shrink_to(UNCOUNTED_KEPT);
    }

    pub fn collect_request_counts(&mut self) {
        self.sessions.values_mut().for_each(|session| session.state.collect_request_counts(&mut self.uncounted));
    }

    pub fn close(&mut self, id: i32) {
        if let Some(mut session) = self.sessions.remove(&id) {
            session.resize(0, &self.follower_bytes);
            session.state.collect_request_counts(&mut self.uncounted);
            self.released.extend(session.state.into_keys().map(|key| (id, key)));
        }
    }

    /// Closes the sessions that followers have abandoned, as they do when their shards regroup.
    pub fn expire_followers(&mut self, now: Instant) {
        let idle = self.sessions.iter().filter(|(_, session)| session.is_of_follower && session.is_idle(now));
        for id in Vec::from_iter(idle.map(|(id, _)| *id)) {
            self.close(id);
        }
    }

    /// The sessions and partitions whose subscriptions must end. Call it after `open`.
    pub fn take_released(&mut self) -> Vec<(i32, PartKey)> {
        std::mem::take(&mut self.released)
    }

    /// Creates, continues or closes a session, according to the request.
    pub fn open(&mut self, now: Instant, rng: &mut Rng, request: SessionRequest) -> Result<Opened, ErrorCode> {
        if request.epoch <= 0 {
            self.close(request.id);
            for of_topic in request.parts.chunk_by(|((a, _), _), ((b, _), _)| a == b) {
                add_requests(&mut self.uncounted, &of_topic[0].0.0, of_topic.len() as u64);
            }
            return Ok(match (request.epoch == 0).then(|| self.create(now, rng, &request)).flatten() {
                Some((id, session)) => Opened { id, listing: Some(session.list(request.parts, drop)) },
                None => self.open_implicit(request.connection, request.parts),
            });
        }
        let session = self.sessions.get_mut(&request.id).ok_or(ErrorCode::FETCH_SESSION_ID_NOT_FOUND)?;
        if session.epoch != request.epoch {
            return Err(ErrorCode::INVALID_FETCH_SESSION_EPOCH);
        }
        if session.uses_ids != request.uses_ids {
            return Err(ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR);
        }
        session.epoch = if session.epoch == i32::MAX { 1 } else { session.epoch + 1 };
        session.used = now;
        let mut bytes = session.memory.bytes();
        for (key, wanted) in &request.parts {
            if session.state.request(key, *wanted) {
                bytes += entry_bytes(key);
            }
        }
        // A partition that one request both lists and forgets is forgotten.
        for key in request.forgotten {
            if let Some(requests) = session.state.forget(&key) {
                bytes -= entry_bytes(&key);
                add_requests(&mut self.uncounted, &key.0, requests);
                self.released.push((request.id, key));
            }
        }
        session.state.count_request();
        let has_grown = bytes > session.memory.bytes();
        session.resize(bytes, &self.follower_bytes);
        if session.state.is_empty() {
            self.close(request.id);
            return Ok(self.open_implicit(request.connection, request.parts));
        }
        let is_of_follower = session.is_of_follower;
        if has_grown && !self.make_room(now, is_of_follower, 0) {
            self.close(request.id);
            return Err(ErrorCode::FETCH_SESSION_ID_NOT_FOUND);
        }
        Ok(Opened { id: request.id, listing: None })
    }

    /// Whether `bytes` more fit, after evicting idle sessions if necessary. Consumers cannot take the followers' share.
    fn make_room(&mut self, now: Instant, is_of_follower: bool, bytes: usize) -> bool {
        if self.fits(is_of_follower, bytes) {
            return true;
        }
        let idle = self.sessions.iter().filter(|(_, session)| session.is_idle(now));
        for id in Vec::from_iter(idle.map(|(id, _)| *id)) {
            self.close(id);
            self.evictions += 1;
        }
        self.fits(is_of_follower, bytes)
    }

    fn fits(&self, is_of_follower: bool, bytes: usize) -> bool {
        // The other half of the pool is for fetches in progress.
        let half = self.budget.max(pool(is_of_follower)) / 2;
        let alike = self.sessions.values().filter(|session| session.is_of_follower == is_of_follower);
        let own = alike.map(|session| session.memory.bytes()).sum::<usize>() + bytes;
        // One session may have the partitions of all of a follower's shards.
        let is_within_share =
            if is_of_follower { self.follower_bytes.load(Relaxed) + bytes <= half } else { own <= half / self.shards };
        is_within_share && own <= types::limits::FETCH_SESSION_BYTES_MAX
    }

    /// `None` once the session is closed or evicted.
    pub fn get(&mut self, id: i32) -> Option<&mut Session> {
        match id {
            ..0 => self.implicit.sessions.get_mut(&id),
            0.. => self.sessions.get_mut(&id).map(|session| &mut session.state),
        }
    }

    /// Makes every session read all its partitions again.
    pub fn invalidate(&mut self) {
        let incremental = self.sessions.values_mut().map(|session| &mut session.state);
        incremental.chain(self.implicit.sessions.values_mut()).for_each(Session::invalidate);
    }

    /// A name may now refer to another topic, and a full response must not repeat the offsets of a deleted one. Returns the
    /// fetches that this wakes.
    pub fn note_topic_deletion(&mut self) -> impl Iterator<Item = ReplyTo> {
        let by_name = self.sessions.values_mut().filter(|session| !session.uses_ids).map(|session| &mut session.state);
        by_name.chain(self.implicit.sessions.values_mut()).filter_map(|session| {
            session.invalidate();
            session.wake()
        })
    }

    /// An empty session with room for the request's partitions.
    fn create(&mut self, now: Instant, rng: &mut Rng, request: &SessionRequest) -> Option<(i32, &mut Session)> {
        let bytes = request.parts.iter().map(|(key, _)| entry_bytes(key)).sum();
        if !self.make_room(now, request.is_of_follower, bytes) {
            return None;
        }
        // In a busy cluster, each shard serves about one session for every other broker, however many shards there are.
        let slots_max = if request.is_of_follower { self.slots_max } else { self.slots_max / self.shards };
        let alike = self.sessions.iter().filter(|(_, session)| session.is_of_follower == request.is_of_follower);
        if alike.clone().count() >= slots_max {
            let evictable = alike.filter(|(_, session)| session.is_idle(now));
            let (&oldest, _) = evictable.min_by_key(|(_, session)| session.used)?;
            self.close(oldest);
            self.evictions += 1;
        }
        let id = self.unused_id(rng);
        let mut session = Incremental {
            epoch: 1,
            is_of_follower: request.is_of_follower,
            uses_ids: request.uses_ids,
            state: Session::default(),
            memory: self.budget.charge(pool(request.is_of_follower), 0),
            used: now,
        };
        session.resize(bytes, &self.follower_bytes);
        Some((id, &mut self.sessions.entry(id).or_insert(session).state))
    }

    /// The low 8 bits are the shard's, so that no two shards give out the same id.
    fn unused_id(&self, rng: &mut Rng) -> i32 {
        loop {
            let high = i32::try_from(rng.below(1 << 22)).expect("22 bits fit an i32") + 1;
            let id = high << 8 | i32::from(self.shard.0 & 0xff);
            if !self.sessions.contains_key(&id) {
                return id;
            }
        }
    }
}

/// The shard that gave out a session id.
pub(crate) fn owner(id: i32) -> Option<ShardId> {
    (id > 0xff).then_some(ShardId(id.to_le_bytes()[0].into()))
}

fn add_requests(counts: &mut Vec<(TopicKey, u64)>, topic: &TopicKey, requests: u64) {
    match counts.last_mut() {
        Some((last, sum)) if last == topic => *sum += requests,
        Some(_) | None => counts.push((topic.clone(), requests)),
    }
}

#[cfg(test)]
mod tests;
