//! A shard: the connections and partitions of one thread. It routes inputs, timers and events between its modules.
//!
//! `handle` takes one input and produces outputs. A shard never blocks: slow work is a job, another shard's state is
//! reached by message, and waiting uses a waiter or a timer.

mod balancing;
mod clock;
mod conditions;
mod events;
mod fetch_sessions;
mod forwarding;
mod group_defaults;
mod health;
mod host;
mod image;
pub(crate) mod inbox;
mod internal_requests;
mod jobs;
mod log_starts;
mod queries;
mod repair;
pub(crate) mod requests;
pub(crate) mod share;
pub(crate) mod share_state;
mod shareable_settings;
mod shutdown;
mod stop_check;
mod topic_deletion;
mod topics;
mod uploads;
mod usage;

use crate::backup::Backups;
use crate::balancer;
use crate::checkpoints::Checkpoints;
use crate::clock_check::ClockCheck;
use crate::context::{Context, Deadline};
use crate::coordinators::Coordinators;
use crate::health::Health;
use crate::interface::audit::AuditFilter;
use crate::interface::clock::ClusterTime;
use crate::interface::metrics::MetricsSnapshot;
use crate::interface::node::Node;
use crate::interface::operation::{ControllerOp, Outcome, ReplyTo, ShardOp};
use crate::interface::{Input, Message, Outbox, Output};
use crate::log_dir::Directory;
use crate::membership::Membership;
use crate::replicas::{CleanerQueue, Replicas};
use crate::replication::Replication;
use crate::requests::authorizer::AuthorizationCache;
use crate::requests::calls::Calls;
use crate::requests::client_metrics::PushedMetrics;
use crate::requests::connections::Connections;
use crate::requests::fetch_session::Sessions;
use crate::requests::forward_attempts::RepeatedAttempts;
use crate::requests::forwarding::Forwardings;
use crate::requests::listener_policies::ListenerPolicies;
use crate::requests::peers::Peers;
use crate::requests::quotas::Quotas;
use crate::requests::sasl_authentication::SaslSessions;
use crate::shard::requests::Api;
use crate::shard_map::ShardMap;
use crate::share::Shares;
use metadata::Image;
use metadata::acl::Authorizer;
use metadata::config::Settings;
use metadata::controller::Command;
use metadata::names::{CONSUMER_OFFSETS, TRANSACTION_STATE};
use std::sync::Arc;
use std::task::Poll::{self, Pending, Ready};
use types::{ErrorCode, Instant, Now, PartitionIndex, Rng, ShardId, TopicPartition};

/// The connections and partitions of one thread.
pub struct Shard {
    pub(crate) context: Context,
    /// The request handlers.
    pub(crate) api: Api,
    pub(crate) connections: Connections,
    pub(crate) sasl_sessions: SaslSessions,
    pub(crate) policies: ListenerPolicies,
    pub(crate) authorization: AuthorizationCache,
    pub(crate) quotas: Quotas,
    pub(crate) calls: Calls<Shard>,
    pub(crate) fetch_sessions: Sessions,
    pub(crate) client_metrics: PushedMetrics,
    pub(crate) forwardings: Forwardings,
    pub(crate) repeated_attempts: Arc<RepeatedAttempts>,
    pub(crate) peers: Peers<Shard>,
    pub(crate) replicas: Replicas,
    pub(crate) replication: Replication,
    coordinators: Coordinators,
    pub(crate) shares: Shares,
    pub(crate) membership: Membership,
    pub(crate) health: Health,
    clock_check: ClockCheck,
    conditions: conditions::Conditions,
    shutdown: shutdown::Shutdown,
    queries: queries::Queries,
    backups: Backups,
    balancing: balancing::Balancing,
    checkpoints: Checkpoints,
}

/// The arguments of `Shard::new`.
pub(crate) struct Parts {
    pub api: Api,
    pub me: ShardId,
    pub now: Now,
    pub node: Arc<Node>,
    pub image: Arc<Image>,
    pub shard_map: Arc<ShardMap>,
    pub cleaner_queue: Arc<CleanerQueue>,
    pub repeated_attempts: Arc<RepeatedAttempts>,
    pub given: Settings,
    pub directories: Arc<Vec<Directory>>,
    pub seed: u64,
    pub membership: Membership,
    pub storage: Option<Arc<remote::Storage>>,
}

