//! What a log directory's state file keeps about a log, so that recovery can detect damage.
//!
//! The [`SegmentList`] beside it describes each segment. Release 0.4 stored a summary without one, so the sizes of its sealed
//! segments are unknown at the first start, and recovery checks that each ends where the next begins.

use crate::checkpoint::{HEX_FIELD_BYTES, push_hex_field};
use crate::digest::{add_to_digest, hash};
use crate::epochs::Epochs;
use crate::log::Log;
use crate::segment::Segment;
use crate::segment::fingerprints::Fingerprint;
use crate::segment::list::{Listed, SegmentList};
use types::{LeaderEpoch, Offset, Timestamp};

const VERSION: &str = "3";

/// A description of a log's files at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The base offsets of the first and the active segment.
    pub(crate) first: Offset,
    pub(crate) active: Offset,
    pub(crate) end: Offset,
    sealed: Layout,
    /// Digests of the sealed segments' largest timestamps and transaction indexes.
    pub(crate) sealed_times: u32,
    pub(crate) sealed_aborted: u32,
    pub(crate) active_bytes: u32,
    pub(crate) active_max_timestamp: Timestamp,
    pub(crate) active_aborted: u32,
    /// The digest of the local records' leader epochs.
    pub(crate) epochs: u32,
    /// See `Log::own_epochs_from`.
    pub(crate) own_epochs_from: Offset,
    /// Those of the first and the active segment.
    fingerprints: [Fingerprint; 2],
    pub(crate) purged: Offset,
    /// See `Log::rebuilt`. Absent once the log has those records again.
    pub(crate) rebuilt: Option<(Offset, LeaderEpoch)>,
    pub(crate) has_remote_records: bool,
    /// An operation may have failed halfway, so the files need not match even after a clean shutdown.
    pub(crate) is_interrupted: bool,
}

impl Summary {
    /// That of a log that was never written.
    #[must_use]
    pub fn empty() -> Summary {
        Summary { active_max_timestamp: Timestamp::NONE, ..Summary::default() }
    }

    /// Printable ASCII without spaces.
    #[must_use]
    pub fn encode(&self) -> String {
        let fields = [
            self.first.0.cast_unsigned(),
            self.active.0.cast_unsigned(),
            self.end.0.cast_unsigned(),
            self.sealed.bytes,
            self.sealed.weighted_bytes,
            self.sealed_times.into(),
            self.sealed_aborted.into(),
            self.active_bytes.into(),
            // Shifted, so that an absent timestamp is short.
            self.active_max_timestamp.0.wrapping_add(1).cast_unsigned(),
            self.active_aborted.into(),
            self.epochs.into(),
            self.own_epochs_from.0.cast_unsigned(),
            self.fingerprints[0].0.into(),
            self.fingerprints[1].0.into(),
            // The combined fingerprints, which earlier releases take for unknown.
            0,
            0,
            self.purged.0.cast_unsigned(),
            u64::from(self.has_remote_records) | u64::from(self.is_interrupted) << 1,
        ];
        let rebuilt = self.rebuilt.map(|(offset, epoch)| [offset.0.cast_unsigned(), epoch.0.cast_unsigned().into()]);
        let mut text = String::with_capacity(fields.len() * HEX_FIELD_BYTES) + VERSION;
        fields.iter().chain(rebuilt.iter().flatten()).for_each(|field| push_hex_field(&mut text, ':', *field));
        text
    }

