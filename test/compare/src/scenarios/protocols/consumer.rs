//! Consumer groups (KIP-848): reconciliation, fencing, static members, patterns, timeouts and classic members.
//!
//! Groups use the range assignor, because the uniform assignor's choices depend on hash order in Kafka.

use super::{Committer, administer, delete_group, publish_to_coordinators, use_offsets, with_short_session};
use crate::random::Dice;
use crate::scenarios::{drop_topic, make_topic, wait_for_coordinator, wait_for_topic};
use crate::side::Side;
use bytes::Bytes;
use types::codec::Writer;
use types::{ErrorCode, Text};
use wire::ConsumerGroupHeartbeatRequest;
use wire::consumer_group_heartbeat_request::TopicPartitions;

#[derive(Default)]
struct Member {
    id: Text,
    instance: Option<Text>,
    /// 0 while it is not in the group.
    epoch: i32,
    topics: Vec<Text>,
    owned: Vec<TopicPartitions>,
}

pub(super) struct Group {
    name: Text,
    topics: [Text; 2],
    members: Vec<Member>,
}

pub fn run(side: &mut Side, dice: &mut Dice) {
    let mut group = Group::start(side, dice, "consumer");
    if dice.one_in(6) {
        group.convert_from_classic(side, dice);
    }
    group.run(side, dice);
    match dice.range(0, 7) {
        0 => group.expire_session(side),
        1 => group.miss_rebalance_timeout(side),
        2 => group.subscribe_by_pattern(side, dice),
        3 => group.add_partitions(side),
        _ => {}
    }
    group.finish(side, dice);
}

impl Group {
    pub(super) fn start(side: &mut Side, dice: &mut Dice, label: &str) -> Group {
        let (name, topics) = (side.name(label), ["a", "b"].map(|topic| side.name(&format!("{label}-{topic}"))));
        make_topic(side, &topics[0], 3, &[]);
        make_topic(side, &topics[1], dice.pick(&[1, 3, 4]), &[]);
        publish_to_coordinators(side);
        wait_for_coordinator(side, &name);
        let member = |at| Member {
            id: Text::from(format!("member-{at}")),
            instance: dice.one_in(3).then(|| Text::from(format!("instance-{at}"))),
            topics: topics[..dice.count(1, 2)].to_vec(),
            ..Member::default()
        };
        let members = (0..3).map(member).collect();
        Group { name, topics, members }
    }

    pub(super) fn run(&mut self, side: &mut Side, dice: &mut Dice) {
        self.heartbeat(side, 0);
        for _ in 0..dice.count(5, 40) {
            let at = dice.count(0, 2);
            match dice.range(0, 15) {
                0..=6 => self.heartbeat(side, at),
                7 => self.send_unusual(side, dice, at),
                8 => self.leave(side, dice, at),
                9 => {
                    self.members[at].topics =
                        dice.pick(&[&self.topics[..1], &self.topics[1..], &self.topics, &[]]).to_vec();
                    self.heartbeat(side, at);
                }
                10..=12 => {
                    let Member { id, epoch, .. } = &self.members[at];
                    use_offsets(
                        side,
                        dice,
                        &Committer { group: &self.name, member: id, epoch: *epoch },
                        &self.topics[0],
                    );
                }
                13 => administer(side, dice, &self.name, &self.topics[0]),
                _ => self.describe(side),
            }
        }
    }

    pub(super) fn finish(&mut self, side: &mut Side, dice: &mut Dice) {
        self.describe(side);
        for member in &self.members {
            side.call(1, &ConsumerGroupHeartbeatRequest { member_epoch: -1, ..self.minimal(member) });
        }
        use_offsets(side, dice, &Committer { group: &self.name, member: &Text::default(), epoch: -1 }, &self.topics[0]);
        delete_group(side, &self.name);
        self.topics.iter().for_each(|topic| drop_topic(side, topic));
    }

