//! Oversized input against a broker with default limits, two shards and 512 MB (`RLIMIT_DATA`), beside an ordinary client.

use super::connection::{Connection, frame, wait_for_groups};
use super::node::{AS_ROOT, AUTHORIZER, BASE, Node, PLAIN};
use std::io::Write;
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};
use types::Text;

const CONNECTIONS: usize = 6;
const FRAME_BYTES: usize = 100_000_000;
/// Allows for an overloaded machine.
const QUICK: Duration = Duration::from_secs(20);

fn under_cap(load: impl FnOnce(&Node) + Send) {
    under_cap_within(QUICK, load);
}

/// An ordinary client must be served within `limit` during the load, and quickly after it.
fn under_cap_within(limit: Duration, load: impl FnOnce(&Node) + Send) {
    static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
    let _turn = ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);
    let mut node = Node::new();
    node.write("server.properties", &[BASE, PLAIN, AUTHORIZER, "vltava.audit.log=/dev/null\n"].concat());
    node.serve(&format!(
        "taskset -c {} prlimit --data=512000000 --core=0 vltava serve --config server.properties",
        two_cpus()
    ));
    node.run(&format!("vltava topic create orders {AS_ROOT}; vltava topic create idle {AS_ROOT}"));
    wait_for_groups(&node);
    thread::scope(|scope| {
        let load = scope.spawn(|| load(&node));
        while !load.is_finished() {
            ordinary_client_within(&node, limit);
            thread::sleep(Duration::from_millis(200));
        }
    });
    ordinary_client(&node);
    let pid = node.process.as_ref().expect("it was started").id();
    println!("peak resident memory: {}", status(&pid.to_string(), "VmHWM:"));
}

fn status(process: &str, field: &str) -> String {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).expect("the process exists");
    status.lines().find_map(|line| line.strip_prefix(field)).expect(field).trim().to_owned()
}

fn two_cpus() -> String {
    status("self", "Cpus_allowed_list:").split([',', '-']).take(2).collect::<Vec<_>>().join(",")
}

/// Connects, authenticates, produces and consumes.
fn ordinary_client(node: &Node) {
    ordinary_client_within(node, QUICK);
}

fn ordinary_client_within(node: &Node, limit: Duration) {
    let (record, options) = (
        format!("{:?}", Instant::now()),
        format!("--timeout {0} -X socket.connection.setup.timeout.ms={0}000 {AS_ROOT}", limit.as_secs()),
    );
    node.run(&format!("echo '{record}' | vltava produce orders {options}"));
    assert!(node.run(&format!("vltava consume orders --from-beginning --exit-at-end {options}")).contains(&record));
}

fn on_each<T: Send>(action: impl Fn() -> T + Sync) -> Vec<T> {
    thread::scope(|scope| {
        let threads: Vec<_> = (0..CONNECTIONS).map(|_| scope.spawn(&action)).collect();
        threads.into_iter().map(|thread| thread.join().expect("the broker is running")).collect()
    })
}

/// Sends the frame on all connections at once. Returns how many got a response.
fn send(node: &Node, user: Option<&str>, frame: &[u8]) -> usize {
    let connect = || user.map_or_else(|| Connection::open(node), |user| Connection::authenticated(node, user));
    on_each(|| usize::from(connect().exchange(frame).is_some())).into_iter().sum()
}

fn assert_refused(node: &Node, user: Option<&str>, what: &str, frame: &[u8]) {
    let start = Instant::now();
    assert_eq!(send(node, user, frame), 0, "{what}");
    println!("{what}: refused in {:.0?}", start.elapsed());
    assert!(start.elapsed() < QUICK, "{what}");
}

fn padded(start: &[u8], bytes: usize) -> Vec<u8> {
    let mut frame = vec![0; bytes];
    frame[..start.len()].copy_from_slice(start);
    frame[..4].copy_from_slice(&u32::try_from(bytes - 4).expect("it fits").to_be_bytes());
    frame
}

fn api_versions(bytes: usize) -> Vec<u8> {
    padded(&frame(0, &wire::ApiVersionsRequest::default()), bytes)
}

/// ApiVersions with 73 MB of empty tagged fields.
fn tagged_fields() -> Vec<u8> {
    const COUNT: u32 = 14_600_000;
    let varint =
        |n: u32| (n & 0x7f | n << 1 & 0x7f00 | n << 2 & 0x7f_0000 | n << 3 & 0x7f00_0000 | 0x80_8080).to_le_bytes();
    let mut request = frame(3, &wire::ApiVersionsRequest::default());
    request.pop();
    request.extend(varint(COUNT));
    let mut at = request.len();
    let mut request = padded(&request, at + 5 * COUNT as usize);
    let bytes = request.as_mut_slice();
    for tag in 0..COUNT {
        [bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]] = varint(tag);
        at += 5;
    }
    request
}

fn names(numbers: std::ops::Range<usize>, bytes: usize) -> Vec<Text> {
    numbers.map(|number| Text::from(number.to_string() + &"x".repeat(bytes))).collect()
}

fn describe_groups(groups: Vec<Text>) -> Vec<u8> {
    frame(6, &message!(DescribeGroupsRequest { groups }))
}

