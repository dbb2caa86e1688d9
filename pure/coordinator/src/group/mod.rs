//! The group coordinator for one partition of `__consumer_offsets`: classic, consumer, share and streams groups.
//!
//! Manages membership, generations, assignments, committed offsets and their timeouts. Independent of API versions,
//! connections and storage; `machine.rs` describes how the broker drives it.

mod admin;
mod baselines;
pub mod cluster;
pub mod command;
mod config;
pub mod consumer;
mod decide;
mod decision;
mod expiry;
mod join;
mod leave;
mod memory;
mod modern;
mod offsets;
mod overdue;
mod pending_offsets;
mod records;
mod replay;
mod restore;
pub mod share;
mod state;
pub mod streams;
mod subscription;
mod sync;
#[cfg(test)]
mod tests;
mod timers;
mod timing;
mod views;

pub use crate::machine::{Corrupt, Note, Record, Token};
pub use command::{Command, Generation, Reply};
pub use config::Config;
pub use decision::{Decision, Undo};
pub use expiry::Expired;
pub use modern::GroupType;
pub use overdue::choose_overdue;
pub use restore::RestoredOffsets;
pub use state::State;
pub use views::GroupView;

use crate::holdings::{Growth, Holdings};
use crate::machine::{Machine, as_coordinator_error};
use baselines::Baselines;
use cluster::{Cluster, ClusterChange, Metadata};
use command::{JoinReply, SyncReply};
use decision::Step;
use expiry::Expiry;
use replay::Unreadable;
use state::Group;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use timers::{Timer, Timers};
use types::{ErrorCode, Instant, LeaderEpoch, Now, Offset, PartitionIndex, ProducerId, Rng, Text, Uuid};

/// The most timers that one `tick` handles before it yields to other work.
const TIMERS_PER_TICK_MAX: usize = 1_000;

type Groups = BTreeMap<Text, Group>;

#[derive(Clone, Debug)]
pub struct DeletedTopic {
    pub name: Text,
    pub id: Uuid,
}

/// For metrics. The states are those of classic groups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub empty: usize,
    pub preparing_rebalance: usize,
    pub completing_rebalance: usize,
    pub stable: usize,
    pub members: usize,
    pub offsets: usize,
}

pub struct Coordinator {
    config: Config,
    metadata: Metadata,
    groups: Groups,
    baselines: Baselines,
    /// Tombstones for modern groups that another type replaced without deleting them.
    superseded: BTreeMap<Text, Vec<Record>>,
    unreadable: Option<Unreadable>,
    resolutions: consumer::Resolutions,
    share: share::Pending,
    /// The time of the latest decision.
    decided_at: Instant,
    timers: Timers,
    rng: Rng,
    is_loaded: bool,
    /// The number of records produced but not yet replayed.
    unreplayed: usize,
    first_positions: u64,
    expiry: Expiry,
    /// Groups with offsets of open transactions, by producer.
    transactions: BTreeMap<ProducerId, BTreeSet<Text>>,
    holdings: Holdings,
}

impl Coordinator {
    /// `rng` generates member ids, so its seed must be unpredictable.
    #[must_use]
    pub fn new(config: Config, cluster: Arc<dyn Cluster>, rng: Rng) -> Coordinator {
        Coordinator {
            config,
            metadata: Metadata::new(cluster),
            groups: BTreeMap::new(),
            baselines: Baselines::default(),
            superseded: BTreeMap::new(),
            unreadable: None,
            resolutions: consumer::Resolutions::default(),
            share: share::Pending::default(),
            decided_at: Instant(0),
            timers: Timers::default(),
            rng,
            is_loaded: false,
            unreplayed: 0,
            first_positions: 0,
            expiry: Expiry::default(),
            transactions: BTreeMap::new(),
            holdings: Holdings::default(),
        }
    }

    /// Applies to later decisions.
    pub fn configure(&mut self, config: Config) {
        self.config = config;
    }

    /// The metadata or the settings have changed. Groups notice it with their next heartbeat.
    pub fn update_cluster(&mut self, cluster: Arc<dyn Cluster>, change: &ClusterChange) {
        self.metadata.update(cluster, change);
    }