    /// `None` if the text is invalid or of an unknown version.
    #[must_use]
    pub fn decode(text: &str) -> Option<Summary> {
        let mut fields = text.split(':');
        fields.next().filter(|version| *version == VERSION)?;
        let mut next = || u64::from_str_radix(fields.next()?, 16).ok();
        let offset = |field: u64| i64::try_from(field).ok().map(Offset);
        let mut summary = Summary {
            first: offset(next()?)?,
            active: offset(next()?)?,
            end: offset(next()?)?,
            sealed: Layout { bytes: next()?, weighted_bytes: next()? },
            sealed_times: next()?.try_into().ok()?,
            sealed_aborted: next()?.try_into().ok()?,
            active_bytes: next()?.try_into().ok()?,
            active_max_timestamp: Timestamp(next()?.cast_signed().wrapping_sub(1)),
            active_aborted: next()?.try_into().ok()?,
            epochs: next()?.try_into().ok()?,
            own_epochs_from: offset(next()?)?,
            fingerprints: [Fingerprint(next()?.try_into().ok()?), Fingerprint(next()?.try_into().ok()?)],
            purged: offset(next().and(next()).and(next())?)?,
            ..Summary::default()
        };
        let flags = next().filter(|flags| *flags < 8)?;
        (summary.has_remote_records, summary.is_interrupted) = (flags & 1 != 0, flags & 2 != 0);
        if flags & 4 != 0 {
            // More fingerprints of an earlier release.
            fields.nth(3)?;
        }
        if let Some(committed) = fields.next() {
            let (committed, epoch) = (u64::from_str_radix(committed, 16), i32::from_str_radix(fields.next()?, 16));
            summary.rebuilt = Some((offset(committed.ok()?)?, LeaderEpoch(epoch.ok()?)));
        }
        fields.next().is_none().then_some(summary)
    }

    /// `stored`, if that was written with this summary. Otherwise the `files` make the list, without the sizes of the sealed ones.
    pub(crate) fn segment_list(&self, stored: &SegmentList, files: &[Offset]) -> SegmentList {
        let bounds = stored.0.first().zip(stored.0.last()).map(|(first, last)| (first.base, last.base, last.end));
        if bounds == Some((self.first, self.active, self.end)) {
            return stored.clone();
        }
        let mut bases = Vec::from_iter((self.first < self.active).then_some(self.first));
        bases.extend(files.iter().filter(|base| self.first < **base && **base < self.active));
        let ends = bases.iter().skip(1).chain([&self.active]);
        let sealed = bases.iter().zip(ends).map(|(base, end)| Listed::unknown(*base, *end));
        let mut active = Listed { bytes: Some(self.active_bytes), ..Listed::unknown(self.active, self.end) };
        (active.head.first, active.max_timestamp) = (self.fingerprints[1], self.active_max_timestamp);
        let mut list = Vec::from_iter(sealed.chain([active]));
        list[0].head.first = self.fingerprints[0];
        SegmentList(list)
    }

    /// Whether these are the leader epochs of the records that it describes.
    pub(crate) fn confirms(&self, epochs: &Epochs) -> bool {
        self.epochs == epochs.digest(self.first..self.end)
    }

    /// For a log that failed, perhaps halfway through an operation. Recovery never treats the result as final.
    #[must_use]
    pub fn interrupted(self) -> Summary {
        Summary { is_interrupted: true, ..self }
    }

    /// See [`Log::committed_before_rebuild`].
    #[must_use]
    pub fn committed_before_rebuild(&self, unclean_epoch: LeaderEpoch) -> Offset {
        committed_since(self.rebuilt, unclean_epoch)
    }

    #[must_use]
    pub fn is_interrupted(&self) -> bool {
        self.is_interrupted
    }
}

fn committed_since(rebuilt: Option<(Offset, LeaderEpoch)>, unclean_epoch: LeaderEpoch) -> Offset {
    rebuilt.filter(|(_, epoch)| *epoch >= unclean_epoch).map_or(Offset::ZERO, |(offset, _)| offset)
}

/// What the log directory knows about a log, besides Kafka's checkpoints.
#[derive(Clone, Copy, Debug, Default)]
pub struct Evidence {
    /// Kafka ran on the directory last, and not all of its logs are recovered yet.
    pub is_takeover: bool,
    /// `None` after Kafka or an older release.
    pub summary: Option<Summary>,
    /// The summary and the checkpoints were written at a clean shutdown, after everything was synced. Otherwise
    /// appends, truncations, retention and compaction may have followed.
    pub is_final: bool,
    /// No leader truncates this log, and missing records cannot be fetched again.
    pub is_only_replica: bool,
    /// Set if the log can be repaired. Recovery then changes nothing that would hide a loss, and requires the records below
    /// this offset.
    pub committed_offset: Option<Offset>,
    /// Only an election gives up records, because other replicas may have them. `vltava_accept_loss` has no effect.
    pub refuses_loss: bool,
}

