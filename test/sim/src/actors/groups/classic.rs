//! The classic protocol, eager or cooperative, for members that share a group with those of the consumer protocol.

use super::connection::RETRIABLE;
use super::member::{Member, Outgoing, RETRY_BACKOFF_MS};
use super::{by_name, flatten};
use crate::groups::{Assignment, TOPICS};
use bytes::Bytes;
use client::TopicPartition;
use types::codec::{Reader, Writer};
use types::{ErrorCode, Instant, Text};
use wire::join_group_request::JoinGroupRequestProtocol;
use wire::leave_group_request::MemberIdentity;
use wire::sync_group_request::SyncGroupRequestAssignment;
use wire::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse,
    LeaveGroupRequest, Request, Response, SyncGroupRequest, consumer_protocol_assignment,
    consumer_protocol_subscription,
};

const PROTOCOL_TYPE: &str = "consumer";
/// Of the subscription and the assignment.
const VERSION: i16 = 3;

#[derive(Default)]
pub(super) struct Classic {
    pub member_id: Text,
    /// The SyncGroup request that follows a successful join.
    sync: Option<SyncGroupRequest>,
    is_synced: bool,
    /// The subscription and the partitions that were current at the last join. A change of either starts a rebalance.
    joined_with: (Vec<Text>, Vec<TopicPartition>),
}

impl Member {
    fn classic(&mut self) -> &mut Classic {
        self.process.classic.as_mut().expect("a classic member")
    }

    fn protocol_name(&self) -> Text {
        Text::from_static(if self.plan.is_cooperative { "cooperative" } else { "eager" })
    }

    pub(super) fn classic_request(&mut self, now: Instant) -> Outgoing {
        let (group_id, group_instance_id) = (self.plan.group.clone(), self.plan.instance_id.clone());
        let member_id = self.classic().member_id.clone();
        let immediate = |request: Request| Outgoing { request, report: None, hold_ms: 0 };
        if self.process.is_leaving {
            let members = vec![MemberIdentity { member_id, group_instance_id, ..Default::default() }];
            return immediate(LeaveGroupRequest { group_id, members, ..Default::default() }.into());
        }
        if let Some(sync) = self.classic().sync.clone() {
            return Outgoing { request: sync.into(), report: None, hold_ms: self.plan.rebalance_timeout_ms };
        }
        let partitions = TOPICS.into_iter().flat_map(|name| self.history.borrow().partitions(&Text::from_static(name)));
        let current = (self.process.topics.clone(), partitions.collect());
        if self.classic().is_synced && self.classic().joined_with == current {
            let generation_id = self.process.epoch;
            let request =
                HeartbeatRequest { group_id, generation_id, member_id, group_instance_id, ..Default::default() };
            return immediate(request.into());
        }
        (self.classic().is_synced, self.classic().joined_with) = (false, current);
        if !self.plan.is_cooperative {
            self.set_owned(now, Assignment::new());
        }
        let request = self.join(member_id).into();
        Outgoing { request, report: Some((0, self.process.owned.clone())), hold_ms: self.plan.rebalance_timeout_ms }
    }

    fn join(&self, member_id: Text) -> JoinGroupRequest {
        let topic = |(topic, partitions)| consumer_protocol_subscription::TopicPartition { topic, partitions };
        let subscription = ConsumerProtocolSubscription {
            topics: self.process.topics.clone(),
            owned_partitions: by_name(&self.process.owned).into_iter().map(topic).collect(),
            generation_id: if self.process.epoch > 0 { self.process.epoch } else { -1 },
            ..Default::default()
        };
        let metadata = encode(|writer| subscription.encode(writer, VERSION));
        JoinGroupRequest {
            group_id: self.plan.group.clone(),
            session_timeout_ms: i32::try_from(self.plan.session_timeout_ms).expect("small"),
            rebalance_timeout_ms: self.rebalance_timeout_ms(),
            member_id,
            group_instance_id: self.plan.instance_id.clone(),
            protocol_type: Text::from_static(PROTOCOL_TYPE),
            protocols: vec![JoinGroupRequestProtocol { name: self.protocol_name(), metadata, ..Default::default() }],
            ..Default::default()
        }
    }

