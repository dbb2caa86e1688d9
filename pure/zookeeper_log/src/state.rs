//! One broker's state, with accessors that send no requests.

use crate::interface::{Config, Output};
use crate::position::Position;
use crate::purpose::Purpose;
use crate::write_queue::WriteQueue;
use crate::znodes::{self, Batch, Controller, Pointer};
use bytes::Bytes;
use quorum::{LeaderView, Voter};
use std::collections::BTreeMap;
use types::{Instant, LeaderEpoch, Now, Offset};

/// One broker's state machine for the metadata log in ZooKeeper.
pub struct ZooKeeperLog {
    pub(crate) config: Config,
    pub(crate) now: Now,
    pub(crate) has_session: bool,
    pub(crate) last_token: u64,
    pub(crate) in_flight: BTreeMap<u64, Purpose>,
    pub(crate) watched: BTreeMap<u64, Purpose>,
    pub(crate) delayed: Vec<(Instant, Purpose)>,
    /// Everything below was delivered.
    pub(crate) applied: Offset,
    pub(crate) last_epoch: LeaderEpoch,
    pub(crate) snapshot: Option<Pointer>,
    pub(crate) partial: PartialRead,
    /// The log has moved to KRaft.
    pub(crate) has_ended: bool,
    /// The offset at which the log was migrated back. Earlier snapshots are incomplete.
    pub(crate) resumed: Offset,
    pub(crate) continuity: Continuity,
    pub(crate) registration: Registration,
    pub(crate) election: Election,
    pub(crate) writer: Option<WriteQueue>,
    pub(crate) outputs: Vec<Output>,
}

impl ZooKeeperLog {
    #[must_use]
    pub fn new(config: Config, now: Now) -> ZooKeeperLog {
        let mut log = ZooKeeperLog {
            config,
            now,
            has_session: false,
            last_token: 0,
            in_flight: BTreeMap::new(),
            watched: BTreeMap::new(),
            delayed: Vec::new(),
            applied: Offset::ZERO,
            last_epoch: LeaderEpoch(0),
            snapshot: None,
            partial: PartialRead::default(),
            has_ended: false,
            resumed: Offset::ZERO,
            continuity: Continuity::default(),
            registration: Registration::default(),
            election: Election::default(),
            writer: None,
            outputs: Vec::new(),
        };
        log.config.registration = znodes::register(&log.config.registration, &log.as_voter());
        log
    }

    pub(crate) fn is_admitted(&self) -> bool {
        self.has_session && self.registration.owns_id && self.continuity.is_verified
    }

    /// Whether the snapshot pointer is current. Until it is, a missing batch may have been deleted because a snapshot
    /// covers it.
    pub(crate) fn knows_snapshot(&self) -> bool {
        self.watched.values().any(|purpose| *purpose == Purpose::Pointer)
    }

    #[must_use]
    pub fn take_outputs(&mut self) -> Vec<Output> {
        std::mem::take(&mut self.outputs)
    }

    /// When `Input::Wake` is due.
    #[must_use]
    pub fn next_wake(&self) -> Option<Instant> {
        self.delayed.iter().map(|(at, _)| *at).min()
    }

    #[must_use]
    pub fn epoch(&self) -> LeaderEpoch {
        self.writer.as_ref().map_or(self.last_epoch, |writer| writer.epoch)
    }

    /// The offset of the next record.
    #[must_use]
    pub fn log_end_offset(&self) -> Offset {
        self.writer.as_ref().map_or(self.applied, |writer| writer.end)
    }

    /// The furthest position that this broker has applied, in this run or an earlier one.
    #[must_use]
    pub fn position(&self) -> Option<&Position> {
        self.continuity.position.as_ref()
    }

    /// This node as a KRaft voter.
    pub(crate) fn as_voter(&self) -> Voter {
        let config = &self.config;
        Voter { id: config.node, directory: config.directory, endpoint: config.endpoint.clone() }
    }

    /// Whether the whole log can be read from ZooKeeper, after `resume`.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.snapshot.map_or(Offset::ZERO, |snapshot| snapshot.id.end_offset) >= self.resumed
    }
}

#[derive(Default)]
pub(crate) struct PartialRead {
    /// A batch that is stored in parts, and the parts read so far.
    pub batch: Option<(Batch, Vec<Bytes>)>,
    pub snapshot: Option<(Pointer, Vec<Bytes>)>,
}

#[derive(Default)]
pub(crate) struct Continuity {
    pub position: Option<Position>,
    /// The position being verified; `position` may advance meanwhile.
    pub verifying: Option<Position>,
    /// In this session.
    pub is_verified: bool,
    pub is_rolled_back: bool,
    /// The first and the end offset of records that are missing from the log.
    pub gap: Option<(Offset, Offset)>,
}

#[derive(Default)]
pub(crate) struct Registration {
    /// In this session.
    pub owns_id: bool,
    pub has_owned_id: bool,
    /// Since when another process has the id, and a description.
    pub conflict: Option<(Instant, String)>,
}

#[derive(Default)]
pub(crate) struct Election {
    /// The number of election attempts in this run.
    pub attempts: u64,
    /// The last candidacy, and the version of the epoch znode before it.
    pub candidacy: Option<(Controller, i32)>,
    /// Elected, but not yet at the end of the log: the epoch and the version of its znode.
    pub elected: Option<(LeaderEpoch, i32)>,
    /// The other controller that was last reported.
    pub reported: Option<LeaderView>,
    /// The last epoch whose failed controller this node deposed.
    pub deposed: Option<LeaderEpoch>,
    /// The other nodes go first in the next election.
    pub yields: bool,
    /// This node is degraded or in maintenance, so it delays every candidacy.
    pub is_unfit: bool,
    /// The latest epoch of the KRaft quorum that had the metadata before. Not every epoch has a record in the log.
    pub epoch_floor: LeaderEpoch,
    /// Whether `MARK` exists. Brokers of an older release did not create it.
    pub has_mark: bool,
}