    /// When `tick` is next due.
    #[must_use]
    pub fn next_wake(&self) -> Option<Instant> {
        self.timers.next()
    }

    /// Called once all records are replayed. Starts the sessions of all members.
    pub fn loaded(&mut self, now: Now) -> Decision {
        assert!(!self.is_loaded, "loaded once");
        self.is_loaded = true;
        self.timers.set(Timer::Retention, now.at.plus_ms(self.config.offsets_retention_check_interval_ms));
        let (cleanup, unreadable) = (self.delete_superseded(), self.unreadable.take());
        self.run(now, |groups, step| {
            step.out.records = cleanup;
            step.out.notes.extend(unreadable.map(Unreadable::into_note));
            step.baselines.outdate_topics(|_| true);
            for group in groups.values_mut() {
                step.baselines.outdate(&group.id);
                if let Some(modern) = &group.modern {
                    modern.start_timers(step);
                }
                group.start_sessions(step.timers, now.at);
                if group.members().len() > step.config.max_size {
                    group.prepare_rebalance(step, "it has more members than group.max.size");
                }
            }
            share::loaded(groups, step);
        })
    }

    /// Called when leadership of the partition is lost. Parked requests fail, so that clients find the new coordinator.
    pub fn unloaded(&mut self) -> Vec<(Token, Reply)> {
        let mut replies = self.share.unloaded();
        for group in self.groups.values_mut() {
            take_waiting(group, ErrorCode::NOT_COORDINATOR, &mut replies);
        }
        self.groups.clear();
        self.baselines = Baselines::default();
        self.holdings = Holdings::default();
        self.timers = Timers::default();
        replies
    }

    pub fn decide(&mut self, now: Now, token: Token, command: Command) -> Decision {
        assert!(self.is_loaded, "the broker rejects requests while a coordinator loads");
        if let Some(reply) = decide::refuse_group_id(&command) {
            return Decision { now_replies: vec![(token, reply)], ..Decision::default() };
        }
        let changed = memory::changed_by(&command);
        let decision = self.run(now, |groups, step| decide::decide(groups, step, token, command));
        changed.iter().for_each(|id| self.account(id));
        decision
    }

    /// Handles a bounded number of expired timers. If more remain, `next_wake` is not later than `now`.
    pub fn tick(&mut self, now: Now) -> Decision {
        let (mut expiry, mut changed) = (std::mem::take(&mut self.expiry), BTreeSet::new());
        let decision = self.run(now, |groups, step| {
            for _ in 0..TIMERS_PER_TICK_MAX {
                let Some(timer) = step.timers.pop(now.at) else { break };
                let is_long = matches!(timer, Timer::Consumer { timer: consumer::Timer::Patterns, .. });
                let modern_group = timer.modern_group().cloned();
                changed.extend(timer.classic_group().cloned());
                match timer {
                    Timer::Consumer { group, timer } => consumer::timer_expired(groups, step, &group, timer),
                    Timer::Share { group, timer } => share::timer_expired(groups, step, &group, timer),
                    Timer::Streams { group, timer } => streams::timer_expired(groups, step, &group, timer),
                    // Its deletions take effect only on replay, so no other timer may run before that.
                    Timer::Retention => return expiry::expire(groups, step, &mut expiry),
                    Timer::Baselines => step.baselines.resume(),
                    Timer::Join { group } => on(groups, &group, |group| group.join_timed_out(step)),
                    Timer::Sync { group } => on(groups, &group, |group| group.sync_timed_out(step)),
                    Timer::Session { group, member } => {
                        on(groups, &group, |group| group.session_timed_out(step, &member));
                    }
                }
                // A modern group changes on replay, so its next timer must not run before that.
                if let Some(group) = modern_group.filter(|_| !step.out.records.is_empty()) {
                    return step.out.undo.push(Undo::Timers(group));
                }
                if is_long {
                    return;
                }
            }
        });
        self.expiry = expiry;
        changed.iter().for_each(|id| self.account(id));
        decision
    }