    fn minimal(&self, member: &Member) -> ConsumerGroupHeartbeatRequest {
        message!(ConsumerGroupHeartbeatRequest {
            group_id: self.name.clone(),
            member_id: member.id.clone(),
            member_epoch: member.epoch,
        })
    }

    fn full(&self, at: usize) -> ConsumerGroupHeartbeatRequest {
        let member = &self.members[at];
        ConsumerGroupHeartbeatRequest {
            instance_id: member.instance.clone(),
            rebalance_timeout_ms: 600_000,
            subscribed_topic_names: Some(member.topics.clone()),
            server_assignor: Some(Text::from("range")),
            topic_partitions: Some(member.owned.clone()),
            ..self.minimal(member)
        }
    }

    fn heartbeat(&mut self, side: &mut Side, at: usize) {
        let request = self.full(at);
        self.send(side, at, &request);
    }

    /// Sends a heartbeat and follows its response, as a client does.
    fn send(&mut self, side: &mut Side, at: usize, request: &ConsumerGroupHeartbeatRequest) {
        // Kafka rejects a static member that rejoins under its own id without having left, and Vltava accepts it.
        if request.member_epoch == 0 && request.instance_id.is_some() && request.member_id == self.members[at].id {
            side.call(1, &ConsumerGroupHeartbeatRequest { member_epoch: -2, ..request.clone() });
        }
        let (Some(response), member) = (side.call(1, request), &mut self.members[at]) else { return };
        if [ErrorCode::FENCED_MEMBER_EPOCH, ErrorCode::UNKNOWN_MEMBER_ID].contains(&response.error_code)
            || response.error_code.is_ok() && response.member_epoch < 0
        {
            (member.epoch, member.owned) = (0, Vec::new());
        } else if response.error_code.is_ok() {
            member.epoch = response.member_epoch;
            let Some(assignment) = response.assignment else { return };
            let owned = assignment.topic_partitions.into_iter().map(|topic| {
                message!(consumer_group_heartbeat_request::TopicPartitions {
                    topic_id: topic.topic_id,
                    partitions: topic.partitions
                })
            });
            member.owned = owned.collect();
        }
    }

    fn send_unusual(&mut self, side: &mut Side, dice: &mut Dice, at: usize) {
        let mut request = self.full(at);
        match dice.range(0, 12) {
            0 => request.member_epoch += 1,
            1 => request.member_epoch = (request.member_epoch - 1).max(1),
            2 => (request.member_epoch, request.topic_partitions) = (0, Some(Vec::new())),
            3 => request.member_epoch = -3,
            4 => request.server_assignor = Some(Text::from("unknown")),
            5 => request.rack_id = Some(Text::from(dice.pick(&["", "east"]))),
            // A member keeps its instance id for life, so a join never changes it.
            6 if request.member_epoch == 0 => {}
            6 => request.instance_id = Some(Text::from(dice.pick(&["", "unknown"]))),
            7 => request.group_id = Text::from(dice.pick(&["", " "])),
            8 => request.member_id = Text::default(),
            9 => request.subscribed_topic_regex = Some(Text::from("[")),
            10 => request.topic_partitions = None,
            11 => request = self.minimal(&self.members[at]),
            _ => {
                (request.member_id, request.member_epoch) = (Text::from("second"), 0);
                request.topic_partitions = Some(Vec::new());
                if self.members[at].instance.is_none() || self.members[at].epoch == 0 {
                    request.rebalance_timeout_ms = -1;
                }
            }
        }
        self.send(side, at, &request);
    }

    /// A static member may leave for a restart, and then returns under a new member id.
    fn leave(&mut self, side: &mut Side, dice: &mut Dice, at: usize) {
        let member_epoch = dice.pick(&[-1, -2]);
        let request = ConsumerGroupHeartbeatRequest { member_epoch, ..self.full(at) };
        self.send(side, at, &request);
        if member_epoch == -2 && self.members[at].instance.is_some() {
            self.describe(side);
            self.members[at].id = Text::from(format!("{}+", self.members[at].id));
            self.heartbeat(side, at);
        }
    }

