//! Exactly-once semantics under all faults: transactional producers, stream processors and `read_committed` consumers.

use super::{Cluster, RECOVERY_MS, session_ms};
use crate::actors::{
    Copier, NewTopic, OffsetMonitor, Pipeline, ProducerRecipe, Reader, Recipe, Writer, options, poll_interval_ms,
};
use crate::ledger::SharedLedger;
use crate::mix::Part;
use crate::oracle::{Counts, Nature};
use crate::scenario::{Scenario, Sim};
use client::{Assignor, AutoOffsetReset, ConsumerOptions, GroupOptions, Options, ProducerOptions};
use std::collections::BTreeMap;
use types::{PartitionIndex, Rng, Text};
use wire::ApiKey;

pub(super) const TOPICS: [&str; 2] = ["written", "copied"];
/// The longest that a transaction may be open.
const TIMEOUT_MS_MAX: u64 = 5000;
/// How long after that a coordinator may take to end it.
const END_MS: u64 = 5000;

/// The brokers' transaction settings.
pub(super) fn settings(rng: &mut Rng, count: usize) -> Vec<(&'static str, String)> {
    vec![
        ("transaction.state.log.num.partitions", (1 + rng.below(3)).to_string()),
        ("transaction.state.log.replication.factor", count.min(3).to_string()),
        ("transaction.state.log.min.isr", count.min(2).to_string()),
        ("transaction.abort.timed.out.transaction.cleanup.interval.ms", (100 + rng.below(1000)).to_string()),
    ]
}

/// Counts transactions as records.
pub(super) fn count(ledger: &SharedLedger, counts: &mut Counts) {
    let (all, committed) = ledger.borrow().counts();
    counts.sent += all as u64;
    counts.acknowledged += committed as u64;
    counts.failed += (all - committed) as u64;
}

/// A client's connection settings. An old client does not learn the cluster's features.
fn client(rng: &mut Rng, hosts: &[String], is_old: bool) -> Options {
    let version_caps = if is_old { BTreeMap::from([(ApiKey::ApiVersions, 2)]) } else { BTreeMap::new() };
    Options { version_caps, ..options(rng, hosts) }
}

fn producer(hosts: &[String], id: &Text, is_old: bool) -> ProducerRecipe {
    let (hosts, id) = (hosts.to_vec(), id.clone());
    Box::new(move |rng| ProducerOptions {
        cluster: client(rng, &hosts, is_old),
        linger_ms: rng.below(10),
        batch_bytes: usize::try_from(100 + rng.below(500)).expect("small"),
        delivery_timeout_ms: 4000 + rng.below(4000),
        transactional_id: Some(id.clone()),
        transaction_timeout_ms: 300 + rng.below(TIMEOUT_MS_MAX - 300),
        ..ProducerOptions::default()
    })
}

fn reader(hosts: &[String], group: Option<&Text>) -> Recipe {
    let (hosts, group) = (hosts.to_vec(), group.cloned());
    Box::new(move |rng| {
        let session_timeout_ms = 300 + rng.below(1500);
        let group = group.clone().map(|id| GroupOptions {
            id,
            session_timeout_ms,
            poll_interval_max_ms: session_timeout_ms + 5000,
            heartbeat_ms: session_timeout_ms / 4,
            assignors: vec![Assignor::CooperativeSticky, Assignor::Range],
            auto_commit_ms: None,
            ..GroupOptions::default()
        });
        ConsumerOptions {
            cluster: client(rng, &hosts, false),
            group,
            read_committed: true,
            reset: AutoOffsetReset::Earliest,
            fetch_wait_ms: i32::try_from(poll_interval_ms(rng, 300)).expect("small"),
            partition_bytes_max: if rng.one_in(3) { 300 } else { 1 << 20 },
            poll_records_max: if rng.one_in(3) { 3 } else { 500 },
            ..ConsumerOptions::default()
        }
    })
}

impl Cluster {
    /// Plans an input topic and an output topic that receives a copy of each record.
    pub(super) fn plan_transactions(&mut self) -> SharedLedger {
        let (compacted, ledger) = (self.has(Part::CompactedTransactions), SharedLedger::default());
        let Scenario { rng, oracle, topics, .. } = &mut self.scenario;
        let partitions = 1 + i32::try_from(rng.below(3)).expect("small");
        for name in TOPICS.map(Text::from_static) {
            let mut configs = vec![("file.delete.delay.ms", "500".to_owned())];
            if rng.one_in(2) || compacted {
                configs
                    .push(("internal.segment.bytes", (2000 + rng.below(if compacted { 1 } else { 8000 })).to_string()));
            }
            // Keys are unique, so only aborted records and markers are removed.
            if compacted {
                configs.push(("cleanup.policy", "compact".to_owned()));
                configs.push(("min.cleanable.dirty.ratio", "0.01".to_owned()));
                configs.push(("delete.retention.ms", rng.below(1000).to_string()));
            }
            // The ledger checks these records, so the oracle does not.
            oracle.borrow_mut().natures.insert(name.clone(), Nature { fleeting: true, compacted, ..Nature::default() });
            ledger.borrow_mut().topic_partitions.extend((0..partitions).map(|at| (name.clone(), PartitionIndex(at))));
            let configs = configs.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
            topics.push(NewTopic { name, partitions, replicas: 1, configs });
        }
        ledger
    }

