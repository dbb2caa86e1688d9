//! Reads share state, dead letters and source records from the brokers' disks.

use super::{History, SharedHistory, TOPICS, label};
use crate::actor::{Actor, ActorInput, ActorOutput};
use crate::oracle::Counts;
use bytes::Bytes;
use client::TopicPartition;
use coordinator::generated::{ShareSnapshotKey, ShareSnapshotValue, ShareUpdateKey, ShareUpdateValue};
use log::{Disk, DiskFile, MemoryDisk, Open};
use record::{Batches, ControlType, Header, Record, records};
use std::collections::{BTreeMap, BTreeSet};
use types::codec::Reader;
use types::{Instant, Now, Offset, PartitionIndex, Text};

pub const DEAD_LETTERS: &str = "dlq.sim";
/// The partitions of the dead-letter topic that groups name, and of the default ones of `TOPICS`.
const DEAD_LETTER_LOGS: [&str; 3] = ["dlq.sim-0", "__dlq.t0-0", "__dlq.t1-0"];
const CONSUMER_OFFSETS: &str = "__consumer_offsets";
const SHARE_GROUP_STATE: &str = "__share_group_state";
/// A record is seen at most this long after it was written.
pub(super) const POLL_MS: u64 = 10;
const BATCH_BYTES_MAX: usize = 1 << 20;
const ACKNOWLEDGED: i8 = 2;
const ARCHIVED: i8 = 4;

/// The log directories of one broker.
pub struct Disks(pub Vec<MemoryDisk>);

impl Disks {
    fn holding(&self, path: &str) -> &MemoryDisk {
        self.0.iter().find(|disk| disk.exists(path)).unwrap_or(&self.0[0])
    }

    fn directories(&self) -> Vec<String> {
        self.0.iter().flat_map(|disk| disk.list("").expect("the root exists")).collect()
    }
}

/// The stored state of one share partition, with the time at which each fact was first seen on any disk.
#[derive(Debug, Default)]
pub(super) struct StoredState {
    start_offset: i64,
    /// Offsets that are acknowledged, archived or before the start offset.
    pub completed_at: BTreeMap<i64, Instant>,
    /// A leader stores its epoch before it delivers a record.
    pub leader_epochs: BTreeMap<i32, Instant>,
}

/// A snapshot or an update.
struct StateRecord {
    group: Text,
    topic_partition: TopicPartition,
    leader_epoch: i32,
    start_offset: i64,
    /// First offset, last offset and state.
    batches: Vec<(i64, i64, i8)>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct DeadLetter {
    pub group: Text,
    pub topic_partition: TopicPartition,
    pub offset: i64,
    pub value: Option<Vec<u8>>,
}

/// Follows `__share_group_state` and the dead-letter topics on every disk, including what is not committed yet.
pub struct LogMonitor {
    disks: Vec<Disks>,
    history: SharedHistory,
    /// The number of disks on which a committed record is certain to be found.
    copies_min: usize,
    directories: Vec<String>,
    /// The length of each segment at the last poll, by disk and path.
    lengths: BTreeMap<(usize, String), u64>,
    /// The disks on which a batch was seen, by directory, base offset and checksum.
    batches: BTreeMap<(usize, i64, u32), BTreeSet<usize>>,
    next_poll: Instant,
}

impl LogMonitor {
    pub fn new(disks: Vec<Disks>, history: SharedHistory, copies_min: usize, state_partitions: u64) -> LogMonitor {
        let state = (0..state_partitions).map(|index| format!("{SHARE_GROUP_STATE}-{index}"));
        let directories = DEAD_LETTER_LOGS.map(str::to_owned).into_iter().chain(state).collect();
        let (lengths, batches) = Default::default();
        LogMonitor { disks, history, copies_min, directories, lengths, batches, next_poll: Instant(0) }
    }

    fn poll_log_ends(&self, now: Instant) {
        let history = &mut *self.history.borrow_mut();
        for topic_partition in TOPICS.map(|topic| history.partitions(&Text::from_static(topic))).into_iter().flatten() {
            let end = self.disks.iter().filter_map(|disk| log_end(disk, &label(&topic_partition))).max().unwrap_or(0);
            // A new partition may have had its records for longer than one poll.
            let ends = history.log_ends.entry(topic_partition).or_insert_with(|| [(end, Instant(0))].into());
            if ends.range(end..).next().is_none() {
                ends.insert(end, now);
            }
        }
    }

