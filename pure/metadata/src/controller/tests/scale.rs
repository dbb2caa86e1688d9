//! The controller of a large simulated cluster: broker loss, a rolling restart, snapshots, controller failover, and
//! planning moves.
//!
//! Brokers are reduced to their requests. Times cover the decision, and encoding, decoding and applying its records.

#![expect(clippy::disallowed_methods, clippy::disallowed_types, reason = "the benchmark measures real time")]

use super::*;
use crate::balancer::{Absent, DirectoryLoad, Load, Mode, Orders, Policy, ReplicaLoad, Situation, started};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use types::{Offset, TopicPartition};

const PARTITIONS_PER_TOPIC: i32 = 10;
const RESTARTS: i32 = 10;
/// As the broker loads a snapshot.
const SNAPSHOT_CHUNK_RECORDS: usize = 16_384;

struct Simulation {
    controller: Controller,
    committed: Image,
    rng: Rng,
    epoch: i64,
    /// The time and the records since the last report, and the longest decision among them.
    spent: (Duration, usize, Duration),
}

fn encode(records: &[Record]) -> Vec<Bytes> {
    records.iter().map(|record| record.encode(wire_version(record))).collect()
}

fn decode(encoded: &[Bytes]) -> Vec<Record> {
    encoded.iter().map(|bytes| Record::decode(bytes.clone()).expect("a valid record")).collect()
}

fn controller(image: Image) -> Controller {
    Controller::new(image, Settings::read([("min.insync.replicas", "2")]).expect("valid settings"))
}

impl Simulation {
    fn decide(&mut self, command: &Command) -> Reply {
        // The shards hold the previous image, so that a change copies what it touches.
        let (_published, start) = (self.committed.clone(), Instant::now());
        let Decision { records, reply } = self.controller.decide(command, &mut self.rng);
        self.committed.apply_all(&decode(&encode(&records))).expect("consistent records");
        let ((total, count, longest), elapsed) = (self.spent, start.elapsed());
        self.spent = (total + elapsed, count + records.len(), longest.max(elapsed));
        reply
    }

    fn report(&mut self, step: &str) {
        let (total, records, longest) = std::mem::take(&mut self.spent);
        println!("{step}: {total:.1?}, {records} records, longest decision {longest:.1?}");
    }

    fn epoch_of(&self, id: NodeId) -> i64 {
        self.committed.broker(id).expect("a registered broker").epoch
    }

    fn heartbeat(&mut self, broker: NodeId, want_shutdown: bool) -> HeartbeatReply {
        let heartbeat = Heartbeat {
            broker,
            epoch: self.epoch_of(broker),
            metadata_offset: Offset(self.epoch),
            want_fence: false,
            want_shutdown,
            offline_directories: Vec::new(),
            cordoned_directories: None,
            others_know: true,
        };
        match self.decide(&Command::Heartbeat(heartbeat)) {
            Reply::Heartbeat(Ok(reply)) => reply,
            other => panic!("{other:?}"),
        }
    }

    fn register(&mut self, id: i32) {
        self.epoch += 1;
        let registration = Broker {
            id: NodeId(id),
            epoch: self.epoch,
            incarnation: Uuid::random(&mut self.rng),
            fenced: true,
            directories: vec![Uuid((u128::from(id.unsigned_abs()) << 64).to_be_bytes())],
            ..broker(1, Some(["a", "b", "c"][id.unsigned_abs() as usize % 3]))
        };
        self.decide(&start(registration, LastStop::Clean));
        assert!(!self.heartbeat(NodeId(id), false).is_fenced);
    }

    /// Restarts a fenced broker. Each leader adds it to its ISRs in one request, and it gets its leaderships back.
    fn rejoin(&mut self, id: NodeId) {
        self.register(id.0);
        let mut requests: BTreeMap<NodeId, Vec<IsrChange>> = BTreeMap::new();
        for topic in self.committed.topics() {
            for (index, state) in (0..).zip(&topic.partitions).filter(|(_, state)| state.isr.len() < 3) {
                requests.entry(state.leader.expect("a leader")).or_default().push(IsrChange {
                    partition: TopicPartition { topic: topic.id, partition: PartitionIndex(index) },
                    leader_epoch: state.leader_epoch,
                    partition_epoch: state.partition_epoch,
                    isr: state.isr.iter().chain([&id]).map(|member| (*member, None)).collect(),
                    recovering: false,
                });
            }
        }
        for (broker, partitions) in requests {
            self.decide(&Command::AlterPartition { broker, epoch: self.epoch_of(broker), partitions });
        }
        while matches!(self.decide(&Command::BalanceLeaders), Reply::BalanceLeaders { more: true, .. }) {}
    }

    /// Sizes of 1 to 2 GB, on disks with room for any number.
    fn loads(&mut self) -> BTreeMap<NodeId, Arc<Load>> {
        let directory = DirectoryLoad { total_bytes: 1 << 50, usable_bytes: 1 << 50, takes_replicas: true };
        let empty = |id| (id, Load { directories: vec![directory], ..Load::default() });
        let mut loads: BTreeMap<NodeId, Load> = self.committed.alive_brokers().map(|it| empty(it.id)).collect();
        for topic in self.committed.topics() {
            for (partition, state) in (0..).map(PartitionIndex).zip(&topic.partitions) {
                let bytes = 1_000_000_000 + self.rng.below(1_000_000_000);
                for node in &state.replicas {
                    let load = ReplicaLoad { directory: 0, bytes, bytes_per_second: bytes / 100_000 };
                    let replica = (TopicPartition { topic: topic.id, partition }, load);
                    loads.get_mut(node).into_iter().for_each(|it| it.replicas.extend([replica]));
                }
            }
        }
        loads.into_iter().map(|(id, load)| (id, Arc::new(load))).collect()
    }

