//! Requests to the leaders of partitions. Each returns a result for every partition, in the order of the request.

use super::{Peer, Route, TIMEOUT_MS, name_of};
use crate::status::LogOffsets;
use crate::{Error, Name, Result};
use bytes::Bytes;
use client::{FetchTarget, Target};
use futures_util::future::join_all;
use std::collections::BTreeMap;
use types::{
    ErrorCode, LeaderEpoch, NodeId, Offset, PartitionIndex, ProducerEpoch, ProducerId, Text, Timestamp, TopicId,
    group_by,
};
use wire::append_mirrored_request::MirroredBatches;
use wire::append_mirrored_response::MirroredLog;
use wire::fetch_request::{FetchPartition, FetchTopic};
use wire::fetch_response::PartitionData;
use wire::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use wire::{
    AppendMirroredRequest, FetchRequest, FetchResponse, ListOffsetsRequest, OffsetForLeaderEpochRequest, Records,
    Request, Response,
};

/// The special timestamps of ListOffsets.
pub(crate) const EARLIEST: i64 = -2;
pub(crate) const LATEST: i64 = -1;
const BROKER_TIMEOUT_MS: i32 = 8_000;

/// Without records, it only describes the log.
pub(crate) struct Append {
    pub name: Name,
    pub route: Route,
    pub records: Bytes,
    /// When those with old timestamps arrived at the source, if it tells.
    pub arrivals: Vec<(Offset, Timestamp)>,
}

/// A mirror's log, all of which is committed.
#[derive(Clone, Debug)]
pub(crate) struct LocalLog {
    pub offsets: LogOffsets,
    pub open_transactions: Vec<(ProducerId, ProducerEpoch)>,
}

/// Reads the results of the partitions at these positions of the caller's list.
type Read<'a, T> = &'a dyn Fn(&[usize], Response) -> Vec<Result<T>>;

