//! Reads, checks and rewrites a partition's objects without its log: for a restore, to undo a deletion, and for a failback.
//! Every function blocks.

mod builder;
mod copy;
mod cut;
mod inspection;
mod outcomes;
mod plan;
mod recovery;
mod retained;
mod rewrite;
mod rollback;
mod segments;
mod undelete;

pub use crate::audit::{Depth, Objects};
pub use copy::{Copied, CopySource, copy};
pub(crate) use cut::{Cut, cut};
pub use inspection::Inspection;
pub use plan::{Plan, Target};
pub use retained::Retained;
pub use rollback::Point;
pub use undelete::{Piece, Purge, STAGED, WithRemoved, plan_purge};

use crate::view::Listing;
use crate::{Bucket, Error, ErrorKind, Index, Manifest, ObjectId, PartitionKeys, Result, Term, View};
use builder::Builder;
use bytes::Bytes;
use record::Header;
use types::{Now, Offset};

/// Offsets that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    pub offsets: std::ops::Range<Offset>,
    /// Names the object.
    pub reason: String,
}

/// Finds the missing and truncated objects of a manifest from a listing.
pub fn audit(bucket: &dyn Bucket, keys: &PartitionKeys, manifest: &Manifest) -> Result<Vec<Damage>> {
    let findings =
        Objects::serial(bucket, keys).audit(&manifest.extents, &(manifest.start..manifest.end), Depth::Listing)?;
    Ok(findings.iter().map(|finding| finding.damage(manifest.start)).collect())
}

/// Visits the batches that a `read_committed` consumer would see, in order.
pub fn read_committed(
    bucket: &dyn Bucket,
    keys: &PartitionKeys,
    manifest: &Manifest,
    visit: &mut dyn FnMut(&Header, &[u8]),
) -> Result<()> {
    let objects = Objects::serial(bucket, keys);
    let mut plan = Plan::of(objects, manifest.clone())?;
    plan.read_committed(objects, visit)?;
    plan.damage().into_iter().next().map_or(Ok(()), |damage| Err(damaged(damage.reason)))
}

fn damaged(message: String) -> Error {
    Error { kind: ErrorKind::Corrupt, message }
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
    term: Term,
    manifest: &Manifest,
    batch: Bytes,
    now: Now,
) -> Result<()> {
    let (objects, mut manifest, mut id) =
        (Objects::serial(bucket, keys), manifest.clone(), ObjectId { term, number: 0 });
    append_segment(objects, &mut manifest, id.advance(), &[batch], now.wall)?;
    commit(objects, manifest, id).map(drop)
}

fn append_segment(
    objects: Objects<'_>,
    manifest: &mut Manifest,
    id: ObjectId,
    batches: &[Bytes],
    now: types::Timestamp,
) -> Result<()> {
    let last = manifest.extents.last().map(|segment| Index::read(objects.bucket, objects.keys, segment));
    let (Index { mut aborted, producers, .. }, base) = (last.transpose()?.unwrap_or_default(), manifest.next_offset());
    // Transactions that were open at the previous end still are.
    aborted.retain(|range| range.last_offset >= base);
    aborted.iter_mut().for_each(|range| range.last_offset = Offset(i64::MAX));
    let (mut builder, leader_epoch) = (Builder::new(objects, id, base, &producers), id.term.leader_epoch);
    for batch in batches {
        let header = Header::parse(batch).map_err(Error::local)?;
        builder.push(&Header { base_offset: builder.end(), leader_epoch, ..header }, batch)?;
    }
    manifest.push(builder.finish(&aborted, now)?.0, &[(leader_epoch, base)]);
    Ok(())
}

/// Writes a manifest with its pages, under the ids after `id`, and confirms it.
fn commit(
    Objects { bucket, keys, .. }: Objects<'_>,
    mut manifest: Manifest,
    mut id: ObjectId,
) -> Result<crate::Uploaded> {
    while let Some(segments) = manifest.next_page(crate::Layout::default().page_segments) {
        let (page, bytes) = manifest.make_page(segments, id.advance());
        bucket.put(&keys.document(&page), bytes)?;
    }
    let bytes = manifest.encode();
    Manifest::decode(&bytes).expect("the new manifest is valid");
    bucket.put(&keys.manifest(id.advance()), bytes)?;
    match Listing::read(bucket, keys)?.newest_term() == Some(id.term) {
        true => Ok(crate::Uploaded { manifest: id, start: manifest.start, end: manifest.next_offset() }),
        false => {
            Err(Error::local(format_args!("a running cluster has claimed {}", bucket.describe(&keys.manifests()))))
        }
    }
}
