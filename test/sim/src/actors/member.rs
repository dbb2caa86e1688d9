//! A consumer group member that subscribes, polls, commits, pauses, leaves, rejoins and crashes.

use super::SharedOracle;
use crate::actor::{Actor, ActorInput, ActorOutput};
use crate::host::{Engine, Host};
use crate::oracle::Fate;
use client::{CommitError, Consumer, ConsumerEvent, ConsumerOptions, Failure, TopicPartition};
use std::collections::BTreeMap;
use types::{ErrorCode, Instant, Now, Offset, Rng, Text};

/// Builds a member's options, again on each restart.
pub type Recipe = Box<dyn Fn(&mut Rng) -> ConsumerOptions>;

pub struct GroupMember {
    number: usize,
    restarts: usize,
    host: Host<Consumer>,
    oracle: SharedOracle,
    rng: Rng,
    recipe: Recipe,
    group: Text,
    topics: Vec<Text>,
    /// The position after the last poll of each partition.
    positions: BTreeMap<TopicPartition, Offset>,
    next_act: Instant,
    reads_from: Instant,
    has_subscribed: bool,
    is_static: bool,
    leaving: bool,
    /// `Oracle::pauses_commits` when this process started.
    has_paused_commits: bool,
}

impl GroupMember {
    #[must_use]
    pub fn new(number: usize, recipe: Recipe, oracle: SharedOracle, topics: Vec<Text>, seed: u64) -> GroupMember {
        let mut rng = Rng::new(seed);
        let options = recipe(&mut rng);
        let group = options.group.as_ref().map(|group| group.id.clone()).unwrap_or_default();
        let is_static = options.group.as_ref().is_some_and(|group| group.instance_id.is_some());
        GroupMember {
            number,
            restarts: 0,
            host: Host::new(Consumer::new(options)),
            oracle,
            rng,
            recipe,
            group,
            topics,
            positions: BTreeMap::new(),
            next_act: Instant(0),
            reads_from: Instant(0),
            has_subscribed: false,
            is_static,
            leaving: false,
            has_paused_commits: false,
        }
    }

    /// Performs a random client action.
    fn act(&mut self, now: Now, out: &mut Vec<ActorOutput>) {
        self.next_act = now.at.plus_ms(20 + self.rng.below(400));
        if !self.has_subscribed {
            self.has_subscribed = true;
            self.host.engine.subscribe(now, self.topics.iter().cloned());
            return;
        }
        if self.leaving {
            if self.host.engine.is_closed() {
                self.leaving = false;
                self.restart(out);
            }
            return;
        }
        if self.oracle.borrow().pauses_commits != self.has_paused_commits {
            types::mark!("commits-paused-for-rolling-restart", !self.has_paused_commits);
            self.leaving = true;
            self.host.engine.close(now);
            return;
        }
        if self.oracle.borrow().is_healing {
            self.reads_from = Instant(0);
            return;
        }
        match self.rng.below(24) {
            0 => {
                self.leaving = true;
                self.host.engine.close(now);
            }
            1 => self.restart(out),
            // A member that does not poll for too long leaves the group.
            2 | 3 => {
                self.reads_from = now.at.plus_ms(self.rng.below(500));
                self.host.engine.end_poll(now);
            }
            4..8 => {
                let offsets = self.host.engine.positions();
                if !offsets.is_empty() {
                    self.host.engine.commit(now, offsets);
                }
            }
            _ => {}
        }
    }

    /// Replaces the process without notifying the group.
    fn restart(&mut self, out: &mut Vec<ActorOutput>) {
        let mut options = (self.recipe)(&mut self.rng);
        self.has_paused_commits = self.oracle.borrow().pauses_commits;
        if let Some(group) = options.group.as_mut().filter(|_| self.has_paused_commits) {
            group.auto_commit_ms = None;
        }
        self.in_doubt();
        self.host.replace(Consumer::new(options), out);
        self.positions.clear();
        self.restarts += 1;
        self.has_subscribed = false;
    }