    fn poll(&mut self, now: Instant, disk: usize, directory: usize) {
        let history = &mut *self.history.borrow_mut();
        let has_letters = directory < DEAD_LETTER_LOGS.len();
        for path in segments(&self.disks[disk], &self.directories[directory]) {
            let length = self.disks[disk]
                .holding(&path)
                .open(&path, Open::Read)
                .and_then(|file| file.length())
                .expect("it is listed");
            // A follower may truncate a dead letter and append another of the same size between two polls.
            if self.lengths.insert((disk, path.clone()), length) == Some(length) && !has_letters {
                continue;
            }
            for (header, batch) in Batches::new(&read(&self.disks[disk], &path)).map_while(Result::ok) {
                let copies = self.batches.entry((directory, header.base_offset.0, header.crc)).or_default();
                if !copies.insert(disk) || !record::crc_matches(batch) {
                    continue;
                }
                match (has_letters, copies.len()) {
                    (true, copies) if copies == self.copies_min => for_each_record(batch, |record| {
                        let DeadLetter { group, topic_partition, offset, .. } = dead_letter(record);
                        history.share(&group).partition(&topic_partition).dead_letter_at.entry(offset).or_insert(now);
                    }),
                    (false, 1) => for_each_record(batch, |record| {
                        if let Some(record) = state_record(history, record) {
                            history.share(&record.group).partition(&record.topic_partition).stored.apply(now, &record);
                        }
                    }),
                    _ => {}
                }
            }
        }
    }
}

impl Actor for LogMonitor {
    fn handle(&mut self, now: Now, _: ActorInput, _: &mut Vec<ActorOutput>) {
        self.next_poll = now.at.plus_ms(POLL_MS);
        if self.history.borrow().has_delay() {
            self.poll_log_ends(now.at);
        }
        for directory in 0..self.directories.len() {
            (0..self.disks.len()).for_each(|disk| self.poll(now.at, disk, directory));
        }
    }

