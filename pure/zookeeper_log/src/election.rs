//! Controller election through `/controller`, and the epoch that fences each write.
//!
//! ZooKeeper stores and replicates the records, but the log must have one writer, and a controller that was paused or
//! cut off does not know that it has been replaced. So a candidate creates `/controller` and raises `/controller_epoch`
//! in one ZooKeeper transaction, so only one wins. Every write to the log is a transaction that also checks the version
//! of `/controller_epoch`. From the moment of an election, no earlier controller can therefore add to the log. The
//! winner reads the log to its end, and only then becomes the active controller. Deposing a controller that still runs
//! is thus safe, and costs only an election.
//!
//! # Example
//!
//! Broker 1 is the controller of epoch 7, and `/controller_epoch` has version 12. It sends the batch at offset 500, and
//! is then paused. Broker 2 deletes `/controller` and wins epoch 8, which makes the version 13.
//!
//! - If the batch reached ZooKeeper before that election, it is committed. Broker 2 reads it, and appends behind it.
//! - If it arrives later, its check for version 12 fails. Broker 2 writes its own batch at 500, and broker 1 resigns
//!   when it sees the failure or the new `/controller`.

use crate::interface::Output;
use crate::purpose::Purpose;
use crate::state::{PartialRead, ZooKeeperLog};
use crate::write_queue::WriteQueue;
use crate::znodes::{Controller, EPOCH};
use quorum::LeaderView;
use types::{LeaderEpoch, NodeId};

/// The backoff before a failed election is retried.
const RETRY_MS: u64 = 1_000;

impl ZooKeeperLog {
    /// Handles the current `/controller`. The inner `None` is a broker that is not Vltava.
    pub(crate) fn on_controller(&mut self, controller: Option<Option<Controller>>) {
        match controller {
            None => {
                types::mark!("deposed-controller-yields", self.writer.is_some() && !self.election.yields);
                // A controller that was deposed may reach only ZooKeeper. Elected again, it would fence all other brokers.
                self.election.yields |= self.writer.is_some();
                types::mark!("unfit-node-yields", self.election.is_unfit && !self.election.yields);
                self.resign(None);
                match self.election.yields || self.election.is_unfit {
                    _ if self.has_ended || self.continuity.gap.is_some() => {}
                    true => self.send_later(Purpose::Epoch, RETRY_MS),
                    false => self.send(Purpose::Epoch),
                }
            }
            Some(None) => {
                self.resign(None);
                let text = "an Apache Kafka broker holds /controller at this ZooKeeper path; stop all Kafka brokers before \
                    migrating the cluster";
                self.outputs.push(Output::Note(text.to_owned()));
            }
            Some(Some(controller))
                if self.election.candidacy.as_ref().is_some_and(|(own, _)| own.attempt == controller.attempt) =>
            {
                if self.has_ended {
                    self.send(Purpose::Clear(controller.view.epoch));
                } else if self.election.elected.is_none() && self.writer.is_none() {
                    self.send(Purpose::Verify);
                }
            }
            Some(Some(controller)) => {
                // A znode with this node's id is left from its previous run, which other brokers may not know has
                // ended.
                let (is_own, epoch) = (controller.view.leader == Some(self.config.node), controller.view.epoch);
                self.election.yields = false;
                self.resign((!is_own).then_some(controller.view));
                if is_own {
                    self.send(Purpose::Clear(epoch));
                }
            }
        }
    }

    /// Runs for the epoch after the last one.
    pub(crate) fn start_election(&mut self, last: Option<(LeaderEpoch, i32)>) {
        // A request from before the last election may complete after it. The active controller would then mistake its
        // own znode for another's, and resign.
        if self.writer.is_some() || self.election.elected.is_some() {
            types::mark!("late-response-after-election");
            return;
        }
        let Some((epoch, version)) = last else {
            self.outputs.push(Output::Note(format!(
                "cannot elect a controller: {EPOCH} in ZooKeeper is missing or not a number"
            )));
            return self.send_later(Purpose::Epoch, RETRY_MS);
        };
        // A KRaft quorum may have used higher epochs meanwhile.
        let epoch = epoch.max(self.last_epoch).max(self.election.epoch_floor);
        self.election.attempts += 1;
        self.election.yields = false;
        let attempt = format!("{}-{}", self.config.run, self.election.attempts);
        let endpoint = Some(self.config.endpoint.clone());
        let view = LeaderView { leader: Some(self.config.node), epoch: LeaderEpoch(epoch.0 + 1), endpoint };
        self.election.candidacy = Some((Controller { view, attempt }, version));
        self.send(Purpose::Elect);
    }

