//! Random commands against a model of the replicas' logs. An elected leader must have every committed record, unless
//! the election was unclean or all replicas that had it lost power.

use super::cluster::Scenario;
use super::invariants::effective_min_isr;
use super::*;
use crate::{Partition, Topic};
use std::collections::BTreeMap;
use types::TopicPartition;

const BROKERS: i32 = 5;
/// A few seconds' worth.
const SEEDS: u64 = 40;

/// A model of all replicas' logs. Each record is a unique number, with its leader epoch in the upper half.
#[derive(Default)]
struct Logs {
    logs: BTreeMap<(TopicPartition, NodeId), Vec<u64>>,
    committed: BTreeMap<TopicPartition, Vec<u64>>,
    /// Logs truncated by a power loss, until they are in sync again.
    damaged: BTreeSet<(TopicPartition, NodeId)>,
    /// Those among them that were their partition's only copy.
    alone: BTreeSet<(TopicPartition, NodeId)>,
    next: u64,
}

fn partitions(image: &Image) -> Vec<(Arc<Topic>, TopicPartition, Partition)> {
    let of = |topic: &Arc<Topic>| {
        let (topic, id) = (topic.clone(), topic.id);
        let numbered = (0..).map(PartitionIndex).zip(topic.partitions.clone());
        numbered.map(move |(partition, it)| (topic.clone(), TopicPartition { topic: id, partition }, (*it).clone()))
    };
    image.topics().flat_map(of).collect()
}

impl Logs {
    fn log(&mut self, of: TopicPartition, node: NodeId) -> &mut Vec<u64> {
        self.logs.entry((of, node)).or_default()
    }

    /// Leaders append, followers fetch, and records on a large enough ISR are committed once the ELR is empty.
    fn run(&mut self, image: &Image, rng: &mut Rng) {
        for (topic, of, partition) in partitions(image) {
            let Some(leader) = partition.leader else { continue };
            for _ in 0..rng.below(3) {
                self.next += 1;
                let record = u64::from(partition.leader_epoch.0.unsigned_abs()) << 32 | self.next;
                self.log(of, leader).push(record);
            }
            let leading = self.log(of, leader).clone();
            for node in partition.replicas.iter().filter(|node| **node != leader) {
                let alive = image.broker(*node).is_some_and(|broker| !broker.fenced);
                if alive && !rng.one_in(3) {
                    let log = self.log(of, *node);
                    let same = log.iter().zip(&leading).take_while(|(one, other)| one == other).count();
                    let fetched = usize::try_from(rng.below(4)).expect("few");
                    *log = leading[..leading.len().min(same + fetched)].to_vec();
                }
            }
            let has_eligible = !partition.eligible_leader_replicas.is_empty();
            if has_eligible || partition.isr.len() < effective_min_isr(image, &topic, &partition) {
                continue;
            }
            let shared = partition.isr.iter().map(|node| {
                let log = self.logs.get(&(of, *node)).map_or(&[][..], Vec::as_slice);
                log.iter().zip(&leading).take_while(|(one, other)| one == other).count()
            });
            let shared = shared.min().unwrap_or(0);
            let committed = self.committed.entry(of).or_default();
            if shared > committed.len() {
                assert_eq!(leading[..committed.len()], *committed, "{of:?} of leader {leader}");
                *committed = leading[..shared].to_vec();
            }
        }
    }

    fn describe(&mut self, node: NodeId, report: LogReport) -> LogReport {
        let log = self.log(report.partition, node);
        let epoch = |record: &u64| types::LeaderEpoch(i32::try_from(record >> 32).expect("few epochs"));
        let mut epochs: Vec<_> = log.iter().map(epoch).zip((0..).map(types::Offset)).collect();
        epochs.dedup_by_key(|(epoch, _)| *epoch);
        LogReport { end_offset: types::Offset(i64::try_from(log.len()).expect("few")), epochs, ..report }
    }

    fn lose_power(&mut self, image: &Image, node: NodeId, rng: &mut Rng) {
        for ((of, holder), log) in &mut self.logs {
            if *holder == node {
                log.truncate(usize::try_from(rng.below(log.len() as u64 + 1)).expect("a length"));
                self.damaged.insert((*of, node));
                match image.partition(*of).is_some_and(|partition| partition.replicas.len() == 1) {
                    true => self.alone.insert((*of, node)),
                    false => self.alone.remove(&(*of, node)),
                };
            }
        }
    }

