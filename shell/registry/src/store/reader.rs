//! Reads the topic to its end.

use super::topic::Leader;
use super::writer::PRODUCER_ID;
use super::{Connection, Failure, OWN_HEADER, Store};
use crate::api::ApiError;
use crate::catalog::Catalog;
use crate::records::{CHECKPOINT_KEY, Checkpoint};
use std::collections::VecDeque;
use std::time::{Duration, SystemTime};
use tokio::time::Instant;
use vltava_client::batches::{Batches, FetchBatches, Header, Invalid, ListOffsets, Sequence, crc_matches, records};
use vltava_client::text::escape_controls;
use vltava_client::{ErrorCode, Offset, OffsetSpec};

/// No `delete.retention.ms` that lets a consumer see tombstones is shorter.
const ABSENCE_SAFE: Duration = Duration::from_millis(200);
/// A leader that returns a damaged batch is asked to scrub its log this often.
const SCRUB_INTERVAL: Duration = Duration::from_secs(5);
const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;
/// The batches of other nodes that may follow a writer's own before it reads that.
const NONCES_MAX: usize = 4096;

#[derive(Clone)]
pub struct Snapshot {
    pub catalog: Catalog,
    /// It has all that was confirmed before this time.
    pub read_at: Instant,
    pub(super) leader: Option<Leader>,
    /// That of the last record with the writers' producer id.
    pub(super) last_sequence: Option<Sequence>,
    pub(super) foreign: ForeignRecords,
}

impl Snapshot {
    pub fn topic_id(&self) -> Option<String> {
        self.leader.as_ref().map(|leader| leader.topic_id.to_string())
    }
}

/// The records that other programs wrote.
#[derive(Clone, Copy, Default)]
pub(super) struct ForeignRecords {
    pub last_offset: Option<Offset>,
    pub last_timestamp_ms: Option<i64>,
}

#[derive(Default)]
pub(super) struct Reader {
    log: Log,
    /// The number of the last read, and its result.
    last: Option<(u64, Result<Snapshot, Failure>)>,
    /// Those of the latest checkpoints.
    pub nonces: VecDeque<u64>,
}

/// What has been read of one topic.
#[derive(Default)]
struct Log {
    catalog: Catalog,
    position: Option<(Leader, Offset)>,
    last_sequence: Option<Sequence>,
    foreign: ForeignRecords,
    /// By the wall clock, which also runs while the machine is suspended.
    read_at: Option<SystemTime>,
}

impl Store {
    /// A snapshot with every change that was confirmed before this call.
    pub async fn read(&self) -> Result<Snapshot, ApiError> {
        self.retry(async || self.read_once().await).await
    }

    /// Callers that wait together share the next read.
    pub(super) async fn read_once(&self) -> Result<Snapshot, Failure> {
        let arrival = self.reads.get();
        let mut reader = self.reader.lock().await;
        if let Some((_, result)) = reader.last.as_ref().filter(|(number, _)| *number > arrival) {
            return result.clone();
        }
        self.reads.update(|started| started + 1);
        let read_at = Instant::now();
        let result = self.catch_up(&mut reader).await.map(|()| {
            let Log { catalog, position, last_sequence, foreign, .. } = &reader.log;
            let leader = position.as_ref().map(|(leader, _)| leader.clone());
            Snapshot { catalog: catalog.clone(), read_at, leader, last_sequence: *last_sequence, foreign: *foreign }
        });
        if let Ok(snapshot) = &result {
            self.published.send_replace(Some(snapshot.clone()));
        }
        reader.last = Some((self.reads.get(), result.clone()));
        result
    }

    async fn catch_up(&self, reader: &mut Reader) -> Result<(), Failure> {
        let Some(leader) = self.leader().await? else {
            if reader.log.position.is_some() {
                tracing::warn!(
                    "schema registry: the topic {} was deleted, and its schemas with it",
                    self.options.topic
                );
                reader.log.restart();
            }
            return Ok(());
        };
        self.confirm_leader(&leader).await?;
        let end = self.offset(&leader, OffsetSpec::Latest).await?;
        let mut next = match &reader.log.position {
            Some((known, _)) if known.topic_id == leader.topic_id && known.epoch > leader.epoch => {
                return Err(Failure::Temporary("a broker has outdated metadata".to_owned()));
            }
            // An unclean election may have replaced what was read, so another epoch is read from the start.
            Some((known, next))
                if (known.topic_id, known.epoch) == (leader.topic_id, leader.epoch)
                    && (*next == end
                        || *next < end && !self.may_miss_tombstones(&leader, reader.log.read_at).await?) =>
            {
                *next
            }
            Some(_) | None => {
                reader.log.restart();
                self.offset(&leader, OffsetSpec::Earliest).await?
            }
        };
        reader.log.position = Some((leader.clone(), next));
        reader.log.read_at = Some(SystemTime::now());
        while next < end {
            let batches = self.fetch(&leader, next).await.inspect_err(|error| {
                if error.code() == Some(ErrorCode::OFFSET_OUT_OF_RANGE) {
                    reader.log.restart();
                }
            })?;
            let before = next;
            let applied = reader.apply(&batches, &mut next);
            reader.log.position = Some((leader.clone(), next));
            if let Err(why) = applied {
                // The scrub repairs it from another replica.
                let client = self.client(Connection::Reads).await?;
                client.scrub_replicas(leader.node, vec![leader.partition.clone()], SCRUB_INTERVAL).await?;
                return Err(Failure::Temporary(format!("the batch at offset {} is damaged: {why}", next.0)));
            }
            if next == before {
                return Err(Failure::Temporary(format!("its leader returned no records at offset {}", next.0)));
            }
        }
        Ok(())
    }

