//! Plans on made-up clusters. The numbers in the comments are those of other balancers' bug reports.

use super::*;
use crate::condition::{Cause, Demotion, Maintenance, demotion_record, maintenance_record};
use crate::config::Settings;
use crate::generated::{PartitionChangeRecord, PartitionRecord, Record, TopicRecord};
use crate::snapshot::broker_record;
use crate::{Broker, Image};
use std::collections::BTreeSet;
use std::sync::Arc;
use types::{PartitionIndex, Rng, Text};

const TOPIC: Uuid = Uuid([7; 16]);
const MB: u64 = 1 << 20;

#[derive(Clone)]
pub(crate) struct Cluster {
    pub image: Image,
    policy: Policy,
    /// The size and the rate of each partition.
    weights: Vec<(u64, u64)>,
    /// The disks that are not huge: their sizes, and what other files use.
    disks: BTreeMap<i32, (u64, u64)>,
    gone: BTreeSet<Absent>,
    copied_bytes: u64,
}

impl Cluster {
    /// Broker `n` is in `racks[n - 1]`.
    pub fn new(racks: &[&str]) -> Cluster {
        let mut image = Image::default();
        image
            .apply_all(&[Record::Topic(TopicRecord { name: "t".into(), topic_id: TOPIC, ..Default::default() })])
            .expect("valid");
        let policy = Policy { balancing: Mode::On, tolerance_bytes: MB, ..Policy::of(&image, &Settings::default()) };
        let (weights, disks, gone) = Default::default();
        let mut cluster = Cluster { image, policy, weights, disks, gone, copied_bytes: 0 };
        (1..).zip(racks).for_each(|(id, rack)| cluster.register(id, rack, false));
        cluster
    }

    fn register(&mut self, id: i32, rack: &str, fenced: bool) {
        self.apply(broker_record(&Broker {
            id: NodeId(id),
            epoch: 1,
            incarnation: Uuid::ZERO,
            endpoints: Vec::new(),
            features: Vec::new(),
            rack: (!rack.is_empty()).then(|| Text::from(rack)),
            fenced,
            in_controlled_shutdown: false,
            directories: Vec::new(),
            cordoned_directories: Vec::new(),
        }));
    }

    fn apply(&mut self, record: Record) {
        self.image.apply_all(&[record]).expect("it fits");
    }

    fn add(&mut self, replicas: &[i32], bytes: u64, rate: u64) {
        let partition_id = i32::try_from(self.weights.len()).expect("few");
        let (replicas, isr, leader) = (replicas.to_vec(), replicas.to_vec(), replicas[0]);
        self.apply(Record::Partition(PartitionRecord {
            partition_id,
            topic_id: TOPIC,
            replicas,
            isr,
            leader,
            ..Default::default()
        }));
        self.weights.push((bytes, rate));
    }

    fn lose(&mut self, id: i32) {
        let rack = self.image.broker(NodeId(id)).and_then(|it| it.rack.clone()).unwrap_or_default();
        self.register(id, &rack, true);
        self.gone.insert(Absent::Broker(NodeId(id)));
    }

    pub fn degrade(&mut self, id: i32) {
        let demotion = Demotion { epoch: 1, cause: Cause::Slow, directories: Vec::new(), quiet_ms: 0 };
        self.apply(demotion_record(NodeId(id), Some(&demotion)));
    }

    pub fn maintain(&mut self, id: i32) {
        let maintenance = Maintenance { holder: 0, incarnation: TOPIC, until: types::Timestamp(1) };
        self.apply(maintenance_record(NodeId(id), Some(&maintenance)));
    }

    fn replicas(&self, at: usize) -> Vec<i32> {
        self.image.topic(TOPIC).expect("it exists").partitions[at].replicas.iter().map(|node| node.0).collect()
    }

