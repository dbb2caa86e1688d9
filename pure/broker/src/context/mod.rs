//! State shared by all modules of a shard: the current time, this node, the metadata image, timers, jobs and the
//! outbox.
//!
//! Makes no decisions, and must not depend on the modules that receive it.

pub(crate) mod delayed;
mod pauses;

pub(crate) use pauses::Pauses;

use crate::context::delayed::{Wait, Waiting, Waits};
use crate::interface::clock::{Clock, ClusterTime, Reading};
use crate::interface::condition::Staleness;
use crate::interface::job::{Job, JobFor};
use crate::interface::metrics::Counters;
use crate::interface::node::{EffectiveSettings, Node};
use crate::interface::operation::{CallId, Outcome, ReplyTo};
use crate::interface::rpc::Address;
use crate::interface::{Level, LinkId, LogFields, Message, Outbox, Output, TICK_MS, TICK_US, Ticket};
use crate::interface::{share, share_state};
use crate::shard_map::ShardMap;
use metadata::config::{GroupConfig, Settings};
use metadata::{GroupProtocol, Image, Refused};
use sasl::{Digest, Nonces};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::Poll::{self, Pending, Ready};
use types::{Instant, NodeId, Now, Rng, ShardId, Text, Timestamp, TopicPartition};

pub(crate) struct Context {
    pub me: ShardId,
    /// Its wall clock is the cluster's, if the other nodes contradict the system's.
    pub now: Now,
    pub time: ClusterTime,
    /// Only for comparing clocks.
    pub system_time: Timestamp,
    /// When this shard began to open its partitions.
    pub opened_at: Instant,
    pub node: Arc<Node>,
    /// The static settings.
    pub given: Settings,
    /// The static settings with the image's dynamic configs applied.
    pub settings: EffectiveSettings,
    pub image: Arc<Image>,
    pub shard_map: Arc<ShardMap>,
    /// Set while `image` may be outdated.
    pub staleness: Option<Staleness>,
    pub rng: Rng,
    /// Unpredictable values for authentication.
    pub nonces: Nonces,
    pub out: Outbox,
    /// Outcomes of delayed operations, delivered before the current input completes.
    pub done: Vec<(ReplyTo, Outcome)>,
    /// The delayed operations.
    pub waits: Waits,
    pub metrics: Counters,
    pub pauses: Pauses,
    pub stopping: bool,
    /// Shard 0 has compared this node's bucket with the cluster's backups, or has failed to reach it.
    pub has_checked_bucket: bool,
    timers: BTreeSet<(Instant, Deadline)>,
    /// The end of the last pause that has delayed a `Deadline::PauseCheck`.
    resumed_at: Option<Instant>,
    jobs: BTreeMap<Ticket, JobFor>,
    /// The jobs that use the directory of a replica.
    replica_jobs: BTreeSet<(TopicPartition, Ticket)>,
    last_id: u64,
}

/// The most partitions that a message names.
const NAMED_MAX: usize = 5;
/// A more uncertain clock pauses deletions in the bucket, because a longer grace period thins out the restore points.
const GRACE_EXTENSION_MS_MAX: u64 = 3_600_000;
/// How long the peers get to be heard after a pause.
const GRACE_MS: u64 = 200;