    /// Commits in flight may still be applied after the process is gone.
    fn in_doubt(&mut self) {
        for offsets in self.host.engine.open_commits() {
            self.oracle.borrow_mut().committed(Instant(0), &self.group, &offsets, Fate::Open);
        }
    }

    fn events(&mut self, now: Now) {
        while let Some(event) = self.host.engine.poll_event() {
            let mut oracle = self.oracle.borrow_mut();
            match event {
                ConsumerEvent::Assigned { generation, all, .. } => {
                    // A static member that rejoins is the same member (KIP-345).
                    let incarnation = if self.is_static { 0 } else { self.restarts };
                    oracle.assigned(&self.group, self.number + 1000 * incarnation, generation, &all);
                }
                ConsumerEvent::Revoked { partitions: topic_partitions }
                | ConsumerEvent::Lost { partitions: topic_partitions } => {
                    self.positions.retain(|topic_partition, _| !topic_partitions.contains(topic_partition));
                    self.host.engine.release(now);
                }
                ConsumerEvent::PollOverdue { .. } | ConsumerEvent::Missing { .. } => {}
                ConsumerEvent::Committed { offsets, result, .. } => match result {
                    Ok(()) => oracle.committed(now.at, &self.group, &offsets, Fate::Done),
                    Err(CommitError::Failed(Failure::NotSent) | CommitError::NoMember) => {}
                    Err(_) => oracle.committed(now.at, &self.group, &offsets, Fate::Open),
                },
                ConsumerEvent::Found { partition: topic_partition, committed, asked_at } => {
                    oracle.found(&self.group, &topic_partition, committed, asked_at);
                    self.positions.remove(&topic_partition);
                }
                ConsumerEvent::Stuck { partition: topic_partition, position, code } => {
                    super::retry_stuck(&mut self.host.engine, now, topic_partition, position, code, oracle.has_damage)
                }
                ConsumerEvent::NoOffset { partition: topic_partition }
                | ConsumerEvent::Truncated { partition: topic_partition, .. } => {
                    panic!(
                        "{}-{} has no offset, although every consumer has a reset policy",
                        topic_partition.0, topic_partition.1
                    )
                }
                ConsumerEvent::TopicRefused { topic, code } => panic!("{topic} is refused: {code}"),
                // A broker crash may restore the member that this one replaced. The fenced member is then restarted.
                ConsumerEvent::Refused { code, .. } => {
                    assert!(code == ErrorCode::FENCED_INSTANCE_ID, "{} refuses a member: {code}", self.group);
                    self.leaving = true;
                }
            }
        }
    }

    fn read(&mut self, now: Now) {
        loop {
            let polled = self.host.engine.poll(now);
            if polled.is_empty() {
                return;
            }
            for consumed in polled {
                let from = self.positions.get(&consumed.spot).copied();
                let mut oracle = self.oracle.borrow_mut();
                oracle.consumed(now.at, from, &consumed);
                self.positions.insert(consumed.spot.clone(), consumed.position);
            }
        }
    }
}

impl Actor for GroupMember {
    fn handle(&mut self, now: Now, input: ActorInput, out: &mut Vec<ActorOutput>) {
        let was_closed = matches!(input, ActorInput::Closed(_));
        self.host.input(now, input);
        self.events(now);
        if now.at >= self.next_act {
            self.act(now, out);
        }
        if now.at >= self.reads_from {
            self.read(now);
        }
        self.events(now);
        let positions = self.host.engine.positions();
        self.oracle.borrow_mut().group_positions.insert((self.group.clone(), self.number), positions);
        self.host.output(out);
        // A commit that is retried succeeds, while its first attempt may still be queued on the old connection.
        if was_closed || out.iter().any(|output| matches!(output, ActorOutput::Close { .. })) {
            self.in_doubt();
        }
    }

    fn next_wake(&self) -> Option<Instant> {
        Engine::next_wake(&self.host.engine).into_iter().chain([self.next_act]).min()
    }
}