    fn situation(&self) -> Situation {
        let mut loads: BTreeMap<NodeId, Load> = self.image.alive_brokers().map(|it| (it.id, Load::default())).collect();
        for (index, (state, (bytes, rate))) in
            (0..).zip(self.image.topic(TOPIC).expect("it exists").partitions.iter().zip(&self.weights))
        {
            let partition = TopicPartition { topic: TOPIC, partition: PartitionIndex(index) };
            for node in &state.replicas {
                let replica = ReplicaLoad { directory: 0, bytes: *bytes, bytes_per_second: *rate };
                loads.get_mut(node).into_iter().for_each(|load| load.replicas.extend([(partition, replica)]));
            }
        }
        for (node, load) in &mut loads {
            let (total_bytes, other) = self.disks.get(&node.0).copied().unwrap_or((1 << 50, 0));
            let usable_bytes =
                total_bytes.saturating_sub(other + load.replicas.values().map(|it| it.bytes).sum::<u64>());
            load.directories = vec![DirectoryLoad { total_bytes, usable_bytes, takes_replicas: true }];
        }
        let loads = loads.into_iter().map(|(node, load)| (node, Arc::new(load))).collect();
        Situation {
            image: Arc::new(self.image.clone()),
            policy: self.policy.clone(),
            loads,
            gone: self.gone.clone(),
            has_settled_sizes: true,
            is_settled: true,
        }
    }

    /// Completes plan after plan, until one has no moves. Returns that one.
    fn settle(&mut self) -> Plan {
        for _ in 0..25 {
            let plan = self.situation().plan();
            if plan.moves.is_empty() {
                return plan;
            }
            lost_racks::on_moves(&self.image, plan.moves.iter()).into_iter().for_each(|record| self.apply(record));
            for Planned { step, replicas } in plan.moves {
                assert!(!replicas.contains(&step.to));
                let replicas: Vec<i32> =
                    replicas.iter().map(|it| if *it == step.from { step.to.0 } else { it.0 }).collect();
                let (partition_id, leader, isr) = (step.partition.partition.0, replicas[0], Some(replicas.clone()));
                let change = PartitionChangeRecord { partition_id, topic_id: TOPIC, isr, leader, ..Default::default() };
                self.apply(Record::PartitionChange(PartitionChangeRecord { replicas: Some(replicas), ..change }));
                self.copied_bytes += step.bytes;
            }
        }
        panic!("constant load does not end the moves");
    }

    /// Of each running broker.
    fn totals(&self, value: fn(&ReplicaLoad) -> u64) -> Vec<u64> {
        self.situation().loads.values().map(|load| load.replicas.values().map(value).sum()).collect()
    }

    fn rack_count(&self, at: usize) -> usize {
        let racks =
            self.replicas(at).into_iter().map(|id| self.image.broker(NodeId(id)).expect("registered").rack.clone());
        racks.collect::<BTreeSet<_>>().len()
    }
}

fn is_even(totals: &[u64]) -> bool {
    let mean = totals.iter().sum::<u64>() / totals.len() as u64;
    totals.iter().all(|total| total.abs_diff(mean) <= mean / 10)
}

/// Three brokers of `count` have all replicas.
fn grown(count: usize, rng: &mut Rng) -> Cluster {
    let mut cluster = Cluster::new(&vec![""; count]);
    for at in 0..90 {
        cluster.add(&[0, 1, 2].map(|it| (at + it) % 3 + 1), (1 + rng.below(100)) * MB, 0);
    }
    cluster
}

#[test]
fn new_brokers_fill_with_little_more_than_the_least_copying() {
    for (seed, count) in (0..20).zip([4, 5, 7, 9].into_iter().cycle()) {
        let mut cluster = grown(count, &mut Rng::new(seed));
        let least = cluster.totals(|it| it.bytes).iter().sum::<u64>() / count as u64 * (count as u64 - 3);
        cluster.settle();
        assert!(is_even(&cluster.totals(|it| it.bytes)), "seed {seed}: {:?}", cluster.totals(|it| it.bytes / MB));
        assert!(cluster.copied_bytes <= least + least * 3 / 10, "seed {seed}: {} for {least}", cluster.copied_bytes);
    }
}

#[test]
fn traffic_is_evened_out_although_the_bytes_are() {
    let mut cluster = Cluster::new(&["", "", "", ""]);
    (0..200).for_each(|at| cluster.add(&[at % 4 + 1], 10 * MB, if at % 4 == 0 { MB } else { 0 }));
    cluster.settle();
    assert!(is_even(&cluster.totals(|it| it.bytes_per_second)), "{:?}", cluster.totals(|it| it.bytes_per_second));
    assert!(is_even(&cluster.totals(|it| it.bytes)), "{:?}", cluster.totals(|it| it.bytes));
}

