//! The history of a run with remote storage, and its invariants.

mod bucket;
mod convergence;

pub use bucket::{FaultyBucket, Paths};

use crate::ledger::SharedLedger;
use bytes::Bytes;
use record::{Batches, Header, records};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use types::{NodeId, Offset, Text, Timestamp, TopicPartition};
use wire::fetch_response::PartitionData;

pub const TIERED: &str = "tiered";
/// Compacted or not, it is only backed up.
pub const BACKED_UP: &str = "backed-up";
/// Tiered, and deleted and created again and again.
pub const TEMPORARY: &str = "temporary";
/// How much older than their sending the timestamps of a backfill are. No run lasts half as long.
pub const BACKFILL_AGE_MS: i64 = 8 * 86_400_000;
/// Only the keys from this one on get tombstones.
pub const FIRST_DELETED_KEY: u8 = 3;
/// In a batch of its own.
const RECORD_BYTES_MAX: u64 = 140;
const BATCH_BYTES_MAX: usize = 1 << 20;

pub type SharedHistory = Rc<RefCell<History>>;

/// What is at an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The first bytes of the value, which are unique. `None` for a tombstone or a marker.
    pub number: Option<u64>,
    pub key: Option<u8>,
    pub timestamp: Timestamp,
    /// False for a marker.
    pub is_transactional: bool,
}

impl Entry {
    /// A time that is not after the record's arrival.
    fn sent_at(&self, now: Timestamp) -> Timestamp {
        let is_backfill = now.0 - self.timestamp.0 > BACKFILL_AGE_MS / 2;
        Timestamp(self.timestamp.0 + if is_backfill { BACKFILL_AGE_MS } else { 0 })
    }
}

pub fn entries(batches: &[u8]) -> Vec<(Header, Offset, Entry)> {
    let mut all = Vec::new();
    for (header, batch) in Batches::new(batches).map_while(Result::ok) {
        assert!(record::crc_matches(batch), "the batch at {} is corrupt", header.base_offset);
        let mut records = records(batch, BATCH_BYTES_MAX).expect("the batch is valid");
        while let Some(record) = records.next_record().expect("the record is valid") {
            let entry = Entry {
                number: record.value.and_then(|value| value.first_chunk()).map(|bytes| u64::from_be_bytes(*bytes)),
                key: record.key.and_then(|key| key.last().copied()),
                timestamp: record.timestamp,
                is_transactional: header.attributes.is_transactional() && !header.attributes.is_control(),
            };
            all.push((header, record.offset, entry));
        }
    }
    all
}

/// The topics of one seed.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// Unclean elections or a power loss may lose records that are not uploaded.
    pub is_lossy: bool,
    pub has_transactions: bool,
    pub has_temporary_topic: bool,
    pub is_compacted: bool,
    pub deletes_records: bool,
    /// Tiering is disabled and enabled during the run.
    pub recalls: bool,
    pub retention: Option<Limit>,
    pub local_retention: Limit,
    pub pace_ms: u64,
}

impl Plan {
    /// Whether the record with this number gets an old timestamp. They come in runs, so that they fill whole segments.
    pub fn is_backfill(&self, number: u64) -> bool {
        let has_backfills = matches!(self.retention, Some(Limit::Ms(ms)) if !ms.is_multiple_of(3));
        has_backfills && number / 32 % 4 != 3
    }
}

#[derive(Clone, Copy, Debug)]
pub enum Limit {
    Bytes(u64),
    Ms(u64),
}

pub struct History {
    pub plan: Plan,
    pub bucket: Arc<FaultyBucket>,
    pub grace_ms: i64,
    pub ledger: SharedLedger,
    pub is_set_up: bool,
    pub is_healing: bool,
    /// The cluster was restored from a bucket that had not caught up.
    pub has_lost_tail: bool,
    /// The last confirmed value of `remote.storage.enable`, unless a later change has no response.
    pub is_tiered: Option<bool>,
    /// The client is to send that value again.
    pub repeats_change: bool,
    /// Of the first tiered partition, the leader first.
    pub replicas: Vec<NodeId>,
    /// The partitions in the client's metadata.
    pub live: BTreeMap<TopicPartition, Text>,
    pub partitions: BTreeMap<TopicPartition, PartitionHistory>,
    pub audit: Option<Audit>,
    pub has_committed_offset: bool,
    pub sent: u64,
    pub acknowledged: u64,
    pub consumed: u64,
}

