//! Builds ZooKeeper requests from the current state, and tracks them until they complete or are cancelled.

use crate::interface::Output;
use crate::operation::{Change, Operation};
use crate::position::report_path;
use crate::purpose::Purpose;
use crate::state::ZooKeeperLog;
use crate::znodes::{self, CONTROLLER, EPOCH, MARK};
use bytes::Bytes;

impl ZooKeeperLog {
    /// Starts to follow the log and the controller, if the broker is admitted.
    pub(crate) fn follow(&mut self) {
        self.send(Purpose::Pointer);
        self.send(Purpose::Controller);
    }

    /// Sends a request, replacing pending ones with the same purpose. At most one read of the log is pending.
    pub(crate) fn send(&mut self, purpose: Purpose) {
        let is_reading = purpose.is_reading();
        self.cancel(|other| *other == purpose || is_reading && other.is_reading());
        if purpose == Purpose::Position {
            self.cancel(|other| matches!(other, Purpose::Superseded { .. }));
            self.continuity.verifying = self.continuity.position.clone();
        }
        let is_allowed = if purpose.needs_admission() { self.is_admitted() } else { self.has_session };
        let Some(operation) = self.operation(&purpose).filter(|_| is_allowed) else { return };
        self.last_token += 1;
        self.in_flight.insert(self.last_token, purpose);
        self.outputs.push(Output::Ask { token: self.last_token, operation });
    }

    pub(crate) fn cancel(&mut self, is_done: impl Fn(&Purpose) -> bool) {
        self.in_flight.retain(|_, purpose| !is_done(purpose));
        self.watched.retain(|_, purpose| !is_done(purpose));
        self.delayed.retain(|(_, purpose)| !is_done(purpose));
    }

    pub(crate) fn send_later(&mut self, purpose: Purpose, ms: u64) {
        self.delayed.push((self.now.at.plus_ms(ms), purpose));
    }

    /// The operation for a purpose, or `None` if it is no longer needed.
    fn operation(&self, purpose: &Purpose) -> Option<Operation> {
        let read = |path: String| Some(Operation::Read { path });
        let watch = |path: &str| Some(Operation::Watch { path: path.to_owned() });
        match purpose {
            Purpose::Register => {
                let (path, data) = (znodes::broker_path(self.config.node), self.config.registration.clone());
                Some(Operation::Write(vec![Change::Create { path, data, is_ephemeral: true }]))
            }
            Purpose::Registrant => read(znodes::broker_path(self.config.node)),
            Purpose::Position => read(self.position().map_or(znodes::POINTER, |position| &position.path).to_owned()),
            Purpose::Superseded { .. } => read(znodes::POINTER.to_owned()),
            Purpose::Report => Some(Operation::Write(vec![self.report()])),
            Purpose::Pointer => watch(znodes::POINTER),
            Purpose::Controller => watch(znodes::CONTROLLER),
            Purpose::Epoch | Purpose::Verify | Purpose::Clear(_) => read(znodes::EPOCH.to_owned()),
            Purpose::Elect => self.vote(),
            Purpose::ClearNow(version) => {
                let controller = Change::Delete { path: znodes::CONTROLLER.to_owned() };
                Some(Operation::Write(vec![
                    Change::Check { path: znodes::EPOCH.to_owned(), version: *version },
                    controller,
                ]))
            }
            Purpose::Next => read(znodes::batch_path(self.applied)),
            Purpose::Await => watch(&znodes::batch_path(self.applied)),
            Purpose::BatchPart(part) => {
                read(znodes::batch_part_path(self.applied, self.partial.batch.as_ref()?.0.epoch, *part))
            }
            Purpose::SnapshotPart(part) => {
                read(znodes::snapshot_part_path(self.partial.snapshot.as_ref()?.0.id, *part))
            }
            Purpose::MirrorRead(path) => read(path.clone()),
            Purpose::Candidate(id) => read(znodes::broker_path(*id)),
            Purpose::MirrorList(path) => Some(Operation::List { path: path.clone() }),
            Purpose::ListBatches | Purpose::Gap => Some(Operation::List { path: znodes::LOG.to_owned() }),
            Purpose::ListSnapshots => Some(Operation::List { path: znodes::SNAPSHOTS.to_owned() }),
            Purpose::WriteBatchPart(_)
            | Purpose::WriteBatch
            | Purpose::WriteSnapshotPart(_)
            | Purpose::WritePointer
            | Purpose::WriteEnd
            | Purpose::Sweep(_)
            | Purpose::MirrorWrite => self.writer.as_ref()?.operation(purpose, self.position()).map(Operation::Write),
        }
    }

    fn vote(&self) -> Option<Operation> {
        let (controller, version) = self.election.candidacy.as_ref()?;
        let (data, version) = (controller.encode(self.now.wall.0), Some(*version));
        let (epoch, mark) = (Bytes::from(controller.view.epoch.to_string()), MARK.to_owned());
        Some(Operation::Write(vec![
            Change::Create { path: CONTROLLER.to_owned(), data, is_ephemeral: true },
            Change::Set { path: EPOCH.to_owned(), data: epoch.clone(), version },
            match self.election.has_mark {
                true => Change::Set { path: mark, data: epoch, version: None },
                false => Change::Create { path: mark, data: epoch, is_ephemeral: false },
            },
        ]))
    }

    /// An ephemeral znode that tells `repair`, and brokers that know less, how far the log once went.
    fn report(&self) -> Change {
        let end = self.position().map_or(self.applied, |position| position.end_offset);
        let path = report_path(self.config.node, end);
        Change::Create { path, data: Bytes::new(), is_ephemeral: true }
    }
}
