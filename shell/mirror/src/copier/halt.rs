//! Why a partition is not being copied.
//!
//! A link never truncates a mirror by itself. It stops the partition, which stays readable, and safe points wait for
//! it. A partition for which the source returns neither records nor an error is reported as failing after 15 s, and
//! continues by itself.
//!
//! Until a partition's first safe point, the source's retention does not stop it: the copy continues at the source's
//! start, and deletes the older records here too. With its own retention, the link keeps those and notes the gap, but
//! stops a compacted topic.

use crate::Error;
use std::fmt;
use std::ops::Range;
use types::Offset;

const CHOICES: &str = "Delete the topic here to copy it again, or keep this copy with `vltava mirror failover`";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Halt {
    /// A retry may succeed.
    Failed(Error),
    /// The source has offsets that it neither returns nor shows to be empty. The lane keeps fetching them.
    Withheld(Range<Offset>),
    /// The next batch may use a schema that is not here, and the last copy of the schemas has failed.
    AwaitsSchema(Error),
    /// An outdated source broker looks the same, so this is no proof of a divergence.
    SourceBehind {
        source_end: Offset,
        end: Offset,
    },
    Deleted,
    Recreated,
    Outrun(Range<Offset>),
    OldFormat {
        magic: i8,
        offset: Offset,
    },
    Diverged(Offset),
    Compacted {
        delete_retention_ms: i64,
    },
}

impl Halt {
    /// The evidence may disappear, so the controller stores it. The other causes are checked again and again.
    pub fn is_final(&self) -> bool {
        matches!(self, Halt::Diverged(_) | Halt::Compacted { .. })
    }

    pub fn in_source(error: Error) -> Halt {
        Halt::Failed(error.context("cannot read it from the source"))
    }

    pub fn here(error: Error) -> Halt {
        Halt::Failed(error.context("cannot append to it here"))
    }
}

impl fmt::Display for Halt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Halt::Failed(error) => error.fmt(f),
            Halt::Withheld(Range { start, end }) => write!(
                f,
                "the source returns no records at offset {start}, although its log ends at {end}. The link keeps trying; \
                 check the source's load and its reads from tiered storage"
            ),
            Halt::AwaitsSchema(error) => write!(f, "its next records wait for their schemas: {error}"),
            Halt::SourceBehind { source_end, end } => write!(
                f,
                "the source's log, which ends at offset {source_end}, is older than this copy, which ends at {end}: the source \
                 has lost records or recreated the topic. {CHOICES}"
            ),
            Halt::Deleted => write!(f, "the source has deleted it; this copy stays"),
            Halt::Recreated => write!(f, "the source has deleted and recreated the topic. {CHOICES}"),
            Halt::Outrun(Range { start, end }) => write!(
                f,
                "the source deleted offsets {start} to {} before they were copied. Continue without them with `vltava mirror \
                 alter LINK --allow-gaps TOPIC`, or delete the topic here to copy it again",
                end.plus(-1)
            ),
            Halt::OldFormat { magic, offset } => write!(
                f,
                "offset {offset} has message format v{magic} of Kafka before 0.11, which cannot be mirrored. Raise the source's \
                 message.format.version and delete the old records there, or exclude the topic"
            ),
            Halt::Diverged(offset) => write!(
                f,
                "the source has diverged at or before offset {offset}: it has lost records that were copied, or recreated the \
                 topic. {CHOICES}"
            ),
            Halt::Compacted { delete_retention_ms } => write!(
                f,
                "the copy was behind for longer than delete.retention.ms={delete_retention_ms}, so the source may have removed \
                 tombstones that it lacks. Raise that setting in the source, then delete the topic here to copy it again"
            ),
        }
    }
}
