//! Reads a partition for a consumer or follower. A job loads and verifies the part of the result that is sent, unless it is a
//! recent write in the page cache.

use crate::context::delayed::{Wait, Waiting};
use crate::context::{Context, Deadline};
use crate::interface::job::{Job, JobFor};
use crate::interface::operation::{Outcome, PartitionOp, ReplyTo, SessionId};
use crate::interface::repair::ScrubRequest;
use crate::replicas::Replicas;
use crate::replicas::partitions::failed;
use crate::replicas::subscriptions::Visible;
use bytes::Bytes;
use log::{DiskFile, FileRange, Loaded};
use replica::{Failure, Read};
use std::task::Poll::{self, Pending, Ready};
use types::{ErrorCode, Instant, TopicPartition};

/// The longest that a fetch waits for the controller to confirm leadership, and the polling interval.
const LEADERSHIP_WAIT_MS: u64 = 500;
const LEADERSHIP_POLL_MS: u64 = 5;

impl Replicas {
    pub(super) fn fetch(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        read: &Read,
        to: ReplyTo,
    ) -> Poll<Outcome> {
        let now = context.now;
        let mut read = *read;
        let Some(replica) = self.table.replica(partition) else { return super::not_leader() };
        // A consumer that the leader has sent here would share this replica's lag until its preference expires.
        if read.wants_replicas
            && !replica.is_leader()
            && context.image.partition(partition).is_some_and(|state| !state.isr.contains(&context.node.id))
        {
            return Ready(Outcome::refused(ErrorCode::NOT_LEADER_OR_FOLLOWER, "this replica is out of sync"));
        }
        // A follower that the high watermark waits for is never throttled.
        if let Some(fetcher) = read.fetcher
            && let Some(left) = self.throttles.leader.left(now.at, partition)
            && !replica.waits_for(fetcher.id)
            && !context.is_demoted_replica(partition, fetcher.id)
        {
            read.max_bytes = read.max_bytes.min(u32::try_from(left).unwrap_or(u32::MAX));
            read.min_one_batch = left > 0;
        }
        let committed_before = replica.high_watermark();
        let mut slice = match replica.read(now, &read) {
            Ok(slice) => slice,
            Err(failure) if failure.code == ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE && read.fetcher.is_none() => {
                let until = now.at.plus_ms(context.settings.unsigned(setting!("remote.fetch.max.wait.ms")));
                return self.read_remote(context, partition, PartitionOp::Fetch(read), until, to);
            }
            Err(failure) => {
                if failure.code == ErrorCode::NOT_LEADER_OR_FOLLOWER && replica.is_checking_leadership() {
                    self.work.followed.insert(partition);
                    return self.await_leadership(context, partition, read, now.at.plus_ms(LEADERSHIP_WAIT_MS), to);
                }
                // It may have gone offline, which other readers must learn.
                self.touch(partition);
                self.note_offline(context, partition);
                return Ready(failed(failure));
            }
        };
        let is_remote = replica.log().is_some_and(|log| log.is_remote(read.offset));
        if let Some(fetcher) = read.fetcher {
            // The page cache is only sampled, and a missing page would block the shard. A new replica's copy can wait for a job.
            if fetcher.session.is_none()
                && context.image.partition(partition).is_some_and(|it| !it.has_copy_on(fetcher.id))
            {
                slice.pieces.iter_mut().for_each(|piece| piece.cached = false);
            }
            if !replica.is_isr_complete(now.at) {
                self.work.followed.insert(partition);
            }
            if slice.high_watermark > committed_before || replica.has_fired() {
                self.touch(partition);
            }
            self.throttles.leader.record(now.at, partition, slice.length());
        }
        if is_remote && slice.diverging.is_none() {
            self.prefetch(context, partition, read.offset);
        }
        Ready(Outcome::Fetched(slice))
    }

