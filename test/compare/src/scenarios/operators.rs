//! Admin requests: partition reassignment, log directories, features, quorum voters and unregistering brokers.

use super::{drop_topic, make_topic, records};
use crate::random::Dice;
use crate::side::Side;
use bytes::Bytes;
use types::{Text, Uuid};
use wire::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use wire::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use wire::describe_log_dirs_request::DescribableLogDirTopic;
use wire::describe_quorum_request::{PartitionData, TopicData};
use wire::list_partition_reassignments_request::ListPartitionReassignmentsTopics;
use wire::update_features_request::FeatureUpdateKey;
use wire::{
    AddRaftVoterRequest, AlterPartitionReassignmentsRequest, AlterReplicaLogDirsRequest, DescribeLogDirsRequest,
    DescribeQuorumRequest, GetTelemetrySubscriptionsRequest, ListPartitionReassignmentsRequest, PushTelemetryRequest,
    RemoveRaftVoterRequest, UnregisterBrokerRequest, UpdateFeaturesRequest,
};

/// An id that does not exist.
const UNKNOWN_ID: Uuid = Uuid([9; 16]);

pub fn run(side: &mut Side, dice: &mut Dice) {
    let topic = side.name("t");
    make_topic(side, &topic, 2, &[]);
    for _ in 0..dice.count(0, 3) {
        records::produce(side, dice, &records::To::topic(&topic, &[]));
    }
    for _ in 0..dice.count(3, 9) {
        let name = if dice.one_in(8) { side.name("unknown") } else { topic.clone() };
        match dice.range(0, 8) {
            0 | 1 => reassign(side, dice, &name),
            2 => move_replica(side, dice, &name),
            3 | 4 => directories(side, dice, &name),
            5 => features(side, dice),
            6 => voters(side, dice),
            7 => telemetry(side, dice),
            _ => {
                // Only unknown ids, because all scenarios share the broker.
                let request = UnregisterBrokerRequest { broker_id: dice.pick(&[77, -1]), ..Default::default() };
                side.call(0, &request);
            }
        }
    }
    drop_topic(side, &topic);
}

fn reassign(side: &mut Side, dice: &mut Dice, topic: &Text) {
    let targets: [Option<Vec<i32>>; 7] =
        [None, None, Some(vec![0]), Some(vec![5]), Some(Vec::new()), Some(vec![0, 0]), Some(vec![-1])];
    let partition = |partition_index, dice: &mut Dice| ReassignablePartition {
        partition_index,
        replicas: dice.pick(&targets),
        ..ReassignablePartition::default()
    };
    let first = partition(0, dice);
    let partitions = vec![first, partition(dice.pick(&[1, 9, -1]), dice)];
    let topics = vec![ReassignableTopic { name: topic.clone(), partitions, ..ReassignableTopic::default() }];
    let request = AlterPartitionReassignmentsRequest {
        timeout_ms: 5000,
        allow_replication_factor_change: dice.one_in(2),
        topics,
        ..AlterPartitionReassignmentsRequest::default()
    };
    side.call(dice.version(0..=1), &request);
    let wanted = ListPartitionReassignmentsTopics {
        name: topic.clone(),
        partition_indexes: vec![0, 1, 9],
        ..ListPartitionReassignmentsTopics::default()
    };
    let topics = (!dice.one_in(3)).then(|| vec![wanted]);
    side.call(0, &ListPartitionReassignmentsRequest { timeout_ms: 5000, topics, ..Default::default() });
}

fn move_replica(side: &mut Side, dice: &mut Dice, topic: &Text) {
    let dir = AlterReplicaLogDir {
        path: Text::from(dice.pick(&["/nowhere", "relative", ""])),
        topics: vec![AlterReplicaLogDirTopic {
            name: topic.clone(),
            partitions: dice.pick(&[vec![0], vec![0, 1], vec![9]]),
            ..AlterReplicaLogDirTopic::default()
        }],
        ..AlterReplicaLogDir::default()
    };
    let request = AlterReplicaLogDirsRequest { dirs: vec![dir], ..AlterReplicaLogDirsRequest::default() };
    side.call(dice.version(1..=2), &request);
}

