//! Incremental fetch sessions (KIP-227): a client lists its partitions once, and later requests and responses carry
//! only changes. A session with topic ids reads only stale partitions: those requested again, changed, or not returned in full.
//!
//! A session lives on the shard that created it, which its id encodes. On another shard it is not found, and the client
//! starts a new one. Its request to close the old one is forwarded.

use crate::interface::operation::{PartitionChange, ReplyTo};
use replica::Isolation;
use std::collections::btree_map::Entry as MapEntry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::memory::{Budget, Lease, Pool};
use types::{
    BrokerEpoch, ErrorCode, Instant, LeaderEpoch, NodeId, Offset, PartitionIndex, Rng, ShardId, Text, TopicId,
    TopicPartition,
};

/// A session that was idle for this long may be evicted.
const EVICT_AFTER_MS: u64 = 120_000;
/// How often a busy follower's session tells its shards that it is alive.
const POLL_INTERVAL_MS: u64 = 50;
/// The capacity that `Sessions::uncounted` keeps.
const UNCOUNTED_KEPT: usize = 64;

/// Identifies a topic in a session: by id from version 13 on, by name before.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TopicKey {
    Id(TopicId),
    Name(Text),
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
}

#[derive(Clone, Debug)]
struct Entry {
    wanted: PartitionRequest,
    /// The last value sent to the client. `NONE` if it must be sent again.
    sent_high_watermark: Offset,
    sent_log_start_offset: Offset,
    /// The session's requests up to this number did not cover the partition, or are counted for its topic.
    counted: u64,
}

/// Why a partition must be read again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stale {
    /// It was requested or has changed since its last read began.
    Unread,
    /// The result of its last read is not sent in full yet.
    Unsent,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wakeup {
    None,
    /// A fetch waits for the next change.
    Awaited(ReplyTo),
    /// A change arrived after the last read began.
    Due,
}

#[derive(Debug)]
struct Session {
    epoch: i32,
    is_of_follower: bool,
    uses_ids: bool,
    parts: BTreeMap<PartKey, Entry>,
    /// An estimate of the memory that `parts` and `stale` take.
    memory: Lease,
    /// The partitions that must be read again. All others are subscribed to.
    stale: BTreeMap<PartKey, Stale>,
    wakeup: Wakeup,
    /// The shards that have had a partition of the session.
    shards: BTreeSet<ShardId>,
    polled_at: Option<Instant>,
    /// The follower and the isolation level of the last read, or `None` if the next one covers every partition. So does a
    /// read with others: each partition must learn of a new broker epoch, and may have more to return at another level.
    reader: Option<(Option<(NodeId, BrokerEpoch)>, Isolation)>,
    /// The next response begins after this partition, so that each partition is first in turn.
    cursor: Option<PartKey>,
    used: Instant,
    /// Each covers all partitions. Counting it for their topics at once would mean visiting the idle ones.
    requests: u64,
}

/// The sessions of one shard.
#[derive(Debug)]
pub(crate) struct Sessions {
    shard: ShardId,
    slots_max: usize,
    budget: Arc<Budget>,
    /// The number of shards that have sessions.
    shards: usize,
    sessions: BTreeMap<i32, Session>,
    evictions: u64,
    /// Requests for a topic's partitions, until `take_request_counts`.
    uncounted: Vec<(TopicKey, u64)>,
    /// Partitions that have left a session, until `take_released`.
    released: Vec<(i32, TopicPartition)>,
}

/// A Fetch request, resolved against its session.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Opened {
    /// The session id for the response, or 0 without a session.
    pub id: i32,
    /// The response omits unchanged partitions.
    pub incremental: bool,
    /// All partitions, unless the response is incremental.
    pub parts: Vec<(PartKey, PartitionRequest)>,
}

/// The session fields of a Fetch request.
#[derive(Debug)]
pub(crate) struct SessionRequest {
    pub id: i32,
    pub epoch: i32,
    /// A follower may evict a consumer's session if the cache is full.
    pub is_of_follower: bool,
    pub uses_ids: bool,
    pub parts: Vec<(PartKey, PartitionRequest)>,
    pub forgotten: Vec<PartKey>,
}

