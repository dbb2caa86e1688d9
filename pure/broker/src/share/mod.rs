//! The data path of share groups on partition leaders: share sessions, and the share partitions of one shard.
//!
//! A share partition is loaded from the share coordinator at its first fetch and evicted when no session uses it and
//! its back-offs have passed; with a delivery delay, the times of its records stay. Every event ends in `advance`, which
//! starts whatever the partition needs next. Work that involves other modules leaves as an [`Event`].
//!
//! Two other modules hold the durable state. `coordinator::group::share` keeps the members, their assignments and which
//! partitions have state in `__consumer_offsets`. `coordinator::share_state` keeps each partition's start offset and
//! delivery states in `__share_group_state`.
//!
//! A shard holds up to 64 MiB of this state, and a partition takes about 3 KiB. Beyond that no new records are
//! delivered, and the broker reports `share_memory`. Changes of group configs apply at once, except to locks and
//! back-offs that have begun. Unlike in Kafka:
//!
//! - Completed records behind the locks of a member that no longer fetches the partition do not count towards
//!   `share.partition.max.record.locks`, so those locks cannot stall it.
//! - A new group starts at the first record, reads only committed ones and backs off before a retry. Every group has a
//!   dead-letter topic by default (`metadata::dead_letters`).
//! - State for records that the log has lost is discarded (`lineage`).
//! - Transaction markers are skipped instead of locked.
//! - A fetch that exceeds its quota sends its records, and the next request waits. Kafka locks them without sending.
//! - If `by_duration` finds no record, the group starts at the end. Kafka's fetch fails until there is one.
//! - An acknowledgement whose state cannot be stored fails, and the write is retried. Kafka rolls it back.

mod dead_letter_batch;
mod dead_letters;
mod delay;
mod fetch;
mod health;
mod hosted;
mod lineage;
mod partition;
mod reports;
mod sessions;
mod storage;
mod waiters;

use crate::context::{Context, Deadline};
use crate::interface::metrics::ShareCounters;
use crate::interface::operation::{Outcome, ReplyTo};
use crate::interface::share::{AcknowledgeType, Acknowledgement, Action, Member, Op, Reply, SessionId, Timer};
use crate::replicas::Replicas;
use bytes::Bytes;
use coordinator::share_state::{Command, Key};
use hosted::Hosted;
use metadata::controller::NewTopic;
use metadata::{Delta, Refused};
use replica::{Read, Replica};
use sessions::Sessions;
use std::collections::{BTreeMap, VecDeque};
use std::task::Poll::{self, Pending, Ready};
use types::memory::{Lease, Pool, SETTING};
use types::{ErrorCode, PartitionIndex, Text, TopicPartition, Uuid, fair_share};
use waiters::Waiter;

/// Above this memory for its share partitions, a shard loads no more of them and puts no new records in flight. Above
/// twice as much it also rejects acknowledgements that split a range.
const BYTES_MAX: usize = 64 << 20;
/// While the memory of groups is scarce, a share group gets the `fair_share::allowance` of one among this many on each shard.
const SCARCE_GROUPS: usize = 4;
const CACHED_GROUPS_MAX: usize = 256;

pub(crate) struct Shares {
    pub sessions: Sessions,
    ids: BTreeMap<Key, HostedId>,
    hosted: BTreeMap<HostedId, Hosted>,
    waiters: BTreeMap<u64, Waiter>,
    events: VecDeque<(HostedId, Event)>,
    memory: Lease,
    counters: ShareCounters,
    last_loss: reports::LastLoss,
    /// Every response has its group's lock duration, and resolving group configs costs more than the rest of a fetch.
    lock_durations_ms: BTreeMap<Text, i32>,
}

/// Identifies one load of a share partition, so that late results for an earlier one are dropped. It also names the
/// partition's timer and its watcher on the replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct HostedId(u64);

/// Work for a share partition. The shard reports the result to the method that is named.
pub(crate) enum Event {
    /// `state_replied`
    State(Command),
    /// Brings a part of the log into the page cache; `warmed`.
    Warm { partition: TopicPartition, read: Read },
    /// `dead_letters_done`
    CreateTopic(NewTopic),
    /// Appends with `acks=all`; `dead_letters_done`.
    Produce { partition: TopicPartition, records: Bytes },
}

impl Shares {
    pub fn new(context: &Context) -> Shares {
        Shares {
            sessions: Sessions::new(&context.node.memory, context.node.data_shard_count().into()),
            ids: BTreeMap::new(),
            hosted: BTreeMap::new(),
            waiters: BTreeMap::new(),
            events: VecDeque::new(),
            memory: context.node.memory.lease(Pool::Groups),
            counters: ShareCounters::default(),
            last_loss: None,
            lock_durations_ms: BTreeMap::new(),
        }
    }

