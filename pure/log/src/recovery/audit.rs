//! Compares each segment file with the log's segment list, and gets its verdict from `cases`. Startup, moves and repair all
//! begin here.

use crate::discard::Reason;
use crate::disk::{Disk, DiskFile, Open};
use crate::epochs::{Epochs, KnownEpochs};
use crate::error::Error;
use crate::names;
use crate::recovery::Recovery;
use crate::recovery::cases::{Certainty, DigestFact, Fact, Verdict};
use crate::recovery::summary::{Evidence, Summary};
use crate::segment::fingerprints::Fingerprint;
use crate::segment::leftovers::{self, Contents};
use crate::segment::list::{Digest, Listed, SegmentList};
use crate::segment::{PartitionDir, rewritten};
use record::Header;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use types::Offset;

/// What follows if recovery finds damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Remedy {
    /// Recovery fails, and another replica replaces what is damaged. So nothing is cut off that a crash does not explain.
    Repair,
    /// The log opens, and reads of the damaged offsets fail.
    ServeIntact,
    /// Recovery fails, and an operator has to act.
    None,
}

/// What recovery expects of a log, and how its files compare.
#[derive(Debug)]
pub(crate) struct Audit {
    pub evidence: Evidence,
    pub list: SegmentList,
    /// Otherwise `list` was made from the summary and the files.
    pub has_stored_list: bool,
    pub certainty: Certainty,
    pub remedy: Remedy,
    pub is_compacted: bool,
    /// The log must reach this offset.
    pub required_end: Offset,
    sizes: BTreeMap<Offset, u64>,
    /// For each listed segment and each file.
    verdicts: BTreeMap<Offset, Verdict>,
}

/// Where an unlisted file lies among listed segments that are unchanged.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Surplus {
    /// Before the first, or behind the last.
    Outside,
    /// Among the offsets of the one at this base offset.
    Within(Offset),
}

impl Audit {
    /// Changes no file. `damaged` is set for a log that is to open despite damage, and names the segments that have failed so far.
    pub(crate) fn new(
        recovery: &Recovery,
        evidence: Evidence,
        list: &SegmentList,
        contents: &Contents,
        damaged: Option<&BTreeSet<Offset>>,
    ) -> Result<Audit, Error> {
        let (dir, summary) = (recovery.partition_dir(), evidence.summary);
        let size = |base| Ok::<_, Error>(dir.open(base, names::LOG, Open::Read)?.length()?);
        let sizes = contents.segments.iter().map(|base| Ok((*base, size(*base)?))).collect::<Result<_, Error>>()?;
        let has_failed = summary.is_some_and(|summary| summary.is_interrupted);
        let certainty = match (exact_summary(evidence).is_some(), damaged.is_some()) {
            _ if contents.accepts_loss => Certainty::LossAccepted,
            _ if !contents.rewritten.is_empty() => Certainty::Outdated,
            (true, false) => Certainty::Exact,
            (true, true) => Certainty::Closed,
            (false, true) if has_failed => Certainty::Failed,
            (false, _) => Certainty::Outdated,
        };
        let mut audit = Audit {
            evidence,
            remedy: match damaged {
                Some(_) => Remedy::ServeIntact,
                None if evidence.committed_offset.is_some() && !contents.accepts_loss => Remedy::Repair,
                None => Remedy::None,
            },
            is_compacted: recovery.config.cleanup.compact,
            list: summary.map(|it| it.segment_list(list, &contents.segments)).unwrap_or_default(),
            has_stored_list: !list.0.is_empty(),
            certainty,
            required_end: match certainty {
                Certainty::Exact | Certainty::Closed | Certainty::Outdated => required_end(recovery, evidence),
                Certainty::Failed => summary.map_or(Offset::ZERO, |summary| summary.end),
                Certainty::LossAccepted => Offset::ZERO,
            },
            sizes,
            verdicts: BTreeMap::new(),
        };
        rewritten::amend(dir, contents, &mut audit.list);
        // A repair may have followed the failure. The owner scrubs such a log instead.
        let is_current = !(has_failed && audit.is_repairable()) || evidence.is_only_replica;
        let listed = audit.list.0.iter().filter(|it| it.is_suspect && is_current).map(|it| it.base);
        let suspects = BTreeSet::from_iter(listed.chain(damaged.into_iter().flatten().copied()));
        let bases = audit.list.0.iter().map(|it| &it.base).chain(audit.sizes.keys()).chain(&suspects);
        let verdict = |base| certainty.verdict(|fact| audit.holds(fact, recovery, base, suspects.contains(&base)));
        audit.verdicts = bases.map(|base| (*base, verdict(*base))).collect();
        Ok(audit)
    }