/// A digest of the base offsets and sizes of segments. Empty ones do not count, because they may have no file.
///
/// It is only written. Nothing stops release 0.4 from starting on these files, and it would take other sums for a loss.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Layout {
    bytes: u64,
    /// The sum of each size times a hash of its base offset.
    weighted_bytes: u64,
}

impl Layout {
    fn of(sizes: impl Iterator<Item = (Offset, u64)>) -> Layout {
        sizes.fold(Layout::default(), |sum, (base, bytes)| Layout {
            bytes: sum.bytes.wrapping_add(bytes),
            weighted_bytes: sum.weighted_bytes.wrapping_add(bytes.wrapping_mul(hash(&[base.0]) | 1)),
        })
    }
}

pub(crate) fn times_digest(segments: &[Segment]) -> u32 {
    let used = segments.iter().filter(|segment| segment.bytes > 0);
    used.fold(0, |digest, it| add_to_digest(digest, &[it.base.0, it.max_timestamp.0, it.max_timestamp_offset.0]))
}

pub(crate) fn aborted_digest(segments: &[Segment]) -> u32 {
    segments.iter().fold(0, |digest, segment| digest.wrapping_add(segment.aborted_digest))
}

impl Log {
    /// Records that this log had committed records below `offset` when it was emptied in `epoch`.
    pub fn set_rebuilt(&mut self, offset: Offset, epoch: LeaderEpoch) {
        self.rebuilt = Some(Box::new((offset, epoch)));
    }

    /// The offset below which an emptied log knows that records were committed, although it may not have copied them yet. A later
    /// unclean election has given them up.
    #[must_use]
    pub fn committed_before_rebuild(&self, unclean_epoch: LeaderEpoch) -> Offset {
        committed_since(self.rebuilt.as_deref().copied(), unclean_epoch)
    }

    /// Reads no file.
    #[must_use]
    pub fn summary(&self) -> Summary {
        let (active, sealed) = self.segments.split_last().expect("a log always has an active segment");
        let first = self.segments[0].base;
        Summary {
            first,
            active: active.base,
            end: self.end,
            sealed: Layout::of(
                (0..sealed.len()).map(|at| self.listed(at)).map(|it| (it.base, it.bytes.unwrap_or(u32::MAX).into())),
            ),
            sealed_times: times_digest(sealed),
            sealed_aborted: aborted_digest(sealed),
            active_bytes: active.bytes,
            active_max_timestamp: active.max_timestamp,
            active_aborted: active.aborted_digest,
            epochs: self.epochs.digest(first..self.end),
            own_epochs_from: self.own_epochs_from,
            fingerprints: [self.segments[0].head().first, active.head().first],
            purged: self.purged_offset(),
            rebuilt: self.rebuilt.as_deref().copied().filter(|(committed, _)| *committed > self.high_watermark),
            has_remote_records: self.has_remote_records(),
            is_interrupted: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_round_trips_and_rejects_other_forms() {
        let sealed = Layout::of([(Offset(3), 700)].into_iter());
        let summary = Summary { end: Offset(17), active_max_timestamp: Timestamp::NONE, sealed, ..Summary::default() };
        let rebuilt = Summary { rebuilt: Some((Offset(40), LeaderEpoch(2))), ..summary };
        let with_markers = rebuilt.encode().replace(":0:28:2", ":4:9:5:1:2:28:2");
        assert!(with_markers != rebuilt.encode() && Summary::decode(&with_markers) == Some(rebuilt));
        for summary in [Summary::default(), summary, summary.interrupted(), rebuilt] {
            let text = summary.encode();
            assert_eq!(Summary::decode(&text), Some(summary));
            for bad in [&text[..text.len() - 2], &format!("{text}:0"), &format!("9{}", &text[1..]), ""] {
                assert_eq!(Summary::decode(bad), None, "{bad}");
            }
        }
    }

    #[test]
    fn the_hash_is_stable() {
        assert_eq!(hash(&[0]), 0xe220_a839_7b1d_cdaf);
    }
}
