//! At-least-once processing across a restore. Any record that was acknowledged before a group committed its position may be
//! that group's output, so a restore that keeps the position must keep the record.

use crate::oracle::Oracle;
use broker::names::{CONSUMER_OFFSETS, SHARE_GROUP_STATE};
use broker::restore::PartitionReport;
use bytes::Bytes;
use coordinator::generated::{
    OffsetCommitKey, OffsetCommitValue, ShareSnapshotKey, ShareSnapshotValue, ShareUpdateValue,
};
use std::collections::BTreeMap;
use types::codec::Reader;
use types::{Offset, PartitionIndex, Text, Timestamp, TopicPartition};

const VALID: &str = "a coordinator has written it";

/// The positions in the coordinators' restored logs, with their times, by group and partition.
#[derive(Default)]
pub(super) struct Positions(BTreeMap<(Text, TopicPartition), Vec<(Timestamp, Offset)>>);

impl Positions {
    pub fn replay(&mut self, reports: &[PartitionReport], topic: &Text, time: Timestamp, batch: &[u8]) {
        if *topic != CONSUMER_OFFSETS && *topic != SHARE_GROUP_STATE {
            return;
        }
        let mut records = record::records(batch, usize::MAX).expect(VALID);
        while let Some(record) = records.next_record().expect(VALID) {
            let reader = |bytes: &[u8]| Reader::new(Bytes::copy_from_slice(bytes));
            let (key, value) = (reader(record.key.expect(VALID)), record.value.map(reader));
            let decoded = if *topic == CONSUMER_OFFSETS { offset(reports, key, value) } else { share(key, value) };
            let Some((key, position)) = decoded else { continue };
            let history = self.0.entry(key).or_default();
            // A share group stores its first position before it processes anything.
            let time = if history.is_empty() && *topic == SHARE_GROUP_STATE { Timestamp::NONE } else { time };
            match position {
                Some(offset) => history.push((time, offset)),
                None => history.clear(),
            }
        }
    }

    /// The brokers' clocks must be right.
    pub fn check(&self, reports: &[PartitionReport], oracle: &Oracle) {
        let lost = |it: &PartitionReport| {
            let (offset, at) =
                oracle.first_acknowledged_from(&(it.topic.clone(), it.partition.partition), it.offsets.end)?;
            Some((at, format!("{}-{} at {offset}", it.topic, it.partition.partition)))
        };
        let Some((acknowledged_at, lost)) = reports.iter().filter_map(lost).min() else { return };
        for ((group, partition), history) in &self.0 {
            let input = reports.iter().find(|it| it.partition == *partition);
            let Some((input, (_, position))) = input.zip(history.last()) else { continue };
            let was_reached = history.iter().any(|(at, offset)| offset >= position && *at <= acknowledged_at);
            assert!(
                was_reached || *position <= input.offsets.start,
                "a restore lacks {lost}, which was acknowledged before {group} reached {position} in {}-{}",
                input.topic,
                partition.partition
            );
        }
    }
}

type Change = ((Text, TopicPartition), Option<Offset>);

fn offset(reports: &[PartitionReport], mut key: Reader, value: Option<Reader>) -> Option<Change> {
    let key = (key.i16().expect(VALID) == OffsetCommitKey::KEY)
        .then(|| OffsetCommitKey::decode(&mut key, 0).expect(VALID))?;
    let report = reports.iter().find(|it| it.topic == key.topic && it.partition.partition.0 == key.partition)?;
    let offset = value.map(|mut value| {
        let version = value.i16().expect(VALID);
        Offset(OffsetCommitValue::decode(&mut value, version).expect(VALID).offset)
    });
    Some(((key.group, report.partition), offset))
}

fn share(mut key: Reader, value: Option<Reader>) -> Option<Change> {
    let is_snapshot = key.i16().expect(VALID) == ShareSnapshotKey::KEY;
    let key = ShareSnapshotKey::decode(&mut key, 0).expect(VALID);
    let start = value.map(|mut value| match value.i16().expect(VALID) {
        version if is_snapshot => ShareSnapshotValue::decode(&mut value, version).expect(VALID).start_offset,
        version => ShareUpdateValue::decode(&mut value, version).expect(VALID).start_offset,
    });
    let partition = TopicPartition { topic: key.topic_id, partition: PartitionIndex(key.partition) };
    let start = start.filter(|offset| *offset >= 0).map(Offset);
    (is_snapshot || start.is_some()).then_some(((key.group_id, partition), start))
}
