//! Reads intact batches for another replica's repair, straight from the files, so that a damaged replica can serve them too.

use crate::disk::dyn_disk::DynDisk;
use crate::disk::{Disk, DiskFile, DiskResult, ErrorKind, Open};
use crate::epochs::{Epochs, KnownEpochs};
use crate::error::Error;
use crate::log::Identity;
use crate::repair::neighbors::{BATCHES_MAX, Neighbors};
use crate::segment::fingerprints::Anchor;
use crate::segment::index::{Entry, Index, OffsetEntry};
use crate::segment::index_check;
use crate::segment::list::SegmentList;
use crate::segment::walk::{Part, Place, Walk, reach};
use crate::{checkpoint, names};
use bytes::Bytes;
use record::Header;
use std::ops::{ControlFlow, Range};
use types::Offset;

/// A response ends at the first batch boundary after this many bytes.
const RESPONSE_BYTES: usize = 4 << 20;

/// What a damaged replica requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wanted {
    pub offsets: Range<Offset>,
    /// The base offset of a batch that it has.
    pub anchor: Offset,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Salvaged {
    /// This replica has no earlier records.
    pub start_offset: Offset,
    /// The first intact batches among the wanted offsets.
    pub records: Bytes,
    /// `records` has all of the wanted ones, so that only compaction explains a gap.
    pub is_whole: bool,
    pub anchor: Option<Anchor>,
    pub neighbors: Neighbors,
}

pub struct Salvage {
    pub disk: DynDisk,
    pub identity: Identity,
    pub start_offset: Offset,
    /// `start_offset` is from a checkpoint, and retention may have followed. Otherwise a missing first segment is damage.
    pub is_start_outdated: bool,
    /// This replica may have lost some of the wanted records without leaving damaged bytes.
    pub may_lack_records: bool,
    pub epochs: KnownEpochs,
    pub fingerprints: SegmentList,
    pub wanted: Wanted,
}

impl Salvage {
    pub fn run(self) -> Result<Salvaged, Error> {
        let list = self.list()?;
        let bases = |of: &str| -> Vec<Offset> {
            list.iter()
                .filter_map(|name| names::parse(name))
                .filter(|(_, suffix)| *suffix == of)
                .map(|it| it.0)
                .collect()
        };
        let segments = bases(names::LOG);
        let first = segments.first().filter(|_| self.is_start_outdated && bases(names::REMOTE).is_empty());
        let start_offset = first.map_or(self.start_offset, |first| self.start_offset.max(*first));
        let Range { start, end } = self.wanted.offsets;
        let anchor = self.anchor(&segments)?;
        let neighbors = if start < end { self.neighbors(&segments)? } else { Neighbors::default() };
        let (mut records, mut reached) = (Vec::new(), start);
        let begins_whole = self.visit(&segments, start, &mut |header, batch| {
            reached = header.base_offset;
            if header.base_offset >= end || records.len() >= RESPONSE_BYTES {
                return ControlFlow::Break(());
            }
            reached = header.next_offset();
            records.extend_from_slice(batch);
            ControlFlow::Continue(())
        })?;
        let is_whole = begins_whole && reached >= end && !self.may_lack_records;
        // A truncation may have replaced the history in between.
        if self.anchor(&segments)? != anchor {
            return Ok(Salvaged { start_offset, ..Salvaged::default() });
        }
        Ok(Salvaged { start_offset, records: records.into(), is_whole, anchor, neighbors })
    }

    /// Empty if the directory is missing or belongs to another topic.
    fn list(&self) -> Result<Vec<String>, Error> {
        let path = format!("{}/{}", self.identity.folder, names::PARTITION_METADATA);
        let topic = existing(self.disk.read_small(&path, 4096))?;
        if topic
            .and_then(|bytes| checkpoint::intact_topic_id(&bytes, self.identity.topic))
            .is_some_and(|id| id != self.identity.topic)
        {
            return Ok(Vec::new());
        }
        Ok(existing(self.disk.list(&self.identity.folder))?.unwrap_or_default())
    }