    pub(super) fn on_classic_response(&mut self, now: Instant, response: &Response) {
        self.process.next_request = now;
        let sync = self.classic().sync.take();
        let code = match response {
            Response::JoinGroup(response) => response.error_code,
            Response::SyncGroup(response) => response.error_code,
            Response::Heartbeat(response) => response.error_code,
            other => panic!("unexpected response: {other:?}"),
        };
        match (response, code) {
            (Response::JoinGroup(response), ErrorCode::NONE) => self.joined(response),
            (Response::JoinGroup(response), ErrorCode::MEMBER_ID_REQUIRED) => {
                self.classic().member_id = response.member_id.clone();
            }
            (Response::SyncGroup(response), ErrorCode::NONE) => {
                self.synced(now, sync.expect("it was sent").generation_id, &response.assignment);
            }
            (_, ErrorCode::NONE) => {
                self.ownership().heartbeat_accepted(now, self.plan.slot, self.process.epoch);
                self.process.next_request = now.plus_ms(self.plan.session_timeout_ms / 4);
            }
            (_, ErrorCode::REBALANCE_IN_PROGRESS) => {
                self.classic().is_synced = false;
                // It keeps its partitions until it has finished processing their records.
                self.process.next_request = now.plus_ms(self.rng.below(100));
            }
            (_, ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::ILLEGAL_GENERATION) => {
                self.end_tenure(now);
                self.classic().is_synced = false;
                self.process.next_request = now.plus_ms(RETRY_BACKOFF_MS);
                if code == ErrorCode::UNKNOWN_MEMBER_ID {
                    self.classic().member_id = Text::default();
                }
            }
            (_, ErrorCode::FENCED_INSTANCE_ID) if self.plan.instance_id.is_some() => self.process.has_ended = true,
            _ if RETRIABLE.contains(&code) => self.retry(now),
            _ => panic!("a request of the classic member {} fails: {response:?}", self.process.id),
        }
    }

    fn joined(&mut self, response: &JoinGroupResponse) {
        let assigns = response.leader == response.member_id && !response.skip_assignment;
        let sync = SyncGroupRequest {
            group_id: self.plan.group.clone(),
            generation_id: response.generation_id,
            member_id: response.member_id.clone(),
            group_instance_id: self.plan.instance_id.clone(),
            protocol_type: Some(Text::from_static(PROTOCOL_TYPE)),
            protocol_name: Some(self.protocol_name()),
            assignments: if assigns { self.assign(response) } else { Vec::new() },
            ..Default::default()
        };
        let classic = self.classic();
        (classic.member_id, classic.sync) = (response.member_id.clone(), Some(sync));
        if response.skip_assignment {
            // Topics may have grown while this static leader was away.
            classic.joined_with = Default::default();
        }
    }

    /// Assigns round robin. A partition that another member still owns stays unassigned until the next rebalance.
    fn assign(&self, response: &JoinGroupResponse) -> Vec<SyncGroupRequestAssignment> {
        let decode = |metadata: &Bytes| {
            let mut reader = Reader::new(metadata.clone());
            let version = reader.i16().expect("a version");
            let subscription = ConsumerProtocolSubscription::decode(&mut reader, version).expect("a subscription");
            let owned = flatten(subscription.owned_partitions.iter().map(|one| (&one.topic, &one.partitions)));
            (subscription.topics, owned)
        };
        let mut members: Vec<_> =
            response.members.iter().map(|one| (&one.member_id, decode(&one.metadata), Assignment::new())).collect();
        members.sort_by_key(|(id, ..)| *id);
        let topic_partitions =
            TOPICS.into_iter().flat_map(|name| self.history.borrow().partitions(&Text::from_static(name)));
        for (turn, topic_partition) in topic_partitions.enumerate() {
            let subscribers: Vec<usize> =
                (0..members.len()).filter(|at| members[*at].1.0.contains(&topic_partition.0)).collect();
            let Some(chosen) = subscribers.get(turn % subscribers.len().max(1)).copied() else { continue };
            if members
                .iter()
                .enumerate()
                .all(|(at, (_, (_, owned), _))| at == chosen || !owned.contains(&topic_partition))
            {
                members[chosen].2.insert(topic_partition);
            }
        }
        let topic = |(topic, partitions)| consumer_protocol_assignment::TopicPartition { topic, partitions };
        let of_member = |(member_id, _, assigned): (&Text, _, Assignment)| {
            let assigned_partitions = by_name(&assigned).into_iter().map(topic).collect();
            let assignment = ConsumerProtocolAssignment { assigned_partitions, ..Default::default() };
            let assignment = encode(|writer| assignment.encode(writer, VERSION));
            SyncGroupRequestAssignment { member_id: member_id.clone(), assignment, ..Default::default() }
        };
        members.into_iter().map(of_member).collect()
    }

    fn synced(&mut self, now: Instant, generation: i32, assignment: &Bytes) {
        let mut reader = Reader::new(assignment.clone());
        // A member that the leader left out gets no bytes at all.
        let decoded = reader.i16().ok().map(|version| ConsumerProtocolAssignment::decode(&mut reader, version));
        let topics = decoded.map_or(Vec::new(), |decoded| decoded.expect("an assignment").assigned_partitions);
        let assigned = flatten(topics.iter().map(|one| (&one.topic, &one.partitions)));
        let has_revoked = !self.process.owned.is_subset(&assigned);
        let is_subscribed = assigned.iter().all(|(topic, _)| self.process.topics.contains(topic));
        self.end_tenure(now);
        self.process.epoch = generation;
        self.ownership().heartbeat_accepted(now, self.plan.slot, generation);
        self.set_owned(now, assigned);
        self.classic().is_synced = !has_revoked && is_subscribed;
        self.process.next_request = now.plus_ms(RETRY_BACKOFF_MS);
    }
}

fn encode(body: impl FnOnce(&mut Writer)) -> Bytes {
    let mut writer = Writer::default();
    writer.i16(VERSION);
    body(&mut writer);
    writer.buffer.freeze()
}
