//! The share sessions of one member: fetches records, holds them for a while, and acknowledges them in every way.

use super::pick;
use crate::groups::{AckType, Assignment, Delivery, History};
use client::{Call, Cluster, Failure, Target, TopicPartition};
use record::{Batches, Header, records};
use std::collections::{BTreeMap, BTreeSet};
use types::{ErrorCode, Instant, NodeId, PartitionIndex, Rng, Text, TopicId};
use wire::share_fetch_response::PartitionData;
use wire::{
    Records, Request, Response, ShareAcknowledgeRequest, ShareFetchRequest, share_acknowledge_request,
    share_fetch_request,
};

const CLOSE_EPOCH: i32 = -1;
const BATCH_BYTES_MAX: usize = 1 << 20;
const ERROR_BACKOFF_MS: u64 = 50;

/// Errors that a correct client can get under faults.
const EXPECTED: [ErrorCode; 13] = [
    ErrorCode::SHARE_SESSION_NOT_FOUND,
    ErrorCode::INVALID_SHARE_SESSION_EPOCH,
    ErrorCode::INVALID_RECORD_STATE,
    ErrorCode::NOT_LEADER_OR_FOLLOWER,
    ErrorCode::FENCED_LEADER_EPOCH,
    ErrorCode::FENCED_STATE_EPOCH,
    ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode::UNKNOWN_TOPIC_ID,
    ErrorCode::REQUEST_TIMED_OUT,
    ErrorCode::COORDINATOR_NOT_AVAILABLE,
    ErrorCode::LEADER_NOT_AVAILABLE,
    ErrorCode::OFFSET_NOT_AVAILABLE,
    ErrorCode::KAFKA_STORAGE_ERROR,
];

/// An acknowledgement of one offset, and the index of its delivery in the history.
struct Ack {
    offset: i64,
    delivery: usize,
    ack_type: AckType,
}

struct Held {
    delivery: usize,
    is_gap: bool,
    due: Instant,
}

struct Pending {
    node: NodeId,
    call: Call,
    sent_at: Instant,
    epoch: i32,
    acquires: bool,
    acks: BTreeMap<TopicPartition, Vec<Ack>>,
}

#[derive(Default)]
struct Session {
    /// In the history.
    id: usize,
    epoch: i32,
    partitions: BTreeSet<TopicPartition>,
    held: BTreeMap<(TopicPartition, i64), Held>,
    pending: Option<Pending>,
    next_request: Instant,
}

pub struct ShareConsumer {
    group: Text,
    member: Text,
    rng: Rng,
    /// The limits and the acquire mode of each fetch.
    template: ShareFetchRequest,
    sessions: BTreeMap<NodeId, Session>,
    /// Brokers that may still receive a request that opens a session. It would replace the current one unnoticed.
    late_opens: BTreeSet<NodeId>,
}

impl ShareConsumer {
    pub fn new(group: Text, member: Text, seed: u64) -> ShareConsumer {
        let mut rng = Rng::new(seed);
        let template = ShareFetchRequest {
            group_id: Some(group.clone()),
            member_id: Some(member.clone()),
            max_wait_ms: pick(&mut rng, &[100, 200, 400]),
            min_bytes: pick(&mut rng, &[1, 1, 500]),
            max_bytes: pick(&mut rng, &[400, 1 << 20, 1 << 20]),
            max_records: pick(&mut rng, &[3, 10, 500]),
            batch_size: pick(&mut rng, &[2, 500]),
            share_acquire_mode: i8::from(rng.one_in(2)),
            ..Default::default()
        };
        ShareConsumer { group, member, rng, template, sessions: BTreeMap::new(), late_opens: BTreeSet::new() }
    }

    pub fn has_sessions(&self) -> bool {
        !self.sessions.is_empty()
    }

    pub fn next_wake(&self) -> Option<Instant> {
        self.sessions.values().filter(|session| session.pending.is_none()).map(|session| session.next_request).min()
    }

