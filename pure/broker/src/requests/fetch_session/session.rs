//! The partitions of one fetch session, and which of them must be read again.

use super::{PartKey, PartitionRequest, TopicKey, add_requests};
use crate::interface::operation::{FollowerActivity, ReplyTo};
use replica::Isolation;
use std::collections::btree_map::Entry as MapEntry;
use std::collections::{BTreeMap, BTreeSet};
use types::{BrokerEpoch, Instant, NodeId, Offset, ShardId, Text};

/// How often a busy follower's session notes that it is alive.
const ACTIVITY_INTERVAL_MS: u64 = 50;

#[derive(Debug, Default)]
pub(crate) struct Session {
    parts: BTreeMap<PartKey, Entry>,
    /// The partitions that must be read again. All others are subscribed to.
    stale: BTreeMap<PartKey, Stale>,
    wakeup: Wakeup,
    /// The shards that have had a partition of the session.
    shards: BTreeSet<ShardId>,
    /// When the follower last fetched, which the shards of its partitions watch. `None` for a consumer.
    activity: Option<FollowerActivity>,
    /// When all of `shards` were last given `activity`.
    shared_at: Option<Instant>,
    /// The reader of the last read. If the next one differs, every partition is read again.
    reader: Option<Reader>,
    /// The next incremental response begins after this partition, so that each partition is first in turn.
    cursor: Option<PartKey>,
    /// The incremental requests. Each covers all partitions, and counting it for their topics at once would visit the idle ones.
    requests: u64,
}

/// What the result of a read depends on, besides the partition and its request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Reader {
    /// The fetching replica and its broker epoch. `None` for a consumer.
    pub follower: Option<(NodeId, BrokerEpoch)>,
    pub isolation: Isolation,
    pub leader_only: bool,
    /// The consumer's rack, if it may be sent to a follower there.
    pub rack: Option<Text>,
    /// The response omits unchanged partitions.
    pub incremental: bool,
}

/// All that a response says about a partition without records or an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Offsets {
    pub high_watermark: Offset,
    pub last_stable_offset: Offset,
    pub log_start_offset: Offset,
}

/// The partitions of a full request in its order, with their offsets where those are known.
pub(crate) type Listing = Vec<(PartKey, Option<Offsets>)>;

/// A partition to read.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Part {
    pub key: PartKey,
    pub wanted: PartitionRequest,
    /// Its index in the last `Listing`.
    pub position: usize,
}

/// A summary of one partition's response.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PartitionResponse {
    /// It has records, an error or anything else that cannot be left out.
    pub must: bool,
    /// Everything was returned, so the partition need not be read again until it changes.
    pub all: bool,
    /// `None` beside an error or a diverging epoch, with which the client ignores them.
    pub offsets: Option<Offsets>,
}

#[derive(Clone, Debug)]
struct Entry {
    wanted: PartitionRequest,
    sent: Option<Offsets>,
    position: usize,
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

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Wakeup {
    #[default]
    None,
    /// A fetch waits for the next change.
    Awaited(ReplyTo),
    /// A change arrived after the last read began.
    Due,
}

impl Session {
    /// Replaces the partitions with those of a full request. One that is requested as before is not read again. As in Kafka, a
    /// repeated partition has the place of its first entry and the values of its last.
    pub(super) fn list(
        &mut self,
        parts: Vec<(PartKey, PartitionRequest)>,
        mut removed: impl FnMut(PartKey),
    ) -> Listing {
        let (mut offsets, mut added) = (vec![None; parts.len()], Vec::new());
        // Clients list their partitions nearly in order, so a merge costs much less than a lookup of each.
        let mut order = Vec::from_iter(0..parts.len());
        order.sort_by_key(|at| &parts[*at].0);
        let (mut known, mut absent) = (self.parts.iter_mut().peekable(), Vec::new());
        for same in order.chunk_by(|a, b| parts[*a].0.1 == parts[*b].0.1 && parts[*a].0.0 == parts[*b].0.0) {
            let (position, (key, wanted)) = (same[0], &parts[same[same.len() - 1]]);
            let entry = known.next_if(|(it, _)| *it == key).or_else(|| {
                absent.extend(std::iter::from_fn(|| known.next_if(|(it, _)| *it < key)).map(|(it, _)| it.clone()));
                known.next_if(|(it, _)| *it == key)
            });
            let Some((key, entry)) = entry else {
                added.push((key, *wanted, position));
                continue;
            };
            (entry.position, offsets[position]) = (position, entry.sent);
            if entry.wanted != *wanted {
                entry.wanted = *wanted;
                self.stale.insert(key.clone(), Stale::Unread);
            }
        }
        absent.extend(known.map(|(key, _)| key.clone()));
        for key in absent {
            self.forget(&key);
            removed(key);
        }
        added.into_iter().for_each(|(key, wanted, position)| self.add(key, wanted, position));
        parts.into_iter().map(|(key, _)| key).zip(offsets).collect()
    }