fn fetch(topic: &str, partitions: i32) -> wire::FetchRequest {
    let partitions = (0..partitions).map(|partition| message!(fetch_request::FetchPartition { partition })).collect();
    message!(FetchRequest {
        session_epoch: 0,
        topics: vec![message!(fetch_request::FetchTopic { topic: topic.into(), partitions })]
    })
}

/// Writes as much as the broker takes, and leaves the connection open.
fn abandon(mut connection: Connection, bytes: &[u8]) -> Connection {
    connection.0.set_write_timeout(Some(Duration::from_millis(500))).expect("it is open");
    let _ = connection.0.write_all(bytes);
    connection
}

#[test]
fn large_frames_before_authentication() {
    under_cap(|node| {
        assert_refused(node, None, "100 MB before authentication", &api_versions(FRAME_BYTES));
        let request = api_versions(524_000);
        let _open: Vec<_> = (0..400).map(|_| abandon(Connection::open(node), &request[..523_000])).collect();
        ordinary_client(node);
    });
}

#[test]
fn tagged_fields_before_and_after_authentication() {
    let request = tagged_fields();
    under_cap(|node| {
        assert_refused(node, None, "tagged fields before authentication", &request);
        assert_refused(node, Some("alice"), "tagged fields", &request);
    });
}

#[test]
fn long_names_are_not_retained() {
    under_cap(|node| {
        assert_refused(node, Some("alice"), "99 MB of group names", &describe_groups(names(0..3300, 30_000)));
    });
    under_cap(|node| {
        let mut connection = Connection::authenticated(node, "root");
        for first in (0..18_000).step_by(50) {
            assert!(connection.exchange(&describe_groups(names(first..first + 50, 30_000))).is_some());
        }
    });
}

#[test]
fn requests_that_expand() {
    let configs = |resource_type, names: Vec<Text>| {
        let resource = |resource_name| {
            message!(describe_configs_request::DescribeConfigsResource { resource_type, resource_name })
        };
        frame(4, &message!(DescribeConfigsRequest { resources: names.into_iter().map(resource).collect() }))
    };
    let offsets = |partition_indexes| {
        let topic =
            message!(offset_fetch_request::OffsetFetchRequestTopic { name: "orders".into(), partition_indexes });
        frame(5, &message!(OffsetFetchRequest { topics: Some(vec![topic]) }))
    };
    let protocols =
        vec![message!(join_group_request::JoinGroupRequestProtocol { metadata: vec![0; 90_000_000].into() })];
    let join = message!(JoinGroupRequest {
        group_id: "a".into(),
        session_timeout_ms: 30_000,
        protocol_type: "a".into(),
        protocols
    });
    let requests = [
        ("one topic's configs 50,000 times", configs(2, vec!["orders".into(); 50_000])),
        ("the configs of 100,000 groups", configs(32, names(0..100_000, 0))),
        ("900,000 groups", describe_groups(names(0..900_000, 0))),
        ("one group 100,000 times", describe_groups(vec!["a".into(); 100_000])),
        ("4 million offsets", offsets((0..4_000_000).collect())),
        ("one offset 400,000 times", offsets(vec![0; 400_000])),
        ("a long topic name with 50,000 partitions", frame(12, &fetch(&"x".repeat(30_000), 50_000))),
        ("90 MB of member metadata", frame(0, &join)),
    ];
    under_cap(|node| requests.iter().for_each(|(what, request)| assert_refused(node, Some("root"), what, request)));
}

#[test]
fn requests_just_below_the_limits() {
    // The quick build needs about 20 s of CPU time for these requests, and a new connection may wait behind them.
    under_cap_within(3 * QUICK, |node| {
        assert_eq!(send(node, Some("alice"), &api_versions(FRAME_BYTES)), CONNECTIONS);
        assert!(send(node, Some("root"), &describe_groups(names(0..120_000, 0))) > 0);
        assert!(send(node, Some("root"), &describe_groups(names(0..135, 30_000))) > 0);
    });
}

#[test]
fn fetch_sessions_are_bounded() {
    under_cap(|node| {
        let (mut connection, request) = (Connection::authenticated(node, "root"), fetch(&"x".repeat(30_000), 100));
        let sessions = (0..200).filter(|_| connection.call(12, &request).session_id != 0).count();
        assert!((1..200).contains(&sessions), "{sessions}");
    });
}

#[test]
fn unfinished_and_waiting_requests_do_not_block_others() {
    let unfinished = api_versions(FRAME_BYTES);
    let waiting =
        padded(&frame(12, &wire::FetchRequest { max_wait_ms: 600_000, min_bytes: 1, ..fetch("idle", 1) }), FRAME_BYTES);
    for bytes in [&unfinished[..FRAME_BYTES - 1], &waiting] {
        under_cap(|node| {
            let _open = on_each(|| abandon(Connection::authenticated(node, "root"), bytes));
            ordinary_client(node);
        });
    }
}

#[test]
fn unread_responses_do_not_block_others() {
    let request = describe_groups(names(0..135, 30_000));
    under_cap(|node| {
        let _open: Vec<_> = (0..30).map(|_| abandon(Connection::authenticated(node, "root"), &request)).collect();
        ordinary_client(node);
    });
}
