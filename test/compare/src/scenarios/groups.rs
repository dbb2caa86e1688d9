//! Classic consumer groups: join, sync, commit, leave and rejoin, also with wrong generations, ids and protocols.

use super::{drop_topic, make_topic, wait_for_coordinator};
use crate::random::Dice;
use crate::side::Side;
use bytes::Bytes;
use std::time::Duration;
use types::Text;
use wire::join_group_request::JoinGroupRequestProtocol;
use wire::leave_group_request::MemberIdentity;
use wire::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use wire::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics};
use wire::sync_group_request::SyncGroupRequestAssignment;
use wire::{
    DeleteGroupsRequest, DescribeGroupsRequest, FindCoordinatorRequest, HeartbeatRequest, JoinGroupRequest,
    LeaveGroupRequest, ListGroupsRequest, OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest,
    SyncGroupRequest,
};

/// A member's client-side state.
#[derive(Clone, Default)]
struct Member {
    on: usize,
    id: Text,
    instance: Option<Text>,
    generation: i32,
    leads: bool,
    protocol: Option<Text>,
}

struct Group {
    name: Text,
    topic: Text,
    members: Vec<Member>,
}

pub fn run(side: &mut Side, dice: &mut Dice) {
    let topic = side.name("t");
    make_topic(side, &topic, 2, &[]);
    let name = side.name("g");
    wait_for_coordinator(side, &name);
    let member = |at: usize, dice: &mut Dice| Member {
        on: at + 1,
        generation: -1,
        instance: dice.one_in(3).then(|| Text::from(format!("instance {at}"))),
        ..Member::default()
    };
    let members = (0..dice.count(1, 3)).map(|at| member(at, dice)).collect();
    let mut group = Group { name, topic, members };
    if dice.one_in(3) {
        commit(side, dice, &group);
    }
    for _ in 0..dice.count(1, 3) {
        rebalance(side, dice, &mut group);
        for _ in 0..dice.count(1, 6) {
            step(side, dice, &mut group);
        }
    }
    leave(side, dice, &mut group);
    step(side, dice, &mut group);
    delete(side, dice, &group);
    drop_topic(side, &group.topic);
}

fn step(side: &mut Side, dice: &mut Dice, group: &mut Group) {
    match dice.range(0, 9) {
        0 | 1 => heartbeat(side, dice, group),
        2 | 3 => commit(side, dice, group),
        4 | 5 => fetch(side, dice, group),
        6 => describe(side, dice, group),
        7 => list(side, dice, &group.name),
        8 => delete_offsets(side, dice, group),
        _ => find(side, dice, group),
    }
}

fn join_request(group: &Group, member: &Member) -> JoinGroupRequest {
    let protocol = |name: &'static str| JoinGroupRequestProtocol {
        name: Text::from(name),
        metadata: Bytes::from_static(b"\0\0\0\0\0\0\xff\xff\xff\xff"),
        ..JoinGroupRequestProtocol::default()
    };
    JoinGroupRequest {
        group_id: group.name.clone(),
        session_timeout_ms: 30_000,
        rebalance_timeout_ms: 9000,
        member_id: member.id.clone(),
        group_instance_id: member.instance.clone(),
        protocol_type: Text::from("consumer"),
        protocols: vec![protocol("range"), protocol("roundrobin")],
        ..JoinGroupRequest::default()
    }
}

