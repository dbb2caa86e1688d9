//! A client for the operator and the checks. It makes one attempt at each request, and shares no code with the mirror.

use super::logs::{self, Entries, Log};
use super::runtime::{Pool, Runtime};
use super::site::Site;
use client::admin::{
    AdminRequest, AlterOffsets, CommittedOffsets, DeleteRecords, FindCoordinator, ListOffsets, OffsetSpec,
};
use client::{Admin, Discovery, Options, Target, TopicPartition};
use metadata::names::CONSUMER_OFFSETS;
use std::collections::BTreeMap;
use std::rc::Rc;
use types::{ErrorCode, LeaderEpoch, NodeId, Offset, PartitionIndex, Text, TopicId};
use wire::fetch_request::{FetchPartition, FetchTopic};
use wire::{ApiKey, FetchRequest, Request, Response};

const TIMEOUT_MS: u64 = 4_000;
pub const BROKER_TIMEOUT_MS: i32 = 2_000;

/// An error is no violation: it says why to try again.
pub type Attempt<T> = Result<T, String>;
/// A group's offsets with their metadata.
pub type Positions = BTreeMap<TopicPartition, (i64, Text)>;

pub struct Observer {
    pub site: Rc<Site>,
    runtime: Rc<Runtime>,
    pools: BTreeMap<NodeId, Pool>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Route {
    pub topic_id: TopicId,
    pub leader: NodeId,
    epoch: LeaderEpoch,
}

impl Observer {
    pub fn new(runtime: &Rc<Runtime>, site: &Rc<Site>) -> Observer {
        let pool = |address| {
            // The last version for a single group.
            let version_caps = BTreeMap::from([(ApiKey::OffsetFetch, 7)]);
            let options = Options {
                bootstrap: vec![address],
                version_caps,
                reconnect_backoff_ms: (20, 100),
                ..Options::default()
            };
            Pool::new(runtime, Admin::with_discovery(options, Discovery::Direct))
        };
        let pools = site.nodes().zip(site.addresses().into_iter().map(pool)).collect();
        Observer { site: site.clone(), runtime: runtime.clone(), pools }
    }

    async fn call(&self, node: NodeId, request: Request) -> Attempt<Response> {
        let response = self.pools[&node].call(Target::Node(node), request, TIMEOUT_MS).await;
        response.map_err(|failure| format!("node {node} of {}: {failure:?}", self.site.id))
    }

    pub async fn request_at<R: AdminRequest>(&self, node: NodeId, request: R) -> Attempt<R::Answer> {
        request.read(self.call(node, request.request()).await?).map_err(|refused| refused.to_string())
    }

    pub async fn request<R: AdminRequest>(&self, request: R) -> Attempt<R::Answer> {
        self.request_at(self.runtime.pick(&Vec::from_iter(self.site.nodes())), request).await
    }

    pub fn route(&self, (topic, index): &TopicPartition) -> Attempt<Route> {
        let route = self.site.image().topic_by_name(topic).and_then(|topic| {
            let partition = topic.partition(*index)?;
            Some(Route { topic_id: topic.id, leader: partition.leader?, epoch: partition.leader_epoch })
        });
        route.ok_or_else(|| format!("{topic}-{index} has no leader in {}", self.site.id))
    }

    /// A new leader refuses `Latest` until its high watermark has caught up.
    pub async fn offset(&self, name: &TopicPartition, at: OffsetSpec) -> Attempt<i64> {
        let list =
            ListOffsets { partitions: vec![name.clone()], at, read_committed: false, timeout_ms: BROKER_TIMEOUT_MS };
        let (route, mut request) = (self.route(name)?, list.request());
        if let Request::ListOffsets(request) = &mut request {
            request.topics[0].partitions[0].current_leader_epoch = route.epoch.0;
        }
        let listed = list.read(self.call(route.leader, request).await?).and_then(|mut all| all.remove(0).1);
        Ok(listed.map_err(|refused| format!("{name:?}: {refused}"))?.expect("every log has a start and an end").0)
    }