#[derive(Default)]
pub struct PartitionHistory {
    /// What was acknowledged or read, unless it may be lost.
    known: BTreeMap<Offset, Entry>,
    /// The highest offset at which each key was acknowledged or read, even if that record was lost later.
    last_offsets: BTreeMap<Option<u8>, Offset>,
    /// The highest offset of any DeleteRecords.
    pub deleted_before: Offset,
    /// The highest that was seen.
    pub start: Offset,
    /// The last that was seen.
    pub high_watermark: Offset,
}

/// One read of all partitions, from their start to their last stable offset.
#[derive(Default)]
pub struct Audit {
    pub scans: BTreeMap<TopicPartition, Scan>,
    /// The group's offset in the first tiered partition.
    pub committed: Option<Offset>,
}

#[derive(Default)]
pub struct Scan {
    pub start: Offset,
    pub end: Offset,
    pub high_watermark: Offset,
    pub records: BTreeMap<Offset, Entry>,
    pub bytes: u64,
    pub is_complete: bool,
}

impl History {
    pub fn new(plan: Plan, bucket: Arc<FaultyBucket>, grace_ms: i64) -> History {
        History {
            plan,
            bucket,
            grace_ms,
            ledger: SharedLedger::default(),
            is_set_up: false,
            is_healing: false,
            has_lost_tail: false,
            is_tiered: Some(true),
            repeats_change: false,
            replicas: Vec::new(),
            live: BTreeMap::new(),
            partitions: BTreeMap::new(),
            audit: None,
            has_committed_offset: false,
            sent: 0,
            acknowledged: 0,
            consumed: 0,
        }
    }

    pub fn is_compacted(&self, topic: &str) -> bool {
        topic == BACKED_UP && self.plan.is_compacted || topic.starts_with("__")
    }

    /// Only the bucket's records remain.
    pub fn lose_tail(&mut self) {
        self.has_lost_tail = true;
        for partition in self.partitions.values_mut() {
            partition.known.clear();
            partition.high_watermark = Offset::ZERO;
        }
    }

    pub fn note(&mut self, topic: &str, partition: TopicPartition, offset: Offset, entry: Entry) {
        let history = self.partitions.entry(partition).or_default();
        let last = history.last_offsets.entry(entry.key).or_default();
        *last = offset.max(*last);
        if !self.plan.is_lossy {
            let known = *history.known.entry(offset).or_insert(entry);
            assert_eq!(known, entry, "offset {offset} of {topic}-{} has two values", partition.partition);
        }
    }

