//! Partition leadership as brokers register, fail and shut down.

use super::*;
use std::collections::BTreeMap;
use types::{Instant, LeaderEpoch, Offset, TopicPartition};

/// A cluster whose brokers are driven by a text script.
pub(super) struct Scenario {
    pub cluster: Cluster,
    /// The next offset of the metadata log.
    pub offset: i64,
    runs: u8,
    racks: BTreeMap<i32, &'static str>,
}

impl Scenario {
    pub fn new() -> Scenario {
        Scenario { cluster: Cluster::new(&[], &[]), offset: 0, runs: 0, racks: BTreeMap::new() }
    }

    /// A cluster with this many unfenced brokers.
    pub fn of(brokers: i32) -> Scenario {
        let mut scenario = Scenario::new();
        for id in 1..=brokers {
            scenario.play(&format!("register {id}; beat {id}"));
        }
        scenario
    }

    pub fn decide(&mut self, command: Command) -> Reply {
        let before = self.cluster.committed.clone();
        let reply = self.cluster.decide(command.clone());
        self.offset += i64::try_from(self.cluster.decided).expect("few");
        invariants::check(&before, &self.cluster.committed, &command);
        reply
    }

    pub fn registration(&mut self, id: i32, last_stop: LastStop) -> Registration {
        self.runs += 1;
        let broker = Broker {
            epoch: self.offset,
            incarnation: Uuid([self.runs; 16]),
            fenced: true,
            ..broker(id, self.racks.get(&id).copied())
        };
        Registration { broker, last_stop, replaces_living: false }
    }

    pub fn beat(&self, id: i32) -> Heartbeat {
        Heartbeat {
            broker: NodeId(id),
            epoch: self.epoch(id),
            metadata_offset: Offset(self.offset),
            want_fence: false,
            want_shutdown: false,
            offline_directories: Vec::new(),
            cordoned_directories: None,
            others_know: false,
        }
    }

    pub fn epoch(&self, id: i32) -> i64 {
        self.cluster.committed.broker(NodeId(id)).map_or(-1, |broker| broker.epoch)
    }

    pub fn find(&self, name: &str) -> (Text, TopicPartition, crate::Partition) {
        let (name, index) = name.rsplit_once('-').expect("topic-index");
        let topic = self.cluster.committed.topic_by_name(name).expect("created");
        let partition = PartitionIndex(index.parse().expect("a number"));
        let found = topic.partition(partition).expect("there").clone();
        (Text::from(name), TopicPartition { topic: topic.id, partition }, found)
    }

    /// An ISR change as the current leader would propose it.
    pub fn proposal(&self, name: &str, isr: &[i32]) -> (NodeId, IsrChange) {
        let (_, partition, found) = self.find(name);
        let member = |id: &i32| (NodeId(*id), Some(self.epoch(*id)));
        let change = IsrChange {
            partition,
            leader_epoch: found.leader_epoch,
            partition_epoch: found.partition_epoch,
            isr: isr.iter().map(member).collect(),
            recovering: found.recovering,
        };
        (found.leader.unwrap_or(NodeId(-1)), change)
    }

    pub fn alter_isr(&mut self, leader: NodeId, change: IsrChange) -> String {
        let epoch = self.epoch(leader.0);
        match self.decide(Command::AlterPartition { broker: leader, epoch, partitions: vec![change] }) {
            Reply::AlterPartition(Ok(outcomes)) => {
                outcomes[0].1.as_ref().map_or_else(|code| format!("{code:?}"), |_| "ok".to_owned())
            }
            Reply::AlterPartition(Err(refused)) => shown(&refused),
            other => panic!("{other:?}"),
        }
    }