/// What a timer triggers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Deadline {
    /// See `watch_for_pause`. It comes first, so that it precedes a timeout of the same instant.
    PauseCheck,
    /// A call that waits for its first outcome.
    Call(CallId),
    /// A waiter's timeout.
    Waiter(u64),
    /// Maintenance of the active partitions: index entries, `flush.ms`, retention and compaction.
    Flush,
    /// Maintenance of the quiescent partitions that are due.
    Quiescent,
    /// Checks of the whole shard: free space, logs to reopen, expired verifications.
    Maintenance,
    /// Appends that wait for a congested disk.
    Backpressure,
    /// Appends that wait for the schema registry.
    SchemaValidation,
    /// The pause between two slices of schema validation begins or ends.
    ValidationSlice,
    /// Checkpoint files of the log directory.
    Checkpoint,
    /// An early checkpoint.
    CheckpointOnce,
    /// The pace allows the next checkpoint.
    CheckpointPace,
    /// The next slice of retention.
    Retention,
    /// The group coordinators' timeouts.
    Groups,
    /// A timer of the share coordinator or its clients.
    ShareState(share_state::Timer),
    /// A timer of share partitions or sessions.
    Share(share::Timer),
    /// The transaction coordinators' timeouts.
    Transactions,
    /// Retries AddPartitionsToTxn after CONCURRENT_TRANSACTIONS.
    TransactionsAgain,
    /// Retries transaction markers that a partition rejected.
    Markers,
    /// RPC timeouts on a connection to another node.
    Link(LinkId),
    /// Requests that wait for a controller.
    Forward,
    /// Replica fetchers whose backoff ends.
    Fetchers,
    /// The fetcher for this leader tries its paused partitions again.
    Fetcher(NodeId),
    /// Throttled moves between log directories.
    Moves,
    /// The next step of a throttled compaction.
    Cleaner,
    /// Partitions that wait for their directory name to become free.
    Names,
    /// Retries AssignReplicasToDirs.
    Assignments,
    /// Repeats the reports of logs whose partitions are still leaderless.
    LogReports,
    /// Damaged replicas that wait for another one.
    Repairs,
    /// The next step in checking whether a stray replica is obsolete.
    Strays,
    /// The next piece of a scrub.
    Scrub,
    /// Removes lagging followers from the ISR.
    Isr,
    /// Samples what this shard is waiting for.
    Stalls,
    /// Tries again to reserve this node's stop.
    ReserveStop,
    /// The metadata store's timers.
    Quorum,
    /// Fences brokers whose sessions expired.
    Sessions,
    /// Preferred leader election.
    Balance,
    /// Load reports, healing, balancing and decommissioning.
    Balancer,
    /// Removes expired delegation tokens.
    Tokens,
    /// This broker's next registration attempt or heartbeat.
    Lifecycle,
    /// The control shard checks that the data shards respond.
    ShardProbe,
    /// A new controller retries the commands that wait for the brokers' heartbeats.
    HeldCommands,
    /// Retries a shutdown that is waiting.
    Leave,
    /// Whether this node should vote.
    AutoJoin,
    /// Retries, deadlines and cache expiry of remote storage.
    Remote,
    /// The active controller backs up the metadata.
    Backup,
    /// A shutdown checks whether the uploads are complete.
    FlushUploads,
    /// The periodic health check.
    Health,
}

impl Context {
    /// See [`Image::compares_logs`].
    pub fn compares_logs(&self, partition: TopicPartition) -> bool {
        self.image.partition(partition).is_some_and(|state| self.image.compares_logs(state))
    }

    pub fn new(
        me: ShardId,
        now: Now,
        node: Arc<Node>,
        given: Settings,
        image: Arc<Image>,
        shard_map: Arc<ShardMap>,
        rng: Rng,
    ) -> Context {
        let own = Digest::Sha256.mac(&node.security.secret, &me.0.to_be_bytes());
        Context {
            nonces: Nonces::new(own),
            me,
            now,
            time: ClusterTime::Starting,
            staleness: None,
            system_time: now.wall,
            opened_at: now.at,
            node,
            settings: EffectiveSettings::new(given.with_dynamic(&image)),
            given,
            image,
            shard_map,
            rng,
            out: Outbox::default(),
            done: Vec::new(),
            waits: Waits::default(),
            metrics: Counters::default(),
            pauses: Default::default(),
            stopping: false,
            has_checked_bucket: false,
            timers: BTreeSet::new(),
            resumed_at: None,
            jobs: BTreeMap::new(),
            replica_jobs: BTreeSet::new(),
            last_id: 0,
        }
    }

    pub fn set_system_time(&mut self, system: Now) {
        self.pauses.observe(self.now.at, system.at, || self.timers.first().map(|(at, _)| *at));
        (self.now, self.system_time) = (system, system.wall);
    }

    pub fn log(&mut self, level: Level, text: String) {
        self.out.log(level, text);
    }

    pub fn clock_reading(&self) -> Reading {
        Reading { system: Clock::of(Now { wall: self.system_time, ..self.now }), confirmed: self.time.confirmed() }
    }

    #[inline]
    pub fn shard_of(&self, partition: TopicPartition) -> ShardId {
        ShardId(self.node.first_data_shard().0 + self.shard_map.shard_of(partition))
    }

    /// Whether this shard hosts no partitions.
    pub fn is_control_shard(&self) -> bool {
        self.me < self.node.first_data_shard()
    }

    /// Whether no other broker is registered.
    pub fn is_only_broker(&self) -> bool {
        self.image.brokers().all(|broker| broker.id == self.node.id)
    }

    pub fn is_another_broker_alive(&self) -> bool {
        self.image.alive_brokers().any(|broker| broker.id != self.node.id)
    }

    /// As `log`, with structured fields.
    pub fn log_about(&mut self, about: LogFields, level: Level, text: String) {
        self.out.log_about(about, level, text);
    }

    pub fn log_partition(&mut self, partition: TopicPartition, level: Level, text: String) {
        self.log_about(self.about(partition), level, text);
    }