/// The nodes of a B-tree may be half empty.
fn entry_bytes((topic, _): &PartKey) -> usize {
    let name_bytes = match topic {
        TopicKey::Id(_) => 0,
        TopicKey::Name(name) => name.len(),
    };
    2 * (size_of::<Entry>() + 2 * size_of::<PartKey>() + name_bytes)
}

fn pool(is_of_follower: bool) -> Pool {
    if is_of_follower { Pool::Replication } else { Pool::Sessions }
}

impl Sessions {
    pub fn new(shard: ShardId, slots_max: usize, budget: Arc<Budget>, shards: usize) -> Sessions {
        Sessions {
            budget,
            shards,
            shard,
            slots_max,
            sessions: BTreeMap::new(),
            evictions: 0,
            uncounted: Vec::new(),
            released: Vec::new(),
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
        self.sessions.values_mut().for_each(|session| session.collect_request_counts(&mut self.uncounted));
    }

    pub fn close(&mut self, id: i32) {
        if let Some(mut session) = self.sessions.remove(&id) {
            session.collect_request_counts(&mut self.uncounted);
            // Only incremental fetches subscribe.
            self.released
                .extend(session.parts.keys().filter(|_| session.requests > 0).filter_map(|key| released(id, key)));
        }
    }

    /// The sessions and partitions whose subscriptions must end. Call it after `open`.
    pub fn take_released(&mut self) -> Vec<(i32, TopicPartition)> {
        std::mem::take(&mut self.released)
    }

    /// Creates, continues or closes a session, according to the request.
    pub fn open(&mut self, now: Instant, rng: &mut Rng, request: SessionRequest) -> Result<Opened, ErrorCode> {
        if request.epoch <= 0 {
            self.close(request.id);
            let id = if request.epoch == 0 { self.create(now, rng, &request) } else { 0 };
            request.parts.iter().for_each(|((topic, _), _)| add_requests(&mut self.uncounted, topic, 1));
            return Ok(Opened { id, incremental: false, parts: request.parts });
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
            session.stale.insert(detached(key.clone()), Stale::Unread);
            match session.parts.get_mut(key) {
                Some(entry) => entry.wanted = *wanted,
                None => {
                    bytes += entry_bytes(key);
                    session.parts.insert(detached(key.clone()), Entry::new(*wanted, session.requests));
                }
            }
        }
        // A partition that one request both lists and forgets is forgotten.
        for key in &request.forgotten {
            if let Some(entry) = session.parts.remove(key) {
                bytes -= entry_bytes(key);
                add_requests(&mut self.uncounted, &key.0, session.requests - entry.counted);
                self.released.extend(released(request.id, key));
            }
            session.stale.remove(key);
        }
        session.requests += 1;
        let has_grown = bytes > session.memory.bytes();
        session.memory.resize(bytes);
        if session.parts.is_empty() {
            self.close(request.id);
            return Ok(Opened { id: 0, incremental: false, parts: request.parts });
        }
        let is_of_follower = session.is_of_follower;
        if has_grown && !self.make_room(now, is_of_follower, 0) {
            self.close(request.id);
            return Err(ErrorCode::FETCH_SESSION_ID_NOT_FOUND);
        }
        Ok(Opened { id: request.id, incremental: true, parts: Vec::new() })
    }

    /// Whether `bytes` more fit, after evicting idle sessions if necessary. Consumers cannot take the followers' share.
    fn make_room(&mut self, now: Instant, is_of_follower: bool, bytes: usize) -> bool {
        // The other half of the pool is for fetches in progress.
        let bytes_max =
            (self.budget.max(pool(is_of_follower)) / 2 / self.shards).min(types::limits::FETCH_SESSION_BYTES_MAX);
        let fits = |sessions: &BTreeMap<i32, Session>| {
            let alike = sessions.values().filter(|session| session.is_of_follower == is_of_follower);
            alike.map(|session| session.memory.bytes()).sum::<usize>() + bytes <= bytes_max
        };
        if fits(&self.sessions) {
            return true;
        }
        let idle = self.sessions.iter().filter(|(_, session)| now.ms_since(session.used) >= EVICT_AFTER_MS);
        for id in Vec::from_iter(idle.map(|(id, _)| *id)) {
            self.close(id);
            self.evictions += 1;
        }
        fits(&self.sessions)
    }

    /// All partitions of a session, in rotation order.
    pub fn all(&self, id: i32) -> Vec<(PartKey, PartitionRequest)> {
        self.sessions.get(&id).map_or_else(Vec::new, |session| session.in_turn(session.parts.keys()))
    }

    /// Adds the shards of newly requested partitions. The others are not polled.
    pub fn add_shards(&mut self, id: i32, shards: impl Iterator<Item = ShardId>) {
        if let Some(session) = self.sessions.get_mut(&id) {
            session.shards.extend(shards);
        }
    }

    pub fn is_poll_due(&self, id: i32, now: Instant) -> bool {
        let polled_at = self.sessions.get(&id).and_then(|session| session.polled_at);
        polled_at.is_none_or(|at| now.ms_since(at) >= POLL_INTERVAL_MS)
    }

    /// Returns the shards to poll.
    pub fn poll(&mut self, id: i32, now: Instant) -> Vec<ShardId> {
        let Some(session) = self.sessions.get_mut(&id) else { return Vec::new() };
        session.polled_at = Some(now);
        session.shards.iter().copied().collect()
    }

    /// False if the session was evicted or has no partitions, so that nothing would end a wait.
    pub fn has_partitions(&self, id: i32) -> bool {
        self.sessions.get(&id).is_some_and(|session| !session.parts.is_empty())
    }

    /// Makes every session read all its partitions again.
    pub fn invalidate(&mut self) {
        self.sessions.values_mut().for_each(|session| session.reader = None);
    }

    /// Marks a partition as stale. Returns the fetch that this wakes.
    pub fn note_change(&mut self, PartitionChange { session, partition, wakes }: PartitionChange) -> Option<ReplyTo> {
        let key = (TopicKey::Id(partition.topic), partition.partition);
        let session = self.sessions.get_mut(&session).filter(|session| session.parts.contains_key(&key))?;
        session.stale.insert(key, Stale::Unread);
        match wakes.then(|| std::mem::replace(&mut session.wakeup, Wakeup::Due))? {
            Wakeup::Awaited(fetch) => Some(fetch),
            Wakeup::None | Wakeup::Due => None,
        }
    }

    /// Makes a fetch wait for the next change. Returns false if it must read again at once.
    pub fn wait(&mut self, id: i32, fetch: ReplyTo) -> bool {
        let session = self.sessions.get_mut(&id).filter(|session| session.wakeup != Wakeup::Due);
        session.map(|session| session.wakeup = Wakeup::Awaited(fetch)).is_some()
    }

    /// Begins a read: returns the partitions of a session that must be read again, in rotation order.
    pub fn stale(
        &mut self,
        id: i32,
        follower: Option<(NodeId, BrokerEpoch)>,
        isolation: Isolation,
    ) -> Vec<(PartKey, PartitionRequest)> {
        let Some(session) = self.sessions.get_mut(&id) else {
            return Vec::new();
        };
        if session.reader.replace((follower, isolation)) != Some((follower, isolation)) {
            session.stale = session.parts.keys().map(|key| (key.clone(), Stale::Unread)).collect();
        }
        session.stale.values_mut().for_each(|stale| *stale = Stale::Unsent);
        if session.wakeup == Wakeup::Due {
            session.wakeup = Wakeup::None;
        }
        session.in_turn(session.stale.keys())
    }

    fn create(&mut self, now: Instant, rng: &mut Rng, request: &SessionRequest) -> i32 {
        let bytes = request.parts.iter().map(|(key, _)| entry_bytes(key)).sum();
        if !self.make_room(now, request.is_of_follower, bytes) {
            return 0;
        }
        if self.sessions.len() >= self.slots_max {
            let is_evictable = |session: &Session| {
                now.ms_since(session.used) >= EVICT_AFTER_MS || (request.is_of_follower && !session.is_of_follower)
            };
            let evictable = self.sessions.iter().filter(|(_, session)| is_evictable(session));
            match evictable.min_by_key(|(_, session)| session.used).map(|(id, _)| *id) {
                Some(id) => self.close(id),
                None => return 0,
            }
            self.evictions += 1;
        }
        let id = self.unused_id(rng);
        let parts = request.parts.iter().map(|(key, wanted)| (detached(key.clone()), Entry::new(*wanted, 0))).collect();
        let session = Session {
            epoch: 1,
            is_of_follower: request.is_of_follower,
            uses_ids: request.uses_ids,
            parts,
            memory: self.budget.charge(pool(request.is_of_follower), bytes),
            stale: BTreeMap::new(),
            wakeup: Wakeup::None,
            shards: BTreeSet::new(),
            polled_at: None,
            reader: None,
            cursor: None,
            used: now,
            requests: 0,
        };
        self.sessions.insert(id, session);
        id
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

    /// Records a partition's offsets as sent. Returns whether the response must include it.
    pub fn record_sent(&mut self, id: i32, key: &PartKey, response: PartitionResponse) -> bool {
        let Some(session) = self.sessions.get_mut(&id) else {
            return true;
        };
        let Some(entry) = session.parts.get_mut(key) else {
            return true;
        };
        let changed = response.must || !entry.has_sent(response.high_watermark, response.log_start_offset);
        entry.sent_high_watermark = if response.error { Offset::NONE } else { response.high_watermark };
        entry.sent_log_start_offset = response.log_start_offset;
        if response.all {
            session.settle(key);
        } else if session.uses_ids {
            // Another fetch of the session may have found nothing in an earlier read.
            session.stale.entry(key.clone()).or_insert(Stale::Unsent);
        }
        changed
    }

    /// A read has found no records, and its fetch waits. Unless the offsets are new, the partition is not read again until it changes.
    pub fn note_idle(&mut self, id: i32, key: &PartKey, high_watermark: Offset, log_start_offset: Offset) {
        let Some(session) = self.sessions.get_mut(&id) else { return };
        if session.parts.get(key).is_some_and(|entry| entry.has_sent(high_watermark, log_start_offset)) {
            session.settle(key);
        }
    }

    /// Makes the session's next response begin after this partition.
    pub fn turn(&mut self, id: i32, last: PartKey) {
        if let Some(session) = self.sessions.get_mut(&id) {
            session.cursor = Some(detached(last));
        }
    }
}

/// A summary of one partition's response.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PartitionResponse {
    /// It has records, an error or anything else that cannot be left out.
    pub must: bool,
    /// An error or a diverging epoch, with which the client ignores the offsets.
    pub error: bool,
    /// Everything was returned, so the partition need not be read again until it changes.
    pub all: bool,
    pub high_watermark: Offset,
    pub log_start_offset: Offset,
}

impl Session {
    /// The client knows the result of the partition's last read.
    fn settle(&mut self, key: &PartKey) {
        if let MapEntry::Occupied(stale) = self.stale.entry(key.clone())
            && *stale.get() == Stale::Unsent
        {
            stale.remove();
        }
    }

