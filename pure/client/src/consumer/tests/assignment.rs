//! Tests what carries over when the subscription, the assignment or the way of reading changes.

use super::*;

#[test]
fn a_partition_can_be_paused_before_its_committed_offset_arrives() {
    for seeks in [false, true] {
        let mut fake = Fake::subscribed(member(Assignor::Range));
        (fake.committed, fake.error) = (3, Some((ApiKey::OffsetFetch, ErrorCode::UNSTABLE_OFFSET_COMMIT)));
        assert!(!fake.engine.pause(fake.now(), &partition_a0(), true));
        fake.consume(500);
        assert!(fake.engine.pause(fake.now(), &partition_a0(), true));
        assert_eq!((fake.engine.owned(), fake.engine.paused()), ([partition_a0()].into(), [partition_a0()].into()));
        assert!(!seeks || fake.engine.seek(fake.now(), &partition_a0(), Ok(Offset(3).into())));
        fake.error = None;
        assert_eq!(fake.consume(3000), []);
        fake.engine.pause(fake.now(), &partition_a0(), false);
        assert_eq!(fake.consume(1000), [3, 4]);
    }
}
