//! Compares the state machine with a model that keeps every offset separately, under seeded random operations.

use super::*;
use std::collections::BTreeMap;
use types::Rng;

const MEMBERS: [&str; 3] = ["a", "b", "c"];

/// The share coordinator's state: the delivery count and state of each offset.
#[derive(Default)]
struct Stored {
    start: i64,
    offsets: BTreeMap<i64, (i16, i8)>,
}

struct World {
    rng: Rng,
    now: Instant,
    config: ShareDelivery,
    partition: SharePartition,
    /// Offsets without an entry are available and were never delivered.
    model: BTreeMap<i64, (State, i16)>,
    deleted_before: i64,
    stored: Stored,
    /// The write in flight, and the offsets that it confirms as no longer deliverable.
    writing: Option<(persistence::Changes, Vec<i64>)>,
    confirmed: Vec<i64>,
}

impl World {
    fn pick(&mut self, bound: i64) -> i64 {
        i64::try_from(self.rng.below(bound.unsigned_abs())).unwrap()
    }

    fn member(&mut self) -> &'static str {
        MEMBERS[usize::try_from(self.pick(3)).unwrap()]
    }

    fn at(&mut self, offset: i64) -> &mut (State, i16) {
        self.model.entry(offset).or_insert((State::AVAILABLE, 0))
    }

    fn is_available(&mut self, offset: i64) -> bool {
        let now = self.now;
        matches!(self.at(offset).0, State::Available { from } if from <= now)
    }

    fn failed(&self, cause: Cause) -> State {
        if self.config.dead_letter_topic.is_some() { State::Archiving(cause) } else { State::Archived }
    }

    fn delayed(&self, deliveries: i16) -> State {
        if self.config.retry_backoff_ms == 0 || deliveries == 0 {
            return State::AVAILABLE;
        }
        let ms = (1..deliveries).fold(self.config.retry_backoff_ms, |ms, _| ms * 2);
        State::Available { from: self.now.plus_ms(ms.min(self.config.retry_backoff_max_ms).into()) }
    }

    fn release(&mut self, offset: i64) {
        let deliveries = self.at(offset).1;
        let is_exhausted = deliveries >= self.config.delivery_count_limit;
        self.at(offset).0 = if is_exhausted { self.failed(Cause::Exhausted) } else { self.delayed(deliveries) };
    }

    fn offsets_where(&self, matches: impl Fn(&State) -> bool) -> Vec<i64> {
        self.model.iter().filter(|(_, (state, _))| matches(state)).map(|(offset, _)| *offset).collect()
    }

    fn fetch(&mut self) {
        let (member, records, is_strict) = (self.member(), self.pick(25) + 1, self.rng.one_in(2));
        let limits = FetchLimits {
            records: records.try_into().unwrap(),
            is_strict,
            batch_size: 10,
            min_one_batch: true,
            ..Default::default()
        };
        let (start, locks) = (self.partition.start_offset().0, i64::from(self.config.record_locks_max));
        let first = (start..).find(|offset| self.is_available(*offset)).unwrap();
        let acquired = fetch(&mut self.partition, self.now, member, limits);
        let got = acquired.first().map(|one| one.offsets.start.0);
        assert!(got == Some(first) || got.is_none() && first >= start + locks, "{got:?} instead of {first}");
        let count: i64 = acquired.iter().map(Acquired::records).sum();
        assert!(count <= records + if is_strict { 0 } else { 9 });
        let until = self.now.plus_ms(1_000);
        for one in acquired {
            let limit = self.config.delivery_count_limit;
            assert!(one.delivery_count < limit || one.delivery_count == limit && (count == 1 || limit == 2));
            for offset in one.offsets.start.0..one.offsets.end.0 {
                assert!(self.is_available(offset) && !self.confirmed.contains(&offset), "{offset} is not available");
                assert_eq!(self.at(offset).1 + 1, one.delivery_count);
                *self.at(offset) = (State::Acquired { member: member.into(), until }, one.delivery_count);
            }
        }
        assert!(self.partition.counts().acquired < locks + 10);
    }

    fn acknowledge(&mut self) {
        let (member, start) = (self.member(), self.partition.start_offset().0);
        let is_own = |state: &State| matches!(state, State::Acquired { member: owner, .. } if *owner == member);
        let own = self.offsets_where(is_own);
        let mut at = own.first().filter(|_| !self.rng.one_in(10)).map_or(start - 1, |first| *first) + self.pick(2);
        let mut all = Vec::new();
        for _ in 0..=self.pick(3) {
            let kinds = ["gap", "accept", "accept", "accept", "release", "release", "release", "reject", "renew"];
            let kind = acknowledgement(&format!("{}=0", kinds[usize::try_from(self.pick(9)).unwrap()])).kind;
            let end = at + 1 + self.pick(4);
            all.push(Acknowledgement { offsets: Offset(std::mem::replace(&mut at, end))..Offset(end), kind });
        }
        let each = all.iter().flat_map(|one| (one.offsets.start.0..one.offsets.end.0).map(|offset| (offset, one.kind)));
        let each: Vec<_> = each.filter(|(offset, _)| *offset >= start.max(self.deleted_before)).collect();
        let is_valid = each.iter().all(|(offset, _)| own.contains(offset));
        assert_eq!(self.partition.acknowledge(self.now, &member.into(), &all).is_ok(), is_valid, "{all:?}");
        for (offset, kind) in each.into_iter().filter(|_| is_valid) {
            match kind {
                AcknowledgeType::Gap => self.at(offset).0 = State::Archived,
                AcknowledgeType::Accept => self.at(offset).0 = State::Acknowledged,
                AcknowledgeType::Release => self.release(offset),
                AcknowledgeType::Reject => self.at(offset).0 = self.failed(Cause::Rejected),
                AcknowledgeType::Renew => {
                    self.at(offset).0 = State::Acquired { member: member.into(), until: self.now.plus_ms(1_000) };
                }
            }
        }
    }

    fn wait(&mut self) {
        let deadline = self.partition.next_deadline(self.now);
        let now = self.now.plus_ms(self.rng.below(400));
        self.now = now;
        let expired = self.offsets_where(|state| matches!(state, State::Acquired { until, .. } if *until <= now));
        assert!(expired.is_empty() || deadline.is_some_and(|at| at <= now));
        assert_eq!(self.partition.expire_locks(now), expired.len() as u64);
        expired.into_iter().for_each(|offset| self.release(offset));
    }

    fn leave(&mut self) {
        let member = self.member();
        self.partition.release_member(self.now, &member.into());
        let own =
            self.offsets_where(|state| matches!(state, State::Acquired { member: owner, .. } if *owner == member));
        own.into_iter().for_each(|offset| self.release(offset));
    }

    fn delete(&mut self) {
        let start = self.partition.start_offset().0;
        self.deleted_before = self.deleted_before.max(start + self.pick(20));
        self.partition.set_log_start_offset(Offset(self.deleted_before));
        for offset in start..self.deleted_before {
            if matches!(self.at(offset).0, State::Available { .. } | State::Acquired { .. }) {
                self.at(offset).0 = State::Archived;
            }
        }
    }

    fn send_dead_letters(&mut self) {
        let Some(records) = self.partition.undeliverable().next() else { return };
        for offset in records.offsets.start.0..records.offsets.end.0 {
            assert_eq!(self.stored.offsets[&offset], (records.deliveries, StateBatch::ARCHIVING));
            self.at(offset).0 = State::Archived;
        }
        self.partition.finish_archiving(records.offsets);
    }

    fn write(&mut self) {
        let Some((changes, finished)) = self.writing.take() else {
            let Some(changes) = self.partition.begin_write() else { return };
            let complete = self.offsets_where(State::is_complete);
            let start = (self.partition.start_offset().0..).find(|offset| !complete.contains(offset)).unwrap();
            let count = complete.iter().filter(|offset| **offset >= start).count();
            assert_eq!((changes.start_offset.0, changes.delivery_complete_count), (start, count.try_into().unwrap()));
            self.writing = Some((
                changes,
                self.offsets_where(|state| state.is_complete() || matches!(state, State::Archiving(_))),
            ));
            return;
        };
        let is_confirmed = !self.rng.one_in(4);
        // A write that fails may have been stored all the same.
        if is_confirmed || self.rng.one_in(2) {
            self.stored.start = self.stored.start.max(changes.start_offset.0);
            for batch in &changes.batches {
                for offset in batch.first_offset.0..=batch.last_offset.0 {
                    let known = self.stored.offsets.entry(offset).or_default();
                    *known = (*known).max((batch.delivery_count, batch.delivery_state));
                }
            }
        }
        self.partition.end_write(is_confirmed);
        if is_confirmed {
            self.confirmed = finished;
            self.model = self.model.split_off(&changes.start_offset.0);
        }
    }

    fn fail_over(&mut self) {
        let stored: Vec<_> = self.stored.offsets.range(self.stored.start..).map(|(at, known)| (*at, *known)).collect();
        let batch = |&(offset, (delivery_count, delivery_state)): &_| StateBatch {
            first_offset: Offset(offset),
            last_offset: Offset(offset),
            delivery_state,
            delivery_count,
        };
        let batches: Vec<_> = stored.iter().map(batch).collect();
        self.partition = SharePartition::load(self.config.clone(), self.now, Offset(self.stored.start), &batches);
        (self.writing, self.deleted_before) = (None, 0);
        self.model.clear();
        for (offset, (deliveries, state)) in stored {
            let cause = if deliveries >= self.config.delivery_count_limit { Cause::Exhausted } else { Cause::Rejected };
            let states = [
                self.delayed(deliveries),
                State::AVAILABLE,
                State::Acknowledged,
                State::Archiving(cause),
                State::Archived,
            ];
            *self.at(offset) = (states[usize::try_from(state).unwrap()].clone(), deliveries);
        }
        for offset in self.confirmed.clone() {
            assert!(offset < self.stored.start || !matches!(self.at(offset).0, State::Available { .. }), "{offset}");
        }
    }

    fn compare(&mut self) {
        let ranges: Vec<_> = self.partition.ranges.iter().map(|(first, range)| (first, range.clone())).collect();
        let mut next = self.partition.start_offset();
        for (first, range) in ranges {
            assert!(first == next && first < range.end, "the ranges are not consecutive at {first}");
            next = range.end;
            for offset in first.0..range.end.0 {
                assert_eq!(*self.at(offset), (range.state.clone(), range.deliveries), "offset {offset}");
            }
        }
        assert!(self.model.range(next.0..).all(|(_, known)| *known == (State::AVAILABLE, 0)));
    }
}

