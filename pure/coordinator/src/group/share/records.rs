//! Encodes and replays the records of share groups in `__consumer_offsets`, in Kafka's formats.

use super::command::{Member, Partitions, Subscription, by_topic};
use super::state::{Group, Ledger};
use crate::generated::share_group_state_partition_metadata_value::{TopicInfo, TopicPartitionsInfo};
use crate::generated::{
    ShareGroupCurrentMemberAssignmentKey as CurrentKey, ShareGroupCurrentMemberAssignmentValue as CurrentValue,
    ShareGroupMemberMetadataKey as MemberKey, ShareGroupMemberMetadataValue as MemberValue,
    ShareGroupMetadataKey as EpochKey, ShareGroupMetadataValue as EpochValue,
    ShareGroupStatePartitionMetadataKey as LedgerKey, ShareGroupStatePartitionMetadataValue as LedgerValue,
    ShareGroupTargetAssignmentMemberKey as TargetKey, ShareGroupTargetAssignmentMemberValue as TargetValue,
    ShareGroupTargetAssignmentMetadataKey as TargetEpochKey,
    ShareGroupTargetAssignmentMetadataValue as TargetEpochValue,
    share_group_current_member_assignment_value as current, share_group_target_assignment_member_value as target,
};
use crate::group::Step;
use crate::group::cluster::Cluster;
use crate::group::records::{self, decode_copy, modern};
use crate::machine::{Corrupt, Record, encode};
use crate::share_state::Extension;
use bytes::Bytes;
use types::codec::Reader;
use types::{Text, Timestamp, TopicId};

const VERSION: i16 = 0;
/// The only state that a member of a share group has.
const STABLE: i8 = 0;
/// What a tombstone leaves of a member epoch or an assignment epoch.
const DELETED_EPOCH: i32 = -1;

impl Group {
    pub(super) fn epoch_record(&self, step: &Step, epoch: i32, metadata_hash: i64) -> Record {
        let unknown_tagged_fields = Extension::of_group(self.uses_safe_defaults(step)).encode();
        let value = EpochValue { epoch, metadata_hash, unknown_tagged_fields };
        modern(EpochKey::KEY, &self.id, None, Some(encode!(VERSION, value, VERSION)))
    }

    pub(super) fn subscription_record(&self, member: &Text, subscription: &Subscription) -> Record {
        let value = MemberValue {
            rack_id: subscription.rack.clone(),
            client_id: subscription.client_id.clone(),
            client_host: subscription.client_host.clone(),
            subscribed_topic_names: subscription.topics.iter().cloned().collect(),
            ..Default::default()
        };
        modern(MemberKey::KEY, &self.id, Some(member), Some(encode!(VERSION, value, VERSION)))
    }

    pub(super) fn target_record(&self, member: &Text, partitions: &Partitions) -> Record {
        let topic = |(topic_id, partitions)| target::TopicPartition { topic_id, partitions, ..Default::default() };
        let topic_partitions = by_topic(partitions).into_iter().map(topic).collect();
        let value = TargetValue { topic_partitions, ..Default::default() };
        modern(TargetKey::KEY, &self.id, Some(member), Some(encode!(VERSION, value, VERSION)))
    }

    pub(super) fn assignment_epoch_record(&self, assignment_epoch: i32, at: Timestamp) -> Record {
        let value = TargetEpochValue { assignment_epoch, assignment_timestamp: at.0, ..Default::default() };
        modern(TargetEpochKey::KEY, &self.id, None, Some(encode!(VERSION, value, VERSION)))
    }

    pub(super) fn current_record(&self, member: &Text, epoch: i32, previous: i32, partitions: &Partitions) -> Record {
        let topic = |(topic_id, partitions)| current::TopicPartitions { topic_id, partitions, ..Default::default() };
        let value = CurrentValue {
            member_epoch: epoch,
            previous_member_epoch: previous,
            state: STABLE,
            assigned_partitions: by_topic(partitions).into_iter().map(topic).collect(),
            ..Default::default()
        };
        modern(CurrentKey::KEY, &self.id, Some(member), Some(encode!(VERSION, value, VERSION)))
    }

