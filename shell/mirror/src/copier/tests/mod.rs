//! Tests of what a partition appends, given the source's responses.

mod empty_responses;

use super::batches::is_filler;
use super::halt::Halt;
use super::lane::LaneKey;
use super::partition::{Assignment, Partition, Rules, SourceLog, Stage, Step, Tail};
use crate::checkpoints::Checkpoint;
use crate::peer::{LocalLog, Route};
use crate::status::LogOffsets;
use record::{Batches, Builder, Template};
use std::ops::Range;
use types::{
    LeaderEpoch, NodeId, Now, Offset, PartitionIndex, ProducerEpoch, ProducerId, Rng, Sequence, Timestamp, Uuid,
};

const HERE: Route = Route { topic_id: Uuid::ZERO, leader: NodeId(1), leader_epoch: LeaderEpoch(2) };
const SOURCE: Route = Route { leader_epoch: LeaderEpoch(7), ..HERE };

struct Copy {
    partition: Partition,
    now: Now,
    epoch_end: Option<Offset>,
}

fn batch(offsets: Range<i64>, value: &str) -> Vec<u8> {
    let mut builder = Builder::new(Template {
        base_offset: Offset(offsets.start),
        leader_epoch: SOURCE.leader_epoch,
        producer_id: ProducerId(5),
        producer_epoch: ProducerEpoch(0),
        base_sequence: Sequence(0),
        ..Template::default()
    });
    offsets.for_each(|_| builder.append(Timestamp(1), None, Some(value.as_bytes()), &[]));
    builder.finish().to_vec()
}

fn log(end: Offset) -> LocalLog {
    LocalLog { offsets: LogOffsets { start: 0, stable: end.0, end: end.0 }, open_transactions: Vec::new() }
}

impl Copy {
    fn new(rules: Rules) -> Copy {
        let mut partition = Partition::new(("t".into(), PartitionIndex(0)), HERE, rules);
        partition.described(log(Offset::ZERO), Tail(None));
        Copy { partition, now: Now::default(), epoch_end: None }
    }

    /// With offsets 0 to 2.
    fn begun(rules: Rules) -> Copy {
        let mut copy = Copy::new(rules);
        assert_eq!(copy.check(0..3, &[batch(0..3, "a")]).unwrap(), "0..3");
        copy
    }

    /// Connects to a source with these offsets, and returns what is appended of its first response.
    fn check(&mut self, offsets: Range<i64>, batches: &[Vec<u8>]) -> Result<String, Halt> {
        let lane = LaneKey { node: SOURCE.leader, is_backfill: false, slot: 0 };
        self.partition.stage =
            Stage::Routed(Assignment { lane, route: SOURCE, step: Step::Unchecked, is_outdated: false });
        let (start, end) = (Offset(offsets.start), Offset(offsets.end));
        self.partition.check(
            self.now,
            SOURCE,
            &SourceLog { start, end, epoch_end: self.epoch_end, start_by_time: None },
        )?;
        let next = self.partition.continuation(self.now, &batches.concat())?;
        let (mut expected, mut shown) = (self.partition.end(), Vec::new());
        for (header, batch) in Batches::new(&next.bytes).map(Result::unwrap) {
            assert_eq!((header.base_offset, header.leader_epoch), (expected, HERE.leader_epoch));
            assert!(
                record::crc_matches(batch) && (is_filler(&header) || record::is_copied_producer(header.producer_id))
            );
            let kind = if is_filler(&header) {
                "gap "
            } else if header.attributes.is_control() {
                "abort "
            } else {
                ""
            };
            expected = header.next_offset();
            shown.push(format!("{kind}{}..{expected}", header.base_offset));
        }
        if !shown.is_empty() {
            self.partition.appended(log(next.end), next.last);
        }
        self.partition.note_progress(self.now.wall);
        Ok(shown.join(", "))
    }
}

#[test]
fn a_copy_begins_where_the_source_does() {
    let first = |offsets, batches: &[_]| Copy::new(Rules::default()).check(offsets, batches).unwrap();
    assert_eq!(first(11..20, &[batch(10..13, "a"), batch(18..20, "b")]), "gap 0..10, 10..13, gap 13..18, 18..20");
    assert_eq!(first(9..9, &[]), "gap 0..9");
    assert_eq!(first(9..10, &[]), "");
    assert_eq!(first(3_000_000_000..3_000_000_000, &[]), "gap 0..2147483647, gap 2147483647..3000000000");
}

#[test]
fn only_a_source_with_the_same_last_batch_is_followed() {
    let next = |offsets, batches: &[_]| Copy::begun(Rules::default()).check(offsets, batches);
    assert_eq!(next(0..4, &[batch(0..3, "a"), batch(3..4, "b")]).unwrap(), "3..4");
    assert_eq!(next(0..4, &[batch(0..3, "x"), batch(3..4, "b")]), Err(Halt::Diverged(Offset(2))));
    assert_eq!(next(0..4, &[batch(2..4, "a")]), Err(Halt::Diverged(Offset(2))));
    assert_eq!(next(0..2, &[]), Err(Halt::SourceBehind { source_end: Offset(2), end: Offset(3) }));
    let mut truncated = Copy { epoch_end: Some(Offset(1)), ..Copy::begun(Rules::default()) };
    assert_eq!(truncated.check(0..9, &[batch(8..9, "b")]), Err(Halt::Diverged(Offset(1))));
}

