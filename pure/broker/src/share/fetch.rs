//! Acquires records from the log. The response refers to ranges of segment files.
//!
//! Each batch is verified first: the group would give up a damaged one for good, although another replica has it intact.

use super::delay::Delay;
use super::hosted::Hosted;
use super::partition::{Acquisition, SharePartition};
use super::{Event, Shares, leader};
use crate::context::Context;
use crate::interface::share::{Acquired, Delivery, FetchLimits, Fetched, Member, SessionId};
use crate::replicas::Replicas;
use log::FileRange;
use metadata::Refused;
use record::Header;
use replica::{Failure, Isolation, Read, Replica, Slice};
use std::ops::ControlFlow;
use types::{ErrorCode, Instant, Now, Offset, ProducerId, TopicPartition};

/// How much of the log one read covers, and so how much a job brings into the page cache.
const READ_BYTES: u32 = 1 << 20;

/// Keeps reads that would wait for the disk off the shard's thread.
#[derive(Default)]
pub(super) struct PageCache {
    warming: Option<Offset>,
    /// The next read at this offset goes ahead in any case, so that memory pressure cannot prevent progress.
    warmed: Option<Offset>,
}

impl PageCache {
    pub fn is_warming(&self) -> bool {
        self.warming.is_some()
    }

    pub fn end_warming(&mut self) {
        self.warmed = self.warming.take();
    }

    /// Returns the event that has to complete before the slice may be read.
    pub fn require(&mut self, partition: TopicPartition, read: Read, slice: &Slice) -> Option<Event> {
        let is_ready = self.warmed.take_if(|warmed| *warmed == read.offset).is_some() || slice.is_cached();
        (!is_ready).then(|| self.warm(partition, read))
    }

    /// The event also downloads remote records.
    pub fn warm(&mut self, partition: TopicPartition, read: Read) -> Event {
        self.warming = Some(read.offset);
        Event::Warm { partition, read }
    }
}

impl Shares {
    pub(super) fn acquire(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        member: &Member,
        session: SessionId,
        partitions: &[TopicPartition],
        limits: FetchLimits,
    ) -> Fetched {
        let mut fetched = Fetched { partitions: Vec::new(), left: limits, is_loading: false };
        for &partition in partitions {
            if fetched.left.is_spent() {
                break;
            }
            match self.acquire_one(context, replicas, member, session, partition, &mut fetched) {
                Ok(Some(delivery)) => fetched.partitions.push((partition, Ok(delivery))),
                Ok(None) => {}
                Err(refused) => fetched.partitions.push((partition, Err(refused))),
            }
        }
        fetched
    }

    fn acquire_one(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        member: &Member,
        session: SessionId,
        partition: TopicPartition,
        fetched: &mut Fetched,
    ) -> Result<Option<Delivery>, Refused> {
        let admits_new = !self.is_full();
        let id = self.join(context, replicas, member, session, partition)?;
        let replica = leader(replicas, partition)?;
        let hosted = self.hosted.get_mut(&id).expect("it was just joined");
        hosted.end_turn(session);
        let mut result = Ok(None);
        if !hosted.is_loading() && hosted.turn.is_none() {
            let mut scan = Scan { now: context.now, replica, limits: fetched.left, pieces: Vec::new(), warm: None };
            result = hosted.acquire(&mut scan, member, admits_new).map(|acquired| {
                let records: i64 = acquired.iter().map(Acquired::records).sum();
                self.counters.delivered += records.unsigned_abs();
                scan.limits.records = scan.limits.records.saturating_sub(u32::try_from(records).unwrap_or(u32::MAX));
                fetched.left = scan.limits;
                (records > 0).then_some(Delivery { acquired, pieces: scan.pieces })
            });
            self.events.extend(scan.warm.map(|event| (id, event)));
        }
        fetched.is_loading |= hosted.is_loading();
        self.advance(context, replicas, id);
        result.map_err(|failure| Refused::new(failure.code, failure.message))
    }

    /// An error counts as enough, so that the fetch continues and reports it.
    ///
    /// The fetch keeps its turn. Otherwise two fetches would pass it back and forth, and neither would acquire.
    pub(super) fn measure(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        member: &Member,
        session: SessionId,
        partitions: &[TopicPartition],
        enough_bytes: u32,
    ) -> u64 {
        let mut measure = |partition| {
            let admits_new = !self.is_full();
            let id = self.join(context, replicas, member, session, partition).ok()?;
            self.advance(context, replicas, id);
            let (hosted, replica) = (self.hosted.get(&id)?, leader(replicas, partition).ok()?);
            types::mark!("share-fetch-measures-in-its-turn", hosted.turn.is_some() && !hosted.waiters.is_empty());
            let Some(offset) = hosted.first_readable(context.now.at, replica, admits_new) else { return Some(0) };
            let isolation = isolation(hosted.state.as_ref()?);
            let slice =
                replica.read(context.now, &Read { offset, max_bytes: enough_bytes, isolation, ..Read::default() });
            slice.ok().filter(|slice| !slice.is_final() && slice.length() > 0).map(|slice| slice.ready_length())
        };
        partitions.iter().map(|partition| measure(*partition).unwrap_or(u64::from(enough_bytes))).sum()
    }
}

/// One fetch's pass over the log of one partition.
struct Scan<'a> {
    now: Now,
    replica: &'a mut Replica,
    limits: FetchLimits,
    pieces: Vec<FileRange>,
    warm: Option<Event>,
}

