//! Decides when the state of the log directories is stored. Shard 0 owns it, so that each directory has one writer.
//!
//! A round gathers the rows of all shards and starts one job per directory. Rounds are numbered, so that an operation can wait for
//! one that began after it. A round costs as much as there are replicas, so those that clients can cause are paced.
//!
//! The pace is one round every 50 ms for each 1,000 replicas, and at least one every 5 s. After a quiet time, the first
//! does not wait. DeleteRecords responds only once its round is durable.
//!
//! Each file is fsynced, and one that has not changed is skipped. A clean shutdown fsyncs every log, deletes the journal,
//! writes the final checkpoints, and only then the marker that vouches for all that.

use crate::context::delayed::Wait;
use crate::context::{Context, Deadline};
use crate::interface::Level;
use crate::interface::job::{Job, JobFor};
use crate::interface::operation::{Outcome, ReplyTo};
use crate::log_dir::{
    Checkpoint, CheckpointRow, Directory, Header, Joining, METADATA_DIR, Recovery, State, mark_stopped,
};
use log::journal::Journal;
use log::{Disk, DiskError, DynDisk, ErrorKind};
use std::collections::BTreeMap;
use types::{ErrorCode, Instant, ShardId};

/// The delay of an early checkpoint, in which further changes can join it.
const SOON_MS: u64 = 10;
/// What a round takes from the pace for each of its rows, and at most. A row has about 200 bytes, so paced rounds write 4 MB/s.
const ROW_US: u64 = 50;
const ROUND_US_MAX: u64 = 5_000_000;
/// How far rounds may be ahead of the pace. After a quiet time, the next ones do not wait.
const BURST_US: u64 = 500_000;
/// Paced rounds pause this long after a failure, because their waiters retry at once.
const RETRY_US: u64 = 500_000;

#[derive(Default)]
pub(crate) struct Checkpoints {
    /// By online directory. Empty on other shards.
    writers: BTreeMap<usize, Writer>,
    /// Nothing is stored before the first image, because a node that is refused must leave its directories as they are.
    has_image: bool,
    need: Need,
    /// The number of the last round that began.
    round: u64,
    is_gathering: bool,
    /// When the last early checkpoint was or is due. It covers all changes before then.
    early_at: Option<Instant>,
    /// The time up to which the rounds so far have used the pace.
    booked_until: Instant,
    /// The round that each waiter needs.
    waiters: Vec<(u64, u64)>,
    recovered_shards: u16,
    closed: Closed,
}

/// When the next round is needed.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    Never,
    #[default]
    AtInterval,
    /// As soon as the pace allows.
    Paced,
    Now,
}

struct Writer {
    disk: DynDisk,
    journal: Journal,
    header: Header,
    /// What is durable.
    stored_joining: Joining,
    /// The last round whose job has ended.
    ended: u64,
    /// The round and the header field of the running job.
    running: Option<(u64, Joining)>,
    /// The newest round that waits for it.
    next: Option<(u64, Vec<CheckpointRow>)>,
}

/// What the shards that have stopped reported.
#[derive(Default)]
struct Closed {
    shards: u16,
    rows: Vec<CheckpointRow>,
    /// A shard stopped before its first image, so the stored rows must stay.
    lacks_rows: bool,
    has_unrecovered: bool,
}

impl Checkpoints {
    pub fn new(me: ShardId, directories: &[Directory]) -> Checkpoints {
        let writer = |(at, directory): (usize, &Directory)| {
            let (disk, header) = (directory.disk.clone().filter(|_| me == ShardId(0))?, directory.header.clone());
            let (journal, stored_joining) = (directory.journal.clone()?, header.joining);
            Some((at, Writer { disk, journal, stored_joining, header, ended: 0, running: None, next: None }))
        };
        Checkpoints { writers: directories.iter().enumerate().filter_map(writer).collect(), ..Checkpoints::default() }
    }

    pub fn on_first_image(&mut self) {
        self.has_image = true;
    }

    /// A shard's rows may have changed.
    pub fn outdate(&mut self) {
        self.need = self.need.max(Need::AtInterval);
    }

    pub fn request_now(&mut self) {
        self.need = Need::Now;
    }

    pub fn request_paced(&mut self) {
        self.need = self.need.max(Need::Paced);
    }

    pub fn request_soon(&mut self, context: &mut Context) {
        if self.early_at.is_none_or(|at| at <= context.now.at) {
            context.set_timer(*self.early_at.insert(context.now.at.plus_ms(SOON_MS)), Deadline::CheckpointOnce);
        }
    }

