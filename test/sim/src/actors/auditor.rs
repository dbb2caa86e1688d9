//! The final check: lists each partition's start and end offsets and reads all its records.

use super::SharedOracle;
use crate::actor::{Actor, ActorInput, ActorOutput};
use crate::host::{Engine, Host};
use crate::oracle::Oracle;
use client::{Admin, AutoOffsetReset, Consumer, ConsumerEvent, ConsumerOptions, Options, Target, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use types::{Instant, Now, Offset, PartitionIndex, Text};
use wire::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::{ListOffsetsRequest, Response};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// Lists each partition's start and end offsets.
    Listing,
    Reading,
    /// Lists the start offsets again, so that records deleted by a late request do not count as lost.
    ListingAgain,
    Done,
}

const EARLIEST: i64 = -2;
const LATEST: i64 = -1;

pub struct Auditor {
    admin: Host<Admin>,
    reader: Host<Consumer>,
    oracle: SharedOracle,
    topics: Vec<Text>,
    /// Requests in flight by id: the partition, `EARLIEST` or `LATEST`, and the send time.
    in_flight: BTreeMap<u64, (TopicPartition, i64, Instant)>,
    starts: BTreeMap<TopicPartition, Offset>,
    ends: BTreeMap<TopicPartition, Offset>,
    positions: BTreeMap<TopicPartition, Offset>,
    next_try: Instant,
    stage: Stage,
    /// `Oracle::deletions` when it began to list again.
    deletions: u64,
}

impl Auditor {
    #[must_use]
    pub fn new(options: &Options, oracle: SharedOracle, topics: Vec<Text>) -> Auditor {
        let reader = ConsumerOptions {
            cluster: options.clone(),
            read_committed: false,
            reset: AutoOffsetReset::Earliest,
            ..ConsumerOptions::default()
        };
        Auditor {
            admin: Host::new(Admin::new(options.clone())),
            reader: Host::beside(Consumer::new(reader), 1),
            oracle,
            topics,
            in_flight: BTreeMap::new(),
            starts: BTreeMap::new(),
            ends: BTreeMap::new(),
            positions: BTreeMap::new(),
            next_try: Instant(0),
            stage: Stage::Listing,
            deletions: 0,
        }
    }

    /// All partitions, once the expected ones are known. Excludes those created after reading began.
    fn topic_partitions(&mut self, now: Now) -> Option<BTreeSet<TopicPartition>> {
        if self.stage == Stage::ListingAgain {
            return Some(self.ends.keys().cloned().collect());
        }
        let mut topic_partitions = BTreeSet::new();
        for topic in &self.topics {
            self.admin.engine.cluster.want(now.at, topic);
            let known = self.admin.engine.cluster.topic(topic).filter(|known| known.error.is_ok());
            let count = known.map_or(0, |known| known.partitions.len());
            let expected = self.oracle.borrow().partitions.get(topic).copied().unwrap_or(1);
            if i32::try_from(count).is_ok_and(|count| count < expected) {
                return None;
            }
            topic_partitions.extend((0..).take(count).map(|index| (topic.clone(), PartitionIndex(index))));
        }
        Some(topic_partitions)
    }

    /// Requests the offsets that are still unknown.
    fn request_offsets(&mut self, now: Now) {
        let Some(topic_partitions) = self.topic_partitions(now) else { return };
        for topic_partition in &topic_partitions {
            for (which, known) in [(EARLIEST, &self.starts), (LATEST, &self.ends)] {
                let is_in_flight = self.in_flight.values().any(|sent| sent.0 == *topic_partition && sent.1 == which);
                if known.contains_key(topic_partition) || is_in_flight {
                    continue;
                }
                let topic = self.admin.engine.cluster.topic(&topic_partition.0);
                let leader = topic.and_then(|topic| topic.partition(topic_partition.1)?.leader);
                let Some(leader) = leader else { continue };
                let request = list_offsets(topic_partition, which);
                let number = self.admin.engine.send(now.at, Target::Node(leader), request, 2000);
                self.in_flight.insert(number, (topic_partition.clone(), which, now.at));
            }
        }
        let is_known = topic_partitions.iter().all(|topic_partition| {
            self.starts.contains_key(topic_partition) && self.ends.contains_key(topic_partition)
        });
        if is_known && self.in_flight.is_empty() {
            self.advance(now, topic_partitions);
        }
    }