    fn describe(&self, side: &mut Side) {
        let group_ids = vec![self.name.clone()];
        side.call(1, &message!(ConsumerGroupDescribeRequest { group_ids, include_authorized_operations: true }));
    }

    fn converge(&mut self, side: &mut Side) {
        (0..9).for_each(|turn| self.heartbeat(side, turn % 3));
    }

    fn wait_for_members(&self, side: &mut Side, count: usize) {
        let request = message!(ConsumerGroupDescribeRequest { group_ids: vec![self.name.clone()] });
        side.call_until(1, &request, |response| response.groups.iter().all(|group| group.members.len() == count));
    }

    fn expire_session(&mut self, side: &mut Side) {
        self.converge(side);
        let name = self.name.clone();
        with_short_session(side, &name, "consumer", |side| self.heartbeat(side, 0));
        self.wait_for_members(side, 2);
        self.converge(side);
    }

    /// The only member must give up partitions for a second one, and never confirms it.
    fn miss_rebalance_timeout(&mut self, side: &mut Side) {
        self.members.iter_mut().for_each(|member| member.topics = self.topics[..1].to_vec());
        self.converge(side);
        for at in [1, 2] {
            self.send(side, at, &ConsumerGroupHeartbeatRequest { member_epoch: -1, ..self.full(at) });
        }
        self.heartbeat(side, 0);
        self.heartbeat(side, 1);
        self.send(side, 0, &ConsumerGroupHeartbeatRequest { rebalance_timeout_ms: 200, ..self.full(0) });
        self.wait_for_members(side, 1);
        self.converge(side);
    }

    fn add_partitions(&mut self, side: &mut Side) {
        self.converge(side);
        let name = self.topics[0].clone();
        let topics =
            vec![message!(create_partitions_request::CreatePartitionsTopic { name, count: 5, assignments: None })];
        side.call(3, &message!(CreatePartitionsRequest { topics, timeout_ms: 10_000 }));
        wait_for_topic(side, &self.topics[0], 5);
        publish_to_coordinators(side);
        self.converge(side);
        let (name, partition_indexes) = (self.topics[0].clone(), vec![3, 4]);
        let topics = Some(vec![message!(offset_fetch_request::OffsetFetchRequestTopic { name, partition_indexes })]);
        side.call(7, &message!(OffsetFetchRequest { group_id: self.name.clone(), topics }));
    }

    /// Kafka resolves a pattern in the background, so a separate group is compared, by its final assignment only.
    fn subscribe_by_pattern(&self, side: &mut Side, dice: &mut Dice) {
        let (suffix, matches) = dice.pick(&[("-.", 2), ("-[ax]", 1), ("-(?i:B)|x", 1), ("-a|.*?nothing$", 1)]);
        let mut request = message!(ConsumerGroupHeartbeatRequest {
            group_id: side.name("pattern"),
            member_id: Text::from("member"),
            rebalance_timeout_ms: 600_000,
            subscribed_topic_regex: Some(Text::from(format!("{}{suffix}", self.name))),
            topic_partitions: Some(Vec::new()),
        });
        wait_for_coordinator(side, &request.group_id);
        let response = side.call_until(1, &request, |response| {
            response.assignment.as_ref().is_some_and(|assignment| assignment.topic_partitions.len() == matches)
        });
        let topics = response.and_then(|response| response.assignment).unwrap_or_default().topic_partitions;
        let assigned = |name: &Text| topics.iter().find(|topic| topic.topic_id == side.topic_id(name));
        let counts = self.topics.each_ref().map(|name| assigned(name).map(|topic| topic.partitions.len()));
        side.keep_only(&counts);
        request.member_epoch = -1;
        side.call(1, &request);
        delete_group(side, &request.group_id);
    }