    /// The process ends with its requests in flight.
    pub fn crash(&mut self, history: &mut History) {
        for session in self.sessions.values().filter(|session| session.pending.is_some()) {
            session
                .partitions
                .iter()
                .for_each(|topic_partition| history.share(&self.group).partition(topic_partition).lost_fetches += 1);
        }
    }

    pub fn advance(&mut self, now: Instant, assigned: &Assignment, cluster: &mut Cluster, history: &mut History) {
        let mut wanted: BTreeMap<NodeId, BTreeSet<TopicPartition>> = BTreeMap::new();
        for topic_partition in assigned {
            cluster.want(now, &topic_partition.0);
            match cluster.topic(&topic_partition.0).and_then(|topic| topic.partition(topic_partition.1)?.leader) {
                Some(leader) => drop(wanted.entry(leader).or_default().insert(topic_partition.clone())),
                None => cluster.refresh_soon(now),
            }
        }
        let nodes: BTreeSet<NodeId> = wanted.keys().chain(self.sessions.keys()).copied().collect();
        for node in nodes {
            let (mut session, wanted) = (self.sessions.remove(&node).unwrap_or_default(), wanted.remove(&node));
            if session.pending.is_none() && session.next_request <= now {
                if session.epoch == 0 && wanted.is_none() {
                    continue;
                }
                self.send(now, node, &mut session, wanted, cluster, history);
            }
            self.sessions.insert(node, session);
        }
    }

    fn send(
        &mut self,
        now: Instant,
        node: NodeId,
        session: &mut Session,
        wanted: Option<BTreeSet<TopicPartition>>,
        cluster: &mut Cluster,
        history: &mut History,
    ) {
        if session.epoch == 0 {
            session.id = history.share(&self.group).open_session();
        }
        let epoch = if wanted.is_some() { session.epoch } else { CLOSE_EPOCH };
        let acks = self.due_acks(now, session, epoch == CLOSE_EPOCH, history);
        let is_renew_ack = acks.values().flatten().any(|ack| ack.ack_type == AckType::Renew);
        let (request, acquires): (Request, _) = match wanted {
            Some(wanted) if acks.is_empty() || self.rng.one_in(2) => {
                let mut fetch = self.fetch(session, wanted, &acks, history);
                if is_renew_ack {
                    (fetch.max_wait_ms, fetch.min_bytes, fetch.max_bytes, fetch.max_records) = (0, 0, 0, 0);
                    (fetch.batch_size, fetch.is_renew_ack) = (0, true);
                }
                (fetch.into(), !is_renew_ack)
            }
            Some(_) | None => {
                let request = self.acknowledge(epoch, &acks, history);
                (ShareAcknowledgeRequest { is_renew_ack, ..request }.into(), false)
            }
        };
        let call = cluster.call(now, Target::Node(node), request);
        session.pending = Some(Pending { node, call, sent_at: now, epoch, acquires, acks });
    }

    fn due_acks(
        &mut self,
        now: Instant,
        session: &mut Session,
        is_closing: bool,
        history: &mut History,
    ) -> BTreeMap<TopicPartition, Vec<Ack>> {
        let mut acks: BTreeMap<TopicPartition, Vec<Ack>> = BTreeMap::new();
        let is_healing = history.is_healing;
        let share = history.share(&self.group);
        session.held.retain(|(topic_partition, offset), held| {
            if held.due > now {
                return true;
            }
            let ack_type = match self.rng.below(20) {
                _ if held.is_gap => AckType::Gap,
                // A poison record, which uses up its attempts.
                _ if offset % 19 == 7 => AckType::Release,
                0 => AckType::Reject,
                1..4 if !is_healing => AckType::Release,
                4 if !is_healing && !is_closing => AckType::Renew,
                _ => AckType::Accept,
            };
            acks.entry(topic_partition.clone()).or_default().push(Ack {
                offset: *offset,
                delivery: held.delivery,
                ack_type,
            });
            if ack_type == AckType::Renew {
                held.due = now.plus_ms(self.rng.below(share.plan.lock_ms));
            } else {
                share.delivery(topic_partition, *offset, held.delivery).ack = Some((ack_type, now));
            }
            ack_type == AckType::Renew
        });
        if is_closing {
            for ((topic_partition, offset), held) in std::mem::take(&mut session.held) {
                let delivery = share.delivery(&topic_partition, offset, held.delivery);
                delivery.locked_until = delivery.locked_until.min(now);
            }
        }
        acks
    }

