//! Tests basic admin, producer and consumer operations.

use crate::harness::*;
use std::collections::BTreeMap;
use std::time::Instant;
use vltava_client::{
    Assignor, AutoOffsetReset, Client, ConfigChange, ConfigResource, ConsumerOptions, Error, ErrorCode, GroupOptions,
    Offset, OffsetSpec, ProducerRecord, Timestamp,
};

#[test]
fn list_offsets_by_timestamp_and_seek() {
    with_client(async |client| {
        let at = |ms| ProducerRecord { timestamp: Some(Timestamp(ms)), ..record(0, "x") };
        assert_eq!(produce(&client, vec![at(1000), at(3000), at(2000)]).await?, [0, 1, 2].map(Offset));
        for (place, offset) in [
            (OffsetSpec::Earliest, Some(0)),
            (OffsetSpec::Latest, Some(3)),
            (OffsetSpec::Time(Timestamp(1500)), Some(1)),
            (OffsetSpec::Time(Timestamp(9000)), None),
            (OffsetSpec::MaxTimestamp, Some(1)),
        ] {
            let Some(found) = if_known(client.list_offsets([topic_partition(0)], place).await)? else {
                assert_eq!(place, OffsetSpec::MaxTimestamp, "Kafka before 3.0 knows the others");
                continue;
            };
            assert_eq!(found, BTreeMap::from([(topic_partition(0), offset.map(Offset))]), "{place:?}");
        }
        let nowhere = client.list_offsets([topic_partition(7)], OffsetSpec::Latest).await;
        assert_eq!(
            nowhere.expect_err("there is no such partition").code(),
            Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
        );
        let consumer = client.consumer(ConsumerOptions::default());
        consumer.assign([(topic_partition(0), Some(Offset(1)))]).await?;
        assert_eq!(read(&consumer, 2).await?[0].timestamp, Timestamp(3000));
        consumer.seek(topic_partition(0), Offset(0)).await?;
        assert_eq!(read(&consumer, 3).await?[0].timestamp, Timestamp(1000));
        Ok(())
    });
}

#[test]
fn a_group_resumes_from_altered_offsets() {
    with_client(async |client| {
        produce(&client, vec![record(0, "a"), record(0, "b"), record(1, "c")]).await?;
        client.alter_offsets(readers(), BTreeMap::from([(topic_partition(0), Offset(1))])).await?;
        assert_eq!(client.committed_offsets(readers()).await?, BTreeMap::from([(topic_partition(0), Offset(1))]));
        for assignor in [Assignor::Range, Assignor::CooperativeSticky] {
            let group = GroupOptions {
                id: readers(),
                auto_commit_ms: None,
                assignors: vec![assignor],
                ..GroupOptions::default()
            };
            let options =
                ConsumerOptions { group: Some(group), reset: AutoOffsetReset::Earliest, ..ConsumerOptions::default() };
            let consumer = client.consumer(options);
            consumer.subscribe([topic()]).await?;
            let mut values: Vec<_> = read(&consumer, 2).await?.into_iter().map(|record| record.value).collect();
            values.sort();
            assert_eq!(values, [Some("b".into()), Some("c".into())]);
            assert_eq!(client.group(readers()).await?.members.len(), 1);
            let taken = client.alter_offsets(readers(), BTreeMap::from([(topic_partition(0), Offset(0))])).await;
            assert_eq!(taken.expect_err("it has a member").code(), Some(ErrorCode::UNKNOWN_MEMBER_ID));
            consumer.close().await?;
        }
        if if_known(client.delete_group(readers()).await)?.is_some() {
            assert!(client.groups().await?.iter().all(|listed| *listed.id != *readers()));
        }
        Ok(())
    });
}

#[test]
fn commit_succeeds_only_after_joining_the_group() {
    with_client(async |client| {
        produce(&client, vec![record(0, "a"), record(1, "b")]).await?;
        let group = GroupOptions { id: readers(), auto_commit_ms: None, ..GroupOptions::default() };
        let options =
            ConsumerOptions { group: Some(group), reset: AutoOffsetReset::Earliest, ..ConsumerOptions::default() };
        let consumer = client.consumer(options);
        consumer.subscribe([topic()]).await?;
        let early = consumer.commit(BTreeMap::from([(topic_partition(0), Offset(1))])).await;
        assert_eq!(early.expect_err("it is not in the group").code(), Some(ErrorCode::UNKNOWN_MEMBER_ID));
        read(&consumer, 2).await?;
        assert_eq!(consumer.assignment()?, [topic_partition(0), topic_partition(1)].into());
        let offsets = BTreeMap::from([(topic_partition(0), Offset(1)), (topic_partition(1), Offset(1))]);
        assert_eq!(consumer.positions().await?, offsets);
        consumer.commit(offsets.clone()).await?;
        assert_eq!(client.committed_offsets(readers()).await?, offsets);
        consumer.close().await?;
        Ok(())
    });
}

