use super::*;
use crate::Machine;
use crate::group::tests::fixture::Fixture;
use crate::group::{self, Coordinator};
use crate::share_state::{self, Key};
use expect_test::{Expect, expect};
use std::collections::BTreeMap;
use std::fmt::Write;
use types::{LeaderEpoch, Offset, PartitionIndex, Rng, TopicPartition};

const GROUP: Text = Text::from_static("g");

/// A group coordinator, a share coordinator, and the members' view.
struct World {
    groups: Fixture,
    state: share_state::Coordinator,
    /// The epoch and the partitions of each member.
    members: BTreeMap<Text, (i32, Partitions)>,
    /// Commands that their sender still retries.
    delayed: Vec<share_state::Command>,
}

impl World {
    fn new() -> World {
        let groups = Fixture::new();
        World { state: empty_state(&groups), groups, members: BTreeMap::new(), delayed: Vec::new() }
    }

    fn heartbeat(&mut self, member: &str, epoch: Option<i32>, topics: Option<&[&str]>) -> Reply {
        let member = Text::from(member);
        let request = Heartbeat {
            group: GROUP,
            member: member.clone(),
            member_epoch: epoch.unwrap_or(self.members.get(&member).map_or(0, |(epoch, _)| *epoch)),
            topics: topics.map(|topics| topics.iter().copied().map(Text::from).collect()),
            ..Heartbeat::default()
        };
        let reply = self.send(Command::Heartbeat(request)).unwrap();
        match &reply {
            Reply::Heartbeat(HeartbeatReply { member_epoch: epoch @ 1.., assignment, .. }) => {
                let known = self.members.entry(member).or_default();
                *known = (*epoch, assignment.clone().unwrap_or(known.1.clone()));
            }
            _ => drop(self.members.remove(&member)),
        }
        reply
    }

    fn send(&mut self, command: Command) -> Option<Reply> {
        match self.groups.send(group::Command::Share(command))? {
            group::Reply::Share(reply) => Some(reply),
            other => panic!("{other:?}"),
        }
    }

    fn delete_group(&mut self) -> Option<group::Reply> {
        self.groups.send(group::Command::DeleteGroups(DeleteGroups { groups: vec![GROUP] }))
    }

    /// Runs the pending commands. `outcome` says whether one takes effect, and whether its reply arrives.
    fn persist(&mut self, mut outcome: impl FnMut() -> (bool, bool)) {
        for StateRequest { ticket, commands } in std::mem::take(&mut self.groups.effects) {
            let mut replies = Vec::new();
            for command in commands {
                let (is_run, is_replied) = outcome();
                let reply = is_run.then(|| self.call(command)).filter(|_| is_replied);
                replies.push(reply.unwrap_or(Err(ErrorCode::COORDINATOR_NOT_AVAILABLE.into())));
            }
            let decision = self.groups.coordinator.go_on(self.groups.now, Next::Completed(ticket, replies));
            self.groups.store(decision);
        }
    }

    fn call(&mut self, command: share_state::Command) -> share_state::Reply {
        let partition_exists = self.groups.cluster.topics.values().any(|topic| topic.id == command.key.partition.topic);
        let mut decision = self.state.decide(self.groups.now, 0, share_state::Request { command, partition_exists });
        decision.records.iter().for_each(|record| self.state.replay(None, &record.key, record.value.as_ref()).unwrap());
        decision.replies.remove(0).1
    }

    fn partition(&self, topic: &str, index: i32) -> TopicPartition {
        TopicPartition { topic: self.groups.cluster.topics[topic].id, partition: PartitionIndex(index) }
    }

    fn name(&self, partition: &TopicPartition) -> String {
        let topic = self.groups.cluster.topics.values().find(|topic| topic.id == partition.topic);
        format!("{}{}", topic.map_or("?", |topic| &topic.name), partition.partition)
    }

    fn names(&self, partitions: &Partitions) -> String {
        format!("[{}]", partitions.iter().map(|partition| self.name(partition)).collect::<Vec<_>>().join(" "))
    }

