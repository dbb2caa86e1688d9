//! Records of consumer, share and streams groups and of share state: no log panics a coordinator that loads it.

use crate::consumer_groups::{self, NOW};
use bytes::Bytes;
use coordinator::{Machine, share_state};
use types::{LeaderEpoch, Rng};

const GROUP: &[u8] = b"\0\x01g";
const MEMBERS: [&[u8]; 3] = [b"", b"\0\x01m", b"\0\x01n"];
/// A topic id and a partition.
const SHARE_PARTITION: [u8; 20] = [0; 20];

pub fn run(rng: &mut Rng) {
    let group_key = |rng: &mut Rng| {
        let record_type = u8::try_from(3 + rng.below(21)).expect("at most 23");
        [&[0, record_type][..], GROUP, *crate::pick(rng, &MEMBERS)].concat()
    };
    load(consumer_groups::coordinator(rng), rng, group_key);
    let state_key = |rng: &mut Rng| [&[0, u8::from(rng.one_in(2))][..], GROUP, &SHARE_PARTITION].concat();
    load(share_state::Coordinator::new(share_state::Config::default()), rng, state_key);
}

fn load<M: Machine>(mut machine: M, rng: &mut Rng, key: impl Fn(&mut Rng) -> Vec<u8>) {
    for _ in 0..rng.below(24) {
        let (key, value) = (Bytes::from(key(rng)), (!rng.one_in(5)).then(|| value(rng)));
        // A record that is reported as corrupt is an acceptable result.
        let _ = machine.replay(None, &key, value.as_ref());
    }
    for record in machine.loaded(NOW, LeaderEpoch(0)).records {
        machine.replay(None, &record.key, record.value.as_ref()).expect("a written record can be replayed");
    }
}

/// Version 0 and mostly small bytes, which often decode as numbers and as short strings and arrays.
fn value(rng: &mut Rng) -> Bytes {
    let fields = (0..64).map(|_| *crate::pick(rng, &[0, 0, 1, 1, 1, 1, 2, 0xff]));
    [0, 0].into_iter().chain(fields).collect()
}
