//! Consumer groups: no subscription, assignment or pattern panics the coordinator, and its records can be replayed.

use bytes::Bytes;
use coordinator::group::cluster::{Cluster, Topic};
use coordinator::group::command::{Command, Generation, Join, Reply, Sync};
use coordinator::group::{Config, Coordinator, Decision, consumer, share, streams};
use std::sync::Arc;
use types::{Instant, Now, PartitionIndex, Rng, Text, Timestamp, Uuid};

const SUBSCRIPTION: &[u8] =
    b"\0\x03\0\0\0\x01\0\x01t\xff\xff\xff\xff\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\0\0\0\0\x01\0\x01r";
const ASSIGNMENT: &[u8] = b"\0\x03\0\0\0\x01\0\x01t\0\0\0\x02\0\0\0\0\0\0\0\x01\xff\xff\xff\xff";
const PATTERN_PIECES: &[&str] = &["t", ".*", "\\", "\\Q", "\\E", "(", ")", "[", "]", "{99}", "|", "(?i)", "ž"];
pub const NOW: Now = Now { at: Instant(0), wall: Timestamp(1_000_000) };

struct OneTopic(Topic);

impl Cluster for OneTopic {
    fn topic(&self, name: &str) -> Option<Topic> {
        (self.0.name == name).then(|| self.0.clone())
    }

    fn topic_by_id(&self, id: Uuid) -> Option<Topic> {
        (self.0.id == id).then(|| self.0.clone())
    }

    fn topic_names<'a>(&'a self, _first: &'a str) -> Box<dyn Iterator<Item = &'a Text> + 'a> {
        Box::new(std::iter::once(&self.0.name))
    }

    fn racks(&self, _topic: Uuid, _partition: PartitionIndex) -> Vec<Text> {
        Vec::new()
    }

    fn consumer_config(&self, _group: &str) -> consumer::Config {
        consumer::Config::default()
    }

    fn share_config(&self, _group: &str) -> share::Config {
        share::Config::default()
    }

    fn streams_config(&self, _group: &str) -> streams::Config {
        streams::Config::default()
    }
}

/// A group coordinator that has not loaded yet.
pub fn coordinator(rng: &mut Rng) -> Coordinator {
    let cluster = Arc::new(OneTopic(Topic { name: "t".into(), id: Uuid([1; 16]), partitions: 2 }));
    let config = Config { initial_rebalance_delay_ms: 0, ..Config::default() };
    Coordinator::new(config, cluster, Rng::new(rng.next_u64()))
}

/// Forms a classic group, upgrades it, adds another classic member, and downgrades it.
pub fn run(rng: &mut Rng) {
    let mut coordinator = coordinator(rng);
    let loaded = coordinator.loaded(NOW);
    store(&mut coordinator, loaded);
    if let Some(Reply::Join(joined)) = send(&mut coordinator, join(rng)) {
        let (member, generation) = (joined.member, Generation(1));
        let assignments = vec![(member.clone(), mutated(rng, ASSIGNMENT))];
        send(
            &mut coordinator,
            Command::Sync(Sync { group: "g".into(), generation, member, assignments, ..Sync::default() }),
        );
    }
    let pattern: String = (0..rng.below(6)).map(|_| *crate::pick(rng, PATTERN_PIECES)).collect();
    for command in [heartbeat(0, &pattern), join(rng), heartbeat(-1, "")] {
        assert!(send(&mut coordinator, command).is_some() || coordinator.counts().preparing_rebalance == 1);
    }
}

fn join(rng: &mut Rng) -> Command {
    Command::Join(Join {
        group: "g".into(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 10_000,
        protocol_type: "consumer".into(),
        protocols: vec![("range".into(), mutated(rng, SUBSCRIPTION))],
        ..Join::default()
    })
}

fn heartbeat(epoch: i32, pattern: &str) -> Command {
    let (group, member, pattern) = ("g".into(), "m".into(), Some(pattern.into()));
    let heartbeat = consumer::Heartbeat { group, member, epoch, pattern, ..Default::default() };
    Command::Consumer(consumer::Command::Heartbeat(Box::new(heartbeat)))
}

fn mutated(rng: &mut Rng, valid: &[u8]) -> Bytes {
    let mut bytes = valid.to_vec();
    if rng.one_in(3) {
        crate::damage::damage(rng, &mut bytes, 0);
    }
    bytes.into()
}

/// Also runs the timers that are due. Returns the last reply.
fn send(coordinator: &mut Coordinator, command: Command) -> Option<Reply> {
    let decision = coordinator.decide(NOW, 0, command);
    let reply = store(coordinator, decision);
    let decision = coordinator.tick(NOW);
    store(coordinator, decision).or(reply)
}

fn store(coordinator: &mut Coordinator, decision: Decision) -> Option<Reply> {
    for record in &decision.records {
        coordinator.replay(&record.key, record.value.as_ref()).expect("a written record can be replayed");
    }
    decision.now_replies.into_iter().chain(decision.replies).next_back().map(|(_, reply)| reply)
}
