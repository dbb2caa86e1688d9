//! What a seed of the liveness check runs: the cluster, its settings and the trial.

use super::history::History;
use super::sickness::Sickness;
use crate::actors::NewTopic;
use crate::broker::{BrokerProgram, PORT, ROOTS};
use crate::cluster::node;
use crate::cluster::shape::Shape;
use crate::scenario::{Kind, Sim};
use broker::Settings;
use log::MemoryDisk;
use types::{Rng, Text};

/// The topics with three and with two replicas.
pub(super) const TRIPLE: Text = Text::from_static("triple");
pub(super) const PAIR: Text = Text::from_static("pair");
pub(super) const FREE_BYTES_MIN: u64 = 64 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trial {
    /// One node has a permanent fault.
    Sick(Sickness),
    /// One node stays down while the others restart.
    Restarts(History),
    /// Two of three nodes are sick, so that only health is checked.
    Outage(Sickness),
    EquallySlow,
    PlannedOperations,
}

#[derive(Debug)]
pub(super) struct Plan {
    pub trial: Trial,
    pub nodes: usize,
    pub voters: usize,
    shape: Shape,
    pub in_zookeeper: bool,
    pub directories: usize,
    /// `min.insync.replicas` of the topics with three replicas.
    pub min_isr: usize,
    pub has_pair: bool,
    pub flushes: bool,
    /// Transient faults precede the trial.
    pub has_prelude: bool,
    /// The internal topics are created before the trial.
    pub is_visited: bool,
    /// Empty if all timeouts have their defaults.
    pub timeouts: Vec<(&'static str, u64)>,
    pub demotes: bool,
}

impl Plan {
    pub fn draw(rng: &mut Rng, in_zookeeper: bool) -> Plan {
        let trial = match rng.below(20) {
            0..4 => Trial::Restarts(History::draw(rng, in_zookeeper)),
            4 => Trial::Outage(*pick(rng, &Sickness::STOPPING)),
            5 => Trial::EquallySlow,
            6 | 7 => Trial::PlannedOperations,
            _ => Trial::Sick(Sickness::draw(rng)),
        };
        let is_outage = matches!(trial, Trial::Outage(_));
        let (nodes, voters) = if is_outage { (3, 3) } else { *pick(rng, &[(3, 3), (3, 3), (3, 3), (5, 3), (5, 5)]) };
        let shape = Shape::draw(rng, Kind::Liveness);
        Plan {
            trial,
            nodes: shape.brokers.filter(|_| !is_outage).unwrap_or(nodes),
            shape,
            voters,
            in_zookeeper,
            directories: if rng.one_in(4) { 2 } else { 1 },
            min_isr: if rng.one_in(2) || is_outage { 2 } else { 1 },
            has_pair: rng.one_in(3) || trial == Trial::Restarts(History::RebootInTurn),
            flushes: rng.one_in(4),
            has_prelude: rng.one_in(5),
            is_visited: rng.below(3) > 0,
            timeouts: if rng.below(5) < 3 { Vec::new() } else { draw_timeouts(rng) },
            demotes: !rng.one_in(10),
        }
    }

    /// Whether the targets for the pause of partitions with three replicas apply.
    pub fn has_targets(&self) -> bool {
        self.timeouts.is_empty() && self.demotes && !self.in_zookeeper
    }

    /// Every node leads a partition of `TRIPLE`.
    pub fn topics(&self) -> Vec<NewTopic> {
        let partitions = i32::try_from(self.nodes).expect("few");
        let flush = |flushes: bool| Vec::from_iter(flushes.then(|| ("flush.messages".to_owned(), "1".to_owned())));
        let triple = NewTopic { name: TRIPLE, partitions, replicas: 3, configs: flush(self.flushes) };
        let configs = [flush(self.flushes), vec![("min.insync.replicas".to_owned(), "1".to_owned())]].concat();
        let pair = self.has_pair.then_some(NewTopic { name: PAIR, partitions: 3, replicas: 2, configs });
        [triple].into_iter().chain(pair).collect()
    }

    pub fn program(&self, process: usize, rng: &mut Rng) -> BrokerProgram {
        let given = self.settings(process);
        let settings = Settings::read(given.iter().map(|(name, value)| (*name, value.as_str())));
        let voter = |process| (node(process), Text::from(Sim::host(process)), PORT);
        BrokerProgram {
            disks: ROOTS[..self.directories].iter().map(|root| MemoryDisk::new(rng.next_u64()).named(root)).collect(),
            unmounted: None,
            frozen: None,
            journal_faults: Default::default(),
            settings: settings.unwrap_or_else(|problems| panic!("the settings are refused: {problems:?}")),
            shards: self.shape.shards.unwrap_or(*pick(rng, &[1, 1, 2])),
            host: Sim::host(process),
            voters: (0..self.voters).filter(|_| !self.in_zookeeper).map(voter).collect(),
            in_zookeeper: self.in_zookeeper.then_some(400_000),
            kerberos: Default::default(),
            registry: Default::default(),
            memory: None,
            bucket: None,
        }
    }

    fn settings(&self, process: usize) -> Vec<(&'static str, String)> {
        let mut numbers = vec![
            ("offsets.topic.num.partitions", 3),
            ("offsets.topic.replication.factor", 3),
            ("transaction.state.log.num.partitions", 3),
            ("transaction.state.log.replication.factor", 3),
            ("transaction.state.log.min.isr", 2),
            ("group.initial.rebalance.delay.ms", 0),
        ];
        // With a pair, the cluster has no setting, so topics with three replicas get their minimum of 2 by default.
        numbers.extend((self.min_isr == 1 || !self.has_pair).then_some(("min.insync.replicas", self.min_isr as u64)));
        let limits_space = matches!(self.trial, Trial::Sick(Sickness::LowSpace));
        numbers.extend(limits_space.then_some(("vltava.log.free.bytes.min", FREE_BYTES_MIN)));
        let mut all: Vec<_> = numbers.iter().chain(&self.timeouts).map(|(name, it)| (*name, it.to_string())).collect();
        all.extend([("node.id", node(process).to_string()), ("auto.create.topics.enable", "false".to_owned())]);
        all.extend(self.shape.setting());
        all.extend((!self.demotes).then(|| ("vltava.demotion.enable", "false".to_owned())));
        all
    }
}

fn draw_timeouts(rng: &mut Rng) -> Vec<(&'static str, u64)> {
    let mut all = Vec::new();
    if rng.one_in(2) {
        all.push(("broker.session.timeout.ms", 2000 + rng.below(4000)));
        all.push(("broker.heartbeat.interval.ms", 200 + rng.below(300)));
    }
    if rng.one_in(2) {
        all.push(("controller.quorum.election.timeout.ms", 300 + rng.below(700)));
        all.push(("controller.quorum.fetch.timeout.ms", 600 + rng.below(1400)));
    }
    if rng.one_in(2) {
        all.push(("replica.lag.time.max.ms", 2000 + rng.below(6000)));
    }
    if rng.one_in(3) {
        all.push(("vltava.demotion.timeout.ms", 800 + rng.below(3000)));
        all.push(("vltava.demotion.quiet.ms", 1000 + rng.below(5000)));
    }
    all
}

pub(super) fn pick<'a, T>(rng: &mut Rng, all: &'a [T]) -> &'a T {
    &all[usize::try_from(rng.below(all.len() as u64)).expect("few")]
}