    /// Advances the stage once all offsets are known.
    fn advance(&mut self, now: Now, topic_partitions: BTreeSet<TopicPartition>) {
        let mut oracle = self.oracle.borrow_mut();
        if self.stage == Stage::Listing {
            self.stage = Stage::Reading;
            oracle.ends = topic_partitions
                .iter()
                .map(|topic_partition| {
                    (topic_partition.clone(), (self.starts[topic_partition], self.ends[topic_partition]))
                })
                .collect();
            self.reader.engine.assign(now, topic_partitions.into_iter().map(|topic_partition| (topic_partition, None)));
            return;
        }
        for (topic_partition, begin) in &mut oracle.ends {
            types::mark!("log-start-rises-during-audit", self.starts[topic_partition] > begin.0);
            begin.0 = begin.0.max(self.starts[topic_partition]);
        }
        oracle.audited_deletions = Some(self.deletions);
        self.stage = Stage::Done;
    }

    fn poll_responses(&mut self, now: Now) {
        while let Some((number, result)) = self.admin.engine.poll() {
            let Some((topic_partition, which, sent_at)) = self.in_flight.remove(&number) else { continue };
            let Ok(Response::ListOffsets(response)) = result else { continue };
            for partition in response.topics.iter().flat_map(|topic| &topic.partitions) {
                if partition.error_code.is_ok() {
                    let check = if which == LATEST { Oracle::ended } else { Oracle::saw_log_start };
                    check(&mut self.oracle.borrow_mut(), now.at, &topic_partition, Offset(partition.offset), sent_at);
                    let known = if which == EARLIEST { &mut self.starts } else { &mut self.ends };
                    known.insert(topic_partition.clone(), Offset(partition.offset));
                }
            }
        }
    }

    fn read(&mut self, now: Now) {
        for consumed in
            std::iter::repeat_with(|| self.reader.engine.poll(now)).take_while(|polled| !polled.is_empty()).flatten()
        {
            let mut oracle = self.oracle.borrow_mut();
            let from = self.positions.get(&consumed.spot).copied();
            oracle.consumed(now.at, from, &consumed);
            for record in &consumed.records {
                oracle.remains(&consumed.spot, record);
            }
            let begin = oracle.ends.get_mut(&consumed.spot).expect("its offsets were requested");
            begin.0 = begin.0.max(consumed.log_start_offset);
            self.positions.insert(consumed.spot.clone(), consumed.position);
        }
        while let Some(event) = self.reader.engine.poll_event() {
            if let ConsumerEvent::Stuck { partition: topic_partition, position, code } = event {
                panic!("{}-{} cannot be read at {position}: {code}", topic_partition.0, topic_partition.1);
            }
        }
        let engine = &self.reader.engine;
        let is_read = |(topic_partition, end): (&TopicPartition, &Offset)| {
            engine.position(topic_partition).is_some_and(|at| at >= *end)
        };
        let is_outdated = self.stage == Stage::Done && !self.oracle.borrow().is_audited();
        types::mark!("deletion-confirmed-after-audit", is_outdated);
        if is_outdated || self.stage == Stage::Reading && self.ends.iter().all(is_read) {
            (self.stage, self.deletions) = (Stage::ListingAgain, self.oracle.borrow().deletions);
            self.starts.clear();
        }
    }

    fn is_listing(&self) -> bool {
        matches!(self.stage, Stage::Listing | Stage::ListingAgain)
    }
}

fn list_offsets(topic_partition: &TopicPartition, which: i64) -> ListOffsetsRequest {
    let partition = ListOffsetsPartition {
        partition_index: topic_partition.1.0,
        current_leader_epoch: -1,
        timestamp: which,
        ..Default::default()
    };
    let topic = ListOffsetsTopic { name: topic_partition.0.clone(), partitions: vec![partition], ..Default::default() };
    ListOffsetsRequest { replica_id: -1, topics: vec![topic], timeout_ms: 2000, ..Default::default() }
}

impl Actor for Auditor {
    fn handle(&mut self, now: Now, input: ActorInput, out: &mut Vec<ActorOutput>) {
        match input {
            ActorInput::Wake => {
                self.admin.input(now, ActorInput::Wake);
                self.reader.input(now, ActorInput::Wake);
            }
            ActorInput::Connected(link) | ActorInput::Received(link, _) | ActorInput::Closed(link) => {
                let is_admin = link.0 >> 40 == 0;
                if is_admin { self.admin.input(now, input) } else { self.reader.input(now, input) }
            }
        }
        self.poll_responses(now);
        if self.is_listing() && now.at >= self.next_try {
            self.next_try = now.at.plus_ms(20);
            self.request_offsets(now);
        }
        self.read(now);
        self.admin.output(out);
        self.reader.output(out);
    }

    fn next_wake(&self) -> Option<Instant> {
        let next_list = self.is_listing().then_some(self.next_try);
        let admin = Engine::next_wake(&self.admin.engine);
        admin.into_iter().chain(Engine::next_wake(&self.reader.engine)).chain(next_list).min()
    }
}
