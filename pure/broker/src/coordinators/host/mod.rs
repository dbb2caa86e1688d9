//! Hosts one coordinator state machine for each partition of an internal topic that this shard leads.
//!
//! Their records are appended and replicated like any others, and a reply is sent once the state that it reflects is
//! committed.

mod batches;
mod loading;
mod memory;

use crate::context::delayed::Wait;
use crate::context::{Context, Deadline};
use crate::interface::Level;
use crate::interface::operation::{Outcome, ReplyTo};
use crate::replicas::Replicas;
use batches::append_batch;
use coordinator::Machine;
use coordinator::machine::{Decision, Record, Token};
use std::collections::{BTreeMap, VecDeque};
use std::task::Poll::{self, Ready};
use types::fair_share::Reserve;
use types::memory::{Lease, Pool};
use types::{ErrorCode, Instant, NodeId, Offset, PartitionIndex, TopicPartition};

/// Connects a state machine to its topic, timer and outcome type.
pub(crate) trait HostedCoordinator: Machine {
    /// The topic that holds its records.
    const TOPIC: &'static str;
    /// The timer for its timeouts.
    const DUE: Deadline;
    /// The pool that its state is charged to.
    const POOL: Pool = Pool::Groups;
    /// The setting that limits how long a reply waits for its records to be committed.
    const COMMIT_TIMEOUT: metadata::config::Setting<i64> = setting!("offsets.commit.timeout.ms");

    fn outcome(reply: Self::Reply) -> Outcome;
}

types::with_defaults! {
    pub(crate) struct Host<M: HostedCoordinator> {
        hosted: BTreeMap<PartitionIndex, Hosted<M>> = BTreeMap::new(),
        /// The read job in flight for each partition, with the generation that started it. There is at most one.
        reads: BTreeMap<TopicPartition, u64> = BTreeMap::new(),
        /// The generation of the machine that was hosted last.
        generation: u64 = 0,
        wake: Option<Instant> = None,
        /// Replies that are sent once the records they depend on are committed, by waiter.
        committing: BTreeMap<u64, Committing<M>> = BTreeMap::new(),
        /// Continuations that run once their records are committed, by waiter.
        continuations: BTreeMap<u64, (PartitionIndex, Vec<M::Next>)> = BTreeMap::new(),
        /// Effects that the machines have requested.
        effects: Vec<(PartitionIndex, M::Wish)> = Vec::new(),
        reserve: Reserve = Reserve::default(),
        /// The partitions that this shard leads, but has no memory to load.
        unloaded: BTreeMap<PartitionIndex, TopicPartition> = BTreeMap::new(),
    }
}

struct Committing<M: HostedCoordinator> {
    partition: TopicPartition,
    /// When the clients get a retriable error, because the records may be committed late or never.
    deadline: Instant,
    replies: Vec<(Token, M::Reply)>,
}

struct Hosted<M> {
    machine: M,
    memory: Lease,
    state: State,
    /// Distinguishes this machine from those of earlier leaderships of its partition.
    generation: u64,
}

enum State {
    /// Its log is being read; the next offset to read.
    Loading(Offset),
    Active,
    /// Its log cannot be read, which needs an operator.
    Broken,
}

/// The partition of an internal topic that a name belongs to, if the topic exists.
pub(crate) fn partition_of(context: &Context, topic: &str, name: &str) -> Option<TopicPartition> {
    let topic = context.image.topic_by_name(topic)?;
    let partition = PartitionIndex(java_hash(name) % topic.partition_count().max(1));
    Some(TopicPartition { topic: topic.id, partition })
}

impl<M: HostedCoordinator> Host<M> {
    pub(crate) fn perform(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        partition: PartitionIndex,
        command: M::Command,
        to: ReplyTo,
    ) -> Poll<Outcome> {
        let Some(hosted) = self.hosted.get_mut(&partition) else {
            // If this node leads the partition, its log is still being opened.
            let code = match leader_of::<M>(context, partition) == Some(context.node.id) {
                true => ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
                false => ErrorCode::NOT_COORDINATOR,
            };
            return Ready(Outcome::refused(code, ""));
        };
        match hosted.state {
            State::Active => {}
            State::Loading(_) => return Ready(Outcome::refused(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS, "")),
            State::Broken => return Ready(Outcome::refused(ErrorCode::COORDINATOR_NOT_AVAILABLE, "")),
        }
        let token = context.begin_wait(to, Wait::Coordinator);
        let decision = hosted.machine.decide(context.now, token, command);
        self.carry_out(context, replicas, partition, decision);
        context.take_done(to)
    }

    /// Runs a machine's continuation.
    pub(crate) fn go_on(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        partition: PartitionIndex,
        next: M::Next,
    ) {
        if let Some(machine) = self.active(partition) {
            let decision = machine.go_on(context.now, next);
            self.carry_out(context, replicas, partition, decision);
        }
    }

