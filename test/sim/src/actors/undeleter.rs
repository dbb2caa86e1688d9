//! Creates the topic that adopts an undeleted copy, and reads it. It must have exactly the source's records, at their offsets.

use super::{NewTopic, SharedOracle, create};
use crate::actor::{Actor, ActorInput, ActorOutput};
use crate::host::{Engine, Host};
use client::{Admin, AutoOffsetReset, Consumer, ConsumerEvent, ConsumerOptions, Options, Target};
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use types::{ErrorCode, Instant, Now, Offset, PartitionIndex};
use wire::Response;

const TIMEOUT_MS: u64 = 1000;

/// The offset and the number of each record that was not read yet.
pub type Unread = Rc<RefCell<BTreeMap<PartitionIndex, VecDeque<(Offset, Option<u64>)>>>>;

pub struct Undeleter {
    admin: Host<Admin>,
    reader: Host<Consumer>,
    oracle: SharedOracle,
    topic: NewTopic,
    unread: Unread,
    /// `None` once the topic exists.
    next_try: Option<Instant>,
}

impl Undeleter {
    #[must_use]
    pub fn new(options: Options, oracle: SharedOracle, topic: NewTopic, unread: Unread) -> Undeleter {
        let reader = ConsumerOptions {
            cluster: options.clone(),
            read_committed: false,
            reset: AutoOffsetReset::Earliest,
            ..ConsumerOptions::default()
        };
        let (admin, reader) = (Host::new(Admin::new(options)), Host::beside(Consumer::new(reader), 1));
        Undeleter { admin, reader, oracle, topic, unread, next_try: Some(Instant(0)) }
    }

    fn create(&mut self, now: Now) {
        while let Some((_, result)) = self.admin.engine.poll() {
            if let Ok(Response::CreateTopics(response)) = result
                && matches!(response.topics[0].error_code, ErrorCode::NONE | ErrorCode::TOPIC_ALREADY_EXISTS)
                && self.next_try.take().is_some()
            {
                let all = (0..self.topic.partitions).map(|index| (self.topic.name.clone(), PartitionIndex(index)));
                self.reader.engine.assign(now, all.map(|partition| (partition, None)));
            }
        }
        if self.next_try.is_some_and(|at| at <= now.at) {
            self.next_try = Some(now.at.plus_ms(300));
            self.admin.engine.send_once(now.at, Target::Controller, create(&self.topic), TIMEOUT_MS);
        }
    }

    fn read(&mut self, now: Now) {
        let polls = std::iter::repeat_with(|| self.reader.engine.poll(now));
        for consumed in polls.take_while(|polled| !polled.is_empty()).flatten() {
            let (mut unread, index) = (self.unread.borrow_mut(), consumed.spot.1);
            for record in &consumed.records {
                let number = record.value.as_ref().and_then(|it| it.first_chunk()).map(|it| u64::from_be_bytes(*it));
                let expected = unread.entry(index).or_default().pop_front();
                assert_eq!(Some((record.offset, number)), expected, "partition {index} of the undeleted topic");
            }
        }
        while let Some(event) = self.reader.engine.poll_event() {
            if let ConsumerEvent::Stuck { partition, position, code } = event {
                let has_damage = self.oracle.borrow().has_damage;
                super::retry_stuck(&mut self.reader.engine, now, partition, position, code, has_damage);
            }
        }
    }
}

impl Actor for Undeleter {
    fn handle(&mut self, now: Now, input: ActorInput, out: &mut Vec<ActorOutput>) {
        self.admin.input(now, input.clone());
        self.reader.input(now, input);
        self.create(now);
        self.read(now);
        self.admin.output(out);
        self.reader.output(out);
    }

    fn next_wake(&self) -> Option<Instant> {
        let engines = [Engine::next_wake(&self.admin.engine), Engine::next_wake(&self.reader.engine)];
        engines.into_iter().chain([self.next_try]).flatten().min()
    }
}
