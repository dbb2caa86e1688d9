//! Fixtures for the state machine. The log has batches of ten records from offset 0 on.

mod model;

use super::*;
use crate::interface::share::{AcknowledgeType, Acknowledgement, Acquired, FetchLimits};
use coordinator::share_state::StateBatch;
use metadata::config::OffsetReset;

fn config() -> ShareDelivery {
    ShareDelivery {
        record_lock_duration_ms: 1_000,
        delivery_count_limit: 5,
        record_locks_max: 100,
        offset_reset: OffsetReset::Earliest,
        read_committed: false,
        renew_enabled: true,
        delay_ms: 0,
        retry_backoff_ms: 0,
        retry_backoff_max_ms: 60_000,
        dead_letter_topic: None,
        is_dead_letter_topic_default: false,
        dead_letter_copies_record: false,
        stores_archiving: true,
    }
}

fn fetch(partition: &mut SharePartition, now: Instant, member: &str, limits: FetchLimits) -> Vec<Acquired> {
    let mut acquisition = partition.begin_acquisition(now, &limits, true);
    let mut from = partition.start_offset();
    while let Some(offset) = partition.next_available(&acquisition, from) {
        from = Offset(offset.0 / 10 * 10 + 10);
        partition.offer(&mut acquisition, offset..from);
    }
    partition.acquire(acquisition, &member.into())
}

fn span(text: &str) -> Span<Offset> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Offset(first.parse().unwrap())..Offset(last.parse().unwrap()).next()
}

fn show(offsets: &Span<Offset>) -> String {
    let last = offsets.end.plus(-1);
    if offsets.start == last { last.to_string() } else { format!("{}-{last}", offsets.start) }
}

fn acknowledgement(text: &str) -> Acknowledgement {
    let (kind, offsets) = text.split_once('=').unwrap();
    let kind = match kind {
        "gap" => AcknowledgeType::Gap,
        "accept" => AcknowledgeType::Accept,
        "release" => AcknowledgeType::Release,
        "reject" => AcknowledgeType::Reject,
        "renew" => AcknowledgeType::Renew,
        other => panic!("{other}"),
    };
    Acknowledgement { offsets: span(offsets), kind }
}

fn show_write(changes: Option<persistence::Changes>) -> String {
    let Some(changes) = changes else { return "nothing".to_owned() };
    let batch = |batch: &StateBatch| {
        let state = ["available", "", "acknowledged", "archiving", "archived"];
        let state = state[usize::try_from(batch.delivery_state).unwrap()];
        format!(" {state}={}x{}", show(&(batch.first_offset..batch.last_offset.next())), batch.delivery_count)
    };
    let batches: String = changes.batches.iter().map(batch).collect();
    format!("start={} complete={}{batches}", changes.start_offset, changes.delivery_complete_count)
}

/// Runs lines of `command` or `command -> result`. `0-9x2` stands for the offsets 0 to 9 with delivery count 2.
#[track_caller]
fn check(config: ShareDelivery, script: &str) {
    let mut now = Instant(0);
    let mut partition = SharePartition::load(config, now, Offset::ZERO, &[]);
    for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let (command, expected) = line.split_once(" -> ").unwrap_or((line, ""));
        let mut result = Vec::new();
        match command.split(' ').collect::<Vec<_>>()[..] {
            [member, mode @ ("fetch" | "strict"), records, ref batch_size @ ..] => {
                let batch_size = batch_size.first().map_or(500, |size| size.parse().unwrap());
                let (records, is_strict) = (records.parse().unwrap(), mode == "strict");
                let limits =
                    FetchLimits { records, batch_size, is_strict, min_one_batch: true, ..FetchLimits::default() };
                let acquired = fetch(&mut partition, now, member, limits);
                result.extend(acquired.iter().map(|one| format!("{}x{}", show(&one.offsets), one.delivery_count)));
            }
            [member, "leaves"] => partition.release_member(now, &member.into()),
            [member, "unassigned"] => partition.note_unassigned(&member.into()),
            ["wait", ms] => {
                now = now.plus_ms(ms.parse().unwrap());
                partition.expire_locks(now);
            }
            ["delete", offset] => partition.set_log_start_offset(Offset(offset.parse().unwrap())),
            ["compact", offsets] => {
                let mut acquisition = partition.begin_acquisition(now, &FetchLimits::default(), true);
                partition.skip_unread(&mut acquisition, span(offsets));
            }
            ["begin"] => result.push(show_write(partition.begin_write())),
            [end @ ("commit" | "fail")] => partition.end_write(end == "commit"),
            ["write"] => {
                result.push(show_write(partition.begin_write()));
                partition.end_write(true);
            }
            ["letters"] => result.extend(partition.undeliverable().map(|records| show(&records.offsets))),
            ["sent", offsets] => partition.finish_archiving(span(offsets)),
            ["ranges"] => result.push(partition.range_count().to_string()),
            [member, ref all @ ..] => {
                let all: Vec<_> = all.iter().map(|text| acknowledgement(text)).collect();
                let error = partition.acknowledge(now, &member.into(), &all).err();
                result.extend(error.map(|refused| refused.code.name().unwrap().to_owned()));
            }
            [] => unreachable!(),
        }
        assert_eq!(result.join(" "), expected, "{line}");
    }
}