    /// Calls `decide` on every active machine, and applies the decisions.
    pub(crate) fn decide_on_all(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        decide: impl Fn(&mut M) -> Decision<M>,
    ) {
        let all: Vec<PartitionIndex> = self.hosted.keys().copied().collect();
        for partition in all {
            if let Some(machine) = self.active(partition) {
                let decision = decide(machine);
                self.carry_out(context, replicas, partition, decision);
            }
        }
    }

    pub(crate) fn machines_mut(&mut self) -> impl Iterator<Item = &mut M> {
        self.hosted.values_mut().map(|hosted| &mut hosted.machine)
    }

    pub(crate) fn machines(&self) -> impl Iterator<Item = &M> {
        self.hosted.values().map(|hosted| &hosted.machine)
    }

    /// The machine of a partition, if it is active.
    pub(crate) fn active(&mut self, partition: PartitionIndex) -> Option<&mut M> {
        let hosted = self.hosted.get_mut(&partition)?;
        matches!(hosted.state, State::Active).then_some(&mut hosted.machine)
    }

    pub(crate) fn take_effects(&mut self) -> Vec<(PartitionIndex, M::Wish)> {
        std::mem::take(&mut self.effects)
    }

    /// Appends a decision's records, sends its replies, and runs its continuations if the records are committed at
    /// once.
    fn carry_out(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        partition: PartitionIndex,
        decision: Decision<M>,
    ) {
        let mut rest = self.carry_out_one(context, replicas, partition, decision);
        while let Some(next) = rest.pop_front()
            && let Some(machine) = self.active(partition)
        {
            let decision = machine.go_on(context.now, next);
            rest.extend(self.carry_out_one(context, replicas, partition, decision));
        }
        self.hosted.get_mut(&partition).into_iter().for_each(Hosted::charge);
        self.schedule(context, partition);
    }

    fn carry_out_one(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        partition: PartitionIndex,
        mut decision: Decision<M>,
    ) -> VecDeque<M::Next> {
        decision = self.store_or_undo(context, replicas, partition, decision);
        if let Some(follow_up) = self.active(partition).and_then(|machine| machine.follow_up(context.now)) {
            self.store_or_undo(context, replicas, partition, follow_up);
        }
        for note in decision.notes {
            let level = if note.is_news { Level::Info } else { Level::Debug };
            context.log(level, format!("{} {}: {}", M::KIND, note.of, note.what));
        }
        self.effects.extend(decision.wishes.into_iter().map(|effect| (partition, effect)));
        self.send_replies(context, decision.now_replies);
        self.wait_until_committed(context, replicas, partition, decision.replies, decision.next)
    }

    fn store_or_undo(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        partition: PartitionIndex,
        mut decision: Decision<M>,
    ) -> Decision<M> {
        let Err(code) = self.store(context, replicas, partition, &mut decision) else { return decision };
        self.hosted.get_mut(&partition).expect("it has just decided").machine.failed(context.now, decision, code)
    }