#[test]
fn every_partition_gets_a_replica_in_its_leader_rack_and_regains_it() {
    for (seed, balancing) in (0..20).zip([Mode::On, Mode::Off].into_iter().cycle()) {
        let (mut cluster, rng) = (Cluster::new(&["a", "b", "c", "a", "b", "c"]), &mut Rng::new(seed));
        cluster.policy.balancing = balancing;
        (0..30).for_each(|at| cluster.add(&[at % 6 + 1, (at + 1) % 6 + 1], rng.below(100) * MB, 0));
        let [topic, name, rack] = ["t", crate::racks::LEADER_RACK, "a"].map(Text::from);
        cluster.apply(crate::config_record(crate::config::ResourceKind::Topic, &topic, &name, Some(&rack)));
        let check = |cluster: &mut Cluster, leaders: &[i32]| {
            assert!(cluster.settle().reorders.is_empty(), "seed {seed}");
            let is_placed =
                |at| cluster.rack_count(at) == 2 && cluster.replicas(at).iter().any(|id| leaders.contains(id));
            assert!((0..30).all(is_placed), "seed {seed}: {leaders:?}");
        };
        check(&mut cluster, &[1, 4]);
        cluster.lose(1);
        assert!(cluster.situation().plan().moves.iter().all(|it| it.step.to == NodeId(4)), "seed {seed}");
        check(&mut cluster, &[4]);
        cluster.lose(4);
        cluster.settle();
        cluster.register(1, "a", false);
        check(&mut cluster, &[1]);
    }
}

/// Redpanda 15270 and 29241.
#[test]
fn any_constant_load_ends_the_moves_and_no_partition_loses_a_rack() {
    for seed in 0..300 {
        let rng = &mut Rng::new(seed);
        let racks: Vec<&str> =
            (0..3 + rng.below(6)).map(|_| ["a", "b", "c"][usize::try_from(rng.below(3)).expect("few")]).collect();
        let mut cluster = Cluster::new(&racks);
        for _ in 0..1 + rng.below(80) {
            let mut nodes: Vec<i32> = (1..).take(racks.len()).collect();
            let replicas: Vec<i32> = (0..1 + rng.below(3))
                .map(|_| nodes.swap_remove(usize::try_from(rng.below(nodes.len() as u64)).expect("few")))
                .collect();
            let scale = if rng.one_in(10) { 1000 } else { 50 };
            cluster.add(&replicas, rng.below(scale) * MB, rng.below(scale) * 1000);
        }
        cluster.disks = (1..).take(racks.len()).map(|id| (id, ((500 + rng.below(4000)) * MB, 0))).collect();
        let before = cluster.clone();
        cluster.settle();
        assert!((0..cluster.weights.len()).all(|at| cluster.rack_count(at) >= before.rack_count(at)), "seed {seed}");
    }
}

/// Redpanda 5839.
#[test]
fn a_full_disk_sheds_only_its_excess() {
    let mut cluster = Cluster::new(&["", "", ""]);
    (0..150).for_each(|at| cluster.add(&[at % 3 + 1], 10 * MB, 0));
    cluster.disks.insert(1, (1000 * MB, 400 * MB));
    cluster.settle();
    assert_eq!(cluster.totals(|it| it.bytes / MB), [400, 550, 550]);
}

#[test]
fn a_full_disk_sheds_what_does_not_fit_on_the_next_or_says_that_it_cannot() {
    let mut cluster = Cluster::new(&["", ""]);
    (0..2).for_each(|_| cluster.add(&[1], 450 * MB, 0));
    let mut situation = cluster.situation();
    let disk =
        |used: u64| DirectoryLoad { total_bytes: 1000 * MB, usable_bytes: (1000 - used) * MB, takes_replicas: true };
    let mut set_disks = |node, directories| {
        Arc::make_mut(situation.loads.get_mut(&NodeId(node)).expect("it reports")).directories = directories;
        situation.plan()
    };
    assert_eq!(set_disks(1, vec![disk(900), disk(300)]).moves[0].step.reason, Reason::FullDisk);
    assert!(set_disks(2, vec![disk(700)]).obstacles[0].starts_with("a disk of broker 1 is over 85 % full"));
}

#[test]
fn a_leader_serves_few_moves_at_a_time() {
    let mut cluster = Cluster::new(&["", "", "", "", "", ""]);
    (0..20).for_each(|_| cluster.add(&[1, 2], 100 * MB, 0));
    cluster.lose(2);
    let mut queue = cluster.situation().plan().moves;
    assert_eq!((started::admit(&cluster.image, &cluster.policy, &[], &mut queue).len(), queue.len()), (5, 15));
}

