//! Batches that a leader accepts, rejects and rewrites.

use bytes::Bytes;
use record::{
    Builder, Codec, EndTransaction, HEADER_BYTES, Header, Rejected, Rules, Template, TimestampType, crc_matches,
    crc32c, records, validate,
};
use types::{ErrorCode, LeaderEpoch, Offset, ProducerId, Sequence, Timestamp};

const NOW: Timestamp = Timestamp(1_000_000);

fn rules() -> Rules {
    Rules { client: true, now: NOW, max_message_bytes: 1 << 20, after_max_ms: 1000, ..Rules::default() }
}

fn batch_of(template: Template, timestamps: &[i64]) -> Vec<u8> {
    let mut builder = Builder::new(template);
    for (index, timestamp) in timestamps.iter().enumerate() {
        let key = (index != 1).then_some(&b"key"[..]);
        builder.append(Timestamp(*timestamp), key, Some(&b"a value, a value, a value"[..]), &[(b"h", None)]);
    }
    builder.finish().to_vec()
}

/// Three records, of which the second has no key.
fn batch() -> Vec<u8> {
    batch_of(Template::default(), &[999_000, 1_000_000, 999_500])
}

fn compressed(codec: Codec) -> Vec<u8> {
    let template = Template { codec, level: codec.default_level(), ..Template::default() };
    batch_of(template, &[999_000, 1_000_000, 999_500])
}

fn update_crc(batch: &mut [u8]) {
    let crc = crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
}

fn rejection(batch: &[u8], rules: &Rules) -> Rejected {
    validate(Bytes::copy_from_slice(batch), rules).expect_err("must be refused")
}

/// The error code for a batch that is modified at one position, with its checksum recomputed.
fn changed(at: usize, bytes: &[u8]) -> ErrorCode {
    let mut batch = batch();
    batch[at..at + bytes.len()].copy_from_slice(bytes);
    update_crc(&mut batch);
    rejection(&batch, &rules()).code
}

#[test]
fn accepts_a_valid_batch_unchanged() {
    for codec in Codec::ALL {
        let bytes = Bytes::from(compressed(codec));
        let mut batches = validate(bytes.clone(), &rules()).unwrap();
        assert_eq!(batches.len(), 1);
        let batch = &mut batches[0];
        assert_eq!(&batch.head[..], &bytes[..HEADER_BYTES]);
        assert_eq!(batch.body.as_ptr(), bytes[HEADER_BYTES..].as_ptr(), "the records are not copied");
        batch.place(Offset(70), LeaderEpoch(9));
        let written = [&batch.head[..], &batch.body].concat();
        assert_eq!((written.len(), crc_matches(&written)), (batch.size_bytes(), true));
        assert_eq!(Header::parse(&written), Ok(batch.header));
        assert_eq!(batch.header.last_offset(), Offset(72));
    }
}

#[test]
fn limits_the_size_of_each_compressed_record() {
    // The larger records span several chunks of decompressed data.
    for (codec, value_bytes) in Codec::ALL.into_iter().flat_map(|codec| [(codec, 20), (codec, 500_000)]) {
        let mut builder = Builder::new(Template { codec, level: codec.default_level(), ..Template::default() });
        builder.append(NOW, None, Some(b"small"), &[]);
        builder.append(NOW, None, Some(&vec![0; value_bytes]), &[]);
        let batch = builder.finish();
        // Five fields of one byte, and the value with its length.
        let record_bytes = 5 + if value_bytes == 20 { 1 } else { 3 } + value_bytes;
        let error = |limit| {
            let rules = Rules { max_decompressed_bytes: Some(limit), ..rules() };
            validate(batch.clone(), &rules).err().map(|rejected| rejected.code)
        };
        assert_eq!(error(record_bytes), None, "{codec}");
        assert_eq!(error(record_bytes - 1), (codec != Codec::None).then_some(ErrorCode::INVALID_RECORD), "{codec}");
    }
}