    /// The periodic checkpoint, which also empties the journals. If nothing has changed, it only checks that the disks work.
    pub fn tick(&mut self, context: &mut Context) {
        context.set_timer_in(context.settings.checkpoint_ms(), Deadline::Checkpoint);
        for (&directory, writer) in &self.writers {
            if let Some(job) = writer.journal.expire().filter(|_| !context.stopping) {
                context.start_job(JobFor::Journal { directory }, Job::Retire(job));
            }
        }
        if self.need != Need::Never {
            return self.request_now();
        }
        for (directory, writer) in self.writers.iter_mut().filter(|(_, writer)| writer.running.is_none()) {
            writer.start(context, *directory, writer.ended, None);
        }
    }

    /// Completes once a round that begins after now has ended in every online directory.
    pub fn await_round(&mut self, context: &mut Context, to: ReplyTo) {
        self.await_paced_round(context, to);
        self.request_now();
    }

    /// As `await_round`, but the round may wait for the pace.
    pub fn await_paced_round(&mut self, context: &mut Context, to: ReplyTo) {
        // Thousands of partitions may begin to wait at once, so cancelled waiters are not searched for each.
        if self.waiters.len() == self.waiters.capacity() {
            self.waiters.retain(|(_, waiter)| context.waits.contains(*waiter));
            self.waiters.reserve(self.waiters.len());
        }
        self.waiters.push((self.round + 1, context.begin_wait(to, Wait::Checkpoint)));
        self.request_paced();
    }

    /// Counts a shard whose logs are all recovered. After the last one, the next start may trust the page cache.
    pub fn shard_recovered(&mut self, context: &Context) {
        self.recovered_shards += 1;
        if self.recovered_shards == context.node.shards {
            for writer in self.writers.values_mut() {
                writer.header.recovery = Recovery::Done(writer.disk.boot_id());
            }
            self.request_now();
        }
    }

    pub fn set_joining(&mut self, joining: Joining) {
        if let Some(writer) = self.writers.get_mut(&METADATA_DIR).filter(|writer| writer.header.joining != joining) {
            writer.header.joining = joining;
            self.request_now();
        }
    }

    pub fn stored_joining(&self) -> Joining {
        self.writers.get(&METADATA_DIR).map_or(Joining::Settled, |writer| writer.stored_joining)
    }

    /// Whether the caller must gather the rows of all shards and pass them to `gathered`.
    pub fn begin_round(&mut self, context: &mut Context) -> bool {
        let has_idle_writer = || self.writers.values().any(|writer| writer.running.is_none());
        if self.need < Need::Paced || self.is_gathering || context.stopping || !self.has_image || !has_idle_writer() {
            return false;
        }
        let allowed_at = Instant(self.booked_until.0.saturating_sub(BURST_US));
        if self.need == Need::Paced && context.now.at < allowed_at {
            context.set_timer(allowed_at, Deadline::CheckpointPace);
            return false;
        }
        (self.need, self.is_gathering) = (Need::Never, true);
        self.round += 1;
        true
    }

    /// `rows` is `None` if a shard has no image yet, and would lose its entries.
    pub fn gathered(&mut self, context: &mut Context, rows: Option<Vec<Vec<CheckpointRow>>>) {
        self.is_gathering = false;
        let Some(rows) = rows else { return self.outdate() };
        let cost_us = rows.iter().map(|rows| rows.len() as u64 * ROW_US).sum::<u64>().min(ROUND_US_MAX);
        // Rounds that did not wait for the pace must not pile up a delay for those that do.
        let now = context.now.at.0;
        self.booked_until = Instant(self.booked_until.0.clamp(now, now + BURST_US) + cost_us);
        for (directory, rows) in self.by_directory(rows.into_iter().flatten()) {
            self.writers.get_mut(&directory).expect("it was just listed").next = Some((self.round, rows));
            self.start_next(context, directory);
        }
    }

    fn by_directory(&self, rows: impl Iterator<Item = CheckpointRow>) -> BTreeMap<usize, Vec<CheckpointRow>> {
        let mut all: BTreeMap<_, _> = self.writers.keys().map(|directory| (*directory, Vec::new())).collect();
        for row in rows {
            if let Some(own) = all.get_mut(&row.directory) {
                own.push(row);
            }
        }
        all
    }

