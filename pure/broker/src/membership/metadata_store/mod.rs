//! The metadata store: the KRaft quorum or ZooKeeper, behind one interface. `store_migration` switches between them.

pub(crate) mod local_copy;

use bytes::Bytes;
use local_copy::CopyWriter;
use log::{Disk, DynDisk, Trust};
use quorum::{AppendError, Description, Output, Quorum, SnapshotId, Voter};
use types::{ErrorCode, Instant, LeaderEpoch, NodeId, Now, Offset, Rng};
use zookeeper_log::{MirrorChange, Operation, ZooKeeperLog};

pub(crate) struct MetadataStore {
    backend: Backend,
    /// The ZooKeeper that the metadata came from and may return to.
    former: Option<Box<ZooKeeperLog>>,
    /// Appends are rejected, because the metadata is migrating.
    is_closed: bool,
    /// Appends to ZooKeeper are rejected, because they might not be mirrored. The session ends with the process, and the
    /// leadership with it.
    is_stopping: bool,
    /// The quorum's log is still on disk, although it is no longer the store.
    has_old_log: bool,
    resources: StoreResources,
    pub local_copy: CopyWriter,
}

enum Backend {
    Quorum(Box<Quorum>),
    ZooKeeper(Box<ZooKeeperLog>),
}

/// What this node needs to open either store.
pub(crate) struct StoreResources {
    pub disk: DynDisk,
    pub quorum: quorum::Config,
    /// `None` if no ZooKeeper is configured.
    pub zookeeper_log: Option<zookeeper_log::Config>,
}

/// An action or event from the store.
pub(crate) enum StoreOutput {
    Quorum(Output),
    ZooKeeper {
        token: u64,
        operation: Operation,
    },
    /// The log has ended in ZooKeeper and continues in a quorum.
    Moved {
        id: SnapshotId,
        voters: Vec<Voter>,
    },
    /// The metadata returned to ZooKeeper while this node was out of contact with the quorum.
    Returned,
}

impl MetadataStore {
    /// A metadata log on disk takes precedence over ZooKeeper.
    pub fn open(
        resources: StoreResources,
        is_quorum: bool,
        now: Now,
        trust: Trust,
        rng: Rng,
    ) -> Result<MetadataStore, String> {
        let backend = match resources.zookeeper_log.clone().filter(|_| !is_quorum) {
            Some(config) => {
                let mut zookeeper_log = Box::new(ZooKeeperLog::new(config, now));
                if let Some(copy) = local_copy::read(&resources.disk)? {
                    zookeeper_log.require(copy.position);
                }
                Backend::ZooKeeper(zookeeper_log)
            }
            None => Backend::Quorum(Box::new(Quorum::open(
                resources.disk.preferred(),
                resources.quorum.clone(),
                now,
                trust,
                rng,
            )?)),
        };
        Ok(MetadataStore {
            backend,
            former: None,
            is_closed: false,
            is_stopping: false,
            has_old_log: false,
            resources,
            local_copy: CopyWriter::default(),
        })
    }

    /// The directory for the metadata log.
    pub fn disk(&self) -> &DynDisk {
        &self.resources.disk
    }

    /// The quorum, if it is the store.
    pub fn quorum(&mut self) -> Option<&mut Quorum> {
        match &mut self.backend {
            Backend::Quorum(quorum) => Some(quorum),
            Backend::ZooKeeper(_) => None,
        }
    }

    /// The client of the ZooKeeper that is or was the store.
    pub fn zookeeper_log(&mut self) -> Option<&mut ZooKeeperLog> {
        match &mut self.backend {
            Backend::Quorum(_) => self.former.as_deref_mut(),
            Backend::ZooKeeper(zookeeper_log) => Some(zookeeper_log),
        }
    }

    /// The ZooKeeper client, while the metadata is stored there.
    pub fn zookeeper(&self) -> Option<&ZooKeeperLog> {
        match &self.backend {
            Backend::Quorum(_) => None,
            Backend::ZooKeeper(zookeeper_log) => Some(zookeeper_log),
        }
    }

    pub fn is_zookeeper(&self) -> bool {
        matches!(self.backend, Backend::ZooKeeper(_))
    }

    /// Whether the metadata is in ZooKeeper, or could return there.
    pub fn may_use_zookeeper(&self) -> bool {
        self.is_zookeeper() || self.resources.zookeeper_log.is_some()
    }

    /// Whether this node is the only voter.
    pub fn is_alone(&self) -> bool {
        matches!(&self.backend, Backend::Quorum(quorum) if quorum.is_voter() && quorum.voters().len() == 1 && !quorum.is_repairing())
    }