    /// Reads a whole partition from one leader, under both isolation levels.
    pub async fn log(&self, name: &TopicPartition) -> Attempt<Log> {
        let route = self.route(name)?;
        self.offset(name, OffsetSpec::Latest).await?;
        let start = self.offset(name, OffsetSpec::Earliest).await?;
        let (committed, stable) = self.read(name, start, true).await?;
        let (all, end) = self.read(name, start, false).await?;
        require(self.route(name)? == route, "the leader has changed")?;
        Ok(Log { name: name.clone(), topic_id: route.topic_id, start, stable, end, all, committed })
    }

    /// Reads up to the last stable offset or the high watermark, and also returns that offset.
    pub async fn read(&self, name: &TopicPartition, mut offset: i64, is_committed: bool) -> Attempt<(Entries, i64)> {
        let (route, mut entries) = (self.route(name)?, Entries::new());
        loop {
            let partitions = vec![FetchPartition {
                partition: name.1.0,
                current_leader_epoch: route.epoch.0,
                fetch_offset: offset,
                partition_max_bytes: 1 << 20,
                ..Default::default()
            }];
            let topics = vec![FetchTopic { topic_id: route.topic_id, partitions, ..Default::default() }];
            let request = FetchRequest { isolation_level: is_committed.into(), topics, ..Default::default() };
            let Response::Fetch(response) = self.call(route.leader, request.into()).await? else { unreachable!() };
            check(response.error_code)?;
            let data = &response.responses[0].partitions[0];
            check(data.error_code)?;
            let next = logs::decode(data, offset, is_committed, &mut entries);
            if next >= if is_committed { data.last_stable_offset } else { data.high_watermark } {
                return Ok((entries, next));
            }
            require(next > offset, "a fetch below the end has returned no batch")?;
            offset = next;
        }
    }

    pub async fn delete_records(&self, name: &TopicPartition, before: i64) -> Attempt<()> {
        let delete =
            DeleteRecords { before: [(name.clone(), Some(Offset(before)))].into(), timeout_ms: BROKER_TIMEOUT_MS };
        self.request_at(self.route(name)?.leader, delete).await?.remove(0).1.map(drop).map_err(|it| it.to_string())
    }

    async fn coordinator(&self, group: &str) -> Attempt<NodeId> {
        let partitions = self.site.partitions(CONSUMER_OFFSETS);
        if partitions.is_empty() {
            return self.request(FindCoordinator(group.into())).await;
        }
        let hash = group.bytes().fold(0i32, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
        Ok(self.route(&partitions[hash.unsigned_abs() as usize % partitions.len()])?.leader)
    }

    pub async fn positions(&self, group: &str) -> Attempt<Positions> {
        let request = CommittedOffsets { group: group.into(), is_stable: true, topics: BTreeMap::new() }.request();
        let Response::OffsetFetch(response) = self.call(self.coordinator(group).await?, request).await? else {
            unreachable!()
        };
        check(response.error_code)?;
        let mut positions = Positions::new();
        for (topic, it) in response.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it))) {
            check(it.error_code)?;
            let position = (it.committed_offset, it.metadata.clone().unwrap_or_default());
            positions.insert((topic.name.clone(), PartitionIndex(it.partition_index)), position);
        }
        Ok(positions)
    }

    pub async fn commit(&self, group: &str, name: &TopicPartition, offset: i64, metadata: Text) -> Attempt<()> {
        let alter = AlterOffsets {
            group: group.into(),
            offsets: [(name.clone(), Offset(offset))].into(),
            topics: BTreeMap::new(),
        };
        let mut request = alter.request();
        if let Request::OffsetCommit(request) = &mut request {
            request.topics[0].partitions[0].committed_metadata = Some(metadata);
        }
        alter.read(self.call(self.coordinator(group).await?, request).await?).map_err(|it| it.to_string())
    }
}

pub fn require(holds: bool, otherwise: impl ToString) -> Attempt<()> {
    if holds { Ok(()) } else { Err(otherwise.to_string()) }
}

fn check(code: ErrorCode) -> Attempt<()> {
    require(code.is_ok(), code)
}
