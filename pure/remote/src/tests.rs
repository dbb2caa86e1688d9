//! The formats of objects and keys. Buckets outlive releases, so a changed golden encoding needs a new format version.

use crate::cluster::Backup;
use crate::document::Decoded;
use crate::index::ChunkLocation;
use crate::manifest::decode_page;
use crate::{Extent, Index, Manifest, ObjectId, PartitionKeys, Term, keys, trailer};
use bytes::Bytes;
use expect_test::expect;
use log::{AbortedRange, ChunkSummary};
use std::fmt::Debug;
use types::{LeaderEpoch, Offset, PartitionIndex, ProducerId, Rng, Timestamp, TopicId, TopicPartition};

const SEEDS: u64 = 20;

/// Of any magnitude, up to `bits` bits.
fn number<T: TryFrom<u64, Error: Debug>>(rng: &mut Rng, bits: u64) -> T {
    let bound = 2 << rng.below(bits);
    rng.below(bound).try_into().unwrap()
}

fn noise(rng: &mut Rng) -> Bytes {
    (0..rng.below(12)).map(|_| number::<u8>(rng, 8)).collect()
}

fn any_id(rng: &mut Rng) -> ObjectId {
    let leader_epoch = LeaderEpoch(number(rng, 31));
    let term = Term { leader_epoch, generation: number(rng, 32), metadata_offset: number(rng, 63) };
    ObjectId { term, number: number(rng, 63) }
}

fn any_manifest(rng: &mut Rng) -> Manifest {
    let start = Offset(number(rng, 60));
    let (high_watermark, uploaded_at) = (Offset(number(rng, 63)), Timestamp(number(rng, 63)));
    let mut manifest =
        Manifest { topic: "a.b_c-0".into(), start, end: start, high_watermark, uploaded_at, ..Manifest::default() };
    for epoch in (0..).take(1 + number::<usize>(rng, 2)) {
        let (base, bytes, max_timestamp) = (manifest.end, number(rng, 32), Timestamp(number(rng, 63)));
        let (end, parts) = (base.plus(1 + number::<i64>(rng, 31)), 1 + number::<u32>(rng, 16));
        manifest
            .push(Extent { id: any_id(rng), base, end, bytes, max_timestamp, parts }, &[(LeaderEpoch(epoch), base)]);
    }
    let [ms, bytes] = [(); 2].map(|()| rng.one_in(2).then(|| number(rng, 63)));
    let cleanup = log::Cleanup { delete: rng.one_in(2), compact: rng.one_in(2) };
    let retention = rng.one_in(2).then_some(crate::Retention { ms, bytes, cleanup });
    for extent in manifest.extents.clone() {
        manifest.retired.extend(rng.one_in(3).then(|| crate::Retired {
            at: Timestamp(number(rng, 63)),
            manifest: extent.id,
            extent,
        }));
        manifest.arrivals.raise(&[(extent.base, extent.max_timestamp)], extent.base..extent.end);
        manifest.note_purge(extent.max_timestamp, extent.base);
        manifest.note_deletion(extent.max_timestamp, extent.end);
        manifest.skipped.extend(rng.one_in(5).then_some(extent.base..extent.end));
        manifest.kept.extend(rng.one_in(5).then_some(ObjectId::default()..=extent.id));
    }
    Manifest {
        cleaned_offset: Offset(number(rng, 63)),
        cleaned_history: Vec::from_iter(manifest.extents.iter().map(|it| (it.id, it.end))),
        copied: manifest.extents.first().map(|it| crate::Uploaded { manifest: it.id, start: it.base, end: it.end }),
        fingerprint: rng.one_in(2).then(|| number(rng, 32)),
        retention,
        retention_history: Vec::from_iter(retention.map(|it| (ObjectId::default(), it))),
        is_compacted: rng.one_in(2),
        origin: rng.one_in(2).then(|| any_id(rng)),
        ..manifest
    }
}

fn any_inventory(rng: &mut Rng) -> crate::Inventory {
    let extents = any_manifest(rng).extents;
    let entry = |it: &Extent| {
        let partition = types::TopicPartition {
            topic: types::TopicId::random(rng),
            partition: types::PartitionIndex(number(rng, 31)),
        };
        (partition, crate::Uploaded { manifest: it.id, start: it.base, end: it.end })
    };
    let partitions: std::collections::BTreeMap<_, _> = extents.iter().map(entry).collect();
    crate::Inventory {
        backlogs: partitions
            .iter()
            .map(|(partition, it)| {
                (*partition, crate::Backlog { high_watermark: it.end, has_open_transaction: rng.one_in(2) })
            })
            .collect(),
        pending: partitions.keys().copied().step_by(2).collect(),
        partitions,
        complete_at: rng.one_in(2).then(|| Timestamp(number(rng, 63))),
        excluded: rng.one_in(2).then(|| types::TopicId::random(rng)).into_iter().collect(),
    }
}

