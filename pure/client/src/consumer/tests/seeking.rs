//! Tests how seeks, resets and a second assignment move the position.

use super::*;

fn assigned(options: ConsumerOptions, log: std::ops::Range<i64>, from: Option<i64>) -> Fake {
    let mut fake = Fake::new(options);
    fake.log = log;
    fake.engine.assign(fake.now(), [(partition_a0(), from.map(Offset))]);
    fake.pass(100);
    fake
}

fn seek(fake: &mut Fake, offset: i64) {
    assert!(fake.engine.seek(fake.now(), &partition_a0(), Ok(Offset(offset).into())));
}

#[test]
fn a_seek_into_the_last_poll_or_the_buffer_needs_no_fetch() {
    for batch_records in [1, 5] {
        let mut fake = Fake::new(ConsumerOptions { poll_records_max: 25, ..Default::default() });
        (fake.log, fake.batch_records) = (0..40, batch_records);
        fake.engine.assign(fake.now(), [(partition_a0(), Some(Offset(0)))]);
        fake.pass(100);
        assert_eq!(fake.poll().len(), 25);
        for to in [3, 4, 28, 29, 37, 39, 40] {
            seek(&mut fake, to);
            assert_eq!(fake.engine.position(&partition_a0()), Some(Offset(to)));
            assert_eq!(fake.poll(), Vec::from_iter((to..40).take(25)));
        }
        // The empty poll has freed the earlier records.
        seek(&mut fake, 39);
        assert_eq!((fake.poll(), fake.consume(1000)), (vec![], vec![39]));
    }
}

#[test]
fn a_seek_over_an_abort_marker_hides_no_committed_record() {
    let abort = EndTransaction { commit: false, coordinator_epoch: 0 }.batch(of_producer(1, 1), Timestamp(1));
    let bytes = [batch(of_producer(0, 1), &["a"]), abort, batch(of_producer(2, 1), &["b"])].concat();
    let aborted = Some(vec![(Offset(0), ProducerId(1))]);
    let mut buffer = Buffer::new(bytes.into(), Offset(0), aborted, true, ENDS).expect("it has batches");
    for from in [2, 0] {
        assert_eq!(buffer.skip_to(Offset(from)), Ok(false));
        let mut records = Vec::new();
        assert_eq!(buffer.read(&mut Offset(from).into(), 10, &mut records), Ok(true));
        assert_eq!(Vec::from_iter(records.iter().map(|record| record.offset)), [Offset(2)]);
        assert_eq!(buffer.restart(), Some(Offset(0)));
    }
}

#[test]
fn a_seek_past_a_buffered_corrupt_batch_reports_no_error() {
    let mut fake = Fake::new(ConsumerOptions::default());
    (fake.log, fake.is_corrupt) = (0..5, true);
    fake.engine.assign(fake.now(), [(partition_a0(), Some(Offset(0)))]);
    fake.pass(100);
    fake.is_corrupt = false;
    seek(&mut fake, 3);
    assert_eq!((fake.consume(1000), fake.events()), (vec![3, 4], vec![]));
}

#[test]
fn by_default_only_a_position_below_the_log_start_resumes_at_the_first_record() {
    let default = ConsumerOptions::default().reset;
    for (reset, from, expected) in
        [(default, Some(2), 3), (default, Some(12), 9), (default, None, 9), (AutoOffsetReset::Latest, Some(2), 9)]
    {
        let fake = assigned(ConsumerOptions { reset, ..Default::default() }, 3..9, from);
        assert_eq!(fake.engine.position(&partition_a0()), Some(Offset(expected)), "{reset:?} {from:?}");
    }
}

#[test]
fn a_second_assignment_continues_the_partitions_that_it_keeps() {
    for options in [ConsumerOptions::default(), member(Assignor::Range)] {
        let mut fake = assigned(ConsumerOptions { poll_records_max: 2, ..options }, 0..9, Some(0));
        assert_eq!(fake.poll(), [0, 1]);
        fake.engine.pause(fake.now(), &partition_a0(), true);
        fake.engine.assign(fake.now(), [(partition_a0(), None)]);
        assert_eq!(fake.consume(1000), []);
        fake.engine.pause(fake.now(), &partition_a0(), false);
        assert_eq!(fake.poll(), [2, 3]);
        fake.engine.assign(fake.now(), [(partition_a0(), Some(Offset(7)))]);
        assert_eq!(fake.consume(1000), [7, 8]);
    }
}
