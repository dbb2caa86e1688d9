//! What DescribeUsage charges to whom, and the relay of DescribeDiagnostics.

use crate::brokers::Brokers;
use crate::directories::{create, fetch, produce};
use types::ErrorCode;
use wire::describe_usage_response::UsageRow;
use wire::{DescribeDiagnosticsRequest, DescribeUsageRequest, InitProducerIdRequest};

const CLIENT_ID: i8 = 1;
const ADDRESS: i8 = 2;
const TOPIC: i8 = 3;
const NODES: i8 = 2;

fn rows(brokers: &mut Brokers, dimension: i8, window_ms: i32) -> Vec<UsageRow> {
    let response = brokers.exchange(1, 0, &DescribeUsageRequest { window_ms, ..Default::default() });
    response.rows.into_iter().filter(|row| row.dimension == dimension).collect()
}

fn of_address(brokers: &mut Brokers, address: &str, window_ms: i32) -> UsageRow {
    rows(brokers, ADDRESS, window_ms).into_iter().find(|row| row.name == address).unwrap_or_default()
}

#[test]
fn each_request_is_charged_to_its_own_connection() {
    let mut brokers = Brokers::single(log::MemoryDisk::new(1), 2, &[]);
    let [good, bad] = [(1, "10.0.0.1:1"), (2, "10.0.0.2:1")].map(|(id, address)| brokers.connect_from(id, address));
    for _ in 0..3 {
        brokers.exchange(bad, 3, &InitProducerIdRequest { producer_id: 1, ..Default::default() });
        brokers.exchange(good, 3, &InitProducerIdRequest { transactional_id: None, ..Default::default() });
    }
    let counts =
        |row: UsageRow| [row.requests, row.errors, row.producer_ids, row.open_connections, row.new_connections];
    assert_eq!(counts(of_address(&mut brokers, "10.0.0.1", 0)), [3, 0, 3, 1, 1]);
    // Only its own shard knows the connection.
    (0..2).for_each(|shard| brokers.push(shard, broker::Input::Evicted { connection: bad }));
    brokers.disconnect(bad);
    brokers.settle();
    assert_eq!(counts(of_address(&mut brokers, "10.0.0.2", 0)), [3, 3, 0, 0, 1]);
    assert_eq!(["10.0.0.1", "10.0.0.2"].map(|it| of_address(&mut brokers, it, 0).evicted_connections), [0, 1]);
    brokers.sleep_ms(20_000);
    assert_eq!(counts(of_address(&mut brokers, "10.0.0.1", 0)), [0, 0, 0, 1, 0]);
    assert_eq!(counts(of_address(&mut brokers, "10.0.0.1", 60_000)), [3, 0, 3, 1, 1]);
}

#[test]
fn replication_is_charged_to_the_nodes_and_not_to_a_topic() {
    let mut brokers = Brokers::start(3, 1, 2, &[]);
    brokers.sleep_ms(5000);
    create(&mut brokers, "t", 3, 3);
    brokers.sleep_ms(1000);
    let led = crate::directories::partitions(&mut brokers, 1, "t").into_iter().find(|it| it.leader_id == 1);
    let partition = led.expect("each broker leads one").partition_index;
    assert_eq!(produce(&mut brokers, 1, "t", partition, &"v".repeat(10_000)), ErrorCode::NONE);
    assert_eq!(fetch(&mut brokers, 1, "t", partition).map(|values| values.len()), Ok(1));
    let [topic] = &rows(&mut brokers, TOPIC, 60_000)[..] else { panic!("one topic was used") };
    assert!(topic.bytes_in > 10_000 && (topic.bytes_out, topic.requests) == (topic.bytes_in, 2), "{topic:?}");
    let [client, nodes] = &rows(&mut brokers, CLIENT_ID, 60_000)[..] else { panic!("the test and the nodes") };
    assert!(nodes.kind == NODES && nodes.bytes_out > 20_000, "{nodes:?}");
    assert!(client.name == "test" && (10_000..20_000).contains(&client.bytes_out), "{client:?}");
}

#[test]
fn diagnostics_are_relayed_and_a_dead_node_is_an_error() {
    let mut brokers = Brokers::start(3, 1, 2, &[]);
    brokers.sleep_ms(5000);
    let ask = |brokers: &mut Brokers, node_id| {
        brokers.exchange(1, 0, &DescribeDiagnosticsRequest { node_id, ..Default::default() })
    };
    let relayed = ask(&mut brokers, 3);
    assert_eq!(
        (relayed.error_code, relayed.node_id, &relayed.known_node_ids[..]),
        (ErrorCode::NONE, 3, &[1, 2, 3][..])
    );
    brokers.kill(3);
    for node in [3, 3, 3, 9] {
        assert_eq!(ask(&mut brokers, node).error_code, ErrorCode::BROKER_NOT_AVAILABLE);
    }
    assert_eq!(ask(&mut brokers, -1).node_id, 1);
}