fn any_index(rng: &mut Rng) -> Index {
    let (mut index, mut end) = (
        Index {
            producers: noise(rng),
            newest_marker: rng.one_in(2).then(|| Timestamp(number(rng, 63))),
            ..Index::default()
        },
        Offset::ZERO,
    );
    for _ in 0..rng.below(4) {
        end = end.plus(1 + number::<i64>(rng, 60));
        let max_timestamp = Timestamp(number::<i64>(rng, 63) - 1);
        let summary = ChunkSummary { end, bytes: number(rng, 32), max_timestamp, crc: number(rng, 32) };
        index.chunks.push(ChunkLocation { part: number(rng, 16), position: number(rng, 32), summary });
        let (producer_id, first_offset) = (ProducerId(number(rng, 63)), Offset(number(rng, 63)));
        index.aborted.push(AbortedRange { producer_id, first_offset, last_offset: Offset(i64::MAX) });
    }
    index
}

/// A document with a valid checksum.
fn sealed(kind: &str, version: u32, body: &str) -> Vec<u8> {
    format!("vltava-{kind} {version} {:08x}\n{body}", record::crc32c(body.as_bytes())).into_bytes()
}

fn text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).unwrap()
}

/// Checks the properties that every kind of document has.
fn check<T: Debug + PartialEq>(kind: &str, value: &T, bytes: &[u8], decode: &dyn Fn(&[u8]) -> Decoded<T>) {
    let document = text(bytes);
    assert_eq!(decode(bytes).as_ref(), Ok(value), "{document}");
    for at in 0..bytes.len() {
        assert!(decode(&bytes[..at]).is_err(), "truncated to {at} bytes: {document}");
        for bit in 0..8 {
            let mut flipped = bytes.to_vec();
            flipped[at] ^= 1 << bit;
            assert!(decode(&flipped).is_err(), "bit {bit} of byte {at}: {document}");
        }
    }
    let body = document.split_once('\n').unwrap().1;
    let newer = "it has format version 2, and this release reads only 1";
    assert_eq!(decode(&sealed(kind, 2, body)), Err(newer.to_owned()));
    assert_eq!(decode(&sealed("other", 1, body)), Err(format!("it is not a {kind}")));
    let extended = format!("unknown entry\n{}", body.replace('\n', " extra\n"));
    assert_eq!(decode(&sealed(kind, 1, &extended)).as_ref(), Ok(value), "{extended}");
}

#[test]
fn manifests_and_pages_round_trip_and_detect_damage() {
    for seed in 0..SEEDS {
        let rng = &mut Rng::new(seed);
        let mut manifest = any_manifest(rng);
        check("manifest", &manifest, &manifest.encode(), &Manifest::decode);
        let paged = number::<usize>(rng, 2).min(manifest.extents.len() - 1)..manifest.extents.len();
        let segments = manifest.extents[paged.clone()].to_vec();
        let (page, bytes) = manifest.make_page(paged, any_id(rng));
        check("page", &segments, &bytes, &|bytes| decode_page(bytes, &page));
        assert!(decode_page(&bytes, &Extent { end: page.end.next(), ..page }).is_err());
        manifest.trim(if rng.one_in(2) { page.base } else { page.end });
        check("manifest", &manifest, &manifest.encode(), &Manifest::decode);
    }
}

#[test]
fn indexes_and_backups_round_trip_and_detect_damage() {
    for seed in 0..SEEDS {
        let rng = &mut Rng::new(seed);
        let index = any_index(rng);
        check("index", &index, &index.encode(), &Index::decode);
        let records = (0..rng.below(4)).map(|_| noise(rng)).collect();
        let backup = Backup {
            offset: number(rng, 63),
            created_at: Timestamp(number(rng, 63)),
            records,
            inventory: any_inventory(rng),
        };
        check("metadata", &backup, &backup.encode(), &Backup::decode);
    }
}