    /// Checks that each new leader has all committed records.
    fn check(&mut self, before: &Image, after: &Image, seed: u64, command: &Command) {
        for (_, of, partition) in partitions(after) {
            let Some(leader) = partition.leader else { continue };
            let previous = before.partition(of);
            if previous.is_some_and(|previous| previous.leader_epoch == partition.leader_epoch) {
                continue;
            }
            let log = self.log(of, leader).clone();
            let copies: Vec<Vec<u64>> = partition
                .replicas
                .iter()
                .copied()
                .filter(|node| partition.has_copy_on(*node))
                .map(|node| self.log(of, node).clone())
                .collect();
            let committed = self.committed.entry(of).or_default();
            let lost = self.damaged.remove(&(of, leader));
            // An only replica stays eligible after a power loss, also if a reassignment adds others later.
            let was_alone = lost && self.alone.contains(&(of, leader));
            if matches!(command, Command::ReportLogs { .. }) && !partition.recovering && !was_alone {
                let held =
                    |log: &Vec<u64>| log.iter().zip(committed.iter()).take_while(|(one, other)| one == other).count();
                let most = copies.iter().map(held).max().unwrap_or(0);
                assert_eq!(
                    held(&log),
                    most,
                    "seed {seed}: {leader} leads {of:?} with {log:x?} of {copies:x?} after {previous:?}"
                );
                committed.truncate(most);
            } else if lost && !partition.recovering {
                // A replica that lost its log tail may lead only if no other was in the ISR or ELR.
                let held = previous.iter().flat_map(|it| it.isr.iter().chain(&it.eligible_leader_replicas));
                let others: Vec<_> = held.filter(|node| **node != leader).collect();
                assert!(others.is_empty(), "seed {seed}: {leader} leads {of:?} before {others:?}, by {command:?}");
            }
            if lost || partition.recovering {
                let same = log.iter().zip(committed.iter()).take_while(|(one, other)| one == other).count();
                committed.truncate(same);
            } else {
                assert!(log.starts_with(committed), "seed {seed}: {leader} leads {of:?} without all, by {command:?}");
            }
        }
    }

    /// Whether a follower has all committed records and does not diverge from its leader.
    fn is_in_sync(&mut self, of: TopicPartition, node: NodeId, leader: NodeId) -> bool {
        let committed = self.committed.get(&of).map_or(0, Vec::len);
        let log = self.log(of, node).clone();
        log.len() >= committed && self.log(of, leader).starts_with(&log)
    }
}

/// A random ISR change that a real leader could propose.
fn proposal(scenario: &mut Scenario, logs: &mut Logs) -> Option<Command> {
    let all = partitions(&scenario.cluster.committed);
    let rng = &mut scenario.cluster.rng;
    let (topic, of, partition) = all.get(usize::try_from(rng.below(all.len() as u64)).ok()?)?;
    let leader = partition.leader?;
    let mut isr = Vec::new();
    for node in &partition.replicas {
        let stays = partition.isr.contains(node) && (*node == leader || !rng.one_in(4));
        let joins = !partition.isr.contains(node) && logs.is_in_sync(*of, *node, leader) && !partition.recovering;
        if stays || joins {
            isr.push(node.0);
        }
    }
    let name = format!("{}-{}", topic.name, of.partition);
    let (leader, mut change) = scenario.proposal(&name, &isr);
    change.recovering = partition.recovering && scenario.cluster.rng.one_in(2);
    let joined = change.isr.iter().map(|(node, _)| *node).filter(|node| !partition.isr.contains(node));
    let eligible = |node: &NodeId| scenario.cluster.committed.broker(*node).is_some_and(Broker::is_alive);
    if joined.clone().all(|node| eligible(&node)) {
        for node in joined {
            logs.damaged.remove(&(*of, node));
        }
    }
    let epoch = scenario.epoch(leader.0);
    Some(Command::AlterPartition { broker: leader, epoch, partitions: vec![change] })
}

fn random_partition(scenario: &mut Scenario) -> Option<(Text, PartitionIndex)> {
    let all = partitions(&scenario.cluster.committed);
    let chosen = usize::try_from(scenario.cluster.rng.below(all.len() as u64)).ok()?;
    all.get(chosen).map(|(topic, of, _)| (topic.name.clone(), of.partition))
}