fn run(seed: u64) {
    let mut rng = Rng::new(seed);
    let config = ShareDelivery {
        record_locks_max: 40,
        delivery_count_limit: i16::try_from(2 + rng.below(5)).unwrap(),
        retry_backoff_ms: if rng.one_in(2) { 0 } else { 100 },
        retry_backoff_max_ms: 500,
        dead_letter_topic: rng.one_in(2).then(|| "dlq.t".into()),
        ..config()
    };
    let (now, model, stored) = (Instant(1), BTreeMap::new(), Stored::default());
    let partition = SharePartition::load(config.clone(), now, Offset::ZERO, &[]);
    let mut world =
        World { rng, now, config, partition, model, deleted_before: 0, stored, writing: None, confirmed: Vec::new() };
    for _ in 0..1_500 {
        match world.pick(100) {
            0..25 => world.fetch(),
            25..60 => world.acknowledge(),
            60..82 => world.write(),
            82..88 => world.wait(),
            88..96 => world.send_dead_letters(),
            96..98 => world.leave(),
            98 => world.delete(),
            _ => world.fail_over(),
        }
        world.compare();
    }
    assert!(world.stored.start > 50, "only {} records were completed", world.stored.start);
}

#[test]
fn seeded_operations_match_the_model() {
    for seed in 0..40 {
        assert!(std::panic::catch_unwind(|| run(seed)).is_ok(), "seed {seed}");
    }
}
