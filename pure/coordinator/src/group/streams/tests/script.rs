//! Runs scripts against the group `g`, whose members behave like Kafka Streams' threads.

use crate::generated::streams_group_member_metadata_value::Endpoint;
use crate::group::command::{
    self, CommitPartition, CommitTopic, DeleteGroups, Failure, Generation, OffsetCommit, OffsetFetch,
};
use crate::group::streams::state::{Group, Stored};
use crate::group::streams::tasks::{Role, Tasks};
use crate::group::streams::topology::tests::parse;
use crate::group::streams::*;
use crate::group::tests::fixture::Fixture;
use crate::group::{Coordinator, modern};
use crate::machine::Producer;
use expect_test::Expect;
use std::collections::BTreeMap;
use types::{ErrorCode, PartitionIndex, ProducerEpoch, ProducerId};

#[derive(Clone, Default)]
pub struct Client {
    pub epoch: i32,
    pub endpoints_epoch: i32,
    /// The last assignment that it received.
    pub target: Tasks,
    pub owned: Tasks,
}

pub struct App {
    pub fixture: Fixture,
    pub topology: String,
    pub clients: BTreeMap<String, Client>,
}

pub fn stored(coordinator: &Coordinator) -> Option<&Stored> {
    modern::find::<Group>(&coordinator.groups, &"g".into()).ok().map(|group| &group.stored)
}

impl App {
    /// The topic `in` has four partitions. There are no delays.
    pub fn new() -> App {
        let mut fixture = Fixture::new();
        fixture.cluster.streams =
            Config { assignment_interval_ms: 0, initial_rebalance_delay_ms: 0, ..Config::default() };
        fixture.config.fast_rebalance = false;
        fixture.configure();
        fixture.set_topic("in", 4);
        App { fixture, topology: "in".to_owned(), clients: BTreeMap::new() }
    }

    /// The next heartbeat of a member. Its process is the first letter of its id.
    pub fn request(&mut self, id: &str) -> Heartbeat {
        let client = self.clients.entry(id.to_owned()).or_default();
        let is_joining = client.epoch == JOIN_EPOCH;
        Heartbeat {
            group: "g".into(),
            member: id.into(),
            member_epoch: client.epoch,
            endpoints_epoch: client.endpoints_epoch,
            owned: Some(Assignment::of(&client.owned)),
            rebalance_timeout_ms: is_joining.then_some(30_000),
            topology: is_joining.then(|| parse(&self.topology)),
            process: is_joining.then(|| id[..1].into()),
            ..Heartbeat::default()
        }
    }

    pub fn send(&mut self, request: Heartbeat) -> Result<Box<HeartbeatReply>, Failure> {
        match self.fixture.send(command::Command::Streams(Command::Heartbeat(Box::new(request)))) {
            Some(command::Reply::Streams(Reply::Heartbeat(result))) => result,
            other => panic!("unexpected reply {other:?}"),
        }
    }

    pub fn receive(&mut self, id: &str, result: &Result<Box<HeartbeatReply>, Failure>) {
        let client = self.clients.entry(id.to_owned()).or_default();
        match result {
            Ok(reply) if reply.member_epoch < JOIN_EPOCH => *client = Client::default(),
            Ok(reply) => {
                (client.epoch, client.endpoints_epoch) = (reply.member_epoch, reply.endpoints_epoch);
                client.target = reply.assignment.as_ref().map_or(client.target.clone(), Assignment::tasks);
            }
            Err(failure) if failure.code == ErrorCode::COORDINATOR_NOT_AVAILABLE => {}
            Err(_) => *client = Client::default(),
        }
    }

