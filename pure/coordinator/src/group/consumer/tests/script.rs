//! The script language of the consumer group tests: one action for each line or `;`, and one output line per response.
//!
//! A client's action is `NAME VERB [TOPICS] [option=value ...]`. The topic `t` has 4 partitions at the start.

use super::world::{Client, GROUP, World};
use crate::group::command::{self, CommitPartition, CommitTopic, Failure, Generation, OffsetCommit, OffsetFetch};
use crate::group::consumer::member::flatten;
use crate::group::consumer::{Command, DescribedTopic, Heartbeat, Reply, TopicFilter};
use crate::group::{self};
use crate::machine::Producer;
use expect_test::Expect;
use std::collections::BTreeMap;
use std::fmt::Write;
use types::{ErrorCode, Offset, PartitionIndex, ProducerEpoch, ProducerId, Text, TopicPartition};

pub fn check(script: &str, expected: Expect) {
    check_after("", script, expected);
}

/// Ignores the output of `setup`.
pub fn check_after(setup: &str, script: &str, expected: Expect) {
    let mut script_run = Script::new();
    script_run.run(setup);
    script_run.printed = script_run.world.fixture.log.len();
    expected.assert_eq(&script_run.run(script));
}

pub struct Script {
    pub world: World,
    printed: usize,
}

type Options<'a> = BTreeMap<&'a str, &'a str>;

fn name(error: ErrorCode) -> String {
    if error.is_ok() { "ok".to_owned() } else { format!("{error:?}") }
}

fn failure(Failure { code, message }: Failure) -> String {
    format!("{} {}", name(code), message.unwrap_or_default())
}

impl Script {
    pub fn new() -> Script {
        let mut world = World::new();
        world.fixture.set_topic("t", 4);
        Script { world, printed: 0 }
    }

    pub fn run(&mut self, script: &str) -> String {
        let mut output = String::new();
        for line in script.split(['\n', ';']).map(str::trim).filter(|line| !line.is_empty()) {
            let words: Vec<&str> = line.split(' ').filter(|word| !word.contains('=')).collect();
            let options: Options = line.split(' ').filter_map(|word| word.split_once('=')).collect();
            if let Some(result) = self.step(&words, &options) {
                writeln!(output, "{line}: {}", result.trim_end()).unwrap();
            }
        }
        output
    }

    fn step(&mut self, words: &[&str], options: &Options) -> Option<String> {
        let fixture = &mut self.world.fixture;
        match words {
            ["wait", ms] => fixture.wait(ms.parse().unwrap()),
            ["topic", topic, partitions] => _ = fixture.set_topic(topic, partitions.parse().unwrap()),
            ["delete-topic", topic] => fixture.delete_topic(topic),
            ["fail"] => fixture.fail_append = true,
            ["compact"] => fixture.compact(usize::MAX, false),
            ["reload"] => self.world.reload(),
            ["set"] => self.configure(options),
            ["records"] => return Some(self.records()),
            ["describe"] => return Some(self.describe()),
            ["list"] => return Some(self.list()),
            ["offsets"] => return Some(fixture.coordinator.offsets().count().to_string()),
            ["delete"] => {
                let reply = fixture.send(group::Command::DeleteGroups(command::DeleteGroups { groups: vec![GROUP] }));
                let Some(group::Reply::DeleteGroups(groups)) = reply else { panic!("{reply:?}") };
                return Some(name(groups[0].1));
            }
            ["remove", instance] => {
                return Some(name(self.world.leave_group(Text::default(), Some((*instance).into()))));
            }
            [client, verb, rest @ ..] => return Some(self.act(client, verb, rest.first().copied(), options)),
            _ => panic!("{words:?}"),
        }
        None
    }

