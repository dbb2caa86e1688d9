//! The heartbeats of the consumer (KIP-848), share (KIP-932) and streams (KIP-1071) protocols.

use super::connection::RETRIABLE;
use super::member::{Member, Outgoing};
use super::{by_name, flatten};
use crate::groups::{Assignment, GroupType, SOURCE_SUBTOPOLOGY, STATEFUL_SUBTOPOLOGY, STATEFUL_TASKS, TOPICS};
use types::{ErrorCode, Instant, Text, TopicId};
use wire::consumer_group_heartbeat_request::TopicPartitions;
use wire::streams_group_heartbeat_request::{Subtopology, TaskIds, TopicInfo, Topology};
use wire::{ConsumerGroupHeartbeatRequest, Response, ShareGroupHeartbeatRequest, StreamsGroupHeartbeatRequest};

const LEAVE_EPOCH: i32 = -1;
/// A static member that will return.
const STATIC_LEAVE_EPOCH: i32 = -2;
const ASSIGNMENT_DELAYED: i8 = 5;

impl Member {
    pub(super) fn heartbeat(&mut self) -> Outgoing {
        let epoch = match (self.process.is_leaving, &self.plan.instance_id) {
            (false, _) => self.process.epoch,
            (true, Some(_)) if !self.rng.one_in(4) => STATIC_LEAVE_EPOCH,
            (true, _) => LEAVE_EPOCH,
        };
        let repeats = self.process.may_be_overwritten && self.history.borrow().is_healing;
        let is_full = std::mem::take(&mut self.process.sends_all) || epoch == 0 || repeats;
        let reports = std::mem::take(&mut self.process.owned_changed) || is_full;
        let request = match self.plan.group_type {
            GroupType::Consumer => self.consumer_heartbeat(epoch, is_full, reports).into(),
            GroupType::Streams => self.streams_heartbeat(epoch, reports).into(),
            GroupType::Share => ShareGroupHeartbeatRequest {
                group_id: self.plan.group.clone(),
                member_id: self.process.id.clone(),
                member_epoch: epoch,
                subscribed_topic_names: is_full.then(|| self.process.topics.clone()),
                ..Default::default()
            }
            .into(),
        };
        Outgoing { request, report: reports.then(|| (epoch, self.process.owned.clone())), hold_ms: 0 }
    }

    fn consumer_heartbeat(&self, member_epoch: i32, is_full: bool, reports: bool) -> ConsumerGroupHeartbeatRequest {
        let process = &self.process;
        let topic = |(name, partitions)| {
            let topic_id = self.history.borrow().topic_id(&name);
            TopicPartitions { topic_id, partitions, ..Default::default() }
        };
        ConsumerGroupHeartbeatRequest {
            group_id: self.plan.group.clone(),
            member_id: process.id.clone(),
            member_epoch,
            instance_id: self.plan.instance_id.clone(),
            rebalance_timeout_ms: if is_full { self.rebalance_timeout_ms() } else { -1 },
            subscribed_topic_names: is_full.then(|| process.topics.clone()),
            subscribed_topic_regex: process.pattern.clone().filter(|_| is_full),
            server_assignor: process.assignor.clone().filter(|_| is_full),
            topic_partitions: reports.then(|| by_name(&process.owned).into_iter().map(topic).collect()),
            ..Default::default()
        }
    }

    fn streams_heartbeat(&self, member_epoch: i32, reports: bool) -> StreamsGroupHeartbeatRequest {
        let task_ids = |(subtopology_id, partitions)| TaskIds { subtopology_id, partitions, ..Default::default() };
        let tasks = |tasks: &Assignment| reports.then(|| by_name(tasks).into_iter().map(task_ids).collect());
        let is_join = member_epoch == 0;
        StreamsGroupHeartbeatRequest {
            group_id: self.plan.group.clone(),
            member_id: self.process.id.clone(),
            member_epoch,
            instance_id: self.plan.instance_id.clone(),
            rebalance_timeout_ms: if is_join { self.rebalance_timeout_ms() } else { -1 },
            topology: is_join.then(|| self.topology()),
            // Two slots are threads of one process.
            process_id: is_join.then(|| Text::from(format!("process-{}", self.plan.slot / 2))),
            client_tags: is_join.then(Vec::new),
            active_tasks: tasks(&self.process.owned),
            standby_tasks: tasks(&self.process.standby),
            warmup_tasks: tasks(&Assignment::new()),
            ..Default::default()
        }
    }

    fn topology(&self) -> Topology {
        let internal = |suffix: &str, partitions| TopicInfo {
            name: Text::from(format!("{}-{suffix}", self.plan.group)),
            partitions,
            replication_factor: self.plan.replicas,
            ..Default::default()
        };
        let repartition = internal("repartition", STATEFUL_TASKS);
        let source = Subtopology {
            subtopology_id: Text::from_static(SOURCE_SUBTOPOLOGY),
            source_topics: vec![Text::from_static(TOPICS[0])],
            repartition_sink_topics: vec![repartition.name.clone()],
            ..Default::default()
        };
        let stateful = Subtopology {
            subtopology_id: Text::from_static(STATEFUL_SUBTOPOLOGY),
            repartition_source_topics: vec![repartition],
            state_changelog_topics: vec![internal("changelog", 0)],
            ..Default::default()
        };
        Topology { subtopologies: vec![source, stateful], ..Default::default() }
    }

