//! Simulated consumers of both protocols in the group `g`.

use crate::group::command::{self, Failure, Generation, JoinReply, JoinedMember, LeavingMember};
use crate::group::consumer::member::{by_topic, flatten};
use crate::group::consumer::{Command, Group, Heartbeat, HeartbeatReply, Reply, conversion};
use crate::group::subscription::{self, NamedPartitions};
use crate::group::tests::fixture::Fixture;
use crate::group::{self, Token};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use types::codec::Writer;
use types::{ErrorCode, Text, TopicPartition};

pub const GROUP: Text = Text::from_static("g");
pub const REBALANCE_TIMEOUT_MS: i32 = 30_000;

#[derive(Clone, Debug, Default)]
pub struct Client {
    pub name: Text,
    pub id: Text,
    pub instance: Option<Text>,
    pub epoch: i32,
    pub topics: Vec<Text>,
    pub pattern: Text,
    pub assignor: Option<Text>,
    pub owned: BTreeSet<TopicPartition>,
    /// A classic client revokes everything before it joins.
    pub is_classic: bool,
    pub must_join: bool,
    /// The JoinGroup or SyncGroup that is outstanding.
    pub waiting: Option<Token>,
}

pub struct World {
    pub fixture: Fixture,
    pub clients: BTreeMap<Text, Client>,
}

impl Client {
    pub fn new(name: &str, topics: &str) -> Client {
        let topics = topics.split_terminator('+').map(Text::from).collect();
        Client { name: name.into(), id: name.into(), topics, ..Client::default() }
    }

    pub fn classic(self) -> Client {
        Client { id: Text::default(), is_classic: true, must_join: true, ..self }
    }

    /// A heartbeat with all fields.
    pub fn request(&self) -> Heartbeat {
        Heartbeat {
            group: GROUP,
            member: self.id.clone(),
            epoch: self.epoch,
            instance: self.instance.clone(),
            rebalance_timeout_ms: Some(REBALANCE_TIMEOUT_MS),
            topics: Some(self.topics.clone()),
            pattern: Some(self.pattern.clone()),
            assignor: self.assignor.clone(),
            owned: Some(by_topic(&self.owned)),
            client_id: self.name.clone(),
            client_host: "/h".into(),
            ..Heartbeat::default()
        }
    }

    pub fn receive(&mut self, reply: &Result<HeartbeatReply, Failure>) {
        match reply {
            Ok(reply) => {
                (self.id, self.epoch) = (reply.member.clone(), reply.epoch);
                if let Some(assignment) = &reply.assignment {
                    self.owned = flatten(assignment).collect();
                }
            }
            Err(failure) if failure.code == ErrorCode::COORDINATOR_NOT_AVAILABLE => {}
            Err(_) => (self.epoch, self.owned) = (0, BTreeSet::new()),
        }
    }

    pub fn join_request(&self) -> command::Join {
        let mut subscription = Writer::with_capacity(0);
        subscription.i16(0);
        subscription.length(false, Some(self.topics.len()));
        self.topics.iter().for_each(|topic| subscription.text(false, topic));
        subscription.nullable_bytes(false, None);
        command::Join {
            group: GROUP,
            member: self.id.clone(),
            instance: self.instance.clone(),
            client_id: self.name.clone(),
            client_host: "/h".into(),
            session_timeout_ms: 20_000,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            protocol_type: "consumer".into(),
            protocols: vec![("range".into(), subscription.buffer.freeze())],
            requires_known_member: true,
            can_skip_assignment: true,
            ..command::Join::default()
        }
    }
}

impl World {
    pub fn new() -> World {
        let mut fixture = Fixture::new();
        fixture.config.initial_rebalance_delay_ms = 0;
        fixture.configure();
        World { fixture, clients: BTreeMap::new() }
    }

    pub fn group(&self) -> Option<&Group> {
        self.fixture.coordinator.groups.get("g")?.as_modern()
    }

    pub fn heartbeat(&mut self, request: Heartbeat) -> Result<HeartbeatReply, Failure> {
        match self.fixture.send(group::Command::Consumer(Command::Heartbeat(Box::new(request)))) {
            Some(group::Reply::Consumer(Reply::Heartbeat(reply))) => reply,
            other => panic!("{other:?}"),
        }
    }