    fn configure(&mut self, options: &Options) {
        let fixture = &mut self.world.fixture;
        for (option, value) in options {
            let consumer = &mut fixture.cluster.consumer;
            match *option {
                "fast" => fixture.config.fast_rebalance = value.parse().unwrap(),
                "message_bytes" => fixture.config.message_bytes_max = value.parse().unwrap(),
                "retention" => fixture.config.offsets_retention_ms = value.parse().unwrap(),
                "assignment_interval" => consumer.assignment_interval_ms = value.parse().unwrap(),
                "session" => consumer.session_timeout_ms = value.parse().unwrap(),
                "max_size" => consumer.max_size = value.parse().unwrap(),
                "upgrade" => consumer.can_upgrade = value.parse().unwrap(),
                "downgrade" => consumer.can_downgrade = value.parse().unwrap(),
                _ => panic!("{option}"),
            }
        }
        fixture.configure();
    }

    fn act(&mut self, client_name: &str, verb: &str, argument: Option<&str>, options: &Options) -> String {
        let text = |option| options.get(option).map(|value| Text::from(*value));
        let fresh = Client::new(client_name, argument.unwrap_or_default());
        let mut client = match verb {
            "join" => Client { instance: text("instance"), assignor: text("assignor"), ..fresh },
            "classic" => Client { instance: text("instance"), ..fresh.classic() },
            "subscribe" => Client { topics: fresh.topics, ..self.world.clients[client_name].clone() },
            _ => self.world.clients.get(client_name).cloned().unwrap_or(Client {
                id: Text::default(),
                epoch: -1,
                ..fresh
            }),
        };
        client.pattern = text("pattern").unwrap_or(client.pattern);
        let epoch = options.get("epoch").map_or(client.epoch, |epoch| epoch.parse().unwrap());
        let output = match verb {
            "commit" => return self.commit(&client, epoch, argument.unwrap(), options),
            "fetch" => return self.fetch(&client, epoch),
            "leave" if client.is_classic => name(self.world.leave_group(client.id.clone(), None)),
            _ if client.is_classic => self.poll_classic(&mut client),
            "join" | "subscribe" | "beat" | "lost" | "slow" | "leave" | "away" => {
                let request = request(&client, verb, epoch, text("hidden"));
                let reply = request.validate(true, &["uniform", "range"]).and_then(|()| self.world.heartbeat(request));
                if verb != "lost" {
                    client.receive(&reply);
                }
                reply.map_or_else(failure, |reply| {
                    let assignment = reply.assignment.map(|topics| self.partitions(flatten(&topics)));
                    format!("epoch {} interval {} {}", reply.epoch, reply.interval_ms, assignment.unwrap_or_default())
                })
            }
            _ => panic!("{verb}"),
        };
        self.world.clients.insert(client_name.into(), client);
        output
    }

    fn poll_classic(&mut self, client: &mut Client) -> String {
        let replies = self.world.poll_classic(client).into_iter().map(|reply| match reply {
            group::Reply::Heartbeat(error) => format!("heartbeat {}", name(error)),
            group::Reply::Join(reply) if reply.error.is_ok() => format!("join {}", reply.generation.0),
            group::Reply::Join(reply) => format!("join {}", name(reply.error)),
            group::Reply::Sync(reply) => format!("sync {}", name(reply.error)),
            other => panic!("{other:?}"),
        });
        format!("{} {}", replies.collect::<Vec<_>>().join(", "), self.partitions(client.owned.iter().copied()))
    }

    fn commit(&mut self, client: &Client, epoch: i32, partition: &str, options: &Options) -> String {
        let (topic, partition) = (&self.world.fixture.cluster.topics["t"], PartitionIndex(partition.parse().unwrap()));
        let partitions = vec![CommitPartition { partition, offset: Offset(7), ..CommitPartition::default() }];
        let commit = OffsetCommit {
            group: GROUP,
            generation: Generation(epoch),
            member: client.id.clone(),
            knows_group_id_not_found: options.get("version") != Some(&"8") && !options.contains_key("producer"),
            transaction: options
                .get("producer")
                .map(|id| Producer { id: ProducerId(id.parse().unwrap()), epoch: ProducerEpoch(0) }),
            topics: vec![CommitTopic { name: topic.name.clone(), id: topic.id, partitions }],
            ..OffsetCommit::default()
        };
        let reply = self.world.fixture.send(group::Command::OffsetCommit(commit));
        let Some(group::Reply::OffsetCommit(reply)) = reply else { panic!("{reply:?}") };
        name(reply.topics[0].partitions[0].1)
    }

