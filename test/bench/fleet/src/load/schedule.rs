//! The seeded schedule: independent arrivals at a fixed mean rate, each from a random producer.

use std::time::Duration;

const BATCH_RECORDS_MAX: usize = 10;

pub struct Schedule {
    pub random: u64,
    pub producers: usize,
    pub partitions: usize,
    pub partitions_per_producer: usize,
}

pub struct Send {
    /// Since the start of the phase.
    pub due: Duration,
    pub producer: usize,
    pub partition: usize,
    pub records: u8,
}

impl Schedule {
    /// Sorted uniform times are a Poisson process with exactly this number of arrivals.
    pub fn phase(&mut self, rate: usize, length: Duration) -> Vec<Send> {
        let length_us = usize::try_from(length.as_micros()).unwrap_or(usize::MAX);
        let count = rate.saturating_mul(length_us) / 1_000_000;
        let mut sends: Vec<Send> = (0..count).map(|_| self.send(length_us)).collect();
        sends.sort_by_key(|send| send.due);
        sends
    }

    fn send(&mut self, length_us: usize) -> Send {
        let producer = self.below(self.producers);
        let slot = producer * self.partitions_per_producer + self.below(self.partitions_per_producer);
        Send {
            due: Duration::from_micros(self.below(length_us) as u64),
            producer,
            partition: slot % self.partitions,
            records: (1 + self.below(BATCH_RECORDS_MAX)).try_into().expect("at most ten"),
        }
    }

    /// SplitMix64.
    fn below(&mut self, bound: usize) -> usize {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.random ^ self.random >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        usize::try_from((mixed ^ mixed >> 31) % bound as u64).expect("below a usize")
    }
}
