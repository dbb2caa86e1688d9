//! The client of the `tiered` kind. It produces, reads at any offset, changes topics, and audits all records at the end.

use super::{NewTopic, create};
use crate::host::Host;
use crate::tiered::{
    BACKED_UP, BACKFILL_AGE_MS, Entry, FIRST_DELETED_KEY, History, Scan, SharedHistory, TEMPORARY, TIERED, entries,
};
use client::{Admin, Options, Target};
use record::{Builder, Template};
use std::collections::BTreeMap;
use types::{ErrorCode, Instant, NodeId, Now, Offset, Rng, Text, Timestamp, TopicPartition};
use wire::*;

const TIMEOUT_MS: u64 = 1500;
const GROUP: Text = Text::from_static("group");
const OFFSETS: &str = "__consumer_offsets";
const EARLIEST: i64 = -2;
/// Above the numbers of transactional records.
const FIRST_NUMBER: u64 = 1 << 32;

#[derive(Clone, Debug)]
struct Place {
    topic: Text,
    partition: TopicPartition,
    leader: NodeId,
}

#[derive(Debug)]
enum Pending {
    Create,
    Produce(Place, Vec<Entry>),
    Fetch(Place, Offset),
    SetTiered(bool),
    Commit,
    /// The steps of an audit.
    Start(Place),
    Scan(Place, Offset),
    Lookup(Place, Timestamp),
    Committed,
    Other,
}

pub struct TieredClient {
    host: Host<Admin>,
    history: SharedHistory,
    rng: Rng,
    missing: Vec<NewTopic>,
    temporary: NewTopic,
    pending: BTreeMap<u64, Pending>,
    now: Now,
    next_act: Instant,
}

impl TieredClient {
    pub fn new(options: Options, history: SharedHistory, missing: Vec<NewTopic>, temporary: NewTopic) -> TieredClient {
        TieredClient {
            rng: Rng::new(!options.seed),
            host: Host::new(Admin::new(Options { metadata_max_age_ms: 400, ..options })),
            history,
            missing,
            temporary,
            pending: BTreeMap::new(),
            now: Now { at: Instant(0), wall: Timestamp(0) },
            next_act: Instant(0),
        }
    }

    fn act(&mut self, now: Now) {
        if self.next_act == Instant(0) {
            self.host.engine.cluster.want_all(now.at, true);
        }
        let shared = self.history.clone();
        let history = &mut *shared.borrow_mut();
        (self.now, self.next_act) = (now, now.at.plus_ms(1 + self.rng.below(history.plan.pace_ms)));
        let places = self.places(history);
        if let Some(topic) = self.missing.first().filter(|_| self.pending.is_empty()) {
            self.send_request(Target::Controller, create(topic), Pending::Create);
        }
        history.is_set_up |= self.missing.is_empty();
        if history.is_healing {
            return self.audit(history, &places);
        }
        let own: Vec<&Place> = places.iter().filter(|place| !place.topic.starts_with("__")).collect();
        if own.is_empty() || !history.is_set_up || self.pending.len() > 12 {
            return;
        }
        let place = own[usize::try_from(self.rng.below(own.len() as u64)).expect("few")].clone();
        let known = history.partitions.entry(place.partition).or_default();
        let span = known.high_watermark.minus(known.start).max(0).unsigned_abs();
        let offset = known.start.plus(self.rng.below(span + 1).cast_signed());
        match self.rng.below(40) {
            0 if history.plan.deletes_records && !history.is_compacted(&place.topic) && place.topic != TEMPORARY => {
                self.delete_records(history, &place, offset);
            }
            1 if history.plan.recalls && self.rng.one_in(2) => {
                self.set_tiered(history, history.is_tiered == Some(false))
            }
            2 if history.plan.has_temporary_topic => self.replace_temporary_topic(),
            3 => self.rotate_replicas(&place),
            4 => {
                let request = ElectLeadersRequest { topic_partitions: None, ..Default::default() };
                self.send_request(Target::Controller, request, Pending::Other);
            }
            5 | 6 => self.commit(history, &places),
            7..15 => {
                let request = self.fetch(&place, offset);
                self.send_request(Target::Node(place.leader), request, Pending::Fetch(place, offset));
            }
            _ => self.produce(history, place),
        }
    }

    fn send_request(&mut self, target: Target, request: impl Into<Request>, pending: Pending) {
        self.pending.insert(self.host.engine.send_once(self.now.at, target, request, TIMEOUT_MS), pending);
    }

