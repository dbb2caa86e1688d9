//! Fixture: three brokers with one partition, `t-0`, in several segments.

use crate::brokers::{Brokers, ROOTS};
use crate::directories::{create, fetch, partitions, produce};
use broker::RepairMetrics;
use log::{Disk, MemoryDisk};
use record::Batches;
use std::ops::{Deref, DerefMut};
use types::{ErrorCode, Text};
use wire::plan_elections_request::PlannedTopic;
use wire::scrub_replicas_request::ScrubbedTopic;
use wire::update_features_request::FeatureUpdateKey;
use wire::{ElectLeadersRequest, PlanElectionsRequest, ScrubReplicasRequest, UpdateFeaturesRequest};

pub const NODES: [i32; 3] = [1, 2, 3];
/// Ten fill a segment.
pub const VALUE_BYTES: usize = 100_000;

/// Paths with their contents.
pub type Files = Vec<(String, Vec<u8>)>;

pub struct Cluster {
    brokers: Brokers,
    pub acknowledged: Vec<String>,
}

impl Deref for Cluster {
    type Target = Brokers;

    fn deref(&self) -> &Brokers {
        &self.brokers
    }
}

impl DerefMut for Cluster {
    fn deref_mut(&mut self) -> &mut Brokers {
        &mut self.brokers
    }
}

impl Cluster {
    /// With 25 records, whose offsets are checkpointed.
    pub fn start(has_elr: bool, settings: &[(&str, &str)]) -> Cluster {
        let settings = [&[("log.flush.offset.checkpoint.interval.ms", "5000")], settings].concat();
        let mut cluster = Cluster::empty(has_elr, &settings);
        cluster.write(25);
        cluster.sleep_ms(6000);
        cluster
    }

