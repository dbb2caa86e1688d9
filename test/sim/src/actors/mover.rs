//! Moves replicas between log directories. Each must be in one directory, and at the end no directory may be offline
//! and no move in progress.

use super::SharedOracle;
use crate::broker::ROOTS;
use crate::host::Host;
use client::{Admin, Options, Target};
use std::collections::{BTreeMap, BTreeSet};
use types::{ErrorCode, Instant, NodeId, Now, Rng, Text};
use wire::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use wire::{
    AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, DescribeLogDirsRequest, DescribeLogDirsResponse, Response,
};

const TIMEOUT_MS: u64 = 1000;

pub struct Mover {
    host: Host<Admin>,
    oracle: SharedOracle,
    rng: Rng,
    nodes: Vec<NodeId>,
    topics: Vec<Text>,
    /// DescribeLogDirs requests in flight by id: the broker and the send time.
    in_flight: BTreeMap<u64, (NodeId, Instant)>,
    /// The moves in flight on a broker whose directories a decommission may have cordoned.
    cordoned: BTreeSet<u64>,
    next_act: Instant,
}

impl Mover {
    #[must_use]
    pub fn new(options: Options, oracle: SharedOracle, nodes: Vec<NodeId>, topics: Vec<Text>, seed: u64) -> Mover {
        Mover {
            host: Host::new(Admin::new(options)),
            oracle,
            rng: Rng::new(seed),
            nodes,
            topics,
            in_flight: BTreeMap::new(),
            cordoned: BTreeSet::new(),
            next_act: Instant(0),
        }
    }

    fn act(&mut self, now: Now) {
        let pace_ms = if self.oracle.borrow().is_healing { 300 } else { 50 };
        self.next_act = now.at.plus_ms(pace_ms + self.rng.below(300));
        self.host.engine.cluster.want_all(now.at, true);
        for node in self.nodes.clone() {
            if self.in_flight.values().all(|(target, _)| *target != node) {
                let request = DescribeLogDirsRequest { topics: None, ..Default::default() };
                let number = self.host.engine.send(now.at, Target::Node(node), request, TIMEOUT_MS);
                self.in_flight.insert(number, (node, now.at));
            }
        }
        if !self.oracle.borrow().is_healing {
            self.move_some(now);
        }
    }

    fn pick<T: Clone>(&mut self, from: &[T]) -> T {
        from[usize::try_from(self.rng.below(from.len() as u64)).expect("few")].clone()
    }

    fn move_some(&mut self, now: Now) {
        let (node, path) = (self.pick(&self.nodes.clone()), self.pick(&ROOTS));
        let mut topic = AlterReplicaLogDirTopic { name: self.pick(&self.topics.clone()), ..Default::default() };
        topic.partitions = (0..6).filter(|_| self.rng.one_in(3)).collect();
        let wanted = AlterReplicaLogDir { path: Text::from_static(path), topics: vec![topic], ..Default::default() };
        let request = AlterReplicaLogDirsRequest { dirs: vec![wanted], ..Default::default() };
        let number = self.host.engine.send(now.at, Target::Node(node), request, TIMEOUT_MS);
        if self.nodes.last() == Some(&node) && self.oracle.borrow().subjects.contains(&super::decommissioner::SUBJECT) {
            self.cordoned.insert(number);
        }
    }

    fn handle_responses(&mut self) {
        while let Some((number, result)) = self.host.engine.poll() {
            match (self.in_flight.remove(&number), result) {
                (Some((node, sent_at)), Ok(Response::DescribeLogDirs(response))) => {
                    self.places(node, sent_at, &response);
                }
                (_, Ok(Response::AlterReplicaLogDirs(response))) => {
                    check_response(&response, self.cordoned.remove(&number));
                }
                (_, Ok(_) | Err(_)) => {}
            }
        }
    }

    fn places(&mut self, node: NodeId, sent_at: Instant, response: &DescribeLogDirsResponse) {
        let mut problems = Vec::new();
        let mut known = BTreeSet::new();
        let mut oracle = self.oracle.borrow_mut();
        let failed = oracle.excused.as_ref().filter(|excused| excused.node == node).map(|excused| excused.root);
        for directory in &response.results {
            let path = &directory.log_dir;
            if !directory.error_code.is_ok() && failed != Some(path.trim_end_matches('/')) {
                problems.push(format!("{path}: {}", directory.error_code));
            }
            for topic in &directory.topics {
                for part in &topic.partitions {
                    let (index, is_future) = (part.partition_index, part.is_future_key);
                    let is_first = known.insert((topic.name.clone(), index, is_future));
                    // One shard may have a recreated topic while another still has the deleted one.
                    let is_stable = oracle.natures.get(&topic.name).is_some_and(|nature| !nature.fleeting);
                    assert!(
                        is_first || !is_stable,
                        "{node} has {}-{index} in two directories: {response:?}",
                        topic.name
                    );
                    if is_future {
                        problems.push(format!("{}-{index} still moves to {path}", topic.name));
                    }
                }
            }
        }
        oracle.views.insert((node, "directories"), (sent_at, problems));
    }
}

/// A move may be rejected: its replica may be deleted, loading, offline or completing another move.
fn check_response(response: &AlterReplicaLogDirsResponse, may_be_cordoned: bool) {
    let known = [
        ErrorCode::NONE,
        ErrorCode::LOG_DIR_NOT_FOUND,
        ErrorCode::REPLICA_NOT_AVAILABLE,
        ErrorCode::KAFKA_STORAGE_ERROR,
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
    ];
    let mut results = response.results.iter().flat_map(|topic| &topic.partitions);
    let is_known = |code| known.contains(&code) || may_be_cordoned && code == ErrorCode::INVALID_REPLICA_ASSIGNMENT;
    assert!(results.all(|result| is_known(result.error_code)), "a move is refused: {response:?}");
}

admin_actor!(Mover);