impl Hosted {
    /// The first offset that a fetch could acquire now.
    pub fn first_readable(&self, now: Instant, replica: &Replica, admits_new: bool) -> Option<Offset> {
        let state = self.state.as_ref()?;
        let end = readable_end(state, replica);
        let first =
            state.first_available(now, admits_new).filter(|offset| !is_delayed(state, &self.delay, now, *offset));
        first.filter(|offset| *offset < end && self.exhausted != Some((*offset, end)))
    }

    fn acquire(&mut self, scan: &mut Scan<'_>, member: &Member, admits_new: bool) -> Result<Vec<Acquired>, Failure> {
        let Some(state) = &mut self.state else { return Ok(Vec::new()) };
        state.set_log_start_offset(scan.replica.log().map(log::Log::start_offset).unwrap_or_default());
        let mut acquisition = state.begin_acquisition(scan.now.at, &scan.limits, admits_new);
        let (mut from, end) = (state.start_offset(), readable_end(state, scan.replica));
        while !scan.limits.is_spent()
            && let Some(offset) = state.next_available(&acquisition, from).filter(|offset| *offset < end)
            && !is_delayed(state, &self.delay, scan.now.at, offset)
        {
            let read = Read { offset, max_bytes: READ_BYTES, isolation: isolation(state), ..Read::default() };
            let slice = match scan.replica.read(scan.now, &read) {
                Err(failure) if failure.code == ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE => {
                    scan.warm = Some(self.cache.warm(self.key.partition, read));
                    break;
                }
                // The intact records before the damage are delivered first.
                Err(failure) if failure.code == ErrorCode::CORRUPT_MESSAGE && !scan.pieces.is_empty() => break,
                slice => slice?,
            };
            scan.warm = self.cache.require(self.key.partition, read, &slice);
            if scan.warm.is_some() {
                break;
            }
            from = scan.offer(state, &mut self.delay, &mut acquisition, offset, slice)?.min(end);
            if from <= offset && !is_delayed(state, &self.delay, scan.now.at, offset) {
                self.exhausted = (!scan.limits.is_spent()).then_some((offset, end));
                break;
            }
        }
        if acquisition.is_isolated() {
            scan.limits.records = 0;
        }
        Ok(state.acquire(acquisition, &member.id))
    }
}

impl Scan<'_> {
    /// Offers the batches of a read at `from` while they hold available records. Returns the offset to continue from.
    fn offer(
        &mut self,
        state: &mut SharePartition,
        delay: &mut Delay,
        acquisition: &mut Acquisition,
        from: Offset,
        Slice { pieces, mut aborted, .. }: Slice,
    ) -> Result<Offset, Failure> {
        let Some(piece) = pieces.first() else {
            let next = self.replica.next_batch(from)?.min(readable_end(state, self.replica));
            state.skip_unread(acquisition, from..next);
            return Ok(next);
        };
        let (mut next, first_piece) = (from, self.pieces.len());
        self.replica.visit_headers(from, piece, &mut |position, header| {
            // Only the first batch of a read has a verified base offset, so one after a gap begins the next read.
            if next > from && header.base_offset != next {
                return ControlFlow::Break(());
            }
            let mut batch = header.base_offset.max(next)..header.next_offset();
            let length = u32::try_from(header.size_bytes()).unwrap_or(u32::MAX);
            if length > self.limits.bytes && !self.limits.min_one_batch {
                self.limits.bytes = 0;
                return ControlFlow::Break(());
            }
            let is_unread =
                is_aborted(&mut aborted, header) || header.attributes.is_control() || header.record_count == 0;
            state.skip_unread(acquisition, next..if is_unread { batch.end } else { batch.start });
            let first_new = batch.start.max(state.in_flight_end());
            let is_due = is_unread || first_new >= batch.end || delay.admits(self.now.at, first_new, header);
            if !is_due {
                batch.end = first_new;
            }
            next = batch.end;
            if !is_unread && state.offer(acquisition, batch) {
                (self.limits.bytes, self.limits.min_one_batch) = (self.limits.bytes.saturating_sub(length), false);
                match self.pieces[first_piece..].last_mut() {
                    Some(last) if last.position + u64::from(last.length) == position => last.length += length,
                    Some(_) | None => self.pieces.push(FileRange { position, length, ..piece.clone() }),
                }
            }
            let goes_on = is_due && state.next_available(acquisition, next) == Some(next);
            if goes_on { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        Ok(next)
    }
}

/// Must see the batches in order: a producer's marker ends its aborted transaction.
pub(super) fn is_aborted(aborted: &mut Vec<(ProducerId, Offset)>, header: &Header) -> bool {
    let has_begun =
        |(producer, first): &(ProducerId, Offset)| *producer == header.producer_id && *first <= header.last_offset();
    if header.attributes.is_control() {
        aborted.retain(|transaction| !has_begun(transaction));
        return false;
    }
    header.attributes.is_transactional() && aborted.iter().any(has_begun)
}

/// Records in flight have had their delay, possibly on an earlier leader.
fn is_delayed(state: &SharePartition, delay: &Delay, now: Instant, offset: Offset) -> bool {
    offset >= state.in_flight_end() && delay.holds(now, offset)
}

fn isolation(state: &SharePartition) -> Isolation {
    if state.config().read_committed { Isolation::Committed } else { Isolation::HighWatermark }
}

fn readable_end(state: &SharePartition, replica: &Replica) -> Offset {
    if state.config().read_committed { replica.last_stable_offset() } else { replica.high_watermark() }
}