    /// The minimum number of brokers to expect. It is unknown with ZooKeeper and in a quorum that has just migrated
    /// from there, so internal topics then wait for their configured replication factor, as in Kafka.
    pub fn members(&self) -> usize {
        types::mark!(
            "topic-created-by-migrated-single-voter",
            matches!(&self.backend, Backend::Quorum(quorum) if self.former.is_some() && quorum.voters().len() == 1)
        );
        match &self.backend {
            Backend::Quorum(quorum) if self.former.is_none() => quorum.voters().len(),
            Backend::Quorum(_) | Backend::ZooKeeper(_) => usize::MAX,
        }
    }

    /// `applied` is the offset after the last record that this node has applied.
    pub fn take_outputs(&mut self, applied: Offset) -> Vec<StoreOutput> {
        let mut pending = match &mut self.backend {
            Backend::Quorum(quorum) => quorum.take_outputs().into_iter().map(StoreOutput::Quorum).collect(),
            Backend::ZooKeeper(zookeeper_log) => {
                let outputs = zookeeper_log.take_outputs();
                for output in &outputs {
                    if let zookeeper_log::Output::Committed { entries, .. } = output {
                        self.local_copy.committed(entries);
                    }
                }
                outputs.into_iter().map(convert).collect()
            }
        };
        let Some(former) = &mut self.former else { return pending };
        let outputs = former.take_outputs();
        // ZooKeeper can be ahead only if the quorum has ended and its state was written there.
        let is_back = |output: &zookeeper_log::Output| matches!(output, zookeeper_log::Output::LoadSnapshot { id, .. } if id.end_offset > applied);
        let back_at = outputs.iter().position(is_back);
        if back_at.is_some() {
            pending = vec![StoreOutput::Returned];
        }
        for (at, output) in outputs.into_iter().enumerate() {
            if back_at.is_some_and(|back_at| back_at <= at) || matches!(output, zookeeper_log::Output::Ask { .. }) {
                pending.push(convert(output));
            }
        }
        if back_at.is_some()
            && let Some(former) = self.former.take()
        {
            self.settle_in_zookeeper(former);
        }
        pending
    }

    fn settle_in_zookeeper(&mut self, mut zookeeper_log: Box<ZooKeeperLog>) {
        zookeeper_log.report_leader_again();
        (self.backend, self.is_closed, self.has_old_log) = (Backend::ZooKeeper(zookeeper_log), false, true);
    }

    /// Starts the quorum's log from the final state of the log in ZooKeeper.
    pub fn move_to_quorum(
        &mut self,
        now: Now,
        id: SnapshotId,
        voters: Vec<Voter>,
        records: impl IntoIterator<Item = Bytes>,
        rng: Rng,
    ) -> Result<(), String> {
        let StoreResources { disk, quorum: config, .. } = &self.resources;
        quorum::begin_at(disk, id, voters, records)?;
        let quorum = Quorum::open(disk.preferred(), config.clone(), now, Trust::Stopped, rng)?;
        if let Backend::ZooKeeper(zookeeper_log) =
            std::mem::replace(&mut self.backend, Backend::Quorum(Box::new(quorum)))
        {
            self.former = Some(zookeeper_log);
        }
        (self.is_closed, self.has_old_log) = (false, false);
        Ok(())
    }

    /// Ends the quorum's log at `id` and continues in the ZooKeeper that it came from. False if none is configured.
    pub fn move_back(&mut self, now: Now, id: SnapshotId) -> bool {
        self.watch_former(now);
        let Some(mut zookeeper_log) = self.former.take() else { return false };
        let counted = match &self.backend {
            Backend::Quorum(quorum) => quorum.view().epoch,
            Backend::ZooKeeper(_) => id.epoch,
        };
        zookeeper_log.resume(id, counted);
        self.settle_in_zookeeper(zookeeper_log);
        true
    }

    /// Starts watching ZooKeeper for a rollback. False if it already does, or none is configured.
    pub fn watch_former(&mut self, now: Now) -> bool {
        let is_new = self.former.is_none() && self.resources.zookeeper_log.is_some();
        if is_new {
            self.former = self.resources.zookeeper_log.clone().map(|config| Box::new(ZooKeeperLog::new(config, now)));
        }
        is_new
    }

    /// Rules out a rollback. Returns whether a ZooKeeper was configured.
    pub fn forget_former(&mut self) -> bool {
        self.former = None;
        self.resources.zookeeper_log.take().is_some()
    }

    /// Whether the metadata can return to the ZooKeeper that it came from.
    pub fn may_roll_back(&self) -> bool {
        self.former.as_ref().is_some_and(|former| former.can_migrate_back())
    }

    /// Rejects further appends, because the last record starts a migration.
    pub fn close(&mut self) {
        self.is_closed = true;
    }

