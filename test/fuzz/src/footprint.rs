//! The estimate of a batch's decompression memory: no damage causes a panic, or an estimate beyond what a decoder accepts.

use record::{Builder, Codec, HEADER_BYTES, Template, decompression_bytes};
use types::{Rng, Timestamp};

pub fn run(rng: &mut Rng) {
    let codec = *crate::pick(rng, &[Codec::Zstd, Codec::Snappy]);
    let mut builder = Builder::new(Template { codec, level: 1, ..Template::default() });
    builder.append(Timestamp(0), None, Some(&[7; 300]), &[]);
    let mut batch = builder.finish().to_vec();
    assert!(decompression_bytes(&batch) >= 300);
    for byte in &mut batch[HEADER_BYTES..] {
        *byte ^= if rng.one_in(10) { rng.next_u64().to_be_bytes()[0] } else { 0 };
    }
    batch.truncate(batch.len() - *crate::pick(rng, &[0, 0, 1, 5, 20]));
    assert!(decompression_bytes(&batch) <= 128 << 20, "{batch:?}");
}