impl Peer {
    /// An offset is -1 if no record is as new as the timestamp.
    pub async fn list_offsets(&self, all: &[(Name, Route)], timestamp: i64, is_committed: bool) -> Vec<Result<Offset>> {
        let request = |own: &[usize]| {
            let partitions = own.iter().map(|at| &all[*at]).map(|((topic, index), route)| {
                let (partition_index, current_leader_epoch) = (index.0, route.leader_epoch.0);
                (
                    topic.clone(),
                    ListOffsetsPartition { partition_index, current_leader_epoch, timestamp, ..Default::default() },
                )
            });
            let topics = group_by(partitions).into_iter();
            let topics =
                topics.map(|(name, partitions)| ListOffsetsTopic { name, partitions, ..Default::default() }).collect();
            let (isolation_level, timeout_ms) = (is_committed.into(), BROKER_TIMEOUT_MS);
            ListOffsetsRequest { replica_id: -1, isolation_level, topics, timeout_ms, ..Default::default() }.into()
        };
        let read = |own: &[usize], response| {
            let Response::ListOffsets(response) = response else { return Vec::new() };
            let found = response.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|it| (name_of(&topic.name, it.partition_index), (it.error_code, it.offset)))
            });
            in_order(all, own, &found.collect())
        };
        self.for_leaders(all.iter().map(|(_, route)| route.leader).collect(), &request, &read).await
    }

    /// Where each partition's epoch ends, or -1 if its leader does not know.
    pub async fn epoch_ends(&self, all: &[(Name, Route)], epochs: &[LeaderEpoch]) -> Vec<Result<Offset>> {
        let request = |own: &[usize]| {
            let partitions = own.iter().map(|at| {
                let ((topic, index), route) = &all[*at];
                let (partition, current_leader_epoch, leader_epoch) = (index.0, route.leader_epoch.0, epochs[*at].0);
                (
                    topic.clone(),
                    OffsetForLeaderPartition { partition, current_leader_epoch, leader_epoch, ..Default::default() },
                )
            });
            let topics = group_by(partitions).into_iter();
            let topics =
                topics.map(|(topic, partitions)| OffsetForLeaderTopic { topic, partitions, ..Default::default() });
            OffsetForLeaderEpochRequest { replica_id: -1, topics: topics.collect(), ..Default::default() }.into()
        };
        let read = |own: &[usize], response| {
            let Response::OffsetForLeaderEpoch(response) = response else { return Vec::new() };
            let found = response.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|it| (name_of(&topic.topic, it.partition), (it.error_code, it.end_offset)))
            });
            in_order(all, own, &found.collect())
        };
        self.for_leaders(all.iter().map(|(_, route)| route.leader).collect(), &request, &read).await
    }

    pub async fn append(&self, all: &[Append], is_closing: bool) -> Vec<Result<LocalLog>> {
        let request = |own: &[usize]| {
            let partitions = own.iter().map(|at| &all[*at]).map(|Append { name, route, records, arrivals }| {
                let mut batches = MirroredBatches {
                    topic_id: route.topic_id,
                    partition_index: name.1.0,
                    leader_epoch: route.leader_epoch.0,
                    records: Some(Records::Bytes(records.clone())),
                    ..Default::default()
                };
                wire::arrivals::write(&mut batches.unknown_tagged_fields, arrivals);
                batches
            });
            let partitions = partitions.collect();
            AppendMirroredRequest { timeout_ms: BROKER_TIMEOUT_MS, is_closing, partitions, ..Default::default() }.into()
        };
        let read = |own: &[usize], response| match response {
            Response::AppendMirrored(it) if !it.error_code.is_ok() => {
                vec![Err(Error::new(it.error_code, it.error_code.to_string())); own.len()]
            }
            Response::AppendMirrored(response) => response.partitions.iter().map(local_log).collect(),
            _ => Vec::new(),
        };
        self.for_leaders(all.iter().map(|it| it.route.leader).collect(), &request, &read).await
    }

    pub async fn describe_logs(&self, all: &[(Name, Route)], is_closing: bool) -> Vec<Result<LocalLog>> {
        let empty = |(name, route): &(Name, Route)| Append {
            name: name.clone(),
            route: *route,
            records: Bytes::new(),
            arrivals: Vec::new(),
        };
        self.append(&Vec::from_iter(all.iter().map(empty)), is_closing).await
    }

    /// Fetches uncommitted batches of one partition: at least one, if there is any.
    pub async fn fetch(&self, name: &Name, route: Route, offset: Offset, max_bytes: i32) -> Result<PartitionData> {
        Ok(self.fetch_all(&[(name, route, offset)], max_bytes).await?.remove(0))
    }

    /// As `fetch`, for partitions of one leader. It fails if any does.
    pub async fn fetch_all(&self, all: &[(&Name, Route, Offset)], max_bytes: i32) -> Result<Vec<PartitionData>> {
        let targets = all.iter().map(|(name, route, offset)| (Name::clone(name), route.at(*offset)));
        let topics = fetch_topics(targets, max_bytes);
        let request = FetchRequest { max_wait_ms: 500, min_bytes: 1, max_bytes, topics, ..Default::default() };
        let mut node = all[0].1.leader;
        for _ in 0..2 {
            let Response::Fetch(response) = self.call(Target::Node(node), request.clone().into(), TIMEOUT_MS).await?
            else {
                break;
            };
            Error::check(response.error_code, None)?;
            let (is_throttled, mut fetched) = (response.throttle_time_ms > 0, Fetched::new(response));
            if is_throttled && fetched.bytes == 0 {
                return Err(Error::new(ErrorCode::THROTTLING_QUOTA_EXCEEDED, "the fetch was throttled"));
            }
            let data = all.iter().map(|(name, route, _)| {
                let data = fetched.take(name, route.topic_id).ok_or_else(Error::unexpected)?;
                Error::check(data.error_code, None).map(|()| data)
            });
            let data = data.collect::<Result<Vec<_>>>()?;
            match data.iter().find(|it| it.preferred_read_replica >= 0 && it.preferred_read_replica != node.0) {
                Some(redirected) => node = NodeId(redirected.preferred_read_replica),
                None => return Ok(data),
            }
        }
        Err(Error::unexpected())
    }

    async fn for_leaders<T>(
        &self,
        leaders: Vec<NodeId>,
        request: &dyn Fn(&[usize]) -> Request,
        read: Read<'_, T>,
    ) -> Vec<Result<T>> {
        let mut results = Vec::from_iter(leaders.iter().map(|_| None));
        let by_leader = group_by(leaders.into_iter().zip(0..));
        let calls = by_leader.iter().map(|(leader, own)| self.call(Target::Node(*leader), request(own), TIMEOUT_MS));
        for (own, response) in by_leader.values().zip(join_all(calls).await) {
            let own_results = match response {
                Ok(response) => read(own, response),
                Err(error) => own.iter().map(|_| Err(error.clone())).collect(),
            };
            own.iter().zip(own_results).for_each(|(at, result)| results[*at] = Some(result));
        }
        results.into_iter().map(|result| result.unwrap_or_else(|| Err(Error::unexpected()))).collect()
    }
}