    fn collect_request_counts(&mut self, counts: &mut Vec<(TopicKey, u64)>) {
        for ((topic, _), entry) in &mut self.parts {
            add_requests(counts, topic, self.requests - std::mem::replace(&mut entry.counted, self.requests));
        }
    }

    /// The given partitions, beginning where the last response was full.
    fn in_turn<'a>(&'a self, keys: impl Iterator<Item = &'a PartKey>) -> Vec<(PartKey, PartitionRequest)> {
        let pair = |key: &PartKey| self.parts.get(key).map(|entry| (key.clone(), entry.wanted));
        let mut parts: Vec<(PartKey, PartitionRequest)> = keys.filter_map(pair).collect();
        if let Some(cursor) = &self.cursor {
            let before = parts.partition_point(|(key, _)| key <= cursor);
            parts.rotate_left(before);
        }
        parts
    }
}

impl Entry {
    fn new(wanted: PartitionRequest, counted: u64) -> Entry {
        Entry { wanted, sent_high_watermark: Offset::NONE, sent_log_start_offset: Offset::NONE, counted }
    }

    fn has_sent(&self, high_watermark: Offset, log_start_offset: Offset) -> bool {
        (self.sent_high_watermark, self.sent_log_start_offset) == (high_watermark, log_start_offset)
    }
}

