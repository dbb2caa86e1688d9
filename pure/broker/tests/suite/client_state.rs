//! The limits of the state that clients create: a flood is refused, and its neighbors and the existing state keep working.

use crate::brokers::Brokers;
use crate::requests::{create, produce};
use broker::ConnId;
use log::MemoryDisk;
use record::{Builder, Template};
use types::memory::{Lease, Pool};
use types::{ErrorCode, ProducerEpoch, ProducerId, Sequence, Text, Timestamp};
use wire::*;

const UNAVAILABLE: ErrorCode = ErrorCode::COORDINATOR_NOT_AVAILABLE;

struct Subject {
    world: Brokers,
    connection: ConnId,
    /// What other pools have borrowed. It keeps the floods short.
    others: Option<Lease>,
}

impl Subject {
    fn start(disk: MemoryDisk, memory_bytes: &str) -> Subject {
        let settings = [
            ("vltava.memory.bytes", memory_bytes),
            ("offsets.topic.num.partitions", "3"),
            ("transaction.state.log.num.partitions", "3"),
            ("producer.id.expiration.ms", "60000"),
            ("producer.id.expiration.check.interval.ms", "1000"),
        ];
        let mut world = Brokers::single(disk, 1, &settings);
        world.sleep_ms(2000);
        Subject { connection: world.connect(1), world, others: None }
    }

    fn new() -> Subject {
        let mut subject = Subject::start(MemoryDisk::new(1), "4000000");
        ["flood", "orders"].into_iter().for_each(|topic| create(&mut subject.world, topic, 1));
        for key_type in [0, 1] {
            let find = FindCoordinatorRequest { coordinator_keys: vec!["a".into()], key_type, ..Default::default() };
            subject.world.exchange(subject.connection, 4, &find);
        }
        subject.world.sleep_ms(1000);
        subject.others = Some(subject.world.shrink_pools(320_000));
        subject
    }

    /// With a limit that the stored state exceeds.
    fn restart_smaller(self) -> Subject {
        let mut subject = Subject::start(self.world.shut_down(), "4000000");
        subject.others = Some(subject.world.fill_pool(Pool::Http));
        let others = subject.others.as_mut().expect("it was just set");
        others.resize(self.others.map_or(0, |before| before.bytes()) + 90_000);
        subject
    }

    fn send(&mut self, topic: &str, producer: i64, sequence: i32) -> Result<i64, ErrorCode> {
        let (producer_id, producer_epoch, base_sequence) = (ProducerId(producer), ProducerEpoch(0), Sequence(sequence));
        let mut builder = Builder::new(Template { producer_id, producer_epoch, base_sequence, ..Template::default() });
        builder.append(Timestamp(self.world.now.wall.0), None, Some(b"v"), &[]);
        let produced = self.world.exchange(self.connection, 9, &produce(topic, 0, -1, builder.finish()));
        let partition = &produced.responses[0].partition_responses[0];
        if partition.error_code.is_ok() { Ok(partition.base_offset) } else { Err(partition.error_code) }
    }

    fn commit(&mut self, group: &str) -> ErrorCode {
        self.commit_with(group, "")
    }

    fn commit_with(&mut self, group: &str, metadata: &str) -> ErrorCode {
        let committed_metadata = Some(Text::from(metadata));
        let partitions =
            vec![offset_commit_request::OffsetCommitRequestPartition { committed_metadata, ..Default::default() }];
        let topic =
            offset_commit_request::OffsetCommitRequestTopic { name: "orders".into(), partitions, ..Default::default() };
        let (group_id, topics) = (Text::from(group), vec![topic]);
        let commit = OffsetCommitRequest { group_id, generation_id_or_member_epoch: -1, topics, ..Default::default() };
        self.world.exchange(self.connection, 8, &commit).topics[0].partitions[0].error_code
    }

