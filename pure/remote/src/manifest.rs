//! A partition's manifest: which offsets the bucket holds, and in which objects.
//!
//! Older segments are listed in pages, which the manifest only summarizes, so that its size hardly depends on the history.
//!
//! These are its lines, with the fields of [`Manifest`] that explain them. A page has only `segment` lines.
//!
//! | Line | Field |
//! |---|---|
//! | `topic NAME` | `topic` |
//! | `offsets START END HIGH_WATERMARK` | `start`, `end`, `high_watermark` |
//! | `uploaded TIME` | `uploaded_at` |
//! | `last CRC` | `fingerprint`. A leader with another batch there is in conflict. |
//! | `retention MS BYTES DELETE COMPACT` | `retention`: two limits or -1, and `true` or `false` for each policy |
//! | `applied MANIFEST_ID MS BYTES DELETE COMPACT` | `retention_history` |
//! | `compacted true` | `is_compacted` |
//! | `epoch EPOCH OFFSET` | `epochs` |
//! | `arrival OFFSET TIME END` | `arrivals`: a step, and the end of all late records |
//! | `segment ID BASE END BYTES MAX_TIMESTAMP PARTS`, `page ID BASE END BYTES MAX_TIMESTAMP` | `extents` |
//! | `cleaned OFFSET`, `was-cleaned MANIFEST_ID OFFSET` | `cleaned_offset`, `cleaned_history` |
//! | `copied ID START END` | `copied` |
//! | `retired TIME MANIFEST_ID ENTRY` | `retired`. After a repair, the entry ends where its replacement begins. |
//! | `purged TIME OFFSET` | `purges`, in a repartition topic |
//! | `deleted TIME`, `deleted-from TIME OFFSET` | `deleted_at`, `deletions` |
//! | `skipped START END` | `skipped` |
//! | `kept FIRST_ID LAST_ID` | `kept` |
//! | `origin ID` | `origin` |

use crate::document::{self, Decoded, Fields, Writer, ensure};
use crate::{Bucket, ObjectId, PartitionKeys, Result, Uploaded};
use bytes::Bytes;
use log::{Arrivals, Cleanup};
use types::{LeaderEpoch, Offset, Text, Timestamp};

pub(crate) const BYTES_MAX: u64 = 64 << 20;
/// A segment is below 4 GiB, so it cannot have more parts. Bounds the keys that a manifest can name.
pub(crate) const PARTS_MAX: u32 = 1 << 16;
/// The most entries in each of a manifest's histories.
const HISTORY_MAX: usize = 64;

/// A remote segment, or a page of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    pub id: ObjectId,
    pub base: Offset,
    /// The offset after its last batch.
    pub end: Offset,
    pub bytes: u64,
    /// The time of the upload if no record has a timestamp.
    pub max_timestamp: Timestamp,
    /// The number of a segment's data objects. A page has none.
    pub parts: u32,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Manifest {
    pub topic: Text,
    /// The log start offset. It may be within the first extent, or beyond `end`.
    pub start: Offset,
    /// The offset after the last record that was ever uploaded.
    pub end: Offset,
    /// The leader's high watermark when this was written.
    pub high_watermark: Offset,
    /// When records were last added.
    pub uploaded_at: Timestamp,
    /// The `log::fingerprint` of the batch before `end`.
    pub fingerprint: Option<u32>,
    /// What the leader applied. A restore needs it, because the brokers' configuration files are not in the bucket.
    pub retention: Option<Retention>,
    /// Its latest values, each with the first manifest that had it. A restore point needs the one of its time.
    pub retention_history: Vec<(ObjectId, Retention)>,
    /// It may have records that compaction has removed from the replicas, so it cannot serve as their remote tier.
    pub is_compacted: bool,
    /// Each leader epoch with its first offset.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// When the records with old timestamps arrived, including those of `retired`.
    pub arrivals: Arrivals,
    /// Contiguous, and up to `end`.
    pub extents: Vec<Extent>,
    /// Compaction may have removed records from the extents in favour of any below this offset.
    pub cleaned_offset: Offset,
    /// Its earlier values, each with the last manifest that had it. A restore point needs the one of its time.
    pub cleaned_history: Vec<(ObjectId, Offset)>,
    /// What an undeleted topic began with. A metadata backup may have the topic before its leader has reported that.
    pub copied: Option<Uploaded>,
    /// When a consumer raised the log start offset, and from which value.
    pub purges: Vec<(Timestamp, Offset)>,
    /// The last DeleteRecords that is not among those.
    pub deleted_at: Option<Timestamp>,
    /// The latest such requests, each with the log start offset before it. Older releases keep only `deleted_at`.
    pub deletions: Vec<(Timestamp, Offset)>,
    /// The segments of which a forced restore has left out records.
    pub skipped: Vec<std::ops::Range<Offset>>,
    /// In the order of their removal.
    pub retired: Vec<Retired>,
    /// Objects that a restore or an election could not account for. They may still arrive, so no sweep deletes them.
    pub kept: Vec<std::ops::RangeInclusive<ObjectId>>,
    /// The claim of the leader that found no manifest, and began this one's history. Lower ids are from another copy of the
    /// partition, so no sweep deletes them.
    pub origin: Option<ObjectId>,
}

