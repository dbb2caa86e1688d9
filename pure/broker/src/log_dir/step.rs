//! The steps of a plan for a log directory, and the only function that performs them.

use super::{MetaProperties, State, kafka_checkpoints, markers, replica_dirs, shutdown_marker, state};
use log::kafka::{has_padded_indexes, mark_inherited, trim_time_index};
use log::{Disk, DiskError, DiskResult, DynDisk, ErrorKind};
use std::fmt;
use types::TopicId;

/// One change to a log directory. It is durable when it returns, and a plan may be interrupted after any of its steps.
#[derive(Debug)]
pub(crate) enum Step {
    WriteProperties(MetaProperties),
    /// Keeps a voter that may have lost votes and records from voting before it has caught up.
    BeginCatchUp,
    /// The directory has lost its metadata log, but is still the one that the quorum counts on.
    BeginRepair,
    WriteState(State),
    /// Records that Kafka wrote `replicas` last, and then removes the padding that shows it. A second takeover would apply Vltava's
    /// checkpoints by name, also to a topic that was created again.
    TakeOver {
        state: State,
        replicas: Vec<String>,
    },
    CreateStartOffsets,
    /// Precedes every write to a log, so that a crash is detected.
    RemoveShutdownMarker,
    /// Gives the replica directory `name` the id that the state file has for it.
    RestoreTopicId {
        name: String,
        topic: TopicId,
    },
    /// Keeps a file or directory under a name that no broker loads.
    SetAside {
        name: String,
        new_name: String,
        reason: &'static str,
    },
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Step::WriteProperties(properties) => {
                let entries: Vec<String> =
                    properties.entries().map(|(name, value)| format!("{name}={value}")).collect();
                write!(f, "write {}: {}", MetaProperties::FILE, entries.join(", "))
            }
            Step::BeginRepair => write!(f, "create {}: the metadata log is lost", quorum::REPAIRING),
            Step::BeginCatchUp => {
                write!(f, "record that this node must catch up with the metadata log before it votes")
            }
            Step::WriteState(..) => write!(f, "record the node's log directories and its part in the quorum"),
            Step::TakeOver { state, .. } => {
                write!(f, "take over from Kafka, with the checkpointed offsets of {} replicas", state.replicas.len())
            }
            Step::CreateStartOffsets => write!(f, "create {}", kafka_checkpoints::START_OFFSETS),
            Step::RemoveShutdownMarker => write!(f, "remove {}", shutdown_marker::FILE),
            Step::RestoreTopicId { name, topic } => write!(f, "write the topic id {topic} to {name}"),
            Step::SetAside { name, new_name, reason } => write!(f, "rename {name} to {new_name}, because {reason}"),
        }
    }
}

/// Performs the steps in order, up to the first that fails.
pub(crate) fn apply(disk: &DynDisk, steps: &[Step]) -> DiskResult<()> {
    steps.iter().try_for_each(|step| match step {
        Step::WriteProperties(properties) => super::write(disk, MetaProperties::FILE, &properties.encode()),
        Step::BeginRepair => quorum::begin_repair(disk),
        Step::BeginCatchUp => super::write(disk, quorum::CATCHING_UP, &[]),
        Step::WriteState(state) => state.write(disk),
        Step::TakeOver { state, replicas } => take_over(disk, state, replicas),
        Step::CreateStartOffsets => kafka_checkpoints::create_start_offsets(disk).or_else(unless_full),
        Step::RemoveShutdownMarker => super::remove(disk, shutdown_marker::FILE),
        Step::RestoreTopicId { name, topic } => replica_dirs::write_topic_id(disk, name, *topic).or_else(unless_full),
        Step::SetAside { name, new_name, .. } => disk.rename(name, new_name).and_then(|()| disk.sync_folder("")),
    })
}

/// A node has to start on a full disk, so that retention can free it.
fn unless_full(error: DiskError) -> DiskResult<()> {
    if error.kind == ErrorKind::Full { Ok(()) } else { Err(error) }
}

fn take_over(disk: &DynDisk, state: &State, replicas: &[String]) -> DiskResult<()> {
    // Any other error is left to the replica's recovery.
    let fail_if_padded =
        |name, error| if has_padded_indexes(disk, name).unwrap_or(false) { unless_full(error) } else { Ok(()) };
    let mut marked = Vec::new();
    for name in replicas {
        match mark_inherited(disk, name) {
            Ok(()) => marked.push(name),
            Err(error) => fail_if_padded(name, error)?,
        }
    }
    if let Err(error) = state.write(disk) {
        // Without Vltava's files, the next start also reads Kafka's.
        unless_full(error)?;
        return markers::forget_replicas(disk).and_then(|()| super::remove(disk, state::FILE));
    }
    marked.into_iter().try_for_each(|name| trim_time_index(disk, name).or_else(|error| fail_if_padded(name, error)))
}
