//! Follower appends. Batches keep their bytes, offsets and epochs, so that the log is identical to the leader's.

use crate::discard::{Reason, Span};
use crate::error::Error;
use crate::log::{Incoming, Log};
use crate::producers::read_marker;
use crate::state::arrivals::Arrival;
use crate::write::append::RELATIVE_MAX;
use record::{Batches, Header, Invalid};
use std::ops::Range;
use types::{ErrorCode, LeaderEpoch, Now, Offset, Timestamp};

/// One batch within the fetched bytes.
struct Piece {
    header: Header,
    range: Range<usize>,
}

impl Log {
    /// Appends complete batches unchanged, with one write per segment, and returns the number of bytes appended. A
    /// partial batch at the end is ignored. Offsets may have gaps, which compaction leaves, but must not decrease.
    /// `arrivals` are the steps that the source of the batches has for them.
    pub fn append_as_is(&mut self, now: Now, records: &[u8], arrivals: &[Arrival]) -> Result<usize, Error> {
        let pieces = self.pieces(records)?;
        self.append_pieces(now, &pieces, records, arrivals)
    }

    /// As `append_as_is`, for a response of the leader in `leader_epoch`, whose disk may have damaged the fields that no checksum
    /// covers. A last batch after a gap or with a new epoch is left for the next fetch: only a later batch or the leader
    /// (`check_first_batch`) can confirm those fields. `arrivals` are the leader's arrival times for the batches.
    pub fn append_fetched(
        &mut self,
        now: Now,
        records: &[u8],
        leader_epoch: LeaderEpoch,
        arrivals: &[Arrival],
    ) -> Result<usize, Error> {
        let pieces = self.fetched_pieces(records, leader_epoch)?;
        self.append_pieces(now, &pieces, records, arrivals)
    }

    /// As [`Log::prepare_append`], before `append_fetched`.
    pub fn prepare_fetched(&mut self, records: &[u8], leader_epoch: LeaderEpoch) -> bool {
        let mut headers = Batches::new(records).map_while(Result::ok);
        if self.is_history_ready(leader_epoch) || headers.all(|(header, _)| self.is_history_ready(header.leader_epoch))
        {
            return true;
        }
        // The append rejects invalid batches, which must not shape the history.
        let pieces = self.fetched_pieces(records, leader_epoch).unwrap_or_default();
        self.needed_to_copy(pieces.iter().map(|piece| &piece.header)).is_none_or(|needed| self.prepare_history(needed))
    }

    fn fetched_pieces(&self, records: &[u8], leader_epoch: LeaderEpoch) -> Result<Vec<Piece>, Error> {
        let mut pieces = self.pieces(records)?;
        if let Some(Piece { header, .. }) = pieces.last().filter(|last| last.header.leader_epoch > leader_epoch) {
            let why = format!("its leader epoch {} is higher than the current one", header.leader_epoch);
            return Err(corrupt(&why, header.base_offset));
        }
        if let [.., Piece { header: before, .. }, Piece { header: last, .. }] = &pieces[..]
            && (last.base_offset, last.leader_epoch) != (before.next_offset(), before.leader_epoch)
        {
            pieces.pop();
        }
        Ok(pieces)
    }

    fn append_pieces(
        &mut self,
        now: Now,
        pieces: &[Piece],
        records: &[u8],
        arrivals: &[Arrival],
    ) -> Result<usize, Error> {
        let start = self.start;
        let (Some(first), Some(last)) = (pieces.first(), pieces.last()) else { return Ok(0) };
        let bytes = last.range.end;
        let begins_before = first.header.base_offset < self.end;
        if begins_before {
            // The leader's log start offset is within a batch, which it sends whole. That batch starts this log.
            self.discard(now, Span::All { restart_at: first.header.base_offset }, Reason::LeaderStart)?;
        }
        self.create_directory()?;
        self.delay_first_expiry(now.at);
        let needed = self.needed_to_copy(pieces.iter().map(|piece| &piece.header));
        let has_new_history = needed.map(|needed| self.secure_history(needed)).transpose()?.is_some();
        let mut rest = pieces;
        while !rest.is_empty() {
            let (group, after) = rest.split_at(self.fitting(rest));
            if let Err(error) = self.append_group(now, group, records, arrivals) {
                if has_new_history {
                    self.outdate_history();
                }
                return Err(error);
            }
            rest = after;
        }
        if begins_before {
            self.start = start;
            self.high_watermark = start;
            // The synced offset has moved back from the log start offset to the batch's base offset.
            let job = self.start_sync();
            self.sync_done(job.run())?;
        }
        Ok(bytes)
    }

