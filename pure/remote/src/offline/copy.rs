//! Copies a partition's records to a topic that is yet to be created, while its leader may merge and delete their objects.

use super::rewrite::Rewriter;
use super::rollback::Rollback;
use super::{Damage, Objects, Piece, STAGED, commit};
use crate::parallel::WINDOW;
use crate::{Extent, Manifest, ObjectId, Result, Term, Uploaded};
use log::Arrivals;
use std::ops::Range;
use types::{LeaderEpoch, Offset, Text, Timestamp};

/// How often a copy may fall behind its source without having advanced.
const SETBACKS_MAX: usize = 20;

pub struct CopySource<'a> {
    pub objects: Objects<'a>,
    pub pieces: &'a [Piece],
    pub is_compacted: bool,
    pub arrivals: &'a Arrivals,
    /// Reads the pieces again. `None` without an intact manifest.
    pub reload: &'a dyn Fn() -> Result<Option<Vec<Piece>>>,
}

#[derive(Clone, Debug)]
pub struct Copied {
    pub uploaded: Uploaded,
    /// Its offsets are left out.
    pub damage: Vec<Damage>,
    /// The offsets that left the bucket before the copy reached them.
    pub expired: Vec<Range<Offset>>,
}

/// As `CopySource::copy`, for a source that does not change.
pub fn copy(
    objects: Objects<'_>,
    pieces: &[Piece],
    start: Offset,
    target: Objects<'_>,
    topic: &Text,
    now: Timestamp,
) -> Result<(Uploaded, Vec<Damage>)> {
    let source =
        CopySource { objects, pieces, is_compacted: false, arrivals: &Arrivals::default(), reload: &|| Ok(None) };
    source.copy(start, target, topic, now).map(|it| (it.uploaded, it.damage))
}

impl CopySource<'_> {
    /// Copies the records from `start` on. All batches get leader epoch 0.
    pub fn copy(&self, start: Offset, target: Objects<'_>, topic: &Text, now: Timestamp) -> Result<Copied> {
        let term = Term { leader_epoch: LeaderEpoch(0), generation: 0, metadata_offset: STAGED };
        target.bucket.put(&target.keys.claim(term), bytes::Bytes::new())?;
        let rewriter = Rewriter {
            source: self.objects,
            target,
            manifest: &Manifest::default(),
            rollback: &Rollback::default(),
            producer_id: record::copied_producer,
            id: ObjectId { term, number: 0 },
            previous: Default::default(),
            now,
        };
        let manifest = Manifest { topic: topic.clone(), start, end: start, uploaded_at: now, ..Manifest::default() };
        let mut copier = Copier { rewriter, manifest, damage: Vec::new(), expired: Vec::new() };
        copier.follow(self)?;
        let Copier { mut rewriter, mut manifest, damage, expired } = copier;
        manifest.arrivals.include(self.arrivals, start..manifest.end);
        manifest.copied = Some(Uploaded { manifest: rewriter.id.advance(), start, end: manifest.next_offset() });
        Ok(Copied { uploaded: commit(target, manifest, rewriter.id)?, damage, expired })
    }
}

struct Copier<'a> {
    rewriter: Rewriter<'a>,
    manifest: Manifest,
    damage: Vec<Damage>,
    expired: Vec<Range<Offset>>,
}

impl Copier<'_> {
    /// Copies at least up to the original end of the source, from whichever objects have those offsets by then.
    fn follow(&mut self, source: &CopySource<'_>) -> Result<()> {
        let (mut pieces, mut first) = (source.pieces.to_vec(), source.pieces.first().copied());
        let (end, mut furthest, mut setbacks) = (pieces.last().map_or(Offset::ZERO, |it| it.end), self.manifest.end, 0);
        while let Some(current) = self.append(source, &pieces)? {
            setbacks = if self.manifest.end > furthest { 0 } else { setbacks + 1 };
            furthest = furthest.max(self.manifest.end);
            if setbacks > SETBACKS_MAX {
                let directory = source.objects.bucket.describe(&source.objects.keys.segments());
                return Err(crate::Error::local(format_args!(
                    "{directory} changes faster than it can be copied; raise vltava.remote.deletion.grace.ms"
                )));
            }
            if source.is_compacted && std::mem::replace(&mut first, current.first().copied()) != first {
                // A value from the old upload would outlive a tombstone that the new one no longer has.
                self.restart()?;
            }
            let position = self.manifest.end;
            // A compacted log may have the only remaining value of a key beyond the original end.
            let is_wanted = |it: &Piece| it.end > position && (it.segment.base < end || source.is_compacted);
            pieces = current.into_iter().filter(is_wanted).collect();
            self.expired.retain(|it| it.start < position);
            self.expired
                .extend(Some(position..pieces.first().map_or(end, |it| it.segment.base)).filter(|it| !it.is_empty()));
        }
        Ok(())
    }

    /// Stops at the first of `pieces` that the source no longer lists, and then returns those that it does.
    fn append(&mut self, source: &CopySource<'_>, pieces: &[Piece]) -> Result<Option<Vec<Piece>>> {
        let (segments, start) = (Vec::from_iter(pieces.iter().map(|piece| piece.segment)), self.manifest.start);
        let (mut pieces, mut replaced) = (pieces.iter().enumerate(), None);
        for window in segments.chunks(WINDOW) {
            source.objects.read(window, &mut |opened| {
                let Some((at, piece)) = pieces.next().filter(|_| replaced.is_none()) else { return Ok(()) };
                let previous = self.rewriter.previous.clone();
                let segment = self.rewriter.rewrite(opened, self.manifest.end..piece.end, &segments[at + 1..])?;
                if let Some(finding) = opened.finding() {
                    replaced = (source.reload)()?.filter(|all| all.iter().all(|it| it.segment != piece.segment));
                    if replaced.is_some() {
                        self.rewriter.previous = previous;
                        return self.delete(&segment);
                    }
                    self.damage.push(finding.damage(start));
                }
                self.manifest.push(segment, &[(LeaderEpoch(0), start)]);
                Ok(())
            })?;
            if replaced.is_some() {
                break;
            }
        }
        Ok(replaced)
    }

    fn restart(&mut self) -> Result<()> {
        (self.manifest.end, self.rewriter.previous) = (self.manifest.start, Default::default());
        self.manifest.epochs.clear();
        self.damage.clear();
        std::mem::take(&mut self.manifest.extents).iter().try_for_each(|segment| self.delete(segment))
    }

    fn delete(&self, segment: &Extent) -> Result<()> {
        self.rewriter.target.bucket.delete(&self.rewriter.target.keys.all(segment))
    }
}