/// Joins the members one by one, so that both brokers see the same order, then syncs them.
fn rebalance(side: &mut Side, dice: &mut Dice, group: &mut Group) {
    let version = dice.version(0..=9);
    // Static membership needs version 5.
    let version = if group.members.iter().any(|member| member.instance.is_some()) { version.max(5) } else { version };
    let count = group.members.len();
    // A rejoining leader starts a rebalance, and the last of the other members completes it.
    let leader = group.members.iter().position(|member| member.leads);
    let mut order: Vec<usize> = leader.into_iter().chain((0..count).filter(|at| Some(*at) != leader)).collect();
    if leader.is_none() {
        // The first member gets its response alone. The others wait until it rejoins.
        join(side, dice, group, version, 0);
        receive(side, group, 0);
        if count == 1 {
            return sync(side, dice, group);
        }
        order.rotate_left(1);
    }
    let known = group.members.iter().filter(|member| member.generation >= 0).count();
    for (sent, at) in order.iter().enumerate() {
        join(side, dice, group, version, *at);
        if sent + 1 < order.len() {
            wait_for_pending_join(side, group, known.max(sent + 1));
        }
    }
    for at in order {
        receive(side, group, at);
    }
    sync(side, dice, group);
}

/// Sends a JoinGroup request. A new member first obtains its id (KIP-394).
fn join(side: &mut Side, dice: &mut Dice, group: &mut Group, version: i16, at: usize) {
    let member = group.members[at].clone();
    let mut request = join_request(group, &member);
    if dice.one_in(6) {
        // Rejected at once, so that no member waits for it.
        let mut wrong = request.clone();
        match dice.range(0, 3) {
            0 => wrong.group_id = Text::from(""),
            1 => wrong.session_timeout_ms = dice.pick(&[0, 10, i32::MAX]),
            2 => wrong.protocols.clear(),
            _ => wrong.member_id = Text::from("nobody"),
        }
        side.call_on(member.on, version, &wrong);
    }
    if member.id.is_empty() && member.instance.is_none() && version >= 4 {
        side.send(member.on, version, &request);
        receive(side, group, at);
        request.member_id = group.members[at].id.clone();
    }
    side.send(member.on, version, &request);
}

/// Waits until the broker has processed a pending JoinGroup. Kafka reports a group as dead if it was created by
/// rejected commits only, until its first members have synced.
fn wait_for_pending_join(side: &mut Side, group: &Group, count: usize) {
    let request = DescribeGroupsRequest { groups: vec![group.name.clone()], ..DescribeGroupsRequest::default() };
    let mut is_hidden = false;
    side.wait_until(5, &request, |response| {
        is_hidden = response.groups.iter().any(|group| group.group_state == "Dead");
        let is_pending = |state: &str, members| state == "PreparingRebalance" && members >= count;
        is_hidden || response.groups.iter().all(|group| is_pending(&group.group_state, group.members.len()))
    });
    std::thread::sleep(Duration::from_millis(if is_hidden { 300 } else { 20 }));
}

/// Receives a JoinGroup response and updates the member.
fn receive(side: &mut Side, group: &mut Group, at: usize) {
    let member = &mut group.members[at];
    let Some(response) = side.receive::<JoinGroupRequest>(member.on) else { return };
    side.set_name(&response.member_id, &format!("member {at}"));
    if !response.member_id.is_empty() {
        member.id = response.member_id.clone();
    }
    member.leads = response.error_code.is_ok() && response.leader == response.member_id;
    if response.error_code.is_ok() {
        member.generation = response.generation_id;
        member.protocol.clone_from(&response.protocol_name);
    }
}

/// Followers send SyncGroup first and wait for the leader's assignment.
fn sync(side: &mut Side, dice: &mut Dice, group: &Group) {
    let version = dice.version(3..=5);
    let assignment = |(at, member): (usize, &Member)| SyncGroupRequestAssignment {
        member_id: member.id.clone(),
        assignment: Bytes::from(format!("share {at}")),
        ..SyncGroupRequestAssignment::default()
    };
    let request = |member: &Member| SyncGroupRequest {
        group_id: group.name.clone(),
        generation_id: member.generation,
        member_id: member.id.clone(),
        group_instance_id: member.instance.clone(),
        protocol_type: Some(Text::from("consumer")),
        protocol_name: member.protocol.clone(),
        assignments: if member.leads { group.members.iter().enumerate().map(assignment).collect() } else { Vec::new() },
        ..SyncGroupRequest::default()
    };
    let mut order: Vec<&Member> = group.members.iter().filter(|member| !member.leads).collect();
    order.extend(group.members.iter().filter(|member| member.leads));
    if !group.members.iter().any(|member| member.leads) {
        order.clear();
    }
    for member in &order {
        side.send(member.on, version, &request(member));
        std::thread::sleep(Duration::from_millis(if order.len() > 1 { 10 } else { 0 }));
    }
    for member in &order {
        side.receive::<SyncGroupRequest>(member.on);
    }
    // Clients heartbeat at once. A member that never does is assumed to have missed its assignment.
    for member in &order {
        let request = HeartbeatRequest {
            group_id: group.name.clone(),
            generation_id: member.generation,
            member_id: member.id.clone(),
            group_instance_id: member.instance.clone(),
            ..HeartbeatRequest::default()
        };
        side.call(3, &request);
    }
}

