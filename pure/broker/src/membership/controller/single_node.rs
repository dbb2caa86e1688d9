//! Synchronous startup and shutdown of a node that is the only voter, so that it can serve as soon as it has booted.

use crate::membership::controller::{ControllerHost, Unusable};
use metadata::config::Settings;
use metadata::controller::{Command, Registration, Reply};
use metadata::{Delta, Image};
use types::{Now, Rng};

impl ControllerHost {
    /// Drives the quorum of a single voter synchronously at startup, blocking on the disk. Returns whether this node is
    /// then the active controller.
    pub fn start_single_voter(
        &mut self,
        now: Now,
        given: &Settings,
        notes: &mut Vec<String>,
    ) -> Result<bool, Unusable> {
        if !self.store.is_alone() {
            return Ok(false);
        }
        loop {
            let Some(quorum) = self.store.quorum() else { return Ok(false) };
            let outputs = quorum.take_outputs();
            if outputs.is_empty() {
                return Ok(self.active.is_some());
            }
            for output in outputs {
                match output {
                    quorum::Output::Job(job) => {
                        let done = quorum::Input::JobDone(job.run());
                        if let Some(quorum) = self.store.quorum() {
                            quorum.handle(now, done);
                        }
                    }
                    quorum::Output::LoadSnapshot { id, records } => self.load(id, records)?,
                    quorum::Output::Committed { entries, end_offset } => {
                        self.commit(&entries, end_offset)?;
                        if self.ended.is_some() {
                            return Ok(false);
                        }
                    }
                    quorum::Output::BecameLeader { epoch } => self.activate(now, given, epoch),
                    quorum::Output::Note(note) | quorum::Output::Warning(note) => notes.push(note),
                    quorum::Output::Fatal { reason } => return Err(reason),
                    // A single voter has no peers, and its leadership is announced when it starts serving.
                    quorum::Output::Send { .. }
                    | quorum::Output::Reply { .. }
                    | quorum::Output::Leader(_)
                    | quorum::Output::Resigned { .. } => {}
                }
            }
        }
    }

    /// Registers a single node's broker, blocking on the disk.
    pub fn register_alone(
        &mut self,
        now: Now,
        given: &Settings,
        registration: Registration,
        rng: &mut Rng,
    ) -> Result<i64, Unusable> {
        let mut broker = registration.broker;
        broker.epoch = self.store.log_end_offset().0;
        let registration = Registration { broker, ..registration };
        let (decision, result) = self.decide(now, &Command::RegisterBroker(Box::new(registration)), None, rng);
        result.map_err(|(code, message)| format!("{code}: {message}"))?;
        self.start_single_voter(now, given, &mut Vec::new())?;
        self.take_decided();
        match decision.reply {
            Reply::RegisterBroker(Ok(epoch)) => Ok(epoch),
            Reply::RegisterBroker(Err(refused)) => Err(refused.message),
            _ => Err("unexpected controller response to the broker registration".to_owned()),
        }
    }

    /// Records a single node's shutdown in its registration, or Apache Kafka would wait for the old session after a
    /// rollback. Best effort: a failed append loses nothing.
    pub fn stop_single_voter(&mut self, now: Now, epoch: i64, rng: &mut Rng) {
        if self.store.is_alone() && self.active.is_some() {
            let _ = self.decide(now, &Command::Rest { broker: self.node, epoch }, None, rng);
        }
    }

    /// The image that a single node starts with.
    pub fn initial_image(&mut self) -> Image {
        self.published = 1;
        self.delta = Delta::default();
        self.published_image()
    }
}
