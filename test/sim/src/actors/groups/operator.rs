//! Creates the topics and group configs, then grows topics, deletes records, moves leaders and blocks dead letters.
//! It also tries to delete a protected topic.

use super::pick;
use crate::actors::SharedOracle;
use crate::actors::admin::{NewTopic, create};
use crate::groups::{DEAD_LETTERS, LATE_TOPIC, SharedHistory, TOPICS};
use crate::host::Host;
use client::{Admin, Options, Target};
use std::collections::VecDeque;
use types::{ErrorCode, Instant, Now, Rng, Text, TopicId};
use wire::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use wire::create_partitions_request::CreatePartitionsTopic;
use wire::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use wire::delete_topics_request::DeleteTopicState;
use wire::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::{
    AlterPartitionReassignmentsRequest, CreatePartitionsRequest, DeleteRecordsRequest, DeleteTopicsRequest,
    ElectLeadersRequest, IncrementalAlterConfigsRequest, Request, Response,
};

const TIMEOUT_MS: u64 = 1000;
const TOPIC_RESOURCE: i8 = 2;
const PARTITIONS_MAX: i32 = 4;

pub struct GroupOperator {
    host: Host<Admin>,
    oracle: SharedOracle,
    history: SharedHistory,
    rng: Rng,
    /// Each is repeated until it succeeds, before the next is sent.
    setup: VecDeque<Request>,
    late_topic: NewTopic,
    /// The id of the late topic, once it was created with deletion protection.
    protected: Option<TopicId>,
    is_waiting: bool,
    has_blocked_dead_letters: bool,
    next_act: Instant,
}

impl GroupOperator {
    pub fn new(
        options: Options,
        oracle: SharedOracle,
        history: SharedHistory,
        setup: Vec<Request>,
        replicas: i16,
    ) -> GroupOperator {
        let protection =
            history.borrow().has_delay().then(|| ("vltava.deletion.protection".to_owned(), "true".to_owned()));
        let configs = Vec::from_iter(protection);
        GroupOperator {
            rng: Rng::new(!options.seed),
            host: Host::new(Admin::new(Options { metadata_max_age_ms: 200, ..options })),
            oracle,
            history,
            setup: setup.into(),
            late_topic: NewTopic { name: Text::from_static(LATE_TOPIC), partitions: 1, replicas, configs },
            protected: None,
            is_waiting: false,
            has_blocked_dead_letters: false,
            next_act: Instant(0),
        }
    }

    fn act(&mut self, now: Now) {
        let now = now.at;
        if self.next_act == Instant(0) {
            self.host.engine.cluster.want_all(now, true);
        }
        let is_set_up = self.history.borrow().is_set_up;
        self.next_act = now.plus_ms(if is_set_up { 50 + self.rng.below(500) } else { 20 });
        if let Some(request) = self.setup.front().filter(|_| !self.is_waiting) {
            self.is_waiting = true;
            self.host.engine.send(now, Target::Controller, request.clone(), TIMEOUT_MS);
        }
        if !is_set_up {
            return;
        }
        let is_healing = self.history.borrow().is_healing;
        let change = match self.rng.below(10) {
            // Repeated, because a late request may block the topic again.
            _ if is_healing => self.has_blocked_dead_letters.then(|| allow_dead_letters(true)),
            0 => self.grow(),
            1 => Some((Target::Controller, self.protected.map_or_else(|| create(&self.late_topic).into(), delete))),
            2 => self.delete_records(),
            3..6 => self.rotate_replicas(),
            6..9 => {
                Some((Target::Controller, ElectLeadersRequest { topic_partitions: None, ..Default::default() }.into()))
            }
            _ => self.toggle_dead_letters(),
        };
        if let Some((target, request)) = change {
            self.host.engine.send_once(now, target, request, TIMEOUT_MS);
        }
    }

    /// While the topic takes no dead letters, records wait in the state "archiving", also across failovers.
    fn toggle_dead_letters(&mut self) -> Option<(Target, Request)> {
        let history = self.history.borrow();
        // Runs with several share groups leave the topic open, so that their writes to it interleave.
        history.topics.get(DEAD_LETTERS).filter(|_| history.shares.len() == 1)?;
        let is_blocked = !std::mem::replace(&mut self.has_blocked_dead_letters, true) || self.rng.one_in(2);
        Some(allow_dead_letters(!is_blocked))
    }