#[test]
fn rejects_what_kafka_rejects() {
    let invalid = ErrorCode::INVALID_RECORD;
    assert_eq!(changed(16, &[1]), invalid, "the old format");
    assert_eq!(changed(16, &[3]), ErrorCode::CORRUPT_MESSAGE, "an unknown format");
    assert_eq!(changed(8, &[0xff; 4]), ErrorCode::CORRUPT_MESSAGE, "a negative length");
    assert_eq!(changed(0, &[0, 0, 0, 0, 0, 0, 0, 1]), invalid, "a base offset");
    assert_eq!(changed(21, &[0, 1 << 5]), invalid, "a control batch");
    assert_eq!(changed(21, &[0, 7]), ErrorCode::UNSUPPORTED_COMPRESSION_TYPE, "an unknown codec");
    assert_eq!(changed(23, &[0, 0, 0, 3]), invalid, "offsets and count differ");
    assert_eq!(changed(23, &[0, 0, 0, 1, 0]), invalid, "offsets and count differ");
    assert_eq!(changed(57, &[0, 0, 0, 0]), invalid, "no records");
    assert_eq!(changed(57, &[0xff; 4]), invalid, "a negative count");
    assert_eq!(changed(43, &[0; 8]), invalid, "a producer without a sequence");
    assert_eq!(changed(HEADER_BYTES, &[2]), invalid, "a record too short");
    assert_eq!(changed(HEADER_BYTES, &[0xfe, 0xff, 0xff, 0xff]), invalid, "a record too long");
    assert_eq!(changed(HEADER_BYTES + 3, &[2]), invalid, "an offset delta out of order");

    assert_eq!(rejection(&[], &rules()).code, invalid);
    let batch = batch();
    assert_eq!(rejection(&batch[..batch.len() - 1], &rules()).code, invalid, "cut off");
    assert_eq!(rejection(&batch[..30], &rules()).code, invalid, "cut off in the header");
    assert_eq!(rejection(&[batch.clone(), batch.clone()].concat(), &rules()).code, invalid, "two batches");
    let mut flipped = batch.clone();
    flipped[HEADER_BYTES + 10] ^= 1;
    assert_eq!(rejection(&flipped, &rules()).code, ErrorCode::CORRUPT_MESSAGE, "a wrong checksum");
    let small = Rules { max_message_bytes: batch.len() - 1, ..rules() };
    assert_eq!(rejection(&batch, &small).code, ErrorCode::MESSAGE_TOO_LARGE);
    let mut placed = batch.clone();
    placed[..8].copy_from_slice(&7_i64.to_be_bytes());
    assert_eq!(rejection(&placed, &small).code, invalid, "the position is checked before the size");
    assert!(validate(batch.into(), &Rules { max_message_bytes: small.max_message_bytes + 1, ..small }).is_ok());
}

#[test]
fn fewer_or_more_records_than_the_count_are_refused() {
    for codec in Codec::ALL {
        for count in [2_u8, 4] {
            let mut batch = compressed(codec);
            batch[60] = count;
            batch[26] = count - 1;
            update_crc(&mut batch);
            let rejected = rejection(&batch, &rules());
            assert_eq!(
                (rejected.code, rejected.record_errors.len()),
                (ErrorCode::INVALID_RECORD, 0),
                "{codec} {count}"
            );
        }
    }
}