    /// Applies one partition of an incremental request. Returns whether it is new.
    pub(super) fn request(&mut self, key: &PartKey, wanted: PartitionRequest) -> bool {
        let Some(entry) = self.parts.get_mut(key) else {
            self.add(key, wanted, 0);
            return true;
        };
        entry.wanted = wanted;
        self.stale.insert(detached(key), Stale::Unread);
        false
    }

    fn add(&mut self, key: &PartKey, wanted: PartitionRequest, position: usize) {
        let key = detached(key);
        self.stale.insert(key.clone(), Stale::Unread);
        self.parts.insert(key, Entry { wanted, sent: None, position, counted: self.requests });
    }

    /// Returns the uncounted requests of the partition, if the session had it.
    pub(super) fn forget(&mut self, key: &PartKey) -> Option<u64> {
        self.stale.remove(key);
        self.parts.remove(key).map(|entry| self.requests - entry.counted)
    }

    pub(super) fn count_request(&mut self) {
        self.requests += 1;
    }

    pub(super) fn collect_request_counts(&mut self, counts: &mut Vec<(TopicKey, u64)>) {
        for ((topic, _), entry) in &mut self.parts {
            add_requests(counts, topic, self.requests - std::mem::replace(&mut entry.counted, self.requests));
        }
    }

    pub(super) fn into_keys(self) -> impl Iterator<Item = PartKey> {
        self.parts.into_keys()
    }

    pub fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    pub fn uses_names(&self) -> bool {
        matches!(self.parts.first_key_value(), Some(((TopicKey::Name(_), _), _)))
    }

    /// Adds the shards of partitions that are read. The others are not polled.
    pub fn add_shards(&mut self, shards: impl Iterator<Item = ShardId>) {
        for shard in shards {
            if self.shards.insert(shard) {
                self.shared_at = None;
            }
        }
    }

    pub fn shards(&self) -> impl Iterator<Item = ShardId> {
        self.shards.iter().copied()
    }

    pub fn is_activity_due(&self, now: Instant) -> bool {
        self.activity.as_ref().is_none_or(|activity| now.ms_since(activity.last()) >= ACTIVITY_INTERVAL_MS)
    }

    /// Notes a follower's fetch. Returns the activity if a shard may not be watching it: each stops after a silence of
    /// `lag_max_ms`.
    pub fn note_activity(&mut self, now: Instant, lag_max_ms: u64) -> Option<FollowerActivity> {
        let activity = self.activity.get_or_insert_default();
        activity.note(now);
        if self.shared_at.is_some_and(|at| now.ms_since(at) < lag_max_ms / 2) {
            return None;
        }
        self.shared_at = Some(now);
        Some(activity.clone())
    }

    /// Makes the next read cover every partition.
    pub(super) fn invalidate(&mut self) {
        self.reader = None;
    }

    /// Marks a partition as stale. Returns the fetch that this wakes.
    pub fn note_change(&mut self, key: PartKey, wakes: bool) -> Option<ReplyTo> {
        let wakes = self.parts.get(&key)?.wanted.has_consumers || wakes;
        self.stale.insert(key, Stale::Unread);
        if wakes { self.wake() } else { None }
    }