/// The topics of a Fetch request, sorted by name.
pub(crate) fn fetch_topics(
    targets: impl Iterator<Item = (Name, FetchTarget)>,
    partition_max_bytes: i32,
) -> Vec<FetchTopic> {
    let partitions = targets.map(|((topic, index), target)| {
        let partition = FetchPartition {
            partition: index.0,
            current_leader_epoch: target.leader_epoch.0,
            fetch_offset: target.offset.0,
            partition_max_bytes,
            ..Default::default()
        };
        ((topic, target.topic), partition)
    });
    let topic = |((topic, topic_id), partitions)| FetchTopic { topic, topic_id, partitions, ..Default::default() };
    group_by(partitions).into_iter().map(topic).collect()
}

/// The partitions of a response, which names their topics or has their ids.
pub(crate) struct Fetched {
    partitions: BTreeMap<(Name, TopicId), PartitionData>,
    pub bytes: usize,
}

impl Fetched {
    pub fn new(response: FetchResponse) -> Fetched {
        let partitions = BTreeMap::from_iter(response.responses.into_iter().flat_map(|topic| {
            let key =
                move |it: &PartitionData| ((topic.topic.clone(), PartitionIndex(it.partition_index)), topic.topic_id);
            topic.partitions.into_iter().map(move |it| (key(&it), it))
        }));
        Fetched { bytes: partitions.values().map(|it| records_of(it).len()).sum(), partitions }
    }

    pub fn take(&mut self, name: &Name, topic_id: TopicId) -> Option<PartitionData> {
        let by_id = ((Text::default(), name.1), topic_id);
        self.partitions.remove(&by_id).or_else(|| self.partitions.remove(&(name.clone(), TopicId::ZERO)))
    }
}

pub(crate) fn records_of(data: &PartitionData) -> &[u8] {
    match &data.records {
        Some(Records::Bytes(records)) => records,
        Some(Records::External { .. }) | None => &[],
    }
}

fn in_order(all: &[(Name, Route)], own: &[usize], found: &BTreeMap<Name, (ErrorCode, i64)>) -> Vec<Result<Offset>> {
    let result = |at: &usize| {
        let (code, offset) = found.get(&all[*at].0).ok_or_else(Error::unexpected)?;
        Error::check(*code, None).map(|()| Offset(*offset))
    };
    own.iter().map(result).collect()
}

fn local_log(log: &MirroredLog) -> Result<LocalLog> {
    Error::check(log.error_code, log.error_message.as_ref())?;
    if log.high_watermark < log.log_end_offset {
        return Err(Error::new(ErrorCode::NOT_ENOUGH_REPLICAS, "the last records are not replicated yet"));
    }
    let open = log.open_transactions.iter().map(|it| (ProducerId(it.producer_id), ProducerEpoch(it.producer_epoch)));
    let offsets = LogOffsets { start: log.log_start_offset, stable: log.last_stable_offset, end: log.log_end_offset };
    Ok(LocalLog { offsets, open_transactions: open.collect() })
}