    pub fn reload(&mut self) {
        self.fixture.reload();
        for client in self.clients.values_mut() {
            client.must_join |= client.waiting.take().is_some();
        }
    }

    /// Lets a classic client do what it can without waiting. Returns the responses.
    pub fn poll_classic(&mut self, client: &mut Client) -> Vec<group::Reply> {
        let mut replies = Vec::new();
        if client.waiting.is_none() && !client.must_join {
            let (member, instance, generation) = (client.id.clone(), client.instance.clone(), Generation(client.epoch));
            let heartbeat = command::Heartbeat { group: GROUP, generation, member, instance };
            self.send_classic(client, group::Command::Heartbeat(heartbeat));
        }
        while replies.len() < 5 {
            if client.waiting.is_none() && client.must_join {
                client.owned.clear();
                self.send_classic(client, group::Command::Join(client.join_request()));
            }
            let Some(reply) = client.waiting.and_then(|token| self.fixture.replies.remove(&token)) else { break };
            client.waiting = None;
            let error = self.receive_classic(client, &reply);
            replies.push(reply);
            client.must_join = !error.is_ok();
            match error {
                ErrorCode::NONE | ErrorCode::REBALANCE_IN_PROGRESS | ErrorCode::MEMBER_ID_REQUIRED => continue,
                ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::FENCED_INSTANCE_ID => client.id = Text::default(),
                _ => {}
            }
            client.owned.clear();
            break;
        }
        replies
    }

    fn send_classic(&mut self, client: &mut Client, command: group::Command) {
        let reply = self.fixture.send(command);
        client.waiting = Some(self.fixture.last_token);
        self.fixture.replies.extend(client.waiting.zip(reply));
    }

    fn receive_classic(&mut self, client: &mut Client, reply: &group::Reply) -> ErrorCode {
        match reply {
            group::Reply::Heartbeat(error) => *error,
            group::Reply::Join(reply) => {
                if !reply.member.is_empty() {
                    client.id = reply.member.clone();
                }
                if reply.error.is_ok() {
                    client.epoch = reply.generation.0;
                    self.send_classic(client, group::Command::Sync(self.sync_request(client, reply)));
                }
                reply.error
            }
            group::Reply::Sync(reply) => {
                let topics = subscription::read_assignment(&reply.assignment).unwrap().topics;
                client.owned = flatten(&conversion::identified(&self.fixture.cluster, topics)).collect();
                reply.error
            }
            other => panic!("{other:?}"),
        }
    }

    /// The leader deals each topic's partitions to its subscribers in turn.
    fn sync_request(&self, client: &Client, joined: &JoinReply) -> command::Sync {
        let subscribes = |member: &JoinedMember, topic| subscription::topics(&member.metadata).unwrap().contains(topic);
        let assignment = |member: &JoinedMember| -> (Text, Bytes) {
            let topics = self.fixture.cluster.topics.values().filter_map(|topic| {
                let all: Vec<_> = joined.members.iter().filter(|other| subscribes(other, &topic.name)).collect();
                let position = all.iter().position(|other| *other == member)?;
                Some((topic.name.clone(), (0..topic.partitions).skip(position).step_by(all.len()).collect()))
            });
            (
                member.member.clone(),
                subscription::write_assignment(&member.metadata, &topics.collect::<NamedPartitions>()),
            )
        };
        command::Sync {
            group: GROUP,
            generation: joined.generation,
            member: client.id.clone(),
            instance: client.instance.clone(),
            protocol_type: joined.protocol_type.clone(),
            protocol: joined.protocol.clone(),
            assignments: joined.members.iter().map(assignment).collect(),
        }
    }

    pub fn leave_group(&mut self, member: Text, instance: Option<Text>) -> ErrorCode {
        let leave = command::Leave { group: GROUP, members: vec![LeavingMember { member, instance, reason: None }] };
        match self.fixture.send(group::Command::Leave(leave)) {
            Some(group::Reply::Leave(reply)) => reply.members.first().map_or(reply.error, |member| member.error),
            other => panic!("{other:?}"),
        }
    }
}