    fn anchor(&self, segments: &[Offset]) -> Result<Option<Anchor>, Error> {
        let mut anchor = None;
        self.visit(segments, self.wanted.anchor, &mut |header, _| {
            anchor = (header.base_offset == self.wanted.anchor).then(|| Anchor::of(header));
            ControlFlow::Break(())
        })?;
        Ok(anchor)
    }

    fn neighbors(&self, segments: &[Offset]) -> Result<Neighbors, Error> {
        let (mut headers, start) = (Vec::new(), self.wanted.offsets.start);
        // A marker has one offset.
        let first = start.plus(-i64::try_from(BATCHES_MAX).expect("it is small"));
        for (from, until) in [(first, start), (self.wanted.anchor, self.wanted.anchor)] {
            let limit = headers.len() + BATCHES_MAX;
            self.visit(segments, from, &mut |header, _| {
                headers.push(*header);
                let is_last = header.next_offset() >= until && !header.attributes.is_control();
                if is_last || headers.len() == limit { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            })?;
        }
        Ok(Neighbors::among(&headers, &self.wanted))
    }

    /// Visits the first run of intact batches that end after `from`. Returns false if damage before it may have held that offset.
    fn visit(
        &self,
        segments: &[Offset],
        from: Offset,
        visit: &mut dyn FnMut(&Header, &[u8]) -> ControlFlow<()>,
    ) -> Result<bool, Error> {
        let (epochs, mut has_begun, mut begins_whole) = (Epochs::default(), false, true);
        for (at, base) in
            segments.iter().enumerate().skip(segments.partition_point(|base| *base <= from).saturating_sub(1))
        {
            let path = names::path(&self.identity.folder, *base, names::LOG);
            let Some(file) = existing(self.disk.open(&path, Open::Read))? else { break };
            let length = u32::try_from(file.length()?).unwrap_or(u32::MAX);
            let limit = segments.get(at + 1).copied().unwrap_or(reach(*base));
            let mut walk = Walk::new(&file, length, limit, &epochs, Place::start_of(*base));
            if self.fingerprints.contradicts(&walk.head(*base)) {
                if has_begun {
                    break;
                }
                begins_whole = false;
                continue;
            }
            let hint = self.indexed_position(*base, from)?.filter(|position| *position < length);
            let indexed = hint.and_then(|position| walk.batch_at(position).ok());
            if let Some(found) = indexed.filter(|found| (*base..=from).contains(&found.header.base_offset)) {
                walk.place.position = found.position;
            }
            while let Some(part) = walk.next_known(&self.epochs) {
                match part {
                    Part::Intact(found) => {
                        begins_whole |= found.header.base_offset <= from;
                        has_begun = found.header.next_offset() > from;
                        if has_begun && visit(&found.header, walk.bytes_of(&found)).is_break() {
                            return Ok(begins_whole);
                        }
                    }
                    Part::Damaged { .. } if has_begun => return Ok(begins_whole),
                    Part::Damaged { .. } => begins_whole = false,
                }
            }
        }
        Ok(begins_whole)
    }

    /// Only a hint, because the index may be damaged.
    fn indexed_position(&self, base: Offset, offset: Offset) -> Result<Option<u32>, Error> {
        let path = names::path(&self.identity.folder, base, names::INDEX);
        let Some(file) = existing(self.disk.open(&path, Open::Read))? else { return Ok(None) };
        let entries = index_check::unpadded_entries(&file, OffsetEntry::BYTES)?;
        let last = Index::<OffsetEntry>::in_file(entries, None).get(Some(&file), entries.saturating_sub(1))?;
        let is_below = |entry: &OffsetEntry| base.plus(i64::from(entry.relative)) < offset;
        Ok(Index::in_file(entries, last).count_while(Some(&file), is_below)?.1.map(|entry| entry.position))
    }
}

fn existing<T>(result: DiskResult<T>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if error.kind == ErrorKind::NotFound => Ok(None),
        result => Ok(Some(result?)),
    }
}