    /// The partitions that have a leader.
    fn places(&self, history: &mut History) -> Vec<Place> {
        let mut places = Vec::new();
        history.live.clear();
        for topic in self.host.engine.cluster.topics().filter(|topic| topic.error.is_ok()) {
            for one in &topic.partitions {
                let partition = TopicPartition { topic: topic.id, partition: one.index };
                history.live.insert(partition, topic.name.clone());
                places.extend(one.leader.map(|leader| Place { topic: topic.name.clone(), partition, leader }));
                if topic.name == TIERED && one.index.0 == 0 {
                    history.replicas.clone_from(&one.replicas);
                    history.replicas.sort_by_key(|node| Some(*node) != one.leader);
                }
            }
        }
        places
    }

    fn produce(&mut self, history: &mut History, place: Place) {
        let mut batch = Builder::new(Template::default());
        for _ in 0..=self.rng.below(3) {
            history.sent += 1;
            let key = u8::try_from(self.rng.below(5)).expect("small");
            let mut value = (FIRST_NUMBER + history.sent).to_be_bytes().to_vec();
            value.resize(8 + usize::try_from(self.rng.below(60)).expect("small"), 0);
            let is_tombstone = place.topic == BACKED_UP && key >= FIRST_DELETED_KEY && self.rng.one_in(2);
            let age_ms = if history.plan.is_backfill(history.sent) { BACKFILL_AGE_MS } else { 0 };
            let timestamp = Timestamp(self.now.wall.0 - age_ms - self.rng.below(100).cast_signed());
            batch.append(timestamp, Some(&[key]), (!is_tombstone).then_some(value.as_slice()), &[]);
        }
        let batch = batch.finish();
        let sent = entries(&batch).into_iter().map(|(.., entry)| entry).collect();
        let (index, records) = (place.partition.partition.0, Some(Records::Bytes(batch)));
        let partition_data = vec![produce_request::PartitionProduceData { index, records, ..Default::default() }];
        let (name, topic_id) = (place.topic.clone(), place.partition.topic);
        let topic_data =
            vec![produce_request::TopicProduceData { name, topic_id, partition_data, ..Default::default() }];
        let request = ProduceRequest { acks: -1, timeout_ms: 300, topic_data, ..Default::default() };
        self.send_request(Target::Node(place.leader), request, Pending::Produce(place, sent));
    }

    fn fetch(&mut self, place: &Place, offset: Offset) -> FetchRequest {
        let partitions = vec![fetch_request::FetchPartition {
            partition: place.partition.partition.0,
            fetch_offset: offset.0,
            partition_max_bytes: if self.rng.one_in(4) { 200 } else { 1 << 20 },
            ..Default::default()
        }];
        let (topic, topic_id) = (place.topic.clone(), place.partition.topic);
        let topics = vec![fetch_request::FetchTopic { topic, topic_id, partitions, ..Default::default() }];
        FetchRequest { isolation_level: 1, max_wait_ms: 20, min_bytes: 1, topics, ..Default::default() }
    }

    fn delete_records(&mut self, history: &mut History, place: &Place, offset: Offset) {
        use delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
        let known = history.partitions.entry(place.partition).or_default();
        known.deleted_before = known.deleted_before.max(offset);
        let partition_index = place.partition.partition.0;
        let partitions = vec![DeleteRecordsPartition { partition_index, offset: offset.0, ..Default::default() }];
        let topics = vec![DeleteRecordsTopic { name: place.topic.clone(), partitions, ..Default::default() }];
        let request = DeleteRecordsRequest { topics, timeout_ms: 100, ..Default::default() };
        self.send_request(Target::Node(place.leader), request, Pending::Other);
    }

    fn set_tiered(&mut self, history: &mut History, is_tiered: bool) {
        use incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
        if self.pending.values().any(|pending| matches!(pending, Pending::SetTiered(_))) {
            return;
        }
        history.is_tiered = None;
        let (name, value) = (Text::from_static("remote.storage.enable"), Some(Text::from(is_tiered.to_string())));
        let (resource_name, configs) =
            (Text::from_static(TIERED), vec![AlterableConfig { name, value, ..Default::default() }]);
        let resources = vec![AlterConfigsResource { resource_type: 2, resource_name, configs, ..Default::default() }];
        let request = IncrementalAlterConfigsRequest { resources, ..Default::default() };
        self.send_request(Target::Controller, request, Pending::SetTiered(is_tiered));
    }

    fn replace_temporary_topic(&mut self) {
        if self.host.engine.cluster.topic(TEMPORARY).is_none_or(|topic| !topic.error.is_ok()) {
            return self.send_request(Target::Controller, create(&self.temporary), Pending::Other);
        }
        let name = Some(Text::from_static(TEMPORARY));
        let topics = vec![delete_topics_request::DeleteTopicState { name, ..Default::default() }];
        self.send_request(
            Target::Controller,
            DeleteTopicsRequest { topics, timeout_ms: 500, ..Default::default() },
            Pending::Other,
        );
    }