    /// Leaves out deleted topics, whose state the share coordinator deletes by itself.
    pub(super) fn ledger_record(&self, cluster: &dyn Cluster, ledger: &Ledger) -> Record {
        let name = |topic| Some(cluster.topic_by_id(topic)?.name);
        let topic = |(topic_id, partitions)| {
            Some(TopicPartitionsInfo { topic_id, topic_name: name(topic_id)?, partitions, ..Default::default() })
        };
        let deleting = |id: &TopicId| Some(TopicInfo { topic_id: *id, topic_name: name(*id)?, ..Default::default() });
        let value = LedgerValue {
            initializing_topics: by_topic(&ledger.initializing).into_iter().filter_map(topic).collect(),
            initialized_topics: by_topic(&ledger.initialized).into_iter().filter_map(topic).collect(),
            deleting_topics: ledger.deleting.iter().filter_map(deleting).collect(),
            ..Default::default()
        };
        modern(LedgerKey::KEY, &self.id, None, Some(encode!(VERSION, value, VERSION)))
    }

    /// Kafka cannot load tombstones in another order.
    pub(super) fn member_tombstones(&self, member: &Text) -> [Record; 3] {
        [CurrentKey::KEY, TargetKey::KEY, MemberKey::KEY]
            .map(|record_type| modern(record_type, &self.id, Some(member), None))
    }

    pub(super) fn group_tombstones(&self, into: &mut Vec<Record>) {
        let former = self.target.keys().filter(|member| !self.members.contains_key(*member));
        into.extend(self.members.keys().chain(former).flat_map(|member| self.member_tombstones(member)));
        into.extend(
            [TargetEpochKey::KEY, LedgerKey::KEY, EpochKey::KEY]
                .map(|record_type| modern(record_type, &self.id, None, None)),
        );
    }

    /// Each record replaces one part of the state, whatever compaction has left of the others.
    pub(super) fn apply(&mut self, record_type: i16, key: &mut Reader, value: Option<&Bytes>) -> Result<(), Corrupt> {
        let mut member = || MemberKey::decode(key, VERSION).map(|key| key.member_id.detached());
        match record_type {
            CurrentKey::KEY => {
                self.apply_current(member()?, decode_copy(value, CurrentValue::decode)?);
                return Ok(());
            }
            MemberKey::KEY => {
                self.set_subscription(member()?, decode_copy(value, MemberValue::decode)?.map(subscription))
            }
            EpochKey::KEY => {
                if let Some(value) = decode_copy(value, EpochValue::decode)? {
                    (self.epoch, self.metadata_hash) = (value.epoch, value.metadata_hash);
                    self.has_safe_defaults = Extension::decode(&value.unknown_tagged_fields).has_safe_defaults;
                }
            }
            TargetKey::KEY => match decode_copy(value, TargetValue::decode)? {
                Some(value) => {
                    let partitions =
                        value.topic_partitions.iter().flat_map(|it| records::partitions(it.topic_id, &it.partitions));
                    self.target.insert(member()?, partitions.collect());
                }
                None => drop(self.target.remove(&member()?)),
            },
            TargetEpochKey::KEY => {
                let value = decode_copy(value, TargetEpochValue::decode)?;
                self.assignment_epoch = value.as_ref().map_or(DELETED_EPOCH, |value| value.assignment_epoch);
                self.assigned_at = Timestamp(value.map_or(0, |value| value.assignment_timestamp));
            }
            LedgerKey::KEY => self.ledger = decode_copy(value, LedgerValue::decode)?.map(ledger).unwrap_or_default(),
            _ => unreachable!("record type {record_type} does not belong to share groups"),
        }
        self.volatile.settled_version = None;
        Ok(())
    }

    fn apply_current(&mut self, id: Text, value: Option<CurrentValue>) {
        if let Some(value) = value {
            let member = self.members.entry(id).or_default();
            (member.epoch, member.previous_epoch) = (value.member_epoch, value.previous_member_epoch);
            let topics = value.assigned_partitions.iter();
            member.assignment = topics.flat_map(|it| records::partitions(it.topic_id, &it.partitions)).collect();
        } else if let Some(Member { epoch, previous_epoch, assignment, .. }) = self.members.get_mut(&id) {
            (*epoch, *previous_epoch, *assignment) = (DELETED_EPOCH, DELETED_EPOCH, Partitions::new());
        }
    }
}

fn subscription(value: MemberValue) -> Subscription {
    Subscription {
        rack: value.rack_id.as_ref().map(Text::detached),
        client_id: value.client_id.detached(),
        client_host: value.client_host.detached(),
        topics: value.subscribed_topic_names.iter().map(Text::detached).collect(),
    }
}

fn ledger(value: LedgerValue) -> Ledger {
    let partitions = |topics: &[TopicPartitionsInfo]| -> Partitions {
        topics.iter().flat_map(|it| records::partitions(it.topic_id, &it.partitions)).collect()
    };
    Ledger {
        initializing: partitions(&value.initializing_topics),
        initialized: partitions(&value.initialized_topics),
        deleting: value.deleting_topics.iter().map(|topic| topic.topic_id).collect(),
    }
}