/// An extent that has left the log, and whose objects stay for the grace period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retired {
    pub at: Timestamp,
    /// The last manifest that had it.
    pub manifest: ObjectId,
    pub extent: Extent,
}

/// A mirror's failback has changed what the leaders before `epoch` uploaded from `end` on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rewind {
    pub epoch: LeaderEpoch,
    pub end: Offset,
    /// The records below this offset stay. Those from `end` on may belong to transactions that the failback reopens.
    pub cut: Offset,
}

/// Every offset.
pub(crate) const ALL: std::ops::Range<Offset> = Offset::ZERO..Offset(i64::MAX);

/// `None` is no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    pub ms: Option<u64>,
    pub bytes: Option<u64>,
    pub cleanup: Cleanup,
}

impl Retention {
    pub(crate) fn of(config: &log::Config) -> Retention {
        Retention { ms: config.retention_ms, bytes: config.retention_bytes, cleanup: config.cleanup }
    }

    fn fields(&self) -> String {
        let [ms, bytes] = [self.ms, self.bytes].map(|limit| limit.map_or(-1, i128::from));
        format!("{ms} {bytes} {} {}", self.cleanup.delete, self.cleanup.compact)
    }

    fn decode(fields: &mut Fields<'_>) -> Decoded<Retention> {
        let (ms, bytes) = (fields.next::<i128>()?.try_into().ok(), fields.next::<i128>()?.try_into().ok());
        Ok(Retention { ms, bytes, cleanup: Cleanup { delete: fields.next()?, compact: fields.next()? } })
    }
}

impl Extent {
    #[must_use]
    pub fn is_page(&self) -> bool {
        self.parts == 0
    }

    fn entry(&self) -> String {
        let Extent { id, base, end, bytes, max_timestamp: Timestamp(max_timestamp), parts } = self;
        match self.is_page() {
            true => format!("page {id} {base} {end} {bytes} {max_timestamp}"),
            false => format!("segment {id} {base} {end} {bytes} {max_timestamp} {parts}"),
        }
    }

    fn encode(&self, out: &mut Writer) {
        out.line(format_args!("{}", self.entry()));
    }

    /// Appends the entry to `extents`, if it is a page or segment.
    fn decode(name: &str, fields: &mut Fields<'_>, extents: &mut Vec<Extent>) -> Decoded<()> {
        if name != "page" && name != "segment" {
            return Ok(());
        }
        let extent = Extent {
            id: fields.next()?,
            base: Offset(fields.next()?),
            end: Offset(fields.next()?),
            bytes: fields.next()?,
            max_timestamp: Timestamp(fields.next()?),
            parts: if name == "page" { 0 } else { fields.next()? },
        };
        ensure(name == "page" || (1..=PARTS_MAX).contains(&extent.parts), "the number of parts is invalid")?;
        let follows = extents.last().map_or(extent.base >= Offset::ZERO, |last| last.end == extent.base);
        ensure(follows && extent.base < extent.end, "the offsets are not contiguous")?;
        extents.push(extent);
        Ok(())
    }
}

impl Manifest {
    /// The offset at which the log continues.
    #[must_use]
    pub fn next_offset(&self) -> Offset {
        self.start.max(self.end)
    }

    /// The offset below which replicas may delete their local segments.
    pub(crate) fn tiered_end(&self) -> Offset {
        if self.is_compacted { Offset::ZERO } else { self.end }
    }

    #[must_use]
    pub fn bytes(&self) -> u64 {
        total_bytes(&self.extents)
    }