    pub(super) fn start_transactions(&mut self, world: &mut Sim, ledger: &SharedLedger) {
        let partitions = (ledger.borrow().topic_partitions.len() / TOPICS.len()) as u64;
        let [from, to] = TOPICS.map(Text::from_static);
        let Scenario { rng, hosts, .. } = &mut self.scenario;
        let changes_version = rng.one_in(3);
        let gauge = OffsetMonitor::new(client(rng, hosts, false), ledger.clone(), rng.next_u64(), changes_version);
        world.add_actor(Box::new(gauge));
        let ids = 1 + rng.below(3);
        let writers = 1 + usize::try_from(rng.below(4)).expect("small");
        for actor in 0..writers {
            let id = Text::from(format!("w{}", rng.below(ids)));
            let recipe = producer(hosts, &id, rng.one_in(3));
            world.add_actor(Box::new(Writer::new(
                actor,
                id,
                recipe,
                ledger.clone(),
                from.clone(),
                partitions,
                rng.next_u64(),
            )));
        }
        let group = Text::from("copiers");
        for number in 0..1 + usize::try_from(rng.below(3)).expect("small") {
            let id = Text::from(format!("c{number}"));
            let pipeline = Pipeline {
                consumer: reader(hosts, Some(&group)),
                from: from.clone(),
                producer: producer(hosts, &id, rng.one_in(4)),
                to: to.clone(),
            };
            let copier = Copier::new(writers + number, id, pipeline, ledger.clone(), rng.next_u64());
            world.add_actor(Box::new(copier));
        }
        for _ in 0..1 + rng.below(2) {
            world.add_actor(Box::new(Reader::new(reader(hosts, None), ledger.clone(), rng.next_u64(), false)));
        }
    }

    /// Ends the workload: open transactions complete, all records are copied, and a final reader must find them all.
    pub(super) fn finish_transactions(&mut self, world: &mut Sim, ledger: &SharedLedger) {
        ledger.borrow_mut().is_over = true;
        // The readers have ended with an earlier check. A transaction that had written nothing by then can have committed since.
        if ledger.borrow().checks > 0 && !ledger.borrow().uncopied().is_empty() {
            let recipe = reader(&self.scenario.hosts, None);
            world.add_actor(Box::new(Reader::new(recipe, ledger.clone(), self.scenario.rng.next_u64(), false)));
        }
        let since = world.now().at;
        // The writers' last transactions may have begun just now.
        let bound = since.plus_ms(2 * (TIMEOUT_MS_MAX + END_MS) + RECOVERY_MS);
        loop {
            let requested_at = world.now().at;
            world.run(world.now().at.plus_ms(700));
            let (unstable, uncopied) = (ledger.borrow().unstable(requested_at), ledger.borrow().uncopied());
            if unstable.is_empty() && uncopied.is_empty() {
                break;
            }
            assert!(
                world.now().at < bound,
                "{} ms after the last fault transactions are open in {unstable:?}, and {uncopied:?} are not copied",
                world.now().at.ms_since(since)
            );
        }
        ledger.borrow_mut().last = Default::default();
        let recipe = reader(&self.scenario.hosts, None);
        let last = Reader::new(recipe, ledger.clone(), self.scenario.rng.next_u64(), true);
        world.add_actor(Box::new(last));
        let bound = world.now().at.plus_ms(RECOVERY_MS);
        loop {
            // The end offsets cover only records written before they were requested.
            let (requested_at, seen) = (world.now().at, ledger.borrow().seen());
            world.run(requested_at.plus_ms(700));
            let ledger = ledger.borrow();
            if ledger.is_read(requested_at) && ledger.uncopied().is_empty() && ledger.seen() == seen {
                break;
            }
            let (read, uncopied) = (&ledger.last.1, ledger.uncopied());
            assert!(
                world.now().at < bound,
                "committed records are read up to {read:?}, and {uncopied:?} are not copied"
            );
        }
        ledger.borrow().check_end();
        ledger.borrow_mut().checks += 1;
        // A broker that crashed last stays in the ISR until its session expires.
        world.run(world.now().at.plus_ms(session_ms(world)));
        self.wait_until_healthy(world);
    }
}
