//! Lowers the offsets of consumer and share groups that are beyond the restored end of their partition. Their consumers would
//! otherwise skip the next records that are produced, or reset their position.

use super::PartitionReport;
use bytes::Bytes;
use coordinator::group::{Record, lower_offset};
use coordinator::share_state;
use metadata::names::{CONSUMER_OFFSETS, SHARE_GROUP_STATE};
use record::{Builder, Template};
use remote::offline::{Objects, Plan};
use std::collections::BTreeMap;
use types::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use types::{Text, Timestamp, TopicPartition};

const BATCH_RECORDS_MAX: usize = 1000;

/// The records that a coordinator will load from the partition, or `None` for any other topic.
pub(super) fn read(topic: &Text, objects: Objects<'_>, plan: &mut Plan) -> remote::Result<Option<Vec<Record>>> {
    if *topic != CONSUMER_OFFSETS && *topic != SHARE_GROUP_STATE {
        return Ok(None);
    }
    let (mut log, mut latest, mut result) = (Vec::new(), BTreeMap::new(), Ok(()));
    let mut replay = |batch: &[u8]| -> Result<(), record::Invalid> {
        let mut records = record::records(batch, DECOMPRESSED_BATCH_BYTES_MAX)?;
        while let Some(record) = records.next_record()? {
            let (key, value) =
                (Bytes::copy_from_slice(record.key.unwrap_or_default()), record.value.map(Bytes::copy_from_slice));
            if *topic == CONSUMER_OFFSETS {
                latest.insert(key, value);
            } else {
                log.push(Record { key, value });
            }
        }
        Ok(())
    };
    plan.read_committed(objects, &mut |header, batch| {
        if let Err(why) = replay(batch) {
            let message = format!("failed to decode the batch at offset {} of {topic}: {why}", header.base_offset);
            result = Err(remote::Error { kind: remote::ErrorKind::Corrupt, message });
        }
    })?;
    log.extend(latest.into_iter().map(|(key, value)| Record { key, value }));
    result.map(|()| Some(log))
}

/// The records to append to the coordinators' partitions.
pub(super) fn corrections(reports: &[PartitionReport]) -> Result<BTreeMap<TopicPartition, Vec<Record>>, String> {
    let by_name =
        BTreeMap::from_iter(reports.iter().map(|it| ((it.topic.clone(), it.partition.partition), it.offsets.end)));
    let by_id = BTreeMap::from_iter(reports.iter().map(|it| (it.partition, it.offsets.end)));
    let lower = |it: &Record| {
        lower_offset(&it.key, it.value.as_ref()?, &|topic, partition| by_name.get(&(topic.clone(), partition)).copied())
            .transpose()
    };
    let correct = |report: &PartitionReport| {
        let records = match report.topic == CONSUMER_OFFSETS {
            true => report.coordinator_records.iter().filter_map(lower).collect(),
            false => {
                share_state::lower_offsets(&report.coordinator_records, &|partition| by_id.get(&partition).copied())
            }
        };
        let unreadable =
            |why| format!("failed to decode a record of {}-{}: {why}", report.topic, report.partition.partition);
        Ok((report.partition, records.map_err(unreadable)?))
    };
    reports.iter().map(correct).collect()
}

pub(super) fn batches(records: &[Record], now: Timestamp) -> Vec<Bytes> {
    let batch = |records: &[Record]| {
        let mut batch = Builder::new(Template::default());
        records.iter().for_each(|record| batch.append(now, Some(&record.key), record.value.as_deref(), &[]));
        batch.finish()
    };
    records.chunks(BATCH_RECORDS_MAX).map(batch).collect()
}
