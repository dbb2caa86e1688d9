//! An exactly-once stream processor: consumes, produces and commits offsets in one transaction.

use super::member::Recipe;
use super::transactor::{ProducerRecipe, Progress, Transactor};
use crate::actor::{Actor, ActorInput, ActorOutput};
use crate::host::{Engine, Host};
use crate::ledger::SharedLedger;
use client::{Consumer, ConsumerEvent, Ending, GroupMetadata, OffsetAndMetadata, PartitionRecords, TopicPartition};
use std::collections::BTreeMap;
use types::{Instant, Now, Offset, Rng, Text};

pub struct Copier {
    transactor: Transactor,
    reader: Host<Consumer>,
    recipe: Recipe,
    ledger: SharedLedger,
    rng: Rng,
    from: Text,
    to: Text,
    /// The consumer's positions before the open transaction, restored if it aborts.
    before: BTreeMap<TopicPartition, Offset>,
    /// The offsets that the open transaction will commit, and the group metadata at the time they were read.
    read: Option<(BTreeMap<TopicPartition, OffsetAndMetadata>, GroupMetadata)>,
    next_act: Instant,
    has_subscribed: bool,
}

/// The clients of a copier, and their topics.
pub struct Pipeline {
    pub consumer: Recipe,
    pub from: Text,
    pub producer: ProducerRecipe,
    pub to: Text,
}

impl Copier {
    pub fn new(actor: usize, id: Text, pipeline: Pipeline, ledger: SharedLedger, seed: u64) -> Copier {
        let Pipeline { consumer: recipe, from, producer, to } = pipeline;
        let mut rng = Rng::new(seed);
        let reader = Host::beside(Consumer::new(recipe(&mut rng)), 1);
        let transactor = Transactor::new(actor, id, producer, ledger.clone(), &mut rng);
        Copier {
            transactor,
            reader,
            recipe,
            ledger,
            rng,
            from,
            to,
            before: BTreeMap::new(),
            read: None,
            next_act: Instant(0),
            has_subscribed: false,
        }
    }

    fn copy(&mut self, now: Now, polled: Vec<PartitionRecords>) {
        for consumed in polled {
            for record in consumed.records {
                let number = number_of(record.value.as_ref());
                self.ledger.borrow_mut().read(&consumed.spot, record.offset, number);
                self.transactor.write(now, &self.to, consumed.spot.1, Some(number));
            }
        }
    }

    fn act(&mut self, now: Now, progress: Progress, out: &mut Vec<ActorOutput>) {
        self.next_act = now.at.plus_ms(1 + self.rng.below(100));
        if !self.has_subscribed {
            self.has_subscribed = true;
            self.reader.engine.subscribe(now, [self.from.clone()]);
            return;
        }
        match progress {
            Progress::Idle => {
                let before = self.reader.engine.positions();
                let polled = self.reader.engine.poll(now);
                if polled.iter().all(|consumed| consumed.records.is_empty()) {
                    return;
                }
                let positions = self.reader.engine.positions().into_iter();
                let moved =
                    positions.filter(|(topic_partition, position)| before.get(topic_partition) != Some(position));
                let moved = moved.map(|(topic_partition, position)| (topic_partition, position.into())).collect();
                self.read = self.reader.engine.group_metadata().map(|group| (moved, group));
                self.before = before;
                if self.transactor.begin(now) {
                    self.copy(now, polled);
                } else {
                    self.rewind(now);
                }
            }
            Progress::Open => {
                let is_over = self.ledger.borrow().is_over;
                let is_sent = self
                    .read
                    .take()
                    .is_some_and(|(moved, group)| self.transactor.host.engine.send_offsets(now, moved, group).is_ok());
                let aborts = !is_sent || !is_over && self.rng.one_in(8);
                self.transactor.end(if aborts { Ending::Abort } else { Ending::Commit });
                if !is_over && self.rng.one_in(12) {
                    self.restart(out);
                }
            }
            Progress::Busy | Progress::Committed | Progress::Aborted | Progress::Replaced => {}
        }
    }

    /// Seeks back to the start of the transaction.
    fn rewind(&mut self, now: Now) {
        for (topic_partition, offset) in std::mem::take(&mut self.before) {
            self.reader.engine.seek(now, &topic_partition, Ok(offset.into()));
        }
    }

    /// Replaces the process without notifying any broker.
    fn restart(&mut self, out: &mut Vec<ActorOutput>) {
        self.transactor.replace(&mut self.rng, out);
        self.restart_consumer(out);
    }

    /// Replaces the consumer, which resumes from the committed offsets.
    fn restart_consumer(&mut self, out: &mut Vec<ActorOutput>) {
        let options = (self.recipe)(&mut self.rng);
        self.reader.replace(Consumer::new(options), out);
        self.before.clear();
        self.has_subscribed = false;
    }

    fn events(&mut self, now: Now) {
        while let Some(event) = self.reader.engine.poll_event() {
            match event {
                ConsumerEvent::Revoked { partitions: topic_partitions }
                | ConsumerEvent::Lost { partitions: topic_partitions } => {
                    self.before.retain(|topic_partition, _| !topic_partitions.contains(topic_partition));
                    self.reader.engine.release(now);
                }
                ConsumerEvent::Stuck { partition: topic_partition, position, code } => super::retry_stuck(
                    &mut self.reader.engine,
                    now,
                    topic_partition,
                    position,
                    code,
                    self.ledger.borrow().has_damage,
                ),
                ConsumerEvent::Refused { code, .. } => panic!("a copier is refused: {code}"),
                _ => {}
            }
        }
    }
}

/// The unique number in a record's value.
pub fn number_of(value: Option<&bytes::Bytes>) -> u64 {
    let bytes = value.and_then(|value| value.first_chunk::<8>()).expect("each record has a number");
    u64::from_be_bytes(*bytes)
}

impl Actor for Copier {
    fn handle(&mut self, now: Now, input: ActorInput, out: &mut Vec<ActorOutput>) {
        match input {
            ActorInput::Wake => {
                self.transactor.host.input(now, ActorInput::Wake);
                self.reader.input(now, ActorInput::Wake);
            }
            ActorInput::Connected(link) | ActorInput::Received(link, _) | ActorInput::Closed(link) => {
                let is_producer = link.0 >> 40 == 0;
                if is_producer { self.transactor.host.input(now, input) } else { self.reader.input(now, input) }
            }
        }
        self.events(now);
        let progress = self.transactor.advance(now, &mut self.rng, out);
        match progress {
            Progress::Aborted => self.rewind(now),
            Progress::Replaced => self.restart_consumer(out),
            _ => {}
        }
        if now.at >= self.next_act {
            self.act(now, progress, out);
        }
        self.transactor.host.output(out);
        self.reader.output(out);
    }

    fn next_wake(&self) -> Option<Instant> {
        let producer = Engine::next_wake(&self.transactor.host.engine);
        producer.into_iter().chain(Engine::next_wake(&self.reader.engine)).chain([self.next_act]).min()
    }
}
