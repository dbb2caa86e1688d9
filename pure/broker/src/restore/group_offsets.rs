//! Returns the positions of all groups to the restore point, and keeps them within their partitions. See `coordinator::restore`.
//!
//! | Case | The group resumes at |
//! |---|---|
//! | It was reset to a lower offset after the point | That lower offset |
//! | Its offset is beyond the end of the restored partition | The end |
//! | The bucket has only commits from after the point | The start of the partition; the report names the group |
//! | Its first commit was not uploaded, or is in an aborted transaction | `auto.offset.reset` |
//! | `--newest`, `--read-only`, or a backup without a restore point | Its newest uploaded offset |
//!
//! The start offsets and acknowledgements of share groups follow the same rules. One that began after the point returns
//! to where it began, if that was uploaded.

use super::PartitionReport;
use bytes::Bytes;
use coordinator::group::{Record, RestoredOffsets};
use coordinator::restore::{Correction, CorrectionKind};
use coordinator::share_state::RestoredStates;
use metadata::names::{CONSUMER_OFFSETS, SHARE_GROUP_STATE};
use record::{Builder, Header, Template};
use remote::offline::{Objects, Plan, Point};
use std::collections::{BTreeMap, BTreeSet};
use types::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use types::{Offset, PartitionIndex, Text, Timestamp, TopicPartition};

const BATCH_RECORDS_MAX: usize = 1000;

/// What `Mode::Replace` does to the groups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupChanges {
    /// They return to the restore point, and read the later records again.
    pub rewound: BTreeSet<Text>,
    /// They read a partition from its start, because no offset is known for the restore point.
    pub restarted: BTreeSet<Text>,
    /// The number of offsets that are lowered to the end of their partition.
    pub offsets_ahead: usize,
}

impl GroupChanges {
    #[must_use]
    pub fn of(reports: &[PartitionReport]) -> GroupChanges {
        let mut changes = GroupChanges::default();
        for Correction { group, kind, .. } in corrections(reports).into_values().flatten() {
            match kind {
                CorrectionKind::Rewound => changes.rewound.extend([group]),
                CorrectionKind::Restarted => changes.restarted.extend([group]),
                CorrectionKind::Lowered => changes.offsets_ahead += 1,
            }
        }
        changes
    }
}

/// The contents of a coordinator's partition.
#[derive(Clone, Debug)]
pub(super) enum Groups {
    Consumers(RestoredOffsets),
    Shares(RestoredStates),
}

impl Groups {
    /// Returns `None` for any other topic. Without a `point`, the newest positions stay.
    pub fn read(
        topic: &Text,
        objects: Objects<'_>,
        plan: &mut Plan,
        point: Option<Point>,
    ) -> remote::Result<Option<Groups>> {
        let mut groups = match topic {
            _ if *topic == CONSUMER_OFFSETS => Groups::Consumers(RestoredOffsets::default()),
            _ if *topic == SHARE_GROUP_STATE => Groups::Shares(RestoredStates::default()),
            _ => return Ok(None),
        };
        let mut result = Ok(());
        plan.read_committed(objects, &mut |header, batch| {
            types::mark!("commit-after-restore-point", point.is_some_and(|point| is_late(header, point)));
            if let Err(why) = groups.replay(batch, point.is_some_and(|point| is_late(header, point))) {
                let message = format!("failed to decode the batch at offset {} of {topic}: {why}", header.base_offset);
                result = Err(remote::Error { kind: remote::ErrorKind::Corrupt, message });
            }
        })?;
        result.map(|()| Some(groups))
    }

    fn replay(&mut self, batch: &[u8], is_late: bool) -> Result<(), String> {
        let mut records = record::records(batch, DECOMPRESSED_BATCH_BYTES_MAX).map_err(|why| why.to_string())?;
        while let Some(record) = records.next_record().map_err(|why| why.to_string())? {
            let key = Bytes::copy_from_slice(record.key.unwrap_or_default());
            let record = Record { key, value: record.value.map(Bytes::copy_from_slice) };
            let replayed = match self {
                Groups::Consumers(offsets) => offsets.replay(&record, is_late),
                Groups::Shares(states) => states.replay(&record, is_late),
            };
            replayed.map_err(|why| why.to_string())?;
        }
        Ok(())
    }
}

/// A transaction's offsets share the outcome of its output. A batch that is newer than the backup is late whatever its timestamp.
fn is_late(header: &Header, point: Point) -> bool {
    !header.attributes.is_transactional()
        && (header.max_timestamp > point.time || point.markers_end.is_some_and(|end| header.base_offset >= end))
}

/// The records to append to the coordinators' partitions.
pub(super) fn corrections(reports: &[PartitionReport]) -> BTreeMap<TopicPartition, Vec<Correction>> {
    let (by_name, ends) =
        (by_name(reports), BTreeMap::from_iter(reports.iter().map(|it| (it.partition, it.offsets.end))));
    let correct = |report: &PartitionReport| match &report.groups {
        Some(Groups::Consumers(offsets)) => {
            offsets.corrections(|topic, index| by_name.get(&(topic.clone(), index)).map(|it| it.offsets.clone()))
        }
        Some(Groups::Shares(states)) => states.corrections(|partition| ends.get(&partition).copied()),
        None => Vec::new(),
    };
    reports.iter().map(|report| (report.partition, correct(report))).collect()
}

/// Where groups resume in each partition. `None` is its start.
pub(super) fn positions(reports: &[PartitionReport]) -> BTreeMap<TopicPartition, Vec<Option<Offset>>> {
    let (by_name, mut positions) = (by_name(reports), BTreeMap::<_, Vec<_>>::new());
    let mut add = |(partition, position)| positions.entry(partition).or_default().push(position);
    for groups in reports.iter().filter_map(|report| report.groups.as_ref()) {
        match groups {
            Groups::Consumers(offsets) => offsets
                .positions()
                .filter_map(|(topic, index, position)| {
                    Some((by_name.get(&(topic.clone(), index))?.partition, position))
                })
                .for_each(&mut add),
            Groups::Shares(states) => states.positions().for_each(|(partition, start)| add((partition, Some(start)))),
        }
    }
    positions
}

fn by_name(reports: &[PartitionReport]) -> BTreeMap<(Text, PartitionIndex), &PartitionReport> {
    reports.iter().map(|it| ((it.topic.clone(), it.partition.partition), it)).collect()
}

pub(super) fn batches(corrections: &[Correction], now: Timestamp) -> Vec<Bytes> {
    let batch = |corrections: &[Correction]| {
        let mut batch = Builder::new(Template::default());
        corrections.iter().for_each(|it| batch.append(now, Some(&it.record.key), it.record.value.as_deref(), &[]));
        batch.finish()
    };
    corrections.chunks(BATCH_RECORDS_MAX).map(batch).collect()
}