    /// Whether compaction may have removed a tombstone that was written since the last read.
    async fn may_miss_tombstones(&self, leader: &Leader, read_at: Option<SystemTime>) -> Result<bool, Failure> {
        let absence = read_at.and_then(|at| at.elapsed().ok()).unwrap_or(Duration::MAX);
        if absence < ABSENCE_SAFE {
            return Ok(false);
        }
        let retention_ms = self.topic_config(leader, "delete.retention.ms").await?.and_then(|text| text.parse().ok());
        Ok(absence > Duration::from_millis(retention_ms.unwrap_or(0)) / 2)
    }

    /// A new leader refuses this until its high watermark has caught up.
    async fn offset(&self, leader: &Leader, at: OffsetSpec) -> Result<Offset, Failure> {
        let client = self.client(Connection::Reads).await?;
        let request =
            ListOffsets { partitions: vec![leader.partition.clone()], at, read_committed: false, timeout_ms: 0 };
        let found = client.request_once(leader.node, &request).await?.into_iter().next();
        let offset = found.map(|(_, result)| result).transpose().map_err(vltava_client::Error::from)?.flatten();
        offset.ok_or_else(|| Failure::Temporary("its leader returned no offset".to_owned()))
    }

    async fn fetch(&self, leader: &Leader, offset: Offset) -> Result<vltava_client::Bytes, vltava_client::Error> {
        let request = FetchBatches {
            partition: leader.partition.clone(),
            topic_id: leader.topic_id,
            leader_epoch: leader.epoch,
            offset,
        };
        self.client(Connection::Reads).await?.request_once(leader.node, &request).await
    }
}

impl Log {
    fn restart(&mut self) {
        let previous = std::mem::take(self);
        self.catalog.continue_ids(&previous.catalog);
    }
}

impl Reader {
    /// Applies the whole batches, and moves `next` past them.
    fn apply(&mut self, batches: &[u8], next: &mut Offset) -> Result<(), String> {
        for batch in Batches::new(batches) {
            let (header, bytes) = match batch {
                Err(Invalid::Truncated { .. }) => break,
                batch => batch.map_err(|error| error.to_string())?,
            };
            if !crc_matches(bytes) {
                return Err("its checksum is wrong".to_owned());
            }
            if !header.attributes.is_control() {
                self.apply_batch(&header, bytes, *next).map_err(|error| error.to_string())?;
            }
            *next = header.next_offset().max(*next);
        }
        Ok(())
    }

    fn apply_batch(&mut self, header: &Header, bytes: &[u8], from: Offset) -> Result<(), Invalid> {
        let mut records = records(bytes, DECOMPRESSED_BYTES_MAX)?;
        while let Some(mut record) = records.next_record()? {
            if record.offset < from {
                continue;
            }
            let key = record.key.unwrap_or_default();
            if !record.headers.any(|(name, _)| name == OWN_HEADER) {
                self.log.foreign =
                    ForeignRecords { last_offset: Some(record.offset), last_timestamp_ms: Some(record.timestamp.0) };
            }
            if let Some(checkpoint) = record.value.filter(|_| key == CHECKPOINT_KEY) {
                self.nonces.extend(serde_json::from_slice::<Checkpoint>(checkpoint).map(|it| it.nonce));
                self.nonces.drain(..self.nonces.len().saturating_sub(NONCES_MAX));
            }
            if let Err(why) = self.log.catalog.replay(key, record.value, record.timestamp.0) {
                tracing::warn!(
                    "schema registry: skipped the record at offset {}: {}",
                    record.offset.0,
                    escape_controls(&why, &[])
                );
            }
        }
        if header.producer_id == PRODUCER_ID {
            self.log.last_sequence = Some(header.last_sequence());
        }
        Ok(())
    }
}
