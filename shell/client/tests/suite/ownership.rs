//! A consumer that stops being the owner of its partitions, because it closes, stalls or is cut off.

use crate::harness::*;
use futures_util::StreamExt;
use server::Server;
use server::config::{Config, Options};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;
use vltava_client::*;

async fn committed(client: &Client) -> Result<Option<i64>, Error> {
    Ok(client.committed_offsets(readers()).await?.get(&topic_partition(0)).map(|offset| offset.0))
}

#[test]
fn a_commits_metadata_can_be_read_and_outlasts_automatic_commits_of_its_offset() {
    with_cluster(async |bootstrap| {
        produce(&Client::connect(&bootstrap).await?, vec![record(0, "a"); 2]).await?;
        let start = async || {
            let consumer = member(&bootstrap, &[]).await?;
            consumer.assign([(topic_partition(0), None)]).await.map(|()| consumer)
        };
        let commit = OffsetAndMetadata { metadata: "state".into(), ..Offset(1).into() };
        start().await?.commit(BTreeMap::from([(topic_partition(0), commit)])).await?;
        for (is_processed, expected) in [(false, (1, "state")), (true, (2, ""))] {
            let consumer = start().await?;
            read(&consumer, 1).await?;
            if is_processed {
                consumer.mark_processed();
            }
            consumer.close().await?;
            let commits = start().await?.committed_with_metadata([topic_partition(0), topic_partition(1)]).await?;
            assert_eq!(Vec::from_iter(commits.values().map(|it| (it.offset.0, it.metadata.as_str()))), [expected]);
        }
        Ok(())
    });
}

#[test]
fn a_stalled_worker_cannot_commit_its_transaction_but_a_manual_assignment_can() {
    with_cluster(async |bootstrap| {
        let client = Client::connect(&bootstrap).await?;
        produce(&client, vec![record(0, "a")]).await?;
        let producer = client.producer(ProducerOptions { transactional_id: Some(topic()), ..Default::default() });
        producer.init_transactions().await?;
        let consumer = member(&bootstrap, &[("enable.auto.commit", "false"), ("max.poll.interval.ms", "3000")]).await?;
        read(&consumer, 1).await?;
        let send_offsets = async || {
            producer.begin_transaction()?;
            producer.deliver(record(1, "output")).await?;
            let group = consumer.group_metadata()?.expect("it has a group");
            producer.send_offsets_to_transaction([(topic_partition(0), Offset(1).into())].into(), group).await
        };
        until(|| consumer.assignment().is_ok_and(|partitions| partitions.is_empty())).await;
        let fenced = send_offsets().await.expect_err("it has left its group");
        assert!(fenced.is_rebalance() && fenced.group() == Some(ErrorGroup::Abortable), "{fenced}");
        assert_eq!(producer.commit_transaction().await, Err(fenced));
        producer.abort_transaction().await?;

        consumer.assign([(topic_partition(1), Some(Offset(0)))]).await?;
        send_offsets().await?;
        producer.commit_transaction().await?;
        assert!(read(&consumer, 1).await?[0].offset > Offset(0), "the aborted output is hidden by default");
        assert_eq!(consumer.committed([topic_partition(0)]).await?[&topic_partition(0)], Offset(1));
        Ok(())
    });
}

#[test]
fn a_member_without_its_broker_loses_its_partitions_after_the_groups_session_timeout() {
    let directory = format!("{}/ownership-{}", env!("CARGO_TARGET_TMPDIR"), std::process::id());
    let set = [
        "vltava.http.listen=127.0.0.1:0",
        "group.consumer.min.session.timeout.ms=7000",
        "group.consumer.session.timeout.ms=7000",
        "group.consumer.min.heartbeat.interval.ms=500",
        "group.consumer.heartbeat.interval.ms=500",
    ];
    let (listen, data_dir) = (Some("127.0.0.1:0".to_owned()), Some(directory.clone().into()));
    let options = Options { listen, data_dir, set: set.map(str::to_owned).to_vec(), ..Options::default() };
    let config = Config::read(&options, &[]).expect("the settings are valid");
    let server = Server::start(config, None, || None).expect("the port is free");
    run(async {
        let client = Client::connect(&server.addresses()[0].to_string()).await?;
        client.create_topic(NewTopic { name: "t".into(), partitions: Some(1), ..NewTopic::default() }).await?;
        produce(&client, vec![ProducerRecord::new("t", "a"); 2]).await?;
        let mut members = Vec::new();
        for (id, protocol) in [("classic", GroupProtocol::Classic), ("consumer", GroupProtocol::Consumer)] {
            let mut group = GroupOptions { id: id.into(), protocol, ..GroupOptions::default() };
            (group.session_timeout_ms, group.heartbeat_ms) = (7000, 500);
            let reset = AutoOffsetReset::Earliest;
            let consumer = client.consumer(ConsumerOptions { group: Some(group), reset, ..Default::default() });
            consumer.subscribe_to(["t"]).await?;
            let mut stream = in_time(consumer.next_partition()).await?;
            in_time(stream.recv()).await.expect("the partition is assigned");
            members.push((consumer, stream));
        }
        assert!(server.stop().is_ok());
        for (consumer, mut stream) in members {
            // Less than the 45 s that apply if the group's timeout is unknown.
            let lost = until(|| consumer.assignment().is_ok_and(|partitions| partitions.is_empty()));
            tokio::time::timeout(TIMEOUT_MAX, lost).await.expect("the session expires");
            assert_eq!(stream.recv().await, None, "the buffered record is dropped");
        }
        Ok(())
    });
    std::fs::remove_dir_all(directory).expect("the broker has stopped");
}