    fn holds(&self, fact: Fact, recovery: &Recovery, base: Offset, is_damaged: bool) -> bool {
        let (listed, size) = (self.list.get(base), self.size(base).unwrap_or(0));
        let (active, end) = self.summary().map(|summary| (summary.active, summary.end)).unwrap_or_default();
        let has_size = listed.is_some_and(|listed| self.has_size(listed));
        let is_resized = listed.is_some_and(|listed| listed.bytes.is_some()) && !has_size;
        match fact {
            Fact::Unneeded => self.surplus(base).is_some(),
            // The list alone is not enough: a power loss can undo a compaction whose output has the size of its first source.
            Fact::Overlapped => matches!(self.surplus(base), Some(Surplus::Within(before))
                if leftovers::end_offset(recovery.partition_dir(), before, names::LOG).is_ok_and(|end| end > base)),
            Fact::DamagedInPlace => is_damaged && has_size,
            Fact::DamagedResized => is_damaged && is_resized,
            Fact::Damaged => is_damaged,
            Fact::SameSize => has_size,
            Fact::Deleted => listed.is_some_and(|listed| listed.end <= recovery.start_offset) && base < active,
            Fact::Unsized => self.exists(base) && self.list.floor(base).is_none_or(|it| it.bytes.is_none()),
            Fact::Appended => listed.is_some() && base == active && size > 0 && !self.has_active_shrunk(),
            Fact::Resized => is_resized,
            Fact::Vanished => listed.is_some() && !self.exists(base),
            Fact::Empty => listed.is_none() && size == 0,
            Fact::Following => listed.is_none() && base >= end,
            Fact::Any => true,
        }
    }

    /// `None` if the segment at `base` is listed, or the log may need it.
    fn surplus(&self, base: Offset) -> Option<Surplus> {
        let nearest = self.list.floor(base).or(self.list.0.first()).filter(|it| it.base != base && self.exists(base));
        let listed = nearest.filter(|it| self.exists(it.base) && self.has_size(it))?;
        match self.list.get(listed.end).filter(|next| next.base > listed.base) {
            _ if base < listed.base => Some(Surplus::Outside),
            // A file that continues the log means that the list may be the outdated one.
            None if listed.base < listed.end && self.exists(listed.end) => None,
            None => Some(Surplus::Outside),
            // It may be the next segment under a wrong name.
            Some(next) if !self.exists(next.base) && !self.has_size(next) => None,
            Some(_) => Some(Surplus::Within(listed.base)),
        }
    }

    pub(crate) fn summary(&self) -> Option<Summary> {
        self.evidence.summary
    }

    /// The leader epochs by which an inspection judges a segment that ends at `end`. `stored` is their checkpoint.
    pub(crate) fn inspected_epochs(&self, stored: &Epochs, end: Option<Offset>) -> KnownEpochs {
        let summary = self.summary().filter(|it| it.confirms(stored) && end.is_some_and(|end| end <= it.end));
        summary.map(|it| KnownEpochs { all: stored.clone(), offsets: it.own_epochs_from..it.end }).unwrap_or_default()
    }

    pub(crate) fn is_repairable(&self) -> bool {
        self.remedy == Remedy::Repair
    }

    /// Whether the list was made from the files, because release 0.4 stored none.
    pub(crate) fn lacks_sizes(&self) -> bool {
        let was_closed = matches!(self.certainty, Certainty::Exact | Certainty::Closed);
        was_closed && self.list.0.iter().any(|listed| listed.bytes.is_none() && !listed.is_suspect)
    }

    pub(crate) fn exists(&self, base: Offset) -> bool {
        self.sizes.contains_key(&base)
    }

    pub(crate) fn size(&self, base: Offset) -> Option<u64> {
        self.sizes.get(&base).copied()
    }

    /// An empty segment may have no file.
    fn has_size(&self, listed: &Listed) -> bool {
        listed.bytes.map(u64::from) == Some(self.size(listed.base).unwrap_or(0))
    }

    pub(crate) fn verdict(&self, base: Offset) -> Verdict {
        self.verdicts.get(&base).copied().unwrap_or(Verdict::Changed)
    }

    pub(crate) fn with_verdict(&self, verdict: Verdict) -> impl Iterator<Item = Offset> {
        self.verdicts.iter().filter(move |(_, it)| **it == verdict).map(|(base, _)| *base)
    }

    /// Whether the log itself has removed a segment that begins within `bases`. Compaction leaves deleted files too, beside the
    /// segment that has replaced them.
    pub(crate) fn has_removed(&self, contents: &Contents, bases: Range<Offset>) -> bool {
        types::mark!(
            "quarantined-file-explains-nothing",
            !self.is_repairable()
                && bases.end <= self.required_end
                && contents.removed.range(bases.clone()).count() > contents.deleted.range(bases.clone()).count()
        );
        // A quarantined file may be that of an earlier repair.
        let removed =
            if self.is_repairable() || bases.end <= self.required_end { &contents.deleted } else { &contents.removed };
        !(self.is_repairable() && self.is_compacted) && removed.range(bases).next().is_some()
    }

    /// Whether `offsets` are those of sealed segments that are all unchanged.
    pub(crate) fn confirms(&self, offsets: Range<Offset>) -> bool {
        let is_listed = self.list.get(offsets.start).and(self.list.get(offsets.end)).is_some();
        is_listed && self.verdicts.range(offsets).all(|(_, it)| matches!(it, Verdict::Unchanged | Verdict::Stale))
    }