    fn fetch(
        &self,
        session: &mut Session,
        mut wanted: BTreeSet<TopicPartition>,
        acks: &BTreeMap<TopicPartition, Vec<Ack>>,
        history: &History,
    ) -> ShareFetchRequest {
        use share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic, ForgottenTopic};
        // A partition stays in the session for as long as it has records to acknowledge.
        wanted.extend(session.held.keys().map(|(topic_partition, _)| topic_partition).chain(acks.keys()).cloned());
        let listed = wanted.iter().filter(|topic_partition| {
            !session.partitions.contains(*topic_partition) || acks.contains_key(*topic_partition)
        });
        let partition = |topic_partition: &TopicPartition| FetchPartition {
            partition_index: topic_partition.1.0,
            acknowledgement_batches: ack_batches(
                acks.get(topic_partition),
                |first_offset, last_offset, acknowledge_types| AcknowledgementBatch {
                    first_offset,
                    last_offset,
                    acknowledge_types,
                    ..Default::default()
                },
            ),
            ..Default::default()
        };
        let topics = by_topic(listed, history, partition);
        let forgotten =
            by_topic(session.partitions.difference(&wanted), history, |topic_partition| topic_partition.1.0);
        session.partitions = wanted;
        ShareFetchRequest {
            share_session_epoch: session.epoch,
            topics: topics
                .map(|(topic_id, partitions)| FetchTopic { topic_id, partitions, ..Default::default() })
                .collect(),
            forgotten_topics_data: forgotten
                .map(|(topic_id, partitions)| ForgottenTopic { topic_id, partitions, ..Default::default() })
                .collect(),
            ..self.template.clone()
        }
    }

    fn acknowledge(
        &self,
        epoch: i32,
        acks: &BTreeMap<TopicPartition, Vec<Ack>>,
        history: &History,
    ) -> ShareAcknowledgeRequest {
        use share_acknowledge_request::{AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch};
        let partition = |topic_partition: &TopicPartition| AcknowledgePartition {
            partition_index: topic_partition.1.0,
            acknowledgement_batches: ack_batches(
                acks.get(topic_partition),
                |first_offset, last_offset, acknowledge_types| AcknowledgementBatch {
                    first_offset,
                    last_offset,
                    acknowledge_types,
                    ..Default::default()
                },
            ),
            ..Default::default()
        };
        let topic = |(topic_id, partitions)| AcknowledgeTopic { topic_id, partitions, ..Default::default() };
        ShareAcknowledgeRequest {
            group_id: Some(self.group.clone()),
            member_id: Some(self.member.clone()),
            share_session_epoch: epoch,
            topics: by_topic(acks.keys(), history, partition).map(topic).collect(),
            ..Default::default()
        }
    }

    /// The history gets a response that `is_lost` too, but the consumer continues as if it had timed out.
    pub fn receive(
        &mut self,
        now: Instant,
        call: Call,
        result: Result<Response, Failure>,
        is_lost: bool,
        cluster: &mut Cluster,
        history: &mut History,
    ) {
        let is_pending = |session: &Session| session.pending.as_ref().is_some_and(|pending| pending.call == call);
        let Some(node) = self.sessions.iter().find(|(_, session)| is_pending(session)).map(|(node, _)| *node) else {
            return;
        };
        let mut session = self.sessions.remove(&node).expect("it was found");
        let pending = session.pending.take().expect("it was found");
        let mut errors = Vec::new();
        let is_accepted = match &result {
            Ok(response) => self.record(now, &mut session, &pending, response, &mut errors, history),
            Err(failure) => {
                if pending.epoch == 0 && *failure != Failure::NotSent {
                    self.late_opens.insert(node);
                }
                false
            }
        };
        if !is_accepted && pending.acquires && !matches!(result, Err(Failure::NotSent)) {
            session
                .partitions
                .iter()
                .for_each(|topic_partition| history.share(&self.group).partition(topic_partition).lost_fetches += 1);
        }
        errors.retain(|code| !code.is_ok());
        // Acknowledging an offset that a new leader has not delivered yet is an invalid request.
        let is_expected = |code| EXPECTED.contains(code) || *code == ErrorCode::INVALID_REQUEST && is_accepted;
        assert!(errors.iter().all(is_expected), "a request of {} fails: {result:?}", self.member);
        if is_accepted && !is_lost && pending.epoch != CLOSE_EPOCH {
            session.epoch += 1;
        } else {
            session = Session::default();
        }
        let has_failed = !is_accepted || !errors.is_empty();
        session.next_request = now.plus_ms(if has_failed { ERROR_BACKOFF_MS } else { 1 + self.rng.below(30) });
        if has_failed {
            cluster.refresh_soon(now);
        }
        self.sessions.insert(node, session);
    }

    /// Adds a response to the history, and returns whether the session accepted the request.
    fn record(
        &mut self,
        now: Instant,
        session: &mut Session,
        pending: &Pending,
        response: &Response,
        errors: &mut Vec<ErrorCode>,
        history: &mut History,
    ) -> bool {
        let topic_partition = |history: &History, id, index| {
            (history.topic_name(id).expect("it was requested").clone(), PartitionIndex(index))
        };
        let code = match response {
            Response::ShareFetch(response) => {
                for (topic, data) in
                    response.responses.iter().flat_map(|one| one.partitions.iter().map(move |data| (one, data)))
                {
                    let (topic_partition, ack_code) = (
                        topic_partition(history, topic.topic_id, data.partition_index),
                        ErrorCode(data.acknowledge_error_code),
                    );
                    errors.extend([data.error_code, ack_code]);
                    self.confirm(now, &topic_partition, ack_code, pending, history);
                    if !data.error_code.is_ok() {
                        history.share(&self.group).partition(&topic_partition).lost_fetches += 1;
                    }
                    self.hold(now, session, pending, &topic_partition, data, history);
                }
                response.error_code
            }
            Response::ShareAcknowledge(response) => {
                for (topic, data) in
                    response.responses.iter().flat_map(|one| one.partitions.iter().map(move |data| (one, data)))
                {
                    errors.push(data.error_code);
                    self.confirm(
                        now,
                        &topic_partition(history, topic.topic_id, data.partition_index),
                        data.error_code,
                        pending,
                        history,
                    );
                }
                response.error_code
            }
            other => panic!("unexpected response: {other:?}"),
        };
        errors.push(code);
        if code.is_ok() {
            history.share(&self.group).session_accepted(session.id, pending.sent_at);
        }
        code.is_ok()
    }

    fn confirm(
        &self,
        now: Instant,
        topic_partition: &TopicPartition,
        code: ErrorCode,
        pending: &Pending,
        history: &mut History,
    ) {
        let share = history.share(&self.group);
        let renewed_until = share.lock_end(pending.sent_at);
        for ack in pending.acks.get(topic_partition).into_iter().flatten().filter(|_| code.is_ok()) {
            let delivery = share.delivery(topic_partition, ack.offset, ack.delivery);
            if ack.ack_type != AckType::Renew {
                delivery.confirmed_at = Some(now);
            } else if now < delivery.locked_until {
                delivery.locked_until = renewed_until;
            }
        }
    }

    fn hold(
        &mut self,
        now: Instant,
        session: &mut Session,
        pending: &Pending,
        topic_partition: &TopicPartition,
        data: &PartitionData,
        history: &mut History,
    ) {
        let (node, mut values) = (pending.node, values(&data.records));
        let is_healing = history.is_healing;
        let share = history.share(&self.group);
        let is_replaceable = pending.epoch == 0 && self.late_opens.contains(&node);
        let locked_until = if is_replaceable { now } else { share.lock_end(pending.sent_at) };
        for acquired in &data.acquired_records {
            let hold_ms =
                if is_healing { 1 } else { pick(&mut self.rng, &[1, 1, 1, 100, 300, 2 * share.plan.lock_ms]) };
            let due = now.plus_ms(self.rng.below(hold_ms));
            for offset in acquired.first_offset..=acquired.last_offset {
                let all = share.partition(topic_partition).deliveries.entry(offset).or_default();
                // The leader reads only headers, so it cannot know which offsets compaction has removed from a batch.
                let is_job = data_batches(&data.records)
                    .any(|(header, _)| (header.base_offset.0..header.next_offset().0).contains(&offset));
                assert!(is_job, "{} has locked offset {offset} of {topic_partition:?}, which is not a job", self.group);
                let value = values.remove(&offset);
                session.held.insert(
                    (topic_partition.clone(), offset),
                    Held { delivery: all.len(), is_gap: value.is_none(), due },
                );
                all.push(Delivery {
                    member: self.member.clone(),
                    node,
                    session: session.id,
                    count: acquired.delivery_count,
                    requested_at: pending.sent_at,
                    received_at: now,
                    value,
                    locked_until,
                    ack: None,
                    confirmed_at: None,
                });
            }
        }
    }
}