    /// Subscribes after the read, because a follower's read may itself raise the high watermark.
    pub(super) fn fetch_in_session(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        read: &Read,
        id: i32,
        to: ReplyTo,
    ) -> Poll<Outcome> {
        let outcome = self.fetch(context, partition, read, to);
        if let Some(seen) = self.table.peek(partition).and_then(Visible::of) {
            let follower = read.fetcher.map(|it| (it.id, [read.offset, it.log_start_offset]));
            self.subscriptions.subscribe(partition, SessionId { shard: to.shard, id }, follower, seen);
        }
        outcome
    }

    /// Delays a fetch until it is known whether this replica is the leader.
    pub(super) fn await_leadership(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        read: Read,
        until: Instant,
        to: ReplyTo,
    ) -> Poll<Outcome> {
        if context.now.at >= until {
            return Ready(Outcome::refused(
                ErrorCode::NOT_LEADER_OR_FOLLOWER,
                "timed out confirming leadership with the controller",
            ));
        }
        let again_at = context.now.at.plus_ms(LEADERSHIP_POLL_MS);
        let waiter = context.begin_wait(to, Wait::Leadership { partition, read, until, again_at });
        context.set_timer(again_at, Deadline::Waiter(waiter));
        Pending
    }

    pub(crate) fn warmed(&mut self, context: &mut Context, waiter: u64, loaded: Vec<Loaded>) {
        let Some(Waiting { to, wait: Wait::Warm { partition } }) = context.waits.take(waiter) else {
            return;
        };
        let pieces = loaded.into_iter().map(|loaded| self.accept_loaded(context, partition, loaded));
        let outcome = pieces.collect::<Result<_, _>>().map_or_else(failed, Outcome::Warmed);
        context.done.push((to, outcome));
    }

    fn accept_loaded(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        loaded: Loaded,
    ) -> Result<FileRange, Failure> {
        let retry = |message: &str| Failure { code: ErrorCode::KAFKA_STORAGE_ERROR, message: message.to_owned() };
        let offset = loaded.offset();
        let accepted = if loaded.is_final() {
            // Sending it would close the connection, which other partitions share.
            let piece = loaded.into_piece(Ok(())).filter(|piece| offset.is_some() || !is_cut_off(piece));
            piece.ok_or_else(|| retry("a segment is shorter than expected"))
        } else {
            // The files of a log that is being swapped cannot be opened.
            let is_held = self.table.is_held(partition);
            let replica = self.table.replica(partition).filter(|_| !is_held);
            let accepted = replica.ok_or_else(|| retry("the log was closed during the read"))?.accept_loaded(loaded);
            if self.table.log(partition).is_none() {
                self.touch(partition);
                self.note_offline(context, partition);
                return accepted;
            }
            accepted
        };
        // A scrub tells damage from a truncation.
        if accepted.is_err() {
            self.repairs.request_scrub(context, partition, ScrubRequest::for_reader(offset.unwrap_or_default()));
        }
        accepted
    }
}

pub(super) fn warm(
    context: &mut Context,
    partition: TopicPartition,
    pieces: Vec<FileRange>,
    to: ReplyTo,
) -> Poll<Outcome> {
    let waiter = context.begin_wait(to, Wait::Warm { partition });
    context.start_job(JobFor::Warm { waiter }, Job::Warm(pieces));
    Pending
}

fn is_cut_off(piece: &FileRange) -> bool {
    log::DiskFile::length(&piece.file).is_ok_and(|length| length < piece.position + u64::from(piece.length))
}

/// Copies ranges of segment files into memory. It blocks unless they are in the page cache.
pub(crate) fn read_ranges(ranges: &[FileRange]) -> Result<Bytes, log::DiskError> {
    let mut bytes = Vec::new();
    for range in ranges {
        let start = bytes.len();
        bytes.resize(start + range.length as usize, 0);
        let read = range.file.read_at(range.position, &mut bytes[start..])?;
        bytes.truncate(start + read);
    }
    Ok(Bytes::from(bytes))
}