    /// A stable classic group is upgraded by a member of the new protocol, and downgraded when that member leaves.
    fn convert_from_classic(&mut self, side: &mut Side, dice: &mut Dice) {
        let mut classic = ClassicMember { group: self.name.clone(), id: Text::default(), generation: -1 };
        let (topic, user_data) = (self.topics[0].clone(), dice.one_in(5).then(|| Bytes::from_static(b"custom")));
        classic.join(side, &topic, &[]);
        classic.sync(side, &topic, user_data.clone());
        self.members[0].topics = vec![topic.clone()];
        self.heartbeat(side, 0);
        if user_data.is_none() {
            for owned in [&[0, 1, 2][..], &[]] {
                classic.heartbeat(side);
                classic.join(side, &topic, owned);
                classic.sync(side, &topic, None);
                self.heartbeat(side, 0);
                self.describe(side);
            }
            use_offsets(
                side,
                dice,
                &Committer { group: &self.name, member: &classic.id, epoch: classic.generation },
                &topic,
            );
            if dice.one_in(2) {
                self.send(side, 0, &ConsumerGroupHeartbeatRequest { member_epoch: -1, ..self.full(0) });
                classic.heartbeat(side);
                self.describe(side);
            }
        }
        let members = vec![message!(leave_group_request::MemberIdentity { member_id: classic.id })];
        side.call(5, &message!(LeaveGroupRequest { group_id: classic.group, members }));
    }
}

struct ClassicMember {
    group: Text,
    id: Text,
    generation: i32,
}

impl ClassicMember {
    fn join(&mut self, side: &mut Side, topic: &Text, owned: &[i32]) {
        let owned = message!(consumer_protocol_subscription::TopicPartition {
            topic: topic.clone(),
            partitions: owned.to_vec()
        });
        let owned_partitions = if owned.partitions.is_empty() { Vec::new() } else { vec![owned] };
        let subscription = message!(ConsumerProtocolSubscription { topics: vec![topic.clone()], owned_partitions });
        let metadata = versioned(|writer| subscription.encode(writer, 1));
        let request = message!(JoinGroupRequest {
            group_id: self.group.clone(),
            member_id: self.id.clone(),
            session_timeout_ms: 600_000,
            rebalance_timeout_ms: 600_000,
            protocol_type: Text::from("consumer"),
            protocols: vec![message!(join_group_request::JoinGroupRequestProtocol {
                name: Text::from("range"),
                metadata
            })],
        });
        // Version 3 needs no second request for the member id.
        if let Some(response) = side.call(3, &request) {
            side.set_name(&response.member_id, "classic member");
            (self.id, self.generation) = (response.member_id, response.generation_id);
        }
    }

    fn sync(&self, side: &mut Side, topic: &Text, user_data: Option<Bytes>) {
        let all =
            message!(consumer_protocol_assignment::TopicPartition { topic: topic.clone(), partitions: vec![0, 1, 2] });
        let assignment = message!(ConsumerProtocolAssignment { assigned_partitions: vec![all], user_data });
        let assignments = vec![message!(sync_group_request::SyncGroupRequestAssignment {
            member_id: self.id.clone(),
            assignment: versioned(|writer| assignment.encode(writer, 1)),
        })];
        let (group_id, member_id, generation_id) = (self.group.clone(), self.id.clone(), self.generation);
        side.call(3, &message!(SyncGroupRequest { group_id, member_id, generation_id, assignments }));
    }

    fn heartbeat(&self, side: &mut Side) {
        let (group_id, member_id, generation_id) = (self.group.clone(), self.id.clone(), self.generation);
        side.call(4, &message!(HeartbeatRequest { group_id, member_id, generation_id }));
    }
}

/// A message of the embedded consumer protocol in version 1.
fn versioned(encode: impl FnOnce(&mut Writer)) -> Bytes {
    let mut writer = Writer::with_capacity(64);
    writer.i16(1);
    encode(&mut writer);
    writer.buffer.freeze()
}
