//! Runs the shards of one broker from a single input queue, and executes their jobs and messages.
//!
//! The caller supplies the clock and the network: it queues inputs, passes the time to each step and handles the events.

use super::read_frame;
use crate::{
    AuditEvent, BootError, Booted, ConnId, Input, Job, JobClass, Level, LinkId, MetricsSnapshot, Outbox, Output, Shard,
    Start, Ticket,
};
use bytes::Bytes;
use std::collections::VecDeque;
use std::sync::Arc;
use types::{Instant, Now, ShardId, Text};

/// A broker on in-memory disks. Shards are addressed by index. Dropping the driver kills the broker.
pub struct Driver {
    /// Applies to the jobs that start from now on.
    pub hold: Hold,
    pub cluster_id: Text,
    /// The log lines of the boot, which precede all events.
    pub notes: Vec<(Level, String)>,
    shards: Vec<Shard>,
    queue: VecDeque<(usize, Input)>,
    /// A shard that handles no input, and the inputs that wait for it.
    blocked: Option<(usize, Vec<Input>)>,
    /// A read runs only once it is released, so its file may have changed. A refresh runs at once, and its result waits.
    held_reads: VecDeque<(usize, Ticket, Job)>,
    held_refreshes: VecDeque<(usize, Input)>,
    held_jobs: Vec<(usize, Ticket, Job)>,
    /// `None` unless jobs are deferred.
    deferred_jobs: Option<VecDeque<(usize, Ticket, Job)>>,
}

/// The jobs that wait for the caller. All others run immediately, and their results join the queue.
#[derive(Clone, Copy, Debug, Default)]
pub struct Hold {
    /// Read jobs run, but their results wait for [`Driver::release_read`].
    pub reads: bool,
    /// Checkpoint jobs do not run until [`Driver::release_jobs`].
    pub checkpoints: bool,
    /// Nor do the jobs that load metadata snapshots.
    pub snapshot_loads: bool,
    /// Nor do the journal's commits.
    pub commits: bool,
    /// Refreshes of the schemas run, but their results wait like those of read jobs.
    pub schema_refreshes: bool,
}

/// An effect outside the broker. Frames include their length prefix.
pub enum Event {
    /// A response, or why its records cannot be read. The connection is unusable after an error.
    Response { connection: ConnId, frame: Result<Bytes, String> },
    /// Close the connection after its earlier responses. There is no reason if the client did nothing wrong.
    Close { connection: ConnId, reason: Option<String> },
    /// Stop or resume reading requests from the connection.
    SetPaused { connection: ConnId, is_paused: bool },
    /// Connect to another node, and reply with `Input::LinkOpened` or `Input::LinkClosed`.
    Dial { link: LinkId, host: Text, port: u16 },
    /// A request to another node.
    Request { link: LinkId, frame: Bytes },
    /// Close the link. No input for it may follow.
    Hangup { link: LinkId },
    /// A log line.
    Log { level: Level, text: String },
    /// An entry of the audit log.
    Audit(Box<AuditEvent>),
    /// The result of `Input::Observe`.
    Metrics(Box<MetricsSnapshot>),
    /// The shard has completed `Input::Stop`.
    Stopped,
}

impl Driver {
    /// Builds the shards. Each needs `Input::Started` as its first input.
    pub fn boot(start: Start, storage: Option<Arc<remote::Storage>>) -> Result<Driver, BootError> {
        let memory = crate::boot::embedded_budget(&start.settings);
        let Booted { shards, cluster_id, notes, .. } = crate::boot::boot(start, storage, memory)?;
        Ok(Driver {
            hold: Hold::default(),
            cluster_id,
            notes,
            shards,
            queue: VecDeque::new(),
            blocked: None,
            held_reads: VecDeque::new(),
            held_refreshes: VecDeque::new(),
            held_jobs: Vec::new(),
            deferred_jobs: None,
        })
    }

    /// Gives each shard a validator. Call it before the first step.
    pub fn set_schema_validators(&mut self, validator: impl Fn() -> Box<dyn crate::interface::schemas::Validator>) {
        self.shards.iter_mut().for_each(|shard| shard.set_schema_validator(validator()));
    }

    #[must_use]
    pub fn memory(&self) -> &Arc<types::memory::Budget> {
        self.shards[0].memory()
    }

    #[must_use]
    pub fn shard_count(&self) -> usize {
        self.shards.len()
    }

    /// Returns the earliest timer of the shards that are not blocked, and the shard that then needs `Input::Wake`.
    #[must_use]
    pub fn next_wake(&self) -> Option<(Instant, usize)> {
        let blocked = self.blocked.as_ref().map(|(shard, _)| *shard);
        let running = (0..self.shards.len()).filter(|shard| Some(*shard) != blocked);
        running.filter_map(|shard| Some((self.shards[shard].next_wake()?, shard))).min()
    }

    /// Queues an input.
    pub fn push(&mut self, shard: usize, input: Input) {
        self.queue.push_back((shard, input));
    }

    /// Queues an input ahead of all others.
    pub fn push_front(&mut self, shard: usize, input: Input) {
        self.queue.push_front((shard, input));
    }

    /// Handles the next input, and returns its shard and events. Returns `None` if the queue is empty.
    ///
    /// # Panics
    /// If the broker reports a fatal error or uses ZooKeeper.
    pub fn step(&mut self, now: Now) -> Option<(usize, Vec<Event>)> {
        let (shard, input) = self.queue.pop_front()?;
        let mut out = Outbox::default();
        match &mut self.blocked {
            Some((blocked, waiting)) if *blocked == shard => waiting.push(input),
            Some(_) | None => self.shards[shard].handle(now, input, &mut out),
        }
        Some((shard, out.outputs.into_iter().filter_map(|output| self.execute(shard, output)).collect()))
    }