    /// Changes the preferred leader, which the next election moves.
    fn rotate_replicas(&mut self, place: &Place) {
        use alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
        let index = place.partition.partition;
        let Some(known) = self.host.engine.cluster.topic(&place.topic).and_then(|it| it.partition(index)) else {
            return;
        };
        let replicas =
            Some(known.replicas.iter().cycle().skip(1).take(known.replicas.len()).map(|node| node.0).collect());
        let partitions = vec![ReassignablePartition { partition_index: index.0, replicas, ..Default::default() }];
        let topics = vec![ReassignableTopic { name: place.topic.clone(), partitions, ..Default::default() }];
        self.send_request(
            Target::Controller,
            AlterPartitionReassignmentsRequest { topics, ..Default::default() },
            Pending::Other,
        );
    }

    /// Commits the high watermark of the first tiered partition.
    fn commit(&mut self, history: &History, places: &[Place]) {
        use offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
        let find = |topic: &str| places.iter().find(|place| place.topic == topic && place.partition.partition.0 == 0);
        let Some((coordinator, place)) = find(OFFSETS).zip(find(TIERED)) else {
            let request = FindCoordinatorRequest { coordinator_keys: vec![GROUP], ..Default::default() };
            return self.send_request(Target::Any, request, Pending::Other);
        };
        let committed_offset = history.partitions.get(&place.partition).map_or(0, |known| known.high_watermark.0);
        let partitions = vec![OffsetCommitRequestPartition { committed_offset, ..Default::default() }];
        let (name, topic_id) = (place.topic.clone(), place.partition.topic);
        let topics = vec![OffsetCommitRequestTopic { name, topic_id, partitions, ..Default::default() }];
        let request = OffsetCommitRequest { group_id: GROUP, topics, ..Default::default() };
        self.send_request(Target::Node(coordinator.leader), request, Pending::Commit);
    }

    /// Starts the scans that the audit lacks. A failed scan restarts.
    fn audit(&mut self, history: &mut History, places: &[Place]) {
        if std::mem::take(&mut history.repeats_change) || history.is_tiered.is_none() {
            let is_tiered = history.is_tiered.unwrap_or_else(|| self.rng.one_in(3));
            self.set_tiered(history, is_tiered);
        }
        let Some(audit) = history.audit.as_ref().filter(|_| self.pending.is_empty()) else { return };
        for place in places.iter().filter(|place| place.topic != "__transaction_state") {
            if !audit.scans.get(&place.partition).is_some_and(|scan| scan.is_complete) {
                self.list_offset(place, EARLIEST, Pending::Start(place.clone()));
            }
            if place.topic == OFFSETS && audit.committed.is_none() {
                let group = offset_fetch_request::OffsetFetchRequestGroup {
                    group_id: GROUP,
                    topics: None,
                    ..Default::default()
                };
                let request = OffsetFetchRequest { groups: vec![group], ..Default::default() };
                self.send_request(Target::Node(place.leader), request, Pending::Committed);
            }
        }
    }

    fn list_offset(&mut self, place: &Place, timestamp: i64, pending: Pending) {
        use list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
        let partition_index = place.partition.partition.0;
        let partitions = vec![ListOffsetsPartition { partition_index, timestamp, ..Default::default() }];
        let topics = vec![ListOffsetsTopic { name: place.topic.clone(), partitions, ..Default::default() }];
        let request = ListOffsetsRequest { replica_id: -1, topics, timeout_ms: 1000, ..Default::default() };
        self.send_request(Target::Node(place.leader), request, pending);
    }

    fn scan(&mut self, place: Place, offset: Offset) {
        let request = self.fetch(&place, offset);
        self.send_request(Target::Node(place.leader), request, Pending::Scan(place, offset));
    }

    fn handle_responses(&mut self) {
        while let Some((number, result)) = self.host.engine.poll() {
            if let Some((pending, response)) = self.pending.remove(&number).zip(result.ok()) {
                self.on_response(&mut self.history.clone().borrow_mut(), pending, &response);
            }
        }
    }

