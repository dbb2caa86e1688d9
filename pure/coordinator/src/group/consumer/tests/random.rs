//! Seeded runs with both kinds of member, lost responses, failed appends, failovers and compaction.

use super::world::{Client, World};
use crate::group::Coordinator;
use crate::group::consumer::member::MemberState;
use crate::group::consumer::{Group, Heartbeat};
use crate::group::modern::Protocol;
use std::collections::BTreeSet;
use types::{PartitionIndex, Rng, Text, TopicPartition};

const TOPICS: [&str; 3] = ["t", "u", "v"];
const SUBSCRIPTIONS: [&str; 5] = ["t", "t", "t+u", "u+v", "t+u+v"];

struct Run {
    world: World,
    rng: Rng,
    seed: u64,
    /// Classic clients do not follow changes of topics here, so a run has either of the two.
    has_classic: bool,
    started: usize,
}

#[test]
fn partitions_have_one_owner_and_groups_converge() {
    for seed in 0..200 {
        let mut run = Run { world: World::new(), rng: Rng::new(seed), seed, has_classic: seed % 2 == 0, started: 0 };
        run.world.fixture.config.fast_rebalance = seed % 3 != 0;
        run.world.fixture.cluster.consumer.can_downgrade = seed % 5 != 0;
        run.world.fixture.configure();
        TOPICS.iter().zip(3..).for_each(|(topic, partitions)| _ = run.world.fixture.set_topic(topic, partitions));
        for _ in 0..200 {
            run.step();
            run.check_owners();
        }
        run.converge();
    }
}

impl Run {
    fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.rng.below(bound as u64)).unwrap()
    }

    fn step(&mut self) {
        let name = Text::from(format!("c{}", self.below(5)));
        let topic = TOPICS[self.below(TOPICS.len())];
        match self.below(40) {
            0 => self.fail_over(),
            1 => self.world.fixture.fail_append = true,
            2 if !self.has_classic => {
                let partitions = self.world.fixture.cluster.topics.get(topic).map_or(2, |topic| topic.partitions + 1);
                self.world.fixture.set_topic(topic, partitions);
            }
            3 if !self.has_classic => self.world.fixture.delete_topic(topic),
            4 => self.world.fixture.wait(self.rng.below(25_000)),
            5..=10 => self.world.fixture.wait(self.rng.below(1_500)),
            11..=13 => self.stop(&name),
            14 if self.world.clients.get(&name).is_some_and(|client| !client.is_classic) => {
                let mut client = self.world.clients[&name].clone();
                self.subscribe(&mut client);
                self.world.clients.insert(name, client);
            }
            _ if self.world.clients.contains_key(&name) => {
                let is_lost = self.rng.one_in(10);
                self.poll(&name, is_lost);
            }
            _ => self.start(name),
        }
    }

    fn start(&mut self, name: Text) {
        self.started += 1;
        let mut client = Client::new(&format!("{name}-{}", self.started), "");
        client.instance = (name.as_str() < "c2").then(|| name.clone());
        client.assignor = self.rng.one_in(4).then(|| "range".into());
        if self.has_classic && self.rng.one_in(2) {
            client = client.classic();
        }
        self.subscribe(&mut client);
        self.world.clients.insert(name, client);
    }

    /// A static classic member that returns with other topics causes no rebalance, so those never change.
    fn subscribe(&mut self, client: &mut Client) {
        let is_fixed = self.has_classic && client.instance.is_some();
        client.topics =
            Client::new("", SUBSCRIPTIONS[if is_fixed { 0 } else { self.below(SUBSCRIPTIONS.len()) }]).topics;
        client.pattern = if client.is_classic || is_fixed { "" } else { ["", "", "[uv]", "v"][self.below(4)] }.into();
    }

    /// A client leaves, leaves temporarily, or crashes.
    fn stop(&mut self, name: &Text) {
        let Some(client) = self.world.clients.remove(name) else { return };
        match self.below(3) {
            0 => {}
            _ if client.is_classic => _ = self.world.leave_group(client.id, client.instance),
            how => {
                let epoch = if how == 1 && client.instance.is_some() { -2 } else { -1 };
                _ = self.world.heartbeat(Heartbeat { epoch, ..client.request() });
            }
        }
    }

    fn poll(&mut self, name: &Text, is_lost: bool) {
        let mut client = self.world.clients[name].clone();
        if client.is_classic {
            self.world.poll_classic(&mut client);
        } else {
            let reply = self.world.heartbeat(client.request());
            if !is_lost {
                client.receive(&reply);
            }
        }
        self.world.clients.insert(name.clone(), client);
    }

    fn fail_over(&mut self) {
        let (end, keep_tombstones) = (self.below(self.world.fixture.log.len() + 1), self.rng.one_in(2));
        self.world.fixture.compact(end, keep_tombstones);
        let live = durable(&self.world.fixture.coordinator);
        assert_eq!(durable(&self.world.fixture.replayed()), live, "seed {}", self.seed);
        self.world.reload();
    }

    /// Neither the coordinator nor the clients that it counts as members see two owners of a partition.
    fn check_owners(&self) {
        let Some(group) = self.world.group() else { return };
        assert!(group.index.owners.values().all(|owners| *owners == 1), "seed {}: {group:#?}", self.seed);
        let mut owned = BTreeSet::new();
        for client in self.world.clients.values().filter(|client| group.members.contains_key(&client.id)) {
            assert!(client.owned.iter().all(|partition| owned.insert(*partition)), "seed {}: {client:?}", self.seed);
        }
    }

    fn converge(&mut self) {
        self.world.fixture.fail_append = false;
        let names: Vec<Text> = self.world.clients.keys().cloned().collect();
        for _ in 0..120 {
            self.world.fixture.wait(1_000);
            names.iter().for_each(|name| self.poll(name, false));
            self.check_owners();
        }
        let (seed, clients) = (self.seed, &self.world.clients);
        let mut expected = Vec::new();
        for topic in self.world.fixture.cluster.topics.values() {
            let subscribes =
                |client: &&Client| client.topics.contains(&topic.name) || client.pattern.contains(&*topic.name);
            let subscribers: Vec<&Client> = clients.values().filter(subscribes).collect();
            for index in (0..topic.partitions).filter(|_| !subscribers.is_empty()) {
                let partition = TopicPartition { topic: topic.id, partition: PartitionIndex(index) };
                assert!(subscribers.iter().any(|it| it.owned.contains(&partition)), "seed {seed}: {clients:#?}");
                expected.push(partition);
            }
        }
        assert_eq!(clients.values().map(|client| client.owned.len()).sum::<usize>(), expected.len(), "seed {seed}");
        if let Some(group) = self.world.group() {
            assert_eq!(group.members.len(), clients.len(), "seed {seed}");
            assert!(group.members.values().all(|member| member.current.state == MemberState::Stable), "seed {seed}");
            assert!(matches!(group.state(), "Stable" | "Empty"), "seed {seed}");
        }
        self.fail_over();
    }
}

fn durable(coordinator: &Coordinator) -> Option<String> {
    let Group { epoch, metadata_hash, assignment_epoch, assigned_at, members, target, resolved, index, .. } =
        coordinator.groups.get("g")?.as_modern()?;
    Some(format!("{:#?}", (epoch, metadata_hash, assignment_epoch, assigned_at, members, target, resolved, index)))
}