#[test]
fn the_broker_may_write_what_producers_may_not() {
    let template = Template { producer_id: ProducerId(8), ..Template::default() };
    let marker = EndTransaction { commit: true, coordinator_epoch: 3 }.batch(template, NOW);
    assert_eq!(rejection(&marker, &rules()).code, ErrorCode::INVALID_RECORD);
    let two = Bytes::from([&marker[..], &batch()].concat());
    let own = Rules { client: false, target_codec: Some((Codec::Lz4, 1)), ..rules() };
    let batches = validate(two, &own).unwrap();
    let codecs: Vec<_> = batches.iter().map(|batch| batch.header.attributes.codec().unwrap()).collect();
    assert_eq!(codecs, [Codec::None, Codec::Lz4], "control batches are never compressed");
    assert_eq!(batches[0].header.base_sequence, Sequence::NONE);
    let mut reader = records(&marker, 0).unwrap();
    let record = reader.next_record().unwrap().unwrap();
    assert_eq!(EndTransaction::of(&record), Some(EndTransaction { commit: true, coordinator_epoch: 3 }));
    assert_eq!((record.key.unwrap(), record.value.unwrap()), (&[0, 0, 0, 1][..], &[0, 0, 0, 0, 0, 3][..]));
}

#[test]
fn timestamps_out_of_range_are_named() {
    for codec in Codec::ALL {
        let template = Template { codec, level: codec.default_level(), ..Template::default() };
        let late = batch_of(template, &[1_000_000, 1_001_001, 1_001_000, 2_000_000]);
        let rejected = rejection(&late, &rules());
        assert_eq!(rejected.code, ErrorCode::INVALID_TIMESTAMP, "{codec}");
        assert_eq!(rejected.record_errors.iter().map(|one| one.0).collect::<Vec<_>>(), [1, 3]);
        assert!(rejected.message.contains("message.timestamp.after.max.ms"), "{}", rejected.message);
        let early = batch_of(template, &[500, -1, 999_999]);
        let rules = Rules { before_max_ms: 1000, ..rules() };
        assert_eq!(rejection(&early, &rules).record_errors.len(), 1, "a record without a timestamp is fine");
        let untimed = batch_of(template, &[-1, -1]);
        assert!(validate(untimed.into(), &rules).is_ok());
        let log_append_time = Rules { timestamp_type: TimestampType::LogAppendTime, ..rules };
        assert!(validate(late.into(), &log_append_time).is_ok());
    }
}

#[test]
fn a_compacted_topic_needs_keys() {
    for codec in Codec::ALL {
        let rejected = rejection(&compressed(codec), &Rules { compacted: true, ..rules() });
        assert_eq!(rejected.code, ErrorCode::INVALID_RECORD);
        assert_eq!(rejected.record_errors.len(), 1);
        assert_eq!(rejected.record_errors[0].0, 1, "{codec}");
    }
    // One invalid timestamp makes the error INVALID_TIMESTAMP.
    let both = batch_of(Template::default(), &[1_000_000, 1_000_000, 2_000_000]);
    let rejected = rejection(&both, &Rules { compacted: true, ..rules() });
    assert_eq!((rejected.code, rejected.record_errors.len()), (ErrorCode::INVALID_TIMESTAMP, 2));
}

#[test]
fn append_time_and_max_timestamp_are_patched_without_a_copy() {
    for codec in Codec::ALL {
        let bytes = Bytes::from(compressed(codec));
        let own = Rules { timestamp_type: TimestampType::LogAppendTime, ..rules() };
        let batch = validate(bytes.clone(), &own).unwrap().remove(0);
        assert_eq!(batch.body.as_ptr(), bytes[HEADER_BYTES..].as_ptr());
        let written = [&batch.head[..], &batch.body].concat();
        assert!(crc_matches(&written));
        let mut reader = records(&written, 1 << 20).unwrap();
        while let Some(record) = reader.next_record().unwrap() {
            assert_eq!(record.timestamp, NOW);
        }
    }
}

#[test]
fn the_max_timestamp_is_recomputed_from_the_records() {
    for codec in Codec::ALL {
        for claimed in [-1, 0, 5, i64::MAX] {
            let mut wrong = compressed(codec);
            wrong[35..43].copy_from_slice(&claimed.to_be_bytes());
            update_crc(&mut wrong);
            let fixed = validate(wrong.into(), &rules()).unwrap().remove(0);
            assert_eq!(fixed.header.max_timestamp, NOW, "{codec}");
            assert!(crc_matches(&[&fixed.head[..], &fixed.body].concat()));
        }
    }
}