    pub fn run(&mut self, line: &str) -> Option<String> {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words[..] {
            ["beat", id, ref options @ ..] => return Some(self.beat(id, options)),
            ["commit", id, epoch, partition, ref options @ ..] => {
                return Some(self.commit(id, epoch, partition, options));
            }
            ["fetch", id, epoch] => return Some(self.fetch(id, epoch)),
            ["describe"] => return Some(self.describe()),
            ["delete"] => {
                let reply =
                    self.fixture.send(command::Command::DeleteGroups(DeleteGroups { groups: vec!["g".into()] }));
                return Some(format!("{:?}", reply.unwrap()));
            }
            ["records"] => return Some(self.records()),
            ["topology", ref topology @ ..] => self.topology = topology.join(" "),
            ["topic", name, "0"] => self.fixture.delete_topic(name),
            ["topic", name, partitions] => _ = self.fixture.set_topic(name, partitions.parse().unwrap()),
            ["set", name, value] => self.set(name, value.parse().unwrap()),
            ["wait", ms] => self.fixture.wait(ms.parse().unwrap()),
            ["reload"] => self.fixture.reload(),
            ["fail"] => self.fixture.fail_append = true,
            _ => panic!("unknown command {line}"),
        }
        None
    }

    fn set(&mut self, name: &str, value: u16) {
        let config = &mut self.fixture.cluster.streams;
        match name {
            "standby" => config.standby_replicas = value.into(),
            "delay" => config.initial_rebalance_delay_ms = value.into(),
            "interval" => config.assignment_interval_ms = value.into(),
            "zones" => config.rack_aware_tags = Vec::from_iter((value == 1).then(|| "zone".into())),
            "size" => config.max_size = value.into(),
            "fast" => self.fixture.config.fast_rebalance = value == 1,
            _ => panic!("unknown setting {name}"),
        }
        self.fixture.configure();
    }

    /// The member first applies its last assignment, unless it is `slow`.
    fn beat(&mut self, id: &str, options: &[&str]) -> String {
        if let Some(client) = self.clients.get_mut(id).filter(|_| !options.contains(&"slow")) {
            client.owned = client.target.clone();
        }
        let mut request = self.request(id);
        for option in options {
            match option.split_once('=').unwrap_or((option, "")) {
                ("epoch", epoch) => request.member_epoch = epoch.parse().unwrap(),
                ("topology", epoch) => request.topology.as_mut().unwrap().epoch = epoch.parse().unwrap(),
                ("endpoint", _) => request.endpoint = Some(Endpoint { host: id[..1].into(), ..Endpoint::default() }),
                ("leave", _) => (request.member_epoch, request.topology) = (LEAVE_EPOCH, None),
                ("away", _) => (request.member_epoch, request.topology) = (STATIC_LEAVE_EPOCH, None),
                ("as", instance) => request.instance = Some(instance.into()),
                ("zone", zone) => request.client_tags = Some([("zone".into(), zone.into())].into()),
                ("shutdown", _) => request.shutdown_application = true,
                ("quiet", _) => request.owned = None,
                ("slow" | "lost", _) => {}
                _ => panic!("unknown option {option}"),
            }
        }
        let result = self.send(request);
        if !options.contains(&"lost") {
            self.receive(id, &result);
        }
        result.map_or_else(|failure| show_failure(&failure), |reply| self.show_reply(&reply))
    }

    fn show_reply(&self, reply: &HeartbeatReply) -> String {
        let mut parts = vec![format!("epoch={}", reply.member_epoch)];
        parts.extend(self.fixture.config.fast_rebalance.then(|| format!("interval={}", reply.heartbeat_interval_ms)));
        parts.extend(reply.assignment.as_ref().map(|assignment| show(&assignment.tasks())));
        parts.extend(reply.statuses.iter().map(|status| format!("{:?}", status.code)));
        parts.extend(reply.topics_to_create.iter().map(|topic| format!("create:{}={}", topic.name, topic.partitions)));
        let endpoints = reply.endpoints.iter().flatten();
        parts.extend(
            endpoints.map(|it| format!("{}:{:?}/{:?}", it.host, it.active, it.standby).replace(['"', ' '], "")),
        );
        parts.join(" ")
    }

