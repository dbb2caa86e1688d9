//! A consumer that follows the ends of its partitions for the whole run.

use super::SharedObservations;
use crate::actor::{Actor, ActorInput, ActorOutput};
use crate::actors::{SharedOracle, retry_stuck};
use crate::host::Host;
use client::{AutoOffsetReset, Consumer, ConsumerEvent, ConsumerOptions, Options, TopicPartition};
use types::{Instant, Now};

pub struct Tail {
    host: Host<Consumer>,
    unassigned: Option<Vec<TopicPartition>>,
    oracle: SharedOracle,
    observations: SharedObservations,
}

impl Tail {
    #[must_use]
    pub fn new(
        cluster: Options,
        partitions: Vec<TopicPartition>,
        oracle: SharedOracle,
        observations: SharedObservations,
    ) -> Tail {
        let consumer = Consumer::new(ConsumerOptions {
            cluster,
            read_committed: false,
            reset: AutoOffsetReset::Earliest,
            ..ConsumerOptions::default()
        });
        Tail { host: Host::new(consumer), unassigned: Some(partitions), oracle, observations }
    }

    fn read(&mut self, now: Now) {
        let polls = std::iter::repeat_with(|| self.host.engine.poll(now));
        for consumed in polls.take_while(|polled| !polled.is_empty()).flatten() {
            let mut observations = self.observations.borrow_mut();
            let service = observations.partitions.entry(consumed.spot.clone()).or_default();
            self.oracle.borrow_mut().consumed(now.at, Some(service.read_up_to), &consumed);
            service.read_up_to = consumed.position;
        }
    }
}

impl Actor for Tail {
    fn handle(&mut self, now: Now, input: ActorInput, out: &mut Vec<ActorOutput>) {
        self.host.input(now, input);
        if let Some(partitions) = self.unassigned.take() {
            self.host.engine.assign(now, partitions.into_iter().map(|partition| (partition, None)));
        }
        self.read(now);
        while let Some(event) = self.host.engine.poll_event() {
            if let ConsumerEvent::Stuck { partition, position, code } = event {
                retry_stuck(&mut self.host.engine, now, partition, position, code, false);
            }
        }
        self.host.output(out);
    }

    fn next_wake(&self) -> Option<Instant> {
        self.host.engine.next_wake()
    }
}
