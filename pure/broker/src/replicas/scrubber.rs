//! Scrubs this shard's logs, one piece at a time: on request at full speed, and otherwise in throttled background passes.
//!
//! These are the main reasons for a request:
//!
//! - The operator runs `vltava broker scrub`.
//! - A follower rejects a batch of its leader, or a coordinator or a move between disks finds a damaged one.
//! - A reassignment is about to remove replicas, which may have the only intact copy. An added replica, or else a
//!   remaining one, must pass first. Cancelling during that scrub keeps the replica.
//! - A cancelled reassignment is about to remove an in-sync replica, and all original replicas are in sync.

use crate::context::{Context, Deadline};
use crate::interface::job::{Job, JobFor};
use crate::interface::operation::Outcome;
use crate::interface::repair::{RepairJob, ScrubRequest, ScrubState};
use crate::replicas::Replicas;
use log::repair::{Progress, ScrubCursor, Scrubbed};
use replica::Replica;
use std::collections::BTreeMap;
use types::{ErrorCode, Instant, Offset, TopicPartition};

/// A broker that has just started has its load to catch up with.
const FIRST_PASS_MS: u64 = 600_000;
/// How soon a change of the settings takes effect.
const RECHECK_MS: u64 = 60_000;
/// The shortest pause of a background pass, which bounds its cost with many small logs.
const PAUSE_MS: u64 = 10;

