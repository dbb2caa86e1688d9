//! Streams groups: topologies, internal topics, task reconciliation, statuses and timeouts.
//!
//! Which tasks a member gets depends on hash order in Kafka, so only their number is compared.

use super::{
    Committer, GROUP, administer, configure, delete_group, publish_to_coordinators, use_offsets, with_short_session,
};
use crate::random::Dice;
use crate::scenarios::{drop_topic, make_topic, wait_for_coordinator, wait_for_topic};
use crate::side::Side;
use types::{ErrorCode, Text};
use wire::streams_group_heartbeat_request::{TaskIds, Topology};
use wire::{StreamsGroupHeartbeatRequest, streams_group_heartbeat_response};

/// Divides evenly among one to three members.
const PARTITIONS: i32 = 6;

#[derive(Default)]
struct Member {
    id: Text,
    epoch: i32,
    active: Vec<TaskIds>,
    standby: Vec<TaskIds>,
}

pub(super) struct Group {
    name: Text,
    source: Text,
    changelog: Text,
    members: [Member; 3],
    /// Of the heartbeats.
    version: i16,
}

pub fn run(side: &mut Side, dice: &mut Dice) {
    let mut group = Group::start(side, dice, "streams");
    group.run(side, dice);
    match dice.range(0, 5) {
        0 => group.expire_session(side),
        1 => group.try_other_topology(side, dice),
        2 => {
            group.send(side, 0, &StreamsGroupHeartbeatRequest { shutdown_application: true, ..group.request(0) });
            group.heartbeat(side, 1);
        }
        3 | 4 => group.replace_static_member(side, dice),
        _ => {}
    }
    group.finish(side, dice);
}

impl Group {
    pub(super) fn start(side: &mut Side, dice: &mut Dice, label: &str) -> Group {
        let [name, source, changelog] = ["", "-source", "-changelog"].map(|end| side.name(&format!("{label}{end}")));
        [&source, &changelog].into_iter().for_each(|topic| make_topic(side, topic, PARTITIONS, &[]));
        publish_to_coordinators(side);
        wait_for_coordinator(side, &name);
        configure(
            side,
            GROUP,
            &name,
            &[
                ("streams.num.standby.replicas", Some(dice.pick(&["0", "2"]))),
                ("streams.rack.aware.assignment.tags", dice.pick(&[None, Some("zone")])),
            ],
        );
        let members = [0, 1, 2].map(|at| Member { id: Text::from(format!("member-{at}")), ..Member::default() });
        Group { name, source, changelog, members, version: dice.version(0..=1) }
    }

    /// The group converges after each change, because intermediate task counts depend on which tasks move.
    pub(super) fn run(&mut self, side: &mut Side, dice: &mut Dice) {
        self.heartbeat(side, 0);
        for _ in 0..dice.count(3, 15) {
            let at = dice.count(0, 2);
            let member = &self.members[at];
            match dice.range(0, 9) {
                0..=2 => self.heartbeat(side, at),
                3 | 4 => self.send_unusual(side, dice, at),
                5 => self.send(side, at, &StreamsGroupHeartbeatRequest { member_epoch: -1, ..self.request(at) }),
                // Whether an older epoch may commit depends on which task has the partition.
                6 | 7 if self.members.iter().filter(|member| member.epoch > 0).count() == 1 => {
                    let committer = Committer { group: &self.name, member: &member.id, epoch: member.epoch + 1 };
                    use_offsets(side, dice, &committer, &self.source);
                }
                _ => administer(side, dice, &self.name, &self.source),
            }
            self.converge(side);
        }
    }

    pub(super) fn finish(&mut self, side: &mut Side, dice: &mut Dice) {
        self.describe(side, &self.name, None);
        for at in 0..3 {
            self.send(side, at, &StreamsGroupHeartbeatRequest { member_epoch: -1, ..self.request(at) });
        }
        use_offsets(side, dice, &Committer { group: &self.name, member: &Text::default(), epoch: -1 }, &self.source);
        delete_group(side, &self.name);
        [&self.source, &self.changelog].into_iter().for_each(|topic| drop_topic(side, topic));
    }