    pub(super) fn rebalance_timeout_ms(&self) -> i32 {
        i32::try_from(self.plan.rebalance_timeout_ms).expect("small")
    }

    pub(super) fn on_heartbeat_response(&mut self, now: Instant, response: &Response) {
        macro_rules! fields {
            ($response:expr, $assignment:expr) => {
                ($response.error_code, $response.member_epoch, $response.heartbeat_interval_ms, $assignment)
            };
        }
        macro_rules! partitions {
            ($response:expr) => {
                $response.assignment.as_ref().map(|assignment| {
                    self.resolve(assignment.topic_partitions.iter().map(|topic| (topic.topic_id, &topic.partitions)))
                })
            };
        }
        let tasks = |tasks: &Vec<wire::streams_group_heartbeat_response::TaskIds>| {
            flatten(tasks.iter().map(|ids| (&ids.subtopology_id, &ids.partitions)))
        };
        let mut standby = None;
        let (code, epoch, interval_ms, assignment) = match response {
            Response::ConsumerGroupHeartbeat(response) => fields!(response, partitions!(response)),
            Response::ShareGroupHeartbeat(response) => fields!(response, partitions!(response)),
            Response::StreamsGroupHeartbeat(response) => {
                if let Some(active) = response.active_tasks.as_ref().filter(|_| self.plan.instance_id.is_some()) {
                    self.check_inheritance(tasks(active), response);
                }
                standby = response.standby_tasks.as_ref().map(tasks);
                fields!(response, response.active_tasks.as_ref().map(|active| Some(tasks(active))))
            }
            other => panic!("unexpected response: {other:?}"),
        };
        if !code.is_ok() {
            return self.on_heartbeat_error(now, code, response);
        }
        assert!(
            epoch >= self.process.epoch,
            "{} goes back from epoch {}: {response:?}",
            self.process.id,
            self.process.epoch
        );
        self.process.epoch = epoch;
        self.ownership().heartbeat_accepted(now, self.plan.slot, epoch);
        self.process.next_request = now.plus_ms(u64::try_from(interval_ms).expect("a heartbeat interval is positive"));
        if let Some(standby) = standby.filter(|standby| *standby != self.process.standby) {
            let is_disjoint = assignment.iter().flatten().all(|active| active.is_disjoint(&standby));
            assert!(is_disjoint, "{} has a task as active and as standby: {response:?}", self.process.id);
            (self.process.standby, self.process.owned_changed) = (standby, true);
        }
        match assignment {
            Some(Some(assignment)) => self.reconcile(now, assignment),
            // A full request makes the coordinator repeat the assignment, when the topic may be known.
            Some(None) => self.process.sends_all = true,
            None => {}
        }
        if self.process.owned_changed {
            self.process.next_request = now;
        }
    }

    /// A static member that joins in its predecessor's epoch has caused no rebalance, so it must have all of its tasks.
    fn check_inheritance(&mut self, active: Assignment, response: &wire::StreamsGroupHeartbeatResponse) {
        let (epoch, last) = &self.last_tasks;
        let is_delayed = response.status.iter().flatten().any(|status| status.status_code == ASSIGNMENT_DELAYED);
        if self.process.epoch == 0 && response.member_epoch == *epoch && !is_delayed {
            assert!(active.is_superset(last), "{} does not inherit {last:?}: {response:?}", self.process.id);
        }
        self.last_tasks = (response.member_epoch, active);
    }

    /// `None` if a topic is not in the metadata yet.
    fn resolve<'a>(&self, topics: impl Iterator<Item = (TopicId, &'a Vec<i32>)>) -> Option<Assignment> {
        let history = self.history.borrow();
        let named: Option<Vec<_>> =
            topics.map(|(id, partitions)| Some((history.topic_name(id)?, partitions))).collect();
        named.map(flatten)
    }

    fn on_heartbeat_error(&mut self, now: Instant, code: ErrorCode, response: &Response) {
        match code {
            _ if RETRIABLE.contains(&code) => self.retry(now),
            // A late request of an earlier process can take the instance id. A client exits, and is started again.
            ErrorCode::UNRELEASED_INSTANCE_ID | ErrorCode::FENCED_INSTANCE_ID if self.plan.instance_id.is_some() => {
                self.process.has_ended = true;
            }
            // The last one follows when the group has become a classic group without this member.
            ErrorCode::FENCED_MEMBER_EPOCH | ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::GROUP_ID_NOT_FOUND
                if self.process.epoch > 0 =>
            {
                self.end_tenure(now);
                self.process.next_request = now;
            }
            _ => panic!("a heartbeat of {} in epoch {} fails: {response:?}", self.process.id, self.process.epoch),
        }
    }
}