    /// Records the last epoch of the KRaft quorum that had the metadata until now. A node that was meanwhile elected
    /// with a lower or equal epoch, as after a start, runs again.
    pub(crate) fn raise_epoch_floor(&mut self, epoch_floor: LeaderEpoch) {
        self.election.epoch_floor = epoch_floor;
        if self.election.elected.is_some_and(|(epoch, _)| epoch <= epoch_floor) {
            self.decline_election();
        }
    }

    /// Releases `/controller` if this node was elected and has not become the active controller yet.
    pub(crate) fn decline_election(&mut self) {
        if let Some((epoch, _)) = self.election.elected.take() {
            self.election.candidacy = None;
            self.send(Purpose::Clear(epoch));
        }
    }

    /// The election transaction failed: another broker won, or the assumption about whether `MARK` exists was wrong.
    pub(crate) fn not_elected(&mut self, refused_at: usize) {
        self.election.has_mark ^= refused_at == 2;
        self.send(Purpose::Controller);
    }

    /// `/controller` is this node's, but the response was lost. The epoch must match too, or another node has been
    /// elected since.
    pub(crate) fn verify(&mut self, last: Option<(LeaderEpoch, i32)>) {
        match (last, &self.election.candidacy) {
            (Some((epoch, version)), Some((controller, _))) if controller.view.epoch == epoch => {
                self.elected(Some(version))
            }
            _ => self.send_later(Purpose::Controller, RETRY_MS),
        }
    }

    /// `version` is that of the epoch znode, if it was read.
    pub(crate) fn elected(&mut self, version: Option<i32>) {
        let (controller, before) = self.election.candidacy.as_ref().expect("an elected node was a candidate");
        types::mark!(
            "elected-before-reading-the-log",
            self.applied == types::Offset::ZERO && controller.view.epoch > LeaderEpoch(1)
        );
        self.election.elected = Some((controller.view.epoch, version.unwrap_or(before + 1)));
        // All other writers are fenced, so the log is complete as it is now.
        self.restart_read();
        // The election may have been in flight when the quorum's last epoch became known.
        self.raise_epoch_floor(self.election.epoch_floor);
    }

    /// Becomes the active controller if elected, once everything committed before the election has been delivered.
    pub(crate) fn become_controller(&mut self) -> bool {
        let Some((epoch, fence)) = self.election.elected.take() else { return false };
        self.writer = Some(WriteQueue::new(epoch, fence, self.applied, self.snapshot, self.config.node_bytes));
        self.election.reported = None;
        self.outputs.push(Output::BecameLeader { epoch });
        true
    }

    /// Cancels the selected requests, and gives up the current read, the candidacy and the controller role.
    pub(crate) fn withdraw(&mut self, is_cancelled: impl Fn(&Purpose) -> bool) {
        self.cancel(is_cancelled);
        // A partially read batch is read again.
        self.partial = PartialRead::default();
        // The `/controller` of an ended session may exist for a while, but has no owner.
        self.election.candidacy = None;
        self.resign(None);
    }

    /// Removes a failed controller without waiting for its session to expire. If it is still running, the next election
    /// fences it. Returns false if it is not the controller or was already deposed.
    pub fn depose(&mut self, controller: NodeId) -> bool {
        let view = self.election.reported.as_ref().filter(|view| view.leader == Some(controller));
        let Some(epoch) = view.map(|view| view.epoch).filter(|epoch| self.election.deposed != Some(*epoch)) else {
            return false;
        };
        self.election.deposed = Some(epoch);
        self.send(Purpose::Clear(epoch));
        true
    }

    /// Releases `/controller`, and lets the other nodes go first in the election. Returns false unless this node is the controller.
    pub fn hand_over(&mut self) -> bool {
        let Some(epoch) = self.writer.as_ref().map(|writer| writer.epoch) else { return false };
        self.election.yields = true;
        self.send(Purpose::Clear(epoch));
        true
    }

    /// Makes this node let the others go first in elections, or ends that.
    pub fn set_unfit(&mut self, is_unfit: bool) {
        self.election.is_unfit = is_unfit;
    }

    /// Resigns if necessary, and reports `other` as the controller.
    pub(crate) fn resign(&mut self, other: Option<LeaderView>) {
        self.election.elected = None;
        let was_own = self.writer.is_some();
        if let Some(writer) = self.writer.take() {
            self.cancel(Purpose::is_write);
            self.outputs.push(Output::Resigned { epoch: writer.epoch });
            self.restart_read();
        }
        if was_own || self.election.reported != other {
            let nobody = || LeaderView { leader: None, epoch: self.last_epoch, endpoint: None };
            self.outputs.push(Output::Leader(other.clone().unwrap_or_else(nobody)));
            self.election.reported = other;
        }
    }
}