/// The shard that gave out a session id.
pub(crate) fn owner(id: i32) -> Option<ShardId> {
    (id > 0xff).then_some(ShardId(id.to_le_bytes()[0].into()))
}

fn released(session: i32, (topic, partition): &PartKey) -> Option<(i32, TopicPartition)> {
    match topic {
        TopicKey::Id(topic) => Some((session, TopicPartition { topic: *topic, partition: *partition })),
        TopicKey::Name(_) => None,
    }
}

fn add_requests(counts: &mut Vec<(TopicKey, u64)>, topic: &TopicKey, requests: u64) {
    match counts.last_mut() {
        Some((last, sum)) if last == topic => *sum += requests,
        Some(_) | None => counts.push((topic.clone(), requests)),
    }
}

/// A key that does not keep its request in memory.
fn detached((topic, partition): PartKey) -> PartKey {
    match topic {
        TopicKey::Name(name) => (TopicKey::Name(name.detached()), partition),
        TopicKey::Id(id) => (TopicKey::Id(id), partition),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interface::operation::CallId;
    use types::Uuid;

    const FETCH: ReplyTo = ReplyTo { shard: ShardId(0), call: CallId(7), index: 0 };
    const NOTHING_LEFT: PartitionResponse = PartitionResponse {
        must: false,
        error: false,
        all: true,
        high_watermark: Offset(5),
        log_start_offset: Offset(0),
    };

    fn wanted(offset: i64) -> PartitionRequest {
        PartitionRequest {
            fetch_offset: Offset(offset),
            max_bytes: 100,
            current_leader_epoch: LeaderEpoch::NONE,
            last_fetched_epoch: LeaderEpoch::NONE,
            log_start_offset: Offset::NONE,
            high_watermark: None,
            is_full: false,
        }
    }

    fn key(partition: i32) -> PartKey {
        (TopicKey::Name(Text::from_static("t")), PartitionIndex(partition))
    }

    fn id_key(partition: i32) -> PartKey {
        (TopicKey::Id(Uuid::ZERO), PartitionIndex(partition))
    }

    fn change(session: i32, index: i32, wakes: bool) -> PartitionChange {
        PartitionChange {
            session,
            partition: TopicPartition { topic: Uuid::ZERO, partition: PartitionIndex(index) },
            wakes,
        }
    }

    /// A session with partitions 1 and 2, whose first incremental fetch has begun to read both.
    fn reading() -> (Sessions, i32) {
        let (mut sessions, mut rng) = (Sessions::new(ShardId(0), 1, Budget::new(1 << 31), 1), Rng::new(1));
        let parts = vec![(id_key(1), wanted(0)), (id_key(2), wanted(0))];
        let first = SessionRequest { uses_ids: true, parts, ..request(0, 0, &[], &[]) };
        let id = sessions.open(Instant(0), &mut rng, first).expect("a new session").id;
        let second = SessionRequest { uses_ids: true, ..request(id, 1, &[], &[]) };
        sessions.open(Instant(0), &mut rng, second).expect("the next epoch");
        assert_eq!(stale(&mut sessions, id), [1, 2]);
        (sessions, id)
    }

    fn stale(sessions: &mut Sessions, id: i32) -> Vec<i32> {
        sessions.stale(id, None, Isolation::HighWatermark).iter().map(|((_, partition), _)| partition.0).collect()
    }

    fn request(id: i32, epoch: i32, parts: &[(i32, i64)], forgotten: &[i32]) -> SessionRequest {
        SessionRequest {
            id,
            epoch,
            is_of_follower: false,
            uses_ids: false,
            parts: parts.iter().map(|(partition, offset)| (key(*partition), wanted(*offset))).collect(),
            forgotten: forgotten.iter().map(|partition| key(*partition)).collect(),
        }
    }

    fn offsets(sessions: &Sessions, id: i32) -> Vec<(i32, i64)> {
        sessions.all(id).iter().map(|((_, partition), wanted)| (partition.0, wanted.fetch_offset.0)).collect()
    }

    #[test]
    fn a_request_counts_once_for_each_partition_that_it_covers() {
        let (mut sessions, mut rng) = (Sessions::new(ShardId(3), 1, Budget::new(1 << 31), 1), Rng::new(1));
        let mut fetch = |at_ms, request, collects| {
            let id = sessions.open(Instant(0).plus_ms(at_ms), &mut rng, request).expect("a valid request").id;
            if collects {
                sessions.collect_request_counts();
            }
            let mut sum = 0;
            sessions.take_request_counts(|_, requests| sum += requests);
            (id, sum)
        };
        assert_eq!(fetch(0, request(0, -1, &[(0, 0), (1, 0)], &[]), false), (0, 2));
        let (id, first) = fetch(0, request(0, 0, &[(0, 0), (1, 0), (2, 0)], &[]), true);
        assert_eq!(first, 3);
        assert_eq!(fetch(0, request(id, 1, &[], &[]), true).1, 3);
        assert_eq!(fetch(0, request(id, 2, &[(3, 0)], &[]), false).1, 0);
        assert_eq!(fetch(0, request(id, 3, &[], &[0]), false).1, 1);
        assert_eq!(fetch(EVICT_AFTER_MS, request(0, 0, &[(0, 0)], &[]), true).1, 2 * 3 + 1);
        assert_eq!((sessions.count(), sessions.evictions()), (1, 1));
    }

    #[test]
    fn a_session_remembers_changes_and_forgets() {
        let (mut sessions, mut rng, now) =
            (Sessions::new(ShardId(3), 2, Budget::new(1 << 31), 1), Rng::new(1), Instant(0));
        let opened =
            sessions.open(now, &mut rng, request(0, 0, &[(0, 0), (1, 0), (2, 0)], &[])).expect("a new session");
        assert!(opened.id & 0xff == 3 && !opened.incremental);
        let next =
            sessions.open(now, &mut rng, request(opened.id, 1, &[(1, 7), (2, 1)], &[2])).expect("the next epoch");
        assert_eq!(offsets(&sessions, opened.id), [(0, 0), (1, 7)]);
        assert!(next.incremental);
        let wrong = sessions.open(now, &mut rng, request(opened.id, 1, &[], &[]));
        assert_eq!(wrong, Err(ErrorCode::INVALID_FETCH_SESSION_EPOCH));
        sessions.turn(opened.id, key(0));
        sessions.open(now, &mut rng, request(opened.id, 2, &[], &[])).expect("the next epoch");
        assert_eq!(offsets(&sessions, opened.id), [(1, 7), (0, 0)]);
        let ended = sessions.open(now, &mut rng, request(opened.id, -1, &[(0, 1)], &[])).expect("the last one");
        assert_eq!(ended.id, 0);
        let gone = sessions.open(now, &mut rng, request(opened.id, 3, &[], &[]));
        assert_eq!(gone, Err(ErrorCode::FETCH_SESSION_ID_NOT_FOUND));
    }

    #[test]
    fn a_session_that_forgets_its_last_partition_is_closed() {
        let (mut sessions, mut rng) = (Sessions::new(ShardId(0), 2, Budget::new(1 << 31), 1), Rng::new(1));
        let id = sessions.open(Instant(0), &mut rng, request(0, 0, &[(0, 0)], &[])).expect("a new session").id;
        let emptied = sessions.open(Instant(0), &mut rng, request(id, 1, &[], &[0]));
        assert_eq!((emptied, sessions.count()), (Ok(Opened { id: 0, incremental: false, parts: Vec::new() }), 0));
    }

    #[test]
    fn only_changed_partitions_are_sent() {
        let (mut sessions, mut rng) = (Sessions::new(ShardId(0), 2, Budget::new(1 << 31), 1), Rng::new(1));
        let id = sessions.open(Instant(0), &mut rng, request(0, 0, &[(0, 0)], &[])).expect("a new session").id;
        let response = PartitionResponse {
            must: false,
            error: false,
            all: true,
            high_watermark: Offset(5),
            log_start_offset: Offset(0),
        };
        assert!(sessions.record_sent(id, &key(0), response));
        assert!(!sessions.record_sent(id, &key(0), response));
        assert!(sessions.record_sent(id, &key(0), PartitionResponse { high_watermark: Offset(6), ..response }));
        assert!(sessions.record_sent(id, &key(0), PartitionResponse { must: true, error: true, ..response }));
        assert!(sessions.record_sent(id, &key(0), response));
    }

    #[test]
    fn only_stale_partitions_are_read() {
        let (mut sessions, mut rng) = (Sessions::new(ShardId(0), 2, Budget::new(1 << 31), 1), Rng::new(1));
        let parts = (0..3).map(|partition| (id_key(partition), wanted(0))).collect();
        let request =
            SessionRequest { id: 0, epoch: 0, is_of_follower: false, uses_ids: true, parts, forgotten: Vec::new() };
        let id = sessions.open(Instant(0), &mut rng, request).expect("a new session").id;
        let response = PartitionResponse {
            must: false,
            error: false,
            all: true,
            high_watermark: Offset(5),
            log_start_offset: Offset(0),
        };
        let read_stale = |sessions: &mut Sessions, broker_epoch: i64, changed: &[i32]| -> Vec<i32> {
            let follower = Some((NodeId(2), BrokerEpoch(broker_epoch)));
            changed.iter().for_each(|index| assert_eq!(sessions.note_change(change(id, *index, true)), None));
            let parts = sessions.stale(id, follower, Isolation::LogEnd);
            parts.iter().map(|((_, partition), _)| partition.0).collect()
        };
        assert_eq!(read_stale(&mut sessions, 0, &[]), [0, 1, 2]);
        sessions.record_sent(id, &id_key(0), response);
        sessions.record_sent(id, &id_key(1), PartitionResponse { all: false, ..response });
        sessions.record_sent(id, &id_key(2), response);
        assert_eq!(read_stale(&mut sessions, 0, &[]), [1], "more data was available than was sent");
        assert_eq!(read_stale(&mut sessions, 0, &[2, 9]), [1, 2], "changed partitions are returned if requested");
        let parts = vec![(id_key(0), wanted(3))];
        let again =
            SessionRequest { id, epoch: 1, is_of_follower: false, uses_ids: true, parts, forgotten: vec![id_key(1)] };
        sessions.open(Instant(0), &mut rng, again).expect("the next epoch");
        assert_eq!(read_stale(&mut sessions, 0, &[]), [0, 2], "newly requested partitions are returned");
        let settle = |sessions: &mut Sessions, broker_epoch| {
            sessions.record_sent(id, &id_key(0), response);
            sessions.record_sent(id, &id_key(2), response);
            assert_eq!(read_stale(sessions, broker_epoch, &[]), [0; 0], "idle partitions are not read");
        };
        settle(&mut sessions, 0);
        assert_eq!(read_stale(&mut sessions, 1, &[]), [0, 2], "all after the follower has registered again");
        settle(&mut sessions, 1);
        sessions.invalidate();
        assert_eq!(read_stale(&mut sessions, 1, &[]), [0, 2], "and after an ACL change");
        for isolation in [Isolation::Committed, Isolation::HighWatermark] {
            assert_eq!(sessions.stale(id, None, isolation).len(), 2, "and with another isolation level");
            for index in [0, 2] {
                sessions.record_sent(id, &id_key(index), response);
            }
            assert_eq!(sessions.stale(id, None, isolation), []);
        }
    }

    #[test]
    fn a_session_follows_only_its_own_shards_and_partitions() {
        let (mut sessions, id) = reading();
        assert!(sessions.wait(id, FETCH));
        assert_eq!(sessions.note_change(change(id, 5, true)), None);
        assert_eq!(sessions.note_change(change(id, 1, false)), None);
        assert_eq!(sessions.note_change(change(id, 1, true)), Some(FETCH));
        sessions.add_shards(id, [ShardId(2), ShardId(4), ShardId(2)].into_iter());
        assert_eq!(sessions.poll(id, Instant(0)), [ShardId(2), ShardId(4)]);
        assert_eq!([49, 50].map(|ms| sessions.is_poll_due(id, Instant(0).plus_ms(ms))), [false, true]);
    }

    #[test]
    fn a_change_during_a_read_is_not_lost() {
        let (mut sessions, id) = reading();
        assert_eq!(sessions.note_change(change(id, 1, true)), None);
        [1, 2].into_iter().for_each(|index| assert!(sessions.record_sent(id, &id_key(index), NOTHING_LEFT)));
        assert!(!sessions.wait(id, FETCH));
        assert_eq!(stale(&mut sessions, id), [1]);
        assert!(sessions.wait(id, FETCH));
    }

    #[test]
    fn a_waiting_fetch_reads_again_only_the_partitions_with_new_offsets() {
        let (mut sessions, id) = reading();
        let more = PartitionResponse { all: false, ..NOTHING_LEFT };
        [1, 2].into_iter().for_each(|index| assert!(sessions.record_sent(id, &id_key(index), more)));
        sessions.note_idle(id, &id_key(1), Offset(5), Offset(0));
        sessions.note_idle(id, &id_key(2), Offset(6), Offset(0));
        assert_eq!(stale(&mut sessions, id), [2]);
    }

    #[test]
    fn forgotten_partitions_and_those_of_an_evicted_session_are_released() {
        let ((mut sessions, id), mut rng) = (reading(), Rng::new(2));
        let forget =
            SessionRequest { uses_ids: true, forgotten: vec![id_key(2), id_key(9)], ..request(id, 2, &[], &[]) };
        sessions.open(Instant(0), &mut rng, forget).expect("the next epoch");
        assert_eq!(sessions.take_released(), [(id, change(id, 2, true).partition)]);
        sessions
            .open(Instant(0).plus_ms(EVICT_AFTER_MS), &mut rng, request(0, 0, &[(0, 0)], &[]))
            .expect("a new session");
        assert_eq!(sessions.take_released(), [(id, change(id, 1, true).partition)]);
        assert!(!sessions.has_partitions(id));
    }

    #[test]
    fn a_full_cache_keeps_what_is_in_use() {
        let (mut sessions, mut rng) = (Sessions::new(ShardId(0), 1, Budget::new(1 << 31), 1), Rng::new(1));
        let first = sessions.open(Instant(0), &mut rng, request(0, 0, &[(0, 0)], &[])).expect("a new session").id;
        assert_eq!(sessions.open(Instant(0), &mut rng, request(0, 0, &[(0, 0)], &[])).expect("no session").id, 0);
        let later = Instant(0).plus_ms(EVICT_AFTER_MS);
        let second = sessions.open(later, &mut rng, request(0, 0, &[(0, 0)], &[])).expect("a new session").id;
        assert!(second != 0 && second != first);
        let follower = || SessionRequest { is_of_follower: true, ..request(0, 0, &[(0, 0)], &[]) };
        let third = sessions.open(later, &mut rng, follower()).expect("a new session").id;
        assert!(third != 0, "a follower takes a consumer's place");
        assert_eq!(sessions.open(later, &mut rng, follower()).expect("no session").id, 0, "but no follower's");
    }
}
