//! Adds the writers of a validated topic to the ordinary workload, and checks the topic's files at the end.

use super::{HEAL_MS, Scenario, Sim};
use crate::actors::schema_writer::{SchemaWriter, TOPIC, Writes};
use client::{Acks, ProducerOptions};
use record::Batches;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// The first one also sends invalid records.
pub struct Writers(Vec<Rc<RefCell<Writes>>>);

impl Writers {
    pub fn start(scenario: &mut Scenario, world: &mut Sim) -> Writers {
        world.pace.remote_us = (200, [2000, 50_000, 300_000][usize::try_from(scenario.rng.below(3)).expect("small")]);
        let add = |number| {
            let options = ProducerOptions { acks: Acks::All, idempotent: number < 3, ..scenario.producer_options() };
            let registry = world.processes[0].program.registry.clone();
            let writer = SchemaWriter::new(number, options, registry, scenario.rng.next_u64());
            let writes = writer.writes.clone();
            world.add_actor(Box::new(writer));
            writes
        };
        Writers((0..4).map(add).collect())
    }

    pub fn finish(self, world: &mut Sim) {
        let deadline = world.now().at.plus_ms(HEAL_MS);
        while !self.0.iter().all(|writes| writes.borrow().is_complete()) {
            assert!(world.now().at < deadline, "validated records have no result after {HEAL_MS} ms");
            world.run(world.now().at.plus_ms(100));
        }
        let stored = stored_values(world);
        for writes in self.0.iter().map(|writes| writes.borrow()) {
            let lost = writes.acknowledged.iter().find(|value| !stored.contains(&value[..]));
            assert_eq!(lost, None, "an acknowledged record is not in the validated topic");
        }
        assert!(self.0[1..].iter().any(|writes| !writes.borrow().acknowledged.is_empty()), "no valid record passed");
    }
}

/// Checks that each is valid, and that those of the correct idempotent writers are in order.
fn stored_values(world: &Sim) -> BTreeSet<Vec<u8>> {
    let program = &world.processes[0].program;
    let (mut values, mut latest) = (BTreeSet::new(), BTreeMap::new());
    let files = program.disks[0].files().into_iter();
    for (path, segment) in files.filter(|(path, _)| path.starts_with(&*TOPIC) && path.ends_with(".log")) {
        for (_, batch) in Batches::new(&segment).flatten() {
            let mut records = record::records(batch, 1 << 20).expect("an intact batch");
            while let Some(record) = records.next_record().expect("an intact record") {
                let value = record.value.expect("no writer sends null").to_vec();
                assert!(program.registry.accepts(&value), "{path} has the invalid record {value:?}");
                let (writer, number) = (value[7], value[8..].to_vec());
                let before = latest.insert((path.clone(), writer), number.clone());
                assert!(!matches!(writer, 1 | 2) || before < Some(number), "{path}: {value:?} is out of order");
                values.insert(value);
            }
        }
    }
    values
}
