//! Synchronous startup and shutdown of a node that is the only voter, so that it can serve as soon as it has booted.

use crate::membership::controller::{ControllerHost, Unusable};
use metadata::config::Settings;
use metadata::controller::{Command, Registration, Reply};
use metadata::{Delta, Image, upgrade};
use types::{Now, Rng};

impl ControllerHost {
    /// While a lone node starts, nothing else goes on: everything is done at once, waiting for the disk. True where
    /// this node is the active controller then.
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
                    quorum::Output::LoadSnapshot { id, records } => self.load(id, &records)?,
                    quorum::Output::Committed { entries, end_offset } => {
                        self.commit(&entries, end_offset)?;
                        if self.ended.is_some() {
                            return Ok(false);
                        }
                    }
                    quorum::Output::BecameLeader { epoch } => self.activate(now, given, epoch),
                    quorum::Output::Note(note) => notes.push(note),
                    quorum::Output::Fatal { reason } => return Err(reason),
                    // A lone node has nobody to send to, and its leadership is announced when it serves.
                    quorum::Output::Send { .. }
                    | quorum::Output::Reply { .. }
                    | quorum::Output::Leader(_)
                    | quorum::Output::Resigned { .. } => {}
                }
            }
        }
    }

    /// Registers the broker of a lone node and waits for the disk.
    pub fn register_alone(
        &mut self,
        now: Now,
        given: &Settings,
        registration: Registration,
        rng: &mut Rng,
    ) -> Result<i64, Unusable> {
        let mut broker = registration.broker;
        broker.epoch = self.store.log_end_offset().0;
        broker.features = upgrade::local_features(given).collect();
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

    /// A lone node stops: its registration says so, or else an Apache Kafka that goes on from here waits for it. Nobody is asked,
    /// and where it cannot be written nothing is lost.
    pub fn stop_single_voter(&mut self, now: Now, epoch: i64, rng: &mut Rng) {
        if self.store.is_alone() && self.active.is_some() {
            let _ = self.decide(now, &Command::Rest { broker: self.node, epoch }, None, rng);
        }
    }

    /// The image that a lone node starts with.
    pub fn initial_image(&mut self) -> Image {
        self.shown = 1;
        self.delta = Delta::default();
        self.published_image()
    }
}
