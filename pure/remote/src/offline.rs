//! Reads and extends a partition's objects without a broker, for a restore. Every function blocks.

use crate::manifest::read_segments;
use crate::view::Listing;
use crate::{Bucket, Error, ErrorKind, Extent, Index, Manifest, ObjectId, PartitionKeys, Result, Term, View};
use bytes::Bytes;
use log::{AbortedRange, Config, Identity, Log, MemoryDisk, Range, Reason, Span};
use record::{Batches, Header};
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use types::{LeaderEpoch, Now, Offset, TopicId};

/// Offsets that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    pub offsets: std::ops::Range<Offset>,
    /// Names the object.
    pub reason: String,
}

/// Finds the missing and truncated objects of a manifest from a listing, without downloading records.
pub fn audit(bucket: &dyn Bucket, keys: &PartitionKeys, manifest: &Manifest) -> Result<Vec<Damage>> {
    let (mut sizes, mut damage) = (BTreeMap::new(), Vec::new());
    bucket.list(&keys.segments(), &mut |key, size| {
        sizes.insert(key.to_owned(), size);
        ControlFlow::Continue(())
    })?;
    let mut report =
        |extent: &Extent, reason| damage.push(Damage { offsets: extent.base.max(manifest.start)..extent.end, reason });
    for extent in &manifest.extents {
        let segments = match read_segments(bucket, keys, extent) {
            Err(Error { kind: ErrorKind::NotFound | ErrorKind::Corrupt, message }) => {
                report(extent, message);
                continue;
            }
            read => read?,
        };
        for segment in segments.iter().filter(|segment| segment.end > manifest.start) {
            let stored: u64 = (0..segment.parts).filter_map(|part| sizes.get(&keys.part(segment, part))).sum();
            if let Some(key) = keys.all(segment).iter().find(|key| !sizes.contains_key(*key)) {
                report(segment, format!("{} does not exist", bucket.describe(key)));
            } else if stored != segment.bytes {
                let index = bucket.describe(&keys.document(segment));
                report(
                    segment,
                    format!("the data objects of {index} have {stored} bytes instead of {}", segment.bytes),
                );
            }
        }
    }
    Ok(damage)
}

/// Visits the batches that a `read_committed` consumer would see, in order.
pub fn read_committed(
    bucket: &dyn Bucket,
    keys: &PartitionKeys,
    manifest: &Manifest,
    visit: &mut dyn FnMut(&Header, &[u8]),
) -> Result<()> {
    for extent in &manifest.extents {
        for segment in read_segments(bucket, keys, extent)?.iter().filter(|segment| segment.end > manifest.start) {
            let index = Index::read(bucket, keys, segment)?;
            for chunk in &index.chunks {
                let mut batches = Vec::new();
                chunk.read(bucket, &keys.part(segment, chunk.part), &mut |piece| {
                    batches.extend_from_slice(piece);
                    Ok(())
                })?;
                for (header, batch) in Batches::new(&batches).map_while(std::result::Result::ok) {
                    let aborts = |range: &AbortedRange| {
                        range.producer_id == header.producer_id
                            && range.overlaps(header.base_offset, header.next_offset())
                    };
                    let is_aborted = header.attributes.is_transactional() && index.aborted.iter().any(aborts);
                    if !is_aborted && !header.attributes.is_control() && header.next_offset() > manifest.start {
                        visit(&header, batch);
                    }
                }
            }
        }
    }
    Ok(())
}

/// Claims a partition for `term`, so that no earlier leader can change it, and returns its final state.
pub fn claim(bucket: &dyn Bucket, keys: &PartitionKeys, term: Term) -> Result<View> {
    bucket.put(&keys.claim(term), Bytes::new())?;
    View::read(bucket, keys)
}

/// Appends one batch without a producer to a partition that was claimed for `term`, and commits it.
pub fn append(
    bucket: &dyn Bucket,
    keys: &PartitionKeys,
    (term, manifest): (Term, &Manifest),
    batch: Bytes,
    now: Now,
) -> Result<()> {
    let previous =
        manifest.extents.last().map(|segment| Index::read(bucket, keys, segment)).transpose()?.unwrap_or_default();
    let base = manifest.next_offset();
    let mut index = index_of(batch.clone(), (base, term.leader_epoch), &previous, now).map_err(Error::local)?;
    // Transactions that were open at the previous end still are.
    index.0.aborted = previous.aborted.iter().filter(|range| range.last_offset >= base).copied().collect();
    index.0.aborted.iter_mut().for_each(|range| range.last_offset = Offset(i64::MAX));
    let (index, placed) = index;
    let segment = index.extent(ObjectId { term, number: 1 }, base, now.wall);
    let mut manifest = manifest.clone();
    manifest.push(segment, &[(term.leader_epoch, base)]);
    bucket.put(&keys.part(&segment, 0), placed)?;
    bucket.put(&keys.document(&segment), index.encode())?;
    bucket.put(&keys.manifest(ObjectId { term, number: 2 }), manifest.encode())?;
    match Listing::read(bucket, keys)?.newest_term() == Some(term) {
        true => Ok(()),
        false => {
            Err(Error::local(format_args!("a running cluster has claimed {}", bucket.describe(&keys.manifests()))))
        }
    }
}

/// Gives the batch its offset and epoch by appending it to a log in memory. Returns its index and its final bytes.
fn index_of(
    batch: Bytes,
    (base, epoch): (Offset, LeaderEpoch),
    previous: &Index,
    now: Now,
) -> std::result::Result<(Index, Bytes), String> {
    let identity = Identity { folder: "restore-0".into(), topic: TopicId::ZERO };
    let mut log = Log::create(MemoryDisk::new(0), identity, Arc::new(Config::default()), now);
    let rules = record::Rules { now: now.wall, ..Default::default() };
    let mut batches = record::validate(batch, &rules).map_err(|rejected| rejected.message)?;
    let export = |log: &mut Log<MemoryDisk>, batches: &mut [record::Batch]| {
        log.discard(now, Span::All { restart_at: base }, Reason::Uploaded)?;
        log.append(now, batches, epoch, log::Origin::Coordinator)?;
        let range = Range { from: base, upper: log.end_offset(), max_bytes: u32::MAX, min_one_batch: true };
        log.export(now.wall, &range)?.expect("a batch was appended").run(&previous.producers, u32::MAX)
    };
    let exported = export(&mut log, &mut batches).map_err(|error| error.to_string())?;
    let placed = batches.iter().flat_map(|batch| [&batch.head[..], &batch.body[..]]).collect::<Vec<_>>().concat();
    Ok((Index::of(&exported, usize::MAX), placed.into()))
}