    pub(crate) fn confirms_sealed(&self) -> bool {
        self.summary().is_some_and(|summary| self.confirms(summary.first..summary.active))
    }

    /// By how many bytes the listed sealed segments that begin within `bases` have grown.
    pub(crate) fn growth(&self, bases: Range<Offset>) -> i64 {
        let sealed = self.list.sealed();
        let within =
            sealed[sealed.partition_point(|it| it.base < bases.start)..].iter().take_while(|it| it.base < bases.end);
        let size = |base| self.sizes.get(&base).map_or(0, |size| size.cast_signed());
        within.filter_map(|listed| Some(size(listed.base) - i64::from(listed.bytes?))).sum()
    }

    pub(crate) fn has_active_shrunk(&self) -> bool {
        self.summary().is_some_and(|it| self.sizes.get(&it.active).is_some_and(|size| *size < it.active_bytes.into()))
    }

    /// Whether only the sealed segment at `base` has changed and it has shrunk, although compaction cannot have left a gap in it.
    pub(crate) fn is_short(&self, base: Offset) -> bool {
        self.is_repairable() && !self.is_compacted && self.growth(base..base.next()) < 0 && self.resized().count() == 1
    }

    pub(crate) fn resized(&self) -> impl Iterator<Item = &Listed> {
        self.list.sealed().iter().filter(|listed| !self.has_size(listed))
    }

    /// What is certain about the suspect segment at `base`.
    pub(crate) fn expected(&self, base: Offset) -> Listed {
        match self.list.get(base) {
            Some(listed) if listed.is_suspect || self.certainty != Certainty::Outdated => *listed,
            Some(&Listed { end, max_timestamp, .. }) => Listed { max_timestamp, ..Listed::unknown(base, end) },
            None => Listed::unknown(base, base),
        }
    }

    /// The listed digest of each segment that still has one. `epochs` show a truncation, whose new records have another epoch.
    pub(crate) fn digests(&self, recovery: &Recovery, epochs: &Epochs) -> impl Fn(Offset) -> Digest + use<'_> {
        let is_compacted = self.is_compacted || recovery.cleaned_to > recovery.start_offset;
        let has_same_history = !is_compacted && self.summary().is_some_and(|summary| summary.confirms(epochs));
        let has_at_most_grown = |listed: &Listed| {
            self.confirms(listed.base..listed.end) || self.list.0.last() == Some(listed) && !self.has_active_shrunk()
        };
        let is_binding = move |listed: &&Listed| {
            self.certainty.keeps_digest(|fact| match fact {
                DigestFact::SameSize => self.has_size(listed),
                DigestFact::NeverRewritten => {
                    has_same_history && listed.end <= self.required_end && has_at_most_grown(listed)
                }
            })
        };
        move |base| self.list.get(base).filter(is_binding).map(|listed| listed.digest).unwrap_or_default()
    }

    pub(crate) fn accepts_loss(&self) -> bool {
        self.certainty == Certainty::LossAccepted
    }

    /// The reason for whatever recovery removes.
    pub(crate) fn reason(&self) -> Reason {
        if self.accepts_loss() { Reason::AcceptedLoss } else { Reason::Crash { required_end: self.required_end } }
    }

    /// Whether a batch is the listed one; `None` if the list has no fingerprint of it.
    pub(crate) fn recognizes(&self, header: &Header) -> Option<bool> {
        let mut known = self.list.floor(header.last_offset())?.head.below(self.required_end);
        known.find_map(|(offset, expected)| Fingerprint::at(offset, header).matches(expected))
    }

    /// For a log that would end at `end`, below the records that must exist.
    pub(crate) fn describe_flushed_loss(&self, end: Offset) -> String {
        format!("offsets {end} to {} are missing although they were flushed", self.required_end.plus(-1))
    }
}

fn exact_summary(evidence: Evidence) -> Option<Summary> {
    evidence.summary.filter(|summary| evidence.is_final && !summary.is_interrupted)
}

/// The offset that the log must reach, or 0.
pub(crate) fn required_end(recovery: &Recovery, evidence: Evidence) -> Offset {
    // Kafka's checkpoint may be that of an earlier topic with this name.
    let synced = (evidence.is_only_replica && !evidence.is_takeover).then_some(recovery.recovery_point);
    let end = exact_summary(evidence).map(|summary| summary.end).or(synced.max(evidence.committed_offset));
    end.filter(|end| *end > recovery.start_offset).unwrap_or(Offset::ZERO)
}

/// The error for records that are missing from the segment at `base`, with the remedy.
pub(crate) fn loss(dir: PartitionDir<'_>, base: Offset, position: u32, what: &str) -> Error {
    let marker = dir.disk.describe(&format!("{}/{}", dir.path, names::ACCEPT_LOSS));
    let (topic, partition) = dir.path.rsplit_once('-').unwrap_or_default();
    let why = format!(
        "{what}; see \"Repair a damaged replica\" in docs/disks.md. If there is no other replica, restore the file, or \
         accept the loss with `vltava cluster elect-leaders {topic}:{partition} --unclean`. During a live migration from Kafka, \
         create the empty file {marker} and restart the node instead"
    );
    dir.corrupt(base, position, why)
}