    fn show(&self, reply: &Reply) -> String {
        let codes = |failures: Vec<&Failure>| format!("{:?}", failures.iter().map(|one| one.code).collect::<Vec<_>>());
        match reply {
            Reply::Heartbeat(HeartbeatReply { member_epoch, heartbeat_interval_ms, assignment }) => {
                let assignment = assignment.as_ref().map_or("unchanged".into(), |partitions| self.names(partitions));
                format!("epoch={member_epoch} next={heartbeat_interval_ms} {assignment}")
            }
            Reply::Described(Described { state, group_epoch, assignment_epoch, members, .. }) => {
                format!("{state} epoch={group_epoch}/{assignment_epoch} {:?}", members.keys().collect::<Vec<_>>())
            }
            Reply::Partitions(partitions) => self.names(partitions),
            Reply::OffsetsAltered(failures) => format!("altered, errors {}", codes(failures.values().collect())),
            Reply::OffsetsDeleted(failures) => format!("deleted, errors {}", codes(failures.values().collect())),
            Reply::Failed(failure) => format!("{:?}", failure.code),
        }
    }

    /// Runs one step of a script, and returns what it shows.
    fn step(&mut self, words: &[&str]) -> Option<String> {
        let number = |at: usize| words[at].parse::<i32>().unwrap();
        let reply = match words[0] {
            "join" => Some(self.heartbeat(words[1], Some(0), Some(&words[2..]))),
            "subscribe" => Some(self.heartbeat(words[1], None, Some(&words[2..]))),
            "beat" => Some(self.heartbeat(words[1], words.get(2).map(|_| number(2)), None)),
            "leave" => Some(self.heartbeat(words[1], Some(-1), None)),
            "describe" => self.send(Command::Describe { group: GROUP }),
            "list" => self.send(Command::ListPartitions { group: GROUP }),
            "reset" => {
                let offsets = [(self.partition(words[1], number(2)), Offset(number(3).into()))].into();
                self.send(Command::AlterOffsets { group: GROUP, offsets })
            }
            "delete-offsets" => {
                let topics = words[1..].iter().map(|topic| self.partition(topic, 0).topic).collect();
                self.send(Command::DeleteOffsets { group: GROUP, topics })
            }
            "delete-group" => return self.delete_group().map(|reply| format!("{reply:?}")),
            "arrive" => {
                let delayed = std::mem::take(&mut self.delayed).into_iter();
                let codes = delayed.map(|command| self.call(command).err().map_or(ErrorCode::NONE, |it| it.code));
                return Some(format!("{:?}", codes.collect::<Vec<_>>()));
            }
            "state" => {
                let show = |(key, state): (&Key, &share_state::State)| {
                    format!("{}@{}/{}", self.name(&key.partition), state.start_offset, state.state_epoch)
                };
                return Some(format!("{:?}", self.state.states().map(show).collect::<Vec<_>>()));
            }
            "records" => {
                let show =
                    |record: &Record| format!("{}{}", if record.value.is_some() { "" } else { "-" }, record.key[1]);
                return Some(self.groups.log.iter().map(show).collect::<Vec<_>>().join(" "));
            }
            other => {
                match other {
                    "topic" => drop(self.groups.set_topic(words[1], number(2))),
                    "drop-topic" => self.groups.delete_topic(words[1]),
                    "drop-topic-unseen" => drop(self.groups.cluster.topics.remove(words[1])),
                    "persist" => self.persist(|| (true, true)),
                    "persist-fails" => self.persist(|| (false, false)),
                    "persist-first" => {
                        let mut is_first = true;
                        self.persist(|| (std::mem::take(&mut is_first), true));
                    }
                    "delay" => self.delayed.extend(self.groups.effects.drain(..).flat_map(|it| it.commands)),
                    "newer-state" => {
                        let key = Key { group: GROUP, partition: self.partition(words[1], 0) };
                        let op = share_state::Op::Initialize {
                            state_epoch: 99,
                            start_offset: Offset::ZERO,
                            has_safe_defaults: false,
                        };
                        self.call(share_state::Command { key, op }).unwrap();
                    }
                    "lose-state" => self.state = empty_state(&self.groups),
                    "fail-append" => self.groups.fail_append = true,
                    "wait" => self.groups.wait(number(1).unsigned_abs().into()),
                    "reload" => {
                        self.groups.replies.extend(self.groups.coordinator.unloaded());
                        self.groups.reload();
                    }
                    "slow" => self.groups.config.fast_rebalance = false,
                    "max-size" => self.groups.cluster.share.max_size = words[1].parse().unwrap(),
                    _ => panic!("unknown step {other}"),
                }
                self.groups.configure();
                match self.groups.replies.pop_first()?.1 {
                    group::Reply::Share(reply) => Some(reply),
                    other => return Some(format!("{other:?}")),
                }
            }
        };
        reply.map(|reply| self.show(&reply))
    }
}