    fn execute(&mut self, shard: usize, output: Output) -> Option<Event> {
        match output {
            Output::Send { connection, frame } => Some(Event::Response { connection, frame: read_frame(&frame) }),
            Output::Close { connection, reason } => Some(Event::Close { connection, reason }),
            Output::Pause { connection } => Some(Event::SetPaused { connection, is_paused: true }),
            Output::Resume { connection } => Some(Event::SetPaused { connection, is_paused: false }),
            Output::Dial { link, host, port, .. } => Some(Event::Dial { link, host, port }),
            Output::SendLink { link, frame } => Some(Event::Request { link, frame }),
            Output::Hangup { link } => Some(Event::Hangup { link }),
            Output::Log { level, text, .. } => Some(Event::Log { level, text }),
            Output::Audit(event) => Some(Event::Audit(event)),
            Output::Observed { observation, .. } => Some(Event::Metrics(observation)),
            Output::QueryMirror { ticket, .. } => {
                let report = Err("an embedded broker cannot run mirror links".to_owned());
                self.push(shard, Input::MirrorReport { ticket, report });
                None
            }
            Output::Diagnose { ticket } => {
                self.push(shard, Input::Diagnosed { ticket, diagnostics: Box::default() });
                None
            }
            Output::Stopped => Some(Event::Stopped),
            Output::Job { ticket, job } => {
                self.start_job(shard, ticket, job);
                None
            }
            Output::ToShard { to, message } => {
                let from = ShardId(u16::try_from(shard).expect("the number of shards is a u16"));
                self.push(usize::from(to.0), Input::FromShard { from, message });
                None
            }
            // The settings that the server applies itself, such as connection limits, have no effect here.
            Output::Configured { .. } => None,
            Output::ZooKeeperSession { .. } | Output::ZooKeeper { .. } => panic!("this driver has no ZooKeeper"),
            Output::Fatal { reason } => panic!("fatal broker error: {reason}"),
        }
    }

    fn start_job(&mut self, shard: usize, ticket: Ticket, job: Job) {
        match &mut self.deferred_jobs {
            Some(deferred) => deferred.push_back((shard, ticket, job)),
            None => self.run_job(shard, ticket, job),
        }
    }

    fn run_job(&mut self, shard: usize, ticket: Ticket, job: Job) {
        if self.hold.checkpoints && matches!(job, Job::Checkpoint(_))
            || self.hold.snapshot_loads && matches!(job, Job::LoadSnapshot(_))
            || self.hold.commits && job.class() == JobClass::Commit
        {
            self.held_jobs.push((shard, ticket, job));
            return;
        }
        if self.hold.reads && matches!(job, Job::Read(_)) {
            return self.held_reads.push_back((shard, ticket, job));
        }
        let is_held = self.hold.schema_refreshes && matches!(job, Job::RefreshSchemas(_));
        let queue = if is_held { &mut self.held_refreshes } else { &mut self.queue };
        queue.push_back((shard, Input::JobDone { ticket, done: job.run() }));
    }

    /// Makes every later job wait for [`Driver::run_deferred_job`], so that a response can overtake it as on a slow disk.
    pub fn defer_jobs(&mut self) {
        self.deferred_jobs.get_or_insert_default();
    }

    /// Runs the oldest deferred job, subject to `hold`. Returns `false` if there is none.
    pub fn run_deferred_job(&mut self) -> bool {
        let oldest = self.deferred_jobs.as_mut().and_then(VecDeque::pop_front);
        oldest.map(|(shard, ticket, job)| self.run_job(shard, ticket, job)).is_some()
    }

    /// Queues the result of the oldest held read job. Returns `false` if there is none.
    pub fn release_read(&mut self) -> bool {
        let read =
            self.held_reads.pop_front().map(|(shard, ticket, job)| (shard, Input::JobDone { ticket, done: job.run() }));
        read.or_else(|| self.held_refreshes.pop_front()).map(|done| self.queue.push_back(done)).is_some()
    }

    /// Runs the held jobs, queues their results and returns their number.
    pub fn release_jobs(&mut self) -> usize {
        let count = self.held_jobs.len();
        let jobs = self.held_jobs.drain(..);
        self.queue.extend(jobs.map(|(shard, ticket, job)| (shard, Input::JobDone { ticket, done: job.run() })));
        count
    }

    /// Keeps a shard from handling inputs and timers until [`Driver::unblock`].
    ///
    /// # Panics
    /// If a shard is already blocked.
    pub fn block(&mut self, shard: usize) {
        assert!(self.blocked.replace((shard, Vec::new())).is_none(), "a shard is already blocked");
    }

    /// Takes the messages that wait for the blocked shard. Pushing them later simulates a sender that has stalled.
    pub fn take_blocked_messages(&mut self) -> Vec<Input> {
        let Some((_, waiting)) = &mut self.blocked else { return Vec::new() };
        waiting.extract_if(.., |input| matches!(input, Input::FromShard { .. })).collect()
    }

    /// Queues the inputs that waited for the blocked shard. Returns `false` if no shard is blocked.
    pub fn unblock(&mut self) -> bool {
        let Some((shard, waiting)) = self.blocked.take() else { return false };
        waiting.into_iter().rev().for_each(|input| self.push_front(shard, input));
        true
    }
}