    #[must_use]
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.epochs.iter().rev().find(|(_, first)| *first <= offset).map(|(epoch, _)| *epoch)
    }

    #[must_use]
    pub fn keeps(&self, id: ObjectId) -> bool {
        // Number 0 is a claim, which has no records.
        self.kept.iter().any(|ids| ids.contains(&id)) || id.number > 0 && Some(id) < self.origin
    }

    /// A bound on the ids that it `keeps`, if there may be any.
    pub(crate) fn kept_below(&self) -> Option<ObjectId> {
        self.kept.last().map(|ids| *ids.end()).max(self.origin)
    }

    /// Takes over what a manifest passes on even to one that shares no extent with it.
    pub(crate) fn inherit(&mut self, previous: &Manifest) {
        self.purges.clone_from(&previous.purges);
        self.deletions.clone_from(&previous.deletions);
        self.deleted_at = previous.deleted_at;
        self.retention_history.clone_from(&previous.retention_history);
        self.cleaned_history.clone_from(&previous.cleaned_history);
        self.kept.clone_from(&previous.kept);
        (self.copied, self.origin) = (previous.copied, previous.origin);
    }

    /// Takes the arrivals of its records from `sources`, and forgets all others.
    pub(crate) fn note_arrivals<'a>(&mut self, sources: impl IntoIterator<Item = &'a Arrivals>) {
        let start = self.retired.iter().map(|it| it.extent.base).fold(self.start, Offset::min);
        self.arrivals = Arrivals::default();
        for source in sources {
            self.arrivals.include(source, start..self.end);
        }
    }

    pub(crate) fn note_purge(&mut self, now: Timestamp, previous_start: Offset) {
        extend_starts(&mut self.purges, now, previous_start);
    }

    pub(crate) fn note_deletion(&mut self, now: Timestamp, previous_start: Offset) {
        self.deleted_at = Some(now);
        extend_starts(&mut self.deletions, now, previous_start);
    }

    /// The log start offset before the `deletions` after a time, if there are any.
    #[must_use]
    pub fn start_before_deletions(&self, after: Timestamp) -> Option<Offset> {
        self.deletions.iter().filter(|(at, _)| *at > after).map(|(_, start)| Offset::ZERO.max(*start)).min()
    }

    /// Adds `retention` to the history if it is new in the manifest `id`. Beyond the maximum, the oldest value is forgotten.
    pub(crate) fn note_retention(&mut self, id: ObjectId) {
        let changed = self.retention.filter(|it| self.retention_history.last().is_none_or(|(_, last)| last != it));
        extend_history(&mut self.retention_history, changed.map(|it| (id, it)), |_| 0);
    }

    /// Adds the `cleaned_offset` of the manifest `id` to the history if it has changed. Beyond the maximum, the oldest two values
    /// become the higher one.
    pub(crate) fn note_cleaned(&mut self, id: ObjectId, previous: Offset) {
        let changed = (self.cleaned_offset != previous).then_some((id, previous));
        extend_history(&mut self.cleaned_history, changed, |history| {
            history[1].1 = history[1].1.max(history[0].1);
            0
        });
    }

    pub(crate) fn retired_extents(&self) -> Vec<Extent> {
        self.retired.iter().map(|retired| retired.extent).collect()
    }

    /// Raises the start, and returns the extents that end at or below it.
    pub(crate) fn trim(&mut self, start: Offset) -> Vec<Extent> {
        self.start = self.start.max(start);
        self.skipped.retain(|offsets| offsets.end > start);
        let ended = self.epochs.partition_point(|(_, first)| *first <= self.start).saturating_sub(1);
        self.epochs.drain(..ended);
        self.extents.drain(..self.extents.partition_point(|extent| extent.end <= self.start)).collect()
    }

    /// Without the extents that reach beyond the rewind's end.
    pub(crate) fn rewound(&self, rewind: Rewind) -> Manifest {
        let mut rest = Manifest { fingerprint: None, ..self.clone() };
        rest.extents.retain(|extent| extent.end <= rewind.end);
        rest.end = rest.extents.last().map_or(self.start.min(rewind.end), |last| last.end);
        rest.high_watermark = rest.end;
        rest.epochs.retain(|(_, first)| *first < rest.end);
        rest
    }

    /// Adds a segment. Unless it begins at `end`, everything before it must have been trimmed.
    pub(crate) fn push(&mut self, segment: Extent, epochs: &[(LeaderEpoch, Offset)]) {
        assert!(self.extents.last().is_none_or(|last| last.end == segment.base), "extents are contiguous");
        if self.extents.is_empty() {
            self.epochs.clear();
        }
        for &(epoch, first) in epochs {
            match self.epochs.last() {
                None => self.epochs.push((epoch, first.min(segment.base))),
                Some((last, _)) if *last < epoch => self.epochs.push((epoch, first)),
                Some(_) => {}
            }
        }
        (self.end, self.fingerprint) = (segment.end, None);
        self.extents.push(segment);
    }

    /// The next `count` segments to move into a page. The oldest and the newest stay, because retention and uploads need them.
    pub(crate) fn next_page(&self, count: usize) -> Option<std::ops::Range<usize>> {
        let candidates = self.extents.get(count..self.extents.len().checked_sub(1)?)?;
        let at = candidates.windows(count).position(|run| !run.iter().any(Extent::is_page))?;
        Some(count + at..2 * count + at)
    }

    /// Replaces segments by their page, and returns the page with its contents.
    pub(crate) fn make_page(&mut self, segments: std::ops::Range<usize>, id: ObjectId) -> (Extent, Bytes) {
        let listed = &self.extents[segments.clone()];
        let max_timestamp = listed.iter().map(|segment| segment.max_timestamp).max().unwrap_or(Timestamp::NONE);
        let (base, end) = (listed[0].base, listed[listed.len() - 1].end);
        let page = Extent { id, base, end, bytes: total_bytes(listed), max_timestamp, parts: 0 };
        let mut out = Writer::default();
        self.extents.splice(segments, [page]).for_each(|segment| segment.encode(&mut out));
        (page, out.finish("page"))
    }

    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = Writer::default();
        out.line(format_args!("topic {}", self.topic));
        out.line(format_args!("offsets {} {} {}", self.start, self.end, self.high_watermark));
        out.line(format_args!("uploaded {}", self.uploaded_at.0));
        self.fingerprint.iter().for_each(|crc| out.line(format_args!("last {crc}")));
        self.retention.iter().for_each(|it| out.line(format_args!("retention {}", it.fields())));
        self.retention_history.iter().for_each(|(id, it)| out.line(format_args!("applied {id} {}", it.fields())));
        if self.is_compacted {
            out.line(format_args!("compacted true"));
        }
        self.epochs.iter().for_each(|(epoch, first)| out.line(format_args!("epoch {epoch} {first}")));
        for (offset, time) in self.arrivals.steps() {
            out.line(format_args!("arrival {offset} {} {}", time.0, self.arrivals.end()));
        }
        self.extents.iter().for_each(|extent| extent.encode(&mut out));
        if self.cleaned_offset > Offset::ZERO {
            out.line(format_args!("cleaned {}", self.cleaned_offset));
        }
        self.cleaned_history.iter().for_each(|(id, offset)| out.line(format_args!("was-cleaned {id} {offset}")));
        self.copied.iter().for_each(|it| out.line(format_args!("copied {} {} {}", it.manifest, it.start, it.end)));
        for Retired { at, manifest, extent } in &self.retired {
            out.line(format_args!("retired {} {manifest} {}", at.0, extent.entry()));
        }
        self.purges.iter().for_each(|(at, start)| out.line(format_args!("purged {} {start}", at.0)));
        self.deleted_at.iter().for_each(|at| out.line(format_args!("deleted {}", at.0)));
        self.deletions.iter().for_each(|(at, start)| out.line(format_args!("deleted-from {} {start}", at.0)));
        self.skipped.iter().for_each(|it| out.line(format_args!("skipped {} {}", it.start, it.end)));
        self.kept.iter().for_each(|ids| out.line(format_args!("kept {} {}", ids.start(), ids.end())));
        self.origin.iter().for_each(|id| out.line(format_args!("origin {id}")));
        out.finish("manifest")
    }

    /// The error describes the defect.
    pub fn decode(bytes: &[u8]) -> Result<Manifest, String> {
        let mut manifest = Manifest::default();
        document::decode(bytes, "manifest", &mut |name, fields| {
            match name {
                "topic" => manifest.topic = fields.next::<String>()?.into(),
                "offsets" => {
                    (manifest.start, manifest.end) = (Offset(fields.next()?), Offset(fields.next()?));
                    manifest.high_watermark = Offset(fields.next()?);
                }
                "uploaded" => manifest.uploaded_at = Timestamp(fields.next()?),
                "last" => manifest.fingerprint = Some(fields.next()?),
                "retention" => manifest.retention = Some(Retention::decode(fields)?),
                "applied" => manifest.retention_history.push((fields.next()?, Retention::decode(fields)?)),
                "compacted" => manifest.is_compacted = fields.next()?,
                "epoch" => manifest.epochs.push((LeaderEpoch(fields.next()?), Offset(fields.next()?))),
                "arrival" => {
                    let (offset, time) = (Offset(fields.next()?), Timestamp(fields.next()?));
                    manifest.arrivals.raise(&[(offset, time)], offset..Offset(fields.next()?));
                }
                "cleaned" => manifest.cleaned_offset = Offset(fields.next()?),
                "was-cleaned" => manifest.cleaned_history.push((fields.next()?, Offset(fields.next()?))),
                "copied" => manifest.copied = Some(Uploaded::decode(fields)?),
                "purged" => manifest.purges.push((Timestamp(fields.next()?), Offset(fields.next()?))),
                "deleted" => manifest.deleted_at = Some(Timestamp(fields.next()?)),
                "deleted-from" => manifest.deletions.push((Timestamp(fields.next()?), Offset(fields.next()?))),
                "skipped" => manifest.skipped.push(Offset(fields.next()?)..Offset(fields.next()?)),
                "kept" => manifest.kept.push(fields.next()?..=fields.next()?),
                "origin" => manifest.origin = Some(fields.next()?),
                "retired" => {
                    let (at, last, mut extent) = (Timestamp(fields.next()?), fields.next()?, Vec::new());
                    Extent::decode(&fields.next::<String>()?, fields, &mut extent)?;
                    manifest.retired.extend(extent.pop().map(|extent| Retired { at, manifest: last, extent }));
                }
                _ => Extent::decode(name, fields, &mut manifest.extents)?,
            }
            Ok(())
        })?;
        ensure(manifest.start.min(manifest.end).min(manifest.high_watermark) >= Offset::ZERO, "an offset is negative")?;
        let covers = |(first, last): (&Extent, &Extent)| first.base <= manifest.start && last.end == manifest.end;
        let ends = manifest.extents.first().zip(manifest.extents.last());
        ensure(ends.map_or(manifest.start >= manifest.end, covers), "its extents do not cover its offsets")?;
        Ok(manifest)
    }
}