/// The values of the data records, by offset.
fn values(batches: &Records) -> BTreeMap<i64, Option<Vec<u8>>> {
    let mut values = BTreeMap::new();
    for (_, batch) in data_batches(batches) {
        let mut all = records(batch, BATCH_BYTES_MAX).expect("a valid batch");
        while let Some(record) = all.next_record().expect("a valid record") {
            values.insert(record.offset.0, record.value.map(<[u8]>::to_vec));
        }
    }
    values
}

/// One batch for each run of consecutive offsets, with a single type if they all have the same.
fn ack_batches<B>(acks: Option<&Vec<Ack>>, batch: impl Fn(i64, i64, Vec<i8>) -> B) -> Vec<B> {
    let runs = acks.into_iter().flat_map(|acks| acks.chunk_by(|one, next| one.offset + 1 == next.offset));
    let of_run = |run: &[Ack]| {
        let is_uniform = run.iter().all(|ack| ack.ack_type == run[0].ack_type);
        let types = run.iter().take(if is_uniform { 1 } else { run.len() }).map(|ack| ack.ack_type as i8);
        batch(run[0].offset, run[run.len() - 1].offset, types.collect())
    };
    runs.map(of_run).collect()
}

fn by_topic<'a, P>(
    topic_partitions: impl Iterator<Item = &'a TopicPartition>,
    history: &History,
    partition: impl Fn(&TopicPartition) -> P,
) -> std::collections::btree_map::IntoIter<TopicId, Vec<P>> {
    let mut topics: BTreeMap<TopicId, Vec<P>> = BTreeMap::new();
    topic_partitions.for_each(|topic_partition| {
        topics.entry(history.topic_id(&topic_partition.0)).or_default().push(partition(topic_partition))
    });
    topics.into_iter()
}

fn data_batches(batches: &Records) -> impl Iterator<Item = (Header, &[u8])> {
    let Records::Bytes(bytes) = batches else { panic!("a decoded response holds its records") };
    let has_data = |header: &Header| !header.attributes.is_control() && header.record_count > 0;
    Batches::new(bytes).map_while(Result::ok).filter(move |(header, _)| has_data(header))
}