#[test]
fn trailers_round_trip_and_are_not_confused_with_records() {
    let batch = |value: &[u8]| {
        let mut builder = record::Builder::new(Default::default());
        builder.append(Timestamp(1), None, Some(value), &[]);
        builder.finish()
    };
    for seed in 0..SEEDS {
        let rng = &mut Rng::new(seed);
        let (index, records) = (any_index(rng), batch(&noise(rng)));
        let segment = Extent { bytes: records.len() as u64, parts: 1, ..any_manifest(rng).extents[0] };
        let bytes = trailer::encode(&segment, &index).unwrap();
        check("index", &index, &bytes, &Index::decode);
        let mut object = [&records[..], &bytes[..]].concat();
        assert!(trailer::fits(&segment, object.len() as u64));
        assert_eq!(trailer::find(&object).as_ref(), Ok(&index));
        assert!((0..object.len()).all(|length| trailer::find(&object[..length]).is_err()));
        object[number::<usize>(rng, 5)] ^= 1;
        assert_eq!(trailer::find(&object).as_ref(), Ok(&index));
        // One byte follows the value, which therefore begins where a trailer would.
        assert_eq!(trailer::find(&batch(&bytes[..bytes.len() - 1])), Err("it has no index".to_owned()));
        assert_eq!(trailer::encode(&segment, &Index { producers: vec![0; 800_000].into(), ..index }), None);
    }
}

#[test]
fn a_full_history_errs_towards_keeping_records() {
    let mut manifest = Manifest::default();
    for number in 1..=100u8 {
        let id = ObjectId { number: number.into(), ..ObjectId::default() };
        manifest.note_purge(Timestamp(number.into()), Offset(number.into()));
        manifest.note_cleaned(id, Offset(1000 - i64::from(number)));
        let cleanup = log::Cleanup { delete: true, compact: false };
        manifest.retention = Some(crate::Retention { ms: Some(number.into()), bytes: None, cleanup });
        manifest.note_retention(id);
    }
    let Manifest { purges, cleaned_history, retention_history, .. } = manifest;
    assert_eq!([purges.len(), cleaned_history.len(), retention_history.len()], [64; 3]);
    assert_eq!((purges[0].1, purges[63].0), (Offset(1), Timestamp(100)));
    assert_eq!((cleaned_history[0].1, retention_history[0].0.number), (Offset(999), 37));
}

