//! A new application: it creates a topic, alters its config, writes to it in a transaction, and reads that in a new
//! group, which commits. It retries each step until it succeeds.

use crate::actor::{Actor, ActorInput, ActorOutput};
use crate::actors::{NewTopic, create};
use crate::host::Host;
use bytes::Bytes;
use client::admin::{AdminRequest, AlterConfigs, ConfigChange, ConfigResource};
use client::{
    Admin, AutoOffsetReset, Consumer, ConsumerEvent, ConsumerOptions, Ending, EnqueueError, GroupOptions,
    GroupProtocol, Options, Producer, ProducerOptions, ProducerRecord, Target,
};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::task::Poll;
use types::{ErrorCode, Instant, Now, PartitionIndex, Text};
use wire::{Request, Response};

const PARTITIONS: i32 = 3;
const TIMEOUT_MS: u64 = 3000;
const RETRY_MS: u64 = 200;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Step {
    #[default]
    CreateTopic,
    AlterConfig,
    InitTransactions,
    /// Writes to this partition and the following ones.
    Write(i32),
    CommitTransaction,
    JoinAndRead,
    CommitOffsets,
    LeaveGroup,
    Done,
}

/// The progress of a visitor.
#[derive(Debug, Default)]
pub struct Visit {
    step: Step,
    last_error: Option<String>,
}

impl Visit {
    #[must_use]
    pub fn is_done(&self) -> bool {
        matches!(self.step, Step::LeaveGroup | Step::Done)
    }
}

pub struct Visitor {
    /// Of the topic, the transactional id and the group.
    name: Text,
    options: Options,
    admin: Host<Admin>,
    producer: Host<Producer<()>>,
    consumer: Host<Consumer>,
    visit: Rc<RefCell<Visit>>,
    /// When to send this step's request. `None` while it is in flight.
    next_request: Option<Instant>,
    read: BTreeSet<PartitionIndex>,
}

impl Visitor {
    #[must_use]
    pub fn new(name: Text, options: Options, protocol: GroupProtocol, visit: Rc<RefCell<Visit>>) -> Visitor {
        let group = GroupOptions {
            protocol,
            id: name.clone(),
            session_timeout_ms: 6000,
            poll_interval_max_ms: 6000,
            heartbeat_ms: 1000,
            auto_commit_ms: None,
            ..GroupOptions::default()
        };
        let consumer = Consumer::new(ConsumerOptions {
            cluster: options.clone(),
            group: Some(group),
            read_committed: true,
            reset: AutoOffsetReset::Earliest,
            ..ConsumerOptions::default()
        });
        Visitor {
            admin: Host::new(Admin::new(options.clone())),
            producer: Host::beside(producer(&name, &options), 1),
            consumer: Host::beside(consumer, 2),
            name,
            options,
            visit,
            next_request: Some(Instant(0)),
            read: BTreeSet::new(),
        }
    }

    fn step(&self) -> Step {
        self.visit.borrow().step
    }

    /// Returns the next step, which is the same while it has to wait.
    fn advance(&mut self, now: Now) -> Result<Step, String> {
        let step = self.step();
        let after = |is_complete: bool, next: Step| if is_complete { next } else { step };
        Ok(match step {
            Step::CreateTopic => {
                let topic = NewTopic { name: self.name.clone(), partitions: PARTITIONS, replicas: 3, configs: vec![] };
                after(self.administrate(now, create(&topic).into())?, Step::AlterConfig)
            }
            Step::AlterConfig => {
                let changes = vec![(Text::from_static("retention.ms"), ConfigChange::Set(Text::from_static("-1")))];
                let alter =
                    AlterConfigs { resource: ConfigResource::Topic(self.name.clone()), changes, validate_only: false };
                after(self.administrate(now, alter.request())?, Step::InitTransactions)
            }
            Step::InitTransactions => after(self.begin_transaction(now)?, Step::Write(0)),
            Step::Write(PARTITIONS) => Step::CommitTransaction,
            Step::Write(index) => after(self.write(now, index)?, Step::Write(index + 1)),
            Step::CommitTransaction => after(self.commit_transaction(now)?, Step::JoinAndRead),
            Step::JoinAndRead => after(self.read(now), Step::CommitOffsets),
            Step::CommitOffsets => after(self.commit_offsets(now)?, Step::LeaveGroup),
            Step::LeaveGroup => after(self.consumer.engine.is_closed(), Step::Done),
            Step::Done => Step::Done,
        })
    }

    fn administrate(&mut self, now: Now, request: Request) -> Result<bool, String> {
        if self.next_request.take_if(|at| *at <= now.at).is_some() {
            self.admin.engine.send_once(now.at, Target::Controller, request, TIMEOUT_MS);
        }
        let Some((_, result)) = self.admin.engine.poll() else { return Ok(false) };
        self.next_request = Some(now.at.plus_ms(RETRY_MS));
        let (code, message) = match &result {
            Ok(Response::CreateTopics(it)) => (it.topics[0].error_code, &it.topics[0].error_message),
            Ok(Response::IncrementalAlterConfigs(it)) => (it.responses[0].error_code, &it.responses[0].error_message),
            other => return Err(format!("{other:?}")),
        };
        match code {
            ErrorCode::NONE | ErrorCode::TOPIC_ALREADY_EXISTS => Ok(true),
            _ => Err(format!("{code} {message:?}")),
        }
    }

