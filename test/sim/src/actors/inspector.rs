//! Polls every broker for leaders, ISRs and the controller. The responses must always be consistent, and healthy at the
//! end.
//!
//! After a disk loss it also acts as the operator: a partition may have been created while a late heartbeat made that
//! broker the only live one, so that it has no other replica.

use super::SharedOracle;
use crate::host::Host;
use client::admin::{AdminRequest, DescribeQuorum, Quorum};
use client::{Admin, Options, Target};
use std::collections::BTreeMap;
use types::{Instant, LeaderEpoch, NodeId, Now, PartitionIndex, Rng};
use wire::elect_leaders_request::TopicPartitions;
use wire::{
    ElectLeadersRequest, ListGroupsRequest, ListGroupsResponse, MetadataRequest, MetadataResponse, Request, Response,
};

const TIMEOUT_MS: u64 = 1000;
/// How long a partition stays leaderless without faults before the operator triggers an unclean election. A restarted
/// broker may have to wait for its previous session of 9 s to expire.
pub(crate) const LEADERLESS_MS: u64 = 12_000;
/// The shortest pause between two polls after the random faults have ended.
const HEALING_PACE_MS: u64 = 200;
/// The unclean election type of ElectLeaders.
const UNCLEAN: i8 = 1;

pub struct Inspector {
    host: Host<Admin>,
    oracle: SharedOracle,
    rng: Rng,
    nodes: Vec<NodeId>,
    /// Requests in flight by id: the broker and the send time.
    in_flight: BTreeMap<u64, (NodeId, Instant)>,
    next_act: Instant,
    /// The shortest pause between two polls.
    pace_ms: u64,
    /// The scenario may lose a disk permanently.
    loses_disks: bool,
    /// Since when some partition has been leaderless after the faults ended.
    leaderless_since: Option<Instant>,
    /// Those partitions, except any that wait for a repair.
    leaderless: Vec<TopicPartitions>,
}

impl Inspector {
    #[must_use]
    pub fn new(options: Options, oracle: SharedOracle, nodes: Vec<NodeId>, seed: u64) -> Inspector {
        Inspector {
            host: Host::new(Admin::new(options)),
            oracle,
            rng: Rng::new(seed),
            nodes,
            in_flight: BTreeMap::new(),
            next_act: Instant(0),
            pace_ms: 50,
            loses_disks: false,
            leaderless_since: None,
            leaderless: Vec::new(),
        }
    }

    #[must_use]
    pub fn losing_disks(self, loses_disks: bool) -> Inspector {
        Inspector { loses_disks, ..self }
    }

    #[must_use]
    pub fn paced(self, pace_ms: u64) -> Inspector {
        Inspector { pace_ms, ..self }
    }

    fn act(&mut self, now: Now) {
        let pace_ms = self.pace_ms.max(if self.oracle.borrow().is_healing { HEALING_PACE_MS } else { 0 });
        self.next_act = now.at.plus_ms(pace_ms + self.rng.below(200));
        self.host.engine.cluster.want_all(now.at, true);
        if self.loses_disks && self.leaderless_since.is_some_and(|since| now.at >= since.plus_ms(LEADERLESS_MS)) {
            self.leaderless_since = None;
            let topic_partitions = (!self.oracle.borrow().awaiting_repair.is_empty()).then(|| self.leaderless.clone());
            let elect = ElectLeadersRequest { election_type: UNCLEAN, topic_partitions, ..Default::default() };
            self.host.engine.send(now.at, Target::Controller, elect, TIMEOUT_MS);
        }
        for node in self.nodes.clone() {
            if self.in_flight.values().any(|(target, _)| *target == node) {
                continue;
            }
            let all = MetadataRequest { topics: None, allow_auto_topic_creation: false, ..Default::default() };
            let groups = ListGroupsRequest::default();
            let requests: [Request; 3] = [all.into(), DescribeQuorum.request(), groups.into()];
            for request in requests {
                let number = self.host.engine.send(now.at, Target::Node(node), request, TIMEOUT_MS);
                self.in_flight.insert(number, (node, now.at));
            }
        }
    }

