//! Detects that Kafka has used a log directory since Vltava last did, and replaces the `.vltava_*` files, which Kafka
//! neither updates nor removes.

use crate::replicas::directory_moves::FUTURE_DIR_SUFFIX;
use crate::replicas::metadata_updates::read_partition_metadata;
use crate::replicas::strays::parse_dir_name;
use crate::replicas::{CLEAN_SHUTDOWN, LAST_BOOT, TOPICS, encode_ids, read_ids, was_kafka};
use log::checkpoint::decode_partition_metadata;
use log::kafka::{TAKEOVER_MARKER, has_padded_indexes, mark_inherited, trim_time_index};
use log::{Disk, DiskError, DynDisk, ErrorKind};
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
pub(super) fn refresh(disk: &DynDisk) -> Result<Option<BTreeMap<Text, TopicId>>, DiskError> {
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
    begin_takeover(disk, &survey.topics)?;
    Ok(None)
}

/// Makes the verdict durable, in case this start is interrupted, and then removes the padding that it rests on. A second verdict
/// would apply Vltava's checkpoints by name, also to a topic that was created again.
fn begin_takeover(disk: &DynDisk, topics: &BTreeMap<Text, TopicId>) -> Result<(), DiskError> {
    let mut marked = Vec::new();
    for dir in disk.list("")? {
        if parse_dir_name(&dir).is_some() || dir.ends_with(FUTURE_DIR_SUFFIX) {
            match mark_inherited(disk, &dir) {
                Ok(()) => marked.push(dir),
                Err(error) => fail_if_padded(disk, &dir, error)?,
            }
        }
    }
    disk.remove(LAST_BOOT)?;
    disk.remove(TOPICS)?;
    for (name, bytes) in [(TAKEOVER_MARKER, Vec::new()), (TOPICS, encode_ids(topics))] {
        match disk.write_small(name, &bytes, true) {
            Err(error) if error.kind == ErrorKind::Full => disk.sync_folder("")?,
            written => written?,
        }
    }
    if disk.exists(TAKEOVER_MARKER) {
        for dir in &marked {
            trim_time_index(disk, dir).or_else(|error| fail_if_padded(disk, dir, error))?;
        }
    }
    Ok(())
}

/// Any other error is left to the partition's recovery. A full disk has to start, so that retention can free it.
fn fail_if_padded(disk: &DynDisk, dir: &str, error: DiskError) -> Result<(), DiskError> {
    if error.kind != ErrorKind::Full && has_padded_indexes(disk, dir).unwrap_or(false) { Err(error) } else { Ok(()) }
}

/// A partition that cannot be read is left to its own recovery, which reports the error.
fn survey(disk: &DynDisk) -> Result<Survey, DiskError> {
    let mut survey = Survey::default();
    for dir in disk.list("")? {
        let Some((topic, _)) = parse_dir_name(&dir) else { continue };
        survey.has_padded_indexes = survey.has_padded_indexes || has_padded_indexes(disk, &dir).unwrap_or(false);
        let metadata = read_partition_metadata(disk, &dir).unwrap_or_default();
        let Some(id) = decode_partition_metadata(&metadata) else { continue };
        survey.topics.entry(Text::from(topic)).or_insert(id);
        survey.all_ids.insert(id);
        // Vltava ends this file with a newline, Kafka does not.
        if !metadata.ends_with(b"\n") {
            survey.created_by_kafka.insert(Text::from(topic), id);
        }
    }
    Ok(survey)
}

#[cfg(test)]
mod tests {
    use super::*;
    use log::{Fault, MemoryDisk, Operation};

    #[test]
    fn a_takeover_fails_while_a_partition_keeps_its_padding() {
        let disk = MemoryDisk::new(1);
        disk.create_folder("t-0").unwrap();
        for (base, suffix) in [(0, "log"), (5, "log"), (5, "index"), (5, "timeindex")] {
            disk.write_small(&format!("t-0/{base:020}.{suffix}"), &vec![0; 120_000], true).unwrap();
        }
        let (path, kind) = ("t-0".to_owned(), ErrorKind::Failed);
        disk.inject(Fault { operation: Operation::Change, path, kind, after: 0, times: 1, torn_bytes: 0 });
        assert!(refresh(&DynDisk::new(&disk)).unwrap_err().message.contains("t-0"));
        assert_eq!(refresh(&DynDisk::new(&disk)).unwrap(), None);
        assert!(refresh(&DynDisk::new(&disk)).unwrap().is_some(), "the next start is not a takeover");
    }
}
