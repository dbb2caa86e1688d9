//! Delays appends to a congested log directory, so that the kernel does not block the shard and its other directories.
//!
//! Produce requests and followers wait in one queue per directory. Nothing is rejected: when the wait or the queued bytes reach
//! their limit, the appends proceed, and the kernel throttles the whole shard.
//!
//! A request proceeds after ten seconds or half its timeout, or once waiting requests take the shard's part of half of
//! `queued.max.request.bytes`. A slow disk can still affect other work:
//!
//! - Responses on a connection keep their order, so a producer that also writes to a fast directory waits for the slow
//!   one.
//! - With `acks=all`, a follower's slow disk delays the partition until its broker is demoted or leaves the ISR.
//! - An `acks=0` producer that disconnects can lose the records that it sent behind a delayed request.
//! - Files with less than 64 KiB of dirty data are not counted.
//! - A shard itself creates and renames files, and fsyncs when a follower truncates or a job has failed to, so a hung disk can block it.
//! - Metadata commits need an fsync. `metadata.log.dir` on its own disk keeps them fast.

use crate::context::{Context, Deadline};
use crate::interface::metrics::HealthIssue;
use crate::interface::operation::{Claim, PartitionOp, ReplyTo};
use crate::replicas::held_memory::{Held, HeldMemory};
use crate::replicas::{Event, Replicas};
use log::Disk;
use metadata::names;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use types::{Instant, TopicPartition};

const POLL_MS: u64 = 2;
/// Well below the default request timeout and `replica.lag.time.max.ms`.
const WAIT_MAX_MS: u64 = 10_000;
/// How long the health warning outlasts a delay.
const WARNING_MS: u64 = 10_000;

#[derive(Default)]
pub(super) struct Backpressure {
    /// By directory. No queue is empty.
    queues: BTreeMap<usize, VecDeque<Delayed>>,
    /// The queue and the number of each partition's produce requests. Later ones must follow them.
    producing: BTreeMap<TopicPartition, (usize, usize)>,
    following: BTreeSet<TopicPartition>,
    /// A replica has changed its role or directory, so that its entries may have nothing to wait for.
    has_stale: bool,
    poll_at: Option<Instant>,
    delayed_at: BTreeMap<usize, Instant>,
    /// The directories that have been congested without a break since they delayed an append.
    blocked: BTreeMap<usize, Instant>,
    /// Also counts the requests that wait for schema validation.
    pub held: HeldMemory,
}

struct Delayed {
    partition: TopicPartition,
    /// None for a follower.
    request: Option<(PartitionOp, ReplyTo)>,
    /// Never later than that of the entries behind it.
    until: Instant,
}

impl Backpressure {
    pub fn note_role_change(&mut self) {
        self.has_stale = !self.producing.is_empty() || !self.following.is_empty();
    }

    /// Since when a disk has let no append through. One that is merely busy does so many times a second.
    pub fn blocked_since(&self) -> Option<Instant> {
        self.blocked.values().copied().min()
    }

    fn push(&mut self, context: &mut Context, directory: usize, delayed: Delayed) {
        let queue = self.queues.entry(directory).or_default();
        for earlier in queue.iter_mut().rev().take_while(|earlier| earlier.until > delayed.until) {
            earlier.until = delayed.until;
        }
        queue.push_back(delayed);
        self.delayed_at.insert(directory, context.now.at);
        self.blocked.entry(directory).or_insert(context.now.at);
        self.plan_poll(context);
    }

    fn uncount(&mut self, partition: TopicPartition) {
        let (_, entries) = self.producing.get_mut(&partition).expect("every queued request is counted");
        *entries -= 1;
        if *entries == 0 {
            self.producing.remove(&partition);
        }
    }

    fn plan_poll(&mut self, context: &mut Context) {
        if self.poll_at.is_none() && !self.queues.is_empty() {
            context.set_timer(*self.poll_at.insert(context.now.at.plus_ms(POLL_MS)), Deadline::Backpressure);
        }
    }
}

impl Replicas {
    /// Queues a produce request for a congested directory. Returns the operation if it can run now.
    pub(super) fn delay_produce(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        op: PartitionOp,
        to: ReplyTo,
    ) -> Option<PartitionOp> {
        let needs_descriptor =
            || self.table.hosted(partition).is_some_and(|entry| self.is_closing_files(entry.directory()));
        // A verified batch has had its turn, and a marker is small. Both wait only for a file descriptor.
        let (by, held) = match &op {
            PartitionOp::Produce { claim: Claim::Verified(_), .. } if !needs_descriptor() => return Some(op),
            PartitionOp::Produce { records, acknowledge, .. } => {
                (acknowledge.map(|acknowledge| acknowledge.by), Held::of(records, *acknowledge))
            }
            PartitionOp::Mirror(append) if !append.records.is_empty() => {
                (Some(append.acknowledge.by), Held::of(&append.records, Some(append.acknowledge)))
            }
            PartitionOp::Mark { by, .. } if needs_descriptor() => (Some(*by), Held::Records(0)),
            _ => return Some(op),
        };
        let queued = self.backpressure.producing.get(&partition).map(|(directory, _)| *directory);
        let leads = |_: &usize| self.table.peek(partition).is_some_and(|replica| replica.is_leader());
        let Some(directory) = queued.or_else(|| self.congested_directory(context, partition).filter(leads)) else {
            return Some(op);
        };
        // Half of the request's timeout is left for replication.
        let left_ms = by.map_or(u64::MAX, |by| by.ms_since(context.now.at) / 2);
        let until = context.now.at.plus_ms(left_ms.min(WAIT_MAX_MS));
        self.backpressure.producing.entry(partition).or_insert((directory, 0)).1 += 1;
        self.backpressure.held.add(to, held);
        self.backpressure.push(context, directory, Delayed { partition, request: Some((op, to)), until });
        None
    }