    /// Removes the quorum's log once the ZooKeeper has all of it.
    pub fn remove_old_log(&mut self) -> Result<(), String> {
        if let Backend::ZooKeeper(zookeeper_log) = &self.backend
            && zookeeper_log.is_complete()
            && std::mem::take(&mut self.has_old_log)
        {
            return quorum::remove(&self.resources.disk);
        }
        Ok(())
    }

    pub fn next_wake(&self) -> Option<Instant> {
        let own = match &self.backend {
            Backend::Quorum(quorum) => quorum.next_wake(),
            Backend::ZooKeeper(zookeeper_log) => zookeeper_log.next_wake(),
        };
        own.into_iter().chain(self.former.as_ref().and_then(|former| former.next_wake())).min()
    }

    pub fn wake(&mut self, now: Now) {
        match &mut self.backend {
            Backend::Quorum(quorum) => quorum.handle(now, quorum::Input::Wake),
            Backend::ZooKeeper(zookeeper_log) => zookeeper_log.handle(now, zookeeper_log::Input::Wake),
        }
        if let Some(former) = &mut self.former {
            former.handle(now, zookeeper_log::Input::Wake);
        }
    }

    pub fn epoch(&self) -> LeaderEpoch {
        match &self.backend {
            Backend::Quorum(quorum) => quorum.epoch(),
            Backend::ZooKeeper(zookeeper_log) => zookeeper_log.epoch(),
        }
    }

    pub fn log_end_offset(&self) -> Offset {
        match &self.backend {
            Backend::Quorum(quorum) => quorum.log_end_offset(),
            Backend::ZooKeeper(zookeeper_log) => zookeeper_log.log_end_offset(),
        }
    }

    pub fn append(&mut self, now: Now, epoch: LeaderEpoch, records: &[Bytes]) -> Result<(), AppendError> {
        if self.is_closed || self.is_stopping && self.is_zookeeper() {
            return Err(AppendError::NotLeader);
        }
        match &mut self.backend {
            Backend::Quorum(quorum) => quorum.append(now, epoch, records).map(|_| ()),
            Backend::ZooKeeper(zookeeper_log) => zookeeper_log.append(epoch, records),
        }
    }

    /// Accepts appends again, on becoming the active controller.
    pub fn reopen(&mut self) {
        self.is_closed = false;
    }

    pub fn wants_snapshot(&self) -> bool {
        match &self.backend {
            Backend::Quorum(quorum) => quorum.wants_snapshot(),
            Backend::ZooKeeper(zookeeper_log) => zookeeper_log.wants_snapshot(),
        }
    }

    pub fn voter_ids(&self) -> Vec<NodeId> {
        match &self.backend {
            Backend::Quorum(quorum) => quorum.voters().iter().map(|voter| voter.id).collect(),
            Backend::ZooKeeper(_) => Vec::new(),
        }
    }

    /// Describes the quorum, if this node leads it.
    pub fn describe(&self, now: Now) -> Result<Option<Description>, (ErrorCode, &'static str)> {
        match &self.backend {
            Backend::Quorum(quorum) => Ok(quorum.describe(now).ok()),
            Backend::ZooKeeper(_) => Err((ErrorCode::UNSUPPORTED_VERSION, "the cluster's metadata is in ZooKeeper")),
        }
    }

    /// Mirrors changes to Kafka's layout, if ZooKeeper is the store.
    pub fn show(&mut self, shown: impl FnOnce(LeaderEpoch) -> Vec<MirrorChange>) {
        if let Backend::ZooKeeper(zookeeper_log) = &mut self.backend {
            zookeeper_log.show(shown(zookeeper_log.epoch()));
        }
    }

    /// Whether all of this controller's changes are written to ZooKeeper and mirrored there.
    pub fn is_settled(&self) -> bool {
        self.zookeeper().is_none_or(ZooKeeperLog::is_settled)
    }

    pub fn stop(&mut self, now: Now) {
        self.is_stopping = true;
        if let Backend::Quorum(quorum) = &mut self.backend {
            quorum.stop(now);
        }
    }
}

fn convert(output: zookeeper_log::Output) -> StoreOutput {
    use zookeeper_log::Output as From;
    StoreOutput::Quorum(match output {
        From::Ask { token, operation } => return StoreOutput::ZooKeeper { token, operation },
        From::Moved { id, voters } => return StoreOutput::Moved { id, voters },
        From::LoadSnapshot { id, records } => Output::LoadSnapshot { id, records },
        From::Committed { entries, end_offset } => Output::Committed { entries, end_offset },
        From::Leader(view) => Output::Leader(view),
        From::BecameLeader { epoch } => Output::BecameLeader { epoch },
        From::Resigned { epoch } => Output::Resigned { epoch },
        From::Note(note) => Output::Note(note),
        From::Fatal { reason } => Output::Fatal { reason },
    })
}