impl Shard {
    pub(crate) fn new(parts: Parts) -> Shard {
        let Parts { me, now, node, given, image, seed, .. } = parts;
        let authorization = AuthorizationCache::new(Authorizer::of(&given), AuditFilter::of(&given));
        let rng = Rng::new(seed ^ u64::from(me.0) << 48);
        let mut context = Context::new(me, now, node, given, image, parts.shard_map, rng);
        // Only a sole voter has the metadata this early.
        if parts.membership.knows_image() && context.is_only_broker() {
            context.time = ClusterTime::Local;
        }
        let slots = context.settings.unsigned(setting!("max.incremental.fetch.session.cache.slots"));
        let slots = usize::try_from(slots).unwrap_or(usize::MAX);
        let (memory, data_shards) = (context.node.memory.clone(), usize::from(context.node.data_shard_count()));
        Shard {
            connections: Connections::new(&context),
            fetch_sessions: Sessions::new(me, slots, memory, data_shards, context.node.follower_session_bytes.clone()),
            queries: Default::default(),
            quotas: Quotas::new(&context.settings),
            client_metrics: PushedMetrics::new(&context),
            checkpoints: Checkpoints::new(me, &parts.directories),
            shares: Shares::new(&context),
            replicas: Replicas::new(&context, parts.directories, parts.storage.clone(), parts.cleaner_queue),
            backups: Backups::new(parts.storage),
            balancing: Default::default(),
            context,
            api: parts.api,
            sasl_sessions: SaslSessions::default(),
            policies: ListenerPolicies::default(),
            authorization,
            calls: Calls::default(),
            forwardings: Forwardings::default(),
            repeated_attempts: parts.repeated_attempts,
            peers: Peers::default(),
            replication: Replication::default(),
            coordinators: Coordinators::default(),
            membership: parts.membership,
            health: Health::default(),
            clock_check: ClockCheck::default(),
            conditions: Default::default(),
            shutdown: Default::default(),
        }
    }

