//! The kind `local`: the files of an only replica are damaged, while its broker runs or is down. The partition must accept writes
//! at new offsets and return every intact record. A damaged record is an error until the operator gives it up, never a gap.

use super::{Outcome, Scenario, Sim};
use crate::actors::liveness::{Reply, SingleRequest};
use crate::actors::{NewTopic, create};
use crate::node::Crash;
use log::{Disk, DiskFile, Open};
use record::{Batches, Builder, Template};
use std::collections::BTreeSet;
use types::{ErrorCode, Rng, Text, Uuid};
use wire::elect_leaders_request::TopicPartitions;
use wire::fetch_request::{FetchPartition, FetchTopic};
use wire::produce_request::{PartitionProduceData, TopicProduceData};
use wire::scrub_replicas_request::ScrubbedTopic;
use wire::{ElectLeadersRequest, FetchRequest, ProduceRequest, Records, Request, Response, ScrubReplicasRequest};

const TOPIC: Text = Text::from_static("t");
/// Covers a start, a scrub, and the recovery and the election that follow it.
const SETTLE_MS: u64 = 8_000;
const CHECKPOINT_MS: u64 = 60_000;

struct Run {
    world: Sim,
    rng: Rng,
    topic_id: Uuid,
    is_compacted: bool,
    /// The key at each offset.
    keys: Vec<u64>,
    damaged: BTreeSet<i64>,
    given_up: BTreeSet<i64>,
    /// The files at the last crash, until a scrub has given their segments a digest again.
    crashed_files: Vec<(String, Vec<u8>)>,
}

pub(super) fn run(mut scenario: Scenario, print: bool) -> Outcome {
    let mut run = Run::start(scenario.world(print), scenario.rng.clone());
    for _ in 0..4 {
        run.write();
        run.damage();
        run.check();
        if run.rng.one_in(2) {
            run.write();
            run.shut_down();
            run.boot();
            run.check();
        }
        if run.rng.one_in(2) {
            run.give_up();
            run.check();
        }
    }
    let mut outcome = scenario.outcome(&run.world);
    (outcome.counts.sent, outcome.counts.acknowledged) = (run.keys.len() as u64, run.keys.len() as u64);
    outcome
}

impl Run {
    fn start(world: Sim, mut rng: Rng) -> Run {
        let is_compacted = rng.one_in(2);
        let configs = [
            ("cleanup.policy", if is_compacted { "compact" } else { "delete" }),
            ("internal.segment.bytes", if rng.one_in(4) { "1000000" } else { "2000" }),
            ("index.interval.bytes", if rng.one_in(2) { "4096" } else { "300" }),
            ("min.cleanable.dirty.ratio", "0.01"),
            ("flush.messages", "1"),
        ];
        let configs = configs.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let (keys, damaged, given_up, crashed_files) = Default::default();
        let mut run = Run { world, rng, topic_id: Uuid::ZERO, is_compacted, keys, damaged, given_up, crashed_files };
        run.boot();
        let request = create(&NewTopic { name: TOPIC, partitions: 1, replicas: 1, configs });
        let Response::CreateTopics(created) = run.call(request) else { unreachable!() };
        run.topic_id = created.topics[0].topic_id;
        run
    }

    fn sleep(&mut self, ms: u64) {
        self.world.run(self.world.now().at.plus_ms(ms));
    }

    fn boot(&mut self) {
        self.world.boot(0);
        self.sleep(SETTLE_MS);
    }

    /// Returns whether the shutdown was clean.
    fn shut_down(&mut self) -> bool {
        let crash = [None, None, Some(Crash::Kill), Some(Crash::PowerLoss)][self.below(4)];
        match crash {
            Some(crash) => self.world.crash(0, crash),
            None => self.world.stop(0),
        }
        self.sleep(SETTLE_MS);
        if crash.is_some() {
            self.crashed_files = self.world.processes[0].program.disks[0].files();
        }
        crash.is_none()
    }

    fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.rng.below(bound as u64)).expect("it is below a length")
    }

    fn call(&mut self, request: impl Into<Request>) -> Response {
        let reply = Reply::default();
        self.world.add_actor(Box::new(SingleRequest::new(Sim::host(0), request.into(), reply.clone())));
        let poll = |_| {
            self.sleep(10);
            reply.take()
        };
        (0..SETTLE_MS).find_map(poll).expect("the broker responds")
    }

    fn end(&self) -> i64 {
        self.keys.len().try_into().expect("they are few")
    }

    fn write(&mut self) {
        for _ in 0..5 + self.below(15) {
            let (mut builder, base) = (Builder::new(Template::default()), self.end());
            for _ in 0..=self.below(3) {
                let key = self.rng.below(40);
                builder.append(self.world.now().wall, Some(&key.to_be_bytes()), Some(&value(self.end())), &[]);
                self.keys.push(key);
            }
            let records = Some(Records::Bytes(builder.finish()));
            let partition_data = vec![PartitionProduceData { records, ..Default::default() }];
            let topic_data = vec![TopicProduceData { topic_id: self.topic_id, partition_data, ..Default::default() }];
            let request = ProduceRequest { acks: -1, timeout_ms: 30_000, topic_data, ..Default::default() };
            let Response::Produce(response) = self.call(request) else { unreachable!() };
            let result = &response.responses[0].partition_responses[0];
            assert_eq!((result.error_code, result.base_offset), (ErrorCode::NONE, base), "{:?}", result.error_message);
        }
    }

    fn damage(&mut self) {
        let is_running = self.rng.one_in(2);
        // After a power loss, damage above the last checkpoint passes for a torn write (F1).
        self.sleep(if is_running { 0 } else { CHECKPOINT_MS + SETTLE_MS });
        let is_listed = is_running || self.shut_down();
        let disk = self.world.processes[0].program.disks[0].clone();
        let mut segments = disk.files();
        segments.retain(|(path, _)| path.starts_with("t-0/") && path.ends_with(".log"));
        // After a crash, damage to the last segment can hide where the log ends, and the replica then stays offline.
        segments.truncate(segments.len() - usize::from(!is_listed));
        if let Some((path, bytes)) = segments.get(self.below(segments.len().max(1))).filter(|it| !it.1.is_empty()) {
            let (position, kind) = (self.below(bytes.len()), self.below(5));
            let mask = if kind < 2 { 0 } else { 1 << self.below(8) };
            let has_no_digest =
                self.is_compacted && self.crashed_files.iter().any(|it| (&it.0, &it.1) == (path, bytes));
            // A segment with known damage keeps a digest of its other batches.
            let is_spared = has_no_digest
                && self.damaged.range(self.offsets_of(path)).next().is_none()
                && moves_within_gap(bytes, self.offsets_of(path), position, mask);
            types::mark!("flip-within-gap-spared", is_spared);
            if !is_spared {
                self.world.trace.say(self.world.now().at, format_args!("{path} gets damage {kind} at {position}"));
                match kind {
                    0 => disk.remove(path).and_then(|()| disk.sync_folder("t-0")).expect("the disk works"),
                    1 => {
                        let file = disk.open(path, Open::Write).expect("it exists");
                        file.truncate(position as u64).and_then(|()| file.sync()).expect("the disk works");
                    }
                    _ => disk.rot(path, position as u64, mask),
                }
                match kind {
                    // Each segment is a single block, whose digest cannot be compared without the lost headers.
                    0 | 1 => self.damaged.extend(self.offsets_of(path)),
                    _ => self.note_flip(path, bytes, position),
                }
            }
        }
        if is_running {
            self.sleep(SETTLE_MS)
        } else {
            self.boot()
        }
        let topics = vec![ScrubbedTopic { name: TOPIC, partitions: vec![0], ..Default::default() }];
        self.call(ScrubReplicasRequest { topics, ..Default::default() });
        self.crashed_files.clear();
        self.sleep(SETTLE_MS);
    }

    /// A flip costs the batch that it touches. A wrong base offset or leader epoch, or a second damage, may cost the segment.
    fn note_flip(&mut self, path: &str, segment: &[u8], flipped: usize) {
        let (mut position, mut is_located) = (0, true);
        for (header, batch) in Batches::new(segment).map_while(Result::ok) {
            if (position..position + batch.len()).contains(&flipped) {
                // An earlier flip can have given this header any offsets.
                let offsets = header.base_offset.0..header.next_offset().0;
                self.damaged.extend(self.offsets_of(path).filter(|offset| offsets.contains(offset)));
                is_located &= flipped >= position + 16;
            }
            is_located &= record::crc_matches(batch);
            position += batch.len();
        }
        if !is_located || position < segment.len() {
            self.damaged.extend(self.offsets_of(path));
        }
    }

    /// From the segment's base offset to that of the next.
    fn offsets_of(&self, path: &str) -> std::ops::Range<i64> {
        let base_of = |path: &str| path.strip_prefix("t-0/")?.strip_suffix(".log")?.parse::<i64>().ok();
        let base = base_of(path).expect("it is a segment");
        let files = self.world.processes[0].program.disks[0].files();
        base..files.iter().filter_map(|(path, _)| base_of(path)).find(|next| *next > base).unwrap_or(self.end())
    }

    fn give_up(&mut self) {
        let named = TopicPartitions { topic: TOPIC, partitions: vec![0], ..Default::default() };
        self.call(ElectLeadersRequest { election_type: 1, topic_partitions: Some(vec![named]), ..Default::default() });
        self.sleep(SETTLE_MS);
        self.given_up.append(&mut self.damaged);
    }

    /// Reads the whole log, and steps over the offsets that fail.
    fn check(&mut self) {
        let mut offset = 0;
        while offset < self.end() {
            let (next, read) = self.fetch(offset).unwrap_or_else(|code| {
                let is_explained =
                    self.damaged.contains(&offset) || !self.damaged.is_empty() && self.may_be_gone(offset);
                assert!(code == ErrorCode::CORRUPT_MESSAGE && is_explained, "offset {offset} fails with {code}");
                (offset + 1, vec![offset])
            });
            let skipped = (offset..next).find(|offset| !read.contains(offset) && !self.may_be_gone(*offset));
            assert_eq!(skipped, None, "a fetch at offset {offset} skips a record");
            offset = next;
        }
    }

    fn may_be_gone(&self, offset: i64) -> bool {
        let (key, later) = self.keys[usize::try_from(offset).expect("it is small")..].split_first().expect("it exists");
        self.given_up.contains(&offset) || self.is_compacted && later.contains(key)
    }

    /// The offset at which a consumer would continue, and those that it has received.
    fn fetch(&mut self, fetch_offset: i64) -> Result<(i64, Vec<i64>), ErrorCode> {
        let partitions = vec![FetchPartition { fetch_offset, partition_max_bytes: 1 << 16, ..Default::default() }];
        let topics = vec![FetchTopic { topic_id: self.topic_id, partitions, ..Default::default() }];
        let Response::Fetch(response) = self.call(FetchRequest { topics, ..Default::default() }) else {
            unreachable!()
        };
        let result = &response.responses[0].partitions[0];
        let bytes = match (result.error_code, &result.records) {
            (ErrorCode::NONE, Some(Records::Bytes(bytes))) => bytes,
            (ErrorCode::OFFSET_OUT_OF_RANGE, _) => return Ok((fetch_offset + 1, Vec::new())),
            (code, _) => return Err(code),
        };
        let (mut next, mut read) = (self.end(), Vec::new());
        for (header, batch) in Batches::new(bytes).map(|batch| batch.expect("a whole batch")) {
            assert!(record::crc_matches(batch), "the batch at offset {} is served with its damage", header.base_offset);
            let mut records = record::records(batch, usize::MAX).expect("it is intact");
            while let Some(record) = records.next_record().expect("it is intact") {
                assert!(record.value == Some(&value(record.offset.0)), "offset {} has another value", record.offset);
                read.push(record.offset.0);
            }
            next = header.next_offset().0;
        }
        Ok((next, read))
    }
}

/// Whether the flip changes a base offset and leaves all batches in order within `offsets`. Only a digest could show that (F7).
fn moves_within_gap(segment: &[u8], offsets: std::ops::Range<i64>, position: usize, mask: u8) -> bool {
    let (mut flipped, mut start, mut after, mut is_moved) = (segment.to_vec(), 0, offsets.start, false);
    flipped[position] ^= mask;
    for (header, batch) in Batches::new(&flipped).map_while(Result::ok) {
        if header.base_offset.0 < after {
            return false;
        }
        is_moved |= mask != 0 && (start..start + size_of::<i64>()).contains(&position);
        (start, after) = (start + batch.len(), header.next_offset().0);
    }
    is_moved && start == segment.len() && after <= offsets.end
}

fn value(offset: i64) -> Vec<u8> {
    offset.to_be_bytes().repeat(10)
}