    pub fn next_event(&mut self) -> Option<(HostedId, Event)> {
        self.events.pop_front()
    }

    pub fn lock_duration_ms(&mut self, context: &Context, group: &Text) -> i32 {
        if let Some(ms) = self.lock_durations_ms.get(group) {
            return *ms;
        }
        if self.lock_durations_ms.len() == CACHED_GROUPS_MAX {
            self.lock_durations_ms.clear();
        }
        let ms = i32::try_from(context.group_config(group).delivery.record_lock_duration_ms).unwrap_or(i32::MAX);
        self.lock_durations_ms.insert(group.clone(), ms);
        ms
    }

    pub fn perform(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        Op { member, action, .. }: Op,
        to: ReplyTo,
    ) -> Poll<Outcome> {
        let reply = match action {
            Action::Opened(session) => {
                self.session_opened(context, &member, session);
                Ok(Reply::Sessions(self.sessions.count()))
            }
            Action::Continue(update) => self.sessions.update(&member, &update).map(Reply::Session),
            Action::Closed(session) => {
                self.session_closed(context, replicas, &member, session);
                return Ready(Outcome::Changed);
            }
            Action::Forgotten(partition) => {
                self.forgotten(context, replicas, &member, partition);
                return Ready(Outcome::Changed);
            }
            Action::Acknowledge { partition, acknowledgements } => {
                match self.acknowledge(context, replicas, &member, partition, &acknowledgements, to) {
                    Ok(true) => return Ready(Outcome::Changed),
                    Ok(false) => return Pending,
                    Err(refused) => Err(refused),
                }
            }
            Action::Acquire { session, partitions, limits } => {
                Ok(Reply::Fetched(self.acquire(context, replicas, &member, session, &partitions, limits)))
            }
            Action::Measure { session, partitions, enough_bytes } => {
                Ok(Reply::Bytes(self.measure(context, replicas, &member, session, &partitions, enough_bytes)))
            }
            Action::Watch { session, partitions, until } => {
                return self.watch(
                    context,
                    replicas,
                    &member,
                    session,
                    waiters::Awaited { partitions: &partitions, until },
                    to,
                );
            }
        };
        Ready(match reply {
            Ok(reply) => Outcome::Share(Box::new(reply)),
            Err(refused) => Outcome::refused(refused.code, refused.message),
        })
    }

    fn session_opened(&mut self, context: &mut Context, member: &Member, session: SessionId) {
        self.sessions.remove_if(member, |other| other != session);
        for id in self.ids_of_group(&member.group) {
            if let Some(replaced) = self.hosted.get_mut(&id).and_then(|hosted| hosted.replace(&member.id, session)) {
                self.end_waits_of(context, id, replaced);
            }
        }
    }

    fn session_closed(&mut self, context: &mut Context, replicas: &mut Replicas, member: &Member, session: SessionId) {
        self.sessions.remove_if(member, |other| other == session);
        for id in self.ids_of_group(&member.group) {
            if self.hosted.get_mut(&id).is_some_and(|hosted| hosted.leave(context.now.at, &member.id, session)) {
                self.end_waits_of(context, id, session);
                self.advance(context, replicas, id);
            }
        }
    }

    fn forgotten(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        member: &Member,
        partition: TopicPartition,
    ) {
        let Some(id) = self.id_of(member, partition) else { return };
        if let Some(state) = self.hosted.get_mut(&id).and_then(|hosted| hosted.state.as_mut()) {
            state.note_unassigned(&member.id);
            self.advance(context, replicas, id);
        }
    }

    /// Returns false if `to` is notified when the state is stored.
    fn acknowledge(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        member: &Member,
        partition: TopicPartition,
        acknowledgements: &[Acknowledgement],
        to: ReplyTo,
    ) -> Result<bool, Refused> {
        leader(replicas, partition)?;
        let not_loaded =
            || Refused::new(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, "the partition has no acquired records");
        let id = self.id_of(member, partition).ok_or_else(not_loaded)?;
        let hosted = self.hosted.get_mut(&id).ok_or_else(not_loaded)?;
        let state = hosted.state.as_mut().ok_or_else(not_loaded)?;
        if self.memory.bytes() > 2 * BYTES_MAX && state.would_split(acknowledgements) {
            return Err(out_of_memory());
        }
        self.counters.expired += state.expire_locks(context.now.at);
        let changed = state.acknowledge(context.now.at, &member.id, acknowledgements);
        if changed == Ok(true) {
            hosted.storage.confirm_with_next_write(to);
        }
        if changed.is_ok() {
            hosted.note_use(context.now.at, &member.id);
            acknowledgements.iter().for_each(|acknowledgement| count(&mut self.counters, acknowledgement));
        }
        self.advance(context, replicas, id);
        changed.map(|changed| !changed)
    }

