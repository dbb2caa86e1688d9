//! Prints the metadata and the files of the partitions that keep a cluster unhealthy, for `--log` and `--trace`.

use super::RECOVERY_MS;
use super::flips::{batches, directory};
use crate::scenario::Sim;
use log::MemoryDisk;
use metadata::{Image, Partition};
use std::collections::BTreeSet;
use types::{Offset, PartitionIndex};

/// Fails the seed if a problem remains at the end of the time for recovery.
pub(super) fn expect_none(world: &Sim, problems: &[String]) {
    print(world, problems);
    assert!(problems.is_empty(), "unhealthy {RECOVERY_MS} ms after the last fault: {problems:?}");
}

/// `problems` name partitions as their directories are named.
pub(super) fn print(world: &Sim, problems: &[String]) {
    let say = |line: String| world.trace.say(world.now().at, format_args!("{line}"));
    for topic in newest_image(world).into_iter().flat_map(Image::topics).filter(|_| !problems.is_empty()) {
        let states = (0..topic.partition_count()).filter_map(|at| Some((at, topic.partition(PartitionIndex(at))?)));
        for (at, state) in states.filter(|(_, state)| state.is_reassigning()) {
            say(format!("{}-{at} is being reassigned: {state:?}", topic.name));
        }
    }
    for name in BTreeSet::from_iter(problems.iter().flat_map(|problem| problem.split(' '))) {
        let Some(state) = newest_state(world, name) else { continue };
        say(format!("{name} is {state:?}"));
        for (at, process) in world.processes.iter().enumerate() {
            let files = process.program.disks.iter().flat_map(MemoryDisk::files);
            for (path, text) in files.filter_map(|(path, bytes)| Some((path.clone(), describe(name, &path, &bytes)?))) {
                say(format!("process {at} has {path}: {text}"));
            }
        }
    }
}

/// The state of the partition with the directory `name`, in the newest metadata of any running node.
pub(super) fn newest_state(world: &Sim, name: &str) -> Option<Partition> {
    state_in(newest_image(world)?, name)
}

pub(super) fn newest_image(world: &Sim) -> Option<&Image> {
    newest_shard(world).map(|shard| &**shard.image())
}

/// The first shard of the running node that has the newest metadata.
pub(super) fn newest_shard(world: &Sim) -> Option<&broker::Shard> {
    world.processes.iter().filter_map(|it| Some(it.first_shard()?.shard())).max_by_key(|shard| shard.image().offset)
}

pub(super) fn state_in(image: &Image, name: &str) -> Option<Partition> {
    let (topic, index) = name.rsplit_once('-')?;
    image.topic_by_name(topic)?.partition(PartitionIndex(index.parse().ok()?)).cloned()
}

/// The offset that a checkpoint file has for the partition `name`.
pub(super) fn checkpointed(name: &str, checkpoint: &[u8]) -> Option<Offset> {
    let (topic, index) = name.rsplit_once('-')?;
    let offset = |line: &str| line.strip_prefix(&format!("{topic} {index} "))?.parse().ok();
    String::from_utf8_lossy(checkpoint).lines().find_map(offset).map(Offset)
}

/// What a file says about the partition `name`. A batch is `position:offsets@epoch`, with `!` if its checksum does not match.
fn describe(name: &str, path: &str, bytes: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(bytes);
    if directory(path) != name {
        let is_checkpoint = directory(path).is_empty() && path.ends_with("-checkpoint");
        return checkpointed(name, bytes).filter(|_| is_checkpoint).map(|offset| offset.to_string());
    }
    if !path.ends_with(".log") {
        return path.ends_with("-checkpoint").then(|| Vec::from_iter(text.lines().skip(2)).join(", "));
    }
    let (mut text, mut position) = (String::new(), 0);
    for (header, batch) in batches(bytes) {
        let (offsets, flaw) = (header.base_offset.0..header.next_offset().0, !record::crc_matches(batch));
        text += &format!("{position}:{offsets:?}@{}{} ", header.leader_epoch, if flaw { "!" } else { "" });
        position += batch.len();
    }
    Some(format!("{text}and {} other bytes", bytes.len() - position))
}
