//! A broker's local copy of the metadata in ZooKeeper: whatever the damage, it decodes to a state that was written, or to nothing.

use crate::{ALLOCATED_BYTES_FREE, ALLOCATED_BYTES_PER_BYTE, allocations, damage};
use bytes::Bytes;
use types::{LeaderEpoch, Offset, Rng};
use zookeeper_log::{LocalCopy, Position};

pub fn run(case: u64) {
    let rng = &mut Rng::new(case);
    let (mut file, mut all, mut states) = (Vec::new(), Vec::new(), Vec::new());
    for frame in 0..3 {
        let records: Vec<Bytes> = (0..=rng.below(3)).map(|_| damage::noise(rng).into()).collect();
        let (path, checksum) = (format!("/log/{frame}"), rng.next_u64());
        let position = Position {
            end_offset: Offset(i64::try_from(all.len() + records.len()).expect("few")),
            epoch: LeaderEpoch(1),
            path,
            checksum,
        };
        all.extend(records.clone());
        states.push(LocalCopy { position: position.clone(), records: all.clone() });
        let copy = LocalCopy { position, records };
        file.extend(if frame == 0 { copy.encode() } else { copy.encode_continuation() });
    }
    assert_eq!(LocalCopy::decode(file.clone().into()).as_ref(), states.last());
    damage::damage(rng, &mut file, 0);
    let file = Bytes::from(file);
    let (decoded, allocated) = allocations::count(|| LocalCopy::decode(file.clone()));
    assert!(allocated <= ALLOCATED_BYTES_PER_BYTE * file.len() + ALLOCATED_BYTES_FREE, "{allocated} bytes allocated");
    assert!(decoded.is_none_or(|copy| states.contains(&copy)), "a damaged local copy was accepted");
}

#[test]
fn damage_is_detected() {
    (0..2_000).for_each(run);
}

#[test]
fn a_later_frame_does_not_pass_for_the_snapshot() {
    run(30_173_182_304_877_824);
}
