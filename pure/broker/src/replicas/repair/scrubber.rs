//! Scrubs this shard's logs, one piece at a time: on request at full speed, and otherwise in throttled background passes.
//!
//! These are the main reasons for a request:
//!
//! - The operator runs `vltava broker scrub`.
//! - A follower rejects a batch of its leader, or a coordinator or a move between disks finds a damaged one.
//! - A reassignment is about to remove replicas, which may have the only intact copy. An added replica, or else a
//!   remaining one, must pass first. Cancelling during that scrub keeps the replica.
//! - A cancelled reassignment is about to remove an in-sync replica, and all original replicas are in sync.

use super::Repairs;
use crate::context::{Context, Deadline};
use crate::interface::job::{Job, JobFor};
use crate::interface::operation::Outcome;
use crate::interface::repair::{RepairJob, ScrubRequest, ScrubState};
use crate::replicas::table::Table;
use log::repair::{Progress, ScrubCursor, Scrubbed};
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
    fn next_piece(&mut self, context: &mut Context, table: &Table) -> Option<(TopicPartition, Pass, ScrubCursor)> {
        let now = context.now.at;
        if let Some((partition, (coverage, cursor))) = self.requested.first_key_value() {
            return Some((*partition, Pass::Requested(*coverage), *cursor));
        }
        let interval_ms = context.settings.unsigned(setting!("vltava.log.scrub.interval.ms"));
        let first_at = context.opened_at.plus_ms(interval_ms.min(FIRST_PASS_MS));
        let due_at = match self.remaining.is_empty() {
            _ if context.settings.unsigned(setting!("vltava.log.scrub.bytes.per.second")) == 0 => {
                now.plus_ms(RECHECK_MS)
            }
            true => self.started_at.map_or(first_at, |at| at.plus_ms(interval_ms)),
            false => self.paused_until,
        };
        if due_at > now {
            self.wake(context, due_at.min(now.plus_ms(RECHECK_MS)));
            return None;
        }
        if self.remaining.is_empty() {
            // A broker that restarts often still reaches every log in the end.
            self.remaining = table.replicas().map(|(partition, _)| partition).collect();
            let first = context.rng.below(self.remaining.len().max(1) as u64);
            self.remaining.rotate_left(usize::try_from(first).expect("it is below a length"));
            self.started_at = Some(now);
            self.wake(context, now.plus_ms(interval_ms.min(RECHECK_MS)));
        }
        Some((*self.remaining.last()?, Pass::Background, self.cursor.unwrap_or(ScrubCursor::at(Offset::ZERO))))
    }

    /// Returns whether it has found damage, which takes the replica offline.
    pub fn end_piece(
        &mut self,
        context: &mut Context,
        table: &mut Table,
        partition: TopicPartition,
        done: Scrubbed,
    ) -> bool {
        let (pass, bytes, now) = (self.running.take(), done.bytes, context.now.at);
        context.metrics.repairs.scrubbed_bytes += bytes;
        let is_held = table.is_held(partition);
        if done.has_new_digest() && !is_held {
            table.replica(partition).into_iter().for_each(|replica| replica.adopt_digest(&done));
        }
        let progress = table.log(partition).filter(|_| !is_held).map(|log| log.scrubbed(done));
        let is_damaged = matches!(progress, Some(Progress::Damaged(_)));
        match progress {
            Some(Progress::Continues(next)) => match self.requested.get_mut(&partition) {
                _ if pass == Some(Pass::Background) => self.cursor = Some(next),
                Some((coverage, cursor)) if pass == Some(Pass::Requested(*coverage)) => *cursor = next,
                Some(_) | None => {}
            },
            Some(Progress::Damaged(error)) => table.replica(partition).into_iter().for_each(|it| it.fail(&error)),
            None => {}
        }
        if pass == Some(Pass::Background) {
            let rate = context.settings.unsigned(setting!("vltava.log.scrub.bytes.per.second"));
            let pause_ms = bytes * 1000 * u64::from(context.node.data_shard_count()) / rate.max(1);
            self.paused_until = now.plus_ms(pause_ms.max(PAUSE_MS));
        }
        // Without progress, the disk may be out of file descriptors.
        self.wake(context, now.plus_ms(if bytes == 0 { PAUSE_MS } else { 0 }));
        is_damaged
    }

    fn wake(&mut self, context: &mut Context, at: Instant) {
        context.reset_timer(&mut self.wake_at, at, Deadline::Scrub);
    }
}

impl Repairs {
    /// Call it when the log is closed.
    pub fn forget_scrubs(&mut self, partition: TopicPartition) {
        self.scrubber.requested.remove(&partition);
        self.scrubber.passed.remove(&partition);
        if self.scrubber.remaining.last() == Some(&partition) {
            self.scrubber.cursor = None;
        }
    }

    /// As `request_scrub`, for a client or another broker. A pass over a log with unreadable offsets ends with an error.
    pub fn scrub_outcome(
        &mut self,
        context: &mut Context,
        table: &Table,
        partition: TopicPartition,
        request: ScrubRequest,
    ) -> Outcome {
        let state = self.request_scrub(context, partition, request);
        match self.describe_unreadable(context, table, partition).filter(|_| state != ScrubState::Running) {
            Some(text) => Outcome::refused(ErrorCode::CORRUPT_MESSAGE, text),
            None => Outcome::Scrub(state),
        }
    }

    pub fn request_scrub(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        request: ScrubRequest,
    ) -> ScrubState {
        let (scrubber, now) = (&mut self.scrubber, context.now.at);
        let is_recent = |at: Instant| now.ms_since(at) <= request.max_age_ms;
        let covers = |pass: &Coverage| is_recent(pass.since) && pass.from <= request.from;
        if scrubber.passed.get(&partition).is_some_and(covers) {
            let is_repaired = self.history.get(&partition).is_some_and(|(at, _)| is_recent(*at));
            return if is_repaired { ScrubState::Repaired } else { ScrubState::Intact };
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
    pub(super) fn scrub(&mut self, context: &mut Context, table: &Table) {
        while self.scrubber.running.is_none() && !context.stopping {
            let Some((partition, pass, cursor)) = self.scrubber.next_piece(context, table) else { return };
            match table.log(partition).map(|log| log.scrub(cursor)) {
                Some(Some(_)) if table.is_held(partition) => {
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
}
