//! The commit metadata of `Consumer::process`: no text panics, and damage never changes which records are skipped.

use crate::damage::damage;
use types::{LeaderEpoch, Offset, PartitionIndex, Rng, Uuid};
use vltava_client::commit_metadata::{Commit, Finished};

pub fn run(rng: &mut Rng) {
    let commit = Commit { topic: Uuid([1; 16]), partition: PartitionIndex(0), offset: Offset(length(rng)) };
    let (count, mut next) = (1 + rng.below(100), commit.offset);
    let mut range = |_| {
        let start = Offset(next.0 + length(rng));
        next = Offset(start.0 + length(rng));
        start..next
    };
    let finished = Finished { ranges: (0..count).map(&mut range).collect(), leader_epoch: LeaderEpoch(3) };
    let text = finished.encode(commit);
    assert_eq!(Finished::decode(&text, commit).as_ref(), Some(&finished));

    let mut bytes = text.as_bytes().to_vec();
    damage(rng, &mut bytes, 0);
    let damaged = String::from_utf8_lossy(&bytes);
    assert!(Finished::decode(&damaged, commit).is_none_or(|decoded| decoded == finished), "{damaged}");
}

fn length(rng: &mut Rng) -> i64 {
    let bits = rng.below(50);
    1 + rng.below(1 << bits).cast_signed()
}