    /// Deletes the offsets of deleted topics.
    pub fn topics_deleted(&mut self, now: Now, topics: &[DeletedTopic]) -> Decision {
        self.run(now, |groups, step| {
            for group in groups.values() {
                topics.iter().for_each(|topic| group.delete_topic(topic, &mut step.out.records));
            }
            let names = BTreeSet::from_iter(topics.iter().map(|topic| &topic.name));
            step.baselines.outdate_topics(|name| names.contains(name));
            share::topics_deleted(groups, step, topics);
        })
    }

    /// Handles a failed append: reverts the decision's changes and converts its replies to errors.
    #[must_use]
    pub fn failed(&mut self, now: Now, decision: Decision, append: ErrorCode) -> Decision {
        assert_eq!(self.unreplayed, decision.records.len(), "the appended records were replayed");
        self.unreplayed = 0;
        let changed = Vec::from_iter(decision.undo.iter().filter_map(|undo| match undo {
            Undo::Assigned(id) | Undo::Replaced { group: id, .. } | Undo::Created(id) | Undo::Timers(id) => {
                Some(id.clone())
            }
            Undo::Baselines(_) => None,
        }));
        let refusal = self.run(now, |groups, step| {
            let refused = decision.replies.into_iter().map(|(token, reply)| (token, reply.refused(append)));
            step.out.now_replies.extend(refused);
            for undo in decision.undo {
                match undo {
                    Undo::Assigned(id) => on(groups, &id, |group| group.unassign(step)),
                    Undo::Replaced { group, new, old, member } => {
                        on(groups, &group, |group| group.restore_static_member(step, &new, &old, *member));
                    }
                    Undo::Created(id) => {
                        let group = groups.get_mut(&id).expect("made by this decision");
                        cancel_timers(step.timers, group);
                        take_waiting(group, as_coordinator_error(append), &mut step.out.now_replies);
                        group.replace_membership(Group::new(&id));
                        if group.modern.is_none() && group.offsets.is_empty() {
                            groups.remove(&id);
                        }
                    }
                    Undo::Baselines(outdated) => {
                        let (timer, delay_ms) = step.baselines.postpone(outdated);
                        let due = step.timers.due(&timer).unwrap_or(now.at.plus_ms(delay_ms));
                        step.timers.set(timer, due);
                    }
                    Undo::Timers(id) => {
                        if let Some(modern) = groups.get(&id).and_then(|group| group.modern.as_ref()) {
                            modern.start_timers(step);
                        }
                    }
                }
            }
            assert!(step.out.records.is_empty(), "undoing stores nothing");
        });
        changed.iter().for_each(|id| self.account(id));
        refusal
    }

    /// Asserts the invariants that hold between steps.
    #[cfg(test)]
    fn check(&self) {
        let accounted: usize = self.holdings.families().values().map(|family| family.names).sum();
        assert_eq!(accounted, self.groups.len(), "each group is charged, and no other");
        for group in self.groups.values() {
            group.check();
            for (id, member) in group.members() {
                let waits = !member.is_new && (member.joining.is_some() || member.syncing.is_some());
                assert!(waits || self.timers.is_set(&group.session(id)), "{id} would never end");
            }
            assert!(group.pending.iter().all(|id| self.timers.is_set(&group.session(id))));
            let is_joining = group.state() == State::PreparingRebalance;
            assert_eq!(is_joining, self.timers.is_set(&Timer::Join { group: group.id.clone() }), "{}", group.id);
            let has_unsynced = !group.unsynced.is_empty();
            assert_eq!(has_unsynced, self.timers.is_set(&Timer::Sync { group: group.id.clone() }), "{}", group.id);
        }
    }

    fn run(&mut self, now: Now, work: impl FnOnce(&mut Groups, &mut Step)) -> Decision {
        assert_eq!(self.unreplayed, 0, "the records of the last decision come first");
        let mut out = Decision::default();
        self.decided_at = now.at;
        let Coordinator { config, metadata, groups, baselines, resolutions, share, timers, rng, .. } = self;
        work(groups, &mut Step { now, config, metadata, baselines, resolutions, share, timers, rng, out: &mut out });
        self.unreplayed = out.records.len();
        out
    }

    /// Applies or discards the producer's pending offsets when its transaction ends.
    pub fn end_transaction(&mut self, producer: ProducerId, commit: bool) {
        for id in self.transactions.remove(&producer).unwrap_or_default() {
            on(&mut self.groups, &id, |group| group.end_transaction(producer, commit));
            self.account(&id);
        }
    }

