//! A broker with its mirror worker. The worker runs beside shard 0, so it shares the broker's crashes, pauses and network.

use super::runtime::{Executor, Pool, Runtime};
use super::site::Site;
use crate::actor::{Actor, ActorInput, ActorOutput};
use crate::broker::{BrokerProgram, BrokerShard, Done, Note, PORT, ResponseFrame, Work};
use crate::host::place_of;
use crate::node::{Crash, Input, InputOf, Node, Output, OutputOf, Program, Ticket};
use bytes::Bytes;
use client::{Admin, Failure, Options, Target};
use metadata::Image;
use mirror::{Endpoint, Error, Host, LocalBoxFuture, SchemaId, SchemaIds, SchemaSummary, Spec, Transport, Worker};
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use types::memory::Budget;
use types::{ErrorCode, Instant, NodeId, Now, Rng};
use wire::{Request, Response};

const LINK_POLL_MS: u64 = 200;

pub struct MirrorProgram {
    pub broker: BrokerProgram,
    pub site: Rc<Site>,
    /// Every source's name leads to this cluster.
    pub remote: Rc<Site>,
}

pub struct MirrorShard {
    broker: BrokerShard,
    hosted: Option<Hosted>,
}

struct Hosted {
    executor: Executor,
    host: Rc<SimulatedHost>,
    worker: Rc<Worker>,
    has_image: bool,
}

struct SimulatedHost {
    runtime: Rc<Runtime>,
    node: NodeId,
    address: String,
    site: Rc<Site>,
    remote: Rc<Site>,
    budget: Arc<Budget>,
    image: RefCell<Arc<Image>>,
    lines: RefCell<Vec<String>>,
    reports: RefCell<Vec<(Ticket, Result<Bytes, String>)>>,
}

struct SimulatedTransport {
    pool: Rc<Pool>,
    runtime: Rc<Runtime>,
    source: Option<Rc<Site>>,
}

impl Program for MirrorProgram {
    type Shard = MirrorShard;

    fn boot(&mut self, now: Now, seed: u64) -> Result<Vec<MirrorShard>, String> {
        let (shards, executor) = (self.broker.boot(now, seed)?, Executor::new(now, seed));
        let host = Rc::new(SimulatedHost {
            runtime: executor.runtime.clone(),
            node: self.broker.settings.node_id(),
            address: self.broker.host.clone(),
            site: self.site.clone(),
            remote: self.remote.clone(),
            budget: self.broker.memory.clone().expect("the broker shares its budget"),
            image: RefCell::default(),
            lines: RefCell::default(),
            reports: RefCell::default(),
        });
        let worker = Worker::new(host.clone());
        let (running, runtime) = (worker.clone(), executor.runtime.clone());
        executor.runtime.spawn(async move {
            loop {
                running.run().await;
                runtime.sleep(LINK_POLL_MS).await;
            }
        });
        let mut hosted = Some(Hosted { executor, host, worker, has_image: false });
        Ok(shards.into_iter().map(|broker| MirrorShard { broker, hosted: hosted.take() }).collect())
    }

    fn ended(&mut self, crash: Crash, rng: &mut Rng) {
        self.broker.ended(crash, rng);
    }
}

impl Node for MirrorShard {
    type Job = Work;
    type Done = Done;
    type Message = Note;
    type Inbox = broker::Inbox;
    type Frame = ResponseFrame;

    fn handle(&mut self, now: Now, input: InputOf<Self>, out: &mut Vec<OutputOf<Self>>) {
        let MirrorShard { broker, hosted: Some(hosted) } = self else { return self.broker.handle(now, input, out) };
        let is_due = |at: Option<Instant>| at.is_some_and(|at| at <= now.at);
        match input {
            Input::LinkOpened { link } if place_of(link) > 0 => hosted.turn(now, ActorInput::Connected(link), out),
            Input::LinkClosed { link, .. } if place_of(link) > 0 => hosted.turn(now, ActorInput::Closed(link), out),
            Input::LinkReceived { link, frame } if place_of(link) > 0 => {
                let length = u32::try_from(frame.len()).expect("it had this prefix").to_be_bytes();
                hosted.turn(now, ActorInput::Received(link, [&length, &frame[..]].concat().into()), out);
            }
            Input::Wake if !is_due(broker.next_wake()) => {}
            input => {
                broker.handle(now, input, out);
                hosted.publish_image(broker);
            }
        }
        loop {
            if hosted.start_queries(broker) || is_due(hosted.executor.next_wake()) {
                hosted.turn(now, ActorInput::Wake, out);
            }
            let Some((ticket, report)) = hosted.host.reports.borrow_mut().pop() else { return };
            broker.deliver(now, broker::Input::MirrorReport { ticket, report }, out);
        }
    }

    fn next_wake(&self) -> Option<Instant> {
        self.hosted.iter().filter_map(|it| it.executor.next_wake()).chain(self.broker.next_wake()).min()
    }

    fn run(job: Work) -> Done {
        BrokerShard::run(job)
    }

    fn describe(frame: &Bytes) -> String {
        BrokerShard::describe(frame)
    }

    fn read(frame: &ResponseFrame) -> Option<Bytes> {
        BrokerShard::read(frame)
    }
}