#[test]
fn running_moves_count_against_their_target() {
    let mut cluster = Cluster::new(&["", "", "", "", ""]);
    (0..2).for_each(|_| cluster.add(&[1, 2], 100 * MB, 0));
    let (replicas, adding_replicas, removing_replicas) = (Some(vec![1, 3, 2]), Some(vec![3]), Some(vec![2]));
    let change = PartitionChangeRecord {
        partition_id: 0,
        topic_id: TOPIC,
        replicas,
        adding_replicas,
        removing_replicas,
        ..Default::default()
    };
    cluster.apply(Record::PartitionChange(change));
    cluster.lose(2);
    let moves = cluster.situation().plan().moves;
    assert_eq!(moves.iter().map(|it| (it.step.partition.partition.0, it.step.to.0)).collect::<Vec<_>>(), [(1, 4)]);
}

/// Cruise Control 642.
#[test]
fn healing_needs_no_load_reports_and_keeps_racks_apart() {
    let mut cluster = Cluster::new(&["a", "b", "c", "a", "c"]);
    (0..10).for_each(|_| cluster.add(&[1, 2, 3], MB, 0));
    cluster.lose(3);
    let plan = Situation { loads: BTreeMap::new(), is_settled: false, ..cluster.situation() }.plan();
    assert_eq!(plan.moves.len(), 10);
    assert!(plan.moves.iter().all(|it| (it.step.from.0, it.step.to.0, it.step.reason) == (3, 5, Reason::Healing)));
}

#[test]
fn healing_restores_the_racks_that_it_gave_up_and_no_others() {
    let mut cluster = Cluster::new(&["a", "b", "c", "a"]);
    cluster.policy.balancing = Mode::Off;
    cluster.add(&[1, 2, 4], 0, 0);
    assert_eq!((cluster.settle().crowded.len(), cluster.replicas(0)), (1, vec![1, 2, 4]));

    let mut cluster = Cluster { policy: cluster.policy, ..Cluster::new(&["a", "b", "c", "a"]) };
    (0..4).for_each(|_| cluster.add(&[1, 2, 3], 0, 0));
    cluster.lose(3);
    assert_eq!((cluster.settle().crowded.len(), cluster.replicas(0)), (0, vec![1, 2, 4]));
    cluster.register(3, "c", false);
    let early = Situation { is_settled: false, ..cluster.situation() }.plan();
    assert_eq!((early.crowded.len(), early.moves.len(), lost_racks::sweep(&cluster.image).len()), (4, 0, 0));
    assert!(cluster.settle().crowded.is_empty() && (0..4).all(|at| cluster.rack_count(at) == 3));
    assert_eq!(lost_racks::sweep(&cluster.image).len(), 1);
}

#[test]
fn healing_goes_by_copies_then_by_internal_topics_then_by_size() {
    let mut cluster = Cluster::new(&[""; 5]);
    [(&[1, 2, 3][..], 100), (&[1, 2, 3], 10), (&[1, 3], 1000)]
        .into_iter()
        .for_each(|(it, mb)| cluster.add(it, mb * MB, 0));
    let topic_id = Uuid([8; 16]);
    cluster.apply(Record::Topic(TopicRecord { name: "__consumer_offsets".into(), topic_id, ..Default::default() }));
    for (partition_id, replicas) in [(0, vec![1, 2, 3]), (1, vec![1, 3])] {
        let isr = replicas.clone();
        let record = PartitionRecord { partition_id, topic_id, replicas, isr, leader: 1, ..Default::default() };
        cluster.apply(Record::Partition(record));
    }
    cluster.lose(3);
    let order = Vec::from_iter(cluster.situation().plan().moves.iter().map(|it| it.step.partition));
    assert_eq!(titles(&cluster.image, &order, 5), "__consumer_offsets-1, t-2, __consumer_offsets-0, t-1, t-0");
}

#[test]
fn a_full_disk_sheds_replicas_that_are_out_of_sync_while_another_broker_is_down() {
    let mut cluster = Cluster::new(&[""; 5]);
    for partition_id in 0..10 {
        cluster.add(&[1, 2, 3], 10 * MB, 0);
        let change = PartitionChangeRecord { partition_id, topic_id: TOPIC, isr: Some(vec![1]), ..Default::default() };
        cluster.apply(Record::PartitionChange(change));
    }
    cluster.register(3, "", true);
    cluster.disks.insert(2, (100 * MB, 0));
    cluster.degrade(2);
    let moves = Situation { is_settled: false, ..cluster.situation() }.plan().moves;
    assert_eq!(Vec::from_iter(moves.iter().map(|it| (it.step.from.0, it.step.reason))), [(2, Reason::FullDisk); 2]);
}