#[test]
fn golden_encodings() {
    let id =
        |number| ObjectId { term: Term { leader_epoch: LeaderEpoch(3), generation: 1, metadata_offset: 77 }, number };
    let (high_watermark, uploaded_at) = (Offset(35), Timestamp(1_700_000_000_000));
    let mut manifest =
        Manifest { topic: "rivers".into(), start: Offset(4), high_watermark, uploaded_at, ..Manifest::default() };
    for (number, base) in [(1, Offset(0)), (2, Offset(10)), (3, Offset(20))] {
        let max_timestamp = Timestamp(1000 + base.0);
        let segment = Extent { id: id(number), base, end: base.plus(10), bytes: 500, max_timestamp, parts: 2 };
        manifest.push(segment, &[(LeaderEpoch(3), base)]);
    }
    let (page, page_bytes) = manifest.make_page(0..2, id(4));
    let summary = ChunkSummary { end: Offset(30), bytes: 500, max_timestamp: Timestamp(1020), crc: 12345 };
    let index = Index {
        newest_marker: None,
        chunks: vec![ChunkLocation { part: 1, position: 64, summary }],
        aborted: vec![AbortedRange { producer_id: ProducerId(7), first_offset: Offset(21), last_offset: Offset(40) }],
        producers: "snapshot".into(),
    };
    let backup =
        Backup { offset: 77, created_at: uploaded_at, records: vec!["one".into(), "two".into()], ..Backup::default() };
    expect![[r#"
        vltava-manifest 1 6369cce5
        topic rivers
        offsets 4 30 35
        uploaded 1700000000000
        epoch 3 0
        page 3_1_77_4 0 20 1000 1010
        segment 3_1_77_3 20 30 500 1020 2
        vltava-page 1 600e1978
        segment 3_1_77_1 0 10 500 1000 2
        segment 3_1_77_2 10 20 500 1010 2
        vltava-index 1 ae9b3315
        chunk 1 64 500 30 1020 12345
        aborted 7 21 40
        producers c25hcHNob3Q=
        vltava-metadata 1 b84e633f
        taken 77 1700000000000
        record b25l
        record dHdv
    "#]]
    .assert_eq(text(&[manifest.encode(), page_bytes, index.encode(), backup.encode()].concat()));

    let keys = PartitionKeys::new("a/b c", TopicPartition { topic: TopicId::ZERO, partition: PartitionIndex(5) });
    let named = [keys.claim(id(0).term), keys.manifest(id(5)), keys.document(&page)];
    expect![[r#"
        a=2fb=20c/topics/AAAAAAAAAAAAAAAAAAAAAA/5/manifests/3_1_77_0.claim
        a=2fb=20c/topics/AAAAAAAAAAAAAAAAAAAAAA/5/manifests/3_1_77_5.manifest
        a=2fb=20c/topics/AAAAAAAAAAAAAAAAAAAAAA/5/segments/00000000000000000000-3_1_77_4.page
        a=2fb=20c/topics/AAAAAAAAAAAAAAAAAAAAAA/5/segments/00000000000000000020-3_1_77_3.0.log
        a=2fb=20c/topics/AAAAAAAAAAAAAAAAAAAAAA/5/segments/00000000000000000020-3_1_77_3.1.log
        a=2fb=20c/topics/AAAAAAAAAAAAAAAAAAAAAA/5/segments/00000000000000000020-3_1_77_3.index"#]]
    .assert_eq(&[&named[..], &keys.all(&manifest.extents[1])].concat().join("\n"));
}

#[test]
fn inconsistent_documents_are_rejected_despite_their_checksum() {
    let manifest = |body| Manifest::decode(&sealed("manifest", 1, body)).unwrap_err();
    let errors = [
        manifest("offsets 0 9 9\nsegment 0_0_0_1 0 4 1 1 1\nsegment 0_0_0_2 5 9 1 1 1\n"),
        manifest("offsets 0 0 0\nsegment 0_0_0_1 0 0 1 1 1\n"),
        manifest("offsets 0 4 4\nsegment 0_0_0_1 0 4 1 1 0\n"),
        manifest("offsets 0 4 4\nsegment 0_0_0_1 0 4 1 1 65537\n"),
        manifest("offsets 0 4 4\nsegment 0_0_0_1 1 4 1 1 1\n"),
        manifest("offsets 0 4 4\n"),
        manifest("offsets 0 0 -1\n"),
        manifest("offsets 0 0\n"),
        Index::decode(&sealed("index", 1, "chunk 0 0 1 5 0 0\nchunk 0 1 1 5 0 0\n")).unwrap_err(),
        Backup::decode(&sealed("metadata", 1, "record *\n")).unwrap_err(),
    ];
    expect![[r#"
        line 4: the offsets are not contiguous
        line 3: the offsets are not contiguous
        line 3: the number of parts is invalid
        line 3: the number of parts is invalid
        its extents do not cover its offsets
        its extents do not cover its offsets
        an offset is negative
        line 2: a field is missing or invalid
        line 3: the offsets do not ascend
        line 2: a field is not Base64"#]]
    .assert_eq(&errors.join("\n"));
}

#[test]
fn keys_round_trip() {
    for seed in 0..1000 {
        let rng = &mut Rng::new(seed);
        let cluster_id = String::from_utf8_lossy(&noise(rng)).into_owned();
        let escaped = keys::escape(&cluster_id);
        assert!(escaped.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_=".contains(&byte)), "{escaped}");
        assert_eq!(keys::unescape(&escaped).as_ref(), Some(&cluster_id));
        let partition = TopicPartition { topic: TopicId::random(rng), partition: PartitionIndex(number(rng, 31)) };
        let (named, segment) = (PartitionKeys::new(&cluster_id, partition), any_manifest(rng).extents[0]);
        let id = segment.id;
        assert_eq!(keys::parse(&named.manifest(id)), Some((id, "manifest")));
        assert_eq!(keys::parse(&named.claim(id.term)), Some((ObjectId { number: 0, ..id }, "claim")));
        assert_eq!(keys::parse(&named.document(&segment)), Some((id, "index")));
        assert_eq!(keys::parse(&named.part(&segment, 7)), Some((id, "7.log")));
    }
}

#[test]
fn a_later_claim_outranks_the_terms_that_it_cannot_see() {
    let epoch = LeaderEpoch(4);
    for first_offset in [20, 9_000_000_020] {
        let claim = |newest, later: u64| Term::after(newest, epoch, first_offset + later);
        let away = (0..3).fold(None, claim);
        assert!(away < claim(away, 0) && away < claim(None, 3), "{away:?}");
    }
}

/// A sweep deletes only keys that parse.
#[test]
fn foreign_keys_do_not_parse() {
    let names = "notes.txt 1_2_3_4 1_2_3.log 1_2_3_4_5.log 01_2_3_4.log +1_2_3_4.log 1__3_4.log 2147483648_0_0_0.log \
                 0_4294967296_0_0.log 1_2_3_4.log/other .log";
    for name in names.split(' ') {
        assert_eq!(keys::parse(&format!("c/topics/t/0/segments/{name}")), None, "{name}");
    }
    for name in ["=", "=4", "=zz", "=ff", "=4\u{e9}"] {
        assert_eq!(keys::unescape(name), None, "{name}");
    }
}