    fn topology(&self) -> Topology {
        let changelog = message!(streams_group_heartbeat_request::TopicInfo { name: self.changelog.clone() });
        let subtopology = message!(streams_group_heartbeat_request::Subtopology {
            subtopology_id: Text::from("0"),
            source_topics: vec![self.source.clone()],
            state_changelog_topics: vec![changelog],
        });
        Topology { subtopologies: vec![subtopology], ..Topology::default() }
    }

    fn request(&self, at: usize) -> StreamsGroupHeartbeatRequest {
        let member = &self.members[at];
        message!(StreamsGroupHeartbeatRequest {
            group_id: self.name.clone(),
            member_id: member.id.clone(),
            member_epoch: member.epoch,
            rebalance_timeout_ms: 600_000,
            topology: (member.epoch == 0).then(|| self.topology()),
            active_tasks: Some(member.active.clone()),
            standby_tasks: Some(member.standby.clone()),
            warmup_tasks: Some(Vec::new()),
            process_id: Some(member.id.clone()),
        })
    }

    fn heartbeat(&mut self, side: &mut Side, at: usize) {
        self.send(side, at, &self.request(at));
    }

    fn send(&mut self, side: &mut Side, at: usize, request: &StreamsGroupHeartbeatRequest) {
        let (Some(response), member) = (side.call(self.version, request), &mut self.members[at]) else { return };
        let statuses: Vec<i8> = response.status.iter().flatten().map(|status| status.status_code).collect();
        side.keep_only(&(response.error_code, response.heartbeat_interval_ms, statuses));
        if [ErrorCode::FENCED_MEMBER_EPOCH, ErrorCode::UNKNOWN_MEMBER_ID].contains(&response.error_code)
            || response.error_code.is_ok() && response.member_epoch < 0
        {
            *member = Member { id: member.id.clone(), ..Member::default() };
        } else if response.error_code.is_ok() {
            member.epoch = response.member_epoch;
            let owned = |tasks: Vec<streams_group_heartbeat_response::TaskIds>| {
                let convert = |it: streams_group_heartbeat_response::TaskIds| TaskIds {
                    subtopology_id: it.subtopology_id,
                    partitions: it.partitions,
                    ..TaskIds::default()
                };
                tasks.into_iter().map(convert).collect()
            };
            member.active = response.active_tasks.map_or(std::mem::take(&mut member.active), owned);
            member.standby = response.standby_tasks.map_or(std::mem::take(&mut member.standby), owned);
        }
    }

    fn converge(&mut self, side: &mut Side) {
        for at in (0..15).map(|turn| turn % 3) {
            if self.members[at].epoch > 0 {
                self.heartbeat(side, at);
            }
        }
        let count = |tasks: &[TaskIds]| tasks.iter().map(|it| it.partitions.len()).sum::<usize>();
        let state = self.members.each_ref().map(|member| (member.epoch, count(&member.active), count(&member.standby)));
        side.note("epochs and task counts", format!("{state:?}"));
    }

    fn send_unusual(&mut self, side: &mut Side, dice: &mut Dice, at: usize) {
        let (mut request, mut topology) = (self.request(at), self.topology());
        match dice.range(0, 10) {
            0 => request.member_epoch += 1,
            1 => request.instance_id = Some(Text::from(dice.pick(&["", "static"]))),
            2 => request.topology = request.topology.xor(Some(topology)),
            3 => request.standby_tasks = None,
            4 => request.task_offsets = Some(Vec::new()),
            5 => request.member_id = Text::default(),
            6 => request.rack_id = Some(Text::default()),
            7 => {
                let task = TaskIds { subtopology_id: Text::from("unknown"), partitions: vec![0], ..TaskIds::default() };
                request.active_tasks = Some(vec![task]);
            }
            fault => {
                let subtopology = &mut topology.subtopologies[0];
                match fault {
                    8 => subtopology.source_topic_regex = vec![Text::from(".*")],
                    9 => subtopology.state_changelog_topics[0].partitions = 2,
                    _ => subtopology.source_topics = vec![Text::from(dice.pick(&["__consumer_offsets", "a b"]))],
                }
                request.topology = request.topology.map(|_| topology);
            }
        }
        self.send(side, at, &request);
    }

