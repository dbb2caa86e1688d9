//! Decides the latest value of a key for `vltava consume --latest`, and whether the topic still proves it.
//!
//! Offsets order the records of one partition, and only timestamps those of several. Each partition is cleaned on its own, so a value
//! can outlive a later record of its key in another partition, such as a tombstone that compaction has removed.

use super::{Offsets, offsets};
use std::collections::BTreeMap;
use terminal::error::CliError;
use terminal::output::{name, some};
use terminal::session::Session;
use vltava_client::{
    Bytes, ConfigEntry, ConfigResource, ConsumedRecord, LibrdkafkaPartitioner, Offset, OffsetSpec, PartitionIndex,
    Timestamp, Topic, TopicPartition,
};

/// The defaults of the Java producer, librdkafka and Sarama.
const PARTITIONERS: [LibrdkafkaPartitioner; 3] =
    [LibrdkafkaPartitioner::Murmur2, LibrdkafkaPartitioner::Consistent, LibrdkafkaPartitioner::Fnv1a];

#[derive(Default)]
pub struct Latest {
    /// The partitions that have a record.
    scans: BTreeMap<PartitionIndex, Scan>,
}

/// What was read from one partition.
struct Scan {
    last_match: Option<ConsumedRecord>,
    last_key: Option<Bytes>,
    first_timestamp: Timestamp,
    /// The latest timestamp of a record that follows a gap in the offsets.
    after_gap: Option<Timestamp>,
    next_offset: Offset,
}

impl Latest {
    /// Call it for every record, in the order of offsets.
    pub fn observe(&mut self, partition: PartitionIndex, record: &ConsumedRecord, is_match: bool) {
        let scan = self.scans.entry(partition).or_insert_with(|| Scan {
            last_match: None,
            last_key: None,
            first_timestamp: record.timestamp,
            after_gap: None,
            next_offset: Offset(0),
        });
        if record.offset != scan.next_offset {
            scan.after_gap = scan.after_gap.max(Some(record.timestamp));
        }
        scan.next_offset = record.offset.next();
        if record.key.is_some() {
            scan.last_key.clone_from(&record.key);
        }
        if is_match {
            scan.last_match = Some(record.clone());
        }
    }

    /// `None` if no record has matched. `ends` has the partitions that were read.
    pub async fn value(
        &self,
        session: &Session,
        topic: &Topic,
        ends: &Offsets,
    ) -> Result<Option<(TopicPartition, &ConsumedRecord)>, CliError> {
        let Some((partition, record)) = self.newest(topic)? else { return Ok(None) };
        let others = Offsets::from_iter(ends.iter().filter(|it| *it.0 != partition).map(|it| (it.0.clone(), *it.1)));
        let cleaned = self.cleaned_since(session, topic, &others, record.timestamp).await?;
        if !cleaned.is_empty() {
            let (own, number, cleaned) = (name(&partition), partition.1, some(cleaned.iter().map(name)));
            let doubt = format!("compaction or retention may have removed a later record of the key from {cleaned}");
            if !self.is_hashed_to(partition.1, record, topic) {
                return Err(CliError::unknown(format!(
                    "cannot determine the latest value: {own} has one, but producers may now write the key elsewhere, and \
                     {doubt}. --partition {number} prints that value"
                )));
            }
            eprintln!(
                "warning: this is the latest value only if all producers write the key to {own}, because {doubt}. \
                 --partition {number} skips this check"
            );
        }
        Ok(Some((partition, record)))
    }

    /// The match with the latest timestamp. Fails if that is ambiguous or a tombstone.
    fn newest(&self, topic: &Topic) -> Result<Option<(TopicPartition, &ConsumedRecord)>, CliError> {
        let matches =
            self.scans.iter().filter_map(|(index, it)| Some(((topic.name.clone(), *index), it.last_match.as_ref()?)));
        let matches = Vec::from_iter(matches);
        let Some((partition, record)) = matches.iter().max_by_key(|it| it.1.timestamp).cloned() else {
            return Ok(None);
        };
        let partitions = some(matches.iter().map(|it| name(&it.0)));
        if matches.iter().any(|(_, other)| other.timestamp == record.timestamp && other.value != record.value) {
            return Err(CliError::unknown(format!(
                "the key is in {partitions}, and its latest values have the same timestamp: list them without --latest"
            )));
        }
        if matches.len() > 1 {
            eprintln!("warning: the key is in {partitions}; {} has the latest timestamp", name(&partition));
        }
        if record.value.is_none() {
            let (offset, partition) = (record.offset, name(&partition));
            return Err(CliError::missing(format!(
                "the key was deleted by a tombstone at offset {offset} of {partition}"
            )));
        }
        Ok(Some((partition, record)))
    }

    /// The partitions that may have lost the last record of a key, written at `time` or later. A missing record was written before
    /// the one that follows it.
    async fn cleaned_since(
        &self,
        session: &Session,
        topic: &Topic,
        ends: &Offsets,
        time: Timestamp,
    ) -> Result<Vec<TopicPartition>, CliError> {
        if ends.is_empty() {
            return Ok(Vec::new());
        }
        let log_starts = offsets(session, ends.keys().cloned().collect(), OffsetSpec::Earliest).await?;
        // Transactions leave gaps too.
        let gaps_matter = may_have_removed_tombstones(session, topic, time).await;
        let is_cleaned = |(partition, end): &(&TopicPartition, &Offset)| {
            let scan = self.scans.get(&partition.1);
            let is_truncated = log_starts.get(*partition) != Some(&Offset(0));
            let has_gap = scan.map_or(end.0 > 0, |it| it.next_offset < **end || it.after_gap >= Some(time));
            is_truncated && scan.is_none_or(|it| it.first_timestamp >= time) || gaps_matter && has_gap
        };
        Ok(ends.iter().filter(is_cleaned).map(|it| it.0.clone()).collect())
    }

    /// Whether one common partitioner explains the place of this record, and of the last key in every partition. It is then the one
    /// that the producers use, and it would send the key to the same partition again.
    fn is_hashed_to(&self, partition: PartitionIndex, record: &ConsumedRecord, topic: &Topic) -> bool {
        let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        PARTITIONERS.iter().any(|partitioner| {
            let last_keys = self.scans.iter().filter_map(|(index, it)| Some((*index, it.last_key.as_deref()?)));
            let mut keys = last_keys.chain(record.key.as_deref().map(|key| (partition, key)));
            keys.all(|(index, key)| partitioner.partition_of(Some(key), count) == Some(index))
        })
    }
}

/// Whether compaction can already have removed a tombstone that was written at `time`. It can if the settings cannot be read.
async fn may_have_removed_tombstones(session: &Session, topic: &Topic, time: Timestamp) -> bool {
    let configs = session.client.configs(ConfigResource::Topic(topic.name.clone())).await.unwrap_or_default();
    let setting = |name: &str| ConfigEntry::value_of(&configs, name);
    let age_ms = jiff::Timestamp::now().as_millisecond().saturating_sub(time.0);
    let retention_ms = setting("delete.retention.ms").and_then(|it| it.parse::<i64>().ok());
    setting("cleanup.policy").is_none_or(|it| it.contains("compact")) && retention_ms.is_none_or(|it| age_ms >= it)
}