#[test]
fn small_moves_are_limited_by_their_bytes_and_do_not_wait_for_large_ones() {
    for (bytes, admitted) in [(100, 100), (2 * MB, 25)] {
        let mut cluster = Cluster::new(&["", "", ""]);
        (0..400).for_each(|at| cluster.add(&[1, 2], if at < 10 { 1000 * MB } else { bytes }, 0));
        cluster.lose(2);
        let mut queue = cluster.situation().plan().moves;
        let running = started::admit(&cluster.image, &cluster.policy, &[], &mut queue);
        let running = Vec::from_iter(running.iter().map(|it| it.step));
        assert_eq!(
            (running.len(), started::admit(&cluster.image, &cluster.policy, &running, &mut queue)),
            (admitted + 5, vec![])
        );
    }
}

#[test]
fn balancing_spreads_an_empty_topic_and_its_preferred_leaders() {
    let mut cluster = Cluster::new(&[""; 5]);
    (0..30).for_each(|_| cluster.add(&[1, 2, 3], 0, 0));
    let reorders = cluster.settle().reorders;
    assert_eq!(cluster.totals(|_| 1), [18; 5]);
    let mut leaders = Vec::from_iter((0..30).map(|at| cluster.replicas(at)[0]));
    reorders.iter().for_each(|it| leaders[usize::try_from(it.partition.partition.0).expect("few")] = it.first.0);
    assert_eq!([1, 2, 3, 4, 5].map(|id| leaders.iter().filter(|it| **it == id).count()), [6; 5]);
}

#[test]
fn maintenance_holds_back_healing_and_balancing_and_no_move_goes_to_an_unsound_broker() {
    let mut cluster = grown(6, &mut Rng::new(0));
    cluster.maintain(3);
    assert!(cluster.situation().plan().moves.is_empty());
    cluster.lose(3);
    let plan = cluster.situation().plan();
    assert!(plan.moves.is_empty() && plan.obstacles.is_empty());
    cluster.apply(maintenance_record(NodeId(3), None));
    cluster.degrade(4);
    cluster.maintain(5);
    assert_eq!(Vec::from_iter(cluster.situation().plan().moves.iter().map(|it| it.step.to.0)), [6; 90]);
}

/// Redpanda 25841.
#[test]
fn nothing_is_balanced_while_a_broker_is_down_or_reports_are_missing() {
    let mut cluster = grown(5, &mut Rng::new(0));
    assert!(Situation { is_settled: false, ..cluster.situation() }.plan().moves.is_empty());
    cluster.register(1, "", true);
    assert!(cluster.situation().plan().moves.is_empty());
}

#[test]
fn a_replica_that_is_still_loading_does_not_look_like_free_capacity() {
    let mut situation = grown(3, &mut Rng::new(0)).situation();
    Arc::make_mut(situation.loads.get_mut(&NodeId(1)).expect("it runs")).replicas.clear();
    assert!(situation.plan().moves.is_empty());
}

/// Cruise Control 1137.
#[test]
fn a_mass_failure_is_not_healed() {
    let mut cluster = grown(7, &mut Rng::new(0));
    cluster.settle();
    [1, 2].into_iter().for_each(|id| cluster.lose(id));
    assert!(!cluster.situation().plan().moves.is_empty());
    cluster.lose(3);
    let plan = cluster.situation().plan();
    assert_eq!(
        (plan.moves.len(), plan.obstacles),
        (0, vec!["healing is suspended, because 3 of 7 brokers are down".to_owned()])
    );
}