    pub fn on_timer(&mut self, context: &mut Context, replicas: &mut Replicas, Timer(id): Timer) {
        if let Some(hosted) = self.hosted.get_mut(&HostedId(id)) {
            hosted.timer = None;
            hosted.forget_idle_members(context.now.at);
            self.advance(context, replicas, HostedId(id));
        }
    }

    /// A replica has changed, or a waiting fetch was cancelled. Returns false if the number is not of this module.
    pub fn fired(&mut self, context: &mut Context, replicas: &mut Replicas, number: u64) -> bool {
        let Some(hosted) = self.hosted.get_mut(&HostedId(number)) else {
            return self.remove_waiter(number).is_some();
        };
        hosted.is_watching = false;
        self.advance(context, replicas, HostedId(number));
        true
    }

    pub fn warmed(&mut self, context: &mut Context, replicas: &mut Replicas, id: HostedId) {
        if let Some(hosted) = self.hosted.get_mut(&id) {
            hosted.cache.end_warming();
            self.advance(context, replicas, id);
        }
    }

    pub fn image_changed(&mut self, context: &mut Context, replicas: &mut Replicas, delta: &Delta) {
        let affects_configs = !delta.configs.is_empty() || !delta.brokers.is_empty() || delta.features;
        if delta.topics.is_empty() && !affects_configs {
            return;
        }
        self.lock_durations_ms.clear();
        let mut config = None;
        for (key, id) in self.ids.clone() {
            let Some(hosted) = self.hosted.get_mut(&id) else { continue };
            if affects_configs {
                let queue = (key.group, key.partition.topic, hosted.storage.has_safe_defaults);
                config = config.filter(|(cached, _)| *cached == queue);
                let (_, delivery) = config.get_or_insert_with(|| (queue, hosted.read_config(context)));
                hosted.delay.configure(delivery.delay_ms);
                if let Some(state) = &mut hosted.state {
                    state.configure(delivery.clone());
                }
            }
            hosted.dead_letters.retry_now();
            self.advance(context, replicas, id);
        }
    }

    /// Follows the role changes of replicas that came after `image_changed`.
    pub fn advance_all(&mut self, context: &mut Context, replicas: &mut Replicas) {
        for id in self.ids.values().copied().collect::<Vec<_>>() {
            self.advance(context, replicas, id);
        }
    }

    /// Finds or begins to load the share partition, and registers the session with it.
    fn join(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        member: &Member,
        session: SessionId,
        partition: TopicPartition,
    ) -> Result<HostedId, Refused> {
        let leader_epoch = leader(replicas, partition)?.leader_epoch();
        let id = match self.id_of(member, partition) {
            Some(id) => id,
            None if self.is_full() => return Err(out_of_memory()),
            None => {
                self.check_share(context, &member.group)?;
                let (id, key) = (HostedId(context.next_id()), Key { group: member.group.clone(), partition });
                self.ids.insert(key.clone(), id);
                let delay_ms = context.group_config(&member.group).delivery.delay_ms;
                self.hosted.insert(id, Hosted::new(key, leader_epoch, delay_ms));
                id
            }
        };
        let admits_new = !self.is_full();
        let hosted = self.hosted.get_mut(&id).expect("every id has its partition");
        leader(replicas, partition)?.log().map_or(Ok(()), |log| hosted.delay.check_retention(log.config()))?;
        hosted.join(context.now.at, &member.id, session, admits_new).map(|()| id)
    }