    /// Makes a follower that has appended to a congested directory wait for its turn. Coordinators must not wait for that.
    pub(crate) fn delay_follower(&mut self, context: &mut Context, partition: TopicPartition) {
        if let Some(directory) = self.congested_directory(context, partition)
            && self.table.hosted(partition).is_some_and(|entry| !names::is_internal(entry.topic()))
            && self.backpressure.following.insert(partition)
        {
            let until = context.now.at.plus_ms(WAIT_MAX_MS);
            self.backpressure.push(context, directory, Delayed { partition, request: None, until });
        }
    }

    pub(crate) fn is_follower_delayed(&self, partition: TopicPartition) -> bool {
        self.backpressure.following.contains(&partition)
    }

    pub(crate) fn has_write_backlog(&self, partition: TopicPartition) -> bool {
        let directory = self.table.hosted(partition).map(|entry| entry.directory());
        directory.is_some_and(|it| self.directories.is_online(it) && self.directories.disk(it).has_write_backlog())
    }

    fn congested_directory(&self, context: &Context, partition: TopicPartition) -> Option<usize> {
        let directory = self.table.hosted(partition).filter(|_| !context.stopping)?.directory();
        (self.backpressure.queues.contains_key(&directory) || self.directories.is_congested(directory))
            .then_some(directory)
    }

    /// Whether appends wait for file descriptors. If they proceeded, they would be rejected and not throttled.
    fn is_closing_files(&self, directory: usize) -> bool {
        self.directories.is_congested(directory) && self.directories.disk(directory).files_too_many() > 0
    }

    /// Lets the appends proceed whose turn has come, or all at shutdown.
    pub(crate) fn release_delayed(&mut self, context: &mut Context) {
        self.backpressure.poll_at = None;
        self.forget_unblocked();
        let bytes_max = HeldMemory::bytes_max(context);
        let has_stale = std::mem::take(&mut self.backpressure.has_stale);
        for (directory, mut queue) in std::mem::take(&mut self.backpressure.queues) {
            if has_stale {
                let is_stale = |delayed: &Delayed| !self.waits_for(directory, delayed);
                let (stale, kept): (VecDeque<_>, _) = queue.into_iter().partition(is_stale);
                stale.into_iter().for_each(|delayed| self.release(context, delayed));
                queue = kept;
            }
            while let Some(delayed) = queue.pop_front_if(|first| {
                let is_full = self.backpressure.held.bytes() > bytes_max && !self.is_closing_files(directory);
                let is_over = context.stopping || first.until <= context.now.at || is_full;
                is_over || !self.directories.is_congested(directory)
            }) {
                self.release(context, delayed);
            }
            if !queue.is_empty() {
                self.backpressure.queues.insert(directory, queue);
            }
        }
        self.backpressure.plan_poll(context);
    }

    pub(super) fn forget_unblocked(&mut self) {
        self.backpressure.blocked.retain(|directory, _| self.directories.is_congested(*directory));
    }

    fn waits_for(&self, directory: usize, delayed: &Delayed) -> bool {
        let leads = self.table.peek(delayed.partition).map(|replica| replica.is_leader());
        leads == Some(delayed.request.is_some()) && self.table.directory(delayed.partition) == Some(directory)
    }

    fn release(&mut self, context: &mut Context, Delayed { partition, request, .. }: Delayed) {
        let Some((op, to)) = request else {
            self.backpressure.following.remove(&partition);
            return self.events.push(Event::MayFetch(partition));
        };
        self.backpressure.uncount(partition);
        self.backpressure.held.remove(to);
        self.apply_now(context, partition);
        let outcome = self.perform_partition(context, partition, op, to);
        context.reply(to, outcome);
    }

    pub(super) fn congestion_warnings(&self, now: Instant) -> impl Iterator<Item = HealthIssue> {
        let recent = self.backpressure.delayed_at.iter().filter(move |(_, at)| now.ms_since(**at) < WARNING_MS);
        recent.map(|(directory, _)| {
            let path = &self.directories[*directory].path;
            let text = format!("appends to log directory {path} are delayed, because its disk does not keep up or the open file limit is too low");
            HealthIssue::note("congested_disk", text)
        })
    }
}