#[test]
fn deleted_records_stop_the_copy_unless_gaps_are_allowed() {
    let mut copy = Copy::begun(Rules::default());
    assert_eq!(copy.check(4..6, &[batch(3..6, "b")]).unwrap(), "3..6");
    assert_eq!(copy.check(9..10, &[batch(9..10, "c")]), Err(Halt::Outrun(Offset(6)..Offset(9))));
    copy.partition.rules.allows_gaps = true;
    copy.partition
        .log
        .as_mut()
        .unwrap()
        .open_transactions
        .push((record::copied_producer(ProducerId(5)), ProducerEpoch(0)));
    assert_eq!(copy.check(9..10, &[batch(9..10, "c")]).unwrap(), "abort 6..7, gap 7..9, 9..10");
}

#[test]
fn an_outrun_copy_begins_again_until_its_first_safe_point() {
    let outrun = |rules, safe| {
        let mut copy = Copy::begun(rules);
        copy.partition.checkpoint = Some(Checkpoint { safe, ..Checkpoint::default() });
        copy.now.wall = Timestamp(5_000);
        copy.check(9..10, &[batch(9..10, "c")]).ok()?;
        let status = copy.partition.status(copy.now);
        Some((status.first_offset, status.evidence.gap))
    };
    let (plain, compacted) = (Rules::default(), Rules { delete_retention_ms: Some(1_000), ..Rules::default() });
    assert_eq!(outrun(plain, None), Some((Some(9), None)));
    assert_eq!(outrun(compacted, None), Some((Some(9), None)));
    assert_eq!(outrun(Rules { has_own_retention: true, ..plain }, None), Some((Some(0), Some((3, 8)))));
    assert_eq!(outrun(Rules { has_own_retention: true, ..compacted }, None), None);
    assert_eq!(outrun(plain, Some((3, 0))), None);
}

#[test]
fn a_record_waits_for_its_schema() {
    let mut copy = Copy::begun(Rules { copies_schemas: true, ..Rules::default() });
    let values = ["\0\0\0\0\0\0\0\x09", "\0\0\0\0\x07a", "\0\0\0\0\x07b", "\0\0\0\0\x08a"];
    let batches = Vec::from_iter((3..).zip(values).map(|(offset, value)| batch(offset..offset + 1, value)));
    assert_eq!(copy.check(3..7, &batches).unwrap(), "3..4");
    copy.partition.schemas.offer(&[crate::SchemaId::Id(8)].into());
    copy.partition.schemas.cover(Offset(4));
    assert!(copy.partition.schemas.is_holding());
    copy.partition.schemas.offer(&[crate::SchemaId::Id(7)].into());
    assert_eq!(copy.check(4..7, &batches[1..]).unwrap(), "4..5, 5..6");
    copy.partition.schemas.cover(Offset(7));
    assert_eq!(copy.check(6..7, &batches[3..]).unwrap(), "6..7");
}

#[test]
fn a_late_copy_of_a_compacted_topic_stops_only_at_a_gap() {
    let after = |ms, batches: &[_]| {
        let mut copy = Copy::begun(Rules { delete_retention_ms: Some(1_000), ..Rules::default() });
        copy.now.wall = Timestamp(ms);
        copy.check(0..9, batches)
    };
    assert_eq!(after(1_000, &[batch(8..9, "b")]).unwrap(), "gap 3..8, 8..9");
    assert_eq!(after(1_001, &[batch(3..9, "b")]).unwrap(), "3..9");
    assert_eq!(after(1_001, &[batch(8..9, "b")]), Err(Halt::Compacted { delete_retention_ms: 1_000 }));
}

#[test]
fn an_old_message_format_is_named() {
    let mut old = batch(0..1, "a");
    old[16] = 1;
    assert_eq!(
        Copy::new(Rules::default()).check(0..1, &[old]),
        Err(Halt::OldFormat { magic: 1, offset: Offset::ZERO })
    );
}

#[test]
fn a_damaged_batch_never_gets_a_new_checksum() {
    let mut rng = Rng::new(1);
    for _ in 0..2_000 {
        let mut damaged = batch(3..6, "b");
        let at = usize::try_from(rng.below(damaged.len() as u64)).unwrap();
        damaged[at] ^= 1 << rng.below(8);
        let copied = Copy::begun(Rules::default()).check(3..6, &[damaged]).is_ok_and(|it| !it.is_empty());
        // The leader epoch is replaced anyway.
        assert_eq!(copied, (12..16).contains(&at), "byte {at}");
    }
}
