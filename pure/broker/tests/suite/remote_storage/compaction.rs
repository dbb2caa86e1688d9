//! The backup of a compacted topic must never bring back a deleted key.

use super::fixture::*;
use super::restore::{FREQUENT_UPLOADS, plan_at, restore};
use super::restore_points::point_before;
use crate::brokers::Brokers;
use broker::restore::{Mode, Selection};
use metadata::config::ResourceKind::Topic;
use record::{Builder, Template};
use types::ErrorCode;

const COMPACTED: &[(&str, &str)] =
    &[("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.0001"), ("delete.retention.ms", "1000")];

fn write_key(brokers: &mut Brokers, key: &str, value: Option<&[u8]>) {
    let mut builder = Builder::new(Template::default());
    builder.append(brokers.now.wall, Some(key.as_bytes()), value, &[]);
    let response = brokers.exchange(1, 9, &crate::requests::produce("t", 0, -1, builder.finish()));
    assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::NONE);
}

fn start_with_secret() -> Brokers {
    with_secret(start(FREQUENT_UPLOADS, COMPACTED))
}

/// Enough other keys that the copy is not uploaded again for its size. The secret is at offset 0.
fn with_secret(mut brokers: Brokers) -> Brokers {
    write_key(&mut brokers, "secret", Some(b"value"));
    (0..40).for_each(|number| write_key(&mut brokers, &number.to_string(), Some(&[b'x'; 400])));
    brokers.offload(0);
    brokers
}

/// Writes the tombstone, and lets the cleaner pass it several times.
fn delete_secret(brokers: &mut Brokers) {
    write_key(brokers, "secret", None);
    for _ in 0..3 {
        brokers.offload(3);
    }
}

/// Whether a consumer that reads the whole topic ends with a value for the secret.
fn has_secret(brokers: &mut Brokers) -> bool {
    let (mut position, end, mut has_value) = (0, brokers.offset(LATEST), false);
    for _ in 0..200 {
        let data = brokers.fetch_at(position);
        let Some(wire::Records::Bytes(bytes)) = data.records else { continue };
        for (header, batch) in record::Batches::new(&bytes).map_while(Result::ok) {
            let mut records = record::records(batch, 1 << 20).expect("the batch is valid");
            while let Some(record) = records.next_record().expect("the batch is valid") {
                has_value = if record.key == Some(b"secret") { record.value.is_some() } else { has_value };
            }
            position = header.next_offset().0;
        }
        if position >= end {
            return has_value;
        }
    }
    panic!("the consumer is stuck at {position}");
}

#[test]
fn a_tombstone_that_expires_during_an_outage_is_not_lost() {
    for restarts in [false, true] {
        let mut brokers = start_with_secret();
        brokers.bucket.set_down(true);
        if restarts {
            brokers.reboot();
        }
        delete_secret(&mut brokers);
        brokers.bucket.set_down(false);
        restore(brokers.offload(0).offload(0).offload(0), Selection::default(), Mode::Replace);
        assert!(!has_secret(&mut brokers), "restarts: {restarts}");
    }
}

#[test]
fn a_removed_tombstone_is_noticed_without_the_checkpoint_of_the_cleaner() {
    let mut brokers = start_with_secret();
    brokers.bucket.set_down(true);
    brokers.reboot();
    delete_secret(&mut brokers);
    // Another compaction would restore the cleaner's offset.
    brokers.try_alter(Topic, "t", &[("min.cleanable.dirty.ratio", "1")]).unwrap();
    log::Disk::remove(&brokers.disks[0][0], "cleaner-offset-checkpoint").unwrap();
    brokers.reboot();
    brokers.bucket.set_down(false);
    restore(brokers.offload(0).offload(0).offload(0), Selection::default(), Mode::Replace);
    assert!(!has_secret(&mut brokers));
}

#[test]
fn a_removed_tombstone_is_noticed_if_the_topic_was_compacted_only_during_an_outage() {
    let mut brokers = with_secret(start(FREQUENT_UPLOADS, &[]));
    brokers.bucket.set_down(true);
    brokers.reboot();
    brokers.try_alter(Topic, "t", COMPACTED).unwrap();
    delete_secret(&mut brokers);
    brokers.try_alter(Topic, "t", &[("cleanup.policy", "delete")]).unwrap();
    brokers.bucket.set_down(false);
    restore(brokers.offload(0).offload(0).offload(0), Selection::default(), Mode::Replace);
    assert!(!has_secret(&mut brokers));
}

#[test]
fn tiering_a_formerly_compacted_topic_serves_only_what_compaction_left() {
    let mut brokers = start_with_secret();
    delete_secret(&mut brokers);
    let compacted = brokers.consume();
    assert!(!has_secret(&mut brokers));
    brokers.try_alter(Topic, "t", &[("cleanup.policy", "delete"), TIERED, KEEPS_ACTIVE]).unwrap();
    assert!(brokers.offload(0).offload(0).offset(EARLIEST_LOCAL) > 40);
    assert_eq!(brokers.consume(), compacted);
    assert_ne!(headers(&brokers.fetch_at(0))[0].base_offset.0, 0);
}

#[test]
fn a_point_reports_a_compaction_that_has_ended_since() {
    let mut brokers = with_secret(start(&[FREQUENT_UPLOADS[0], NO_GRACE], COMPACTED));
    let point = point_before(&mut brokers, |brokers| {
        delete_secret(brokers);
        brokers.try_alter(Topic, "t", &[("cleanup.policy", "delete")]).unwrap();
        brokers.offload(0);
    });
    assert!(plan_at(&brokers, point).1[0].may_lack_compacted_values());
}
