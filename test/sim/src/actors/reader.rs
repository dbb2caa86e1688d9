//! Repeatedly reads every partition from the beginning with `read_committed`.

use super::copier::number_of;
use super::member::Recipe;
use crate::actor::{Actor, ActorInput, ActorOutput};
use crate::host::{Engine, Host};
use crate::ledger::SharedLedger;
use client::{Consumer, ConsumerEvent, TopicPartition};
use std::collections::BTreeMap;
use types::{Instant, Now, Offset, Rng};

pub struct Reader {
    host: Host<Consumer>,
    recipe: Recipe,
    ledger: SharedLedger,
    rng: Rng,
    next: BTreeMap<TopicPartition, Offset>,
    next_act: Instant,
    is_assigned: bool,
    /// The final reader: reads once after the workload has ended, and reports the records to the ledger.
    is_last: bool,
    /// The ledger's checks when this reader began.
    checks: usize,
}

impl Reader {
    pub fn new(recipe: Recipe, ledger: SharedLedger, seed: u64, is_last: bool) -> Reader {
        let (mut rng, checks) = (Rng::new(seed), ledger.borrow().checks);
        Reader {
            host: Host::new(Consumer::new(recipe(&mut rng))),
            recipe,
            ledger,
            rng,
            next: BTreeMap::new(),
            next_act: Instant(0),
            is_assigned: false,
            is_last,
            checks,
        }
    }

    fn is_done(&self) -> bool {
        self.ledger.borrow().checks > self.checks
    }

    fn act(&mut self, now: Now, out: &mut Vec<ActorOutput>) {
        self.next_act = now.at.plus_ms(1 + self.rng.below(200));
        if !self.is_assigned {
            self.is_assigned = true;
            let topic_partitions = self.ledger.borrow().topic_partitions.clone();
            self.host.engine.assign(now, topic_partitions.into_iter().map(|topic_partition| (topic_partition, None)));
        } else if !self.is_last && self.rng.one_in(30) {
            self.host.replace(Consumer::new((self.recipe)(&mut self.rng)), out);
            self.next.clear();
            self.is_assigned = false;
        }
    }

    fn read(&mut self, now: Now) {
        let mut ledger = self.ledger.borrow_mut();
        loop {
            let polled = self.host.engine.poll(now);
            if polled.is_empty() {
                break;
            }
            for consumed in polled {
                let next = self.next.entry(consumed.spot.clone()).or_default();
                for record in &consumed.records {
                    assert!(record.offset >= *next, "{} was read after {next}", record.offset);
                    *next = record.offset.next();
                    let number = number_of(record.value.as_ref());
                    ledger.read(&consumed.spot, record.offset, number);
                    if self.is_last {
                        ledger.last.0.insert(number);
                    }
                }
            }
        }
        if self.is_last {
            ledger.last.1 = self.host.engine.positions();
        }
        while let Some(event) = self.host.engine.poll_event() {
            if let ConsumerEvent::Stuck { partition: topic_partition, position, code } = event {
                super::retry_stuck(&mut self.host.engine, now, topic_partition, position, code, ledger.has_damage);
            }
        }
    }
}

impl Actor for Reader {
    fn handle(&mut self, now: Now, input: ActorInput, out: &mut Vec<ActorOutput>) {
        if self.is_done() {
            return;
        }
        self.host.input(now, input);
        if now.at >= self.next_act {
            self.act(now, out);
        }
        self.read(now);
        self.host.output(out);
    }

    fn next_wake(&self) -> Option<Instant> {
        Engine::next_wake(&self.host.engine).into_iter().chain([self.next_act]).min().filter(|_| !self.is_done())
    }
}
