//! Rebuilds the producer state and the transaction indexes from a snapshot and the batches after it.

use crate::disk::dyn_disk::DynFile;
use crate::disk::{Disk, Open, if_exists};
use crate::error::Error;
use crate::log::{Log, Report, snapshot_files};
use crate::names;
use crate::producers::{BATCHES_KEPT, Producers, read_marker};
use crate::recovery::audit::loss;
use crate::segment::batches::read_batch;
use crate::segment::scan::Found;
use crate::segment::txn_index::{self, Aborted};
use crate::segment::{PartitionDir, Segment, log_path};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use types::{Offset, ProducerId};

/// A replay remembers the last batches of this many producers before it verifies them.
const UNVERIFIED_PRODUCERS_MAX: usize = 4096;

impl Log {
    /// The newest valid producer snapshot at or below `below`, and its offset. Without one, it derives that of
    /// the first segment.
    pub(crate) fn newest_snapshot(&self, below: Offset) -> Result<(Producers, Offset), Error> {
        let (dir, first) = (Self::partition_dir(&self.disk, &self.identity), self.segments[0].base);
        let names = if_exists(self.disk.list(dir.path))?.unwrap_or_default();
        let files = names.iter().filter_map(|name| names::parse(name));
        let snapshots =
            Vec::from_iter(files.filter(|(_, suffix)| *suffix == names::SNAPSHOT).map(|(offset, _)| offset));
        for offset in snapshots.iter().rev().filter(|offset| (first..=below).contains(offset)) {
            if let Some(producers) = snapshot_files::read(dir.disk, dir.path, *offset)? {
                return Ok((producers, *offset));
            }
        }
        Ok((snapshot_files::derive_first(dir, first, &snapshots, &self.producers)?, first))
    }

    /// Replays the batches from `from` on into the producer state and the transaction indexes. Without `verifies`, only
    /// a damaged marker is an error, and other damage keeps it from replacing lost snapshots.
    pub(crate) fn replay(&mut self, from: Offset, verifies: bool, report: &mut Report) -> Result<(), Error> {
        self.forget_compacted_transactions(from)?;
        // They are written at the end. After a failure, the segment list must still confirm the old ones.
        let (mut indexes, mut is_intact) = (Vec::new(), true);
        for at in self.segment_of(from)..self.segments.len() {
            if is_intact && self.segments[at].base > from {
                self.replace_lost_snapshot(at);
            }
            let dir = PartitionDir { disk: &self.disk, path: &self.identity.folder };
            let segment = &mut self.segments[at];
            let base = segment.base;
            let position = match segment.find(dir, from)? {
                Some(first) => first.position,
                None if segment.damage.is_some() => {
                    check_no_marker_lost(dir, segment, from..self.end, &self.producers)?;
                    continue;
                }
                // The transaction index may still list markers that were truncated.
                None if segment.has_aborted => segment.bytes,
                None => continue,
            };
            let file = segment.open(dir, Open::Read)?.clone();
            let (before, torn) =
                if segment.has_aborted { txn_index::read_all(dir, base)? } else { (Vec::new(), false) };
            let mut aborted: Vec<Aborted> = before.clone();
            aborted.retain(|entry| entry.last_offset < from);
            let (mut scan, mut after) = (segment.scan(&file, position), from);
            report.scanned_bytes += u64::from(segment.bytes - position);
            let mut newest: BTreeMap<ProducerId, VecDeque<Found>> = BTreeMap::new();
            // A damaged sequence would make a new batch pass for a retry.
            let mut verify = |newest: &BTreeMap<ProducerId, VecDeque<Found>>| {
                let verified =
                    newest.values().flatten().try_for_each(|it| read_verified(dir, base, &file, it).map(drop));
                is_intact &= verified.is_ok();
                if verifies { verified } else { Ok(()) }
            };
            while let Some(found) = scan.next().map_err(|stop| stop.into_error(|| log_path(dir, base)))? {
                let header = &found.header;
                check_no_marker_lost(dir, segment, after..header.base_offset, &self.producers)?;
                after = header.next_offset();
                if header.base_offset < from || header.producer_id == ProducerId::NONE {
                    continue;
                }
                if !header.attributes.is_control() {
                    // Without a sequence, it may be a marker that has lost its control bit.
                    if verifies && (!header.has_producer() || header.base_sequence.0 < 0) {
                        read_verified(dir, base, &file, &found)?;
                    }
                    if header.has_producer() {
                        self.producers.note(header);
                        if newest.len() >= UNVERIFIED_PRODUCERS_MAX {
                            verify(&std::mem::take(&mut newest))?;
                        }
                        let kept = newest.entry(header.producer_id).or_default();
                        kept.push_front(found);
                        kept.truncate(BATCHES_KEPT);
                    }
                } else if let Some(marker) = read_marker(&read_verified(dir, base, &file, &found)?)
                    && header.has_producer()
                    && let Some(completed) = self.producers.note_marker(header, marker)
                {
                    aborted.extend(completed.aborted(&self.producers));
                }
            }
            check_no_marker_lost(dir, segment, after..self.end, &self.producers)?;
            verify(&newest)?;
            (segment.has_aborted, segment.aborted_digest) = (!aborted.is_empty(), txn_index::digest(&aborted));
            indexes.extend((torn || aborted != before).then_some((at, aborted)));
            if at + 1 < self.segments.len() {
                self.segments[at].file = None;
            }
        }
        for (at, aborted) in indexes {
            txn_index::write(Self::partition_dir(&self.disk, &self.identity), self.segments[at].base, &aborted)?;
            self.segments[at].sealed_synced = false;
            self.durability.sealed_changed();
        }
        Ok(())
    }