    /// Appends and replays the records of a decision. After an error, it holds only those that were not appended.
    fn store(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        index: PartitionIndex,
        decision: &mut Decision<M>,
    ) -> Result<(), ErrorCode> {
        let machine = &mut self.hosted.get_mut(&index).expect("it has just decided").machine;
        let (of, mut stored) = (decision.producer.map(|producer| producer.id), 0);
        while stored < decision.records.len() {
            let rest = &decision.records[stored..];
            let partition = place::<M>(context, index).ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER);
            match partition.and_then(|partition| append_batch(context, replicas, partition, decision.producer, rest)) {
                Ok((base_offset, count)) => {
                    machine.begin_batch(base_offset);
                    let first_positions = machine.first_positions();
                    for Record { key, value } in &rest[..count] {
                        machine.replay(of, key, value.as_ref()).expect("a record that was just encoded can be decoded");
                    }
                    if let Ok(partition) = partition
                        && machine.first_positions() > first_positions
                    {
                        replicas.upload_soon(context, partition);
                    }
                    stored += count;
                }
                Err(code) => {
                    decision.records.drain(..stored);
                    return Err(code);
                }
            }
        }
        Ok(())
    }

    /// Holds replies and continuations until everything appended so far is committed. Returns the continuations if it
    /// already is.
    fn wait_until_committed(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        partition: PartitionIndex,
        replies: Vec<(Token, M::Reply)>,
        next: Vec<M::Next>,
    ) -> VecDeque<M::Next> {
        if replies.is_empty() && next.is_empty() {
            return VecDeque::new();
        }
        let tp = place::<M>(context, partition);
        let led = tp.and_then(|tp| Some((tp, replicas.leader(tp)?)));
        let Some((tp, end, replica)) = led.and_then(|(tp, replica)| Some((tp, end_offset(replica)?, replica))) else {
            // This broker can no longer tell whether the state that they reflect is ever committed.
            self.refuse_replies(context, replies, ErrorCode::NOT_LEADER_OR_FOLLOWER);
            return VecDeque::new();
        };
        if replica.high_watermark() >= end {
            self.send_replies(context, replies);
            return next.into();
        }
        if !next.is_empty() {
            let waiter = context.next_id();
            replica.wait_committed(end, waiter);
            self.continuations.insert(waiter, (partition, next));
        }
        if !replies.is_empty() {
            let waiter = context.next_id();
            let deadline = context.now.at.plus_ms(context.settings.unsigned(M::COMMIT_TIMEOUT));
            replica.wait_committed(end, waiter);
            self.committing.insert(waiter, Committing { partition: tp, deadline, replies });
            context.set_timer(deadline, Deadline::Waiter(waiter));
        }
        replicas.touch(tp);
        VecDeque::new()
    }

    /// Handles a waiter whose records are committed or have failed. False if it is not this host's.
    pub(crate) fn fired(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        waiter: u64,
        code: ErrorCode,
    ) -> bool {
        if let Some((partition, next)) = self.continuations.remove(&waiter) {
            // After a failure, the next leader resumes from the log.
            for next in next.into_iter().filter(|_| code.is_ok()) {
                self.go_on(context, replicas, partition, next);
            }
            return true;
        }
        self.committed(context, waiter, code)
    }

    fn committed(&mut self, context: &mut Context, waiter: u64, code: ErrorCode) -> bool {
        let Some(Committing { deadline, replies, .. }) = self.committing.remove(&waiter) else {
            return false;
        };
        context.cancel_timer(deadline, Deadline::Waiter(waiter));
        match code.is_ok() {
            true => self.send_replies(context, replies),
            false => self.refuse_replies(context, replies, code),
        }
        true
    }

    /// Fails the replies whose records were not committed in time, though they may be later. False if the waiter has no
    /// replies.
    pub(crate) fn give_up_committing(&mut self, context: &mut Context, replicas: &mut Replicas, waiter: u64) -> bool {
        if let Some(committing) = self.committing.get(&waiter) {
            replicas.cancel(committing.partition, waiter);
        }
        self.committed(context, waiter, ErrorCode::REQUEST_TIMED_OUT)
    }

    fn refuse_replies(&mut self, context: &mut Context, replies: Vec<(Token, M::Reply)>, code: ErrorCode) {
        for (token, reply) in replies {
            context.end_wait(token, M::outcome(M::refused(reply, code)));
        }
    }

    fn send_replies(&mut self, context: &mut Context, replies: Vec<(Token, M::Reply)>) {
        for (token, reply) in replies {
            context.end_wait(token, M::outcome(reply));
        }
    }

    /// Sets the timer for the machine's `next_wake`.
    pub(super) fn schedule(&mut self, context: &mut Context, partition: PartitionIndex) {
        let next = self.hosted.get(&partition).and_then(|hosted| hosted.machine.next_wake());
        context.set_timer_by(&mut self.wake, next, M::DUE);
    }

    /// Runs the timeouts that are due.
    pub(crate) fn tick(&mut self, context: &mut Context, replicas: &mut Replicas) {
        self.wake = None;
        let is_due = |hosted: &Hosted<M>| hosted.machine.next_wake().is_some_and(|at| at <= context.now.at);
        let due: Vec<PartitionIndex> =
            self.hosted.iter().filter(|(_, hosted)| is_due(hosted)).map(|(index, _)| *index).collect();
        for partition in due {
            if let Some(machine) = self.active(partition) {
                let decision = machine.tick(context.now);
                self.carry_out(context, replicas, partition, decision);
            }
        }
        let rest: Vec<PartitionIndex> = self.hosted.keys().copied().collect();
        rest.into_iter().for_each(|partition| self.schedule(context, partition));
    }
}

/// A partition of the coordinator's topic, if the topic exists.
pub(super) fn place<M: HostedCoordinator>(context: &Context, partition: PartitionIndex) -> Option<TopicPartition> {
    let topic = context.image.topic_by_name(M::TOPIC)?.id;
    Some(TopicPartition { topic, partition })
}

/// The node that hosts a partition's coordinator.
pub(super) fn leader_of<M: HostedCoordinator>(context: &Context, partition: PartitionIndex) -> Option<NodeId> {
    context.image.partition(place::<M>(context, partition)?)?.leader
}

/// `None` if the replica is offline.
fn end_offset(replica: &replica::Replica) -> Option<Offset> {
    replica.log().map(log::Log::end_offset)
}

/// The hash by which Kafka partitions names: Java's `String.hashCode`, made non-negative.
fn java_hash(text: &str) -> i32 {
    let hash = text.encode_utf16().fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)));
    hash.checked_abs().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::java_hash;

    #[test]
    fn names_hash_as_in_kafka() {
        assert_eq!(java_hash(""), 0);
        assert_eq!(java_hash("a"), 97);
        assert_eq!(java_hash("polygenelubricants"), 0);
    }
}
