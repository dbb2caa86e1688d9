//! Partitions count against the memory budget of every node.

use crate::brokers::Brokers;
use crate::directories::{create, produce};
use crate::requests::wanted;
use crate::share_partitions::queue::message;
use types::ErrorCode;

/// Room for about 1,600 replicas.
const SMALL: (i32, &str, &str) = (2, "vltava.memory.bytes", "16777216");

fn delete(brokers: &mut Brokers, topic: &str) {
    let request = message!(DeleteTopicsRequest { topic_names: vec![topic.into()], timeout_ms: 1000 });
    assert_eq!(brokers.exchange(1, 5, &request).responses[0].error_code, ErrorCode::NONE);
}

#[test]
fn partitions_for_which_some_broker_has_no_room_are_refused() {
    let mut brokers = Brokers::start_with(2, 1, 1, &[], &[SMALL]);
    create(&mut brokers, "first", 2000, 1);
    let refused = brokers.exchange(1, 7, &wanted("second", 1000)).topics.remove(0);
    assert_eq!(refused.error_code, ErrorCode::POLICY_VIOLATION);
    assert!(refused.error_message.is_some_and(|it| it.starts_with("Node 2 has no memory for 1000 more")));
    let topic = message!(create_partitions_request::CreatePartitionsTopic {
        name: "first".into(),
        count: 3000,
        assignments: None
    });
    let grown = brokers.exchange(1, 3, &message!(CreatePartitionsRequest { topics: vec![topic], timeout_ms: 1000 }));
    assert_eq!(grown.results[0].error_code, ErrorCode::POLICY_VIOLATION);
    delete(&mut brokers, "first");
    create(&mut brokers, "second", 1000, 1);
}

#[test]
fn a_broker_with_too_many_partitions_serves_its_records_until_some_are_deleted() {
    let mut brokers = Brokers::start(1, 1, 2, &[]);
    for (topic, partitions) in [("mistake", 4000), ("wide", 1000), ("small", 1)] {
        create(&mut brokers, topic, partitions, 1);
    }
    assert_eq!(produce(&mut brokers, 1, "mistake", 3999, "v"), ErrorCode::NONE);
    brokers.own.push((1, SMALL.1.to_owned(), SMALL.2.to_owned()));
    brokers.restart(1, &[0]);
    brokers.sleep_ms(1000);
    let hosted = |brokers: &mut Brokers| brokers.observe(1).iter().map(|shard| shard.partitions.len()).sum::<usize>();
    assert!(hosted(&mut brokers) < 700);
    assert!(brokers.health_issues(1).iter().any(|issue| issue.kind == "unopened_replicas" && !issue.hinders));
    assert_eq!(
        [produce(&mut brokers, 1, "mistake", 3999, "v"), produce(&mut brokers, 1, "small", 0, "v")],
        [ErrorCode::NONE; 2]
    );
    delete(&mut brokers, "mistake");
    brokers.sleep_ms(1000);
    assert_eq!((hosted(&mut brokers), brokers.health_issues(1)), (1001, Vec::new()));
    assert_eq!(produce(&mut brokers, 1, "wide", 999, "v"), ErrorCode::NONE);
}
