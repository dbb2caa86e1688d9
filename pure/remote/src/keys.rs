//! The names of objects. All are below `PREFIX/CLUSTER_ID`, apart from the server's `PREFIX/access-checks/RANDOM`.
//!
//! ```text
//! metadata/OFFSET-TIME-WRITER.metadata
//! deleted/TOPIC_ID/OFFSET-TIME.metadata
//! topics/TOPIC_ID/PARTITION/manifests/ID.{claim,manifest,conflict,purge,rebuild}
//! topics/TOPIC_ID/PARTITION/segments/BASE_OFFSET-ID.{PART.log,index,page}
//! ```
//!
//! `ID` is `EPOCH_GENERATION_METADATA_NUMBER`, compared numerically in that order. Its first three fields are the
//! writer's [`Term`]. In an undeleted copy, `METADATA` is 2^63 - 1. In `CLUSTER_ID`, each byte other than a letter, a
//! digit, `-` and `_` is written as `=` and two hexadecimal digits.
//!
//! | Suffix | Contents |
//! |---|---|
//! | `.log` | Whole batches, byte for byte as in Kafka's segment. A `trailer` may follow. |
//! | `.index` | The chunks, aborted transactions and producers of a segment that has no trailer |
//! | `.manifest` | The partition's segments. The highest id since the last restore is current. |
//! | `.page` | 128 older segments of a manifest |
//! | `.claim` | Empty. A leader writes it before anything else, and it fences lower terms. |
//! | `.conflict` | Empty. A leader's log contradicted this manifest, so later ones must prove that theirs agree. |
//! | `.purge` | Empty. This manifest's `retired` entries were erased. Without it, their absence is damage. |
//! | `.rebuild` | Empty. A purge found superseded values in this manifest, so the log is uploaded again. |
//! | `.metadata` | A backup of the cluster's metadata, or of one deleted topic's; see `cluster` |
//!
//! A segment's parts are numbered from 0. Each has at most 16 MiB, unless a batch is larger than 4 MiB. In the batches
//! of an undeleted copy, producer ids have bit 62 set.

use crate::Extent;
use std::fmt::{self, Write};
use std::str::FromStr;
use std::sync::Arc;
use types::{LeaderEpoch, Offset, TopicPartition};

/// Bounds a generation that is taken from a metadata offset, which leaves room to count on from it.
const GENERATION_MODULUS: u64 = 1 << 31;

/// One leader's right to write a partition's objects. It is part of every name, and the highest one wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Term {
    pub leader_epoch: LeaderEpoch,
    /// Rises with each claim within a leader epoch. A leader's generation is at least `metadata_offset` modulo 2^31, so
    /// it also rises in an emptied bucket.
    pub generation: u32,
    /// An offset of the metadata log at which the topic existed.
    pub metadata_offset: u64,
}

/// Names a remote segment or a page.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ObjectId {
    pub term: Term,
    pub number: u64,
}

/// Manifests are numbered from the same counter.
pub type ManifestId = ObjectId;

impl ObjectId {
    /// Counts up, and returns the new value.
    pub(crate) fn advance(&mut self) -> ObjectId {
        self.number += 1;
        *self
    }
}

impl Term {
    /// The term after `newest` for a leader, unless a later leader has claimed the partition.
    ///
    /// The generation follows the metadata offset, so that it also exceeds those of objects that are away and may be put back.
    pub(crate) fn after(newest: Option<Term>, leader_epoch: LeaderEpoch, metadata_offset: u64) -> Option<Term> {
        let generation = match newest {
            Some(newest) if newest.leader_epoch > leader_epoch => return None,
            Some(newest) if newest.leader_epoch == leader_epoch => newest.generation.checked_add(1)?,
            Some(_) | None => 0,
        };
        let least = u32::try_from(metadata_offset % GENERATION_MODULUS).expect("the modulus fits");
        Some(Term { leader_epoch, generation: least.max(generation), metadata_offset })
    }
}

impl fmt::Display for ObjectId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Term { leader_epoch, generation, metadata_offset } = self.term;
        write!(f, "{leader_epoch}_{generation}_{metadata_offset}_{}", self.number)
    }
}

impl FromStr for ObjectId {
    type Err = ();

    fn from_str(text: &str) -> Result<ObjectId, ()> {
        let mut numbers = text.split('_').map(|digits| digits.parse::<u64>().map_err(drop));
        let mut next = || numbers.next().ok_or(())?;
        let leader_epoch = LeaderEpoch(next()?.try_into().map_err(drop)?);
        let term = Term { leader_epoch, generation: next()?.try_into().map_err(drop)?, metadata_offset: next()? };
        let id = ObjectId { term, number: next()? };
        if id.to_string() == text { Ok(id) } else { Err(()) }
    }
}

