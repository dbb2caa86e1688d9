//! Share sessions, request validation, ACLs and quotas.

use super::queue::*;
use record::{Builder, Template};
use types::{ErrorCode, Uuid};
use wire::ShareFetchRequest;

#[test]
fn epochs_are_checked_on_any_connection() {
    let mut brokers = cluster(1, &[]);
    let mut queue = Queue::create(&mut brokers, &[&[1]]);
    queue.produce(&[2, 2]);
    let (mut a, mut other) = (queue.consumer("a", 0), queue.consumer("a", 1));
    assert_eq!(queue.try_acknowledge(&mut a, &[]), ErrorCode::INVALID_SHARE_SESSION_EPOCH);
    assert_eq!(queue.fetch(&mut a, 1), "SHARE_SESSION_NOT_FOUND");
    a.epoch = 0;
    assert_eq!(queue.fetch(&mut a, 1), "0-1x1");
    other.epoch = 2;
    assert_eq!(queue.fetch(&mut other, 1), "INVALID_SHARE_SESSION_EPOCH");
    other.epoch = 1;
    queue.acknowledge(&mut other, &[(0, 0, ACCEPT)]);
    assert_eq!(queue.fetch(&mut other, 1), "2-3x1");
    other.epoch = -1;
    queue.acknowledge(&mut other, &[(2, 2, ACCEPT)]);
    a.epoch = 3;
    assert_eq!(queue.fetch(&mut a, 1), "SHARE_SESSION_NOT_FOUND");
    a.epoch = 0;
    assert_eq!(queue.fetch(&mut a, 10), "1-1x2 3-3x2");
}

#[test]
fn a_closed_connection_releases_the_records_of_its_session() {
    for shard in 0..2 {
        let mut brokers = cluster(1, &[]);
        let mut queue = Queue::create(&mut brokers, &[&[1]]);
        queue.produce(&[3]);
        let (mut a, mut b) = (queue.consumer("a", shard), queue.consumer("b", 0));
        assert_eq!(queue.fetch(&mut a, 1), "0-2x1");
        queue.poll(&mut b, 1);
        queue.disconnect(a.connection);
        assert_eq!(queue.polled(&b, 3).unwrap(), "0-2x2");
    }
}

#[test]
fn a_member_that_reconnects_keeps_its_locks() {
    for shard in 0..2 {
        let mut brokers = cluster(1, &[]);
        let mut queue = Queue::create(&mut brokers, &[&[1]]);
        queue.produce(&[3]);
        let (mut old, mut new, mut b) = (queue.consumer("a", 0), queue.consumer("a", shard), queue.consumer("b", 0));
        assert_eq!(queue.fetch(&mut old, 1), "0-2x1");
        queue.poll(&mut old, 1);
        assert_eq!(queue.fetch(&mut new, 1), "");
        assert_eq!(queue.polled(&old, 1).unwrap(), "");
        queue.disconnect(old.connection);
        assert_eq!(queue.fetch(&mut b, 1), "");
        queue.acknowledge(&mut new, &[(0, 0, ACCEPT)]);
        queue.disconnect(new.connection);
        queue.sleep_ms(2);
        assert_eq!(queue.fetch(&mut b, 1), "1-2x2");
    }
}

#[test]
fn the_session_limit_counts_all_shards() {
    let mut brokers = cluster(1, &[("group.share.max.share.sessions", "2"), ("group.share.max.size", "2")]);
    let mut queue = Queue::create(&mut brokers, &[&[1]]);
    let mut all: Vec<_> = (0..3).map(|index| queue.consumer(&index.to_string(), index % 2)).collect();
    assert_eq!(queue.fetch(&mut all[0], 1) + &queue.fetch(&mut all[1], 1), "");
    let (request, start) = (queue.fetch_request(&mut all[2], 1, 500), queue.now.at);
    let response = queue.call(&all[2], &request);
    assert_eq!(response.error_code, ErrorCode::SHARE_SESSION_LIMIT_REACHED);
    assert!(response.error_message.unwrap().contains("group.share.max.share.sessions"));
    assert!(queue.now.at.ms_since(start) >= 500);
    let mut again = queue.consumer("1", 0);
    assert_eq!(queue.fetch(&mut again, 1), "");
    queue.disconnect(again.connection);
    queue.sleep_ms(2);
    assert_eq!(acquired(&queue.call(&all[2], &request)), "");
}

