//! The states of a local replica.
//!
//! ```text
//! Waiting --> Loading --> Online <--> Moving
//!              |  ^         |           |
//!              v  |         v           |
//!      Offline, Repairing <-+-----------+        any state but Waiting --> Deleting
//! ```
//!
//! A replica without a directory skips `Loading`, and only a name that is still in use makes one wait.
//!
//! Operations run while a replica is `Online` or `Moving`, wait while it is `Loading`, and otherwise fail.

use crate::interface::operation::{PartitionOp, ReplyTo};
use crate::log_dir::{CheckpointRow, Freshness};
use crate::replicas::futures::{Future, Move};
use crate::replicas::repair::attempt::Repair;
use log::Trust;
use replica::{CheckpointOffsets, Completeness, Replica};
use types::{Instant, Offset, Text, TopicPartition};

pub(super) enum State {
    /// The directory of a deleted topic still has its name. Another shard is removing that.
    Waiting {
        since: Instant,
    },
    /// A job recovers its log.
    Loading(Box<Loading>),
    /// It leads or follows.
    Online(Box<Replica>),
    /// As `Online`, while a future replica copies it to another log directory.
    Moving(Box<Replica>, Box<Move>),
    Offline(Box<Offline>),
    /// As `Offline`, with `Cause::Damaged`.
    Repairing(Box<Offline>, Box<Repair>),
    /// It is no longer hosted here. Its directory is removed once no job refers to it.
    Deleting,
}

pub(super) struct Loading {
    /// The operations that wait for it.
    pub parked: Vec<(PartitionOp, ReplyTo)>,
    /// The offsets that recovery starts from.
    pub stored: CheckpointRow,
    /// Its move resumes once it is online.
    pub future: Option<Future>,
    /// It was offline, and counts as that until it is online.
    pub is_retry: bool,
    /// The repair that this ends, and that continues if it fails.
    pub repair: Option<Box<Repair>>,
}

impl Loading {
    pub fn new(stored: CheckpointRow, future: Option<Future>) -> Loading {
        Loading { parked: Vec::new(), stored, future, is_retry: false, repair: None }
    }
}

pub(super) struct Offline {
    /// It has no log, but keeps its role and its reason.
    pub replica: Box<Replica>,
    pub cause: Cause,
    /// What the checkpoints keep saying about it. `None` if its directory never had it.
    pub stored: Option<CheckpointRow>,
    /// It may be all that is left of the replica.
    pub future: Option<Future>,
}

/// Why a replica is offline, which decides what brings it back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// Its log directory is offline, or it may be in one that is. Needs a restart.
    Directory,
    /// Its log failed while it was online. Needs a restart.
    Failed,
    /// Its log could not be recovered. Needs a restart.
    Unrecovered,
    /// Its files are corrupt or missing. A repair or the operator's decision loads it again.
    Damaged,
    /// Its disk was full, or the source of its completed move failed. It is loaded again.
    Transient,
    /// It is the only replica, and its directory is gone. Needs that directory, or the operator's decision.
    Missing(Missing),
}

/// How far the operator has come in giving up a missing replica, which an unclean election does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Missing {
    Unreported,
    /// The metadata shows it, so any later directory there is the operator's decision.
    Reported,
    /// It starts again once its offsets are no longer checkpointed.
    GivenUp,
}

impl State {
    /// Whether it accepts operations, if only to park or fail them.
    pub fn is_hosted(&self) -> bool {
        !matches!(self, State::Waiting { .. } | State::Deleting)
    }

    pub fn replica(&self) -> Option<&Replica> {
        match self {
            State::Online(replica) | State::Moving(replica, _) => Some(replica),
            State::Offline(offline) | State::Repairing(offline, _) => Some(&offline.replica),
            State::Waiting { .. } | State::Loading(_) | State::Deleting => None,
        }
    }

    pub fn replica_mut(&mut self) -> Option<&mut Replica> {
        match self {
            State::Online(replica) | State::Moving(replica, _) => Some(replica),
            State::Offline(offline) | State::Repairing(offline, _) => Some(&mut offline.replica),
            State::Waiting { .. } | State::Loading(_) | State::Deleting => None,
        }
    }

    pub fn cause(&self) -> Option<Cause> {
        if let State::Offline(offline) | State::Repairing(offline, _) = self { Some(offline.cause) } else { None }
    }

    /// The rows of the replica in `directory` and of its future replica.
    pub fn rows(&self, directory: usize, topic: &Text, partition: TopicPartition) -> [Option<CheckpointRow>; 2] {
        let future_row = |future: &Option<Future>| future.as_ref().map(|future| future.stored.clone());
        match self {
            State::Waiting { .. } | State::Deleting => [None, None],
            State::Loading(loading) => {
                let is_replaced = loading.stored.freshness == Freshness::Replaced;
                let freshness = if is_replaced { Freshness::Replaced } else { Freshness::Running };
                let row = CheckpointRow { freshness, ..loading.stored.clone() };
                [Some(row), future_row(&loading.future)]
            }
            State::Online(replica) => [current_row(replica, directory, topic, partition), None],
            State::Moving(replica, moving) => {
                [current_row(replica, directory, topic, partition), Some(moving.row(replica))]
            }
            State::Offline(offline) | State::Repairing(offline, _) => {
                [offline.stored.clone(), future_row(&offline.future)]
            }
        }
    }
}

/// The row of a replica that is or was online.
pub(super) fn current_row(
    replica: &Replica,
    directory: usize,
    topic: &Text,
    partition: TopicPartition,
) -> Option<CheckpointRow> {
    let CheckpointOffsets { recovery_point, log_start_offset, cleaned_to } = replica.checkpoint_offsets()?;
    let is_replaced = replica.completeness() == Completeness::Replaced && replica.log().is_some();
    Some(CheckpointRow {
        freshness: if is_replaced { Freshness::Replaced } else { Freshness::Running },
        recovery_point,
        log_start_offset,
        cleaned_to,
        high_watermark: replica.high_watermark(),
        summary: replica.summary(),
        segments: replica.segment_list(),
        ..CheckpointRow::empty(directory, topic.clone(), partition)
    })
}

/// The offset below which a log had committed records that must still exist. A row without a summary may be that of an earlier topic.
pub(super) fn committed_offset(row: &CheckpointRow, trust: Trust) -> Offset {
    match trust {
        _ if row.summary.is_none() => Offset::ZERO,
        Trust::PowerLost => row.high_watermark.min(row.recovery_point),
        Trust::Stopped | Trust::Killed => row.high_watermark,
    }
}