impl Hosted {
    /// As in the server, the worker gets no metadata until the broker has caught up.
    fn publish_image(&mut self, broker: &BrokerShard) {
        let image = broker.shard().image();
        self.has_image |= broker.shard().follows_controller();
        if self.has_image && !Arc::ptr_eq(&self.host.image.borrow(), image) {
            self.host.site.observe(image);
            self.host.image.replace(image.clone());
        }
    }

    fn turn(&mut self, now: Now, input: ActorInput, out: &mut Vec<OutputOf<MirrorShard>>) {
        let mut outputs = Vec::new();
        self.executor.handle(now, input, &mut outputs);
        out.extend(self.host.lines.take().into_iter().map(|text| Output::Log { text }));
        out.extend(outputs.into_iter().map(|output| match output {
            ActorOutput::Connect { link, host } => Output::Dial { link, host },
            ActorOutput::Send { link, bytes } => Output::SendLink { link, frame: bytes },
            ActorOutput::Close { link } => Output::Hangup { link },
        }));
    }

    /// Returns whether there were any.
    fn start_queries(&self, broker: &mut BrokerShard) -> bool {
        let has_queries = !broker.mirror_queries.is_empty();
        for (ticket, query, may_alter) in broker.mirror_queries.drain(..) {
            if !self.has_image {
                self.host.reports.borrow_mut().push((ticket, Err("the broker is starting".to_owned())));
                continue;
            }
            let (host, worker) = (self.host.clone(), self.worker.clone());
            self.executor.runtime.spawn(async move {
                let report = worker.query(&query, may_alter).await.map_err(|error| error.message);
                host.reports.borrow_mut().push((ticket, report));
            });
        }
        has_queries
    }
}

impl Host for SimulatedHost {
    fn node(&self) -> NodeId {
        self.node
    }

    fn image(&self) -> Arc<Image> {
        self.image.borrow().clone()
    }

    fn budget(&self) -> Arc<Budget> {
        self.budget.clone()
    }

    fn request_bytes_max(&self) -> usize {
        self.site.request_bytes_max
    }

    fn now(&self) -> Now {
        self.runtime.now()
    }

    fn sleep_until(&self, at: Instant) -> LocalBoxFuture<'static, ()> {
        self.runtime.sleep_until(at)
    }

    fn spawn(&self, task: LocalBoxFuture<'static, ()>) {
        self.runtime.spawn(task);
    }

    fn connect(&self, endpoint: &Endpoint) -> mirror::Result<Rc<dyn Transport>> {
        let (bootstrap, version_caps) = match endpoint.source {
            Some(_) => (self.remote.addresses(), self.remote.version_caps()),
            None => (vec![(self.address.clone(), PORT)], Default::default()),
        };
        let mut options = Options { bootstrap, version_caps, seed: self.runtime.below(u64::MAX), ..Options::default() };
        endpoint.adjust(&mut options);
        let mut admin = Admin::new(options);
        admin.cluster.learn(self.now().at);
        let (pool, source) =
            (Rc::new(Pool::new(&self.runtime, admin)), endpoint.source.as_ref().map(|_| self.remote.clone()));
        Ok(Rc::new(SimulatedTransport { pool, runtime: self.runtime.clone(), source }))
    }

    fn copy_schemas(&self, _: &Spec, _: bool) -> LocalBoxFuture<'static, mirror::Result<Option<SchemaSummary>>> {
        let (runtime, site, remote) = (self.runtime.clone(), self.site.clone(), self.remote.clone());
        Box::pin(async move {
            let listed = remote.schemas.get();
            runtime.sleep_up_to(300).await;
            if remote.is_registry_down.get() || runtime.now().at < remote.faults_until.get() && runtime.one_in(4) {
                return Err("the registry is down".to_owned().into());
            }
            site.schemas.update(|own| own.max(listed));
            Ok(Some(SchemaSummary::default()))
        })
    }

    fn schema_ids(&self, topics: Vec<String>) -> LocalBoxFuture<'static, mirror::Result<SchemaIds>> {
        let ids = (1..=self.site.schemas.get()).map(|id| SchemaId::Id(id.into()));
        Box::pin(std::future::ready(Ok(topics.into_iter().map(|topic| (topic, ids.clone().collect())).collect())))
    }

    fn log(&self, is_warning: bool, line: &str) {
        self.lines.borrow_mut().push(format!("{}: {line}", if is_warning { "Warn" } else { "Info" }));
    }
}

impl Transport for SimulatedTransport {
    fn call(
        &self,
        target: Target,
        request: Request,
        timeout_ms: u64,
    ) -> LocalBoxFuture<'static, mirror::Result<Response>> {
        let (pool, runtime, source) = (self.pool.clone(), self.runtime.clone(), self.source.clone());
        Box::pin(async move {
            let mut result = pool.call(target, request.clone(), timeout_ms).await;
            if let (Some(source), Ok(response)) = (source, &mut result) {
                source.quirks.alter(runtime.now().at, source.faults_until.get(), &request, response);
            }
            result.map_err(|failure| {
                let is_unsupported = failure == Failure::Unsupported;
                let code = if is_unsupported { ErrorCode::UNSUPPORTED_VERSION } else { ErrorCode::NETWORK_EXCEPTION };
                Error::new(code, format!("{target:?}: {failure:?}"))
            })
        })
    }
}
