//! Random members, faults and topic changes, with the invariants of a streams group.

use super::script::{App, Client, stored};
use crate::group::streams::tasks::Role;
use std::collections::{BTreeMap, BTreeSet};
use types::Rng;

const MEMBERS: [&str; 6] = ["a1", "a2", "b1", "b2", "c1", "d1"];
const SEEDS: u64 = 150;
const STEPS: usize = 300;
/// Rounds of heartbeats within which a group without faults has to become stable.
const ROUNDS_MAX: usize = 8;

struct Run {
    app: App,
    rng: Rng,
    seed: u64,
    partitions: u64,
    /// Members that must report their tasks, because these changed or a request failed.
    must_report: BTreeSet<&'static str>,
}

#[test]
fn random_runs_keep_the_invariants_and_converge() {
    for seed in 0..SEEDS {
        let mut run = Run { app: App::new(), rng: Rng::new(seed), seed, partitions: 0, must_report: BTreeSet::new() };
        run.command("topology in >r | <r +log");
        run.grow();
        for _ in 0..STEPS {
            run.step();
            run.check_owners();
        }
        run.converge();
    }
}

impl Run {
    fn command(&mut self, line: &str) {
        self.app.run(line);
    }

    fn step(&mut self) {
        let id = MEMBERS[usize::try_from(self.rng.below(6)).unwrap()];
        let number = self.rng.below(3);
        match self.rng.below(100) {
            0..50 => self.heartbeat(id, false),
            50..56 => self.heartbeat(id, true),
            56..76 => self.apply_assignment(id),
            76..79 => {
                self.command(&format!("beat {id} leave quiet lost"));
                self.app.clients.remove(id);
            }
            79..81 => _ = self.app.clients.remove(id),
            81..88 => self.command(&format!("wait {}", [300, 2_000, 20_000][usize::try_from(number).unwrap()])),
            88..91 => self.command("fail"),
            91..94 => self.compact_and_reload(),
            94 => self.grow(),
            95 => self.command(&format!("set standby {number}")),
            96 => self.command(&format!("set interval {}", number * 500)),
            97 => self.command(&format!("set delay {}", number * 500)),
            98 => self.command("topic log 0"),
            _ => {
                self.app.clients.clear();
                ["wait 100000", "delete"].iter().for_each(|line| self.command(line));
            }
        }
    }

    fn grow(&mut self) {
        self.partitions += 1 + self.rng.below(3);
        self.command(&format!("topic in {}", self.partitions));
        ["topic r 0", "topic log 0"].iter().for_each(|line| self.command(line));
    }

    fn heartbeat(&mut self, id: &'static str, loses_response: bool) {
        let mut request = self.app.request(id);
        if !self.must_report.remove(id) && request.member_epoch != 0 {
            request.owned = None;
        }
        let result = self.app.send(request);
        for topic in result.iter().flat_map(|reply| &reply.topics_to_create) {
            self.app.fixture.set_topic(&topic.name, topic.partitions);
        }
        if loses_response || result.is_err() {
            self.must_report.insert(id);
        }
        if !loses_response {
            self.app.receive(id, &result);
        }
        // New tasks start at once, and only revocation takes time.
        let client = self.app.clients.get_mut(id).unwrap();
        if !client.target.is_subset(&client.owned) {
            client.owned.extend(client.target.clone());
            self.must_report.insert(id);
        }
    }

    fn apply_assignment(&mut self, id: &'static str) {
        if let Some(client) = self.app.clients.get_mut(id).filter(|client| client.owned != client.target) {
            client.owned = client.target.clone();
            self.must_report.insert(id);
        }
    }

    fn compact_and_reload(&mut self) {
        let fixture = &mut self.app.fixture;
        let end = usize::try_from(self.rng.below(fixture.log.len() as u64 + 1)).unwrap();
        fixture.compact(end, self.rng.one_in(2));
        assert_eq!(stored(&fixture.replayed()), stored(&fixture.coordinator), "seed {}", self.seed);
        fixture.reload();
    }

    /// Checks what the members believe. Removed members are exempt, because they cannot commit.
    fn check_owners(&mut self) {
        let Some(stored) = stored(&self.app.fixture.coordinator) else { return };
        let (mut active, mut in_process) = (BTreeMap::new(), BTreeMap::new());
        for (id, client) in self.app.clients.iter().filter(|(id, _)| stored.members.contains_key(id.as_str())) {
            for task in &client.owned {
                let others = [
                    (task.role == Role::Active).then(|| active.insert(&task.id, id)).flatten(),
                    in_process.insert((&task.id, &id[..1]), id),
                ];
                assert!(
                    others.iter().flatten().all(|other| *other == id),
                    "seed {}: {id} and {others:?} run {task:?}",
                    self.seed
                );
            }
        }
        let held = stored.current.values().flat_map(|current| current.held()).filter(|task| task.role == Role::Active);
        let held: Vec<_> = held.collect();
        assert_eq!(held.len(), held.iter().collect::<BTreeSet<_>>().len(), "seed {}: a task has two owners", self.seed);
    }

    fn converge(&mut self) {
        self.app.fixture.fail_append = false;
        for _ in 0..ROUNDS_MAX {
            for id in MEMBERS {
                self.heartbeat(id, false);
                self.apply_assignment(id);
                self.check_owners();
            }
            self.command("wait 1000");
        }
        self.compact_and_reload();
        let stored = stored(&self.app.fixture.coordinator).unwrap();
        assert_eq!(stored.state(), "Stable", "seed {}", self.seed);
        let owned = |(id, client): (&String, &Client)| {
            assert_eq!(client.owned, stored.targets[id.as_str()], "seed {}: {id}", self.seed);
            client.owned.len() as u64
        };
        let replicas = self.app.fixture.cluster.streams.standby_replicas as u64;
        assert_eq!(
            self.app.clients.iter().map(owned).sum::<u64>(),
            self.partitions * (2 + replicas),
            "seed {}",
            self.seed
        );
    }
}
