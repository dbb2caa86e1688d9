//! Detects that Kafka has used a log directory since Vltava last did, and replaces the `.vltava_*` files, which Kafka
//! neither updates nor removes.

use crate::replicas::metadata_updates::read_partition_metadata;
use crate::replicas::strays::parse_folder;
use crate::replicas::{CLEAN_SHUTDOWN, LAST_BOOT, TOPICS, encode_ids, read_ids, was_kafka};
use log::checkpoint::{Offsets, decode_partition_metadata, encode_offsets};
use log::kafka::{TAKEOVER_MARKER, active_base, has_padded_indexes, is_created_by_kafka, read_marker};
use log::{Disk, DiskError, ErrorKind};
use std::collections::{BTreeMap, BTreeSet};
use types::{Text, TopicId};

/// What the partition directories reveal.
#[derive(Default)]
struct Survey {
    topics: BTreeMap<Text, TopicId>,
    created_by_kafka: BTreeMap<Text, TopicId>,
    /// Includes the ids of deleted topics whose name is in use again.
    all_ids: BTreeSet<TopicId>,
    has_padded_indexes: bool,
}

/// Returns the ids of the topics that the checkpoints describe, or `None` if the checkpoints apply by name.
pub(super) fn refresh<D: Disk>(disk: &D) -> Result<Option<BTreeMap<Text, TopicId>>, DiskError> {
    let known = read_ids(disk, TOPICS);
    let kafka_stopped = was_kafka(disk)?;
    // Kafka removes the clean shutdown marker when it starts, so Vltava's own proves that it has not.
    if !kafka_stopped && disk.exists(CLEAN_SHUTDOWN) {
        return Ok(known);
    }
    let survey = survey(disk)?;
    let is_first_start = known.is_none() && !disk.exists(LAST_BOOT) && !survey.created_by_kafka.is_empty();
    if !(kafka_stopped || survey.has_padded_indexes || is_first_start) {
        // Kafka may have died during its shutdown, after it trimmed the indexes.
        let Some(mut known) = known else { return Ok(None) };
        for (topic, id) in survey.created_by_kafka {
            if known.get(&topic).is_none_or(|known| !survey.all_ids.contains(known)) {
                known.insert(topic, id);
            }
        }
        return Ok(Some(known));
    }
    // Recovery trims the indexes, so the verdict has to be durable first, in case this start is interrupted.
    disk.remove(LAST_BOOT)?;
    disk.remove(TOPICS)?;
    // A partition that cannot be recovered keeps its padded indexes, so they do not prove that Kafka has run again.
    let earlier = if kafka_stopped { None } else { read_marker(disk)? };
    if !write_if_space(disk, TAKEOVER_MARKER, &encode_offsets(&last_segments(disk, earlier)?))? {
        write_if_space(disk, TAKEOVER_MARKER, &[])?;
    }
    write_if_space(disk, TOPICS, &encode_ids(&survey.topics))?;
    Ok(None)
}

/// Returns false if the disk is full. The directory is synced either way.
fn write_if_space<D: Disk>(disk: &D, name: &str, bytes: &[u8]) -> Result<bool, DiskError> {
    match disk.write_small(name, bytes, true) {
        Err(error) if error.kind == ErrorKind::Full => disk.sync_folder("").map(|()| false),
        written => written.map(|()| true),
    }
}

/// The content of the takeover marker. In an `earlier` one, only the partitions that Kafka left open are updated.
fn last_segments<D: Disk>(disk: &D, earlier: Option<Offsets>) -> Result<Offsets, DiskError> {
    let (is_new, mut bases) = (earlier.is_none(), earlier.unwrap_or_default());
    for folder in disk.list("")? {
        if let Some((topic, index)) = parse_folder(&folder)
            && !topic.contains(char::is_whitespace)
            && (is_new || has_padded_indexes(disk, &folder).unwrap_or(false))
            && let Ok(Some(base)) = active_base(disk, &folder)
        {
            bases.insert((Text::from(topic), index), base);
        }
    }
    Ok(bases)
}

/// A partition that cannot be read is left to its own recovery, which reports the error.
fn survey<D: Disk>(disk: &D) -> Result<Survey, DiskError> {
    let mut survey = Survey::default();
    for folder in disk.list("")? {
        let Some((topic, _)) = parse_folder(&folder) else { continue };
        survey.has_padded_indexes = survey.has_padded_indexes || has_padded_indexes(disk, &folder).unwrap_or(false);
        let metadata = read_partition_metadata(disk, &folder).unwrap_or_default();
        let Some(id) = decode_partition_metadata(&metadata) else { continue };
        survey.topics.entry(Text::from(topic)).or_insert(id);
        survey.all_ids.insert(id);
        if is_created_by_kafka(&metadata) {
            survey.created_by_kafka.insert(Text::from(topic), id);
        }
    }
    Ok(survey)
}
