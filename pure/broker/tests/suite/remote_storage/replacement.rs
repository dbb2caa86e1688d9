//! A bucket or a partition's directory is replaced by an empty one, and its old objects may be put back later.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use super::conflicts::copy;
use super::fixture::*;
use super::restore::{FREQUENT_UPLOADS, confirm, damage, plan_at, restore_at};
use crate::brokers::Brokers;
use bytes::Bytes;
use metadata::config::ResourceKind::{Broker, Topic};
use metadata::remote_storage::READ_ONLY;
use std::collections::BTreeMap;
use types::Offset;

fn set_read_only(brokers: &mut Brokers, value: &str) {
    brokers.try_alter(Broker, "", &[(READ_ONLY, value)]).unwrap();
    brokers.offload(0);
}

/// Returns the old objects.
fn replace_bucket(brokers: &mut Brokers) -> BTreeMap<String, Bytes> {
    set_read_only(brokers, "true");
    let old = std::mem::take(&mut *brokers.bucket.memory.objects());
    set_read_only(brokers, "false");
    brokers.offload(0).offload(0);
    old
}

#[test]
fn old_objects_that_are_put_back_outrank_nothing_and_stay_until_a_purge() {
    let mut brokers = start(&[FREQUENT_UPLOADS[0], FREQUENT_SWEEPS], &[]);
    brokers.offload(3);
    // The leader's generation rises within its epoch.
    ["true", "false", "true", "false"].into_iter().for_each(|value| set_read_only(&mut brokers, value));
    let (old_data, old) = (brokers.objects(".log"), replace_bucket(&mut brokers));
    brokers.offload(4).bucket.memory.objects().extend(old);
    assert_eq!(plan_at(&brokers, None).1[0].offsets, Offset(0)..Offset(7));
    brokers.offload(1).reboot();
    let left = brokers.offload(0).objects(".log");
    assert!(old_data.iter().all(|key| left.contains(key)), "{left:#?}");
    assert_eq!((damage(&brokers), brokers.warning("remote_conflict")), (String::new(), String::new()));

    let (restore, _) = plan_at(&brokers, None);
    assert_eq!(restore.purge(&restore.stored_topics().unwrap()[0]), Ok(true));
    assert!(brokers.objects(".log").iter().all(|key| !old_data.contains(key)));
    restore_at(&mut brokers, None).reboot();
    assert_eq!(brokers.consume(), Vec::from_iter(0..8));
}

#[test]
fn a_copy_with_higher_epochs_that_is_put_back_is_damage() {
    let mut brokers = start(FREQUENT_UPLOADS, &[]);
    brokers.offload(1).stop(1);
    let older = copy(&brokers.disks[0][0]);
    (0..6).for_each(|_| brokers.reboot());
    brokers.offload(2).stop(1);
    brokers.disks[0] = vec![older];
    brokers.reboot();
    let mut given_up = std::mem::take(&mut *brokers.offload(0).bucket.memory.objects());
    given_up.retain(|key, _| key.contains("/topics/"));
    set_read_only(&mut brokers, "false");
    brokers.offload(0).offload(0).offload(4).bucket.memory.objects().extend(given_up);

    let data = brokers.objects(".log");
    assert!(damage(&brokers).contains("outranks"), "{}", damage(&brokers));
    brokers.reboot();
    assert!(brokers.warning("remote_object_damaged").contains("outranks"));
    restore_at(&mut brokers, None).reboot();
    assert_eq!(confirm(&mut brokers).offload(0).objects(".log"), data);
}

#[test]
fn a_partition_that_cannot_fill_the_new_bucket_is_pending_until_its_objects_return() {
    let mut brokers = start(FREQUENT_UPLOADS, &[TIERED, KEEPS_ACTIVE]);
    let old = replace_bucket(brokers.offload(7));
    assert!(plan_at(&brokers, None).1[0].may_be_missing());
    brokers.bucket.memory.objects().extend(old);
    let report = plan_at(brokers.offload(0).offload(0).offload(0), None).1.remove(0);
    assert_eq!((report.is_pending, report.offsets), (false, Offset(0)..Offset(7)));
}

#[test]
fn an_outdated_copy_of_a_tiered_partition_is_damage() {
    let mut brokers = start(FREQUENT_UPLOADS, &[TIERED, KEEPS_ACTIVE]);
    let outdated = brokers.offload(3).bucket.memory.objects().clone();
    brokers.offload(7).stop(1);
    *brokers.bucket.memory.objects() = outdated;
    brokers.reboot();
    set_read_only(&mut brokers, "true");
    set_read_only(&mut brokers, "false");
    assert!(damage(brokers.offload(0).offload(0)).contains("has no manifest of the records"), "{:#?}", brokers.lines);
}

#[test]
fn a_lost_manifest_is_not_rebuilt_from_an_abandoned_history() {
    const BACKUP: &str = "vltava.remote.backup.enable";
    let mut brokers = start(FREQUENT_UPLOADS, &[]);
    brokers.offload(1).stop(1);
    let older = copy(&brokers.disks[0][0]);
    brokers.reboot();
    brokers.offload(8).stop(1);
    brokers.disks[0] = vec![older];
    brokers.reboot();
    let written = brokers.write(3);
    brokers.offload(0).bucket.memory.objects().retain(|key, _| !key.ends_with(".metadata"));
    set_read_only(&mut brokers, "false");
    for value in ["false", "true"] {
        brokers.try_alter(Topic, "t", &[(BACKUP, value)]).unwrap();
        brokers.offload(0).offload(0);
    }
    brokers.stop(1);
    brokers.bucket.memory.objects().retain(|key, _| !key.ends_with(".manifest"));
    restore_at(&mut brokers, None).reboot();
    assert_eq!(brokers.offload(0).consume(), [0, 1, 2, 3]);
    assert_eq!(headers(&brokers.fetch_at(3))[0].max_timestamp.0, written[2]);
}

#[test]
fn the_first_records_are_named_if_their_index_is_lost_with_the_manifest() {
    let mut brokers = start(FREQUENT_UPLOADS, &[TIERED]);
    let first = brokers.offload(7).offload(0).objects(".index").remove(0);
    brokers.stop(1);
    brokers.bucket.memory.objects().retain(|key, _| !key.ends_with(".manifest") && *key != first);
    let report = plan_at(&brokers, None).1.remove(0);
    let lost = Offset(0)..report.offsets.start;
    assert!(!lost.is_empty() && report.damage.iter().any(|it| it.offsets == lost), "{:?}", report.damage);
    assert_eq!(report.skipped().len(), 1);
}