#[test]
fn locks_of_an_unassigned_member_stay_valid_and_hold_up_no_other_records() {
    check(
        config(),
        "a fetch 10 -> 0-9x1
         b fetch 500 -> 10-99x1
         b accept=10-99
         write -> start=0 complete=90 acknowledged=10-99x1
         b unassigned
         b fetch 10
         a unassigned
         b fetch 500 -> 100-189x1
         b fetch 10
         a accept=0-9
         b accept=110-189
         write -> start=100 complete=80 acknowledged=110-189x1
         b fetch 500 -> 190-199x1",
    );
}

#[test]
fn acquire_modes() {
    check(
        config(),
        "a fetch 15 -> 0-19x1
         b strict 15 -> 20-34x1
         c fetch 1 -> 35-39x1
         d fetch 40 15 -> 40-59x1 60-79x1
         a release=3-4 release=12-18
         b strict 3 -> 3-4x2 12x2
         b fetch 1 -> 13-18x2",
    );
}

#[test]
fn the_start_offset_moves_when_a_write_has_succeeded() {
    check(
        config(),
        "a fetch 500 -> 0-99x1
         a accept=10-99
         write -> start=0 complete=90 acknowledged=10-99x1
         ranges -> 2
         b fetch 500
         a accept=0-4 gap=5 reject=6 release=7
         begin -> start=7 complete=90 available=7x1
         b fetch 500 -> 7x2
         commit
         b strict 500 -> 100-106x1
         b fetch 500",
    );
}

#[test]
fn changes_during_a_write_and_those_of_a_failed_one_are_coalesced() {
    check(
        config(),
        "a fetch 40 -> 0-39x1
         a accept=10-19
         begin -> start=0 complete=10 acknowledged=10-19x1
         a accept=20-24
         a accept=25-29 release=30
         b fetch 1 -> 30x2
         begin -> nothing
         fail
         write -> start=0 complete=20 acknowledged=10-29x1 available=30x1
         begin -> nothing",
    );
}

#[test]
fn invalid_acknowledgements_change_nothing() {
    check(
        config(),
        "a accept=0 -> INVALID_RECORD_STATE
         a fetch 10 -> 0-9x1
         b fetch 10 -> 10-19x1
         a accept=0-4 accept=9-10 -> INVALID_RECORD_STATE
         a accept=0-4 release=4-5 -> INVALID_RECORD_STATE
         b accept=10-20 -> INVALID_REQUEST
         begin -> nothing
         a accept=0-4 accept=6
         write -> start=5 complete=1 acknowledged=6x1
         a accept=6 -> INVALID_RECORD_STATE
         b reject=0-4
         begin -> nothing",
    );
}

#[test]
fn the_rest_of_a_batch_is_in_flight_after_a_strict_fetch() {
    check(
        config(),
        "a strict 3 -> 0-2x1
         a accept=0-3 -> INVALID_RECORD_STATE
         a accept=0-2
         write -> start=3 complete=0
         a accept=9 -> INVALID_RECORD_STATE
         a accept=9-10 -> INVALID_REQUEST",
    );
}