/// Redpanda 12307.
#[test]
fn a_replica_that_cannot_move_is_explained_and_does_not_block_others() {
    let mut cluster = Cluster::new(&["", "", "", ""]);
    [&[1][..], &[2, 1, 3, 4], &[2, 1], &[2, 1]]
        .into_iter()
        .zip([1, 1, 1, 100])
        .for_each(|(it, mb)| cluster.add(it, mb * MB, 0));
    cluster.apply(Record::PartitionChange(PartitionChangeRecord {
        partition_id: 0,
        topic_id: TOPIC,
        leader: -1,
        ..Default::default()
    }));
    cluster.disks = [3, 4].map(|id| (id, (100 * MB, 0))).into();
    cluster.lose(1);
    expect_test::expect![[r#"
        cannot move t-0 off broker 1: there is no leader to copy from. Start a broker that has a replica, or see `vltava broker decommission --accept-loss`
        cannot move t-1 off broker 1: every other running broker has a replica, or is cordoned, degraded or in maintenance. Add a broker
        cannot move t-3 off broker 1: no other broker has enough disk space. Add a broker or free some"#]]
    .assert_eq(&cluster.settle().obstacles.join("\n"));
    assert_eq!(cluster.replicas(2), [2, 3]);
}

#[test]
fn a_damaged_replica_is_left_to_its_repair() {
    let mut cluster = Cluster::new(&["", "", ""]);
    cluster.add(&[1, 2], MB, 0);
    let directories = Some(vec![Uuid::ZERO, crate::LOST]);
    cluster.apply(Record::PartitionChange(PartitionChangeRecord {
        partition_id: 0,
        topic_id: TOPIC,
        directories,
        ..Default::default()
    }));
    assert!(cluster.situation().plan().absent.is_empty());
}

#[test]
fn a_pinned_topic_is_healed_but_not_balanced() {
    let mut cluster = grown(5, &mut Rng::new(0));
    cluster.apply(pin_record(&cluster.image, &"t".into()).expect("it has no setting"));
    assert!(cluster.situation().plan().moves.is_empty());
    cluster.lose(1);
    assert_eq!(cluster.situation().plan().moves.len(), 90);
}

#[test]
fn a_broker_evens_out_its_disks_without_overshooting() {
    let mut cluster = Cluster::new(&[""]);
    (1..=20).for_each(|mb| cluster.add(&[1], mb * MB, 0));
    let mut load = Load::clone(&cluster.situation().loads[&NodeId(1)]);
    for _ in 0..20 {
        let used = |at| load.replicas.values().filter(|it| it.directory == at).map(|it| it.bytes).sum::<u64>();
        let directory =
            |at| DirectoryLoad { total_bytes: 400 * MB, usable_bytes: 400 * MB - used(at), takes_replicas: true };
        load.directories = vec![directory(0), directory(1)];
        let Some((partition, to)) = next_directory_move(&cluster.image, &cluster.policy, &load) else {
            return assert!(load.directories[0].usable_bytes.abs_diff(load.directories[1].usable_bytes) <= 44 * MB);
        };
        assert_eq!(to, 1);
        load.replicas.get_mut(&partition).expect("it is there").directory = to;
    }
    panic!("the moves do not end");
}

#[test]
fn stored_moves_round_trip_and_other_text_is_ignored() {
    let rng = &mut Rng::new(0);
    for reason in Reason::ALL.into_iter().cycle().take(200) {
        let [partition, from, to] = [(); 3].map(|()| i32::try_from(rng.below(1 << 31)).expect("it fits"));
        let partition = TopicPartition { topic: Uuid::random(rng), partition: PartitionIndex(partition) };
        let step = Move {
            partition,
            from: NodeId(from),
            to: NodeId(to),
            reason,
            bytes: rng.next_u64(),
            bytes_per_second: rng.next_u64(),
        };
        let text = started::encode(&step);
        assert_eq!(started::decode(&text), Some(step));
        assert_eq!(started::decode(&format!("{text}:later")), Some(step));
        assert_eq!(
            started::decode(&format!("{text}:rack-healing")),
            Some(Move { reason: Reason::RackHealing, ..step })
        );
        let cut = usize::try_from(rng.below(text.rfind(':').expect("it has fields") as u64)).expect("short");
        assert_eq!(started::decode(&text[..cut]), None);
    }
}

/// Brokers from 1 in these racks, and partitions with their sizes in MiB.
fn assignment(racks: &[&str], partitions: impl IntoIterator<Item = (Vec<i32>, u64)>) -> Assignment {
    let assigned = |(replicas, size): (Vec<i32>, u64)| Assigned {
        topic: "t".into(),
        replicas: replicas.into_iter().map(NodeId).collect(),
        bytes: size * MB,
    };
    let brokers = || (1..).map(NodeId).zip(racks);
    Assignment {
        brokers: brokers().map(|(id, _)| (id, None)).collect(),
        racks: brokers().filter(|(_, rack)| !rack.is_empty()).map(|(id, rack)| (id, Text::from(*rack))).collect(),
        leader_racks: BTreeMap::new(),
        partitions: partitions.into_iter().map(assigned).collect(),
    }
}

/// Applies the steps. Returns their reasons, and each broker's replica count and MiB.
fn perform(assignment: &mut Assignment, steps: &[Replacement]) -> (BTreeSet<&'static str>, Vec<(usize, u64)>) {
    for step in steps {
        let replicas = &mut assignment.partitions[step.partition].replicas;
        assert!(!replicas.contains(&step.to));
        *replicas.iter_mut().find(|node| **node == step.from).expect("it has a replica") = step.to;
    }
    let share = |node: &NodeId| {
        let own = assignment.partitions.iter().filter(|it| it.replicas.contains(node));
        (own.clone().count(), own.map(|it| it.bytes / MB).sum())
    };
    (steps.iter().map(|step| step.reason).collect(), assignment.brokers.keys().map(share).collect())
}

#[test]
fn a_requested_balance_evens_out_sizes_and_then_counts() {
    let large = (0..4).map(|_| (vec![1], 10_000));
    let mut uneven = assignment(&["", ""], large.chain((0..4).map(|_| (vec![2], 0))));
    let steps = uneven.balance();
    assert_eq!(perform(&mut uneven, &steps), (["bytes", "replica-count"].into(), vec![(4, 20_000), (4, 20_000)]));
    // Equal counts would need unequal sizes.
    assert_eq!(assignment(&["", ""], (0..8).map(|_| (vec![2], 5_000)).chain([(vec![1], 40_000)])).balance(), []);
    assert_eq!(Policy::of(&Image::default(), &Settings::default()).tolerance_bytes, requested::TOLERANCE_BYTES);
}

#[test]
fn a_requested_balance_spreads_each_topic() {
    for sizes in [[0, 0], [5_000, 5_000], [5_000, 0], [5_000, 100]] {
        let partitions = (0..40).map(|at| (vec![1, 2, 3], sizes[at / 20]));
        let mut cluster = assignment(&[""; 5], partitions);
        cluster.partitions[20..].iter_mut().for_each(|it| it.topic = "u".into());
        let steps = cluster.balance();
        perform(&mut cluster, &steps);
        for topic in cluster.partitions.chunks(20) {
            let count = |id| topic.iter().filter(|it| it.replicas.contains(&NodeId(id))).count();
            assert_eq!([1, 2, 3, 4, 5].map(count), [12; 5], "{sizes:?}");
        }
    }
}

#[test]
fn requested_plans_avoid_a_full_disk() {
    let mut cluster = assignment(&["", "", ""], (0..6).map(|_| (vec![1], 10_000)));
    let directories = vec![DirectoryLoad { total_bytes: 100_000 * MB, usable_bytes: 5_000 * MB, takes_replicas: true }];
    cluster.brokers.insert(NodeId(2), Some(Load { directories, ..Load::default() }));
    assert_eq!(perform(&mut cluster.clone(), &cluster.balance()).1, [(3, 30_000), (0, 0), (3, 30_000)]);
    assert_eq!(perform(&mut cluster.clone(), &cluster.drain(NodeId(1))).1, [(0, 0), (0, 0), (6, 60_000)]);
}

#[test]
fn a_requested_balance_is_complete_and_uses_every_rack() {
    for seed in 0..300 {
        let rng = &mut Rng::new(seed);
        let racks: Vec<&str> =
            (0..3 + rng.below(6)).map(|_| ["a", "b", "c"][usize::try_from(rng.below(3)).expect("few")]).collect();
        let partitions = (0..1 + rng.below(60)).map(|_| {
            let (first, scale) = (rng.below(3), [1, 100, 5_000, 100_000][usize::try_from(rng.below(4)).expect("few")]);
            let replicas = (0..1 + rng.below(3)).map(|it| i32::try_from((first + it) % 3 + 1).expect("few"));
            (replicas.collect(), rng.below(scale))
        });
        let mut cluster = assignment(&racks, partitions);
        let steps = cluster.balance();
        perform(&mut cluster, &steps);
        assert_eq!(cluster.balance(), [], "seed {seed}");
        for Assigned { replicas, .. } in &cluster.partitions {
            let used: BTreeSet<_> = replicas.iter().map(|node| &cluster.racks[node]).collect();
            assert_eq!(used.len(), replicas.len().min(BTreeSet::from_iter(&racks).len()), "seed {seed}");
        }
    }
}