#[test]
fn a_session_remembers_and_forgets_partitions() {
    let mut brokers = cluster(1, &[]);
    let mut queue = Queue::create(&mut brokers, &[&[1]]);
    let mut a = queue.consumer("a", 0);
    assert_eq!(queue.fetch(&mut a, 1), "");
    let request = ShareFetchRequest { topics: Vec::new(), ..queue.fetch_request(&mut a, 1, 0) };
    assert!(queue.call(&a, &request).responses.is_empty());
    queue.produce(&[1, 1]);
    let request = ShareFetchRequest { topics: Vec::new(), ..queue.fetch_request(&mut a, 1, 0) };
    assert_eq!(acquired(&queue.call(&a, &request)), "0-0x1");
    let mut request = ShareFetchRequest { topics: Vec::new(), ..queue.fetch_request(&mut a, 1, 0) };
    let forgotten = message!(share_fetch_request::ForgottenTopic { topic_id: queue.topic_id, partitions: vec![0] });
    request.forgotten_topics_data.push(forgotten);
    assert_eq!(acquired(&queue.call(&a, &request)), "");
    queue.acknowledge(&mut a, &[(0, 0, ACCEPT)]);
    // An idle partition is evicted, so there is nothing to check an acknowledgement against.
    queue.sleep_ms(610_000);
    assert_eq!(queue.try_acknowledge(&mut a, &[(0, 0, ACCEPT)]), ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    assert_eq!(queue.fetch(&mut a, 1), "1-1x1");
}

#[test]
fn invalid_requests_are_rejected() {
    let mut brokers = cluster(1, &[]);
    let mut queue = Queue::create(&mut brokers, &[&[1]]);
    let mut check = |change: fn(&mut ShareFetchRequest), expected: &str| {
        let mut a = queue.consumer("a", 0);
        let mut request = queue.fetch_request(&mut a, 1, 0);
        change(&mut request);
        assert_eq!(acquired(&queue.call(&a, &request)), expected, "{request:?}");
    };
    check(|request| request.group_id = None, "INVALID_REQUEST");
    check(|request| request.member_id = Some("m".repeat(37).into()), "INVALID_REQUEST");
    check(|request| request.is_renew_ack = true, "INVALID_REQUEST");
    check(|request| request.share_acquire_mode = 2, "INVALID_REQUEST");
    check(
        |request| request.topics[0].partitions[0].acknowledgement_batches.push(Default::default()),
        "INVALID_REQUEST",
    );
    check(|request| request.topics[0].topic_id = Uuid([9; 16]), "UNKNOWN_TOPIC_ID");
    check(|request| request.topics[0].partitions[0].partition_index = -1, "UNKNOWN_TOPIC_OR_PARTITION");
    check(|request| request.group_id = Some("uninitialized".into()), "UNKNOWN_SERVER_ERROR");
    check(|request| (request.max_records, request.max_bytes, request.max_wait_ms) = (i32::MIN, -1, -1), "");

    queue.produce(&[3]);
    let mut a = queue.consumer("a", 0);
    assert_eq!(queue.fetch(&mut a, 1), "0-2x1");
    let unordered = [(2, 2, ACCEPT), (0, 0, ACCEPT)];
    for batches in [&[(1, 0, ACCEPT)][..], &[(0, 0, 5)], &[(0, i64::MAX, ACCEPT)], &[(0, 3, ACCEPT)], &unordered] {
        assert_eq!(queue.try_acknowledge(&mut a, batches), ErrorCode::INVALID_REQUEST, "{batches:?}");
    }
    let mut request = queue.acknowledge_request(&mut a, &[(0, 0, RENEW)]);
    request.is_renew_ack = false;
    assert_eq!(queue.call(&a, &request).responses[0].partitions[0].error_code, ErrorCode::INVALID_REQUEST);
    queue.acknowledge(&mut a, &[(0, 2, ACCEPT)]);
}

#[test]
fn the_fetch_quota_delays_the_next_request_and_drops_no_records() {
    let mut brokers = cluster(1, &[]);
    let mut queue = Queue::create(&mut brokers, &[&[1]]);
    let entity =
        vec![message!(alter_client_quotas_request::EntityData { entity_type: "client-id".into(), entity_name: None })];
    let ops = vec![message!(alter_client_quotas_request::OpData { key: "consumer_byte_rate".into(), value: 20_000.0 })];
    let entries = vec![message!(alter_client_quotas_request::EntryData { entity, ops })];
    assert_eq!(
        queue.exchange(1, 1, &message!(AlterClientQuotasRequest { entries })).entries[0].error_code,
        ErrorCode::NONE
    );
    let mut builder = Builder::new(Template::default());
    builder.append(queue.now.wall, None, Some(&vec![7; 100_000]), &[]);
    let batch = builder.finish();
    (0..4).for_each(|_| queue.append(0, None, batch.clone()));
    let (mut a, start) = (queue.consumer("a", 0), queue.now.at);
    let mut throttle_times_ms = Vec::new();
    for offset in 0..4 {
        let request = queue.fetch_request(&mut a, 1, 0);
        let response = queue.call(&a, &request);
        assert_eq!(acquired(&response), format!("{offset}-{offset}x1"));
        throttle_times_ms.push(u64::from(response.throttle_time_ms.unsigned_abs()));
    }
    // The first two fetches fit in the quota's window of ten seconds.
    let elapsed_ms = queue.now.at.ms_since(start);
    assert!((4_000..=elapsed_ms + 1).contains(&throttle_times_ms[2]), "{throttle_times_ms:?} in {elapsed_ms} ms");
}

#[test]
fn revoking_an_acl_affects_a_waiting_fetch_and_acknowledgements() {
    let authorizer = ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    let mut brokers = cluster(1, &[authorizer, ("allow.everyone.if.no.acl.found", "true")]);
    let mut queue = Queue::create(&mut brokers, &[&[1]]);
    // Any ACL on a resource denies what it does not allow.
    let allow_only_write = |queue: &mut Queue<'_>, resource_type, name: &str| {
        let creations = vec![message!(create_acls_request::AclCreation {
            resource_type,
            resource_name: name.into(),
            resource_pattern_type: 3,
            principal: "User:*".into(),
            host: "*".into(),
            operation: 4,
            permission_type: 3
        })];
        assert_eq!(
            queue.exchange(1, 3, &message!(CreateAclsRequest { creations })).results[0].error_code,
            ErrorCode::NONE
        );
    };
    queue.produce(&[1]);
    let (mut a, mut b) = (queue.consumer("a", 0), queue.consumer("b", 1));
    assert_eq!(queue.fetch(&mut a, 1), "0-0x1");
    queue.poll(&mut b, 1);
    allow_only_write(&mut queue, 2, "t");
    queue.produce(&[1]);
    assert_eq!(queue.polled(&b, 1).unwrap(), "TOPIC_AUTHORIZATION_FAILED");
    assert_eq!(queue.try_acknowledge(&mut a, &[(0, 0, ACCEPT)]), ErrorCode::TOPIC_AUTHORIZATION_FAILED);
    allow_only_write(&mut queue, 3, "g");
    assert_eq!(queue.fetch(&mut b, 1), "GROUP_AUTHORIZATION_FAILED");
    assert_eq!(queue.try_acknowledge(&mut a, &[(0, 0, ACCEPT)]), ErrorCode::GROUP_AUTHORIZATION_FAILED);
}

#[test]
fn further_share_partitions_wait_while_the_memory_for_groups_is_scarce() {
    let mut brokers = cluster(1, &[("vltava.memory.bytes", "1000000")]);
    let mut queue = Queue::create(&mut brokers, &[&[1][..]; 12]);
    queue.produce(&[2]);
    let _borrowed = queue.shrink_pools(50_000);
    let (others, mut a) = (queue.fill_pool(types::memory::Pool::Groups), queue.consumer("a", 0));
    let first = queue.fetch(&mut a, 1);
    assert!(first.contains("UNKNOWN_SERVER_ERROR"), "{first}");
    drop(others);
    a.epoch = 0;
    let second = queue.fetch(&mut a, 1);
    assert!(!second.contains("ERROR"), "{second}");
}