    fn grow(&mut self) -> Option<(Target, Request)> {
        let name = Text::from_static(pick(&mut self.rng, &TOPICS));
        let count = self.history.borrow().topics[&name].1 + 1;
        let topic = CreatePartitionsTopic { name, count, assignments: None, ..Default::default() };
        let request = CreatePartitionsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() };
        (count <= PARTITIONS_MAX).then(|| (Target::Controller, request.into()))
    }

    /// Deletes up to about the newest delivery, so that records in flight are affected.
    fn delete_records(&mut self) -> Option<(Target, Request)> {
        let history = &mut *self.history.borrow_mut();
        let partitions = history.shares.values().flat_map(|share| &share.partitions);
        let ends: Vec<_> = partitions
            .filter_map(|(topic_partition, one)| Some((topic_partition, *one.deliveries.keys().next_back()?)))
            .collect();
        let (topic_partition, end) = (!ends.is_empty()).then(|| pick(&mut self.rng, &ends))?;
        let offset = (end + 3 - i64::try_from(self.rng.below(10)).expect("small")).max(0);
        let leader = self.host.engine.cluster.topic(&topic_partition.0)?.partition(topic_partition.1)?.leader?;
        let deleted = history.deleted_before.entry(topic_partition.clone()).or_default();
        *deleted = offset.max(*deleted);
        let partitions =
            vec![DeleteRecordsPartition { partition_index: topic_partition.1.0, offset, ..Default::default() }];
        let topic = DeleteRecordsTopic { name: topic_partition.0.clone(), partitions, ..Default::default() };
        let request = DeleteRecordsRequest { topics: vec![topic], timeout_ms: 500, ..Default::default() };
        Some((Target::Node(leader), request.into()))
    }

    /// Changes the preferred leaders of any topic, also an internal one. The next election moves the leaders.
    fn rotate_replicas(&mut self) -> Option<(Target, Request)> {
        let topics: Vec<_> = self.host.engine.cluster.topics().collect();
        let topic = (!topics.is_empty()).then(|| pick(&mut self.rng, &topics))?;
        let rotate = |partition: &client::Partition| {
            let replicas = partition.replicas.iter().cycle().skip(1).take(partition.replicas.len());
            let replicas = Some(replicas.map(|node| node.0).collect());
            ReassignablePartition { partition_index: partition.index.0, replicas, ..Default::default() }
        };
        let partitions = topic.partitions.iter().map(rotate).collect();
        let topics = vec![ReassignableTopic { name: topic.name.clone(), partitions, ..Default::default() }];
        Some((Target::Controller, AlterPartitionReassignmentsRequest { topics, ..Default::default() }.into()))
    }

    fn handle_responses(&mut self) {
        while let Some((_, result)) = self.host.engine.poll() {
            let code = match &result {
                Ok(Response::CreateTopics(response)) => {
                    let topic = &response.topics[0];
                    if topic.error_code.is_ok() && topic.name == LATE_TOPIC && !self.late_topic.configs.is_empty() {
                        self.protected = Some(topic.topic_id);
                    }
                    topic.error_code
                }
                Ok(Response::DeleteTopics(response)) => {
                    assert!(!response.responses[0].error_code.is_ok(), "a protected topic is deleted: {response:?}");
                    continue;
                }
                Ok(Response::IncrementalAlterConfigs(response)) => response.responses[0].error_code,
                Ok(_) | Err(_) => ErrorCode::REQUEST_TIMED_OUT,
            };
            assert!(code != ErrorCode::INVALID_CONFIG, "the setup fails: {result:?}");
            if std::mem::take(&mut self.is_waiting) && (code.is_ok() || code == ErrorCode::TOPIC_ALREADY_EXISTS) {
                self.setup.pop_front();
            }
        }
        let (history, oracle) = (&mut *self.history.borrow_mut(), &mut *self.oracle.borrow_mut());
        for topic in self.host.engine.cluster.topics().filter(|topic| topic.error.is_ok()) {
            // Metadata from a broker that lags must not shrink a topic.
            let (_, count) = history.topics.entry(topic.name.clone()).or_insert((topic.id, 0));
            *count = i32::try_from(topic.partitions.len()).expect("few").max(*count);
            oracle.partitions.insert(topic.name.clone(), *count);
        }
        history.is_set_up = self.setup.is_empty() && TOPICS.iter().all(|name| history.topics.contains_key(*name));
    }
}

fn delete(topic_id: TopicId) -> Request {
    let topics = vec![DeleteTopicState { name: None, topic_id, ..Default::default() }];
    DeleteTopicsRequest { topics, timeout_ms: 1000, ..Default::default() }.into()
}

fn allow_dead_letters(is_allowed: bool) -> (Target, Request) {
    let config = AlterableConfig {
        name: Text::from_static("errors.deadletterqueue.group.enable"),
        value: Some(Text::from(is_allowed.to_string())),
        ..Default::default()
    };
    let resource = AlterConfigsResource {
        resource_type: TOPIC_RESOURCE,
        resource_name: Text::from_static(DEAD_LETTERS),
        configs: vec![config],
        ..Default::default()
    };
    (Target::Controller, IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() }.into())
}

admin_actor!(GroupOperator);