/// The id in a key of a partition, and what follows it. `None` for an object that Vltava did not write.
pub(crate) fn parse(key: &str) -> Option<(ObjectId, &str)> {
    let (stem, suffix) = key.rsplit('/').next()?.split_once('.')?;
    Some((stem.rsplit('-').next()?.parse().ok()?, suffix))
}

pub(crate) const CLAIM: &str = "claim";
pub(crate) const CONFLICT: &str = "conflict";
pub(crate) const MANIFEST: &str = "manifest";
pub(crate) const PURGE: &str = "purge";
pub(crate) const REBUILD: &str = "rebuild";

/// The keys of one partition.
#[derive(Clone, Debug)]
pub struct PartitionKeys(Arc<str>);

impl PartitionKeys {
    #[must_use]
    pub fn new(cluster_id: &str, partition: TopicPartition) -> PartitionKeys {
        PartitionKeys(format!("{}/{}/{}", topics(cluster_id), partition.topic, partition.partition).into())
    }

    pub(crate) fn cluster_id(&self) -> String {
        self.0.split('/').next().and_then(unescape).expect("the keys begin with the escaped id")
    }

    #[must_use]
    pub fn manifests(&self) -> String {
        format!("{}/manifests", self.0)
    }

    #[must_use]
    pub fn segments(&self) -> String {
        format!("{}/segments", self.0)
    }

    #[must_use]
    pub fn claim(&self, term: Term) -> String {
        format!("{}/{}.{CLAIM}", self.manifests(), ObjectId { term, number: 0 })
    }

    #[must_use]
    pub fn manifest(&self, id: ManifestId) -> String {
        format!("{}/{id}.{MANIFEST}", self.manifests())
    }

    /// Says that the retired extents of that manifest were erased by intent.
    pub(crate) fn purge(&self, id: ManifestId) -> String {
        format!("{}/{id}.{PURGE}", self.manifests())
    }

    /// Asks the leader to upload a compacted log again, if its copy is as old as that manifest.
    pub(crate) fn rebuild(&self, id: ManifestId) -> String {
        format!("{}/{id}.{REBUILD}", self.manifests())
    }

    /// Says that a leader has found its log in conflict with that manifest.
    pub(crate) fn conflict(&self, id: ManifestId) -> String {
        format!("{}/{id}.{CONFLICT}", self.manifests())
    }

    /// The page, or the index of a segment.
    #[must_use]
    pub fn document(&self, extent: &Extent) -> String {
        self.object(extent, if extent.is_page() { "page" } else { "index" })
    }

    #[must_use]
    pub fn part(&self, segment: &Extent, part: u32) -> String {
        self.object(segment, format_args!("{part}.log"))
    }

    /// All objects that an extent may have, but not the segments of a page.
    #[must_use]
    pub fn all(&self, extent: &Extent) -> Vec<String> {
        (0..extent.parts).map(|part| self.part(extent, part)).chain([self.document(extent)]).collect()
    }

    /// The prefix of the extents that begin at `base`. Keys sort by it.
    pub(crate) fn at(&self, base: Offset) -> String {
        format!("{}/{:020}", self.segments(), base.0)
    }

    fn object(&self, extent: &Extent, suffix: impl fmt::Display) -> String {
        format!("{}-{}.{suffix}", self.at(extent.base), extent.id)
    }
}

pub(crate) fn topics(cluster_id: &str) -> String {
    format!("{}/topics", root(cluster_id))
}

/// The directory of a cluster's objects. A rehearsal reads those of its source.
pub(crate) fn root(cluster_id: &str) -> String {
    escape(crate::rehearsal::source(cluster_id).unwrap_or(cluster_id))
}

/// A cluster id can be any text. The result is one path segment that needs no URL encoding.
pub(crate) fn escape(text: &str) -> String {
    text.bytes().fold(String::new(), |mut escaped, byte| {
        match byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_' {
            true => escaped.push(char::from(byte)),
            false => write!(escaped, "={byte:02x}").expect("a string takes everything"),
        }
        escaped
    })
}

pub(crate) fn unescape(name: &str) -> Option<String> {
    let mut pieces = name.split('=');
    let mut bytes = Vec::from(pieces.next()?);
    for piece in pieces {
        bytes.push(u8::from_str_radix(piece.get(..2)?, 16).ok()?);
        bytes.extend(piece[2..].bytes());
    }
    String::from_utf8(bytes).ok()
}