    fn step(&mut self, words: &[&str]) -> String {
        let number = |at: usize| words[at].parse::<i32>().expect("a number");
        let has = |word: &str| words.contains(&word);
        match words[0] {
            "racks" => {
                self.racks =
                    (1..).zip(&words[1..]).map(|(id, rack)| (id, if *rack == "a" { "a" } else { "b" })).collect();
                String::new()
            }
            "register" => {
                let last_stop = match (has("killed"), has("power")) {
                    (true, _) => LastStop::Killed,
                    (_, true) => LastStop::PowerLost,
                    _ => LastStop::Clean,
                };
                let mut registration = self.registration(number(1), last_stop);
                registration.replaces_living = has("twice");
                registration.broker.fenced = !has("alone");
                if has("wiped") {
                    registration.broker.directories = vec![Uuid([77; 16])];
                }
                match self.decide(Command::RegisterBroker(Box::new(registration))) {
                    Reply::RegisterBroker(result) => result.map_or_else(|refused| shown(&refused), |_| String::new()),
                    other => panic!("{other:?}"),
                }
            }
            "beat" => {
                let mut beat = self.beat(number(1));
                beat.want_shutdown = has("shutdown");
                beat.want_fence = has("fence");
                beat.others_know = has("known");
                if has("behind") {
                    beat.metadata_offset = Offset(beat.epoch - 1);
                }
                if has("broken") {
                    beat.offline_directories = vec![Uuid([words[1].parse().expect("small"); 16])];
                }
                match self.decide(Command::Heartbeat(beat)) {
                    Reply::Heartbeat(Ok(reply)) => {
                        let flags = [
                            (!reply.is_caught_up, "behind"),
                            (reply.is_fenced, "fenced"),
                            (reply.should_shut_down, "stop"),
                        ];
                        let set = flags.iter().filter(|(set, _)| *set).map(|(_, name)| *name);
                        set.collect::<Vec<_>>().join(" ")
                    }
                    Reply::Heartbeat(Err(refused)) => shown(&refused),
                    other => panic!("{other:?}"),
                }
            }
            "fence" => {
                let (broker, epoch) = (NodeId(number(1)), self.epoch(number(1)));
                self.decide(Command::FenceBroker { broker, epoch });
                String::new()
            }
            "unregister" => match self.decide(Command::UnregisterBroker { broker: NodeId(number(1)) }) {
                Reply::UnregisterBroker(result) => result.map_or_else(|refused| shown(&refused), |()| String::new()),
                other => panic!("{other:?}"),
            },
            "create" => {
                let replicas = |list: &&str| nodes(list);
                let assignments = (0..).map(PartitionIndex).zip(words[2..].iter().map(replicas)).collect();
                let topics = vec![NewTopic { assignments, ..topic(words[1], -1, -1) }];
                match self.decide(Command::CreateTopics { topics, validate_only: false }) {
                    Reply::CreateTopics(outcomes) => outcomes[0].1.as_ref().map_or_else(shown, |_| String::new()),
                    other => panic!("{other:?}"),
                }
            }
            "set" => {
                let changes = vec![(Resource::topic(words[1]), set(words[2], words[3]))];
                self.decide(Command::AlterConfigs { changes, validate_only: false });
                String::new()
            }
            "isr" => {
                let isr: Vec<i32> = nodes(words[2]).into_iter().map(|node| node.0).collect();
                let (leader, mut change) = self.proposal(words[1], &isr);
                change.recovering &= !has("recovered");
                self.alter_isr(leader, change)
            }
            "elect" => {
                let kind = if has("unclean") { ElectionKind::Unclean } else { ElectionKind::Preferred };
                let partition = |name: &str| {
                    let (name, index) = name.rsplit_once('-').expect("topic-index");
                    (Text::from(name), PartitionIndex(index.parse().expect("a number")))
                };
                let partitions = (!has("all")).then(|| words[2..].iter().map(|name| partition(name)).collect());
                match self.decide(Command::ElectLeaders { kind, partitions }) {
                    Reply::ElectLeaders(outcomes) => results(&outcomes),
                    other => panic!("{other:?}"),
                }
            }
            "reassign" | "cancel" => {
                let (topic, index) = words[1].rsplit_once('-').expect("topic-index");
                let partition = PartitionIndex(index.parse().expect("a number"));
                let replicas = (words[0] == "reassign").then(|| words.get(2).map_or(Vec::new(), |list| nodes(list)));
                let partitions = vec![Reassignment { topic: Text::from(topic), partition, replicas }];
                let allow_replication_factor_change = has("any-factor");
                match self.decide(Command::AlterPartitionReassignments { partitions, allow_replication_factor_change })
                {
                    Reply::AlterPartitionReassignments(outcomes) => results(&outcomes),
                    other => panic!("{other:?}"),
                }
            }
            "balance" => match self.decide(Command::BalanceLeaders) {
                Reply::BalanceLeaders { moved, more } => format!("moved {moved}{}", if more { " of more" } else { "" }),
                other => panic!("{other:?}"),
            },
            "feature" => {
                let upgrade_type = UpgradeType::from_code(i8::try_from(number(3)).expect("small")).expect("known");
                let level = i16::try_from(number(2)).expect("small");
                let updates = vec![FeatureUpdate { name: Text::from(words[1]), level, upgrade_type }];
                match self.decide(Command::UpdateFeatures { updates, validate_only: has("validate") }) {
                    Reply::UpdateFeatures(result) => {
                        result.map_or_else(|refused| shown(&refused), |()| "ok".to_owned())
                    }
                    other => panic!("{other:?}"),
                }
            }
            "show" => self.layout(words[1]),
            other => panic!("no such step: {other}"),
        }
    }

    /// The reports that the live brokers send for their leaderless partitions, with the fields that `describe` sets.
    pub fn reports(&self, now: Instant, mut describe: impl FnMut(NodeId, LogReport) -> LogReport) -> Vec<Command> {
        let image = &self.cluster.committed;
        let leaderless: Vec<_> =
            all_partitions(image).filter(|(_, it)| it.leader.is_none() && image.compares_logs(it)).collect();
        let command = |broker: &Broker| {
            let hosted = leaderless.iter().filter(|(_, state)| state.replicas.contains(&broker.id));
            let reports = hosted.map(|(of, state)| {
                let unread = LogReport::unread(*of, state.leader_epoch, LogCondition::Unverified);
                let [start_offset, end_offset, committed_offset] = [Offset::ZERO; 3];
                describe(broker.id, LogReport { start_offset, end_offset, committed_offset, ..unread })
            });
            let reports: Vec<LogReport> = reports.collect();
            (!reports.is_empty()).then_some(Command::ReportLogs {
                broker: broker.id,
                epoch: broker.epoch,
                now,
                reports,
            })
        };
        image.brokers().filter(|broker| broker.is_alive()).filter_map(command).chain(scrub_reports(image)).collect()
    }

    /// All logs are equal, and the second round ends the wait for fenced brokers.
    fn report_logs(&mut self) {
        for now in [Instant(0), Instant(0).plus_ms(60_000)] {
            for command in self.reports(now, |_, report| report) {
                self.decide(command);
            }
        }
    }

    /// Runs a script, and returns each step's output on a line.
    pub fn play(&mut self, script: &str) -> String {
        let steps = script.split(';').map(|step| step.split_whitespace().collect::<Vec<_>>());
        let step = |words: Vec<&str>| {
            let line = self.step(&words);
            self.report_logs();
            line
        };
        let lines: Vec<String> = steps.map(step).filter(|line| !line.is_empty()).collect();
        lines.join("\n")
    }

    fn layout(&self, topic: &str) -> String {
        let topic = self.cluster.committed.topic_by_name(topic).expect("created");
        topic.partitions.iter().map(|partition| state(partition)).collect::<Vec<_>>().join("; ")
    }
}

fn results(outcomes: &[(Text, PartitionIndex, Result<(), Refused>)]) -> String {
    let line = |(name, index, result): &(Text, PartitionIndex, Result<(), Refused>)| match result {
        Ok(()) => format!("{name}-{index} ok"),
        Err(refused) => format!("{name}-{index} {}", shown(refused)),
    };
    outcomes.iter().map(line).collect::<Vec<_>>().join(", ")
}

fn nodes(list: &str) -> Vec<NodeId> {
    list.split(',').filter(|id| !id.is_empty()).map(|id| NodeId(id.parse().expect("a number"))).collect()
}

/// Formats `leader@epoch [replicas] isr [..]`, followed by any other non-empty fields.
fn state(it: &crate::Partition) -> String {
    let ids = |nodes: &[NodeId]| nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    let leader = it.leader.map_or("none".to_owned(), |leader| leader.to_string());
    let mut text = format!("{leader}@{} [{}] isr [{}]", it.leader_epoch, ids(&it.replicas), ids(&it.isr));
    let lists = [
        ("elr", &it.eligible_leader_replicas),
        ("last", &it.last_known_elr),
        ("adding", &it.adding_replicas),
        ("removing", &it.removing_replicas),
    ];
    for (name, nodes) in lists.iter().filter(|(_, nodes)| !nodes.is_empty()) {
        text.push_str(&format!(" {name} [{}]", ids(nodes)));
    }
    if it.recovering {
        text.push_str(" recovering");
    }
    text
}