fn random_command(scenario: &mut Scenario, logs: &mut Logs) -> Option<Command> {
    let id = 1 + i32::try_from(scenario.cluster.rng.below(5)).expect("small");
    let roll = scenario.cluster.rng.below(40);
    Some(match roll {
        0..4 => {
            let last_stop = [LastStop::Clean, LastStop::Killed, LastStop::Killed, LastStop::PowerLost]
                [usize::try_from(roll).expect("small")];
            if last_stop == LastStop::PowerLost {
                logs.lose_power(&scenario.cluster.committed, NodeId(id), &mut scenario.cluster.rng);
            }
            Command::RegisterBroker(Box::new(scenario.registration(id, last_stop)))
        }
        4..14 => {
            let mut beat = scenario.beat(id);
            beat.want_shutdown = scenario.cluster.rng.one_in(8);
            beat.want_fence = scenario.cluster.rng.one_in(20);
            beat.others_know = scenario.cluster.rng.one_in(2);
            Command::Heartbeat(beat)
        }
        14..18 => Command::FenceBroker { broker: NodeId(id), epoch: scenario.epoch(id) },
        18..28 => proposal(scenario, logs)?,
        28 => Command::BalanceLeaders,
        29..32 => {
            let kind = if scenario.cluster.rng.one_in(6) { ElectionKind::Unclean } else { ElectionKind::Preferred };
            Command::ElectLeaders { kind, partitions: Some(vec![random_partition(scenario)?]) }
        }
        32..35 => {
            let (topic, partition) = random_partition(scenario)?;
            let rng = &mut scenario.cluster.rng;
            let mut left: Vec<i32> = (1..=BROKERS).collect();
            let wanted = 1 + rng.below(3);
            let mut take = |_| NodeId(left.remove(usize::try_from(rng.below(left.len() as u64)).expect("small")));
            let target: Vec<NodeId> = (0..wanted).map(&mut take).collect();
            let replicas = (!scenario.cluster.rng.one_in(4)).then_some(target);
            let partitions = vec![Reassignment { topic, partition, replicas }];
            Command::AlterPartitionReassignments { partitions, allow_replication_factor_change: true }
        }
        35 => {
            let (topic, _) = random_partition(scenario)?;
            let minimum = (1 + scenario.cluster.rng.below(3)).to_string();
            let resource = match scenario.cluster.rng.below(4) {
                0 => Resource::new(ResourceKind::Broker, ""),
                1 => Resource::new(ResourceKind::Broker, id.to_string()),
                _ => Resource::topic(topic),
            };
            let changes = vec![(resource, set("min.insync.replicas", &minimum))];
            Command::AlterConfigs { changes, validate_only: false }
        }
        36 => {
            let name = format!("t{}", scenario.cluster.rng.below(6));
            Command::CreateTopics { topics: vec![topic(&name, 2, 3)], validate_only: false }
        }
        37 if scenario.cluster.rng.one_in(4) => {
            let name = Text::from("eligible.leader.replicas.version");
            let (level, upgrade_type) = match scenario.cluster.rng.one_in(3) {
                true => (0, UpgradeType::SafeDowngrade),
                false => (1, UpgradeType::Upgrade),
            };
            Command::UpdateFeatures { updates: vec![FeatureUpdate { name, level, upgrade_type }], validate_only: false }
        }
        38 if scenario.cluster.rng.one_in(4) => Command::UnregisterBroker { broker: NodeId(id) },
        _ => Command::RetryElections,
    })
}

#[test]
fn an_elected_leader_has_all_committed_records() {
    for seed in 0..SEEDS {
        let mut scenario = Scenario::of(BROKERS);
        scenario.cluster.rng = Rng::new(seed);
        let minimum = set("min.insync.replicas", "2");
        scenario.play("create r 1,2,3 2,3,4 5,4,3; create s 1,2 3,1; create a 1");
        scenario.cluster.alter(Resource::topic("r"), minimum);
        let mut logs = Logs::default();
        for step in 0..250 {
            let before = scenario.cluster.committed.clone();
            let Some(command) = random_command(&mut scenario, &mut logs) else { continue };
            scenario.decide(command.clone());
            let after = scenario.cluster.committed.clone();
            logs.check(&before, &after, seed, &command);
            logs.run(&after, &mut scenario.cluster.rng);
            let now = types::Instant(0).plus_ms(2_000 * step);
            for command in scenario.reports(now, |node, report| logs.describe(node, report)) {
                let before = scenario.cluster.committed.clone();
                scenario.decide(command.clone());
                logs.check(&before, &scenario.cluster.committed, seed, &command);
            }
        }
    }
}