#[test]
fn close_commits_no_record_that_may_be_unprocessed() {
    with_cluster(async |bootstrap| {
        let client = Client::connect(&bootstrap).await?;
        produce(&client, vec![record(0, "a"); 400]).await?;

        let consumer = member(&bootstrap, &[]).await?;
        read(&consumer, 1).await?;
        consumer.close().await?;
        assert_eq!(committed(&client).await?, Some(0), "poll");

        let typed = serial::TypedConsumer::new(member(&bootstrap, &[]).await?, serial::read_bytes, serial::read_text);
        assert!(!typed.poll(TIMEOUT_MAX).await?.is_empty());
        typed.consumer.close().await?;
        assert_eq!(committed(&client).await?, Some(0), "typed");

        let consumer = blocking::Consumer::from(member(&bootstrap, &[("enable.auto.commit", "false")]).await?);
        consumer.on_rebalance(async |consumer, _| Ok(consumer.commit_sync().await?));
        assert!(!consumer.poll(TIMEOUT_MAX)?.is_empty());
        consumer.close()?;
        assert_eq!(committed(&client).await?, Some(0), "blocking, with a listener that commits");

        let consumer = member(&bootstrap, &[]).await?;
        assert_eq!(in_time(consumer.stream().take(4).count()).await, 4);
        consumer.close().await?;
        assert_eq!(committed(&client).await?, Some(3), "stream");

        let consumer = member(&bootstrap, &[]).await?;
        consumer.assign([(topic_partition(0), None)]).await?;
        let mut stream = in_time(consumer.next_partition()).await?;
        assert_eq!(in_time(stream.by_ref().take(4).count()).await, 4);
        consumer.close().await?;
        assert_eq!(committed(&client).await?, Some(6), "partition stream");
        Ok(())
    });
}

#[test]
fn a_lost_partition_reports_no_error_about_its_position() {
    with_cluster(async |bootstrap| {
        produce(&Client::connect(&bootstrap).await?, vec![record(0, "a")]).await?;
        let consumer = member(&bootstrap, &[("auto.offset.reset", "none"), ("max.poll.interval.ms", "3000")]).await?;
        let has_stalled = Arc::new(AtomicBool::new(false));
        let listening = consumer.on_rebalance(async move |consumer, _| {
            if !has_stalled.swap(true, Ordering::Relaxed) {
                until(|| consumer.assignment().is_ok_and(|partitions| partitions.is_empty())).await;
            }
            // It fails only if the partitions are lost again.
            let _ = consumer.seek_to_beginning(consumer.assignment()?).await;
            Ok(())
        });
        listening.await;
        assert_eq!(read(&consumer, 1).await?[0].offset, Offset(0));
        Ok(())
    });
}

#[test]
fn close_reports_that_it_could_not_commit() {
    with_cluster(async |bootstrap| {
        produce(&Client::connect(&bootstrap).await?, vec![record(0, "a")]).await?;
        let stalled = member(&bootstrap, &[("max.poll.interval.ms", "3000")]).await?;
        read(&stalled, 1).await?;
        until(|| stalled.assignment().is_ok_and(|partitions| partitions.is_empty())).await;
        assert!(stalled.close().await.is_err_and(|error| error.is_rebalance()));

        // The coordinator refuses a commit from outside while the group has a member.
        let (owner, outsider) = (member(&bootstrap, &[]).await?, member(&bootstrap, &[]).await?);
        read(&owner, 1).await?;
        outsider.assign([(topic_partition(0), Some(Offset(0)))]).await?;
        read(&outsider, 1).await?;
        assert_eq!(outsider.close().await.map_err(|error| error.code()), Err(Some(ErrorCode::UNKNOWN_MEMBER_ID)));
        owner.close().await
    });
}

#[test]
fn a_listener_closure_sees_its_assignment_and_its_errors_reach_the_application() {
    with_cluster(async |bootstrap| {
        let client = Client::connect(&bootstrap).await?;
        produce(&client, vec![record(0, "a")]).await?;
        let consumer = member(&bootstrap, &[("auto.offset.reset", "latest")]).await?;
        let (is_down, (sender, mut calls)) = (Arc::new(AtomicBool::new(true)), mpsc::unbounded_channel());
        let store = is_down.clone();
        let listening = consumer.on_rebalance(async move |consumer, rebalance| {
            sender.send(rebalance)?;
            if store.load(Ordering::Relaxed) {
                return Err("the store is down".into());
            }
            Ok(consumer.seek_to_beginning(consumer.assignment()?).await?)
        });
        listening.await;
        consumer.subscribe([topic()]).await?;
        let failure = Error::Listener("the store is down".to_owned());
        assert_eq!(consumer.poll(TIMEOUT_MAX).await.err(), Some(failure.clone()));
        is_down.store(false, Ordering::Relaxed);
        assert_eq!(read(&consumer, 1).await?[0].offset, Offset(0));
        assert!(consumer.poll(Duration::ZERO).await?.is_empty());
        is_down.store(true, Ordering::Relaxed);
        assert_eq!(consumer.close().await, Err(failure));
        assert_eq!(client.group(readers()).await?.members.len(), 0);
        let both = vec![topic_partition(0), topic_partition(1)];
        for expected in [Rebalance::Assigned, Rebalance::Assigned, Rebalance::Revoked] {
            assert_eq!(calls.try_recv().ok(), Some(expected(both.clone())));
        }
        Ok(())
    });
}
