//! Uploads offsets a second time from the local log: to replace damaged objects, or to merge small ones.
//!
//! A merge only makes the next upload begin earlier, so it costs no additional write or download of records.
//!
//! It replaces the small objects of a segment with one of up to 8 MiB.

use super::{Leader, Writer};
use crate::audit::Finding;
use crate::context::Context;
use crate::manifest::{covering, total_bytes};
use crate::reader::{Reader, Wait};
use crate::{Extent, Manifest};
use log::{Exported, Log};
use std::ops::Range;
use types::Offset;

/// The next sweep finds the others again.
const DAMAGED_MAX: usize = 1024;
/// The fewest segments that are worth a merge.
const MERGED_MIN: usize = 8;

pub(super) struct Splice {
    /// The offsets of the manifest's entries that it replaces.
    replaced: Range<Offset>,
    /// What has yet to be uploaded.
    pub left: Range<Offset>,
    /// The segments that take their place, below and above `left`.
    pub before: Vec<Extent>,
    after: Vec<Extent>,
    /// The extent that it repairs.
    damaged: Option<Extent>,
}

impl Splice {
    /// The newest segments, if the upload from `current.end` should include them. None may begin below `first`.
    pub fn merge(context: &Context<'_>, log: &Log, current: &Manifest, first: Offset) -> Option<Splice> {
        let (layout, sealed_end) = (context.storage.layout, log.sealed_end(current.end));
        let bytes_max = u64::from(layout.chunk_bytes.saturating_mul(2).min(layout.segment_bytes / 2));
        // Compaction changes sealed segments, and could remove a tombstone that the older objects need.
        if !context.tuning.may_delete() || current.is_compacted && sealed_end.is_some() {
            return None;
        }
        let is_candidate = |it: &&Extent| !it.is_page() && it.base >= first && log.sealed_end(it.base) == sealed_end;
        let count = current.extents.iter().rev().take_while(is_candidate).count();
        let mut merged = &current.extents[current.extents.len() - count..];
        // A record is uploaded again only when its segment doubles.
        while let [oldest, rest @ ..] = merged
            && (oldest.bytes > total_bytes(rest) || total_bytes(merged) > bytes_max)
        {
            merged = rest;
        }
        let offsets =
            merged.first().filter(|_| merged.len() >= MERGED_MIN.min(layout.page_segments))?.base..current.end;
        Some(Splice { replaced: offsets.clone(), left: offsets, before: Vec::new(), after: Vec::new(), damaged: None })
    }
}

impl Writer {
    pub fn repair(&mut self, findings: &[Finding]) {
        if !findings.is_empty() {
            // The newest are the likeliest to be on disk, and the oldest of them leave it first.
            self.damaged = findings.iter().rev().take(DAMAGED_MAX).map(|finding| finding.extent).collect();
        }
    }

    /// Begins to replace the next damaged extent whose records are on disk.
    pub(super) fn plan_repair(
        &mut self,
        context: &mut Context<'_>,
        reader: &mut Reader,
        log: &Log,
        current: &Manifest,
    ) {
        while self.splice.is_none()
            && self.rebuild.is_none()
            && let Some(damaged) = self.damaged.pop()
        {
            let left = damaged.base.max(log.start_offset())..damaged.end;
            let Some(entry) =
                covering(&current.extents, left.start).filter(|_| !left.is_empty() && !log.is_remote(left.start))
            else {
                continue;
            };
            let listed = match (entry.is_page() && entry != damaged).then(|| reader.page(context, &entry)) {
                None => vec![entry],
                Some(Ok(segments)) => segments.to_vec(),
                Some(Err(Wait::Pending)) => return self.damaged.push(damaged),
                Some(Err(Wait::Failed(_))) => continue,
            };
            let Some(at) = listed.iter().position(|segment| *segment == damaged) else { continue };
            if current.is_compacted {
                self.rebuild = Some(Manifest::default());
            } else if at == 0 || left.start == damaged.base {
                let (before, after) = (listed[..at].to_vec(), listed[at + 1..].to_vec());
                self.splice =
                    Some(Splice { replaced: entry.base..entry.end, left, before, after, damaged: Some(damaged) });
            }
        }
    }

    /// Adds an uploaded segment, and commits after the last.
    pub(super) fn continue_splice(
        &mut self,
        context: &mut Context<'_>,
        log: &Log,
        segment: Extent,
        exported: &Exported,
        leader: Leader,
    ) {
        let splice = self.splice.as_mut().expect("the upload belongs to a splice");
        splice.left.start = segment.end;
        if !splice.left.is_empty() {
            return splice.before.push(segment);
        }
        let Splice { replaced, before, after, damaged, .. } = self.splice.take().expect("it was just used");
        // The records below the log start offset were not uploaded again, and have yet to get their grace period.
        let base = before.first().unwrap_or(&segment).base;
        let remainder = damaged.filter(|it| it.base < base).map(|it| Extent { end: base, ..it });
        let mut manifest = Manifest::clone(&self.previous.manifest);
        let [first, end] = [replaced.start, replaced.end].map(|at| manifest.extents.partition_point(|it| it.base < at));
        let later = manifest.extents.split_off(end);
        let old = Vec::from_iter(manifest.extents.splice(first.., before));
        let is_repair = segment.end <= manifest.end;
        if is_repair {
            manifest.extents.extend([segment].into_iter().chain(after).chain(later));
        } else {
            manifest.push(segment, &exported.epochs);
            (manifest.uploaded_at, manifest.fingerprint) = (context.now.wall, exported.fingerprint);
        }
        let needs_sweep = is_repair && self.damaged.is_empty() || old.iter().any(Extent::is_page);
        let removed = remainder.map(|it| [manifest.trim(it.base), vec![it]].concat()).unwrap_or_default();
        let commit = self.commit_without(context, log, manifest, removed, Some(leader));
        let is_garbage = |it: &&Extent| remainder.is_none_or(|remainder| remainder.id != it.id);
        commit.garbage.extend(old.iter().filter(is_garbage).flat_map(|extent| context.keys.all(extent)));
        commit.needs_sweep |= needs_sweep;
    }
}
