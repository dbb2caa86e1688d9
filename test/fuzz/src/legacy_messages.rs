//! Message formats 0 and 1: no bytes cause a panic, and only a valid checksum makes a message.

use log::{Disk, DiskFile, DynDisk, MemoryDisk, Open, has_legacy_messages};
use record::Crc32;
use types::Rng;

pub fn run(rng: &mut Rng) {
    let (mut bytes, mut has_intact) = (Vec::new(), false);
    for _ in 0..rng.below(4) {
        let (body, mut crc) = ([vec![u8::from(rng.one_in(2)); 10], noise(rng)].concat(), Crc32::default());
        crc.update(&body);
        let is_intact = rng.one_in(3);
        has_intact |= is_intact;
        bytes.extend(rng.next_u64().to_be_bytes());
        bytes.extend(u32::try_from(body.len() + 4).expect("the body is small").to_be_bytes());
        bytes.extend((crc.finish() ^ u32::from(!is_intact)).to_be_bytes());
        bytes.extend(body);
    }
    bytes.extend(noise(rng));
    let file = DynDisk::new(&MemoryDisk::new(0)).open("segment", Open::Create).expect("the disk works");
    if !bytes.is_empty() {
        file.write_at(0, &[&bytes]).expect("the disk works");
    }
    assert_eq!(has_legacy_messages(&file, 0).expect("the disk works"), has_intact, "{bytes:?}");
}

/// Mostly zeros, so that some of it looks like a size and a magic byte.
fn noise(rng: &mut Rng) -> Vec<u8> {
    (0..rng.below(60)).map(|_| *crate::pick(rng, &[0, 0, 0, 0, 1, 14, 0xff])).collect()
}