fn all_partitions(image: &Image) -> impl Iterator<Item = (TopicPartition, &crate::Partition)> {
    image.topics().flat_map(|topic| {
        let numbered = (0..).map(PartitionIndex).zip(&topic.partitions);
        numbered.map(|(partition, state)| (TopicPartition { topic: topic.id, partition }, &**state))
    })
}

/// Every scrub that a reassignment awaits has passed.
pub fn scrub_reports(image: &Image) -> Vec<Command> {
    let report = |(of, state): (TopicPartition, &crate::Partition)| {
        let broker = image.awaited_scrub(state).filter(|node| state.leader.is_some() && state.isr.contains(node))?;
        let reports = vec![LogReport::unread(of, state.leader_epoch, LogCondition::Scrubbed)];
        Some(Command::ReportLogs { broker, epoch: image.broker(broker)?.epoch, now: Instant(0), reports })
    };
    all_partitions(image).filter_map(report).collect()
}

fn check(mut scenario: Scenario, script: &str, expected: Expect) {
    expected.assert_eq(&scenario.play(script));
}

#[test]
fn a_broker_starts_fenced_and_is_unfenced_by_a_heartbeat() {
    check(
        Scenario::new(),
        "register 1; beat 1 behind; beat 1 fence; create t 1; beat 1; create t 1; show t; beat 1",
        expect![[r#"
            behind fenced
            fenced
            INVALID_REPLICA_ASSIGNMENT: Every broker assigned to partition 0 is fenced or shutting down.
            1@0 [1] isr [1]"#]],
    );
}

#[test]
fn registrations_are_checked() {
    check(
        Scenario::of(2),
        "register 1 twice; register 3 wiped; register 4 wiped; beat 9",
        expect![[r#"
            DUPLICATE_BROKER_REGISTRATION: Another running process is registered as broker 1.
            INVALID_REGISTRATION: Broker 4 has the log directory TU1NTU1NTU1NTU1NTU1NTQ of broker 3: a data directory must not be copied to another node.
            BROKER_ID_NOT_REGISTERED: Broker 9 is not registered."#]],
    );
    let mut scenario = Scenario::of(1);
    let mut stale = scenario.beat(1);
    stale.epoch -= 1;
    let Reply::Heartbeat(Err(refused)) = scenario.decide(Command::Heartbeat(stale)) else { panic!() };
    assert_eq!(refused.code, ErrorCode::STALE_BROKER_EPOCH);
    let mut old = scenario.registration(2, LastStop::Clean);
    old.broker.features.retain(|(name, _, _)| name != "eligible.leader.replicas.version");
    let Reply::RegisterBroker(Err(refused)) = scenario.decide(Command::RegisterBroker(Box::new(old))) else { panic!() };
    assert_eq!(refused.code, ErrorCode::UNSUPPORTED_VERSION);
    // The same incarnation may register again, and keeps its epoch.
    let same = scenario.cluster.committed.broker(NodeId(1)).cloned().expect("registered");
    let again = Registration { broker: same.clone(), last_stop: LastStop::Clean, replaces_living: true };
    let again = Registration { broker: Broker { epoch: 99, fenced: true, ..again.broker }, ..again };
    let Reply::RegisterBroker(Ok(epoch)) = scenario.decide(Command::RegisterBroker(Box::new(again))) else { panic!() };
    assert_eq!(epoch, same.epoch);
    assert_eq!(scenario.cluster.committed.broker(NodeId(1)), Some(&same));
}

#[test]
fn leadership_moves_to_unfenced_brokers_and_back() {
    check(
        Scenario::of(3),
        "create t 1,2,3 2,3,1; set t min.insync.replicas 2; fence 1; show t; fence 2; show t; fence 3; show t;
         register 1; beat 1; show t; register 3; beat 3; show t; isr t-0 3,1; show t; isr t-1 3,1;
         register 2; beat 2; isr t-0 1,2,3; isr t-1 1,2,3; elect preferred all; show t",
        expect![[r#"
            2@1 [1,2,3] isr [2,3]; 2@0 [2,3,1] isr [2,3]
            3@2 [1,2,3] isr [3] elr [2]; 3@1 [2,3,1] isr [3] elr [2]
            none@3 [1,2,3] isr [] elr [2,3] last [3]; none@2 [2,3,1] isr [] elr [2,3] last [3]
            none@3 [1,2,3] isr [] elr [2,3] last [3]; none@2 [2,3,1] isr [] elr [2,3] last [3]
            3@4 [1,2,3] isr [3] elr [2]; 3@3 [2,3,1] isr [3] elr [2]
            ok
            3@4 [1,2,3] isr [3,1]; 3@3 [2,3,1] isr [3] elr [2]
            ok
            ok
            ok
            t-0 ok, t-1 ok
            1@5 [1,2,3] isr [1,2,3]; 2@4 [2,3,1] isr [1,2,3]"#]],
    );
}

#[test]
fn a_power_loss_removes_a_broker_from_shared_isrs_and_elrs() {
    check(
        Scenario::of(3),
        "create t 1,2,3; create alone 1; set t min.insync.replicas 2; register 1 power; show t; show alone; beat 1; show alone;
         fence 2; fence 3; show t; register 3 power; beat 3; show t; register 2 power; show t; beat 2; show t",
        expect![[r#"
            2@1 [1,2,3] isr [2,3]
            none@1 [1] isr [] elr [1] last [1]
            1@2 [1] isr [1]
            none@3 [1,2,3] isr [] elr [2,3] last [3]
            none@3 [1,2,3] isr [] elr [2] last [3]
            none@3 [1,2,3] isr [] last [3,2]
            1@4 [1,2,3] isr [1]"#]],
    );
}

#[test]
fn a_broker_with_an_empty_disk_is_not_electable() {
    check(
        Scenario::of(2),
        "create t 1,2; create alone 1; register 1 wiped; show t; show alone; beat 1; show alone; elect preferred alone-0;
         elect unclean alone-0; show alone",
        expect![[r#"
            2@1 [1,2] isr [2]
            none@1 [1] isr []
            none@1 [1] isr []
            alone-0 PREFERRED_LEADER_NOT_AVAILABLE: The preferred leader was not available.
            alone-0 ELIGIBLE_LEADERS_NOT_AVAILABLE: No eligible leaders were available.
            none@1 [1] isr []"#]],
    );
}

#[test]
fn a_single_node_leads_as_soon_as_it_registers() {
    check(
        Scenario::new(),
        "register 1 alone; create t 1 1; register 1 alone; show t; register 1 alone killed; show t; register 1 alone power; show t",
        expect![[r#"
            1@0 [1] isr [1]; 1@0 [1] isr [1]
            1@1 [1] isr [1]; 1@1 [1] isr [1]
            1@2 [1] isr [1]; 1@2 [1] isr [1]"#]],
    );
}

#[test]
fn controlled_shutdown_moves_leaderships_first() {
    check(
        Scenario::of(3),
        "create t 1,2,3 2,1,3; create alone 1; beat 1 shutdown; show t; show alone; create u 1,2; show u; beat 1 shutdown;
         beat 1 shutdown known; isr u-0 2; beat 1 shutdown known; show t; show alone; beat 1; register 1; beat 1; show alone; isr t-0 1,2,3; show t",
        expect![[r#"
            2@1 [1,2,3] isr [2,3]; 2@0 [2,1,3] isr [2,3]
            1@0 [1] isr [1]
            2@0 [1,2] isr [2] elr [1]
            ok
            fenced stop
            2@1 [1,2,3] isr [2,3]; 2@0 [2,1,3] isr [2,3]
            none@1 [1] isr [] elr [1] last [1]
            fenced
            1@2 [1] isr [1]
            ok
            2@1 [1,2,3] isr [1,2,3]; 2@0 [2,1,3] isr [2,3]"#]],
    );
    // A broker without leaderships may shut down immediately, unless it leaves a sole leader that has yet to confirm itself.
    check(
        Scenario::of(3),
        "create t 1,2,3; set t min.insync.replicas 1; beat 2 shutdown; show t; beat 3 shutdown; show t",
        expect![[r#"
            fenced stop
            1@0 [1,2,3] isr [1,3]
            1@0 [1,2,3] isr [1] elr [3]"#]],
    );
    // A leader in controlled shutdown that is alone in its ISR may still add a follower, which then takes over.
    check(
        Scenario::of(2),
        "create t 1,2; isr t-0 1; beat 1 shutdown; show t; isr t-0 1,2; show t; beat 1 shutdown known; show t",
        expect![[r#"
            ok
            1@0 [1,2] isr [1]
            NEW_LEADER_ELECTED
            2@1 [1,2] isr [2]
            fenced stop
            2@1 [1,2] isr [2]"#]],
    );
}

#[test]
fn a_failed_directory_takes_its_replicas_down() {
    check(
        Scenario::of(2),
        "create t 1,2 2,1; beat 1 broken; show t; fence 2; show t",
        expect![[r#"
        2@1 [1,2] isr [2]; 2@0 [2,1] isr [2]
        none@2 [1,2] isr [] elr [2] last [2]; none@1 [2,1] isr [] elr [2] last [2]"#]],
    );
}

#[test]
fn a_leader_cannot_remove_its_last_follower_while_that_waits_for_it() {
    let mut scenario = Scenario::of(3);
    scenario.play("create t 1,2,3");
    let mut shrink = |isr: &[i32], waiting: &[(i32, i32)]| {
        scenario
            .cluster
            .controller
            .set_waiting_followers(waiting.iter().map(|(a, b)| (NodeId(*a), NodeId(*b))).collect());
        let (leader, change) = scenario.proposal("t-0", isr);
        scenario.alter_isr(leader, change)
    };
    assert_eq!(shrink(&[1], &[(2, 1), (3, 1)]), "OPERATION_NOT_ATTEMPTED");
    assert_eq!(shrink(&[1, 2], &[(2, 1), (3, 1)]), "ok");
    assert_eq!(shrink(&[1], &[(2, 1)]), "OPERATION_NOT_ATTEMPTED");
    assert_eq!(shrink(&[1], &[(3, 1), (2, 3), (1, 2)]), "ok");
}

#[test]
fn alter_partition_is_validated() {
    let mut scenario = Scenario::of(4);
    scenario.play("create t 1,2,3; fence 3");
    let (leader, proposal) = scenario.proposal("t-0", &[1, 2]);
    let mut outcomes = Vec::new();
    let mut propose =
        |scenario: &mut Scenario, leader: NodeId, change: IsrChange| outcomes.push(scenario.alter_isr(leader, change));
    let with = |isr: &[i32], scenario: &Scenario| scenario.proposal("t-0", isr).1;
    propose(&mut scenario, leader, IsrChange { leader_epoch: LeaderEpoch(9), ..proposal.clone() });
    propose(&mut scenario, leader, IsrChange { leader_epoch: LeaderEpoch(-1), ..proposal.clone() });
    propose(&mut scenario, leader, IsrChange { partition_epoch: 99, ..proposal.clone() });
    propose(&mut scenario, leader, IsrChange { partition_epoch: 0, ..proposal.clone() });
    propose(&mut scenario, NodeId(2), proposal.clone());
    let change = with(&[1, 4], &scenario);
    propose(&mut scenario, leader, change);
    let change = with(&[], &scenario);
    propose(&mut scenario, leader, change);
    let change = with(&[1, 2, 3], &scenario);
    propose(&mut scenario, leader, change);
    let isr = vec![(NodeId(1), None), (NodeId(2), Some(1))];
    propose(&mut scenario, leader, IsrChange { isr, ..proposal.clone() });
    propose(&mut scenario, leader, IsrChange { recovering: true, ..proposal.clone() });
    let unknown = TopicPartition { topic: Uuid([3; 16]), ..proposal.partition };
    propose(&mut scenario, leader, IsrChange { partition: unknown, ..proposal.clone() });
    let unknown = TopicPartition { partition: PartitionIndex(5), ..proposal.partition };
    propose(&mut scenario, leader, IsrChange { partition: unknown, ..proposal.clone() });
    propose(&mut scenario, leader, proposal.clone());
    let epoch = scenario.epoch(1) - 1;
    let stale = Command::AlterPartition { broker: leader, epoch, partitions: vec![proposal] };
    let Reply::AlterPartition(Err(refused)) = scenario.decide(stale) else { panic!() };
    assert_eq!(refused.code, ErrorCode::STALE_BROKER_EPOCH);
    expect![[r#"
        NOT_CONTROLLER
        FENCED_LEADER_EPOCH
        NOT_CONTROLLER
        INVALID_UPDATE_VERSION
        INVALID_REQUEST
        INVALID_REQUEST
        INVALID_REQUEST
        INELIGIBLE_REPLICA
        INELIGIBLE_REPLICA
        INVALID_REQUEST
        UNKNOWN_TOPIC_ID
        UNKNOWN_TOPIC_OR_PARTITION
        ok"#]]
    .assert_eq(&outcomes.join("\n"));
}

/// As it does when its disk is full.
#[test]
fn a_leader_may_hand_over_to_an_in_sync_replica() {
    let mut scenario = Scenario::of(3);
    scenario.play("create t 1,2,3; create u 1,2; fence 2");
    let (leader, proposal) = scenario.proposal("t-0", &[3]);
    assert_eq!(scenario.alter_isr(leader, proposal), "NEW_LEADER_ELECTED");
    let (leader, proposal) = scenario.proposal("t-0", &[1, 3]);
    assert_eq!((leader, scenario.alter_isr(leader, proposal)), (NodeId(3), "ok".to_owned()));
    // A fenced broker cannot take over.
    let (leader, proposal) = scenario.proposal("u-0", &[2]);
    assert_eq!((leader, scenario.alter_isr(leader, proposal)), (NodeId(1), "INELIGIBLE_REPLICA".to_owned()));
}

#[test]
fn leaders_are_elected_on_request() {
    check(
        Scenario::of(3),
        "create t 1,2; elect preferred t-0 t-7 u-0; isr t-0 1; fence 1; show t; elect preferred t-0; elect unclean t-0; show t;
         isr t-0 2 recovered; show t; elect unclean t-0; elect unclean all; register 1; beat 1; elect preferred t-0",
        expect![[r#"
            t-0 ELECTION_NOT_NEEDED: Leader election not needed for topic partition., t-7 UNKNOWN_TOPIC_OR_PARTITION: No such partition as t-7, u-0 UNKNOWN_TOPIC_OR_PARTITION: No such topic as u
            ok
            none@1 [1,2] isr [] elr [1] last [1]
            t-0 PREFERRED_LEADER_NOT_AVAILABLE: The preferred leader was not available.
            t-0 ok
            2@2 [1,2] isr [2] recovering
            ok
            2@2 [1,2] isr [2]
            t-0 ELECTION_NOT_NEEDED: Leader election not needed for topic partition.
            t-0 PREFERRED_LEADER_NOT_AVAILABLE: The preferred leader was not available."#]],
    );
    // With `unclean.leader.election.enable`, the election is automatic.
    check(
        Scenario::of(2),
        "create t 1,2; isr t-0 1; fence 1; show t; set t unclean.leader.election.enable true; show t",
        expect![[r#"
            ok
            none@1 [1,2] isr [] elr [1] last [1]
            2@2 [1,2] isr [2] recovering"#]],
    );
}

#[test]
fn leadership_returns_to_preferred_replicas() {
    check(
        Scenario::of(2),
        "create t 1,2 2,1 1,2; fence 1; register 1; beat 1; isr t-0 1,2; show t; balance; show t; balance",
        expect![[r#"
            ok
            2@1 [1,2] isr [1,2]; 2@0 [2,1] isr [2] elr [1]; 2@1 [1,2] isr [2] elr [1]
            moved 1
            1@2 [1,2] isr [1,2]; 2@0 [2,1] isr [2] elr [1]; 2@1 [1,2] isr [2] elr [1]
            moved 0"#]],
    );
}

#[test]
fn a_partition_that_is_added_during_a_reassignment_gets_the_target_replication_factor() {
    for (target, factor) in [("3,4", 2), ("2,3,4 any-factor", 3), ("3 any-factor", 1)] {
        let mut scenario = Scenario::of(4);
        scenario.play(&format!("create t 1,2; reassign t-0 {target}"));
        let topics = vec![NewPartitions { topic: Text::from("t"), count: 2, assignments: None }];
        scenario.decide(Command::CreatePartitions { topics, validate_only: false });
        assert_eq!(scenario.find("t-1").2.replicas.len(), factor, "{target}");
    }
}

#[test]
fn replicas_move_once_the_new_ones_are_in_sync() {
    check(
        Scenario::of(5),
        "create t 1,2; reassign t-0 3,4; show t; isr t-0 1,2,3; show t; isr t-0 1,2,3,4; show t",
        expect![[r#"
            t-0 ok
            1@0 [3,4,1,2] isr [1,2] adding [3,4] removing [1,2]
            ok
            1@0 [3,4,1,2] isr [1,2,3] adding [3,4] removing [1,2]
            ok
            3@1 [3,4] isr [3,4]"#]],
    );
    check(
        Scenario::of(5),
        "create t 1,2; cancel t-0; reassign t-0 3,4; isr t-0 1,2,3; cancel t-0; show t; reassign t-0 2,1; show t;
         reassign t-0 1,2,3; reassign t-0 1,2,3 any-factor; show t; isr t-0 2,1,3; show t; reassign t-0 3 any-factor; show t",
        expect![[r#"
            t-0 NO_REASSIGNMENT_IN_PROGRESS: No partition reassignment is in progress.
            t-0 ok
            ok
            t-0 ok
            1@2 [1,2] isr [1,2]
            t-0 ok
            1@2 [2,1] isr [1,2]
            t-0 INVALID_REPLICATION_FACTOR: The replication factor is changed from 2 to 3, which the request does not allow.
            t-0 ok
            1@2 [1,2,3] isr [1,2] adding [3]
            ok
            1@2 [1,2,3] isr [2,1,3]
            t-0 ok
            3@3 [3] isr [3]"#]],
    );
    check(
        Scenario::of(5),
        "create t 1,2; reassign t-0; reassign t-0 1,1; reassign t-0 1,9; reassign u-0 1; reassign t-0 3,4; reassign t-0 3,5; show t;
         isr t-0 1,2,3,5; show t",
        expect![[r#"
            t-0 INVALID_REPLICA_ASSIGNMENT: The assignment gives a partition no replicas.
            t-0 INVALID_REPLICA_ASSIGNMENT: The assignment lists broker 1 twice for one partition.
            t-0 INVALID_REPLICA_ASSIGNMENT: The assignment names broker 9, which is not registered.
            u-0 UNKNOWN_TOPIC_OR_PARTITION: No such topic as u
            t-0 ok
            t-0 ok
            1@0 [3,5,4,1,2] isr [1,2] adding [3,5] removing [4,1,2]
            ok
            3@1 [3,5] isr [3,5]"#]],
    );
}

#[test]
fn lowering_min_isr_clears_the_elr() {
    check(
        Scenario::of(3),
        "create t 1,2,3; set t min.insync.replicas 2; fence 2; fence 3; show t; set t min.insync.replicas 1; show t",
        expect![[r#"
            1@0 [1,2,3] isr [1] elr [3]
            1@0 [1,2,3] isr [1]"#]],
    );
}

/// Lowering the replication factor must not remove one of the few up-to-date copies.
#[test]
fn lowering_the_replication_factor_waits_for_all_target_replicas() {
    check(
        Scenario::of(5),
        "create t 1,2,3; fence 3; reassign t-0 1,3 any-factor; show t; fence 1; show t; register 3; beat 3; isr t-0 2,3; show t;
         register 1; beat 1; isr t-0 2,3,1; show t",
        expect![[r#"
            t-0 ok
            1@0 [1,3,2] isr [1,2] removing [2]
            2@1 [1,3,2] isr [2] elr [1] removing [2]
            ok
            2@1 [1,3,2] isr [2,3] removing [2]
            ok
            1@2 [1,3] isr [3,1]"#]],
    );
    // All target replicas are in sync.
    check(
        Scenario::of(3),
        "create t 1,2,3; fence 3; reassign t-0 2,1 any-factor; show t",
        expect![[r#"
        t-0 ok
        1@1 [2,1] isr [1,2]"#]],
    );
    // A smaller replica set with one broker down, and the cancellation of that reassignment.
    check(
        Scenario::of(5),
        "create t 1,2,3; fence 3; reassign t-0 4,3 any-factor; isr t-0 1,2,4; show t; cancel t-0; show t; reassign t-0 4,3 any-factor;
         register 3; beat 3; isr t-0 1,2,4; isr t-0 1,2,3,4; show t",
        expect![[r#"
            t-0 ok
            ok
            1@0 [4,3,1,2] isr [1,2,4] adding [4] removing [1,2]
            t-0 ok
            1@1 [3,1,2] isr [1,2]
            t-0 ok
            ok
            ok
            4@2 [4,3] isr [3,4]"#]],
    );
    // The replication factor is unchanged, so the replica that is down does not block completion.
    check(
        Scenario::of(5),
        "create t 1,2,3; fence 3; reassign t-0 1,4,3; isr t-0 1,2,4; show t",
        expect![[r#"
        t-0 ok
        ok
        1@1 [1,4,3] isr [1,4]"#]],
    );
}

#[test]
fn a_reassignment_leaves_committed_records_on_min_insync_replicas() {
    let moving = "create t 5,4; set t min.insync.replicas 2; fence 4; reassign t-0 4,2; isr t-0 5,2";
    let rejoin = "register 4; beat 4; isr t-0 5,2,4";
    for (steps, expected) in [
        ("beat 5".to_owned(), "5@0 [4,2,5] isr [5,2] adding [2] removing [5]"),
        ("fence 5".to_owned(), "2@1 [4,2,5] isr [2] elr [5] adding [2] removing [5]"),
        (rejoin.to_owned(), "4@1 [4,2] isr [2,4]"),
        ("cancel t-0".to_owned(), "5@0 [4,5,2] isr [5,2] removing [2]"),
        (format!("cancel t-0; {rejoin}"), "5@1 [4,5] isr [5,4]"),
        // The way out if 4 never returns.
        ("reassign t-0 5,2".to_owned(), "5@1 [5,2] isr [5,2]"),
    ] {
        let mut scenario = Scenario::of(5);
        scenario.play(&format!("{moving}; {steps}"));
        assert_eq!(scenario.play("show t"), expected, "{steps}");
    }
}

#[test]
fn dead_replicas_are_replaced_one_by_one_below_min_insync_replicas() {
    let mut scenario = Scenario::of(5);
    scenario.play("create t 1,2,3; set t min.insync.replicas 3; fence 2; fence 3; reassign t-0 1,4,3; isr t-0 1,4");
    assert_eq!(scenario.play("show t"), "1@1 [1,4,3] isr [1,4] elr [3]");
}

#[test]
fn unrelated_changes_leave_the_last_follower_of_an_unconfirmed_leader_eligible() {
    let mut scenario = Scenario::of(2);
    scenario.play("create t 1,2; fence 2; reassign t-0 2,1");
    scenario.decide(Command::RetryElections);
    assert_eq!(scenario.play("show t"), "1@0 [2,1] isr [1] elr [2]");
    assert_eq!(scenario.play("isr t-0 1; show t"), "ok\n1@0 [2,1] isr [1]");
}

/// The stored broker-level and cluster-wide values of `min.insync.replicas`.
fn minimums(image: &Image) -> String {
    let of_brokers = image.configured().filter(|(resource, _)| resource.kind == ResourceKind::Broker);
    let shown = of_brokers
        .filter_map(|(resource, set)| Some(format!("{:?}={}", resource.name, set.get("min.insync.replicas")?)));
    shown.collect::<Vec<_>>().join(" ")
}

#[test]
fn min_isr_is_cluster_wide_with_elr() {
    let mut cluster = Cluster::new(&[broker(1, None), broker(2, None)], &[("min.insync.replicas", "2")]);
    let (all, second) = (Resource::new(ResourceKind::Broker, ""), Resource::new(ResourceKind::Broker, "2"));
    assert_eq!(minimums(&cluster.committed), r#"""=2"#);
    let name = Text::from("min.insync.replicas");
    let other = || vec![(Text::from("message.max.bytes"), Some(Text::from("1000")))];
    let outcomes = [
        cluster.alter(second.clone(), set(&name, "1")),
        cluster.alter(second.clone(), ConfigChange::Incremental(vec![(name.clone(), Operation::Delete)])),
        cluster.alter(second.clone(), ConfigChange::Replace(other())),
        cluster.alter(all.clone(), ConfigChange::Incremental(vec![(name.clone(), Operation::Delete)])),
        cluster.alter(all.clone(), ConfigChange::Replace(other())),
        cluster.alter(all, set(&name, "3")),
    ];
    expect![[r#"
        INVALID_CONFIG: With ELR enabled, min.insync.replicas cannot be changed per broker.
        INVALID_CONFIG: With ELR enabled, min.insync.replicas cannot be changed per broker.
        ok
        INVALID_CONFIG: With ELR enabled, min.insync.replicas needs a cluster-wide value.
        INVALID_CONFIG: With ELR enabled, min.insync.replicas needs a cluster-wide value.
        ok"#]]
    .assert_eq(&outcomes.join("\n"));
}

#[test]
fn per_broker_min_isr_overrides_become_one_cluster_wide_value() {
    let name = Text::from("min.insync.replicas");
    let feature = |level, upgrade_type| FeatureUpdate {
        name: Text::from("eligible.leader.replicas.version"),
        level,
        upgrade_type,
    };
    let mut cluster = Cluster::new(&[broker(1, None), broker(2, None)], &[]);
    let update = |cluster: &mut Cluster, update| {
        cluster.decide(Command::UpdateFeatures { updates: vec![update], validate_only: false });
    };
    // Without ELR, each broker may have its own value.
    update(&mut cluster, feature(0, UpgradeType::SafeDowngrade));
    assert_eq!(cluster.alter(Resource::new(ResourceKind::Broker, "2"), set(&name, "3")), "ok");
    assert_eq!(minimums(&cluster.committed), r#"""=1 "2"=3"#);
    update(&mut cluster, feature(1, UpgradeType::Upgrade));
    assert_eq!(minimums(&cluster.committed), r#"""=3"#);
    // Metadata from a release that stored no cluster-wide value.
    let remove = crate::snapshot::config_record(ResourceKind::Broker, &Text::default(), &name, None);
    let own = crate::snapshot::config_record(ResourceKind::Broker, &Text::from("1"), &name, Some(&Text::from("2")));
    let old = [remove, own];
    cluster.committed.apply_all(&old).expect("consistent");
    cluster.controller = Controller::new(cluster.committed.clone(), Settings::default());
    cluster.decide(start(Broker { incarnation: Uuid([3; 16]), ..broker(2, None) }, LastStop::Clean));
    assert_eq!(minimums(&cluster.committed), r#"""=2"#);
}

#[test]
fn feature_updates_are_limited_to_supported_levels() {
    check(
        Scenario::of(2),
        "create t 1,2; create u 1,2; fence 2; fence 1; show t; feature eligible.leader.replicas.version 0 1; feature eligible.leader.replicas.version 0 2;
         show t; register 1; beat 1; show t; fence 1; show t; feature eligible.leader.replicas.version 1 1; show t; feature eligible.leader.replicas.version 2 1;
         feature kraft.version 0 3; feature metadata.version 29 2; feature nope 1 1; feature kraft.version 1 1; feature metadata.version 30 2",
        expect![[r#"
            none@1 [1,2] isr [] elr [2,1] last [1]
            INVALID_UPDATE_VERSION: No feature was updated. Invalid update version 0 for feature eligible.leader.replicas.version. Lowering the level requires a safe or unsafe downgrade, not an upgrade.
            ok
            none@1 [1,2] isr [2,1] last [1]
            1@2 [1,2] isr [1]
            none@3 [1,2] isr [1]
            ok
            none@3 [1,2] isr [] elr [1]
            INVALID_UPDATE_VERSION: No feature was updated. Invalid update version 2 for feature eligible.leader.replicas.version. Local controller only supports versions 0-1
            INVALID_UPDATE_VERSION: No feature was updated. Unsupported kraft.version downgrade from 1 to 0. It could lose metadata.
            INVALID_UPDATE_VERSION: No feature was updated. Unsupported metadata.version downgrade from 30 to 29. It could lose metadata.
            INVALID_UPDATE_VERSION: No feature was updated. Invalid update version 1 for feature nope. Local controller does not support this feature.
            ok
            ok"#]],
    );
}

#[test]
fn fenced_brokers_leave_the_isr_when_a_leader_is_elected() {
    check(
        Scenario::of(3),
        "create t 1,2,3; set t min.insync.replicas 2; fence 1; fence 2; fence 3;
         feature eligible.leader.replicas.version 0 2; show t; register 2; beat 2; show t",
        expect![[r#"
            ok
            none@3 [1,2,3] isr [2,3] last [3]
            2@4 [1,2,3] isr [2]"#]],
    );
}

#[test]
fn a_broker_is_unregistered() {
    check(
        Scenario::of(2),
        "create t 1,2; unregister 1; show t; unregister 1; beat 1; create u 1",
        expect![[r#"
            2@1 [1,2] isr [2] elr [1]
            BROKER_ID_NOT_REGISTERED: Broker ID 1 is not currently registered
            BROKER_ID_NOT_REGISTERED: Broker 1 is not registered.
            INVALID_REPLICA_ASSIGNMENT: The assignment names broker 1, which is not registered."#]],
    );
}

#[test]
fn replicas_are_assigned_to_directories() {
    let mut scenario = Scenario::of(2);
    scenario.play("create t 1,2");
    let (_, partition, _) = scenario.find("t-0");
    let (own, lost) = (Uuid([1; 16]), Uuid([50; 16]));
    let unknown = TopicPartition { topic: Uuid([3; 16]), ..partition };
    let mut assign = |broker: i32, epoch: i64, assignments: Vec<(TopicPartition, Uuid)>| match scenario
        .decide(Command::AssignReplicasToDirs { broker: NodeId(broker), epoch, assignments })
    {
        Reply::AssignReplicasToDirs(result) => result
            .map(|codes| codes.iter().map(|(_, _, code)| *code).collect::<Vec<_>>())
            .map_err(|refused| refused.code),
        other => panic!("{other:?}"),
    };
    assert_eq!(assign(1, 77, vec![]), Err(ErrorCode::STALE_BROKER_EPOCH));
    let epoch = 0;
    assert_eq!(
        assign(1, epoch, vec![(partition, own), (unknown, own)]),
        Ok(vec![ErrorCode::NONE, ErrorCode::UNKNOWN_TOPIC_ID])
    );
    assert_eq!(assign(1, epoch, vec![(partition, lost)]), Ok(vec![ErrorCode::NONE]));
    assert_eq!(scenario.play("show t"), "2@1 [1,2] isr [2]");
}

#[test]
fn internal_topics_wait_for_the_brokers_of_the_quorum() {
    let mut scenario = Scenario::of(1);
    let name = Text::from(CONSUMER_OFFSETS);
    let make = |scenario: &mut Scenario, voters: usize| {
        let topic = scenario.cluster.controller.auto_topic(&name, voters);
        scenario.cluster.create(vec![topic])
    };
    let refused = "__consumer_offsets: INVALID_REPLICATION_FACTOR: Unable to replicate the partition 3 time(s): The";
    assert_eq!(make(&mut scenario, 3), format!("{refused} replication factor exceeds the 1 registered broker(s)."));
    // Broker 3 is fenced.
    scenario.play("register 2; beat 2; register 3");
    assert_eq!(make(&mut scenario, 1), "__consumer_offsets: 50 partitions, 3 replicas");
}

#[test]
fn new_topics_do_not_all_land_on_a_broker_that_has_just_restarted() {
    let mut scenario = Scenario::of(3);
    scenario.cluster.create(vec![topic("t", 90, 3)]);
    scenario.play("fence 1; beat 1");
    assert_eq!(scenario.cluster.committed.leaderships(NodeId(1)), 0);
    for name in ["a", "b", "c", "d", "e", "f"] {
        scenario.cluster.create(vec![topic(name, 1, 1)]);
    }
    assert_eq!([1, 2, 3].map(|id| scenario.cluster.committed.preferred_leaderships(NodeId(id))), [32; 3]);
}

#[test]
fn leaderships_are_balanced_also_after_a_broker_fails() {
    let mut scenario = Scenario::of(3);
    for name in ["a", "b", "c", "d", "e", "f"] {
        scenario.cluster.create(vec![topic(name, 1, 3)]);
    }
    scenario.cluster.create(vec![topic("t", 12, 3)]);
    let leads = |scenario: &Scenario| [1, 2, 3].map(|id| scenario.cluster.committed.leaderships(NodeId(id)));
    assert_eq!(leads(&scenario), [6, 6, 6]);
    scenario.play("fence 1");
    let [dead, two, three] = leads(&scenario);
    assert_eq!((dead, two + three), (0, 18));
    assert!(two.abs_diff(three) <= 6, "{two} and {three}");
    // A topic may be created while a broker is down: its replica catches up later.
    assert_eq!(scenario.cluster.create(vec![topic("u", 1, 3)]), "u: 1 partitions, 3 replicas");
    assert_eq!(scenario.cluster.create(vec![topic("v", 1, 4)]).split(':').nth(1), Some(" INVALID_REPLICATION_FACTOR"));
}

#[test]
fn uneven_racks_are_all_used() {
    let mut scenario = Scenario::new();
    scenario.play("racks a a a b; register 1; register 2; register 3; register 4; beat 1; beat 2; beat 3; beat 4");
    scenario.cluster.create(vec![topic("t", 8, 2)]);
    let topic = scenario.cluster.committed.topic_by_name("t").expect("created");
    assert!(topic.partitions.iter().all(|partition| partition.replicas.contains(&NodeId(4))));
}

#[test]
fn broker_sessions_expire_and_restart_with_a_new_controller() {
    let mut scenario = Scenario::of(3);
    let at = |ms: u64| Instant(0).plus_ms(ms);
    let mut liveness = Liveness::new(&scenario.cluster.committed, Offset(scenario.offset), 9000, at(0));
    assert_eq!(liveness.next_wake(&scenario.cluster.committed), Some(at(9000)));
    let mut beat = scenario.beat(1);
    liveness.record_heartbeat(&scenario.cluster.committed, &mut beat, at(5000));
    let mut stale = Heartbeat { epoch: 99, ..scenario.beat(2) };
    liveness.record_heartbeat(&scenario.cluster.committed, &mut stale, at(5000));
    let expired: Vec<i32> =
        liveness.expired(&scenario.cluster.committed, at(9000)).iter().map(|(id, _)| id.0).collect();
    assert_eq!(expired, [2, 3]);
    assert!(liveness.is_alive(NodeId(1), at(13_999)) && !liveness.is_alive(NodeId(1), at(14_000)));
    let (broker, epoch) = (NodeId(2), scenario.epoch(2));
    let records =
        scenario.cluster.controller.clone().decide(&Command::FenceBroker { broker, epoch }, &mut Rng::new(1)).records;
    scenario.play("fence 2");
    liveness.decided(&records, Offset(scenario.offset), at(9000));
    assert!(!liveness.is_alive(NodeId(2), at(9000)));
    assert_eq!(liveness.expired(&scenario.cluster.committed, at(9000)), [(NodeId(3), scenario.epoch(3))]);
}

#[test]
fn controlled_shutdown_waits_for_other_brokers_to_catch_up() {
    let mut scenario = Scenario::of(3);
    scenario.play("create t 1,2,3; fence 3");
    let at = Instant(0);
    let mut liveness = Liveness::new(&scenario.cluster.committed, Offset(scenario.offset), 9000, at);
    let beat = |scenario: &Scenario, liveness: &mut Liveness, id: i32, offset: i64| {
        let mut beat = Heartbeat { metadata_offset: Offset(offset), want_shutdown: id == 1, ..scenario.beat(id) };
        liveness.record_heartbeat(&scenario.cluster.committed, &mut beat, at);
        beat
    };
    let start = scenario.offset;
    let first = beat(&scenario, &mut liveness, 1, start - 1);
    let records =
        scenario.cluster.controller.clone().decide(&Command::Heartbeat(first.clone()), &mut Rng::new(1)).records;
    scenario.decide(Command::Heartbeat(first));
    liveness.decided(&records, Offset(scenario.offset), at);
    scenario.play("isr t-0 2");
    beat(&scenario, &mut liveness, 2, start - 1);
    assert!(!beat(&scenario, &mut liveness, 1, scenario.offset - 1).others_know);
    beat(&scenario, &mut liveness, 2, scenario.offset - 1);
    let last = beat(&scenario, &mut liveness, 1, scenario.offset - 1);
    assert!(last.others_know);
    let Reply::Heartbeat(Ok(reply)) = scenario.decide(Command::Heartbeat(last)) else { panic!() };
    assert!(reply.should_shut_down && reply.is_fenced);
}