    /// Handles one input, and appends its outputs to `out` in order. Inputs after `Output::Stopped` are ignored.
    pub fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) {
        if self.replicas.is_closed() {
            types::mark!("input-after-final-rows");
            return;
        }
        std::mem::swap(&mut self.context.out, out);
        self.advance_time(now);
        if self.connections.usage.has_period_ended(now.at) {
            self.end_usage_period();
        }
        match input {
            Input::Started => self.started(),
            Input::Opened { connection, peer, local, entrance } => {
                if let Some(event) =
                    entrance.certified.as_ref().and_then(|user| self.authorization.tls_event(peer.ip(), Ok(user)))
                {
                    self.authorization.note_event(event);
                }
                self.connections.open(now.at, connection, peer, local, entrance.certified);
                self.connections.note_created(&self.context.node, local);
                if entrance.is_stranger {
                    self.health.unauthenticated.opened(connection);
                }
                if let Some(security) = entrance.gate {
                    self.sasl_sessions.open(connection, security);
                }
                self.throttler().limit_connections(connection);
                if let Some(policy) = entrance.policy {
                    self.policies.open(connection, policy);
                    if self.membership.knows_image() {
                        self.drop_if_outdated(connection);
                    }
                }
            }
            Input::Received { .. } if self.context.stopping => {}
            Input::Received { connection, frame } => self.received(connection, frame),
            Input::Evicted { connection } => {
                self.connections.count_usage(connection, crate::interface::usage::Counter::EvictedConnections);
            }
            Input::Closed { connection } => self.closed(connection),
            Input::LinkCredentials { link, credentials } => self.peers.set_credentials(link, credentials),
            Input::LinkOpened { link, is_open, .. } => {
                let completions = self.peers.opened(&mut self.context, link, is_open);
                self.complete_rpcs(completions);
            }
            Input::LinkReceived { link, frame } => {
                let completions = self.peers.receive(&mut self.context, link, frame);
                self.complete_rpcs(completions);
            }
            Input::LinkClosed { link, reason } => {
                let address = self.peers.address_of(link).cloned();
                let completions = self.peers.closed(&mut self.context, link, &reason);
                if let Some(address) = address {
                    self.membership.link_closed(&mut self.context, &address);
                }
                self.complete_rpcs(completions);
            }
            Input::ZooKeeper(zookeeper_input) => self.membership.on_zookeeper_input(&mut self.context, zookeeper_input),
            Input::Wake => {}
            Input::JobDone { ticket, done } => self.job_done(ticket, done),
            Input::FromShard { from, message } => self.take_message(from, message),
            Input::Observe { ticket } => {
                let observation = Box::new(self.observe());
                self.context.out.push(Output::Observed { ticket, observation });
            }
            Input::ObserveHealth { ticket } => {
                let observation = Box::new(MetricsSnapshot { ailments: self.health_issues(), ..Default::default() });
                self.context.out.push(Output::Observed { ticket, observation });
            }
            Input::CheckStop { ticket } => {
                let step = Shard::check_stop([self.context.node.id].into(), move |shard, reasons| {
                    let ailments = reasons.into_iter().map(|(_, reason)| reason).collect();
                    let observation = Box::new(MetricsSnapshot { ailments, ..Default::default() });
                    shard.context.out.push(Output::Observed { ticket, observation });
                    requests::Step::Silent
                });
                self.run(internal_requests::INTERNAL, step);
            }
            Input::MirrorReport { ticket, report } => self.mirror_reported(ticket, report),
            Input::Diagnosed { ticket, diagnostics } => self.diagnosed(ticket, *diagnostics),
            Input::Stop => self.on_stop_signal(),
        }
        self.settle();
        self.replicas.flush_remote(&mut self.context);
        self.replicas.close_files(&mut self.context);
        self.replicas.schedule_maintenance(&mut self.context);
        if self.replicas.is_active() || self.replication.is_active(now.at) {
            self.conditions.sampler.note_activity(&mut self.context);
        }
        self.replicas.report_outdated_checkpoints(&mut self.context);
        if self.context.stopping {
            self.finish_stopping();
        }
        self.authorization.flush_logs(&mut self.context);
        std::mem::swap(&mut self.context.out, out);
    }

    /// When `Input::Wake` is due at the latest.
    #[must_use]
    pub fn next_wake(&self) -> Option<Instant> {
        let wakes = self.context.next_wake().into_iter().chain(self.connections.next_unmuted());
        wakes.min().filter(|_| !self.replicas.is_closed())
    }

    /// Processes follow-up work until nothing more can progress.
    ///
    /// A module never calls the modules above it. It queues an event or an outcome, and this loop passes those on, so no module
    /// is entered while it is in the middle of a change. Timers run once, before the loop and after the input: a response beats
    /// its own timeout, and a timer that is set for the current time cannot keep the loop running. Then, in each round:
    ///
    /// 1. **What changes replicas:** queued requests, new metadata images, and the markers of transactions. Partitions that have
    ///    left a fetch session are unsubscribed before step 2 can report them to it.
    /// 2. **What follows from that:** `fire_waiters` looks once at each replica that was touched, however often. It produces the
    ///    changes for fetch sessions, and the events that tell coordinators of their commits and fetchers of their leaders.
    /// 3. **Share state:** groups and share partitions both give commands to the persister, so it runs after them.
    /// 4. **Requests to disks, other nodes and shards**, after the steps that cause them, so that one commit, AlterPartition, Fetch or
    ///    checkpoint covers the whole round.
    /// 5. **Outcomes** go to the calls that wait for them. A continuation may respond, which lets the connection's next request
    ///    start, or perform more operations, so another round follows.
    ///
    /// For example, a follower's Fetch raises the high watermark and touches the replica. Step 2 fires the waiter of an
    /// `acks=all` Produce, step 5 responds to it, and step 1 of the next round starts what was queued behind that request.
    ///
    /// Any step can queue work for an earlier one. Such a queue must be in the condition that ends the loop, or its work waits
    /// for an unrelated input. The order also decides the order of outputs, so a change gives every simulation seed another run.
    fn settle(&mut self) {
        self.expire();
        loop {
            self.start_ready();
            self.route_membership_events();
            self.route_transaction_events();
            self.release_partitions();
            let fired = self.replicas.fire_waiters(&mut self.context);
            self.route_partition_changes();
            self.route_replica_events();
            let routed = self.route_group_effects() | self.route_share_events() | self.route_share_state_events();
            self.replicas.start_commits(&mut self.context);
            self.drive_replication();
            self.replicas.start_history_syncs(&mut self.context);
            self.prefetch_producer_ids();
            self.drive_checkpoints();
            let has_events = self.replicas.has_events()
                || self.replicas.has_touched()
                || self.membership.has_events()
                || self.coordinators.transactions.has_events();
            if !fired && !routed && !has_events && self.context.done.is_empty() && !self.connections.has_ready() {
                break;
            }
            for (to, outcome) in std::mem::take(&mut self.context.done) {
                self.deliver(to, outcome);
            }
        }
    }

    fn expire(&mut self) {
        self.end_mutes();
        while let Some(deadline) = self.context.take_due() {
            match deadline {
                Deadline::PauseCheck => self.context.check_pause(),
                Deadline::Call(call) => self.finish(call),
                Deadline::Waiter(waiter) => {
                    if !self.coordinators.give_up(&mut self.context, &mut self.replicas, waiter) {
                        self.replicas.give_up(&mut self.context, waiter);
                    }
                }
                Deadline::Flush => self.replicas.maintain_active(&mut self.context),
                Deadline::Cleaner => self.replicas.compaction_step_due(&mut self.context),
                Deadline::Quiescent => self.replicas.maintain_due(&mut self.context),
                Deadline::Maintenance => self.replicas.check_shard(&mut self.context),
                Deadline::Backpressure => self.replicas.release_delayed(&mut self.context),
                Deadline::SchemaValidation => self.replicas.expire_validations(&mut self.context),
                Deadline::ValidationSlice => self.replicas.resume_validation(&mut self.context),
                Deadline::Checkpoint => self.checkpoints.tick(&mut self.context),
                Deadline::CheckpointPace => self.drive_checkpoints(),
                Deadline::Retention => self.replicas.continue_retention(&mut self.context),
                Deadline::CheckpointOnce => self.checkpoints.request_now(),
                Deadline::Groups => self.coordinators.groups.host.tick(&mut self.context, &mut self.replicas),
                Deadline::ShareState(timer) => self.share_state_timer(timer),
                Deadline::Share(timer) => self.shares.on_timer(&mut self.context, &mut self.replicas, timer),
                Deadline::Transactions => self.coordinators.transactions.tick(&mut self.context, &mut self.replicas),
                Deadline::TransactionsAgain => self.coordinators.transactions.retry_requests(&mut self.context),
                Deadline::Markers => self.coordinators.transactions.mark_again(&mut self.context, &mut self.replicas),
                Deadline::Link(link) => {
                    let completions = self.peers.check(&mut self.context, link);
                    self.complete_rpcs(completions);
                }
                Deadline::Forward => self.retry_forwarding(),
                Deadline::Fetchers => self.replication.retry_fetchers(),
                Deadline::Fetcher(leader) => self.replication.retry_fetcher(leader),
                Deadline::Remote => self.replicas.drive_due_remote(&mut self.context),
                Deadline::Backup => {
                    self.backups.set_timer(&mut self.context);
                    self.drive_backups();
                }
                Deadline::FlushUploads => self.flush_uploads(),
                Deadline::Health => {
                    self.client_metrics.expire(self.context.now.at);
                    self.fetch_sessions.expire_implicit(self.context.now.at);
                    self.fetch_sessions.expire_followers(self.context.now.at);
                    self.compare_clocks();
                    self.coordinators.review_memory(&mut self.context, &mut self.replicas);
                    self.check_health();
                }
                Deadline::Moves => self.replicas.retry_moves(&mut self.context),
                Deadline::Names => self.replicas.retry_names(&mut self.context),
                Deadline::Assignments => self.replicas.assignments.end_backoff(),
                Deadline::LogReports => self.replicas.repeat_log_reports(),
                Deadline::Repairs => self.replicas.retry_repairs(),
                Deadline::Strays => self.check_strays(),
                Deadline::Scrub => self.replicas.scrub(&mut self.context),
                Deadline::Isr => {
                    self.replication.consider_all_isrs(&mut self.context, &mut self.replicas);
                    self.replication.review_sharing(&mut self.context);
                    if !self.conditions.sampler.is_busy() {
                        self.sample_stalls();
                    }
                }
                Deadline::Stalls => self.sample_stalls(),
                Deadline::ReserveStop => self.reserve_own_stop(),
                Deadline::Quorum => self.membership.wake_quorum(&mut self.context),
                Deadline::Sessions => self.membership.end_sessions(&mut self.context),
                Deadline::Balance => self.membership.balance(&mut self.context),
                Deadline::Balancer => self.drive_balancer(),
                Deadline::Tokens => self.membership.end_tokens(&mut self.context),
                Deadline::Lifecycle => self.membership.tick_lifecycle(&mut self.context),
                Deadline::ShardProbe => {
                    self.membership.probe_shards(&mut self.context);
                    if self.membership.shard_watchdog.silent_since().is_some() {
                        self.conditions.sampler.note_activity(&mut self.context);
                    }
                }
                Deadline::HeldCommands => self.membership.release_commands(&mut self.context),
                Deadline::Leave => self.leave(),
                Deadline::AutoJoin => self.membership.consider_voting(&mut self.context),
            }
        }
    }

    fn started(&mut self) {
        if self.membership.knows_image() {
            self.publish_settings();
            self.open();
        }
        self.context.set_timer(self.context.now.at, Deadline::Isr);
        self.context.set_timer(self.context.now.at, Deadline::Health);
        self.context.set_timer_in(self.context.settings.maintenance_ms(), Deadline::Maintenance);
        if self.membership.watches_shards(&self.context) {
            self.context.set_timer(self.context.now.at, Deadline::ShardProbe);
        }
        if self.context.me == ShardId(0) {
            let balance_seconds = self.context.settings.unsigned(setting!("leader.imbalance.check.interval.seconds"));
            self.context.set_timer_in(balance_seconds.max(1).saturating_mul(1000), Deadline::Balance);
            self.context.set_timer(self.context.now.at, Deadline::Tokens);
            self.context.set_timer(self.context.now.at, Deadline::Backup);
            self.context.set_timer_in(balancer::TICK_MS, Deadline::Balancer);
            self.context.set_timer_in(self.context.settings.checkpoint_ms(), Deadline::Checkpoint);
            self.membership.note_failures(self.replicas.directories.failed_ids());
            self.membership.note_stored_joining(self.checkpoints.stored_joining());
            self.membership.started(&mut self.context);
        }
    }

    fn take_message(&mut self, from: ShardId, message: Message) {
        self.membership.shard_watchdog.note_progress(self.context.now.at, from);
        match message {
            Message::Ping => {
                self.membership.staleness.pinged_at = Some(self.context.now.at);
                self.check_staleness();
                self.context.send_to_shard(from, Message::Pong);
            }
            Message::Staleness(verdict) => {
                self.membership.staleness.verdict = verdict;
                self.check_staleness();
            }
            Message::Pong => self.membership.shard_watchdog.note_pong(from),
            Message::Findings(findings) => self.take_findings(*findings),
            Message::Call { call, works: shard_ops } => self.serve(from, call, shard_ops),
            Message::Return { call, outcomes } => self.returned(call, outcomes),
            Message::Cancel { call } => self.replicas.forget_waits_of(&mut self.context, from, call),
            Message::PartitionsChanged(changes) => {
                changes.into_iter().for_each(|change| self.fetch_sessions.note_change(&mut self.context, change));
            }
            Message::CloseFetchSession(session) => self.close_session(session),
            Message::WakeFetches => self.fetch_sessions.wake_fetches(&mut self.context),
            Message::Fetcher(message) => {
                self.replication.take_message(&mut self.context, &mut self.replicas, from, message);
                self.send_range_requests();
            }
            Message::Image { image, delta, shard_map, number } => {
                self.context.shard_map = shard_map;
                self.apply_image(image, &delta);
                self.replicas.unapplied.acknowledge_image(&mut self.context, number);
            }
            Message::ApplySlice => self.apply_slice(),
            Message::ImageSeen { number } => self.membership.image_seen(&mut self.context, from, number),
            Message::CheckpointSoon => self.checkpoints.request_soon(&mut self.context),
            Message::CheckpointPaced => self.checkpoints.request_paced(),
            Message::CleanerTurn => self.replicas.continue_compactions(&mut self.context),
            Message::CheckpointOutdated => self.checkpoints.outdate(),
            Message::Recovered => self.checkpoints.shard_recovered(&self.context),
            Message::Closed { rows, recovered } => self.checkpoints.shard_closed(rows, recovered),
            Message::Time(time) => self.set_time(time),
            Message::CompareClocks => self.clock_check.request(),
            Message::DynamicQuorum => self.membership.has_dynamic_quorum = true,
            Message::ActiveController(active_controller) => {
                self.membership.set_active_controller(&self.context, active_controller)
            }
            Message::Suspect { broker, epoch } => self.heartbeats_lost(broker, epoch),
            Message::Doubt { broker } => self.replication.mark_suspected(&mut self.context, broker),
            Message::DirectoryFailed { directory, .. } => self.replicas.directory_failed(&mut self.context, directory),
            Message::PreferDirectory { partition, directory } => self.replicas.prefer_directory(partition, directory),
            Message::Stop => self.stop(),
        }
    }

    /// The shard that an operation belongs to.
    pub(crate) fn owner(&self, shard_op: &ShardOp) -> ShardId {
        match shard_op {
            ShardOp::Partition { partition, .. } => self.context.shard_of(*partition),
            ShardOp::Group { partition, .. } => self.owner_of(CONSUMER_OFFSETS, *partition),
            ShardOp::Transaction { partition, .. } => self.owner_of(TRANSACTION_STATE, *partition),
            ShardOp::Rationed { op, .. } => self.owner(op),
            ShardOp::ShareState(op) => self.share_state_owner(op),
            ShardOp::Share(op) => op.shard,
            ShardOp::Controller(_)
            | ShardOp::Quorum(_)
            | ShardOp::DescribeQuorum
            | ShardOp::DescribePlan
            | ShardOp::Diagnose { .. }
            | ShardOp::QueryMirror { .. }
            | ShardOp::AwaitPacedCheckpoint
            | ShardOp::AwaitCheckpoint => ShardId(0),
            ShardOp::Sizes { shard }
            | ShardOp::Load { shard }
            | ShardOp::Health { shard }
            | ShardOp::Usage { shard, .. }
            | ShardOp::Unfinished { shard }
            | ShardOp::Checkpoint { shard }
            | ShardOp::Uploads { shard, .. }
            | ShardOp::PollSession { shard, .. } => *shard,
            ShardOp::AwaitChange { .. }
            | ShardOp::LogStarts { .. }
            | ShardOp::GroupDefaults { .. }
            | ShardOp::Refused { .. } => self.context.me,
        }
    }

    /// The shard that an internal topic's partition belongs to.
    fn owner_of(&self, topic: &str, partition: PartitionIndex) -> ShardId {
        match self.context.image.topic_by_name(topic) {
            Some(topic) => self.context.shard_of(TopicPartition { topic: topic.id, partition }),
            None => self.context.me,
        }
    }

    /// Performs an operation of this shard. `Pending` is a promise: the module has stored `to`, and will put the outcome in
    /// `Context::done`. Most calls have no timeout, so a request would otherwise block its connection for ever.
    pub(crate) fn perform(&mut self, shard_op: ShardOp, to: ReplyTo) -> Poll<Outcome> {
        match shard_op {
            ShardOp::Partition { partition, op } => self.replicas.submit(&mut self.context, partition, op, to),
            _ if self.context.staleness.is_some() && self.may_have_lost_coordinator(&shard_op) => {
                Ready(Outcome::refused(ErrorCode::COORDINATOR_NOT_AVAILABLE, "this broker's metadata is outdated"))
            }
            ShardOp::Group { partition, command, verified } => {
                let groups = &mut self.coordinators.groups;
                groups.perform(&mut self.context, &mut self.replicas, partition, *command, verified, to)
            }
            ShardOp::LogStarts { leader, partitions } => self.request_log_starts(leader, &partitions, to),
            ShardOp::GroupDefaults { coordinator, groups } => self.request_group_defaults(coordinator, groups, to),
            ShardOp::Transaction { partition, command } => {
                self.coordinators.transactions.perform(&mut self.context, &mut self.replicas, partition, *command, to)
            }
            ShardOp::Rationed { principal, op } => {
                self.coordinators.refusal(&self.context, &principal, &op).map_or_else(|| self.perform(*op, to), Ready)
            }
            ShardOp::ShareState(op) => self.perform_share_state(*op, to),
            ShardOp::Share(op) => self.shares.perform(&mut self.context, &mut self.replicas, *op, to),
            ShardOp::Controller(shard_op) => self.perform_controller(*shard_op, to),
            ShardOp::DescribePlan => Ready(self.describe_plan()),
            ShardOp::Load { .. } => Ready(self.replicas.sample_load(&self.context)),
            ShardOp::Health { .. } => Ready(Outcome::Health(self.health_issues())),
            ShardOp::Usage { window, .. } => Ready(Outcome::Usage(self.report_usage(window))),
            ShardOp::QueryMirror { query, may_alter } => {
                self.queries.query_mirror(&mut self.context, query, may_alter, to)
            }
            ShardOp::Diagnose { node } => self.diagnose(node, to),
            ShardOp::Unfinished { .. } => Ready(Outcome::Health(self.unfinished_work())),
            ShardOp::Uploads { flushes, .. } => Ready(Outcome::Uploads(self.replicas.uploads(&self.context, flushes))),
            ShardOp::Quorum(request) => self.membership.perform_quorum(&mut self.context, *request, to),
            ShardOp::DescribeQuorum => Ready(self.membership.describe_quorum(&self.context)),
            ShardOp::Sizes { .. } => Ready(Outcome::Sizes(self.replicas.partition_sizes())),
            ShardOp::Checkpoint { .. } if !self.membership.knows_image() => {
                Ready(Outcome::refused(ErrorCode::BROKER_NOT_AVAILABLE, "the shard has no metadata yet"))
            }
            ShardOp::Checkpoint { .. } => Ready(Outcome::Checkpoint(self.replicas.checkpoint_rows())),
            ShardOp::AwaitPacedCheckpoint => {
                self.checkpoints.await_paced_round(&mut self.context, to);
                Pending
            }
            ShardOp::AwaitCheckpoint => {
                self.checkpoints.await_round(&mut self.context, to);
                Pending
            }
            ShardOp::PollSession { follower_session, .. } => {
                if let Some((session, activity)) = follower_session {
                    self.replicas.subscriptions.watch_follower(session, activity);
                }
                Ready(Outcome::Changed)
            }
            ShardOp::AwaitChange { session } => {
                if self.fetch_sessions.get(session).is_some_and(|it| it.wait(to)) {
                    Pending
                } else {
                    Ready(Outcome::Changed)
                }
            }
            ShardOp::Refused { code, message } => Ready(Outcome::Refused { code, message }),
        }
    }

    /// Gives reports to the modules that collect them, and the rest to the controller.
    fn perform_controller(&mut self, shard_op: ControllerOp, to: ReplyTo) -> Poll<Outcome> {
        let is_active = self.membership.active_epoch().is_some();
        let shard_op = match (shard_op, &mut self.balancing.balancer) {
            (ControllerOp::ReportLoad(report), Some(balancer)) => {
                balancer.receive(&self.context, report);
                return Ready(Outcome::Changed);
            }
            (ControllerOp::ReportCondition(report), _) if is_active => {
                self.receive_condition(report);
                return Ready(Outcome::Changed);
            }
            (ControllerOp::AlterMaintenance(request), _) if is_active => {
                ControllerOp::Decide(self.maintenance_command(request))
            }
            (shard_op, _) => shard_op,
        };
        match &shard_op {
            ControllerOp::ReportUploads(report) => self.backups.receive(&self.context, report),
            ControllerOp::Decide(Command::Heartbeat(heartbeat)) => self.note_heartbeat(heartbeat),
            _ => {}
        }
        self.membership.perform_controller(&mut self.context, shard_op, to)
    }

    /// Sends ISR changes, directory assignments, the requests of repairs, and replica fetches.
    fn drive_replication(&mut self) {
        for partition in self.replicas.take_followed() {
            self.replication.consider_isr(&mut self.context, &mut self.replicas, partition);
        }
        self.send_proposals();
        self.send_assignments();
        self.drive_repairs();
        self.run_fetchers();
    }
}