    /// A transaction that is open in the snapshot at `from` may have been compacted away since, together with its marker.
    fn forget_compacted_transactions(&mut self, from: Offset) -> Result<(), Error> {
        let base = self.segments[0].base;
        // Compaction removes a first segment that has become empty.
        let is_complete = self.config.cleanup.compact && !self.has_remote_records();
        let local = if is_complete { Offset::ZERO } else { base }..from;
        let open = self.producers.open().map(|(start, id)| (id, start));
        for (id, start) in Vec::from_iter(open.filter(|(_, start)| local.contains(start))) {
            if !self.has_batch_of(id, start..from)? {
                self.producers.forget_transaction(id);
            }
        }
        Ok(())
    }

    /// `offsets` begins where the producer has written a batch.
    fn has_batch_of(&mut self, producer: ProducerId, offsets: Range<Offset>) -> Result<bool, Error> {
        if self.check_readable(offsets.start..self.end).is_err() {
            return Ok(true);
        }
        let Some((first, found)) = self.seek_in_order(offsets.start.max(self.segments[0].base))? else {
            return Ok(false);
        };
        if found.header.base_offset <= offsets.start {
            return Ok(true);
        }
        let dir = PartitionDir { disk: &self.disk, path: &self.identity.folder };
        for (at, segment) in self.segments.iter().enumerate().skip(first).filter(|(_, it)| it.bytes > 0) {
            let file = dir.open(segment.base, names::LOG, Open::Read)?;
            let mut scan = segment.scan(&file, if at == first { found.position } else { 0 });
            while let Some(found) = scan.next().map_err(|stop| stop.into_error(|| log_path(dir, segment.base)))? {
                if found.header.base_offset >= offsets.end || found.header.producer_id == producer {
                    return Ok(found.header.base_offset < offsets.end);
                }
            }
        }
        Ok(false)
    }
}

/// A damaged transaction marker, for example, could turn an abort into a commit.
fn read_verified(dir: PartitionDir<'_>, base: Offset, file: &DynFile, found: &Found) -> Result<Vec<u8>, Error> {
    let batch = read_batch(file, found.position, &found.header)?;
    if record::crc_matches(&batch) {
        return Ok(batch);
    }
    let what = if found.header.attributes.is_control() { "a transaction marker" } else { "a producer's batch" };
    let why = format!("the checksum of {what} does not match");
    Err(dir.corrupt(base, found.position, why))
}

/// A replay cannot pass damaged records within `offsets` while a transaction is open, because its marker may be among them.
fn check_no_marker_lost(
    dir: PartitionDir<'_>,
    segment: &Segment,
    offsets: Range<Offset>,
    producers: &Producers,
) -> Result<(), Error> {
    let passed = segment.damaged().iter().find(|it| offsets.start < it.offsets.end && it.offsets.start < offsets.end);
    match passed.and_then(|range| Some((range, producers.first_open()?))) {
        Some((range, first)) => {
            let what =
                format!("the damaged records may include the marker of the transaction that began at offset {first}");
            Err(loss(dir, segment.base, range.bytes.start, &what))
        }
        None => Ok(()),
    }
}
