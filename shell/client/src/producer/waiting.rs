//! Keeps records in order while they wait for metadata or buffer space.
//!
//! Each topic with such records has a queue, and only its first entry may enter the engine. An entry is either a record
//! that `try_send` has accepted, which the I/O thread enqueues, or the place of a pending `send`. That future enqueues
//! its record itself when it is polled, because a cancelled `send` must send nothing.
//!
//! A future that is alive but no longer polled would then block its topic. For example, the body of a loop over
//! `buffered(10)` sends a record of its own, while the ten buffered sends are suspended. So waiting futures are woken
//! at intervals, and those that keep missing their wake-ups are passed over until they are polled again.

use super::delivery::Batch;
use client::{EnqueueError, Instant, PartitionIndex, ProducerRecord, Topic};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::task::Waker;

pub(super) const CHECK_INTERVAL_MS: u64 = 50;
/// After missing this many checks, a future is passed over.
const MISSED_CHECKS_MAX: u8 = 5;

/// The source of a sequence of calls.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Origin {
    Thread(std::thread::ThreadId),
    /// Tasks of other executors than Tokio cannot be told apart.
    Task(Option<tokio::task::Id>),
}

pub(super) struct Entry {
    pub(super) deadline: Instant,
    /// The partition whose creation it would wait for.
    pub(super) partition: Option<PartitionIndex>,
    pub(super) kind: Kind,
}

pub(super) enum Kind {
    /// With the result that its delivery future waits for.
    Accepted(ProducerRecord, Arc<Batch>),
    Pending(PendingSend),
}

pub(super) struct PendingSend {
    origin: Origin,
    waker: Option<Waker>,
    missed_checks: u8,
    /// It has yielded once, so that the earlier futures of its own task were polled if they can be.
    may_overtake: bool,
}

impl PendingSend {
    pub(super) fn new(origin: Origin) -> PendingSend {
        PendingSend { origin, waker: None, missed_checks: 0, may_overtake: false }
    }
}

#[derive(Default)]
pub(super) struct Queue {
    /// By numbers that follow the order of the calls.
    pub(super) entries: BTreeMap<u64, Entry>,
    /// The entries below this number are passed over.
    front: u64,
    accepted_count: usize,
    /// The number of entries of each origin. It is zero if all of them have left since the last refusal or check.
    origins: HashMap<Origin, usize>,
    /// Why the engine last refused an entry.
    pub(super) refusal: Option<EnqueueError>,
}

impl Queue {
    pub(super) fn push(&mut self, number: u64, entry: Entry) {
        match &entry.kind {
            Kind::Accepted(..) => self.accepted_count += 1,
            Kind::Pending(send) => *self.origins.entry(send.origin).or_default() += 1,
        }
        self.entries.insert(number, entry);
    }

    pub(super) fn remove(&mut self, number: u64) -> Option<Entry> {
        let entry = self.entries.remove(&number)?;
        match &entry.kind {
            Kind::Accepted(..) => self.accepted_count -= 1,
            Kind::Pending(send) => *self.origins.get_mut(&send.origin)? -= 1,
        }
        Some(entry)
    }

    /// Whether a task that has had its turn may keep sending past other tasks. Otherwise tasks that send in a loop would
    /// each rejoin the queue after one record, and it would never empty.
    pub(super) fn lets_through(&self, origin: Origin) -> bool {
        self.accepted_count == 0 && self.origins.get(&origin) == Some(&0)
    }

    pub(super) fn has_accepted(&self) -> bool {
        self.accepted_count > 0
    }

    pub(super) fn on_refused(&mut self, refusal: EnqueueError) {
        self.refusal = Some(refusal);
        self.origins.retain(|_, entries| *entries > 0);
    }

    /// The entry whose turn it is. One for a partition that does not exist holds up no other.
    pub(super) fn first(&mut self, topic: Option<&Topic>) -> Option<(u64, &mut Entry)> {
        let first = self.entries.range_mut(self.front..).find(|(_, entry)| !is_missing(topic, entry.partition));
        first.map(|(number, entry)| (*number, entry))
    }

    /// Notes that a pending send was polled, and returns whether it may try the engine.
    pub(super) fn on_poll(&mut self, number: u64, topic: Option<&Topic>, waker: &Waker) -> bool {
        self.front = self.front.min(number);
        let is_first = self.first(topic).is_some_and(|(first, _)| first == number);
        let overtakes = is_first && self.entries.range(..self.front).next().is_some();
        let Some(Entry { kind: Kind::Pending(send), partition, .. }) = self.entries.get_mut(&number) else {
            return false;
        };
        (send.waker, send.missed_checks) = (Some(waker.clone()), 0);
        send.may_overtake = overtakes && !send.may_overtake;
        if send.may_overtake {
            waker.wake_by_ref();
            return false;
        }
        // An attempt for a missing partition fails, and refreshes the metadata.
        is_first || is_missing(topic, *partition)
    }

    /// Wakes the futures that have timed out or must show that they are still polled, and passes over those that are not.
    pub(super) fn check(&mut self, now: Instant, topic: Option<&Topic>, wakers: &mut Vec<Waker>) {
        self.origins.retain(|_, entries| *entries > 0);
        let first = self.first(topic).map(|(number, _)| number);
        let (mut is_suspect, mut is_leading) = (false, true);
        for (number, entry) in self.entries.range_mut(self.front..) {
            let Kind::Pending(send) = &mut entry.kind else {
                is_leading = false;
                continue;
            };
            is_leading &= send.missed_checks >= MISSED_CHECKS_MAX;
            if is_leading {
                self.front = number + 1;
            }
            is_suspect |= send.missed_checks > 0;
            if is_suspect || first.is_none_or(|first| *number <= first) || entry.deadline <= now {
                send.missed_checks = send.missed_checks.saturating_add(1);
                wakers.extend(send.waker.take());
            }
        }
    }

    pub(super) fn accepted(&self) -> impl Iterator<Item = (u64, Instant, &Arc<Batch>)> {
        let accepted = self.entries.iter().filter_map(|(number, entry)| match &entry.kind {
            Kind::Accepted(_, result) => Some((*number, entry.deadline, result)),
            Kind::Pending(_) => None,
        });
        accepted.take(self.accepted_count)
    }
}

impl Entry {
    pub(super) fn take_waker(&mut self) -> Option<Waker> {
        match &mut self.kind {
            Kind::Accepted(..) => None,
            Kind::Pending(send) => send.waker.take(),
        }
    }
}

pub(super) fn is_missing(topic: Option<&Topic>, partition: Option<PartitionIndex>) -> bool {
    topic.zip(partition).is_some_and(|(topic, index)| !topic.partitions.is_empty() && topic.partition(index).is_none())
}