    /// Waits for `members` members if given, and compares the description without the task ids.
    fn describe(&self, side: &mut Side, group: &Text, members: Option<usize>) {
        let request = message!(StreamsGroupDescribeRequest { group_ids: vec![group.clone()] });
        let response = side.call_until(0, &request, |response| {
            response.groups.iter().all(|group| members.is_none_or(|count| group.members.len() == count))
        });
        let mut group = response.and_then(|mut response| response.groups.pop()).unwrap_or_default();
        group.members.sort_by(|one, other| one.member_id.cmp(&other.member_id));
        let members: Vec<_> = group.members.iter().map(|it| (&it.member_id, it.member_epoch, &it.process_id)).collect();
        side.keep_only(&(group.error_code, &group.group_state, group.group_epoch, group.assignment_epoch, members));
        side.note("topology", format!("{:?}", group.topology));
    }

    fn expire_session(&mut self, side: &mut Side) {
        (0..3).for_each(|at| self.heartbeat(side, at));
        self.converge(side);
        let name = self.name.clone();
        with_short_session(side, &name, "streams", |side| self.heartbeat(side, 0));
        self.describe(side, &name, Some(2));
        self.heartbeat(side, 0);
        self.converge(side);
    }

    /// The first member becomes static and is restarted, in its process or in a new one.
    fn replace_static_member(&mut self, side: &mut Side, dice: &mut Dice) {
        self.send(side, 0, &StreamsGroupHeartbeatRequest { member_epoch: -1, ..self.request(0) });
        self.converge(side);
        let join = StreamsGroupHeartbeatRequest { instance_id: Some(Text::from("restarted")), ..self.request(0) };
        self.send(side, 0, &join);
        self.converge(side);
        let process_id = dice.pick(&[join.process_id.clone(), Some(Text::from("moved"))]);
        let successor = StreamsGroupHeartbeatRequest { member_id: Text::from("successor"), process_id, ..join.clone() };
        let leave = StreamsGroupHeartbeatRequest { member_epoch: -2, topology: None, ..join };
        for request in [&successor, &leave, &successor, &leave] {
            self.send(side, 0, request);
            side.note("epoch and tasks", format!("{} {}", self.members[0].epoch, self.members[0].active.len()));
            self.describe(side, &self.name, None);
        }
        self.members[0].id = successor.member_id;
        self.converge(side);
    }

    /// A second group, whose topics are missing, wrongly partitioned or created by the broker.
    fn try_other_topology(&self, side: &mut Side, dice: &mut Dice) {
        let [group_id, internal] = ["other", "other-internal"].map(|name| side.name(name));
        wait_for_coordinator(side, &group_id);
        let mut topology = self.topology();
        let info = message!(streams_group_heartbeat_request::TopicInfo { name: internal.clone() });
        let variant = dice.range(0, 3);
        match variant {
            0 => topology.subtopologies[0].source_topics.push(side.name("missing")),
            1 => {
                make_topic(side, &internal, 2, &[]);
                publish_to_coordinators(side);
                topology.subtopologies[0].state_changelog_topics.push(info);
            }
            2 => topology.subtopologies[0].state_changelog_topics.push(info),
            _ => {
                topology.subtopologies[0].repartition_sink_topics.push(internal.clone());
                topology.subtopologies.push(message!(streams_group_heartbeat_request::Subtopology {
                    subtopology_id: Text::from("1"),
                    repartition_source_topics: vec![info],
                }));
            }
        }
        let members = ["member", "", ""].map(|id| Member { id: Text::from(id), ..Member::default() });
        let mut other = Group {
            name: group_id,
            source: self.source.clone(),
            changelog: self.changelog.clone(),
            members,
            version: self.version,
        };
        other.send(side, 0, &StreamsGroupHeartbeatRequest { topology: Some(topology), ..other.request(0) });
        if variant >= 2 {
            wait_for_topic(side, &internal, PARTITIONS);
            publish_to_coordinators(side);
        }
        other.converge(side);
        other.send(side, 0, &StreamsGroupHeartbeatRequest { member_epoch: -1, ..other.request(0) });
        delete_group(side, &other.name);
        drop_topic(side, &internal);
    }
}
