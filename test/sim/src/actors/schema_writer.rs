//! Creates a validated topic, and writes records whose schemas it has only just registered, or never does.

use super::{NewTopic, create};
use crate::actor::{Actor, ActorInput, ActorOutput};
use crate::host::{Engine, Host};
use crate::schemas::FakeRegistry;
use bytes::Bytes;
use client::{Admin, Event, Producer, ProducerOptions, ProducerRecord, SendError, Target};
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use types::{ErrorCode, Instant, Now, Rng, Text};
use wire::Response;

pub const TOPIC: Text = Text::from_static("validated");
const RECORDS: u32 = 150;

/// Shared with the scenario. A value is a schema id, the writer's number and the record's, in four bytes each.
#[derive(Debug, Default)]
pub struct Writes {
    pub acknowledged: Vec<Bytes>,
    pub rejected: u32,
    failed: u32,
}

impl Writes {
    pub fn is_complete(&self) -> bool {
        self.acknowledged.len() == (RECORDS - self.rejected - self.failed) as usize
    }
}

pub struct SchemaWriter {
    number: u32,
    /// It also sends invalid records, which fail the valid ones in their batch.
    is_faulty: bool,
    admin: Host<Admin>,
    producer: Host<Producer<Vec<Bytes>>>,
    registry: Arc<FakeRegistry>,
    pub writes: Rc<RefCell<Writes>>,
    rng: Rng,
    has_topic: bool,
    schema: u32,
    sent: u32,
    next_act: Instant,
}

impl SchemaWriter {
    pub fn new(number: u32, options: ProducerOptions, registry: Arc<FakeRegistry>, seed: u64) -> SchemaWriter {
        SchemaWriter {
            number,
            is_faulty: number == 0,
            admin: Host::new(Admin::new(options.cluster.clone())),
            producer: Host::beside(Producer::new(options), 1),
            schema: registry.register(),
            registry,
            writes: Rc::default(),
            rng: Rng::new(seed),
            has_topic: false,
            sent: 0,
            next_act: Instant(0),
        }
    }

    fn act(&mut self, now: Now) {
        if !self.has_topic {
            self.next_act = now.at.plus_ms(100);
            let configs = vec![("confluent.value.schema.validation".to_owned(), "true".to_owned())];
            let topic = NewTopic { name: TOPIC, partitions: 2, replicas: 1, configs };
            self.admin.engine.send_once(now.at, Target::Controller, create(&topic), 3000);
            return;
        }
        self.next_act = now.at.plus_ms(1 + self.rng.below(40));
        if self.rng.one_in(8) {
            self.schema = self.registry.register();
        }
        let id = match self.rng.below(20) {
            0 if self.is_faulty => 0,
            1 if self.is_faulty => u32::MAX,
            _ => self.schema,
        };
        let value = Bytes::from([id, self.number, self.sent].map(u32::to_be_bytes).concat());
        let record = ProducerRecord { topic: TOPIC, value: Some(value.clone()), ..Default::default() };
        // It is refused until the producer knows the topic.
        if let Ok(taken) = self.producer.engine.send(now, &record) {
            taken.ticket.push(value);
            self.sent += 1;
        }
        self.producer.engine.handle(now, Event::Wake);
    }

    fn handle_responses(&mut self) {
        while let Some((_, result)) = self.admin.engine.poll() {
            if let Ok(Response::CreateTopics(response)) = result {
                let code = response.topics[0].error_code;
                self.has_topic |= matches!(code, ErrorCode::NONE | ErrorCode::TOPIC_ALREADY_EXISTS);
            }
        }
        let mut writes = self.writes.borrow_mut();
        while let Some(delivery) = self.producer.engine.poll_delivery() {
            for (index, value) in (0..).zip(&delivery.ticket) {
                match delivery.result(index) {
                    Ok(_) => writes.acknowledged.push(value.clone()),
                    Err(SendError::TimedOut { .. }) => writes.failed += 1,
                    Err(error) => {
                        assert!(self.is_faulty, "a valid record got a permanent error: {error:?}");
                        writes.rejected += 1;
                    }
                }
            }
        }
    }
}

impl Actor for SchemaWriter {
    fn handle(&mut self, now: Now, input: ActorInput, out: &mut Vec<ActorOutput>) {
        self.admin.input(now, input.clone());
        self.producer.input(now, input);
        self.handle_responses();
        if self.sent < RECORDS && now.at >= self.next_act {
            self.act(now);
        }
        self.admin.output(out);
        self.producer.output(out);
    }

    fn next_wake(&self) -> Option<Instant> {
        let engines = [Engine::next_wake(&self.admin.engine), Engine::next_wake(&self.producer.engine)];
        engines.into_iter().chain([(self.sent < RECORDS).then_some(self.next_act)]).flatten().min()
    }
}
