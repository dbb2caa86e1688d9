//! Checks that the objects of a manifest are intact. Every function blocks.

use crate::manifest::read_segments;
use crate::{Bucket, Error, ErrorKind, Extent, Index, Parallel, PartitionKeys, Result, trailer};
use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use types::Offset;

/// How much of a segment is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Depth {
    /// Finds missing, empty, truncated and archived objects.
    Listing,
    Indexes,
    Records,
}

/// A segment or page with a missing or corrupt object.
#[derive(Clone, Debug)]
pub(crate) struct Finding {
    pub extent: Extent,
    /// Names the object.
    pub reason: String,
}

/// The size of each listed object, by key.
pub(crate) type Sizes = BTreeMap<String, u64>;

/// The objects of one partition.
#[derive(Clone, Copy)]
pub struct Objects<'a> {
    pub bucket: &'a dyn Bucket,
    pub keys: &'a PartitionKeys,
    pub parallel: Parallel,
}

/// Separates a missing or corrupt object, the inner error, from a request that has failed.
pub(crate) fn or_damage<T>(result: Result<T>) -> Result<Result<T, String>> {
    match result {
        Err(Error { kind: ErrorKind::NotFound | ErrorKind::Corrupt, message }) => Ok(Err(message)),
        other => other.map(Ok),
    }
}

impl<'a> Objects<'a> {
    pub(crate) fn serial(bucket: &'a dyn Bucket, keys: &'a PartitionKeys) -> Objects<'a> {
        Objects { bucket, keys, parallel: Parallel::SERIAL }
    }

    /// The damage among the extents that overlap `offsets`.
    pub(crate) fn audit(self, extents: &[Extent], offsets: &Range<Offset>, depth: Depth) -> Result<Vec<Finding>> {
        let (segments, mut findings) = self.segments(extents, offsets)?;
        let mut sizes = Sizes::new();
        if let Some((first, last)) = segments.first().zip(segments.last()).filter(|_| depth < Depth::Records) {
            let (from, to) = (self.keys.at(first.base), self.keys.at(last.end));
            self.bucket.list_range(&self.keys.segments(), &*from..&*to, &mut |key, size| {
                sizes.insert(key.to_owned(), size);
            })?;
        }
        findings.extend(self.check(&segments, &sizes, depth)?);
        Ok(findings)
    }

    /// The segments that overlap `offsets`, and the pages that cannot be read.
    pub(crate) fn segments(self, extents: &[Extent], offsets: &Range<Offset>) -> Result<(Vec<Extent>, Vec<Finding>)> {
        let overlaps = |extent: &Extent| extent.end > offsets.start && extent.base < offsets.end;
        let (mut segments, mut findings) = (Vec::new(), Vec::new());
        for extent in extents.iter().copied().filter(overlaps) {
            match or_damage(read_segments(self.bucket, self.keys, &extent))? {
                Ok(listed) => segments.extend(listed.into_iter().filter(overlaps)),
                Err(reason) => findings.push(Finding { extent, reason }),
            }
        }
        Ok((segments, findings))
    }

    pub(crate) fn sizes(self) -> Result<Sizes> {
        let mut sizes = Sizes::new();
        self.bucket.list(&self.keys.segments(), &mut |key, size| {
            sizes.insert(key.to_owned(), size);
            ControlFlow::Continue(())
        })?;
        Ok(sizes)
    }

    /// `Depth::Records` needs no `sizes`.
    pub(crate) fn check(self, segments: &[Extent], sizes: &Sizes, depth: Depth) -> Result<Vec<Finding>> {
        let reads = depth > Depth::Listing || sizes.keys().any(|key| self.bucket.may_be_archived(key));
        let parallel = if reads { self.parallel } else { Parallel::SERIAL };
        let finding = |segment: &Extent| {
            let checked = or_damage(self.check_segment(segment, sizes, depth))?;
            Ok(checked.err().map(|reason| Finding { extent: *segment, reason }))
        };
        let mut findings = Vec::new();
        // An outage ends the check after one window.
        for window in segments.chunks(crate::parallel::WINDOW) {
            for checked in parallel.map(window, finding) {
                findings.extend(checked?);
            }
        }
        Ok(findings)
    }

    pub(crate) fn check_segment(self, segment: &Extent, sizes: &Sizes, depth: Depth) -> Result<()> {
        let Objects { bucket, keys, .. } = self;
        if depth == Depth::Records {
            return Index::read(bucket, keys, segment)?.verify_parts(bucket, keys, segment);
        }
        let parts = (0..segment.parts).map(|part| keys.part(segment, part));
        let stored: u64 = parts.clone().filter_map(|key| sizes.get(&key)).sum();
        let needs_index = stored == segment.bytes || !trailer::is_possible(segment);
        for key in parts.chain(needs_index.then(|| keys.document(segment))) {
            match sizes.get(&key) {
                None => {
                    let message = format!("{} does not exist", bucket.describe(&key));
                    return Err(Error { kind: ErrorKind::NotFound, message });
                }
                Some(0) => return Err(Error::corrupt(bucket, &key, "it is empty")),
                Some(_) if bucket.may_be_archived(&key) => bucket.get_range(&key, 0..1, &mut |_| Ok(()))?,
                Some(_) => {}
            }
        }
        if stored != segment.bytes && !trailer::fits(segment, stored) {
            // Only the index shows which part is wrong.
            return self.check_segment(segment, sizes, Depth::Records);
        }
        if depth == Depth::Indexes { Index::read(bucket, keys, segment).map(drop) } else { Ok(()) }
    }
}