#[test]
fn locks_expire_unless_renewed() {
    check(
        config(),
        "a fetch 10 -> 0-9x1
         wait 999
         a renew=0-4
         begin -> nothing
         wait 1
         a accept=5 -> INVALID_RECORD_STATE
         b fetch 5 -> 5-9x2
         wait 999
         b leaves
         write -> start=0 complete=0 available=0-4x1 available=5-9x2",
    );
    check(ShareDelivery { renew_enabled: false, ..config() }, "a fetch 1 -> 0-9x1\n a renew=0 -> INVALID_RECORD_STATE");
}

#[test]
fn deliveries_shrink_near_the_limit() {
    check(
        config(),
        "a fetch 20 -> 0-19x1
         a leaves
         a fetch 20 -> 0-19x2
         a leaves
         a fetch 20 -> 0-19x3
         a leaves
         a fetch 50 -> 0-9x4
         b fetch 50 -> 10-19x4
         a leaves
         a fetch 50 -> 0x5
         a leaves
         a fetch 50 -> 1x5
         a accept=1
         write -> start=2 complete=0 available=2-9x4 available=10-19x3",
    );
}

#[test]
fn deleted_and_compacted_records_are_archived() {
    check(
        config(),
        "a fetch 30 -> 0-29x1
         a release=0-4 release=20-24
         delete 12
         a accept=5-14
         compact 20-49
         write -> start=15 complete=25 archived=20-24x1 archived=30-49x0
         a accept=15-19 accept=25-29
         delete 1000000
         write -> start=1000000 complete=0
         a fetch 1 -> 1000000-1000009x1",
    );
}

#[test]
fn a_record_is_archived_only_after_its_dead_letter() {
    check(
        ShareDelivery { dead_letter_topic: Some("dlq.t".into()), delivery_count_limit: 2, ..config() },
        "a fetch 10 -> 0-9x1
         a reject=0 release=1 gap=2 accept=3-9
         letters
         write -> start=0 complete=8 archiving=0x1 available=1x1 archived=2x1 acknowledged=3-9x1
         a strict 1 -> 1x2
         wait 1000
         delete 10
         write -> start=0 complete=8 archiving=1x2
         letters -> 0 1
         sent 0-1
         write -> start=10 complete=0",
    );
}

#[test]
fn the_back_off_doubles_and_holds_up_no_other_record() {
    check(
        ShareDelivery { retry_backoff_ms: 100, retry_backoff_max_ms: 300, ..config() },
        "a fetch 100 -> 0-99x1
         a release=0 accept=1-99
         write -> start=0 complete=99 available=0x1 acknowledged=1-99x1
         wait 99
         a strict 500 -> 100-197x1
         wait 1
         a strict 1 -> 0x2
         a release=0
         wait 199
         a strict 1
         wait 1
         a strict 1 -> 0x3
         a release=0
         wait 299
         a strict 1
         wait 1
         a strict 1 -> 0x4",
    );
}

#[test]
fn one_fetch_locks_a_bounded_part_of_a_huge_batch() {
    let mut partition = SharePartition::load(config(), Instant(0), Offset::ZERO, &[]);
    let limits = FetchLimits { records: u32::MAX, ..FetchLimits::default() };
    let mut acquisition = partition.begin_acquisition(Instant(0), &limits, true);
    partition.offer(&mut acquisition, span("0-999999"));
    assert_eq!(partition.acquire(acquisition, &"a".into())[0].records(), 100 + 16_384);
}

#[test]
fn beside_kafka_a_record_is_stored_as_available_until_its_dead_letter_is_committed() {
    check(
        ShareDelivery { dead_letter_topic: Some("dlq.t".into()), stores_archiving: false, ..config() },
        "a fetch 10 -> 0-9x1
         a reject=3
         write -> start=0 complete=0 available=3x1
         letters -> 3
         b strict 1 -> 10x1
         sent 3
         write -> start=0 complete=1 archived=3x1",
    );
}
