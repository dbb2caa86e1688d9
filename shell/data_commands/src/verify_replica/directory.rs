//! A replica's directory, and what the checkpoints beside it say about the replica.

use super::inconclusive;
use server::checkpoint::{decode_offsets, decode_partition_metadata};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use terminal::error::CliError;
use vltava_client::{LeaderEpoch, NodeId, Offset, PartitionIndex, TopicId, TopicPartition};

pub struct ReplicaDirectory {
    pub partition: TopicPartition,
    pub topic_id: Option<TopicId>,
    /// The node whose log directory holds it, unless it was moved out.
    pub node: Option<NodeId>,
    /// The files that hold records, by base offset.
    pub segments: Vec<(Offset, PathBuf)>,
    /// The records below it are known to be deleted.
    pub log_start_offset: Offset,
    /// As of the last checkpoint, so later records may be committed too.
    pub high_watermark: Option<Offset>,
    /// Each leader epoch with its first offset.
    epochs: Vec<(LeaderEpoch, Offset)>,
}

impl ReplicaDirectory {
    pub fn open(given: &Path) -> Result<ReplicaDirectory, CliError> {
        let invalid = |why: &str| CliError::usage(format!("{} is not a replica's directory: {why}", given.display()));
        let path = given.canonicalize();
        let path = path.map_err(|error| CliError::missing(format!("cannot open {}: {error}", given.display())))?;
        let partition = path.file_name().and_then(|name| parse_partition(name.to_str()?));
        let partition = partition.ok_or_else(|| invalid("its name is not TOPIC-PARTITION"))?;
        let segments = list_segments(&path).map_err(|error| invalid(&error.to_string()))?;
        if segments.is_empty() {
            return Err(invalid("it has no segments"));
        }
        let topic_id = decode_partition_metadata(&read(&path.join("partition.metadata"))?);
        // Checkpoints name topics without their ids, so they may still describe a deleted topic of the same name.
        let ids = server::stored_topic_ids(|name| read(&path.with_file_name(name)))?;
        let is_outdated = topic_id.zip(ids.get(&partition.0)).is_some_and(|(id, stored)| id != *stored);
        let checkpoint = |name: &str| -> Result<Option<Offset>, CliError> {
            if is_outdated {
                return Ok(None);
            }
            Ok(decode_offsets(&read(&path.with_file_name(name))?).and_then(|offsets| offsets.get(&partition).copied()))
        };
        // A follower adopts the log start offset of a leader that lost its first segments. Unlike DeleteRecords, that
        // typically leaves it exactly at a segment boundary.
        let is_suspect = |start: &Offset| segments.iter().skip(1).any(|(base, _)| base == start);
        let start = checkpoint("log-start-offset-checkpoint")?.filter(|start| !is_suspect(start));
        Ok(ReplicaDirectory {
            topic_id,
            node: node_id(&path.with_file_name(""))?,
            epochs: parse_epochs(&read(&path.join("leader-epoch-checkpoint"))?),
            log_start_offset: start.unwrap_or(Offset::ZERO),
            high_watermark: checkpoint("replication-offset-checkpoint")?,
            partition,
            segments,
        })
    }

    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.epochs.iter().rfind(|(_, start)| *start <= offset).map(|(epoch, _)| *epoch)
    }

    /// The base offset of the next segment. Swap and quarantined files may overlap others, and so have no known end.
    pub fn segment_end(&self, base_offset: Offset, path: &Path) -> Offset {
        let is_live = |path: &Path| path.extension().is_some_and(|extension| extension == "log");
        let later = &self.segments[self.segments.partition_point(|(base, _)| *base <= base_offset)..];
        let next = later.iter().find(|(_, other)| is_live(other)).filter(|_| is_live(path));
        next.map_or(Offset(i64::MAX), |(base, _)| *base)
    }
}

/// The entries of a `leader-epoch-checkpoint`, after its version and count.
fn parse_epochs(bytes: &[u8]) -> Vec<(LeaderEpoch, Offset)> {
    let entry = |line: &str| {
        let (epoch, start) = line.split_once(' ')?;
        Some((LeaderEpoch(epoch.parse().ok()?), Offset(start.parse().ok()?)))
    };
    String::from_utf8_lossy(bytes).lines().skip(2).map_while(entry).collect()
}

/// Parses `TOPIC-PARTITION`, optionally with a suffix such as `.ID-stray`.
pub fn parse_partition(name: &str) -> Option<TopicPartition> {
    let parse = |name: &str| {
        let (topic, index) = name.rsplit_once('-')?;
        Some((topic.into(), PartitionIndex(index.parse().ok()?)))
    };
    parse(name).or_else(|| parse(name.rsplit_once('.')?.0))
}

/// Includes the result of an interrupted compaction and quarantined files, which may hold records that no segment has.
fn list_segments(directory: &Path) -> io::Result<Vec<(Offset, PathBuf)>> {
    let mut segments = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name();
        let Some((base, suffix)) = name.to_str().and_then(|name| name.split_once(".log")) else { continue };
        if let Ok(base @ 0..) = base.parse()
            && (matches!(suffix, "" | ".swap") || suffix.ends_with(".quarantined"))
        {
            segments.push((Offset(base), entry.path()));
        }
    }
    segments.sort();
    Ok(segments)
}

fn node_id(directory: &Path) -> Result<Option<NodeId>, CliError> {
    let Some(properties) = server::read_meta_properties(directory).map_err(inconclusive)? else { return Ok(None) };
    let lacks = || inconclusive(format!("the meta.properties in {} has no node id", directory.display()));
    properties.node_id().map(Some).ok_or_else(lacks)
}

/// A missing file reads as empty.
fn read(path: &Path) -> Result<Vec<u8>, CliError> {
    match std::fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        result => result.map_err(|error| inconclusive(format!("failed to read {}: {error}", path.display()))),
    }
}
