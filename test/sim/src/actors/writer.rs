//! Writes transactions, commits most and abandons some. Writers may share a transactional id and fence each other.

use super::transactor::{ProducerRecipe, Progress, Transactor};
use crate::actor::{Actor, ActorInput, ActorOutput};
use crate::host::Engine;
use crate::ledger::SharedLedger;
use client::Ending;
use types::{Instant, Now, PartitionIndex, Rng, Text};

pub struct Writer {
    transactor: Transactor,
    ledger: SharedLedger,
    rng: Rng,
    topic: Text,
    partitions: u64,
    /// The records left to write in this transaction.
    left: u64,
    next_act: Instant,
    /// Milliseconds between acts, at most.
    pace_ms: u64,
    is_done: bool,
}

impl Writer {
    pub fn new(
        actor: usize,
        id: Text,
        recipe: ProducerRecipe,
        ledger: SharedLedger,
        topic: Text,
        partitions: u64,
        seed: u64,
    ) -> Writer {
        let mut rng = Rng::new(seed);
        let transactor = Transactor::new(actor, id, recipe, ledger.clone(), &mut rng);
        let pace_ms = [5, 50, 400][usize::try_from(rng.below(3)).expect("small")];
        Writer { transactor, ledger, rng, topic, partitions, left: 0, next_act: Instant(0), pace_ms, is_done: false }
    }

    #[must_use]
    pub fn paced(self, pace_ms: u64) -> Writer {
        Writer { pace_ms, ..self }
    }

    fn act(&mut self, now: Now, progress: Progress, out: &mut Vec<ActorOutput>) {
        self.next_act = now.at.plus_ms(1 + self.rng.below(self.pace_ms));
        let is_over = self.ledger.borrow().is_over;
        match progress {
            Progress::Idle if is_over => self.is_done = true,
            Progress::Idle => {
                self.left = self.rng.below(7);
                self.transactor.begin(now);
            }
            Progress::Open if is_over && self.rng.one_in(3) => {
                // The process dies without a successor, so the coordinator must abort its transaction.
                self.is_done = true;
                self.transactor.replace(&mut self.rng, out);
            }
            Progress::Open if self.left > 0 => {
                for _ in 0..1 + self.rng.below(self.left) {
                    self.left -= 1;
                    let partition = PartitionIndex(i32::try_from(self.rng.below(self.partitions)).expect("few"));
                    self.transactor.write(now, &self.topic, partition, None);
                }
            }
            Progress::Open => match self.rng.below(12) {
                // May exceed any transaction timeout.
                0 => self.next_act = now.at.plus_ms(self.rng.below(6000)),
                1..4 => self.transactor.end(Ending::Abort),
                4 => self.transactor.replace(&mut self.rng, out),
                _ => self.transactor.end(Ending::Commit),
            },
            Progress::Busy | Progress::Committed | Progress::Aborted | Progress::Replaced => {}
        }
    }
}

impl Actor for Writer {
    fn handle(&mut self, now: Now, input: ActorInput, out: &mut Vec<ActorOutput>) {
        if self.is_done {
            return;
        }
        self.transactor.host.input(now, input);
        let progress = self.transactor.advance(now, &mut self.rng, out);
        if now.at >= self.next_act {
            self.act(now, progress, out);
        }
        if !self.is_done {
            self.transactor.host.output(out);
        }
    }

    fn next_wake(&self) -> Option<Instant> {
        if self.is_done {
            return None;
        }
        Engine::next_wake(&self.transactor.host.engine).into_iter().chain([self.next_act]).min()
    }
}