fn directories(side: &mut Side, dice: &mut Dice, topic: &Text) {
    let topic = DescribableLogDirTopic {
        topic: topic.clone(),
        partitions: dice.pick(&[vec![0, 1], vec![0], vec![9], Vec::new()]),
        ..DescribableLogDirTopic::default()
    };
    let request = DescribeLogDirsRequest { topics: Some(vec![topic]), ..DescribeLogDirsRequest::default() };
    side.call(dice.version(1..=5), &request);
}

fn features(side: &mut Side, dice: &mut Dice) {
    let update = |dice: &mut Dice| FeatureUpdateKey {
        feature: Text::from(dice.pick(&["metadata.version", "no.such.feature", ""])),
        max_version_level: dice.pick(&[0, 1, 3, 29, 1000, -1]),
        allow_downgrade: dice.one_in(2),
        upgrade_type: dice.pick(&[1, 1, 2, 3, 0, 9]),
        ..FeatureUpdateKey::default()
    };
    // Only validated, so that neither cluster changes.
    let request = UpdateFeaturesRequest {
        timeout_ms: 5000,
        feature_updates: (0..dice.pick(&[0, 1, 1, 1])).map(|_| update(dice)).collect(),
        validate_only: true,
        ..UpdateFeaturesRequest::default()
    };
    side.call(dice.version(1..=2), &request);
}

/// Valid and invalid DescribeQuorum requests, and voter changes that are rejected for a wrong cluster id.
fn voters(side: &mut Side, dice: &mut Dice) {
    let topic = TopicData {
        topic_name: Text::from(dice.pick(&["__cluster_metadata", "__cluster_metadata", "other"])),
        partitions: vec![PartitionData { partition_index: dice.pick(&[0, 0, 1]), ..PartitionData::default() }],
        ..TopicData::default()
    };
    let request = DescribeQuorumRequest { topics: vec![topic], ..DescribeQuorumRequest::default() };
    // The offsets of the two metadata logs differ.
    if let Some(response) = side.call(dice.version(0..=2), &request) {
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let summary = partitions.map(|one| (one.error_code, one.leader_id, one.current_voters.len()));
        side.keep_only(&(response.error_code, summary.collect::<Vec<_>>()));
    }
    let cluster_id = Some(Text::from("another cluster"));
    if dice.one_in(2) {
        let request = AddRaftVoterRequest {
            cluster_id,
            timeout_ms: 1000,
            voter_id: 7,
            voter_directory_id: UNKNOWN_ID,
            ..AddRaftVoterRequest::default()
        };
        side.call(dice.version(0..=1), &request);
    } else {
        let request =
            RemoveRaftVoterRequest { cluster_id, voter_id: 7, voter_directory_id: UNKNOWN_ID, ..Default::default() };
        side.call(0, &request);
    }
}

fn telemetry(side: &mut Side, dice: &mut Dice) {
    // A new client each time: Kafka remembers a client's pushes and throttles it, while Vltava keeps no state.
    let Some(response) = side.call(0, &GetTelemetrySubscriptionsRequest::default()) else { return };
    side.set_name(response.client_instance_id, "the client");
    side.set_name(response.subscription_id, "the subscription");
    let request = PushTelemetryRequest {
        client_instance_id: dice.pick(&[response.client_instance_id, response.client_instance_id, Uuid::ZERO]),
        subscription_id: response.subscription_id.wrapping_add(dice.pick(&[0, 0, 1])),
        terminating: dice.one_in(3),
        compression_type: dice.pick(&[0, 0, 4, 9]),
        metrics: Bytes::from_static(dice.pick(&[b"", b"no metrics"])),
        ..PushTelemetryRequest::default()
    };
    side.call(0, &request);
}