    /// Returns `None` if the request has failed.
    fn on_response(&mut self, history: &mut History, pending: Pending, response: &Response) -> Option<()> {
        match (pending, response) {
            (Pending::Create, Response::CreateTopics(response)) => {
                let code = response.topics[0].error_code;
                assert!(code != ErrorCode::INVALID_CONFIG, "{response:?}");
                (code.is_ok() || code == ErrorCode::TOPIC_ALREADY_EXISTS).then(|| self.missing.remove(0))?;
            }
            (Pending::Produce(place, sent), Response::Produce(response)) => {
                let result = response.responses[0].partition_responses.first().filter(|it| it.error_code.is_ok())?;
                history.acknowledged += sent.len() as u64;
                for (offset, entry) in (result.base_offset..).map(Offset).zip(sent) {
                    history.note(&place.topic, place.partition, offset, entry);
                    history.partitions.entry(place.partition).or_default().high_watermark = offset.next();
                }
            }
            (Pending::Fetch(place, from), Response::Fetch(response)) => {
                drop(self.fetched(history, &place, from, response))
            }
            (Pending::SetTiered(is_tiered), Response::IncrementalAlterConfigs(response)) => {
                assert!(response.responses[0].error_code != ErrorCode::INVALID_CONFIG, "{response:?}");
                history.is_tiered = response.responses[0].error_code.is_ok().then_some(is_tiered);
            }
            (Pending::Commit, Response::OffsetCommit(response)) => {
                history.has_committed_offset |= response.topics[0].partitions[0].error_code.is_ok();
            }
            (Pending::Committed, Response::OffsetFetch(response)) => {
                let group = response.groups.first().filter(|group| group.error_code.is_ok())?;
                let offset = group.topics.first().map_or(-1, |topic| topic.partitions[0].committed_offset);
                history.audit.as_mut()?.committed = Some(Offset(offset));
            }
            (Pending::Start(place), Response::ListOffsets(response)) => {
                let start = listed(response)?;
                history.audit.as_mut()?.scans.insert(place.partition, Scan { start, end: start, ..Scan::default() });
                self.scan(place, start);
            }
            (Pending::Scan(place, from), Response::Fetch(response)) => self.scanned(history, place, from, response)?,
            (Pending::Lookup(place, timestamp), Response::ListOffsets(response)) => {
                let (found, scan) = (listed(response)?, history.audit.as_mut()?.scans.get_mut(&place.partition)?);
                let first = scan.records.iter().find(|(_, entry)| entry.timestamp >= timestamp).map(|it| *it.0);
                assert_eq!(Some(found), first, "the lookup of {timestamp:?} in {place:?}");
                scan.is_complete = true;
            }
            _ => {}
        }
        Some(())
    }

    /// Returns the records, and the bytes of their batches.
    fn fetched(
        &self,
        history: &mut History,
        place: &Place,
        from: Offset,
        response: &FetchResponse,
    ) -> Option<(Vec<(Offset, Entry)>, u64)> {
        let data = response.responses.first()?.partitions.first()?;
        // The error for a missing or corrupt object. Only a deposed leader may ask for one that was deleted.
        assert!(
            data.error_code != ErrorCode::UNKNOWN_SERVER_ERROR || history.audit.is_none(),
            "{place:?} at {from}: {data:?}"
        );
        let Some(Records::Bytes(batches)) = data.records.as_ref().filter(|_| data.error_code.is_ok()) else {
            return None;
        };
        // `now` is that of the last act, and the response is later by less than the pace.
        let now = Timestamp(self.now.wall.0 + history.plan.pace_ms.cast_signed());
        history.saw_start(&place.topic, place.partition, Offset(data.log_start_offset), now);
        Some((history.fetched(&place.topic, place.partition, from, data, batches), batches.len() as u64))
    }

    fn scanned(&mut self, history: &mut History, place: Place, from: Offset, response: &FetchResponse) -> Option<()> {
        let (records, bytes) = self.fetched(history, &place, from, response)?;
        let data = &response.responses[0].partitions[0];
        let is_static = place.topic == TIERED && history.plan.retention.is_none();
        let scan = history.audit.as_mut()?.scans.get_mut(&place.partition)?;
        if let Some(Records::Bytes(batches)) = &data.records {
            let last = record::Batches::new(batches).map_while(Result::ok).last();
            scan.end = last.map_or(from, |(header, _)| header.next_offset());
        }
        (scan.high_watermark, scan.bytes) = (Offset(data.high_watermark), scan.bytes + bytes);
        scan.records.extend(records);
        if scan.end.0 < data.last_stable_offset {
            let end = scan.end;
            self.scan(place, end);
            return Some(());
        }
        let at = usize::try_from(self.rng.below(scan.records.len().max(1) as u64)).expect("few");
        match scan.records.values().nth(at).filter(|_| is_static) {
            Some(entry) => self.list_offset(&place, entry.timestamp.0, Pending::Lookup(place.clone(), entry.timestamp)),
            None => scan.is_complete = true,
        }
        Some(())
    }
}

fn listed(response: &ListOffsetsResponse) -> Option<Offset> {
    response.topics.first()?.partitions.first().filter(|it| it.error_code.is_ok()).map(|it| Offset(it.offset))
}

admin_actor!(TieredClient);