#[test]
fn a_producer_cannot_choose_the_timestamp_type() {
    let mut flagged = batch();
    flagged[22] |= 1 << 3;
    update_crc(&mut flagged);
    let taken = validate(flagged.clone().into(), &rules()).unwrap().remove(0);
    assert_eq!(taken.header.attributes.timestamp_type(), TimestampType::CreateTime);
    assert_eq!(taken.header.max_timestamp, NOW);
    let log_append_time = Rules { timestamp_type: TimestampType::LogAppendTime, ..rules() };
    assert_eq!(rejection(&flagged, &log_append_time).code, ErrorCode::INVALID_TIMESTAMP);
    // With the flag set, every record has the header's timestamp.
    flagged[35..43].copy_from_slice(&(NOW.0 - 5).to_be_bytes());
    update_crc(&mut flagged);
    assert_eq!(validate(flagged.clone().into(), &rules()).unwrap()[0].header.max_timestamp, Timestamp(NOW.0 - 5));
    flagged[35..43].fill(0xff);
    update_crc(&mut flagged);
    let rejected = rejection(&flagged, &rules());
    assert_eq!((rejected.code, rejected.record_errors.len()), (ErrorCode::INVALID_TIMESTAMP, 3));
    // In a compacted topic, a record without a key is rejected for the missing key.
    let keyless = rejection(&flagged, &Rules { compacted: true, ..rules() });
    assert_eq!((keyless.code, keyless.record_errors.len()), (ErrorCode::INVALID_TIMESTAMP, 3));
}

#[test]
fn the_topic_chooses_the_codec() {
    for from in Codec::ALL {
        for to in Codec::ALL {
            let own = Rules { target_codec: Some((to, to.default_level())), ..rules() };
            let bytes = Bytes::from(compressed(from));
            let batch = validate(bytes.clone(), &own).unwrap().remove(0);
            assert_eq!(batch.header.attributes.codec(), Ok(to));
            assert_eq!(batch.header.size_bytes(), batch.size_bytes());
            let written = [&batch.head[..], &batch.body].concat();
            assert!(crc_matches(&written));
            let (mut before, mut after) = (records(&bytes, 1 << 20).unwrap(), records(&written, 1 << 20).unwrap());
            while let Some(record) = before.next_record().unwrap() {
                assert_eq!(after.next_record(), Ok(Some(record)), "{from} to {to}");
            }
            assert_eq!(after.next_record(), Ok(None));
            let tight = Rules { max_message_bytes: bytes.len(), ..own };
            if to == Codec::None && batch.size_bytes() > bytes.len() {
                assert_eq!(rejection(&bytes, &tight).code, ErrorCode::MESSAGE_TOO_LARGE);
            }
        }
    }
}

/// Restarting the decompression at each frame would take minutes.
#[test]
fn a_zstd_batch_of_many_frames_is_decompressed_once() {
    // Magic, a window of 1 KiB, and an empty last block.
    const EMPTY: [u8; 9] = [0x28, 0xb5, 0x2f, 0xfd, 0, 0, 1, 0, 0];
    let template = Template { codec: Codec::Zstd, level: 3, ..Template::default() };
    let valid = batch_of(template, &[NOW.0]);
    let with = |body: &[u8]| {
        let mut batch = [&valid[..HEADER_BYTES], body].concat();
        let length = i32::try_from(batch.len() - 12).unwrap();
        batch[8..12].copy_from_slice(&length.to_be_bytes());
        update_crc(&mut batch);
        batch
    };
    let frames = EMPTY.repeat(50_000);
    assert!(validate(with(&[&frames, &valid[HEADER_BYTES..]].concat()).into(), &rules()).is_ok());
    rejection(&with(&[&frames[..], b"no frame"].concat()), &rules());
}
