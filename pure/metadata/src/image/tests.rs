//! Kafka's metadata records survive replay and snapshots.

use crate::generated::client_quota_record::EntityData;
use crate::generated::*;
use crate::{Delta, Image};
use types::{Text, Uuid};

fn text(text: &'static str) -> Text {
    Text::from_static(text)
}

fn quota(user: &'static str, value: f64, remove: bool) -> Record {
    let entity = EntityData { entity_type: text("user"), entity_name: Some(text(user)), ..Default::default() };
    Record::ClientQuota(ClientQuotaRecord {
        entity: vec![entity],
        key: text("producer_byte_rate"),
        value,
        remove,
        ..Default::default()
    })
}

fn user(name: &'static str, iterations: i32) -> Record {
    Record::UserScramCredential(UserScramCredentialRecord { name: text(name), iterations, ..Default::default() })
}

fn acl(id: u8) -> Record {
    Record::AccessControlEntry(AccessControlEntryRecord { id: Uuid([id; 16]), ..Default::default() })
}

fn after(records: &[Record]) -> Image {
    let mut image = Image::default();
    image.apply_all(records).expect("they are Kafka's");
    image
}

#[test]
fn snapshots_keep_credentials_quotas_acls_tokens_and_migration_state() {
    let image = after(&[
        user("alice", 4096),
        user("alice", 8192),
        user("bob", 4096),
        Record::RemoveUserScramCredential(RemoveUserScramCredentialRecord { name: text("bob"), ..Default::default() }),
        quota("alice", 1.0, false),
        quota("alice", 2.0, false),
        quota("bob", 1.0, false),
        quota("bob", 0.0, true),
        acl(1),
        acl(2),
        Record::RemoveAccessControlEntry(RemoveAccessControlEntryRecord { id: Uuid([1; 16]), ..Default::default() }),
        Record::DelegationToken(DelegationTokenRecord { token_id: text("one"), ..Default::default() }),
        Record::ZkMigrationState(ZkMigrationStateRecord { zk_migration_state: 4, ..Default::default() }),
    ]);
    let snapshot = image.snapshot();
    for record in [user("alice", 8192), quota("alice", 2.0, false), acl(2)] {
        assert!(snapshot.contains(&record), "{record:?} is gone");
    }
    assert_eq!(snapshot.len(), 5, "{snapshot:?}");
    assert_eq!(after(&snapshot), image);
}

#[test]
fn an_unregistered_controller_leaves_no_record_in_snapshots() {
    let register =
        |controller_id| Record::RegisterController(RegisterControllerRecord { controller_id, ..Default::default() });
    let unregister =
        Record::UnregisterController(UnregisterControllerRecord { controller_id: 1, ..Default::default() });
    assert_eq!(after(&[register(1), register(2), unregister]).snapshot(), [register(2)]);
}

#[test]
fn the_delta_between_two_images_equals_the_replayed_delta() {
    let topic =
        |name, id| Record::Topic(TopicRecord { name: text(name), topic_id: Uuid([id; 16]), ..Default::default() });
    let partition = |id, leader| {
        let topic_id = Uuid([id; 16]);
        Record::Partition(PartitionRecord {
            partition_id: 0,
            topic_id,
            replicas: vec![1],
            directories: vec![Uuid::ZERO],
            leader,
            ..Default::default()
        })
    };
    let common =
        [topic("stays", 1), partition(1, 1), topic("goes", 2), partition(2, 1), topic("moves", 3), partition(3, 1)];
    let old = after(&[&common[..], &[user("alice", 4096), quota("alice", 1.0, false), acl(1), acl(2)]].concat());
    let mut new = old.clone();
    let changes = [
        Record::RemoveTopic(RemoveTopicRecord { topic_id: Uuid([2; 16]), ..Default::default() }),
        topic("new", 4),
        partition(4, 1),
        Record::PartitionChange(PartitionChangeRecord {
            partition_id: 0,
            topic_id: Uuid([3; 16]),
            leader: -1,
            ..Default::default()
        }),
        user("alice", 8192),
        quota("bob", 1.0, false),
        Record::RemoveAccessControlEntry(RemoveAccessControlEntryRecord { id: Uuid([1; 16]), ..Default::default() }),
        Record::FeatureLevel(FeatureLevelRecord {
            name: text("group.version"),
            feature_level: 1,
            ..Default::default()
        }),
    ];
    let delta = new.apply_all(&changes).expect("they fit");
    assert_eq!(Delta::between(&old, &new), delta);
    assert_eq!(Delta::between(&old, &after(&old.snapshot())), Delta::default());
}

#[test]
fn a_metadata_transaction_is_applied_atomically() {
    let topic = |name| Record::Topic(TopicRecord { name: text(name), topic_id: Uuid([7; 16]), ..Default::default() });
    let begin = Record::BeginTransaction(BeginTransactionRecord::default());
    let mut image = after(&[begin.clone(), topic("half")]);
    assert_eq!(image.topic_count(), 0);
    assert_eq!(after(&image.snapshot()), image, "a snapshot during the transaction preserves it");
    let mut aborted = image.clone();
    let mut delta = Delta::default();
    image.apply(&Record::EndTransaction(EndTransactionRecord::default()), &mut delta).expect("one is open");
    assert_eq!((image.topic_count(), delta.topics.len()), (1, 1));
    aborted.apply(&Record::AbortTransaction(AbortTransactionRecord::default()), &mut delta).expect("one is open");
    assert_eq!(aborted, Image::default());
    for wrong in [
        Record::EndTransaction(EndTransactionRecord::default()),
        Record::AbortTransaction(AbortTransactionRecord::default()),
    ] {
        assert!(aborted.apply_all([&wrong]).is_err(), "{wrong:?}");
    }
    assert!(image.apply_all([&begin, &begin]).is_err());
}
