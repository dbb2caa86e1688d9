//! Walks a replica's segments, and looks up each intact record on the leader.

use super::compaction::Compaction;
use super::directory::ReplicaDirectory;
use super::inconclusive;
use super::leader::Leader;
use super::record::{Record, decode};
use super::report::{Report, Source};
use super::retention::Retention;
use super::segment::{Entry, SegmentReader};
use std::path::Path;
use terminal::error::CliError;
use vltava_client::batches::Header;
use vltava_client::{Offset, Timestamp};

pub struct Comparison<'a> {
    replica: &'a ReplicaDirectory,
    leader: Leader<'a>,
    retention: Retention,
    compaction: Compaction,
    report: Report,
    /// The first offset of the damage since the last intact batch.
    damaged_from: Option<Offset>,
    /// The timestamp of the last intact batch, which stands in for those of the damaged ones.
    timestamp: Option<Timestamp>,
}

impl<'a> Comparison<'a> {
    pub fn new(replica: &'a ReplicaDirectory, leader: Leader<'a>, retention: Retention) -> Comparison<'a> {
        let (report, compaction) = (Report::new(replica, &leader), Compaction::default());
        Comparison { replica, leader, retention, compaction, report, damaged_from: None, timestamp: None }
    }

    pub async fn run(mut self) -> Result<Report, CliError> {
        for (base_offset, path) in &self.replica.segments {
            let is_quarantined = path.extension().is_some_and(|extension| extension == "quarantined");
            self.report.source = if is_quarantined { Source::Quarantine } else { Source::Log };
            self.compare_segment(*base_offset, path).await?;
        }
        self.report.source = Source::Log;
        if let Some(from) = self.damaged_from {
            let end = Offset(from.0.saturating_add(1)).max(self.replica.high_watermark.unwrap_or_default());
            self.check_damage(from, end).await?;
        }
        self.compaction.finish(&mut self.leader, &mut self.report).await?;
        Ok(self.report)
    }

    async fn compare_segment(&mut self, base_offset: Offset, path: &Path) -> Result<(), CliError> {
        let failed = |error| inconclusive(format!("failed to read {}: {error}", path.display()));
        let end = self.replica.segment_end(base_offset, path);
        let (mut reader, mut next) = (SegmentReader::open(path, base_offset..end).map_err(failed)?, base_offset);
        while let Some(entry) = reader.next_entry().map_err(failed)? {
            match entry {
                Entry::Damage(bytes) => {
                    self.report.damaged_bytes += bytes;
                    self.damaged_from.get_or_insert(next);
                    self.compaction.assume_committed();
                }
                Entry::Batch(header, batch) => {
                    if let Some(from) = self.damaged_from.take() {
                        self.timestamp.get_or_insert(header.max_timestamp);
                        self.check_damage(from, header.base_offset).await?;
                    }
                    (next, self.timestamp) = (header.next_offset(), Some(header.max_timestamp));
                    self.compare_batch(&header, batch).await?;
                }
            }
        }
        Ok(())
    }

    /// Damaged batches cannot be compared. But if the leader has nothing at their offsets, or records of another leader
    /// epoch, they are all that is left.
    async fn check_damage(&mut self, from: Offset, end: Offset) -> Result<(), CliError> {
        let mut next = from.max(self.retention.start);
        if self.retention.has_expired(self.timestamp) {
            next = next.max(self.leader.log_start_offset);
        }
        while next < end {
            let is_same_epoch = |header: &Header| {
                let offset = header.base_offset.max(next);
                offset >= end || self.replica.epoch_at(offset) == Some(header.leader_epoch)
            };
            match self.leader.batch(next).await?.filter(|(header, _)| is_same_epoch(header)) {
                Some((header, _)) if header.base_offset <= next || self.retention.is_compacted => {
                    next = header.next_offset();
                }
                Some(_) | None => {
                    self.report.damaged_and_missing.get_or_insert(next);
                    break;
                }
            }
        }
        Ok(())
    }

    async fn compare_batch(&mut self, header: &Header, batch: &[u8]) -> Result<(), CliError> {
        let count = u64::from(header.record_count.unsigned_abs());
        if header.last_offset() < self.retention.start {
            self.report.deleted += count;
        } else if count > 0 && self.is_identical(header, batch).await? {
            self.report.matching += count;
            if self.retention.is_compacted && header.attributes.is_transactional() {
                self.compaction.note_served(header.producer_id.0);
            }
        } else if self.has_diverged(header).await? {
            decode(header, batch)?.iter().for_each(|record| self.report.add_different(record.offset));
        } else {
            for record in decode(header, batch)? {
                self.compare_record(record).await?;
            }
        }
        Ok(())
    }

    /// Whether the leader has the same bytes, so that the records need not be decoded. Markers always are.
    async fn is_identical(&mut self, header: &Header, batch: &[u8]) -> Result<bool, CliError> {
        if header.attributes.is_control() || header.base_offset < self.retention.start {
            return Ok(false);
        }
        Ok(self.leader.batch(header.base_offset).await?.is_some_and(|(_, served)| served == batch))
    }

    /// Leader epochs never decrease in a log. If the leader has an older one at or after this batch, it never had the batch,
    /// and neither retention nor compaction explains its absence.
    async fn has_diverged(&mut self, header: &Header) -> Result<bool, CliError> {
        let served = self.leader.batch(header.base_offset.max(self.leader.log_start_offset)).await?;
        Ok(served.is_some_and(|(served, _)| served.leader_epoch < header.leader_epoch))
    }

    async fn compare_record(&mut self, record: Record) -> Result<(), CliError> {
        let offset = record.offset;
        let is_before_leader = offset < self.leader.log_start_offset;
        if offset < self.retention.start || (is_before_leader && self.retention.has_expired(Some(record.timestamp))) {
            self.report.deleted += 1;
            return Ok(());
        }
        let is_equal = self.leader.record(offset).await?.map(|served| *served == record);
        let is_needed = self.track_transaction(&record, is_equal.is_some());
        match is_equal {
            Some(true) => self.report.matching += 1,
            Some(false) => self.report.add_different(offset),
            None if is_before_leader => self.report.before_log_start.add(offset),
            None if is_needed || !self.retention.is_compacted || offset >= self.leader.high_watermark => {
                self.report.add_missing(offset);
            }
            None if record.marker.is_some() => self.report.compacted += 1,
            None => {
                let is_expired = record.value.is_none() && self.retention.has_tombstone_expired(record.timestamp);
                self.compaction.note_absent(record, self.report.source, is_expired)?;
            }
        }
        Ok(())
    }

    /// Returns whether the record is a marker that compaction must have kept.
    fn track_transaction(&mut self, record: &Record, is_served: bool) -> bool {
        let Some(producer) = record.transaction.filter(|_| self.retention.is_compacted) else { return false };
        match record.marker {
            Some(marker) => return self.compaction.end_transaction(producer, marker.commit),
            None if is_served => self.compaction.note_served(producer),
            None => {}
        }
        false
    }
}