    fn begin_transaction(&mut self, now: Now) -> Result<bool, String> {
        let Poll::Ready(result) = self.producer.engine.init_transactions(now) else { return Ok(false) };
        result.and_then(|()| self.producer.engine.begin_transaction()).map_err(|error| format!("{error:?}"))?;
        Ok(true)
    }

    fn write(&mut self, now: Now, index: i32) -> Result<bool, String> {
        let record = ProducerRecord::new(self.name.clone(), Bytes::from_static(b"visit")).partition(index);
        match self.producer.engine.send(now, &record) {
            Ok(_) => Ok(true),
            Err(EnqueueError::Full | EnqueueError::Unknown(_)) => Ok(false),
            Err(EnqueueError::Refused(error)) => Err(format!("{error:?}")),
        }
    }

    fn commit_transaction(&mut self, now: Now) -> Result<bool, String> {
        while self.producer.engine.poll_delivery().is_some() {}
        let Poll::Ready(result) = self.producer.engine.end_transaction(now, Ending::Commit) else { return Ok(false) };
        result.map_err(|error| format!("{error:?}"))?;
        self.consumer.engine.subscribe(now, [self.name.clone()]);
        Ok(true)
    }

    /// Returns whether the transaction was read from every partition.
    fn read(&mut self, now: Now) -> bool {
        let polls = std::iter::repeat_with(|| self.consumer.engine.poll(now));
        let polled = polls.take_while(|polled| !polled.is_empty()).flatten();
        self.read.extend(polled.filter(|consumed| !consumed.records.is_empty()).map(|consumed| consumed.spot.1));
        if self.step() == Step::JoinAndRead {
            self.commit_result(now);
        }
        (0..PARTITIONS).all(|index| self.read.contains(&PartitionIndex(index)))
    }

    fn commit_offsets(&mut self, now: Now) -> Result<bool, String> {
        self.read(now);
        if self.next_request.take_if(|at| *at <= now.at).is_some() {
            let offsets = self.consumer.engine.positions();
            if offsets.is_empty() {
                self.next_request = Some(now.at.plus_ms(RETRY_MS));
                return Err("the member has no partitions".to_owned());
            }
            self.consumer.engine.commit(now, offsets);
        }
        let Some(result) = self.commit_result(now) else { return Ok(false) };
        self.next_request = Some(now.at.plus_ms(RETRY_MS));
        result?;
        self.consumer.engine.close(now);
        Ok(true)
    }

    /// Handles the consumer's events.
    fn commit_result(&mut self, now: Now) -> Option<Result<(), String>> {
        let mut outcome = None;
        while let Some(event) = self.consumer.engine.poll_event() {
            match event {
                ConsumerEvent::Committed { result, .. } => outcome = Some(result.map_err(|error| format!("{error:?}"))),
                ConsumerEvent::Revoked { .. } | ConsumerEvent::Lost { .. } => self.consumer.engine.release(now),
                other => self.visit.borrow_mut().last_error = Some(format!("{other:?}")),
            }
        }
        outcome
    }

    fn fail(&mut self, error: String, out: &mut Vec<ActorOutput>) {
        let mut visit = self.visit.borrow_mut();
        visit.last_error = Some(error);
        if matches!(visit.step, Step::InitTransactions | Step::Write(_) | Step::CommitTransaction) {
            // Its successor aborts the transaction.
            self.options.seed += 1;
            self.producer.replace(producer(&self.name, &self.options), out);
            visit.step = Step::InitTransactions;
        }
    }
}

fn producer(name: &Text, options: &Options) -> Producer<()> {
    let (cluster, transactional_id) = (options.clone(), Some(name.clone()));
    Producer::new(ProducerOptions { cluster, transactional_id, ..ProducerOptions::default() })
}

impl Actor for Visitor {
    fn handle(&mut self, now: Now, input: ActorInput, out: &mut Vec<ActorOutput>) {
        if self.step() == Step::Done {
            return;
        }
        self.admin.input(now, input.clone());
        self.producer.input(now, input.clone());
        self.consumer.input(now, input);
        loop {
            match self.advance(now) {
                Ok(next) if next == self.step() => break,
                Ok(next) => {
                    self.visit.replace(Visit { step: next, last_error: None });
                    self.next_request = Some(now.at);
                }
                Err(error) => self.fail(error, out),
            }
        }
        self.admin.output(out);
        self.producer.output(out);
        self.consumer.output(out);
    }

    fn next_wake(&self) -> Option<Instant> {
        let sends_request = matches!(self.step(), Step::CreateTopic | Step::AlterConfig | Step::CommitOffsets);
        let engines =
            [self.admin.engine.next_wake(), self.producer.engine.next_wake(), self.consumer.engine.next_wake()];
        let all = engines.into_iter().chain([self.next_request.filter(|_| sends_request)]);
        all.flatten().min().filter(|_| self.step() != Step::Done)
    }
}