    pub(super) fn wake(&mut self) -> Option<ReplyTo> {
        match std::mem::replace(&mut self.wakeup, Wakeup::Due) {
            Wakeup::Awaited(fetch) => Some(fetch),
            Wakeup::None | Wakeup::Due => None,
        }
    }

    /// Makes a fetch wait for the next change. Returns false if it must read again at once.
    pub fn wait(&mut self, fetch: ReplyTo) -> bool {
        let waits = self.wakeup != Wakeup::Due;
        if waits {
            self.wakeup = Wakeup::Awaited(fetch);
        }
        waits
    }

    /// Begins a read: returns the partitions that must be read again, in the order of the response.
    pub fn stale(&mut self, reader: &Reader) -> Vec<Part> {
        if self.reader.as_ref() != Some(reader) {
            self.reader = Some(reader.clone());
            self.stale = self.parts.keys().map(|key| (key.clone(), Stale::Unread)).collect();
        }
        self.stale.values_mut().for_each(|stale| *stale = Stale::Unsent);
        if self.wakeup == Wakeup::Due {
            self.wakeup = Wakeup::None;
        }
        let part =
            |key| self.parts.get(key).map(|it| Part { key: key.clone(), wanted: it.wanted, position: it.position });
        let mut parts: Vec<Part> = self.stale.keys().filter_map(part).collect();
        if !reader.incremental {
            parts.sort_unstable_by_key(|part| part.position);
        } else if let Some(cursor) = &self.cursor {
            let before = parts.partition_point(|part| part.key <= *cursor);
            parts.rotate_left(before);
        }
        parts
    }

    /// Records a partition's offsets as sent. Returns whether an incremental response must include it.
    pub fn record_sent(&mut self, key: &PartKey, response: PartitionResponse) -> bool {
        let Some(entry) = self.parts.get_mut(key) else { return true };
        let changed = response.must || response.offsets.is_none_or(|offsets| !entry.has_sent(offsets));
        entry.sent = response.offsets;
        if response.all {
            self.settle(key);
        } else {
            // Another fetch of the session may have found nothing in an earlier read.
            self.stale.entry(key.clone()).or_insert(Stale::Unsent);
        }
        changed
    }

    pub fn has_sent(&self, key: &PartKey, offsets: Offsets) -> bool {
        self.parts.get(key).is_some_and(|entry| entry.has_sent(offsets))
    }

    /// An incremental fetch has found no records, and waits. Unless the offsets are new, the partition is not read again until it
    /// changes.
    pub fn note_idle(&mut self, key: &PartKey, offsets: Offsets) {
        if self.has_sent(key, offsets) {
            self.settle(key);
        }
    }

    /// Makes the next incremental response begin after this partition.
    pub fn turn(&mut self, last: PartKey) {
        self.cursor = Some(last);
    }

    /// The client knows the result of the partition's last read.
    fn settle(&mut self, key: &PartKey) {
        if let MapEntry::Occupied(stale) = self.stale.entry(key.clone())
            && *stale.get() == Stale::Unsent
        {
            stale.remove();
        }
    }
}

impl Entry {
    /// As in Kafka, a new last stable offset alone is not sent.
    fn has_sent(&self, offsets: Offsets) -> bool {
        self.sent.is_some_and(|sent| Offsets { last_stable_offset: offsets.last_stable_offset, ..sent } == offsets)
    }
}

/// The nodes of a B-tree may be half empty.
pub(super) fn entry_bytes((topic, _): &PartKey) -> usize {
    let name_bytes = match topic {
        TopicKey::Id(_) => 0,
        TopicKey::Name(name) => name.len(),
    };
    2 * (size_of::<Entry>() + 2 * size_of::<PartKey>() + name_bytes)
}

/// A key that does not keep its request in memory.
fn detached((topic, partition): &PartKey) -> PartKey {
    match topic {
        TopicKey::Name(name) => (TopicKey::Name(name.detached()), *partition),
        TopicKey::Id(id) => (TopicKey::Id(*id), *partition),
    }
}
