//! Lowers the committed offsets that are beyond the restored end of their partition. Their consumers would otherwise skip the
//! next records that are produced, or reset their position.

use super::{PartitionReport, Restore};
use bytes::Bytes;
use coordinator::group::{Record, lower_offset};
use metadata::names::CONSUMER_OFFSETS;
use record::{Builder, Template};
use remote::{Manifest, PartitionKeys, Term, View, offline};
use std::collections::BTreeMap;
use types::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use types::{Now, PartitionIndex, Text};

/// The partitions of `__consumer_offsets` that need new records, with those.
pub(super) fn corrections<'a>(
    restore: &Restore,
    reports: &'a [PartitionReport],
) -> Result<Vec<(&'a PartitionReport, Vec<Record>)>, String> {
    let known = reports.iter().filter(|it| !it.has_damaged_manifest());
    let ends: BTreeMap<_, _> = known.map(|it| ((it.topic.clone(), it.partition.partition), it.offsets.end)).collect();
    let end = |topic: &Text, partition: PartitionIndex| ends.get(&(topic.clone(), partition)).copied();
    let mut all = Vec::new();
    for report in
        reports.iter().filter(|it| it.topic == CONSUMER_OFFSETS && it.damage.is_empty() && !it.offsets.is_empty())
    {
        let keys = PartitionKeys::new(&restore.cluster_id, report.partition);
        let view = View::read(&*restore.bucket, &keys).map_err(|error| error.message)?;
        let mut records = Vec::new();
        for (key, value) in latest_values(restore, &keys, &view.manifest)? {
            records.extend(lower_offset(&key, &value, &end).map_err(|error| unreadable(report, error))?);
        }
        all.extend((!records.is_empty()).then_some((report, records)));
    }
    Ok(all)
}

/// Appends the corrections in the bucket, from where the coordinators' leaders load them like any other record.
pub(super) fn lower(restore: &Restore, reports: &[PartitionReport], now: Now) -> Result<(), String> {
    for (report, records) in corrections(restore, reports)? {
        let (bucket, keys) = (&*restore.bucket, PartitionKeys::new(&restore.cluster_id, report.partition));
        let term =
            Term { leader_epoch: report.epoch, generation: 0, metadata_offset: restore.image.offset.unsigned_abs() };
        let mut batch = Builder::new(Template::default());
        for record in &records {
            batch.append(now.wall, Some(&record.key), record.value.as_deref(), &[]);
        }
        offline::claim(bucket, &keys, term)
            .and_then(|view| offline::append(bucket, &keys, (term, &view.manifest), batch.finish(), now))
            .map_err(|error| error.message)?;
    }
    Ok(())
}

fn latest_values(
    restore: &Restore,
    keys: &PartitionKeys,
    manifest: &Manifest,
) -> Result<BTreeMap<Bytes, Bytes>, String> {
    let (mut values, mut result) = (BTreeMap::new(), Ok(()));
    let mut replay = |batch: &[u8]| -> Result<(), record::Invalid> {
        let mut records = record::records(batch, DECOMPRESSED_BATCH_BYTES_MAX)?;
        while let Some(record) = records.next_record()? {
            let key = Bytes::copy_from_slice(record.key.unwrap_or_default());
            match record.value {
                Some(value) => values.insert(key, Bytes::copy_from_slice(value)),
                None => values.remove(&key),
            };
        }
        Ok(())
    };
    let mut visit = |header: &record::Header, batch: &[u8]| {
        if let Err(why) = replay(batch) {
            result = Err(format!(
                "failed to decode the batch at offset {} of {CONSUMER_OFFSETS}: {why}",
                header.base_offset
            ));
        }
    };
    offline::read_committed(&*restore.bucket, keys, manifest, &mut visit).map_err(|error| error.message)?;
    result.map(|()| values)
}

fn unreadable(report: &PartitionReport, why: impl std::fmt::Display) -> String {
    format!("failed to decode a record of {CONSUMER_OFFSETS}-{}: {why}", report.partition.partition)
}
