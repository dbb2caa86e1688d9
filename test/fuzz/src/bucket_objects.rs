//! The documents and keys in a bucket. Damage is detected, and a damaged document with a valid checksum crashes no reader.

use crate::{ALLOCATED_BYTES_FREE, ALLOCATED_BYTES_PER_BYTE, allocations, damage, pick};
use bytes::Bytes;
use remote::cluster::{self, Backup};
use remote::{Index, Manifest, MemoryBucket, PartitionKeys, View, offline};
use std::fmt::Debug;
use types::{PartitionIndex, Rng, TopicId, TopicPartition};

const MANIFEST: &str =
    "topic t\noffsets 1 30 35\nuploaded 9\nepoch 3 0\npage 3_0_7_4 0 20 8 9\nsegment 3_0_7_3 20 30 4 9 1\n";
const PAGE: &str = "segment 3_0_7_1 0 10 4 9 1\nsegment 3_0_7_2 10 20 4 9 1\n";
const INDEX: &str = "chunk 0 0 0 5 9 0\nchunk 0 0 0 10 9 0\naborted 7 2 12\nproducers AAECAw==\n";
const BACKUP: &str = "taken 7 9\nrecord AAECAw==\nrecord \n";
const TRAILER_BLOCK_BYTES: usize = 509;
const EXTREMES: [&str; 8] =
    ["", "0", "-1", "10", "4294967295", "9223372036854775807", "-9223372036854775808", "18446744073709551615"];

/// Returns how many of the four changed documents were still valid.
pub fn run(case: u64) -> usize {
    let rng = &mut Rng::new(case);
    let valid = [
        check(rng, "manifest", MANIFEST, Manifest::decode, Manifest::encode),
        check(rng, "index", INDEX, Index::decode, Index::encode),
        check(rng, "metadata", BACKUP, Backup::decode, Backup::encode),
        read_partition(rng),
    ];
    read_trailer(rng);
    valid.into_iter().filter(|is_valid| *is_valid).count()
}

fn check<T: Debug + PartialEq>(
    rng: &mut Rng,
    kind: &str,
    body: &str,
    decode: fn(&[u8]) -> Result<T, String>,
    encode: fn(&T) -> Bytes,
) -> bool {
    let mut bytes = with_header(kind, body.as_bytes()).to_vec();
    let intact = decode(&bytes).expect("the sample is valid");
    damage::damage(rng, &mut bytes, 0);
    assert!(decode(&bytes).ok().is_none_or(|decoded| decoded == intact), "a damaged {kind} was accepted");

    let bytes = with_header(kind, &changed(rng, body));
    let (decoded, allocated) = allocations::count(|| decode(&bytes));
    assert!(allocated <= ALLOCATED_BYTES_PER_BYTE * bytes.len() + ALLOCATED_BYTES_FREE, "{allocated} bytes allocated");
    decoded.inspect(|decoded| assert!(decode(&encode(decoded)).is_ok(), "{decoded:?} is not decoded again")).is_ok()
}

/// Reads a partition as a restore does, with one changed document and a stray key.
fn read_partition(rng: &mut Rng) -> bool {
    let keys = PartitionKeys::new("c", TopicPartition { topic: TopicId::ZERO, partition: PartitionIndex(0) });
    let (bucket, manifests, segments) = (MemoryBucket::default(), keys.manifests(), keys.segments());
    let documents = [
        (format!("{manifests}/3_0_7_5.manifest"), "manifest", MANIFEST),
        (format!("{segments}/{:020}-3_0_7_4.page", 0), "page", PAGE),
        (format!("{segments}/{:020}-3_0_7_1.index", 0), "index", INDEX),
    ];
    for (key, kind, body) in &documents {
        bucket.objects().insert(key.clone(), with_header(kind, body.as_bytes()));
    }
    let (key, kind, body) = pick(rng, &documents);
    bucket.objects().insert(key.clone(), with_header(kind, &changed(rng, body)));
    let mut stray = format!("c=2f/{manifests}/3_0_7_0.claim").into_bytes();
    damage::damage(rng, &mut stray, 0);
    let stray = String::from_utf8_lossy(&stray);
    for key in [stray.to_string(), format!("{manifests}/{stray}"), format!("{segments}/{:020}-3_0_7_1.0.log", 0)] {
        bucket.objects().insert(key, Bytes::new());
    }
    assert_eq!(cluster::clusters(&bucket), Ok(Vec::new()));
    let Ok(view) = View::read(&bucket, &keys) else { return false };
    let damage = offline::audit(&bucket, &keys, &view.manifest).expect("the bucket is available");
    // The last segment has no objects.
    let is_complete = view.manifest.start >= view.manifest.end;
    assert!(is_complete || !damage.is_empty(), "{:?}", view.manifest);
    assert!(offline::read_committed(&bucket, &keys, &view.manifest, &mut |_, _| {}).is_err() || is_complete);
    true
}

/// Reads a data object with a changed trailer, with or without the manifest that gives its position.
fn read_trailer(rng: &mut Rng) {
    let keys = PartitionKeys::new("c", TopicPartition { topic: TopicId::ZERO, partition: PartitionIndex(0) });
    let (bucket, mut body) = (MemoryBucket::default(), changed(rng, "chunk 0 0 4 10 9 0\naborted 7 2 12\n"));
    let length = with_header("index", &body).len();
    body.extend(std::iter::repeat_n(b'\n', length.next_multiple_of(TRAILER_BLOCK_BYTES) - length));
    let mut object = [&b"data"[..], &with_header("index", &body)[..]].concat();
    if rng.one_in(3) {
        damage::damage(rng, &mut object, 0);
    }
    bucket.objects().insert(format!("{}/{:020}-3_0_7_1.0.log", keys.segments(), 0), object.into());
    if rng.one_in(2) {
        let manifest = with_header("manifest", b"offsets 0 10 10\nsegment 3_0_7_1 0 10 4 9 1\n");
        bucket.objects().insert(format!("{}/3_0_7_2.manifest", keys.manifests()), manifest);
    }
    let objects = offline::Objects { bucket: &bucket, keys: &keys, parallel: remote::Parallel::SERIAL };
    let mut plan = offline::Plan::read(objects, offline::Target::default()).expect("the bucket is available");
    plan.check(objects, offline::Depth::Records).expect("the bucket is available");
    assert!(!plan.damage().is_empty(), "the wrong checksum was accepted");
}

fn changed(rng: &mut Rng, body: &str) -> Vec<u8> {
    if rng.one_in(2) {
        let mut bytes = Vec::from(body);
        damage::damage(rng, &mut bytes, 0);
        return bytes;
    }
    let field = |field: &str| {
        let (value, separator) = field.split_at(field.len() - 1);
        format!("{}{separator}", if rng.one_in(12) { pick(rng, &EXTREMES) } else { value })
    };
    body.split_inclusive([' ', '\n']).map(field).collect::<String>().into_bytes()
}

fn with_header(kind: &str, body: &[u8]) -> Bytes {
    [format!("vltava-{kind} 1 {:08x}\n", record::crc32c(body)).as_bytes(), body].concat().into()
}

#[test]
fn changed_documents_are_rejected_or_read() {
    let valid: usize = (0..5_000).map(run).sum();
    assert!((2_000..18_000).contains(&valid), "{valid} of 20,000 documents were valid");
}