    fn next_wake(&self) -> Option<Instant> {
        Some(self.next_poll)
    }
}

impl StoredState {
    fn apply(&mut self, now: Instant, record: &StateRecord) {
        self.leader_epochs.entry(record.leader_epoch).or_insert(now);
        let complete = record.batches.iter().filter(|(.., state)| [ACKNOWLEDGED, ARCHIVED].contains(state));
        let passed = self.start_offset..record.start_offset;
        for offset in complete.flat_map(|(first, last, _)| *first..=*last).chain(passed) {
            self.completed_at.entry(offset).or_insert(now);
        }
        self.start_offset = self.start_offset.max(record.start_offset);
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Visibility {
    Committed,
    Aborted,
    /// Its transaction is open.
    Undecided,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct SourceRecord {
    pub value: Option<Vec<u8>>,
    pub visibility: Visibility,
}

/// What the disks hold at one moment, when all replicas are in sync.
#[derive(Debug, Default)]
pub struct SourceLogs {
    /// The data records that every replica has. Replicas compact and delete independently.
    pub(super) records: BTreeMap<TopicPartition, BTreeMap<i64, SourceRecord>>,
    /// The dead letters that every replica has.
    pub(super) dead_letters: Vec<DeadLetter>,
    /// The share state that one replica has left after pruning.
    pub(super) stored: BTreeMap<(Text, TopicPartition), StoredState>,
}

impl SourceLogs {
    pub fn read(disks: &[Disks], history: &History) -> SourceLogs {
        let mut logs = SourceLogs::default();
        for topic_partition in TOPICS.into_iter().flat_map(|topic| history.partitions(&Text::from_static(topic))) {
            let mut common = source_records(&disks[0], &label(&topic_partition));
            for other in disks[1..].iter().map(|disk| source_records(disk, &label(&topic_partition))) {
                common.retain(|offset, _| other.contains_key(offset));
            }
            logs.records.insert(topic_partition, common);
        }
        logs.dead_letters = dead_letters(&disks[0]);
        for other in disks[1..].iter().map(dead_letters) {
            logs.dead_letters.retain(|letter| other.contains(letter));
        }
        let directories = disks[0].directories();
        // A directory with a dot in its name is a stray replica, or is being deleted.
        for directory in
            directories.iter().filter(|directory| directory.starts_with(SHARE_GROUP_STATE) && !directory.contains('.'))
        {
            for_each_in_log(&disks[0], directory, |_, record| {
                if let Some(record) = state_record(history, record) {
                    let key = (record.group.clone(), record.topic_partition.clone());
                    logs.stored.entry(key).or_default().apply(Instant(0), &record);
                }
            });
        }
        logs
    }
}

/// Counts dead letters and removed records, which show that a run reached these paths.
pub fn count_records(disk: &Disks, counts: &mut Counts) {
    counts.dead_letters = dead_letters(disk).len() as u64;
    for directory in disk.directories() {
        let removed = match directory.rsplit_once('-') {
            Some((CONSUMER_OFFSETS, _)) => &mut counts.compacted,
            Some((SHARE_GROUP_STATE, _)) => &mut counts.pruned,
            _ => continue,
        };
        let mut next = Offset::ZERO;
        for_each_in_log(disk, &directory, |_, record| {
            *removed += u64::try_from(record.offset.minus(next)).unwrap_or(0);
            next = record.offset.next();
        });
    }
}

fn source_records(disk: &Disks, directory: &str) -> BTreeMap<i64, SourceRecord> {
    let mut all: BTreeMap<i64, SourceRecord> = BTreeMap::new();
    let mut open: BTreeMap<_, Vec<i64>> = BTreeMap::new();
    for_each_in_log(disk, directory, |header, record| {
        if header.attributes.is_control() {
            let is_commit = ControlType::of(record) == Some(ControlType::Commit);
            for offset in open.remove(&header.producer_id).unwrap_or_default() {
                all.get_mut(&offset).expect("it was inserted").visibility =
                    if is_commit { Visibility::Committed } else { Visibility::Aborted };
            }
            return;
        }
        let mut visibility = Visibility::Committed;
        if header.attributes.is_transactional() {
            open.entry(header.producer_id).or_default().push(record.offset.0);
            visibility = Visibility::Undecided;
        }
        all.insert(record.offset.0, SourceRecord { value: record.value.map(<[u8]>::to_vec), visibility });
    });
    all
}

fn dead_letters(disk: &Disks) -> Vec<DeadLetter> {
    let mut all = Vec::new();
    for directory in DEAD_LETTER_LOGS {
        for_each_in_log(disk, directory, |_, record| all.push(dead_letter(record)));
    }
    all
}

fn dead_letter(record: &Record) -> DeadLetter {
    let header = |name: &str| {
        let name = format!("__dlq.errors.{name}");
        let value = record.headers.filter(|(key, _)| *key == name.as_bytes()).last().and_then(|(_, value)| value);
        String::from_utf8_lossy(value.unwrap_or_else(|| panic!("a dead letter lacks the header {name}"))).into_owned()
    };
    DeadLetter {
        group: header("group").into(),
        topic_partition: (
            header("topic").into(),
            PartitionIndex(header("partition").parse().expect("a partition index")),
        ),
        offset: header("offset").parse().expect("an offset"),
        value: record.value.map(<[u8]>::to_vec),
    }
}

fn state_record(history: &History, record: &Record) -> Option<StateRecord> {
    const VALID: &str = "a record of __share_group_state has Kafka's format";
    let mut key = Reader::new(Bytes::copy_from_slice(record.key?));
    let mut value = Reader::new(Bytes::copy_from_slice(record.value?));
    let (record_type, version) = (key.i16().expect(VALID), value.i16().expect(VALID));
    // Both types have the same key.
    let key = ShareSnapshotKey::decode(&mut key, 0).expect(VALID);
    let topic_partition = (history.topic_name(key.topic_id)?.clone(), PartitionIndex(key.partition));
    macro_rules! decode {
        ($type:ty) => {{
            let value = <$type>::decode(&mut value, version).expect(VALID);
            let batches = value.state_batches.iter().map(|one| (one.first_offset, one.last_offset, one.delivery_state));
            let (leader_epoch, start_offset, batches) = (value.leader_epoch, value.start_offset, batches.collect());
            Some(StateRecord { group: key.group_id, topic_partition, leader_epoch, start_offset, batches })
        }};
    }
    match record_type {
        ShareSnapshotKey::KEY => decode!(ShareSnapshotValue),
        ShareUpdateKey::KEY => decode!(ShareUpdateValue),
        other => panic!("__share_group_state has a record of type {other}"),
    }
}

fn for_each_in_log(disk: &Disks, directory: &str, mut visit: impl FnMut(&Header, &Record)) {
    for path in segments(disk, directory) {
        let bytes = read(disk, &path);
        for (header, batch) in
            Batches::new(&bytes).map_while(Result::ok).filter(|(_, batch)| record::crc_matches(batch))
        {
            for_each_record(batch, |record| visit(&header, record));
        }
    }
}

fn for_each_record(batch: &[u8], mut visit: impl FnMut(&Record)) {
    let mut all = records(batch, BATCH_BYTES_MAX).expect("a valid batch");
    while let Some(record) = all.next_record().expect("a valid record") {
        visit(&record);
    }
}

fn log_end(disk: &Disks, directory: &str) -> Option<i64> {
    let path = segments(disk, directory).pop()?;
    let base_offset = path.rsplit_once('/')?.1.strip_suffix(".log")?.parse().ok();
    Batches::new(&read(disk, &path))
        .map_while(Result::ok)
        .last()
        .map(|(header, _)| header.next_offset().0)
        .or(base_offset)
}

/// The paths of a log's segments, oldest first.
fn segments(disk: &Disks, directory: &str) -> Vec<String> {
    let names = disk.holding(directory).list(directory).unwrap_or_default();
    names.iter().filter(|name| name.ends_with(".log")).map(|name| format!("{directory}/{name}")).collect()
}

fn read(disk: &Disks, path: &str) -> Vec<u8> {
    disk.holding(path).read_small(path, usize::MAX).expect("the segment is listed")
}