    pub fn log_broker(&mut self, broker: NodeId, level: Level, text: String) {
        self.log_about(LogFields { broker: Some(broker), ..LogFields::default() }, level, text);
    }

    /// The log fields of a partition.
    pub fn about(&self, partition: TopicPartition) -> LogFields {
        let topic = self.image.topic(partition.topic).map(|topic| topic.name.clone());
        LogFields { topic, partition: Some(partition.partition), ..LogFields::default() }
    }

    /// A partition's name, as `TOPIC-PARTITION`.
    pub fn title(&self, partition: TopicPartition) -> String {
        let topic =
            self.image.topic(partition.topic).map_or_else(|| partition.topic.to_string(), |t| t.name.to_string());
        format!("{topic}-{}", partition.partition)
    }

    /// Some of these partitions by name, and how many more there are.
    pub fn titles(&self, partitions: &[TopicPartition]) -> String {
        metadata::balancer::titles(&self.image, partitions, NAMED_MAX)
    }

    /// A broker's inter-broker address.
    pub fn broker_address(&self, broker: NodeId) -> Option<Address> {
        self.node.address_of(self.image.broker(broker)?)
    }

    pub fn transaction_config(&self) -> coordinator::transaction::Config {
        let version = self.image.feature("transaction.version").unwrap_or(0);
        let clock_uncertainty_ms = self.time.uncertainty_ms();
        coordinator::transaction::Config { version, clock_uncertainty_ms, ..self.settings.transaction_config() }
    }

    /// Fails with a message for the client unless the protocol is enabled.
    pub fn require_protocol(&self, protocol: GroupProtocol) -> Result<(), Refused> {
        protocol.require(&self.image, &self.settings.values)
    }

    pub fn remote_tuning(&self) -> remote::Tuning {
        let settings = &self.settings;
        remote::Tuning {
            upload_interval_ms: settings.unsigned(setting!("vltava.remote.upload.interval.ms")),
            sweep_interval_ms: settings.unsigned(setting!("vltava.remote.sweep.interval.ms")),
            task_interval_ms: settings.unsigned(setting!("remote.log.manager.task.interval.ms")),
            upload_bytes_per_second: settings.unsigned(setting!("remote.log.manager.copy.max.bytes.per.second")),
            download_bytes_per_second: settings.unsigned(setting!("remote.log.manager.fetch.max.bytes.per.second")),
            cache_bytes: settings.unsigned(setting!("vltava.remote.cache.bytes")),
            is_read_only: self.is_bucket_read_only() || !self.image.has_used_bucket(),
            expects_backup: self.image.has_used_bucket(),
            backup_offset: self.image.backed_up_offset().unwrap_or(0),
            grace_ms: if settings.values.pauses_retention() || self.time.uncertainty_ms() > GRACE_EXTENSION_MS_MAX {
                u64::MAX
            } else {
                self.image.deletion_grace_ms(&settings.values).saturating_add(self.time.uncertainty_ms())
            },
            restored_offset: self.image.restored_offset(),
            skips_uploaded: settings.get(setting!("follower.fetch.last.tiered.offset.enable")),
        }
    }

    /// Whether the cluster was restored, and the operator has not resumed retention yet.
    pub fn awaits_confirmation(&self) -> bool {
        self.settings.values.pauses_retention() && self.image.forks().next().is_some()
    }

    pub fn is_bucket_read_only(&self) -> bool {
        self.settings.get(setting!(metadata::remote_storage::READ_ONLY)) || self.image.borrows_bucket()
    }

    pub fn group_config(&self, group: &Text) -> GroupConfig {
        GroupConfig::of(&self.image, &self.settings.values, group)
    }

    /// An id that is unique on this shard.
    pub fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// Schedules `what` for `at`.
    pub fn set_timer(&mut self, at: Instant, what: Deadline) {
        self.timers.insert((at, what));
    }

    pub fn set_timer_in(&mut self, ms: u64, what: Deadline) {
        self.set_timer(self.now.at.plus_ms(ms), what);
    }

    /// When periodic work is due next: at the last tick within its interval, if there are several data shards.
    pub fn next_period(&self, interval_ms: u64) -> Instant {
        let at = self.now.at.plus_ms(interval_ms);
        match self.node.data_shard_count() > 1 && interval_ms >= TICK_MS {
            true => Instant(at.0 - at.0 % TICK_US),
            false => at,
        }
    }

    pub fn cancel_timer(&mut self, at: Instant, what: Deadline) {
        self.timers.remove(&(at, what));
    }

    /// Moves the timer that `planned` tracks to `at`.
    pub fn reset_timer(&mut self, planned: &mut Option<Instant>, at: Instant, what: Deadline) {
        if let Some(before) = planned.replace(at) {
            self.cancel_timer(before, what);
        }
        self.set_timer(at, what);
    }