    fn fetch(&mut self, client: &Client, epoch: i32) -> String {
        let member = (epoch >= 0).then(|| (client.id.clone(), epoch));
        let fetch = OffsetFetch { group: GROUP, member, ..OffsetFetch::default() };
        let reply = self.world.fixture.send(group::Command::OffsetFetch(fetch));
        let Some(group::Reply::OffsetFetch(reply)) = reply else { panic!("{reply:?}") };
        name(reply.error)
    }

    fn partitions(&self, partitions: impl Iterator<Item = TopicPartition>) -> String {
        let topics = &self.world.fixture.cluster.topics;
        let topic = |id| topics.values().find(|topic| topic.id == id).map_or("?", |topic| &topic.name);
        format!(
            "[{}]",
            partitions.map(|it| format!("{}{}", topic(it.topic), it.partition)).collect::<Vec<_>>().join(" ")
        )
    }

    fn describe(&mut self) -> String {
        let reply = self.world.fixture.send(group::Command::Consumer(Command::Describe(GROUP)));
        let Some(group::Reply::Consumer(Reply::Describe(described))) = reply else { panic!("{reply:?}") };
        let show = |topics: &[DescribedTopic]| {
            let all = topics.iter().flat_map(|it| it.partitions.iter().map(|index| format!("{}{index}", it.name)));
            all.collect::<Vec<_>>().join(" ")
        };
        described.map_or_else(failure, |mut group| {
            let mut text =
                format!("{} {}/{} {}", group.state, group.group_epoch, group.assignment_epoch, group.assignor);
            group.members.sort_by_key(|member| member.client_id.clone());
            for member in group.members {
                let (owned, target) = (show(&member.assignment), show(&member.target));
                let kind = if member.is_classic { " classic" } else { "" };
                write!(text, ", {}@{}{kind} [{owned}] -> [{target}]", member.client_id, member.epoch).unwrap();
            }
            text
        })
    }

    fn list(&mut self) -> String {
        let reply = self.world.fixture.send(group::Command::ListGroups(command::ListGroups::default()));
        let Some(group::Reply::ListGroups(groups)) = reply else { panic!("{reply:?}") };
        groups.iter().map(|group| format!("{} {} {}", group.group, group.group_type, group.state)).collect()
    }

    /// The types of the new records, with `-` for a tombstone.
    fn records(&mut self) -> String {
        let log = &self.world.fixture.log;
        let new = log[std::mem::replace(&mut self.printed, log.len())..].iter();
        new.map(|record| format!("{}{} ", if record.value.is_none() { "-" } else { "" }, record.key[1])).collect()
    }
}

/// `beat` and `lost` report only the owned partitions, and `slow` not even those.
fn request(client: &Client, verb: &str, epoch: i32, hidden: Option<Text>) -> Heartbeat {
    let visible = TopicFilter::new(move |topic| hidden.as_deref() != Some(topic));
    let full = Heartbeat { epoch, visible, ..client.request() };
    let short = Heartbeat { rebalance_timeout_ms: None, topics: None, pattern: None, assignor: None, ..full.clone() };
    match verb {
        "beat" | "lost" => short,
        "slow" => Heartbeat { owned: None, ..short },
        "leave" => Heartbeat { epoch: -1, ..short },
        "away" => Heartbeat { epoch: -2, ..short },
        _ => full,
    }
}
