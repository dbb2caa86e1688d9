//! The quorum's progress reports, whose table is also stored in a file. Whatever decodes survives a round trip.

use crate::damage;
use broker::quorum::ProgressReport;
use types::Rng;

const ENTRY_BYTES: usize = 28;

pub fn run(rng: &mut Rng) {
    let mut bytes = [&[1; 1 + ENTRY_BYTES][..], &[0, 2], &[2; ENTRY_BYTES], &[3; ENTRY_BYTES]].concat();
    assert_eq!(ProgressReport::decode(&bytes).expect("it is valid").encode(), bytes);
    damage::damage(rng, &mut bytes, 0);
    if let Some(report) = ProgressReport::decode(&bytes) {
        assert_eq!(ProgressReport::decode(&report.encode()), Some(report));
    }
}