    pub fn empty(has_elr: bool, settings: &[(&str, &str)]) -> Cluster {
        let settings = [&[("log.segment.bytes", "1048576")], settings].concat();
        let mut brokers = Brokers::start(3, 1, 1, &settings);
        brokers.sleep_ms(5000);
        if !has_elr {
            let feature = Text::from("eligible.leader.replicas.version");
            let update = FeatureUpdateKey { feature, max_version_level: 0, upgrade_type: 2, ..Default::default() };
            let request = UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() };
            assert_eq!(brokers.exchange(1, 2, &request).error_code, ErrorCode::NONE);
        }
        create(&mut brokers, "t", 1, 3);
        Cluster { brokers, acknowledged: Vec::new() }
    }

    pub fn write(&mut self, count: usize) {
        let leader = self.leader();
        for _ in 0..count {
            let value = format!("{:04}", self.acknowledged.len()).repeat(VALUE_BYTES / 4);
            assert_eq!(produce(self, leader, "t", 0, &value), ErrorCode::NONE);
            self.acknowledged.push(value);
        }
    }

    /// -1 if there is none.
    pub fn leader(&mut self) -> i32 {
        let node = NODES.into_iter().find(|node| self.is_running(*node)).expect("a broker runs");
        partitions(self, node, "t")[0].leader_id
    }

    pub fn followers(&mut self) -> [i32; 2] {
        let leader = self.leader();
        [leader % 3 + 1, (leader + 1) % 3 + 1]
    }

    pub fn disk(&self, node: i32) -> &MemoryDisk {
        &self.disks[usize::try_from(node - 1).expect("a node id")][0]
    }

    pub fn replace_disk(&mut self, node: i32) {
        self.disks[usize::try_from(node - 1).expect("a node id")][0] = MemoryDisk::new(99).named(ROOTS[0]);
    }

    /// The files in the root of the log directory, apart from the journal.
    pub fn checkpoints(&self, node: i32) -> Files {
        let is_checkpoint = |path: &str| !path.contains('/') && !log::journal::FILES.contains(&path);
        self.disk(node).files().into_iter().filter(|(path, _)| is_checkpoint(path)).collect()
    }

    pub fn restore(&self, node: i32, files: &Files) {
        files.iter().for_each(|(path, bytes)| self.disk(node).write_small(path, bytes, true).expect("the disk works"));
    }

    /// In this order.
    pub fn stop_all(&mut self, nodes: [i32; 3]) {
        for node in nodes {
            self.stop(node);
            self.kill(node);
        }
    }

    pub fn kill_all(&mut self) {
        NODES.into_iter().for_each(|node| self.kill(node));
    }

    /// In this order, a second apart.
    pub fn start_all(&mut self, nodes: &[i32]) {
        for node in nodes {
            self.restart(*node, &[0]);
            self.sleep_ms(1000);
        }
        self.sleep_ms(15_000);
    }

    /// The file and the position of the batch at `offset`.
    pub fn locate(&self, node: i32, offset: i64) -> (String, u64) {
        let position_in = |bytes: &[u8]| {
            let before = Batches::new(bytes).flatten().take_while(|(header, _)| header.base_offset.0 < offset);
            Some(before.map(|(_, batch)| batch.len() as u64).sum::<u64>()).filter(|at| *at < bytes.len() as u64)
        };
        let mut segments = self.segments(node).into_iter();
        segments.find_map(|(path, bytes)| Some((path, position_in(&bytes)?))).expect("the replica has the offset")
    }

    /// Flips a bit in the byte at `within` of the batch at `offset`.
    pub fn flip(&self, node: i32, offset: i64, within: u64) {
        let (path, position) = self.locate(node, offset);
        self.disk(node).rot(&path, position + within, 4);
    }

    /// Removes a segment with its indexes.
    pub fn remove_segment(&self, node: i32, base: i64) {
        let files =
            self.disk(node).files().into_iter().filter(|(path, _)| path.starts_with(&format!("t-0/{base:020}")));
        files.for_each(|(path, _)| self.disk(node).remove(&path).expect("the disk works"));
    }

    fn segments(&self, node: i32) -> Files {
        self.disk(node)
            .files()
            .into_iter()
            .filter(|(path, _)| path.starts_with("t-0/") && path.ends_with(".log"))
            .collect()
    }

    /// All batches of a replica.
    pub fn log(&self, node: i32) -> Vec<u8> {
        self.segments(node).into_iter().flat_map(|(_, bytes)| bytes).collect()
    }

    pub fn scrub(&mut self, node: i32) {
        let topics = vec![ScrubbedTopic { name: Text::from("t"), partitions: vec![0], ..Default::default() }];
        self.exchange(node, 0, &ScrubReplicasRequest { topics, ..Default::default() });
    }

    pub fn repairs(&mut self, node: i32) -> RepairMetrics {
        self.observe(node)[0].repairs
    }

    pub fn issue(&mut self, node: i32, kind: &str) -> String {
        self.health_issues(node)
            .into_iter()
            .find(|issue| issue.kind == kind)
            .map(|issue| issue.text)
            .unwrap_or_default()
    }

    /// The leader, the lost offsets and the replicas that were not compared.
    pub fn plan(&mut self, node: i32) -> (i32, Vec<(i64, i64)>, Vec<i32>) {
        let topics = vec![PlannedTopic { name: Text::from("t"), partitions: vec![0], ..Default::default() }];
        let plan = self
            .exchange(node, 0, &PlanElectionsRequest { topics, ..Default::default() })
            .topics
            .remove(0)
            .partitions
            .remove(0);
        (plan.leader_id, plan.lost.iter().map(|lost| (lost.start_offset, lost.end_offset)).collect(), plan.not_compared)
    }

    pub fn elect_unclean(&mut self, node: i32) {
        let request = ElectLeadersRequest { election_type: 1, topic_partitions: None, ..Default::default() };
        assert_eq!(self.exchange(node, 2, &request).error_code, ErrorCode::NONE);
        self.sleep_ms(10_000);
    }

    /// What differs from a healthy partition that has every acknowledged record on all three replicas.
    pub fn problem(&mut self) -> Option<String> {
        let leader = self.leader();
        let issues: Vec<String> =
            NODES.into_iter().flat_map(|node| self.health_issues(node)).map(|it| it.text).collect();
        if !issues.is_empty() || leader < 0 {
            return Some(format!("the leader is {leader}, with {issues:?}"));
        }
        let read = fetch(self, leader, "t", 0);
        if read.as_ref() != Ok(&self.acknowledged) {
            return Some(format!(
                "broker {leader} returns {:?} of {} records",
                read.map(|it| it.len()),
                self.acknowledged.len()
            ));
        }
        NODES.into_iter().find(|node| self.log(*node) != self.log(leader)).map(|node| format!("broker {node} differs"))
    }

    #[track_caller]
    pub fn assert_whole(&mut self) {
        if let Some(problem) = self.problem() {
            panic!("{problem}\n{}", self.lines.join("\n"));
        }
        self.write(1);
    }
}