    /// As `reset_timer`, unless the timer is due by `at` already. `None` changes nothing.
    #[inline]
    pub fn set_timer_by(&mut self, planned: &mut Option<Instant>, at: impl Into<Option<Instant>>, what: Deadline) {
        if let Some(at) = at.into().filter(|at| planned.is_none_or(|planned| *at < planned)) {
            self.reset_timer(planned, at, what);
        }
    }

    /// Makes `has_just_resumed` true at a timeout if this shard itself was paused until shortly before it, or beyond it.
    pub fn watch_for_pause(&mut self, timeout_at: Instant) {
        let early = Instant(timeout_at.0.saturating_sub(2 * GRACE_MS * 1000)).max(self.now.at);
        [early, timeout_at].into_iter().for_each(|at| self.set_timer(at, Deadline::PauseCheck));
    }

    pub fn check_pause(&mut self) {
        if self.pauses.resumed_at() == Some(self.now.at) {
            self.resumed_at = Some(self.now.at);
        }
    }

    /// A timeout then says nothing about the peer, whose messages may wait in the socket.
    pub fn has_just_resumed(&self) -> bool {
        self.resumed_at.is_some_and(|at| self.now.at <= at.plus_ms(GRACE_MS))
    }

    pub fn next_wake(&self) -> Option<Instant> {
        self.timers.first().map(|(at, _)| *at)
    }

    /// Takes the earliest timer that is due.
    pub fn take_due(&mut self) -> Option<Deadline> {
        let (at, what) = self.timers.first().copied().filter(|(at, _)| *at <= self.now.at)?;
        self.cancel_timer(at, what);
        Some(what)
    }

    /// Starts a job on behalf of `target`.
    pub fn start_job(&mut self, target: JobFor, job: Job) {
        let ticket = Ticket(self.next_id());
        self.replica_jobs.extend(target.partition().map(|partition| (partition, ticket)));
        self.jobs.insert(ticket, target);
        self.out.push(Output::Job { ticket, job });
    }

    /// Returns the owner of a finished job.
    pub fn end_job(&mut self, ticket: Ticket) -> Option<JobFor> {
        let target = self.jobs.remove(&ticket)?;
        if let Some(partition) = target.partition() {
            self.replica_jobs.remove(&(partition, ticket));
        }
        Some(target)
    }

    /// Whether a job uses the files of a replica.
    pub fn has_running_job(&self, partition: TopicPartition) -> bool {
        self.replica_jobs.range((partition, Ticket(0))..=(partition, Ticket(u64::MAX))).next().is_some()
    }

    pub fn send_to_shard(&mut self, to: ShardId, message: Message) {
        self.out.push(Output::ToShard { to, message });
    }

    /// Requests an early checkpoint, for example so that deleted records stay deleted after a crash.
    pub fn checkpoint_soon(&mut self) {
        self.send_to_shard(ShardId(0), Message::CheckpointSoon);
    }

    /// Sends a message to every other shard.
    pub fn broadcast(&mut self, message: impl Fn() -> Message) {
        let me = self.me;
        for to in (0..self.node.shards).map(ShardId).filter(|shard| *shard != me) {
            self.send_to_shard(to, message());
        }
    }

    /// Whether only a demotion for delays may keep this replica out of the ISR. No throttle applies to it, as in the ISR.
    pub fn is_demoted_replica(&self, partition: TopicPartition, node: NodeId) -> bool {
        self.image.lags(node) && self.image.partition(partition).is_some_and(|it| !it.adding_replicas.contains(&node))
    }

    /// Registers a delayed operation, and returns the id of its waiter.
    pub fn begin_wait(&mut self, to: ReplyTo, wait: Wait) -> u64 {
        let waiter = self.next_id();
        self.waits.insert(waiter, Waiting { to, wait });
        waiter
    }

    /// Completes a delayed operation, unless it was cancelled.
    pub fn end_wait(&mut self, waiter: u64, outcome: Outcome) {
        self.done.extend(self.waits.take(waiter).map(|waiting| (waiting.to, outcome)));
    }

    /// The outcome of an operation that completed while it was being started.
    pub fn take_done(&mut self, to: ReplyTo) -> Poll<Outcome> {
        self.done.iter().position(|(other, _)| *other == to).map_or(Pending, |at| Ready(self.done.swap_remove(at).1))
    }

    /// Queues the outcome of an operation that had to wait, unless it waits again.
    pub fn reply(&mut self, to: ReplyTo, outcome: Poll<Outcome>) {
        if let Ready(outcome) = outcome {
            self.done.push((to, outcome));
        }
    }
}