fn empty_state(groups: &Fixture) -> share_state::Coordinator {
    let mut state = share_state::Coordinator::new(share_state::Config::default());
    state.loaded(groups.now, LeaderEpoch(0));
    state
}

fn group_of(coordinator: &Coordinator) -> Option<&Group> {
    modern::find(&coordinator.groups, &GROUP).ok()
}

fn check(script: &str, expected: Expect) {
    let (mut world, mut out) = (World::new(), String::new());
    for step in script.split(';').map(str::trim) {
        if let Some(shown) = world.step(&step.split(' ').collect::<Vec<_>>()) {
            writeln!(out, "{step}: {shown}").unwrap();
        }
    }
    expected.assert_eq(&out);
}

#[test]
fn members_get_partitions_as_soon_as_their_state_exists() {
    check(
        "topic t 3; join a t; beat a; persist; beat a; state; join b t; beat a; beat a; \
         leave b; beat a; wait 1000; beat a; describe",
        expect![[r#"
            join a t: epoch=2 next=50 []
            beat a: epoch=2 next=50 unchanged
            beat a: epoch=3 next=5000 [t0 t1 t2]
            state: ["t0@-1/2", "t1@-1/2", "t2@-1/2"]
            join b t: epoch=4 next=5000 [t2]
            beat a: epoch=4 next=5000 [t0 t1]
            beat a: epoch=4 next=5000 unchanged
            leave b: epoch=-1 next=0 unchanged
            beat a: epoch=4 next=1000 unchanged
            beat a: epoch=5 next=5000 [t0 t1 t2]
            describe: Stable epoch=5/5 ["a"]
        "#]],
    );
}

#[test]
fn without_fast_rebalances_epochs_and_records_are_kafkas() {
    check(
        "slow; topic t 1; join a t; persist; beat a; wait 1000; beat a; leave a; delete-group; persist; records; state",
        expect![[r#"
            join a t: epoch=2 next=5000 []
            beat a: epoch=2 next=5000 unchanged
            beat a: epoch=3 next=5000 [t0]
            leave a: epoch=-1 next=0 unchanged
            persist: DeleteGroups([("g", NONE)])
            records: 10 11 13 12 14 15 15 11 13 12 14 -14 -13 -10 11 15 -12 -15 -11
            state: []
        "#]],
    );
}

#[test]
fn changes_of_topics_and_subscriptions_are_assigned() {
    check(
        "join a t u; topic t 1; beat a; persist; beat a; wait 1000; topic t 2; topic u 1; beat a; persist; wait 1000; \
         beat a; subscribe a u; drop-topic u; list; wait 1000; beat a; drop-topic-unseen t; reload; list",
        expect![[r#"
            join a t u: epoch=2 next=50 []
            beat a: epoch=3 next=50 unchanged
            beat a: epoch=4 next=5000 [t0]
            beat a: epoch=5 next=50 unchanged
            beat a: epoch=6 next=5000 [t0 t1 u0]
            subscribe a u: epoch=6 next=1000 [u0]
            list: [t0 t1]
            beat a: epoch=8 next=50 []
            list: []
        "#]],
    );
}

#[test]
fn invalid_and_stale_heartbeats_are_rejected() {
    check(
        "topic t 1; beat a 1; leave a; join a; join 0123456789012345678901234567890123456 t; max-size 1; join a t; \
         persist; beat a; join b t; max-size 2; beat b 3; leave b; beat a 2; beat a 1; beat a 4; beat a -2; join a t",
        expect![[r#"
            beat a 1: GROUP_ID_NOT_FOUND
            leave a: GROUP_ID_NOT_FOUND
            join a: INVALID_REQUEST
            join 0123456789012345678901234567890123456 t: INVALID_REQUEST
            join a t: epoch=2 next=50 []
            beat a: epoch=3 next=5000 [t0]
            join b t: GROUP_MAX_SIZE_REACHED
            beat b 3: UNKNOWN_MEMBER_ID
            leave b: UNKNOWN_MEMBER_ID
            beat a 2: epoch=3 next=5000 [t0]
            beat a 1: FENCED_MEMBER_EPOCH
            beat a 4: FENCED_MEMBER_EPOCH
            beat a -2: INVALID_REQUEST
            join a t: epoch=3 next=5000 [t0]
        "#]],
    );
}

#[test]
fn sessions_expire_also_after_a_reload_and_a_failed_append() {
    check(
        "join a t; join b t; wait 44000; beat b; wait 1000; describe; reload; wait 44999; describe; \
         fail-append; wait 1; describe; wait 45000; describe",
        expect![[r#"
            join a t: epoch=2 next=50 []
            join b t: epoch=3 next=50 []
            beat b: epoch=3 next=5000 unchanged
            describe: Stable epoch=4/3 ["b"]
            describe: Stable epoch=4/3 ["b"]
            describe: Stable epoch=4/3 ["b"]
            describe: Empty epoch=5/3 []
        "#]],
    );
}

#[test]
fn only_added_partitions_start_at_their_first_record() {
    check(
        "topic t 2; join a t; persist-first; wait 30000; beat a; persist; topic t 4; wait 1000; beat a; \
         persist-first; wait 30000; beat a; persist; state",
        expect![[r#"
            join a t: epoch=2 next=50 []
            beat a: epoch=2 next=50 unchanged
            beat a: epoch=3 next=50 [t0 t1]
            beat a: epoch=3 next=50 unchanged
            state: ["t0@-1/2", "t1@-1/2", "t2@0/3", "t3@0/3"]
        "#]],
    );
}

/// The start offsets after a script, in which -1 stands for `share.auto.offset.reset`.
fn start_offsets(script: &str) -> Vec<i64> {
    let mut world = World::new();
    for step in format!("{script}; wait 1000; beat a; persist").split(';') {
        world.step(&step.trim().split(' ').collect::<Vec<_>>());
    }
    let id = world.partition("t", 0).topic;
    world.state.states().filter(|(key, _)| key.partition.topic == id).map(|(_, state)| state.start_offset.0).collect()
}

#[test]
fn a_topic_that_is_created_during_the_subscription_starts_at_its_first_record() {
    for script in [
        "join a t; topic t 2",
        "join a t; reload; topic t 2",
        "join a t; topic t 2; reload",
        "join a t; topic t 2; beat a; persist-first; wait 30000",
        "topic t 2; join a t; persist; beat a; drop-topic t; lose-state; topic t 2",
    ] {
        assert_eq!(start_offsets(script), [0, 0], "{script}");
    }
    for script in ["topic t 2; join a t; reload", "join a t; leave a; topic t 2; join a t"] {
        assert_eq!(start_offsets(script), [-1, -1], "{script}");
    }
}

#[test]
fn a_reset_of_one_partition_does_not_move_the_others() {
    assert_eq!(start_offsets("topic t 3; reset t 1 7; persist; join a t"), [-1, 7, -1]);
}

#[test]
fn initialization_is_retried_after_a_failure_and_a_reload() {
    check(
        "topic t 1; join a t; persist-fails; wait 29000; beat a; persist; state; wait 1000; beat a; reload; persist; \
         list; beat a; persist; beat a",
        expect![[r#"
            join a t: epoch=2 next=50 []
            beat a: epoch=2 next=5000 unchanged
            state: []
            beat a: epoch=2 next=50 unchanged
            list: []
            beat a: epoch=2 next=50 unchanged
            beat a: epoch=3 next=5000 [t0]
        "#]],
    );
}

#[test]
fn lost_state_is_initialized_again_after_loading() {
    check(
        "topic t 1; join a t; persist; beat a; lose-state; reload; wait 1000; beat a; persist; list; beat a; persist; \
         beat a; state",
        expect![[r#"
            join a t: epoch=2 next=50 []
            beat a: epoch=3 next=5000 [t0]
            beat a: epoch=3 next=50 unchanged
            list: []
            beat a: epoch=4 next=50 []
            beat a: epoch=5 next=50 [t0]
            state: ["t0@-1/4"]
        "#]],
    );
}

#[test]
fn offsets_change_only_while_the_group_is_empty_and_idle() {
    check(
        "topic t 2; topic u 1; delete-offsets t; reset t 0 5; join a t; delete-group; persist; join a t; persist; \
         state; reset t 0 1; delete-offsets t; delete-group; leave a; reset t 1 7; persist; reset t 1 -2; persist; \
         state; delete-offsets t u; persist; state; list",
        expect![[r#"
            delete-offsets t: GROUP_ID_NOT_FOUND
            join a t: COORDINATOR_LOAD_IN_PROGRESS
            delete-group: DeleteGroups([("g", COORDINATOR_LOAD_IN_PROGRESS)])
            persist: altered, errors []
            join a t: epoch=3 next=5000 [t0 t1]
            state: ["t0@5/2", "t1@-1/2"]
            reset t 0 1: NON_EMPTY_GROUP
            delete-offsets t: NON_EMPTY_GROUP
            delete-group: DeleteGroups([("g", NON_EMPTY_GROUP)])
            leave a: epoch=-1 next=0 unchanged
            persist: altered, errors []
            persist: altered, errors [INVALID_REQUEST]
            state: ["t0@5/2", "t1@7/5"]
            persist: deleted, errors [UNKNOWN_TOPIC_OR_PARTITION]
            state: []
            list: []
        "#]],
    );
}

#[test]
fn an_interrupted_deletion_keeps_the_group_and_can_be_repeated() {
    check(
        "topic t 1; reset t 0 5; persist; delete-offsets t; persist-fails; list; delete-group; persist-fails; \
         delete-group; reload; describe; delete-group; persist; describe; state",
        expect![[r#"
            persist: altered, errors []
            persist-fails: deleted, errors [COORDINATOR_NOT_AVAILABLE]
            list: []
            persist-fails: DeleteGroups([("g", COORDINATOR_NOT_AVAILABLE)])
            reload: DeleteGroups([("g", NOT_COORDINATOR)])
            describe: Empty epoch=2/1 []
            persist: DeleteGroups([("g", NONE)])
            describe: GROUP_ID_NOT_FOUND
            state: []
        "#]],
    );
}

#[test]
fn the_commands_of_a_deposed_coordinator_leave_the_next_group_with_that_id_alone() {
    check(
        "topic t 1; reset t 0 5; persist; reset t 0 9; delay; reload; delete-group; delay; reload; delete-group; \
         persist; reload; join a t; persist; arrive; state",
        expect![[r#"
            persist: altered, errors []
            reload: NOT_COORDINATOR
            reload: DeleteGroups([("g", NOT_COORDINATOR)])
            persist: DeleteGroups([("g", NONE)])
            join a t: epoch=4 next=50 []
            arrive: [FENCED_STATE_EPOCH, FENCED_STATE_EPOCH]
            state: ["t0@-1/4"]
        "#]],
    );
}

#[test]
fn a_late_deletion_of_offsets_keeps_those_that_were_set_since() {
    check(
        "topic t 1; reset t 0 5; persist; delete-offsets t; delay; reload; reset t 0 7; persist; arrive; state",
        expect![[r#"
            persist: altered, errors []
            reload: NOT_COORDINATOR
            persist: altered, errors []
            arrive: [FENCED_STATE_EPOCH]
            state: ["t0@7/3"]
        "#]],
    );
}

#[test]
fn state_that_is_newer_than_its_group_is_deleted_only_after_another_commit() {
    check(
        "topic t 2; reset t 0 5; persist; newer-state t; delete-group; fail-append; persist; persist; wait 5000; state; \
         delete-group; persist; persist; state",
        expect![[r#"
            persist: altered, errors []
            wait 5000: DeleteGroups([("g", COORDINATOR_NOT_AVAILABLE)])
            state: ["t0@0/99"]
            persist: DeleteGroups([("g", NONE)])
            state: []
        "#]],
    );
}

#[test]
fn a_reset_whose_intent_is_not_stored_fails_without_effect() {
    check(
        "topic t 1; fail-append; reset t 0 5; persist; wait 5000; state; describe",
        expect![[r#"
        wait 5000: COORDINATOR_NOT_AVAILABLE
        state: []
        describe: GROUP_ID_NOT_FOUND
    "#]],
    );
}

#[test]
fn oversized_subscriptions_are_rejected_and_grown_topics_stay_assigned() {
    check(
        "topic big 100001; topic t 1; join a big; join a t; persist; beat a; topic t 100001; wait 1000; beat a; list",
        expect![[r#"
            join a big: GROUP_MAX_SIZE_REACHED
            join a t: epoch=2 next=50 []
            beat a: epoch=3 next=5000 [t0]
            beat a: epoch=4 next=5000 unchanged
            list: [t0]
        "#]],
    );
    let names: Vec<String> = (0..30).map(|index| format!("{index:10000}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let Reply::Failed(failure) = World::new().heartbeat("a", None, Some(&names)) else { panic!("accepted") };
    assert_eq!(failure.message.as_deref(), Some("SubscribedTopicNames exceeds 262144 bytes."));
}

fn random_step(world: &mut World, rng: &mut Rng) {
    let mut pick = |names: &[&'static str]| names[usize::try_from(rng.below(names.len() as u64)).unwrap()];
    let (member, topic, other) = (pick(&["a", "b", "c"]), pick(&["t", "u"]), pick(&["t", "u", "v"]));
    let existing = world.groups.cluster.topics.get(topic).map(|topic| topic.partitions);
    let more = (existing.unwrap_or(0) + 1).to_string();
    let words: &[&str] = match rng.below(24) {
        0..=1 => &["join", member, topic, other],
        2 => &["subscribe", member, topic],
        3..=6 => &["beat", member],
        7..=10 => &["leave", member],
        11 => &["topic", topic, &more],
        12 if rng.one_in(3) => &["drop-topic", topic],
        13 if existing.is_some() => &["reset", topic, "0", "3"],
        14 if existing.is_some() => &["delete-offsets", topic],
        15 => &["delete-group"],
        16 => &["fail-append"],
        17 => &["wait", if rng.one_in(4) { "30000" } else { "700" }],
        18 => {
            // Commands in flight are run or lost before the next coordinator starts.
            world.groups.reload();
            return world.persist(|| (rng.one_in(2), true));
        }
        19 => {
            let end = usize::try_from(rng.below(world.groups.log.len() as u64 + 1)).unwrap();
            return world.groups.compact(end, rng.one_in(2));
        }
        _ => return world.persist(|| (!rng.one_in(10), !rng.one_in(10))),
    };
    world.step(words);
}

fn check_invariants(world: &World, seed: u64) {
    fn durable(group: &Group) -> impl PartialEq + std::fmt::Debug {
        let Group { epoch, metadata_hash, members, subscribers, target, assignment_epoch, assigned_at, ledger, .. } =
            group;
        (epoch, metadata_hash, members, subscribers, target, assignment_epoch, assigned_at, ledger)
    }
    let (live, replayed) = (group_of(&world.groups.coordinator), world.groups.replayed());
    assert_eq!(live.map(durable), group_of(&replayed).map(durable), "seed {seed}");
    let exists = |one: &TopicPartition| world.groups.cluster.topics.values().any(|topic| topic.id == one.topic);
    let stored: Partitions = world.state.states().map(|(key, _)| key.partition).filter(exists).collect();
    let ledger = live.map(|group| group.ledger.clone()).unwrap_or_default();
    assert!(stored.iter().all(|one| ledger.topics().contains(&one.topic)), "seed {seed}: state is leaked");
    let assigned = live.into_iter().flat_map(|group| group.members.values()).flat_map(|member| &member.assignment);
    let mut served = assigned.chain(&ledger.initialized).filter(|one| exists(one));
    assert!(served.all(|one| stored.contains(one)), "seed {seed}: a partition without state is in use");
}

#[test]
fn random_histories_replay_after_compaction_and_converge() {
    for seed in 0..80 {
        let (mut world, mut rng) = (World::new(), Rng::new(seed));
        world.groups.config.fast_rebalance = seed % 2 == 0;
        for _ in 0..120 {
            random_step(&mut world, &mut rng);
            check_invariants(&world, seed);
        }
        world.groups.fail_append = false;
        for _ in 0..20 {
            world.persist(|| (true, true));
            world.groups.wait(5_000);
            world.heartbeat("a", None, Some(&["t"]));
            world.heartbeat("b", None, Some(&["t", "u"]));
        }
        let group = group_of(&world.groups.coordinator).unwrap();
        let all: Partitions = world.groups.cluster.topics.values().flat_map(state::partitions_of).collect();
        let ((epoch_a, a), (epoch_b, b)) = (&world.members["a"], &world.members["b"]);
        assert_eq!((*epoch_a, *epoch_b, a | b), (group.epoch, group.epoch, all), "seed {seed}");
        assert!(group.volatile.settled_version.is_some(), "seed {seed}");
    }
}