/// A random member, sometimes with a wrong id or generation.
fn some_member(dice: &mut Dice, group: &Group) -> Member {
    let mut member = dice.pick(&group.members);
    match dice.range(0, 11) {
        0 => member.generation += 1,
        1 => member.generation = -1,
        2 => member.id = Text::from("nobody"),
        3 => member.id = Text::from(""),
        4 => member.instance = Some(Text::from("instance 7")),
        5 => member.generation -= 1,
        _ => {}
    }
    member
}

fn heartbeat(side: &mut Side, dice: &mut Dice, group: &Group) {
    let member = some_member(dice, group);
    let request = HeartbeatRequest {
        group_id: if dice.one_in(15) { side.name("no group") } else { group.name.clone() },
        generation_id: member.generation,
        member_id: member.id,
        group_instance_id: member.instance,
        ..HeartbeatRequest::default()
    };
    side.call(dice.version(0..=4), &request);
}

fn commit(side: &mut Side, dice: &mut Dice, group: &Group) {
    let mut member = some_member(dice, group);
    let group_id = match dice.range(0, 29) {
        0 => {
            // All scenarios share the empty group id.
            (member.id, member.instance, member.generation) = (Text::default(), None, -1);
            Text::from("")
        }
        // Kafka remembers a requested group id for a while, so each is unique.
        1 => side.name(&format!("other {}", side.number())),
        _ => group.name.clone(),
    };
    let mut partition = |partition_index| OffsetCommitRequestPartition {
        partition_index,
        committed_offset: dice.pick(&[0, 1, 100, -1]),
        committed_leader_epoch: dice.pick(&[-1, 0, 3]),
        committed_metadata: dice.pick(&[
            None,
            Some(Text::from("")),
            Some(Text::from("a note")),
            Some(Text::from("x".repeat(5000))),
        ]),
        ..OffsetCommitRequestPartition::default()
    };
    let partitions = vec![partition(0), partition(1), partition(9)];
    let known = !dice.one_in(10);
    let topic = OffsetCommitRequestTopic {
        name: if known { group.topic.clone() } else { side.name("unknown") },
        topic_id: side.topic_id(if known { &group.topic } else { "unknown" }),
        partitions,
        ..OffsetCommitRequestTopic::default()
    };
    let request = OffsetCommitRequest {
        group_id,
        generation_id_or_member_epoch: member.generation,
        member_id: member.id,
        group_instance_id: member.instance,
        retention_time_ms: -1,
        topics: vec![topic],
        ..OffsetCommitRequest::default()
    };
    side.call(dice.version(2..=10), &request);
}