    /// All committed offsets, for lag metrics.
    pub fn offsets(&self) -> impl Iterator<Item = (&Text, &Text, PartitionIndex, Offset)> {
        self.groups.values().flat_map(|group| {
            group.offsets.iter().flat_map(move |(topic, partitions)| {
                partitions.iter().map(move |(partition, committed)| (&group.id, topic, *partition, committed.offset))
            })
        })
    }

    /// The groups whose offsets this coordinator expired most recently.
    pub fn expired(&self) -> impl Iterator<Item = &Expired> {
        self.expiry.remembered.iter()
    }

    #[must_use]
    pub fn counts(&self) -> Counts {
        let mut counts = Counts::default();
        for group in self.groups.values() {
            match group.state() {
                _ if group.modern.is_some() => {}
                State::Empty => counts.empty += 1,
                State::PreparingRebalance => counts.preparing_rebalance += 1,
                State::CompletingRebalance => counts.completing_rebalance += 1,
                State::Stable => counts.stable += 1,
                State::Dead => unreachable!("a dead group is not in the map"),
            }
            counts.members += group.member_count();
            counts.offsets += group.offsets.values().map(BTreeMap::len).sum::<usize>();
        }
        counts
    }
}

impl Machine for Coordinator {
    const KIND: &'static str = "group";

    type Command = Command;
    type Reply = Reply;
    type Undo = Undo;
    type Next = share::Next;
    type Wish = share::StateRequest;

    fn holdings(&self) -> Option<&Holdings> {
        Some(&self.holdings)
    }

    fn growth<'a>(&self, command: &'a Command) -> Option<Growth<'a>> {
        self.growth_of(command)
    }

    fn first_positions(&self) -> u64 {
        self.first_positions
    }

    fn next_wake(&self) -> Option<Instant> {
        self.next_wake()
    }

    fn replay(
        &mut self,
        of: Option<ProducerId>,
        key: &bytes::Bytes,
        value: Option<&bytes::Bytes>,
    ) -> Result<(), Corrupt> {
        self.replay_of(of, key, value)
    }

    fn end_transaction(&mut self, producer: ProducerId, commit: bool) {
        self.end_transaction(producer, commit);
    }

    fn loaded(&mut self, now: Now, _epoch: LeaderEpoch) -> Decision {
        self.loaded(now)
    }

    fn unloaded(&mut self) -> Vec<(Token, Reply)> {
        self.unloaded()
    }

    fn decide(&mut self, now: Now, token: Token, command: Command) -> Decision {
        self.decide(now, token, command)
    }

    fn tick(&mut self, now: Now) -> Decision {
        self.tick(now)
    }

    fn follow_up(&mut self, now: Now) -> Option<Decision> {
        self.update_baselines(now)
    }

    fn go_on(&mut self, now: Now, next: share::Next) -> Decision {
        self.run(now, |groups, step| share::go_on(groups, step, next))
    }

    fn failed(&mut self, now: Now, decision: Decision, append: ErrorCode) -> Decision {
        self.failed(now, decision, append)
    }

    fn refused(reply: Reply, append: ErrorCode) -> Reply {
        reply.refused(append)
    }
}

fn on(groups: &mut Groups, id: &Text, work: impl FnOnce(&mut Group)) {
    if let Some(group) = groups.get_mut(id) {
        work(group);
    }
}

fn cancel_timers(timers: &mut Timers, group: &Group) {
    timers.cancel(&Timer::Join { group: group.id.clone() });
    timers.cancel(&Timer::Sync { group: group.id.clone() });
    group.pending.iter().chain(group.members().keys()).for_each(|id| timers.cancel(&group.session(id)));
}

fn take_waiting(group: &mut Group, error: ErrorCode, replies: &mut Vec<(Token, Reply)>) {
    for (id, member) in group.members_mut() {
        let join = member.joining.take().map(|token| (token, Reply::Join(JoinReply::refused(id.clone(), error))));
        let sync = member.syncing.take().map(|token| (token, Reply::Sync(SyncReply::refused(error))));
        replies.extend(join.into_iter().chain(sync));
    }
}
