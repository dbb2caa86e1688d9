//! The metadata store: the KRaft quorum or ZooKeeper, behind one interface. `store_migration` switches between them.

pub(crate) mod local_copy;

use bytes::Bytes;
use local_copy::CopyWriter;
use log::{Disk, DynDisk, Trust};
use quorum::{AppendError, Description, Output, Quorum, SnapshotId, Voter};
use types::{ErrorCode, Instant, LeaderEpoch, Now, Offset, Rng};
use zookeeper_log::{Operation, Shown, ZooKeeperLog};

pub(crate) struct MetadataStore {
    backend: Backend,
    /// The ZooKeeper that it came from, and may go back to.
    former: Option<Box<ZooKeeperLog>>,
    /// Nothing is appended any more: it moves.
    is_closed: bool,
    /// The quorum's log is still on the disk, though it is the store no more.
    has_old_log: bool,
    resources: StoreResources,
    pub local_copy: CopyWriter,
}

enum Backend {
    Quorum(Box<Quorum>),
    ZooKeeper(Box<ZooKeeperLog>),
}

/// What this node needs to be part of either.
pub(crate) struct StoreResources {
    pub disk: DynDisk,
    pub quorum: quorum::Config,
    /// None where no ZooKeeper is named.
    pub zookeeper_log: Option<zookeeper_log::Config>,
}

/// An action or event from the store.
pub(crate) enum StoreOutput {
    Quorum(Output),
    ZooKeeper {
        token: u64,
        operation: Operation,
    },
    /// The log has ended in ZooKeeper, and goes on in a quorum.
    Moved {
        id: SnapshotId,
        voters: Vec<Voter>,
    },
    /// It has gone back to ZooKeeper, while this node did not hear the quorum.
    Returned,
}

impl MetadataStore {
    /// Where the disk has a metadata log, that is the store.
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
            has_old_log: false,
            resources,
            local_copy: CopyWriter::default(),
        })
    }

    /// Where the metadata log is, or would be.
    pub fn disk(&self) -> &DynDisk {
        &self.resources.disk
    }

    /// The quorum, where it is the store.
    pub fn quorum(&mut self) -> Option<&mut Quorum> {
        match &mut self.backend {
            Backend::Quorum(quorum) => Some(quorum),
            Backend::ZooKeeper(_) => None,
        }
    }

    /// The share in a ZooKeeper that is the store, or was.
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

    /// Whether this node alone decides what is committed.
    pub fn is_alone(&self) -> bool {
        matches!(&self.backend, Backend::Quorum(quorum) if quorum.is_voter() && quorum.voters().len() == 1)
    }

    /// How many brokers are to be expected at least. With a ZooKeeper nobody knows, nor in a quorum that has just come from there, and
    /// internal topics wait for as many as their settings ask for, as in Kafka.
    pub fn members(&self) -> usize {
        match &self.backend {
            Backend::Quorum(quorum) if self.former.is_none() => quorum.voters().len(),
            Backend::Quorum(_) | Backend::ZooKeeper(_) => usize::MAX,
        }
    }

    /// `applied` is the end of what this node has of the log.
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
        // Only a quorum that has ended has been written down there so far.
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
        zookeeper_log.tell_leader_again();
        (self.backend, self.is_closed, self.has_old_log) = (Backend::ZooKeeper(zookeeper_log), false, true);
    }

    /// The log of the ZooKeeper ends with this state, and goes on here.
    pub fn move_to_quorum(
        &mut self,
        now: Now,
        (id, voters): (SnapshotId, Vec<Voter>),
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

    /// The quorum's log ends here, and goes on in the ZooKeeper that it came from. False where this node knows none.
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

    /// From now on, looks whether the metadata goes back to the ZooKeeper. False where it does so already, or cannot.
    pub fn watch_former(&mut self, now: Now) -> bool {
        let is_new = self.former.is_none() && self.resources.zookeeper_log.is_some();
        if is_new {
            self.former = self.resources.zookeeper_log.clone().map(|config| Box::new(ZooKeeperLog::new(config, now)));
        }
        is_new
    }

    /// It never goes back. True where this node has been told of a ZooKeeper.
    pub fn forget_former(&mut self) -> bool {
        self.former = None;
        self.resources.zookeeper_log.take().is_some()
    }

    /// Whether the metadata could go back to the ZooKeeper that it came from.
    pub fn may_go_back(&self) -> bool {
        self.former.as_ref().is_some_and(|former| former.may_come_back())
    }

    /// Nothing more is appended: what was appended last has the metadata move.
    pub fn close(&mut self) {
        self.is_closed = true;
    }

    /// Removes the quorum's log once the ZooKeeper has all of it.
    pub fn remove_old_log(&mut self) -> Result<(), String> {
        if let Backend::ZooKeeper(zookeeper_log) = &self.backend
            && zookeeper_log.is_whole()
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
        if self.is_closed {
            return Err(AppendError::NotLeader);
        }
        match &mut self.backend {
            Backend::Quorum(quorum) => quorum.append(now, epoch, records).map(|_| ()),
            Backend::ZooKeeper(zookeeper_log) => zookeeper_log.append(epoch, records),
        }
    }

    /// This node decides from here on.
    pub fn reopen(&mut self) {
        self.is_closed = false;
    }

    pub fn wants_snapshot(&self) -> bool {
        matches!(&self.backend, Backend::ZooKeeper(zookeeper_log) if zookeeper_log.wants_snapshot())
    }

    /// How the quorum stands, where this node leads it.
    pub fn describe(&self, now: Now) -> Result<Option<Description>, (ErrorCode, &'static str)> {
        match &self.backend {
            Backend::Quorum(quorum) => Ok(quorum.describe(now).ok()),
            Backend::ZooKeeper(_) => Err((ErrorCode::UNSUPPORTED_VERSION, "the cluster's metadata is in ZooKeeper")),
        }
    }

    /// What others read in a ZooKeeper follows the cluster.
    pub fn show(&mut self, shown: impl FnOnce(LeaderEpoch) -> Vec<Shown>) {
        if let Backend::ZooKeeper(zookeeper_log) = &mut self.backend {
            zookeeper_log.show(shown(zookeeper_log.epoch()));
        }
    }

    /// Whether a ZooKeeper has all that this node has decided as the controller, also for others to read.
    pub fn is_settled(&self) -> bool {
        match &self.backend {
            Backend::Quorum(_) => true,
            Backend::ZooKeeper(zookeeper_log) => zookeeper_log.is_settled(),
        }
    }

    pub fn stop(&mut self, now: Now) {
        // The session ends with the process, and the leadership with it.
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