    /// Starts whatever a share partition needs next.
    fn advance(&mut self, context: &mut Context, replicas: &mut Replicas, id: HostedId) {
        let (now, admits_new) = (context.now.at, !self.is_full());
        let Some(hosted) = self.hosted.get_mut(&id).filter(|_| !context.stopping) else { return };
        let replica = match leader(replicas, hosted.key.partition).and_then(|replica| hosted.follow_epoch(replica)) {
            Ok(replica) => replica,
            Err(refused) => return self.evict(context, replicas, id, &refused),
        };
        if let Some(state) = &mut hosted.state {
            self.counters.expired += state.expire_locks(now);
            state.set_log_start_offset(replica.log().map(log::Log::start_offset).unwrap_or_default());
        }
        if let Some(log) = replica.log().filter(|_| hosted.delay.is_enabled()) {
            hosted.delay.observe(
                context.now,
                context.time.uncertainty_ms(),
                replica.high_watermark()..log.end_offset(),
            );
        }
        self.events.extend(hosted.next_dead_letters(context, replica).map(|event| (id, event)));
        hosted.count_losses(&mut self.counters);
        hosted.log_losses_when_due(context, &mut self.last_loss);
        self.events.extend(hosted.next_state_command(context, replica).map(|command| (id, Event::State(command))));
        if hosted.is_unused(now) && !hosted.unload() {
            return self.evict(context, replicas, id, &Refused::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, ""));
        }
        let woken = hosted.choose_waiters(now, replica, admits_new, &self.waiters);
        let awaits_records = hosted.waiters.len() > woken.len() || hosted.delay.is_enabled();
        if awaits_records && !std::mem::replace(&mut hosted.is_watching, true) {
            replica.watch(replica::Isolation::HighWatermark, id.0);
        }
        let next = hosted.next_deadline(now);
        context.set_timer_by(&mut hosted.timer, next, Deadline::Share(Timer(id.0)));
        let bytes = hosted.bytes();
        self.memory.resize(self.memory.bytes() - std::mem::replace(&mut hosted.counted_bytes, bytes) + bytes);
        woken.into_iter().for_each(|waiter| self.wake(context, waiter, Outcome::Changed));
    }

    /// Drops a share partition. Its unconfirmed acknowledgements fail with `why`, and waiting fetches try again.
    fn evict(&mut self, context: &mut Context, replicas: &mut Replicas, id: HostedId, why: &Refused) {
        let Some(mut hosted) = self.hosted.remove(&id) else { return };
        self.ids.remove(&hosted.key);
        hosted.count_losses(&mut self.counters);
        hosted.log_losses(context, &mut self.last_loss);
        self.memory.resize(self.memory.bytes() - hosted.counted_bytes);
        if let Some(at) = hosted.timer {
            context.cancel_timer(at, Deadline::Share(Timer(id.0)));
        }
        if hosted.is_watching {
            replicas.cancel(hosted.key.partition, id.0);
        }
        hosted.storage.fail_all(context, why);
        hosted.waiters.into_iter().for_each(|waiter| self.wake(context, waiter, Outcome::Changed));
    }

    fn is_full(&self) -> bool {
        self.memory.bytes() > BYTES_MAX
    }

    /// Refuses another share partition to a group that holds more than its share of a scarce pool.
    fn check_share(&self, context: &Context, group: &Text) -> Result<(), Refused> {
        let budget = self.memory.budget();
        let owners = SCARCE_GROUPS * usize::from(context.node.data_shard_count());
        let held = || self.ids_of_group(group).iter().map(|id| self.hosted[id].counted_bytes).sum::<usize>();
        if !fair_share::is_scarce(budget, Pool::Groups) || held() <= fair_share::allowance(budget, Pool::Groups, owners)
        {
            return Ok(());
        }
        budget.count_refusal(Pool::Groups);
        let message = format!("the broker has no memory for another partition of this share group; raise {SETTING}");
        Err(Refused { message, ..out_of_memory() })
    }

    fn id_of(&self, member: &Member, partition: TopicPartition) -> Option<HostedId> {
        self.ids.get(&Key { group: member.group.clone(), partition }).copied()
    }

    fn ids_of_group(&self, group: &Text) -> Vec<HostedId> {
        let partition = TopicPartition { topic: Uuid::ZERO, partition: PartitionIndex(0) };
        let from = self.ids.range(Key { group: group.clone(), partition }..);
        from.take_while(|(key, _)| key.group == *group).map(|(_, id)| *id).collect()
    }
}

fn leader(replicas: &mut Replicas, partition: TopicPartition) -> Result<&mut Replica, Refused> {
    let not_leader = || Refused::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, "");
    let replica = replicas.get(partition).ok_or_else(not_leader)?;
    match replica.offline_reason() {
        Some(reason) => Err(Refused::new(ErrorCode::KAFKA_STORAGE_ERROR, reason)),
        None if replica.is_leader() => Ok(replica),
        None => Err(not_leader()),
    }
}

/// Share consumers retry after this code. They treat more specific ones as fatal.
fn out_of_memory() -> Refused {
    let message = format!(
        "share partitions have reached their limit of {} MiB per shard; use fewer share groups or partitions",
        BYTES_MAX >> 20
    );
    Refused::new(ErrorCode::UNKNOWN_SERVER_ERROR, message)
}

fn count(counters: &mut ShareCounters, acknowledgement: &Acknowledgement) {
    let counter = match acknowledgement.kind {
        AcknowledgeType::Gap => return,
        AcknowledgeType::Accept => &mut counters.accepted,
        AcknowledgeType::Release => &mut counters.released,
        AcknowledgeType::Reject => &mut counters.rejected,
        AcknowledgeType::Renew => &mut counters.renewed,
    };
    *counter = counter.saturating_add(acknowledgement.offsets.end.minus(acknowledgement.offsets.start).unsigned_abs());
}