    fn start_next(&mut self, context: &mut Context, directory: usize) {
        if let Some(writer) = self.writers.get_mut(&directory).filter(|writer| writer.running.is_none())
            && let Some((round, replicas)) = writer.next.take()
        {
            let state = State { header: writer.header.clone(), replicas };
            writer.start(context, directory, round, Some(state));
        }
    }

    /// Waiters succeed even on a full disk, because deleting records is how to free it.
    pub fn job_done(&mut self, context: &mut Context, directory: usize, errors: &[DiskError]) {
        log_errors(context, errors);
        let Some(writer) = self.writers.get_mut(&directory) else { return };
        let (round, joining) = writer.running.take().expect("a job was running");
        writer.ended = round;
        if errors.is_empty() {
            writer.stored_joining = joining;
        } else {
            self.outdate();
        }
        if errors.iter().any(|error| error.kind != ErrorKind::Full) {
            self.booked_until = self.booked_until.max(Instant(context.now.at.0 + BURST_US + RETRY_US));
            self.fail_waiters(context, round);
        }
        self.start_next(context, directory);
        let ended = self.writers.values().map(|writer| writer.ended).min().unwrap_or(0);
        self.end_waiters(context, ended, || Outcome::Changed);
    }

    pub fn directory_failed(&mut self, context: &mut Context, directory: usize) {
        self.writers.remove(&directory);
        self.fail_waiters(context, u64::MAX);
    }

    fn fail_waiters(&mut self, context: &mut Context, round: u64) {
        self.end_waiters(context, round, || {
            Outcome::refused(ErrorCode::KAFKA_STORAGE_ERROR, "failed to write a checkpoint")
        });
    }

    /// Ends the waiters of the rounds up to `last`.
    fn end_waiters(&mut self, context: &mut Context, last: u64, outcome: fn() -> Outcome) {
        for (_, waiter) in self.waiters.extract_if(.., |(round, _)| *round <= last) {
            context.end_wait(waiter, outcome());
        }
    }

    pub fn shard_closed(&mut self, rows: Option<Vec<CheckpointRow>>, is_recovered: bool) {
        types::mark!("stop-before-first-image", rows.is_none());
        self.closed.lacks_rows |= rows.is_none();
        self.closed.rows.extend(rows.into_iter().flatten());
        self.closed.has_unrecovered |= !is_recovered;
        self.closed.shards += 1;
    }

    /// Whether all other shards have stopped, and no job can overwrite the final state.
    pub fn may_finish(&self, context: &Context) -> bool {
        self.closed.shards + 1 == context.node.shards && self.writers.values().all(|writer| writer.running.is_none())
    }

    /// Stores the final state. Without the clean shutdown marker, the next start recovers an unrecovered log as this one would have.
    pub fn finish(&mut self, context: &mut Context, broker_epoch: Option<i64>) {
        let Closed { rows, has_unrecovered, lacks_rows: false, .. } = std::mem::take(&mut self.closed) else { return };
        types::mark!("stop-before-recovery", has_unrecovered);
        if !self.has_image {
            return;
        }
        for (directory, replicas) in self.by_directory(rows.into_iter()) {
            let Writer { disk, journal, header, .. } = &self.writers[&directory];
            let state = State { header: header.clone(), replicas };
            let mut errors = Vec::from_iter(journal.close().err());
            errors.extend(Checkpoint { disk: disk.clone(), state: Some(state) }.run());
            log_errors(context, &errors);
            // After an error, the marker would vouch for the rows of an earlier shutdown.
            if !has_unrecovered
                && errors.is_empty()
                && let Err(error) = mark_stopped(disk, broker_epoch)
            {
                context.log(Level::Warn, format!("failed to write the clean shutdown marker: {error}"));
            }
        }
    }
}

impl Writer {
    fn start(&mut self, context: &mut Context, directory: usize, round: u64, state: Option<State>) {
        if context.stopping {
            return;
        }
        self.running = Some((round, state.as_ref().map_or(self.stored_joining, |state| state.header.joining)));
        let checkpoint = Checkpoint { disk: self.disk.clone(), state };
        context.start_job(JobFor::Checkpoint { directory }, Job::Checkpoint(checkpoint));
    }
}

fn log_errors(context: &mut Context, errors: &[DiskError]) {
    errors.iter().for_each(|error| context.log(Level::Warn, format!("failed to write a checkpoint: {error}")));
}