    /// Checks the response to a `read_committed` fetch at `from`, and returns its records.
    pub fn fetched(
        &mut self,
        topic: &Text,
        partition: TopicPartition,
        from: Offset,
        data: &PartitionData,
        batches: &Bytes,
    ) -> Vec<(Offset, Entry)> {
        let title = format!("{topic}-{}", partition.partition);
        let mut aborted = data.aborted_transactions.clone().unwrap_or_default();
        let (mut found, bucket) = (Vec::new(), self.bucket.clone());
        for (header, offset, entry) in entries(batches) {
            let is_of_batch = |it: &wire::fetch_response::AbortedTransaction| {
                it.producer_id == header.producer_id.0 && it.first_offset <= offset.0
            };
            if header.attributes.is_control() {
                aborted.retain(|it| !is_of_batch(it));
            }
            if offset < from {
                continue;
            }
            let next = found.last().map_or(from, |(last, _): &(Offset, Entry)| last.next());
            assert!(
                offset == next || offset > next && self.is_compacted(topic),
                "{title} skips from {next} to {offset}"
            );
            let is_aborted = entry.is_transactional && aborted.iter().any(is_of_batch);
            self.note(topic, partition, offset, entry);
            let uploaded = bucket.state().partitions.get(&partition).and_then(|it| it.records.get(&offset).copied());
            // A deposed leader may still serve what an unclean election has replaced.
            let may_be_stale = self.plan.is_lossy && self.audit.is_none();
            if let Some(uploaded) = uploaded.filter(|it| {
                !may_be_stale || it.uploader_epoch < header.leader_epoch || it.entry == entry && !entry.is_transactional
            }) {
                let expected = (uploaded.entry, uploaded.is_aborted);
                assert_eq!((entry, is_aborted), expected, "offset {offset} of {title} differs from its upload");
            }
            if let Some(number) = entry.number.filter(|_| entry.is_transactional && !self.plan.is_lossy) {
                let mut ledger = self.ledger.borrow_mut();
                match is_aborted {
                    true => assert!(!ledger.is_committed(number), "offset {offset} of {title} is committed and hidden"),
                    false => ledger.read(&(topic.clone(), partition.partition), offset, number),
                }
            }
            found.push((offset, entry));
        }
        self.consumed += found.len() as u64;
        self.partitions.entry(partition).or_default().high_watermark = Offset(data.high_watermark);
        found
    }

    /// The log start offset rises only by DeleteRecords and retention, which counts from the arrival of a backfill.
    pub fn saw_start(&mut self, topic: &str, partition: TopicPartition, start: Offset, now: Timestamp) {
        let history = self.partitions.entry(partition).or_default();
        history.start = history.start.max(start);
        if start <= history.deleted_before {
            return;
        }
        let is_due = match self.plan.retention.filter(|_| topic == TIERED) {
            None => false,
            Some(Limit::Ms(ms)) => {
                let mut deleted = history.known.range(history.deleted_before..start);
                deleted.all(|(_, entry)| now.0.abs_diff(entry.sent_at(now).0) >= ms)
            }
            // The audit checks what is left.
            Some(Limit::Bytes(_)) => true,
        };
        assert!(is_due, "the log start offset of {topic}-{} has risen to {start}", partition.partition);
    }

    /// Every retained record that was acknowledged, read or uploaded is in the scan.
    pub fn check_scan(&self, topic: &str, partition: TopicPartition, scan: &Scan) {
        let (title, state) = (format!("{topic}-{}", partition.partition), self.bucket.state());
        let history = &self.partitions[&partition];
        let uploaded = state.partitions.get(&partition).into_iter().flat_map(|it| &it.records);
        let expected = history.known.iter().chain(uploaded.map(|(offset, it)| (offset, &it.entry)));
        for (offset, entry) in
            expected.filter(|(offset, _)| **offset >= history.start && !scan.records.contains_key(offset))
        {
            let last = scan.records.iter().rfind(|(_, other)| other.key == entry.key).map(|(offset, _)| offset);
            // As in Kafka, an unclean election can lose the record for which compaction has removed this one.
            let was_superseded = self.plan.is_lossy && history.last_offsets.get(&entry.key) > Some(offset);
            let is_explained = match last {
                _ if !self.is_compacted(topic) => (scan.end..scan.high_watermark).contains(offset),
                Some(last) => last > offset || was_superseded,
                None => entry.key >= Some(FIRST_DELETED_KEY) || self.plan.is_lossy,
            };
            assert!(is_explained, "{title} has lost {entry:?} at {offset}; it has {}..{}", scan.start, scan.end);
        }
        if let Some(Limit::Bytes(bytes)) = self.plan.retention
            && topic == TIERED
            && scan.start > history.deleted_before
            && !self.plan.is_lossy
            && !self.has_lost_tail
            && scan.end == scan.high_watermark
        {
            // The size of a partly uploaded segment is an estimate. As in Kafka, it counts records that are truncated later.
            let uncommitted_bytes = (self.sent - self.acknowledged) * RECORD_BYTES_MAX;
            assert!(
                scan.bytes + uncommitted_bytes >= bytes / 2,
                "retention.bytes={bytes} has left {} bytes of {title}",
                scan.bytes
            );
        }
    }
}