fn fetch(side: &mut Side, dice: &mut Dice, group: &Group) {
    let indexes = vec![0, 1, 9];
    let all = dice.one_in(3);
    let wanted = OffsetFetchRequestGroup {
        group_id: group.name.clone(),
        topics: (!all).then(|| {
            vec![OffsetFetchRequestTopics {
                name: group.topic.clone(),
                topic_id: side.topic_id(&group.topic),
                partition_indexes: indexes.clone(),
                ..OffsetFetchRequestTopics::default()
            }]
        }),
        ..OffsetFetchRequestGroup::default()
    };
    let unknown = OffsetFetchRequestGroup { group_id: side.name("no group"), ..wanted.clone() };
    let request = OffsetFetchRequest {
        group_id: group.name.clone(),
        topics: (!all).then(|| {
            vec![OffsetFetchRequestTopic {
                name: group.topic.clone(),
                partition_indexes: indexes,
                ..OffsetFetchRequestTopic::default()
            }]
        }),
        groups: if dice.one_in(4) { vec![wanted, unknown] } else { vec![wanted] },
        require_stable: dice.one_in(3),
        ..OffsetFetchRequest::default()
    };
    side.call(dice.version(if all { 2 } else { 1 }..=10), &request);
}

fn describe(side: &mut Side, dice: &mut Dice, group: &Group) {
    let request = DescribeGroupsRequest {
        groups: vec![group.name.clone(), side.name("no group")],
        include_authorized_operations: dice.one_in(3),
        ..DescribeGroupsRequest::default()
    };
    side.call(dice.version(0..=6), &request);
}

/// ListGroups returns all groups of the broker, so only this scenario's is compared.
pub(super) fn list(side: &mut Side, dice: &mut Dice, group: &Text) {
    let filters = [Vec::new(), vec![Text::from("Stable")], vec![Text::from("Empty"), Text::from("dead")]];
    let types = [Vec::new(), vec![Text::from("classic")], vec![Text::from("consumer")], vec![Text::from("CLASSIC")]];
    let request =
        ListGroupsRequest { states_filter: dice.pick(&filters), types_filter: dice.pick(&types), ..Default::default() };
    let Some(response) = side.call_unrecorded(dice.version(0..=5), &request) else { return };
    let mine = response.groups.iter().filter(|one| one.group_id == *group);
    let listed = mine.map(|one| format!("{:?} {:?} {:?}", one.protocol_type, one.group_state, one.group_type));
    let listed = format!("{:?} {:?}", response.error_code, listed.collect::<Vec<_>>());
    side.note("then listed", listed);
}

fn delete_offsets(side: &mut Side, dice: &mut Dice, group: &Group) {
    let partition = |partition_index| OffsetDeleteRequestPartition { partition_index };
    let topic = OffsetDeleteRequestTopic {
        name: if dice.one_in(6) { side.name("unknown") } else { group.topic.clone() },
        partitions: vec![partition(0), partition(9)],
    };
    let group_id = if dice.one_in(6) { side.name("no group") } else { group.name.clone() };
    side.call(0, &OffsetDeleteRequest { group_id, topics: vec![topic] });
}

fn find(side: &mut Side, dice: &mut Dice, group: &Group) {
    let request = FindCoordinatorRequest {
        key: group.name.clone(),
        key_type: dice.pick(&[0, 0, 0, 5]),
        coordinator_keys: vec![group.name.clone(), side.name("other")],
        ..FindCoordinatorRequest::default()
    };
    side.call(dice.version(0..=6), &request);
}

fn leave(side: &mut Side, dice: &mut Dice, group: &mut Group) {
    let version = dice.version(0..=5);
    for member in group.members.clone() {
        let request = LeaveGroupRequest {
            group_id: group.name.clone(),
            member_id: member.id.clone(),
            members: vec![MemberIdentity {
                member_id: if dice.one_in(4) { Text::from("") } else { member.id.clone() },
                group_instance_id: member.instance.clone(),
                ..MemberIdentity::default()
            }],
            ..LeaveGroupRequest::default()
        };
        side.call(if member.instance.is_some() { version.max(3) } else { version }, &request);
    }
}

fn delete(side: &mut Side, dice: &mut Dice, group: &Group) {
    let groups_names = vec![group.name.clone(), side.name("no group")];
    side.call(dice.version(0..=2), &DeleteGroupsRequest { groups_names, ..DeleteGroupsRequest::default() });
}
