//! Offsets outlive the default of `offsets.retention.minutes` while there is memory for them.

use crate::brokers::Brokers;
use crate::requests::create;
use crate::share_partitions::queue::message;
use broker::ConnId;
use log::MemoryDisk;
use types::ErrorCode;

const DAY_MS: i64 = 86_400_000;
const BUDGET_BYTES: usize = 16_000_000;

struct Fixture {
    world: Brokers,
    connection: ConnId,
}

impl Fixture {
    fn new(settings: &[(&str, &str)]) -> Fixture {
        let budget = BUDGET_BYTES.to_string();
        let common = [
            ("vltava.memory.bytes", budget.as_str()),
            ("offsets.topic.num.partitions", "3"),
            ("offsets.retention.check.interval.ms", "1000"),
        ];
        let mut world = Brokers::single(MemoryDisk::new(1), 1, &[&common, settings].concat());
        create(&mut world, "t", 5);
        let connection = world.connect(1);
        world.exchange(connection, 3, &crate::consumer_groups::find());
        world.sleep_ms(1000);
        Fixture { world, connection }
    }

    fn commit(&mut self, group: &str, retention_time_ms: i64) -> ErrorCode {
        let partition =
            |partition_index| message!(offset_commit_request::OffsetCommitRequestPartition { partition_index });
        let partitions = (0..5).map(partition).collect();
        let topics = vec![message!(offset_commit_request::OffsetCommitRequestTopic { name: "t".into(), partitions })];
        let (group_id, generation_id_or_member_epoch) = (group.into(), -1);
        let commit =
            message!(OffsetCommitRequest { group_id, generation_id_or_member_epoch, retention_time_ms, topics });
        self.world.exchange(self.connection, 4, &commit).topics[0].partitions[0].error_code
    }

    fn pass_days(&mut self, days: i64) {
        self.world.clock_step_ms += days * DAY_MS;
        self.world.sleep_ms(20_000);
    }

    /// The groups that have offsets.
    fn groups(&mut self) -> Vec<String> {
        let groups = self.world.observe(1).into_iter().flat_map(|shard| shard.groups);
        groups.filter(|group| !group.committed.is_empty()).map(|group| group.group.to_string()).collect()
    }
}

/// The group is caught up on the seventh day, which says nothing about the eighth.
#[test]
fn offsets_expire_on_time_only_if_somebody_chose_the_time() {
    for (setting, expected) in [(None, vec!["billing"]), (Some(("offsets.retention.minutes", "10080")), vec![])] {
        let mut fixture = Fixture::new(setting.as_slice());
        assert_eq!([fixture.commit("billing", -1), fixture.commit("own-retention", DAY_MS)], [ErrorCode::NONE; 2]);
        fixture.pass_days(6);
        assert_eq!(fixture.groups(), ["billing"]);
        fixture.pass_days(100);
        assert_eq!(fixture.groups(), expected);
    }
}

#[test]
fn abandoned_groups_expire_before_an_idle_one_and_never_block_new_ones() {
    const RUNS_PER_WEEK: usize = 1_000;
    let mut fixture = Fixture::new(&[]);
    assert_eq!(fixture.commit("billing", -1), ErrorCode::NONE);
    for run in 0..10 * RUNS_PER_WEEK {
        assert_eq!(fixture.commit(&format!("spark-kafka-source-{run}-driver-0"), -1), ErrorCode::NONE, "run {run}");
        if (run + 1) % RUNS_PER_WEEK == 0 {
            fixture.pass_days(8);
        }
    }
    let groups = fixture.groups();
    assert!(groups.contains(&"billing".to_owned()) && (100..RUNS_PER_WEEK).contains(&groups.len()), "{}", groups.len());
    assert!(
        fixture.world.lines.iter().any(|line| line.contains("source-0-driver-0: deleted the expired offsets of 5"))
    );
    assert!(fixture.world.health_issues(1).iter().all(|issue| issue.kind != "client_state"));
}

#[test]
fn overdue_offsets_give_way_when_the_pool_fills_up_unless_their_group_has_returned() {
    let mut fixture = Fixture::new(&[]);
    let names = ["billing".to_owned()].into_iter().chain((0..100).map(|run| format!("job-{run}")));
    names.for_each(|name| assert_eq!(fixture.commit(&name, -1), ErrorCode::NONE));
    fixture.pass_days(8);
    assert_eq!(fixture.groups().len(), 101);
    (0..50).for_each(|run| assert_eq!(fixture.commit(&format!("job-{run}"), -1), ErrorCode::NONE));
    let _others = fixture.world.fill_pool(types::memory::Pool::Groups);
    fixture.world.sleep_ms(20_000);
    let groups = fixture.groups();
    let returned = (0..50).map(|run| format!("job-{run}"));
    assert!(returned.chain(["billing".to_owned()]).all(|name| groups.contains(&name)), "{groups:?}");
    assert!((55..90).contains(&groups.len()), "{}", groups.len());
}