/// Beyond the maximum, the two entries that are closest for their age become one, which can only make a restore start earlier.
fn extend_starts(history: &mut Vec<(Timestamp, Offset)>, now: Timestamp, previous_start: Offset) {
    extend_history(history, Some((now, previous_start)), |starts| {
        let closeness =
            |at: &usize| crate::age_ms(now, starts[*at].0) / crate::age_ms(starts[*at].0, starts[at - 1].0).max(1);
        let at = (1..starts.len()).max_by_key(closeness).expect("there are several");
        starts[at - 1].0 = starts[at].0;
        at
    });
}

/// While the history is too long, `fold` merges an entry into a neighbor, and returns its position.
fn extend_history<T>(history: &mut Vec<T>, entry: Option<T>, fold: impl Fn(&mut [T]) -> usize) {
    history.extend(entry);
    while history.len() > HISTORY_MAX {
        let at = fold(history.as_mut_slice());
        history.remove(at);
    }
}

pub(crate) fn total_bytes(extents: &[Extent]) -> u64 {
    extents.iter().fold(0, |sum, extent| sum.saturating_add(extent.bytes))
}

/// The extent that covers `offset`.
pub(crate) fn covering(extents: &[Extent], offset: Offset) -> Option<Extent> {
    extents.get(extents.partition_point(|extent| extent.end <= offset)).filter(|extent| extent.base <= offset).copied()
}

pub(crate) fn decode_page(bytes: &[u8], page: &Extent) -> Decoded<Vec<Extent>> {
    let mut segments = Vec::new();
    document::decode(bytes, "page", &mut |name, fields| Extent::decode(name, fields, &mut segments))?;
    let offsets = segments.first().zip(segments.last()).map(|(first, last)| (first.base, last.end));
    ensure(
        offsets == Some((page.base, page.end)) && !segments.iter().any(Extent::is_page),
        "it does not match the manifest",
    )?;
    Ok(segments)
}

/// The segments of a page, or the segment itself.
pub(crate) fn read_segments(bucket: &dyn Bucket, keys: &PartitionKeys, extent: &Extent) -> Result<Vec<Extent>> {
    if !extent.is_page() {
        return Ok(vec![*extent]);
    }
    document::read(bucket, &keys.document(extent), BYTES_MAX, |bytes| decode_page(bytes, extent))
}