    fn commit(&mut self, id: &str, epoch: &str, partition: &str, options: &[&str]) -> String {
        let partition = CommitPartition { partition: PartitionIndex(partition.parse().unwrap()), ..Default::default() };
        let name = if options.contains(&"other") { "other" } else { "in" };
        let commit = OffsetCommit {
            group: "g".into(),
            member: id.trim_matches('-').into(),
            generation: Generation(epoch.parse().unwrap()),
            knows_group_id_not_found: !options.contains(&"v8") && !options.contains(&"txn"),
            transaction: options.contains(&"txn").then_some(Producer { id: ProducerId(1), epoch: ProducerEpoch(0) }),
            topics: vec![CommitTopic { name: name.into(), partitions: vec![partition], ..Default::default() }],
            ..Default::default()
        };
        match self.fixture.send(command::Command::OffsetCommit(commit)) {
            Some(command::Reply::OffsetCommit(reply)) => format!("{:?}", reply.topics[0].partitions[0].1),
            other => panic!("unexpected reply {other:?}"),
        }
    }

    fn fetch(&mut self, id: &str, epoch: &str) -> String {
        let member = (id != "-").then(|| (id.into(), epoch.parse().unwrap()));
        let fetch = OffsetFetch { group: "g".into(), member, ..Default::default() };
        match self.fixture.send(command::Command::OffsetFetch(fetch)) {
            Some(command::Reply::OffsetFetch(reply)) => format!("{:?} topics={}", reply.error, reply.topics.len()),
            other => panic!("unexpected reply {other:?}"),
        }
    }

    fn describe(&mut self) -> String {
        let group = match self.fixture.send(command::Command::Streams(Command::Describe("g".into()))) {
            Some(command::Reply::Streams(Reply::Describe(Ok(group)))) => group,
            Some(command::Reply::Streams(Reply::Describe(Err(failure)))) => return show_failure(&failure),
            other => panic!("unexpected reply {other:?}"),
        };
        let member = |member: &DescribedMember| {
            let (current, target) = (show(&member.assignment.tasks()), show(&member.target.tasks()));
            let target = if current == target { String::new() } else { format!("->{target}") };
            format!(" {}@{}{current}{target}", member.id, member.epoch)
        };
        let members: String = group.members.iter().map(member).collect();
        format!("{} epoch={} assigned={}{members}", group.state, group.group_epoch, group.assignment_epoch)
    }

    /// The types of all records in the log. Tombstones have a minus sign.
    fn records(&self) -> String {
        let show = |record: &Record| format!("{}{}", if record.value.is_none() { "-" } else { "" }, record.key[1]);
        self.fixture.log.iter().map(show).collect::<Vec<_>>().join(" ")
    }

    /// Runs lines or `;`-separated commands, and compares the transcript of those that have a result.
    pub fn check(&mut self, script: &str, expected: Expect) {
        let lines = script.split([';', '\n']).map(str::trim).filter(|line| !line.is_empty());
        let transcript: String = lines.filter_map(|line| Some(format!("{line}: {}\n", self.run(line)?))).collect();
        expected.assert_eq(&transcript);
        assert_eq!(stored(&self.fixture.replayed()), stored(&self.fixture.coordinator));
    }
}

pub fn show_failure(failure: &Failure) -> String {
    format!("{:?} {}", failure.code, failure.message.as_deref().unwrap_or_default()).trim_end().to_owned()
}

/// `0_1` is an active task, `s0_1` a standby task and `w0_1` a warm-up task.
pub fn show(tasks: &Tasks) -> String {
    let prefix = |role| match role {
        Role::Active => "",
        Role::Standby => "s",
        Role::Warmup => "w",
    };
    let tasks = tasks.iter().map(|task| format!("{}{}_{}", prefix(task.role), task.id.subtopology, task.id.partition));
    format!("[{}]", tasks.collect::<Vec<_>>().join(" "))
}