#[derive(Default)]
pub(super) struct Scrubber {
    requested: BTreeMap<TopicPartition, (Coverage, ScrubCursor)>,
    /// The latest requested pass that found nothing.
    passed: BTreeMap<TopicPartition, Coverage>,
    /// The rest of the background pass, from its end.
    remaining: Vec<TopicPartition>,
    cursor: Option<ScrubCursor>,
    started_at: Option<Instant>,
    running: Option<Pass>,
    /// The background pass is throttled until then.
    paused_until: Instant,
    wake_at: Option<Instant>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Coverage {
    since: Instant,
    from: Offset,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Pass {
    Requested(Coverage),
    Background,
}

impl Scrubber {
    /// Call it when the log is closed.
    pub fn forget(&mut self, partition: TopicPartition) {
        self.requested.remove(&partition);
        self.passed.remove(&partition);
        if self.remaining.last() == Some(&partition) {
            self.cursor = None;
        }
    }

    fn wake(&mut self, context: &mut Context, at: Instant) {
        context.reset_timer(&mut self.wake_at, at, Deadline::Scrub);
    }
}

impl Replicas {
    /// As `request_scrub`, for a client or another broker. A pass over a log with unreadable offsets ends with an error.
    pub(super) fn scrub_outcome(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        request: ScrubRequest,
    ) -> Outcome {
        let state = self.request_scrub(context, partition, request);
        match self.describe_unreadable(context, partition).filter(|_| state != ScrubState::Running) {
            Some(text) => Outcome::refused(ErrorCode::CORRUPT_MESSAGE, text),
            None => Outcome::Scrub(state),
        }
    }

    pub(crate) fn request_scrub(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        request: ScrubRequest,
    ) -> ScrubState {
        let (scrubber, now) = (&mut self.scrubber, context.now.at);
        let is_recent = |at: Instant| now.ms_since(at) <= request.max_age_ms;
        let covers = |pass: &Coverage| is_recent(pass.since) && pass.from <= request.from;
        if scrubber.passed.get(&partition).is_some_and(covers) {
            return if self.repairs.repaired_at(partition).is_some_and(is_recent) {
                ScrubState::Repaired
            } else {
                ScrubState::Intact
            };
        }
        // A follower repeats its request for a part of the log, which must not keep a long pass from ending.
        if !scrubber.requested.get(&partition).is_some_and(|(pass, _)| covers(pass) || request.from > Offset::ZERO) {
            let coverage = Coverage { since: now, from: request.from };
            scrubber.requested.insert(partition, (coverage, ScrubCursor::at(request.from)));
            scrubber.wake(context, now);
        }
        ScrubState::Running
    }

    /// Starts the next piece, or sets the timer for it.
    pub(crate) fn scrub(&mut self, context: &mut Context) {
        while self.scrubber.running.is_none() && !context.stopping {
            let Some((partition, pass, cursor)) = self.next_piece(context) else { return };
            let log = self.table.peek(partition).and_then(Replica::log);
            match log.map(|log| log.scrub(cursor)) {
                Some(Some(_)) if self.is_held(partition) => {
                    return self.scrubber.wake(context, context.now.at.plus_ms(PAUSE_MS));
                }
                Some(Some(job)) => {
                    self.scrubber.running = Some(pass);
                    context.start_job(JobFor::Scrub(partition), Job::Repair(Box::new(RepairJob::Scrub(job))));
                }
                ended => match pass {
                    Pass::Requested(coverage) => {
                        self.scrubber.requested.remove(&partition);
                        self.scrubber.passed.extend(ended.map(|_| (partition, coverage)));
                        self.reports.consider(partition);
                    }
                    Pass::Background => (_, self.scrubber.cursor) = (self.scrubber.remaining.pop(), None),
                },
            }
        }
    }

    fn next_piece(&mut self, context: &mut Context) -> Option<(TopicPartition, Pass, ScrubCursor)> {
        let (scrubber, now) = (&mut self.scrubber, context.now.at);
        if let Some((partition, (coverage, cursor))) = scrubber.requested.first_key_value() {
            return Some((*partition, Pass::Requested(*coverage), *cursor));
        }
        let interval_ms = context.settings.unsigned(setting!("vltava.log.scrub.interval.ms"));
        let first_at = context.opened_at.plus_ms(interval_ms.min(FIRST_PASS_MS));
        let due_at = match scrubber.remaining.is_empty() {
            _ if context.settings.unsigned(setting!("vltava.log.scrub.bytes.per.second")) == 0 => {
                now.plus_ms(RECHECK_MS)
            }
            true => scrubber.started_at.map_or(first_at, |at| at.plus_ms(interval_ms)),
            false => scrubber.paused_until,
        };
        if due_at > now {
            scrubber.wake(context, due_at.min(now.plus_ms(RECHECK_MS)));
            return None;
        }
        if scrubber.remaining.is_empty() {
            // A broker that restarts often still reaches every log in the end.
            scrubber.remaining = self.table.replicas().map(|(partition, _)| partition).collect();
            let first = context.rng.below(scrubber.remaining.len().max(1) as u64);
            scrubber.remaining.rotate_left(usize::try_from(first).expect("it is below a length"));
            scrubber.started_at = Some(now);
            scrubber.wake(context, now.plus_ms(interval_ms.min(RECHECK_MS)));
        }
        Some((*scrubber.remaining.last()?, Pass::Background, scrubber.cursor.unwrap_or(ScrubCursor::at(Offset::ZERO))))
    }

    pub(crate) fn scrubbed(&mut self, context: &mut Context, partition: TopicPartition, done: Scrubbed) {
        let (pass, bytes, now) = (self.scrubber.running.take(), done.bytes, context.now.at);
        context.metrics.repairs.scrubbed_bytes += bytes;
        if done.has_new_digest()
            && !self.is_held(partition)
            && let Some(replica) = self.table.replica(partition)
        {
            replica.adopt_digest(&done);
        }
        let log = self.table.peek(partition).and_then(Replica::log).filter(|_| !self.is_held(partition));
        match log.map(|log| log.scrubbed(done)) {
            Some(Progress::Continues(next)) => match self.scrubber.requested.get_mut(&partition) {
                _ if pass == Some(Pass::Background) => self.scrubber.cursor = Some(next),
                Some((coverage, cursor)) if pass == Some(Pass::Requested(*coverage)) => *cursor = next,
                Some(_) | None => {}
            },
            Some(Progress::Damaged(error)) => {
                self.table.replica(partition).into_iter().for_each(|replica| replica.fail(&error));
                self.note_offline(context, partition);
                self.touch(partition);
            }
            None => {}
        }
        if pass == Some(Pass::Background) {
            let rate = context.settings.unsigned(setting!("vltava.log.scrub.bytes.per.second"));
            let pause_ms = bytes * 1000 * u64::from(context.node.data_shard_count()) / rate.max(1);
            self.scrubber.paused_until = now.plus_ms(pause_ms.max(PAUSE_MS));
        }
        // Without progress, the disk may be out of file descriptors.
        self.scrubber.wake(context, now.plus_ms(if bytes == 0 { PAUSE_MS } else { 0 }));
    }
}