    /// The complete batches at the start of `records`, validated.
    fn pieces(&self, records: &[u8]) -> Result<Vec<Piece>, Error> {
        let empty = self.start == self.end;
        let mut next = self.end;
        let mut epoch = self.latest_epoch().unwrap_or(LeaderEpoch::NONE);
        let mut pieces: Vec<Piece> = Vec::new();
        let mut batches = Batches::new(records);
        loop {
            let from = batches.position();
            let (header, batch) = match batches.next() {
                Some(Ok(found)) => found,
                None | Some(Err(Invalid::Truncated { .. })) => return Ok(pieces),
                Some(Err(why)) => return Err(corrupt(&format!("invalid header: {why}"), next)),
            };
            if !record::crc_matches(batch) {
                return Err(corrupt("checksum mismatch", header.base_offset));
            }
            let spans_start = empty && pieces.is_empty() && header.next_offset() > next;
            if header.base_offset < next && !spans_start {
                return Err(corrupt(&format!("it is below the log end offset {next}"), header.base_offset));
            }
            if header.leader_epoch < epoch {
                let why = format!("its leader epoch {} is lower than the preceding epoch {epoch}", header.leader_epoch);
                return Err(corrupt(&why, header.base_offset));
            }
            // The checksum does not cover the base offset, and only compaction explains a jump this far.
            if header.next_offset().minus(next) > RELATIVE_MAX && !self.config.cleanup.compact {
                return Err(corrupt(&format!("it is too far beyond the log end offset {next}"), header.base_offset));
            }
            next = header.next_offset();
            epoch = header.leader_epoch;
            pieces.push(Piece { header, range: from..batches.position() });
        }
    }

    /// How many of the batches fit into one segment; at least one.
    fn fitting(&self, pieces: &[Piece]) -> usize {
        let active = self.active_ref();
        let (segment_bytes, used) = (self.config.segment_bytes as usize, active.bytes as usize);
        let stays = used > 0 && used + pieces[0].range.len() <= segment_bytes;
        let (free_bytes, base) = if stays { (segment_bytes - used, active.base) } else { (segment_bytes, self.end) };
        let from = pieces[0].range.start;
        let fits = |piece: &&Piece| {
            piece.range.end - from <= free_bytes && piece.header.next_offset().minus(base) <= RELATIVE_MAX
        };
        // Each batch can add an index entry.
        pieces.iter().take(self.free_index_entries() as usize).take_while(fits).count().max(1)
    }

    fn append_group(&mut self, now: Now, group: &[Piece], records: &[u8], arrivals: &[Arrival]) -> Result<(), Error> {
        let (first, last) = (&group[0], &group[group.len() - 1]);
        let bytes = &records[first.range.start..last.range.end];
        let incoming = Incoming {
            newest: group.iter().map(|piece| piece.header.max_timestamp).max().unwrap_or(Timestamp::NONE),
            bytes: u32::try_from(bytes.len()).map_err(|_| corrupt("it is too large", first.header.base_offset))?,
            next: last.header.next_offset(),
        };
        self.note_copied(now.wall, arrivals, incoming);
        let end = self.end;
        let (mut epochs_changed, mut after) = (self.durability.are_epochs_stale(), end);
        for Piece { header, .. } in group {
            epochs_changed |= self.epochs.observe(header.leader_epoch, after, header.base_offset);
            after = header.next_offset();
        }
        // Write the epochs before the records, as a leader does. Recovery drops an epoch without records.
        let stored = if epochs_changed { self.write_epochs() } else { Ok(()) };
        let stored =
            stored.and_then(|()| match incoming.next.minus(end) > RELATIVE_MAX && first.header.base_offset > end {
                true => self.roll_across_gap(now.wall, first.header.base_offset),
                false => Ok(()),
            });
        if let Err(error) = stored.and_then(|()| self.write(now, &[bytes], incoming)) {
            self.drop_epochs_from(end);
            return Err(error);
        }
        for piece in group {
            let header = &piece.header;
            let is_marker = header.attributes.is_control() && header.has_producer();
            let marker = if is_marker { read_marker(&records[piece.range.clone()]) } else { None };
            if let Err(error) = self.note(header, marker, now.wall) {
                return Err(self.roll_back_append(now, end, error));
            }
        }
        Ok(())
    }
}

/// The bytes differ from the leader's. Fetching them again may succeed.
fn corrupt(why: &str, at: Offset) -> Error {
    let message = format!("rejected the fetched batch at offset {at}: {why}");
    Error::refused(ErrorCode::CORRUPT_MESSAGE, message)
}
