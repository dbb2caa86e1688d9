//! A constant load: creates a topic, writes the same bytes to each of its partitions at a fixed rate, and deletes it on request.
//! It also polls what the balancer waits for.

use super::{NewTopic, create};
use crate::actor::{Actor, ActorInput, ActorOutput};
use crate::host::{Engine, Host};
use bytes::Bytes;
use client::{Acks, Admin, Event, Options, Producer, ProducerOptions, ProducerRecord, Target};
use std::cell::RefCell;
use std::rc::Rc;
use types::{ErrorCode, Instant, Now, PartitionIndex, Text};
use wire::delete_topics_request::DeleteTopicState;
use wire::{DeleteTopicsRequest, DescribePlanRequest, MetadataRequest, Response};

/// It begins with `FLEETING_PREFIX`, because it is deleted.
const TOPIC: Text = Text::from_static("fixed-rate");
/// With three replicas each, five brokers can be exactly even.
const PARTITIONS: i32 = 10;
const PACE_MS: u64 = 250;
/// Enough to outweigh the offset commits of the groups, which continue.
static VALUE: [u8; 16_000] = [b'.'; 16_000];
const TIMEOUT_MS: u64 = 3_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    #[default]
    Creating,
    Writing,
    Deleting,
    Deleted,
}

/// Shared with the scenario, which begins the deletion.
#[derive(Debug, Default)]
pub struct SteadyLoad {
    pub phase: Phase,
    pub acknowledged: u64,
    /// The broker of each replica, by the latest Metadata response.
    pub replicas: Vec<i32>,
    /// The notes and running moves of the latest plan.
    pub waits: Option<Vec<String>>,
}

pub struct SteadyWriter {
    admin: Host<Admin>,
    producer: Host<Producer<()>>,
    load: Rc<RefCell<SteadyLoad>>,
    next_act: Instant,
}

impl SteadyWriter {
    #[must_use]
    pub fn new(options: Options, load: Rc<RefCell<SteadyLoad>>) -> SteadyWriter {
        let admin = Host::new(Admin::new(options.clone()));
        let options = ProducerOptions { cluster: options, acks: Acks::All, idempotent: true, ..Default::default() };
        SteadyWriter { admin, producer: Host::beside(Producer::new(options), 1), load, next_act: Instant(0) }
    }

    fn act(&mut self, now: Now) {
        self.next_act = now.at.plus_ms(PACE_MS);
        self.admin.engine.send_once(now.at, Target::Any, DescribePlanRequest::default(), TIMEOUT_MS);
        let phase = self.load.borrow().phase;
        match phase {
            Phase::Creating => {
                let topic = NewTopic { name: TOPIC, partitions: PARTITIONS, replicas: 3, configs: Vec::new() };
                self.admin.engine.send_once(now.at, Target::Controller, create(&topic), TIMEOUT_MS);
            }
            Phase::Writing => self.write(now),
            Phase::Deleting => {
                let topics = vec![DeleteTopicState { name: Some(TOPIC), ..Default::default() }];
                let request = DeleteTopicsRequest { topics, timeout_ms: 3_000, ..Default::default() };
                self.admin.engine.send_once(now.at, Target::Controller, request, TIMEOUT_MS);
            }
            Phase::Deleted => {}
        }
    }

    fn write(&mut self, now: Now) {
        for partition in (0..PARTITIONS).map(|index| Some(PartitionIndex(index))) {
            let value = Some(Bytes::from_static(&VALUE));
            // It is refused only until the producer knows the topic, which the count of acknowledgements shows.
            let _ = self
                .producer
                .engine
                .send(now, &ProducerRecord { topic: TOPIC, partition, value, ..Default::default() });
        }
        self.producer.engine.handle(now, Event::Wake);
        let all = MetadataRequest { topics: None, allow_auto_topic_creation: false, ..Default::default() };
        self.admin.engine.send_once(now.at, Target::Any, all, TIMEOUT_MS);
    }

    fn handle_responses(&mut self) {
        let mut load = self.load.borrow_mut();
        while let Some(delivery) = self.producer.engine.poll_delivery() {
            load.acknowledged += u64::from(delivery.result(0).is_ok());
        }
        while let Some((_, result)) = self.admin.engine.poll() {
            match (result, load.phase) {
                (Ok(Response::CreateTopics(response)), Phase::Creating)
                    if matches!(response.topics[0].error_code, ErrorCode::NONE | ErrorCode::TOPIC_ALREADY_EXISTS) =>
                {
                    load.phase = Phase::Writing;
                }
                (Ok(Response::DeleteTopics(response)), Phase::Deleting)
                    if matches!(
                        response.responses[0].error_code,
                        ErrorCode::NONE | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
                    ) =>
                {
                    load.phase = Phase::Deleted;
                }
                (Ok(Response::Metadata(response)), Phase::Writing) => {
                    let topic = response.topics.into_iter().filter(|topic| topic.name == Some(TOPIC));
                    load.replicas = topic.flat_map(|it| it.partitions).flat_map(|it| it.replica_nodes).collect();
                }
                (Ok(Response::DescribePlan(plan)), _) if plan.error_code.is_ok() => {
                    let moves = plan.moves.iter().map(|it| format!("{it:?}"));
                    load.waits = Some(plan.notes.iter().map(ToString::to_string).chain(moves).collect());
                }
                _ => {}
            }
        }
    }
}

impl Actor for SteadyWriter {
    fn handle(&mut self, now: Now, input: ActorInput, out: &mut Vec<ActorOutput>) {
        self.admin.input(now, input.clone());
        self.producer.input(now, input);
        self.handle_responses();
        if now.at >= self.next_act {
            self.act(now);
        }
        self.admin.output(out);
        self.producer.output(out);
    }

    fn next_wake(&self) -> Option<Instant> {
        let engines = [Engine::next_wake(&self.admin.engine), Engine::next_wake(&self.producer.engine)];
        engines.into_iter().flatten().chain([self.next_act]).min()
    }
}