    fn handle_responses(&mut self) {
        while let Some((number, result)) = self.host.engine.poll() {
            let Some((node, sent_at)) = self.in_flight.remove(&number) else { continue };
            match result {
                Ok(Response::Metadata(response)) => self.metadata(node, sent_at, &response),
                Ok(Response::ListGroups(response)) => self.groups(node, sent_at, &response),
                Ok(other) => {
                    if let Ok(quorum) = DescribeQuorum.read(other) {
                        self.quorum(&quorum);
                    }
                }
                Err(_) => {}
            }
        }
    }

    fn metadata(&mut self, node: NodeId, sent_at: Instant, response: &MetadataResponse) {
        let controller = response.controller_id;
        let is_listed = response.brokers.iter().any(|known| known.node_id == controller);
        assert!(
            is_listed || response.brokers.is_empty() && controller < 0,
            "{node} does not list the controller {controller}"
        );
        let mut problems = Vec::new();
        let mut oracle = self.oracle.borrow_mut();
        for other in self.nodes.iter().filter(|other| !response.brokers.iter().any(|known| known.node_id == other.0)) {
            problems.push(format!("broker {other} is missing"));
        }
        self.leaderless.clear();
        for topic in &response.topics {
            let name = topic.name.clone().unwrap_or_default();
            for partition in &topic.partitions {
                let topic_partition = (name.clone(), PartitionIndex(partition.partition_index));
                if partition.leader_id >= 0 {
                    let (epoch, leader) = (LeaderEpoch(partition.leader_epoch), NodeId(partition.leader_id));
                    oracle.led(topic.topic_id, &topic_partition, epoch, leader);
                } else if !oracle.awaiting_repair.contains(&format!("{name}-{}", topic_partition.1)) {
                    let partitions = vec![partition.partition_index];
                    self.leaderless.push(TopicPartitions { topic: name.clone(), partitions, ..Default::default() });
                }
                // Healing needs a broker without a replica (docs/scaling.md).
                if oracle.lost_broker.is_none() {
                    oracle.replica_counts.insert(topic_partition.clone(), partition.replica_nodes.len());
                }
                let has_no_target = oracle.lost_broker.is_some_and(|lost| {
                    oracle.replica_counts.get(&topic_partition) == Some(&self.nodes.len())
                        && partition.leader_id != lost.0
                        && self.nodes.iter().all(|node| partition.isr_nodes.contains(&node.0) == (*node != lost))
                });
                let is_excused = |replica: &i32| {
                    has_no_target
                        || oracle.excused.as_ref().is_some_and(|excused| excused.covers(*replica, &topic_partition))
                };
                let is_missing = |replica: &i32| !partition.isr_nodes.contains(replica) && !is_excused(replica);
                if partition.leader_id < 0 || partition.replica_nodes.iter().any(is_missing) {
                    let (leader, isr) = (partition.leader_id, &partition.isr_nodes);
                    problems.push(format!("{name}-{} has leader {leader} and in sync {isr:?}", topic_partition.1));
                }
            }
        }
        let since = self.leaderless_since.unwrap_or(sent_at);
        self.leaderless_since = (!self.leaderless.is_empty() && oracle.is_healing).then_some(since);
        oracle.views.insert((node, "metadata"), (sent_at, problems));
    }

    fn groups(&mut self, node: NodeId, sent_at: Instant, response: &ListGroupsResponse) {
        let mut problems = Vec::new();
        if !response.error_code.is_ok() {
            problems.push(format!("its groups: {}", response.error_code));
        }
        let settled = ["Stable", "Empty", "Dead"];
        for group in response.groups.iter().filter(|group| !settled.contains(&&*group.group_state)) {
            problems.push(format!("{} is {}", group.group_id, group.group_state));
        }
        self.oracle.borrow_mut().views.insert((node, "groups"), (sent_at, problems));
    }

    fn quorum(&mut self, quorum: &Quorum) {
        if let Some(leader) = quorum.leader {
            self.oracle.borrow_mut().presided(quorum.epoch, leader);
        }
    }
}

admin_actor!(Inspector);