    /// Plans as the broker's job does. Then starts the first moves and cancels them, as its control thread does.
    fn plan(&mut self, gone: Option<NodeId>) {
        let (image, gone) = (Arc::new(self.committed.clone()), gone.map(Absent::Broker).into_iter().collect());
        let policy = Policy { balancing: Mode::On, ..Policy::of(&image, &Settings::default()) };
        let situation =
            Situation { image, policy, loads: self.loads(), gone, has_settled_sizes: true, is_settled: true };
        let start = Instant::now();
        let mut queue = situation.plan().moves;
        println!("plan {} moves in a job: {:.1?}", queue.len(), start.elapsed());
        let begin = Instant::now();
        let start = started::admit(&self.committed, &situation.policy, &[], &mut queue);
        println!("admit {} moves: {:.1?}", start.len(), begin.elapsed());
        let cancel: Vec<_> = start.iter().map(|planned| planned.step.partition).collect();
        self.decide(&Command::MoveReplicas(Orders { start, ..Orders::default() }));
        assert!(!cancel.is_empty() && started::running(&self.committed).len() == cancel.len());
        self.decide(&Command::MoveReplicas(Orders { cancel, ..Orders::default() }));
        self.report("start and cancel them");
    }

    /// The new controller starts from a snapshot. Returns its predecessor.
    fn fail_over(&mut self) -> Controller {
        let start = Instant::now();
        let snapshot = self.committed.encoded_snapshot().collect::<Vec<_>>();
        println!(
            "encode a snapshot: {:.1?}, {} bytes",
            start.elapsed(),
            snapshot.iter().map(Bytes::len).sum::<usize>()
        );
        let (start, mut loaded) = (Instant::now(), Image::default());
        for chunk in snapshot.chunks(SNAPSHOT_CHUNK_RECORDS) {
            loaded.apply_all(&decode(chunk)).expect("a consistent snapshot");
        }
        println!("load a snapshot: {:.1?}", start.elapsed());
        assert!(loaded == self.committed, "the snapshot differs from the image");
        let start = Instant::now();
        let successor = controller(loaded);
        let liveness = Liveness::new(successor.image(), Offset(self.epoch), 9000, types::Instant(0));
        println!("activate a controller: {:.1?}", start.elapsed());
        assert_eq!(liveness.expired(successor.image(), types::Instant(0)), []);
        std::mem::replace(&mut self.controller, successor)
    }
}

fn simulate(brokers: i32, topics: i32) {
    let mut cluster = Simulation {
        controller: controller(Image::default()),
        committed: Image::default(),
        rng: Rng::new(1),
        epoch: 0,
        spent: Default::default(),
    };
    (1..=brokers).for_each(|id| cluster.register(id));
    cluster.report("register the brokers");
    for batch in (0..topics).collect::<Vec<_>>().chunks(100) {
        let topic = |number: &i32| NewTopic {
            name: format!("topic-{number}").into(),
            partitions: PARTITIONS_PER_TOPIC,
            replication_factor: 3,
            ..NewTopic::default()
        };
        cluster.decide(&Command::CreateTopics { topics: batch.iter().map(topic).collect(), validate_only: false });
    }
    cluster.report("create the topics, 100 per request");
    assert_eq!(i32::try_from(cluster.committed.partition_count()), Ok(topics * PARTITIONS_PER_TOPIC));

    let lost = NodeId(brokers);
    cluster.decide(&Command::FenceBroker { broker: lost, epoch: cluster.epoch_of(lost) });
    cluster.report("lose a broker");
    assert_eq!((cluster.committed.leaderships(lost), cluster.committed.leaderless_count()), (0, 0));
    // It would be another process. Freeing its image here would charge the allocator's clean-up to a later decision.
    let _predecessor = cluster.fail_over();
    cluster.rejoin(lost);
    cluster.report("the broker returns");

    for id in (1..=RESTARTS).map(NodeId) {
        while !cluster.heartbeat(id, true).should_shut_down {}
        assert_eq!(cluster.committed.leaderless_count(), 0);
        cluster.rejoin(id);
    }
    cluster.report(&format!("restart {RESTARTS} brokers"));
    let mut partitions = cluster.committed.topics().flat_map(|topic| &topic.partitions);
    assert!(partitions.all(|state| state.isr.len() == 3 && state.leader == Some(state.replicas[0])));
    drop(partitions);

    (brokers + 1..=brokers + brokers / 10).for_each(|id| cluster.register(id));
    cluster.report("add a tenth more brokers");
    cluster.plan(None);
    cluster.decide(&Command::FenceBroker { broker: lost, epoch: cluster.epoch_of(lost) });
    cluster.report("lose a broker for good");
    cluster.plan(Some(lost));
}

#[test]
fn a_cluster_recovers_from_broker_loss_controller_failover_and_a_rolling_restart() {
    simulate(20, 200);
}

/// `cargo test --release -p vltava-metadata --lib million_partitions -- --ignored --nocapture`
#[test]
#[ignore = "a benchmark"]
fn time_for_500_brokers_and_a_million_partitions() {
    simulate(500, 100_000);
}
