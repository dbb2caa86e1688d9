//! Hosts the committed metadata image and, while this node is the active controller, the controller state machine.
//!
//! Decisions use an image that includes uncommitted records; shards see them once committed. A node that joins or
//! restarts publishes no image until it has caught up, because a stale one could make it lead partitions that have
//! moved.

mod commands;
mod handover;
mod periodic_tasks;
mod publisher;
mod scrubs;
mod single_node;
mod snapshot_loading;
mod snapshots;
mod voter_features;

use crate::interface::metrics::MetadataLogMetrics;
use crate::interface::operation::{ControllerOp, ReplyTo};
use crate::membership::controller::publisher::Unseen;
use crate::membership::controller::snapshot_loading::Loading;
use crate::membership::metadata_store::MetadataStore;
use crate::membership::store_migration::{self, target_store};
use crate::membership::zookeeper_mirror;
use bytes::Bytes;
use metadata::config::Settings;
use metadata::controller::{Command, Controller, Decision, Liveness, Reply};
use metadata::{Delta, Image, Record, wire_version};
use quorum::{AppendError, Entry, SnapshotId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use types::limits::STRING_BYTES_MAX;
use types::{ErrorCode, Instant, LeaderEpoch, NodeId, Now, Offset, Rng, Uuid};

pub(crate) struct ControllerHost {
    pub store: MetadataStore,
    node: NodeId,
    /// The incarnation id of this node's broker.
    incarnation: Option<Uuid>,
    /// With all committed records applied.
    image: Image,
    /// The committed changes that are not published yet.
    delta: Delta,
    /// The offset after the last committed record.
    applied: Offset,
    /// A ZooKeeper session has been requested.
    pub has_session: bool,
    /// Where the quorum's log ended, if the metadata is moving back to ZooKeeper.
    pub ended: Option<SnapshotId>,
    /// The bytes committed since the last snapshot, or since startup.
    unsnapshotted_bytes: u64,
    /// A job is writing a snapshot.
    pub is_snapshotting: bool,
    loading: Loading,
    /// When the last scrub ended; `None` while one runs.
    scrubbed_at: Option<Instant>,
    /// The number of published images.
    published: u64,
    /// Replies that wait until all shards have applied an image.
    unseen: VecDeque<Unseen>,
    pub active: Option<Box<Active>>,
    /// The callers that wait for a quorum response, by token.
    pub quorum_requests: BTreeMap<u64, ReplyTo>,
    sessions_at: Option<Instant>,
    handed_over_at: Option<Instant>,
    pub woken_at: Option<Instant>,
    pub metrics: MetadataLogMetrics,
}

/// State that exists only on the active controller.
pub(crate) struct Active {
    epoch: LeaderEpoch,
    machine: Controller,
    liveness: Liveness,
    waiting: VecDeque<Decided>,
    /// When each broker's last heartbeat arrived.
    pub last_heartbeat: BTreeMap<NodeId, Instant>,
    /// The brokers whose heartbeat connection has closed since.
    pub lost: BTreeSet<NodeId>,
    /// When a registration was last logged as too old. Such a broker retries twice a second.
    refusal_logged_at: Option<Instant>,
    appended_at: Instant,
    activated_at: Instant,
    /// See `Active::must_hold`.
    held: Vec<(ControllerOp, ReplyTo)>,
}

/// A decision that is not committed yet.
struct Decided {
    end_offset: Offset,
    /// As they were appended.
    records: Vec<Bytes>,
    appended_at: Instant,
    to: Option<ReplyTo>,
    reply: Reply,
}

/// Why the metadata log cannot be used.
pub(crate) type Unusable = String;

impl ControllerHost {
    pub fn new(store: MetadataStore, node: NodeId, incarnation: Option<Uuid>) -> ControllerHost {
        ControllerHost {
            store,
            node,
            incarnation,
            image: Image::default(),
            delta: Delta::default(),
            applied: Offset::ZERO,
            has_session: false,
            ended: None,
            unsnapshotted_bytes: 0,
            is_snapshotting: false,
            loading: Loading::default(),
            scrubbed_at: Some(Instant(0)),
            published: 0,
            unseen: VecDeque::new(),
            active: None,
            quorum_requests: BTreeMap::new(),
            sessions_at: None,
            handed_over_at: None,
            woken_at: None,
            metrics: MetadataLogMetrics::default(),
        }
    }

    pub fn image(&self) -> &Image {
        &self.image
    }

    /// The offset after the last applied record.
    pub fn applied(&self) -> Offset {
        self.applied
    }

    /// The offset of the last applied record, as heartbeats report it.
    pub fn applied_offset(&self) -> Offset {
        Offset(self.applied.0 - 1)
    }

    pub fn commit(&mut self, entries: &[Entry], end_offset: Offset) -> Result<(), Unusable> {
        let mut decoded = metadata::decode_records(entries.iter().map(|entry| &entry.value))?;
        let ends_here =
            |record: &Record| !self.store.is_zookeeper() && target_store(record) == Some(store_migration::ZOOKEEPER);
        let last = decoded.iter().position(ends_here).map(|at| (at, &entries[at]));
        self.ended = last.map(|(_, last)| SnapshotId { end_offset: last.offset.plus(1), epoch: last.epoch });
        if let Some((at, _)) = last {
            decoded.truncate(at + 1);
        }
        let delta = self.image.apply_all(&decoded).map_err(|error| error.to_string())?;
        self.delta.merge(delta);
        // Before the first image, the records are those of earlier runs.
        if self.published > 0 {
            let is_unclean = |record: &&Record| matches!(record, Record::PartitionChange(change) if change.leader_recovery_state > 0);
            self.metrics.unclean_elections += decoded.iter().filter(is_unclean).count() as u64;
        }
        self.applied = self.ended.map_or(end_offset, |ended| ended.end_offset);
        self.unsnapshotted_bytes += entries.iter().map(|entry| entry.value.len() as u64).sum::<u64>();
        Ok(())
    }

    /// Measures the decisions that the next `commit`, up to `end_offset`, completes.
    pub fn note_commit_latency(&mut self, now: Instant, end_offset: Offset) {
        let waiting = self.active.iter().flat_map(|active| &active.waiting);
        for decided in waiting.take_while(|decided| decided.end_offset <= end_offset) {
            if decided.end_offset > self.applied && !decided.records.is_empty() {
                self.metrics.commits += 1;
                self.metrics.commit_us_sum +=
                    now.0.saturating_sub(decided.appended_at.0) / decided.records.len() as u64;
            }
        }
    }

    /// Makes this node the active controller. Everything committed before `epoch` has been applied.
    pub fn activate(&mut self, now: Now, given: &Settings, epoch: LeaderEpoch) {
        self.store.reopen();
        let machine = Controller::new(self.image.clone(), given.clone());
        let image = &self.image;
        self.store.show(|epoch| zookeeper_mirror::whole(image, epoch));
        let liveness = Liveness::new(&self.image, self.applied, session_timeout_ms(given, &self.image), now.at);
        self.active = Some(Box::new(Active {
            epoch,
            machine,
            liveness,
            waiting: VecDeque::new(),
            last_heartbeat: BTreeMap::new(),
            lost: BTreeSet::new(),
            refusal_logged_at: None,
            appended_at: now.at,
            activated_at: now.at,
            held: Vec::new(),
        }));
        if self.image.backup_writer().is_some() {
            // First of all: after a rollback, this controller's own records would soon pass the offset of the newest backup.
            let command = Command::EndBackupWriter { offset: self.applied_offset().0 };
            // It draws no random number. If the append fails, the claim of the bucket ends that writer.
            if self.decide(now, &command, None, &mut Rng::new(0)).1.is_err() {
                self.rebuild(given);
            }
        }
    }

    /// Takes the replies of the decisions that are now committed.
    fn take_decided(&mut self) -> Vec<(ReplyTo, Reply)> {
        let Some(active) = &mut self.active else {
            return Vec::new();
        };
        let mut replies = Vec::new();
        while let Some(decided) = active.waiting.pop_front_if(|first| first.end_offset <= self.applied) {
            replies.extend(decided.to.map(|to| (to, decided.reply)));
        }
        replies
    }

    /// Runs a command and appends its records. The reply goes to `to` once they are committed. `Ok(true)` means that it
    /// has nothing to wait for, and the caller delivers it.
    pub(super) fn decide(
        &mut self,
        now: Now,
        command: &Command,
        to: Option<ReplyTo>,
        rng: &mut Rng,
    ) -> (Decision, Result<bool, (ErrorCode, String)>) {
        let active = self.active.as_mut().expect("the caller is the active controller");
        let voters = self.store.quorum().into_iter().flat_map(|quorum| quorum.voters().iter());
        active.machine.set_voters(voters.map(|voter| voter.id));
        active.machine.set_time(now.at);
        let decision = active.machine.decide(command, rng);
        if decision.records.is_empty() && (active.waiting.is_empty() || to.is_none()) {
            return (decision, Ok(true));
        }
        let moves_to = decision.records.iter().find_map(target_store);
        if let Some(Err(reason)) = moves_to.map(|place| store_migration::check(&self.store, &self.image, place)) {
            return (decision, Err((ErrorCode::INVALID_CONFIG, reason.to_owned())));
        }
        let records: Vec<Bytes> = decision.records.iter().map(|record| record.encode(wire_version(record))).collect();
        // No node could start again with a string that the decoder refuses. Shorter records cannot have one.
        let mut long = records.iter().filter(|record| record.len() > STRING_BYTES_MAX);
        if long.any(|record| Record::decode(record.clone()).is_err()) {
            let why = format!("a name or value is too long to be stored: the limit is {STRING_BYTES_MAX} bytes");
            return (decision, Err((ErrorCode::INVALID_REQUEST, why)));
        }
        if !records.is_empty() {
            if let Err(error) = self.store.append(now, active.epoch, &records) {
                let refused = match error {
                    AppendError::NotLeader => (ErrorCode::NOT_CONTROLLER, String::new()),
                    AppendError::Refused(message) => (ErrorCode::KAFKA_STORAGE_ERROR, message),
                };
                return (decision, Err(refused));
            }
            active.appended_at = now.at;
        }
        if moves_to == Some(store_migration::ZOOKEEPER) && !self.store.is_zookeeper() {
            self.store.close();
        }
        let end_offset = self.store.log_end_offset();
        active.liveness.decided(&decision.records, end_offset, now.at);
        active.waiting.push_back(Decided {
            end_offset,
            records,
            appended_at: now.at,
            to,
            reply: decision.reply.clone(),
        });
        (decision, Ok(false))
    }

    /// Rebuilds the state machine without a failed decision, from the committed and the pending records.
    fn rebuild(&mut self, given: &Settings) {
        let Some(active) = &mut self.active else {
            return;
        };
        let mut image = self.image.clone();
        for decided in active.waiting.iter().filter(|decided| decided.end_offset > self.applied) {
            let records = metadata::decode_records(decided.records.iter()).expect("this node encoded them");
            image.apply_all(&records).expect("they were decided on this image");
        }
        active.machine = Controller::new(image, given.clone());
    }
}

fn session_timeout_ms(given: &Settings, image: &Image) -> u64 {
    u64::try_from(given.with_dynamic(image).get(setting!("broker.session.timeout.ms"))).unwrap_or(9_000)
}