    fn heartbeat(&mut self, group: &str, member: usize, member_epoch: i32) -> ErrorCode {
        let request = ConsumerGroupHeartbeatRequest {
            group_id: Text::from(group),
            member_id: format!("member-{member}").into(),
            member_epoch,
            rebalance_timeout_ms: 10_000,
            subscribed_topic_names: Some(vec!["orders".into()]),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
        self.world.exchange(self.connection, 1, &request).error_code
    }

    fn join_classic(&mut self, group: &str) -> ErrorCode {
        let protocol = join_group_request::JoinGroupRequestProtocol { name: "range".into(), ..Default::default() };
        let request = JoinGroupRequest {
            group_id: Text::from(group),
            session_timeout_ms: 10_000,
            rebalance_timeout_ms: 10_000,
            protocol_type: "consumer".into(),
            protocols: vec![protocol],
            ..Default::default()
        };
        self.world.exchange(self.connection, 5, &request).error_code
    }

    fn init(&mut self, id: &str) -> ErrorCode {
        let transactional_id = Some(Text::from(id));
        let request = InitProducerIdRequest { transactional_id, transaction_timeout_ms: 1000, ..Default::default() };
        self.world.exchange(self.connection, 2, &request).error_code
    }

    fn warnings(&mut self) -> String {
        let issues = self.world.health_issues(1).into_iter().filter(|issue| issue.kind == "client_state");
        issues.map(|issue| issue.text).collect()
    }

    /// Adds state until it is refused, which must come after a warning. Returns how often it succeeded.
    fn flood(&mut self, refusal: ErrorCode, add: impl Fn(&mut Subject, usize) -> ErrorCode) -> usize {
        let mut warned_at = None;
        for count in 0..5000 {
            let code = add(self, count);
            if !code.is_ok() {
                assert_eq!(code, refusal);
                assert!(warned_at.is_some_and(|at| at < count * 19 / 20), "{warned_at:?} of {count}");
                return count;
            }
            warned_at = warned_at.or_else(|| (!self.warnings().is_empty()).then_some(count));
        }
        panic!("nothing was refused");
    }
}

#[test]
fn a_flood_of_producer_ids_is_refused_until_they_expire() {
    const RETRY: ErrorCode = ErrorCode::NOT_ENOUGH_REPLICAS;
    let mut subject = Subject::new();
    let send = |subject: &mut Subject, id: usize| subject.send("flood", id.try_into().unwrap(), 0);
    let count = subject.flood(RETRY, |subject, id| send(subject, id).err().unwrap_or(ErrorCode::NONE));
    assert!(subject.warnings().contains("topic flood has the most."));
    assert_eq!(subject.world.observe(1)[0].producer_ids, [(Text::from("flood"), count)]);

    let (mut subject, end) = (subject.restart_smaller(), i64::try_from(count).unwrap());
    assert_eq!(
        [subject.send("flood", 7, 0), subject.send("flood", 7, 1)],
        [Ok(7), Ok(end)],
        "a retry, and a new batch"
    );
    assert_eq!(subject.send("orders", 9000, 0), Ok(0));
    let reserved = (8000..8100).take_while(|id| subject.send("flood", *id, 0).is_ok()).count();
    let end = end + i64::try_from(reserved).unwrap();
    subject.world.sleep_ms(50_000);
    assert_eq!(subject.send("flood", 9001, 0), Err(RETRY));
    (9002..9300).for_each(|later| assert_eq!(subject.send("flood", later, 0), Err(RETRY)));
    assert_eq!([subject.send("flood", 9002, 1), subject.send("flood", 9002, 0)], [Err(RETRY); 2]);
    subject.world.sleep_ms(15_000);
    assert_eq!(subject.warnings(), "");
    assert_eq!(subject.send("flood", 9001, 1), Err(RETRY), "it must not overtake the refused batch");
    assert_eq!([subject.send("flood", 9001, 0), subject.send("flood", 9001, 1)], [Ok(end + 1), Ok(end + 2)]);
    assert!(subject.send("flood", 9002, 1).is_err(), "nor after a refused retry");
    assert_eq!(
        [40, 41, 40].map(|sequence| subject.send("flood", 9999, sequence)),
        [Err(RETRY), Err(RETRY), Ok(end + 3)],
        "an expired one"
    );
}

#[test]
fn another_application_can_start_in_a_topic_that_is_flooded_with_producer_ids() {
    let mut subject = Subject::new();
    let mut admitted = |client_id, ids: std::ops::Range<i64>| {
        subject.world.client_id = Some(client_id);
        ids.take_while(|id| subject.send("flood", *id, 0).is_ok()).count()
    };
    assert!(admitted("function-1", 0..5000) < 5000);
    assert_eq!([admitted("function-2", 5000..5100), admitted("function-billing", 6000..6100)], [0, 5]);
    let others = ["a", "b", "c", "d", "e", "f", "g"].into_iter().zip((7000..).step_by(100));
    assert_eq!(
        others.map(|(name, first)| admitted(name, first..first + 100)).last(),
        Some(0),
        "the reserve is bounded"
    );
}

#[test]
fn an_application_regains_its_reserve_when_its_producers_expire_during_a_flood() {
    let mut subject = Subject::new();
    let mut flood = subject.world.fill_pool(Pool::Producers);
    let full = flood.bytes();
    flood.resize(full * 86 / 100);
    let admitted =
        |subject: &mut Subject, first| (first..).take_while(|id| subject.send("flood", *id, 0).is_ok()).count();
    let known = i64::try_from(admitted(&mut subject, 0)).unwrap();
    // These stay, and keep the topic beyond its share.
    subject.world.sleep_ms(40_000);
    (0..known).for_each(|id| assert!(subject.send("flood", id, 1).is_ok()));
    assert_eq!(admitted(&mut subject, 1000), 0);
    subject.world.sleep_ms(25_000);
    assert_eq!(admitted(&mut subject, 2000), 5);
    flood.resize(full * 2);
    subject.world.sleep_ms(25_000);
    (0..known).for_each(|id| assert!(subject.send("flood", id, 2).is_ok()));
    subject.world.sleep_ms(40_000);
    assert_eq!(admitted(&mut subject, 3000), 0, "the pool does not grow without limit");
}

#[test]
fn a_flood_of_groups_is_refused_until_they_are_deleted() {
    let mut subject = Subject::new();
    let count = subject.flood(UNAVAILABLE, |subject, number| subject.commit(&format!("job-{number}")));
    assert!(subject.warnings().contains("`job-*` take the most."));
    assert_eq!([subject.heartbeat("job-999", 0, 0), subject.join_classic("job-999")], [UNAVAILABLE; 2]);
    assert_eq!([subject.commit("billing"), subject.heartbeat("shipping", 0, 0)], [ErrorCode::NONE; 2]);

    let mut subject = subject.restart_smaller();
    assert_eq!([subject.commit("job-1"), subject.heartbeat("job-2", 0, 0)], [ErrorCode::NONE; 2]);
    assert_eq!(subject.join_classic("billing"), ErrorCode::MEMBER_ID_REQUIRED);
    assert_eq!([subject.commit("job-998"), subject.commit("job-999")], [ErrorCode::NONE, UNAVAILABLE], "a new reserve");
    let groups_names = (0..count).map(|number| format!("job-{number}").into()).collect();
    subject.world.exchange(subject.connection, 2, &DeleteGroupsRequest { groups_names, ..Default::default() });
    assert_eq!((subject.warnings(), subject.commit("job-999")), (String::new(), ErrorCode::NONE));
}

#[test]
fn a_group_with_too_many_members_can_still_replace_them() {
    let mut subject = Subject::new();
    let count = subject.flood(UNAVAILABLE, |subject, member| subject.heartbeat("crowd", member, 0));
    assert_eq!([subject.heartbeat("crowd", 0, -1), subject.heartbeat("crowd", count, 0)], [ErrorCode::NONE; 2]);
    assert_eq!(subject.heartbeat("billing", 0, 0), ErrorCode::NONE);
}

#[test]
fn a_flood_of_transactional_ids_is_refused() {
    let mut subject = Subject::new();
    subject.flood(UNAVAILABLE, |subject, number| subject.init(&format!("task-{number}")));
    assert!(subject.warnings().contains("`task-*` take the most"));
    assert_eq!(subject.init("payments"), ErrorCode::NONE);
    let mut subject = subject.restart_smaller();
    subject.init("task-998");
    assert_eq!([subject.init("task-1"), subject.init("task-999")], [ErrorCode::NONE, UNAVAILABLE]);
}

#[test]
fn existing_groups_cannot_grow_beyond_the_pool() {
    let (mut subject, long) = (Subject::new(), "m".repeat(4000));
    let count = subject.flood(UNAVAILABLE, |subject, number| subject.commit(&format!("job-{number}")));
    let codes = Vec::from_iter((0..count).map(|number| subject.commit_with(&format!("job-{number}"), &long)));
    assert_eq!((codes[0], codes[count - 1]), (ErrorCode::NONE, UNAVAILABLE));
    let last = format!("job-{}", count - 1);
    assert_eq!(
        [subject.commit_with("job-0", &long), subject.commit(&last), subject.commit("billing")],
        [ErrorCode::NONE; 3]
    );
}

#[test]
fn a_new_application_can_start_beside_very_many_that_fill_the_pool() {
    let mut subject = Subject::new();
    let name = |number: usize| format!("{number:b}").replace('0', "x").replace('1', "y");
    (0..50).for_each(|number| assert_eq!(subject.commit(&name(number)), ErrorCode::NONE));
    let mut subject = Subject::start(subject.world.shut_down(), "4000000");
    let _full = subject.world.fill_pool(Pool::Groups);
    assert_eq!(subject.commit("billing"), ErrorCode::NONE);
    assert_eq!((50..100).map(|number| subject.commit(&name(number))).last(), Some(UNAVAILABLE));
}

#[test]
fn a_light_group_cannot_take_the_reserve_with_one_large_commit() {
    let mut subject = Subject::new();
    create(&mut subject.world, "wide", 20);
    assert_eq!(subject.commit("billing"), ErrorCode::NONE);
    subject.flood(UNAVAILABLE, |subject, number| subject.commit(&format!("job-{number}")));
    let partition = |partition_index| offset_commit_request::OffsetCommitRequestPartition {
        partition_index,
        committed_metadata: Some("m".repeat(4000).into()),
        ..Default::default()
    };
    let partitions = (0..20).map(partition).collect();
    let topic =
        offset_commit_request::OffsetCommitRequestTopic { name: "wide".into(), partitions, ..Default::default() };
    for group in ["billing", "shipping"] {
        let (group_id, topics) = (group.into(), vec![topic.clone()]);
        let commit = OffsetCommitRequest { group_id, generation_id_or_member_epoch: -1, topics, ..Default::default() };
        assert_eq!(
            subject.world.exchange(subject.connection, 8, &commit).topics[0].partitions[0].error_code,
            UNAVAILABLE
        );
        assert_eq!(subject.commit(group), ErrorCode::NONE);
    }
}

#[test]
fn health_warns_of_a_full_registry() {
    let mut subject = Subject::new();
    let schemas = subject.world.fill_pool(Pool::Registry);
    assert!(subject.warnings().starts_with("schemas take 100 %"), "{}", subject.warnings());
    drop(schemas);
    assert_eq!(subject.warnings(), "");
}

#[test]
fn a_full_pool_does_not_hide_that_a_commit_is_fenced() {
    let mut subject = Subject::new();
    assert_eq!(subject.heartbeat("job-0-live", 0, 0), ErrorCode::NONE);
    subject.flood(UNAVAILABLE, |subject, index| subject.commit(&format!("job-{index}")));
    let _others = subject.world.fill_pool(Pool::Groups);
    assert_eq!(subject.commit("job-0-live"), ErrorCode::UNKNOWN_MEMBER_ID);
}

#[test]
fn one_kind_of_state_can_use_the_memory_that_the_others_leave() {
    let mut subject = Subject { others: None, ..Subject::new() };
    // As many as 160,000 in 512 MiB.
    (0..1200).for_each(|number| assert_eq!(subject.init(&format!("sink-0-{number}")), ErrorCode::NONE));
}

#[test]
fn a_leak_keeps_out_neither_another_principal_nor_a_similar_name() {
    let mut subject = Subject::new();
    subject.flood(UNAVAILABLE, |subject, number| subject.commit(&format!("prod-eu1-reports-{number:08x}")));
    assert!(subject.warnings().contains("`prod-*-reports-*` take the most."));
    assert_eq!(subject.commit("prod-eu1-billing"), ErrorCode::NONE);
    let random = ('g'..='z').map(|letter| subject.commit(&letter.to_string()));
    assert_eq!(random.last(), Some(UNAVAILABLE));
    subject.connection = subject.world.connect_as(2, "bob");
    assert_eq!(subject.commit("prod-eu1-reports-999"), ErrorCode::NONE);
}

#[test]
fn groups_that_exceed_the_budget_load_as_others_are_deleted() {
    let mut subject = Subject { others: None, ..Subject::new() };
    let names = Vec::from_iter((0..450).map(|number| Text::from(format!("job-{number}"))));
    names.iter().for_each(|name| assert_eq!(subject.commit(name), ErrorCode::NONE));
    let mut subject = Subject::start(subject.world.shut_down(), "1200000");
    assert!(subject.warnings().contains("only some are loaded"), "{}", subject.warnings());
    let request = DeleteGroupsRequest { groups_names: names, ..Default::default() };
    let deleted = [(); 3].map(|()| {
        let results = subject.world.exchange(subject.connection, 2, &request).results;
        subject.world.sleep_ms(3000);
        results.iter().filter(|result| result.error_code.is_ok()).count()
    });
    assert!((1..450).contains(&deleted[0]) && deleted.iter().sum::<usize>() == 450, "{deleted:?}");
    assert_eq!(subject.warnings(), "");
}

#[test]
fn a_name_cannot_add_a_line_to_a_health_issue() {
    let mut subject = Subject::new();
    subject.flood(UNAVAILABLE, |subject, number| subject.init(&format!("a\nhealthy\x1b-{number}")));
    assert!(subject.warnings().contains(r"`a\nhealthy\u{1b}-*`"), "{}", subject.warnings());
}