#[test]
fn errors_include_the_brokers_message() {
    with_client(async |client| {
        let set = vec![("max.message.bytes".into(), ConfigChange::Set("100".into()))];
        if if_known(client.alter_configs(ConfigResource::Topic(topic()), set, false).await)?.is_none() {
            return Ok(());
        }
        let long = Box::leak("x".repeat(200).into_boxed_str());
        // Apache Kafka responds before the config reaches its logs.
        let end = Instant::now() + TIMEOUT_MAX;
        let refused = loop {
            match produce(&client, vec![record(0, long)]).await {
                Err(refused) => break refused,
                Ok(_) => assert!(Instant::now() < end, "an oversized record was accepted"),
            }
        };
        assert_eq!(refused.code(), Some(ErrorCode::MESSAGE_TOO_LARGE));
        assert!(is_outside() || refused.to_string().contains("max.message.bytes is 100"), "{refused}");
        let absent = client.topic("no-such-topic").await.expect_err("it was not created");
        assert_eq!(absent.code(), Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
        let node = client.overview().await?.brokers[0].node.0.to_string();
        let brokers = client.configs(ConfigResource::Broker(node.into())).await?;
        assert!(brokers.iter().any(|config| config.name == "log.retention.hours"), "{brokers:?}");
        Ok(())
    });
}

#[test]
fn connect_reports_each_unreachable_server() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let free = || std::net::TcpListener::bind("127.0.0.1:0").and_then(|bound| bound.local_addr()).expect("a free port");
    let (one, other) = (free(), free());
    let failed =
        runtime.block_on(Client::connect(&format!("{one},{other}"))).expect_err("nothing listens at the address");
    let Error::Unreachable { problems } = failed else { panic!("{failed}") };
    let is_tried =
        |address: std::net::SocketAddr| problems.iter().any(|problem| problem.starts_with(&address.to_string()));
    assert!(is_tried(one) && is_tried(other), "{problems:?}");
}

#[tokio::test]
async fn a_connection_that_the_peer_closes_has_that_cause() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let servers = listener.local_addr().expect("it is bound").to_string();
    tokio::spawn(async move { while listener.accept().await.is_ok() {} });
    for protocol in ["PLAINTEXT", "SSL"] {
        let config =
            vltava_client::AdminConfig::from_map([("bootstrap.servers", &*servers), ("security.protocol", protocol)]);
        let client = Client::lazy(config.expect("it is valid")).expect("it is valid");
        let request = wire::ListGroupsRequest::default().into();
        let error = client.call_raw(vltava_client::Target::Any, request, 2000).await.expect_err("no response");
        let may_lack_security = protocol == "PLAINTEXT";
        assert_eq!(client.last_cause(), vltava_client::Cause::ClosedByPeer { may_lack_security }, "{error}");
        assert_eq!(error.to_string().contains("the listener requires"), may_lack_security, "{error}");
    }
}

#[tokio::test]
async fn a_failed_bootstrap_keeps_the_cause_that_suggests_security_settings() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    const TLS_ALERT: [u8; 7] = [0x15, 3, 3, 0, 2, 2, 50];
    let bind = async || tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let (tls, other) = (bind().await, bind().await);
    let [tls_address, other_address] = [&tls, &other].map(|it| it.local_addr().expect("it is bound"));
    for (listener, response) in [(tls, TLS_ALERT), (other, [0xff; 7])] {
        tokio::spawn(async move {
            while let Ok((mut socket, _)) = listener.accept().await {
                let _ = socket.read_u8().await;
                let _ = socket.write_all(&response).await;
                let _ = socket.read_to_end(&mut Vec::new()).await;
            }
        });
    }
    for (servers, cause) in [
        (format!("{tls_address},{other_address}"), vltava_client::Cause::UnexpectedTls),
        (other_address.to_string(), vltava_client::Cause::Other),
    ] {
        let config = vltava_client::AdminConfig::from_map([("bootstrap.servers", servers)]).expect("it is valid");
        let failed = Client::bootstrap(config, vltava_client::Discovery::Brokers).await.expect_err("it is no broker");
        assert_eq!(failed.cause, cause, "{}", failed.error);
    }
}
