//! Tests share consumers with the embedded broker's clock and faults.

use crate::{create, run, send};
use std::time::Duration;
use vltava_client::{
    AcknowledgeType, AcknowledgementMode, Client, ConfigChange, ConfigResource, ConsumerOptions, Error, ErrorCode,
    NewTopic, Offset, PartitionIndex, ShareConsumer, ShareConsumerOptions, ShareRecord,
};
use vltava_testing::{Options, TestBroker, TestCluster};

const TIMEOUT: Duration = Duration::from_secs(30);

/// Creates the topic `jobs` with one record, and a member of the group `workers`.
async fn queue(client: &Client, replicas: i16, configs: &[(&str, &str)]) -> Result<ShareConsumer, Error> {
    create(client, "jobs", replicas).await?;
    send(client, "jobs", "first").await?;
    let configs = configs.iter().chain([&("share.auto.offset.reset", "earliest")]);
    let changes = configs.map(|(name, value)| ((*name).into(), ConfigChange::Set((*value).into())));
    client.alter_configs(ConfigResource::Group("workers".into()), changes.collect(), false).await?;
    member(client)
}

fn member(client: &Client) -> Result<ShareConsumer, Error> {
    let acknowledgement_mode = AcknowledgementMode::Explicit;
    let options = ShareConsumerOptions { group_id: "workers".into(), acknowledgement_mode, ..Default::default() };
    let consumer = client.share_consumer(options)?;
    consumer.subscribe(["jobs"])?;
    Ok(consumer)
}

async fn settle(consumer: &ShareConsumer, record: &ShareRecord, kind: AcknowledgeType) -> Result<(), Error> {
    consumer.acknowledge(record, kind)?;
    consumer.commit_sync().await?.into_values().collect()
}

async fn expire_lock(broker: &TestBroker, consumer: &ShareConsumer) -> Result<(), Error> {
    let first = consumer.poll(TIMEOUT).await?;
    broker.clock().advance(Duration::from_secs(31));
    consumer.acknowledge(&first[0], AcknowledgeType::Accept)?;
    let results = consumer.commit_sync().await?;
    assert!(results[&first[0].partition].is_err(), "the lock has expired");
    broker.clock().advance(Duration::from_secs(2)); // Beyond the retry back-off.
    let again = consumer.poll(TIMEOUT).await?;
    assert_eq!((again[0].offset, again[0].delivery_count), (first[0].offset, 2));
    Ok(())
}

#[test]
fn the_manual_shows_this_example() {
    let page = include_str!("../../../../docs/testing.md");
    let example = page.split("```").filter_map(|block| block.strip_prefix("rust")).last().expect("it has examples");
    assert!(example.contains("expire_lock") && include_str!("share.rs").contains(example), "{example}");
}

fn check_redelivery(broker: &TestBroker) {
    run(async {
        let consumer = queue(&Client::connect(&broker.bootstrap_servers()).await?, 1, &[]).await?;
        expire_lock(broker, &consumer).await?;
        consumer.close().await
    });
}

#[test]
fn an_expired_lock_redelivers_the_record() {
    check_redelivery(&TestBroker::start());
}

#[test]
fn a_share_group_works_with_a_paused_clock() {
    check_redelivery(&Options::new().paused_clock().start());
}

#[test]
fn a_renewed_lock_outlasts_its_duration() {
    let broker = TestBroker::start();
    run(async {
        let consumer = queue(&Client::connect(&broker.bootstrap_servers()).await?, 1, &[]).await?;
        let records = consumer.poll(TIMEOUT).await?;
        // This also outlasts the member's session, which does not affect its locks.
        for _ in 0..4 {
            broker.clock().advance(Duration::from_secs(20));
            settle(&consumer, &records[0], AcknowledgeType::Renew).await?;
        }
        settle(&consumer, &records[0], AcknowledgeType::Accept).await?;
        consumer.close().await
    });
}

#[test]
fn a_record_whose_locks_keep_expiring_becomes_a_dead_letter() {
    let broker = TestBroker::start();
    run(async {
        let client = Client::connect(&broker.bootstrap_servers()).await?;
        let configs = vec![("errors.deadletterqueue.group.enable".into(), "true".into())];
        client
            .create_topic(NewTopic { name: "dlq.jobs".into(), partitions: Some(1), configs, ..NewTopic::default() })
            .await?;
        let configs = [
            ("share.delivery.count.limit", "2"),
            ("errors.deadletterqueue.topic.name", "dlq.jobs"),
            ("errors.deadletterqueue.copy.record.enable", "true"),
        ];
        let consumer = queue(&client, 1, &configs).await?;
        expire_lock(&broker, &consumer).await?;
        broker.clock().advance(Duration::from_secs(31));
        let reader = client.consumer(ConsumerOptions::default());
        reader.assign([(("dlq.jobs".into(), PartitionIndex(0)), Some(Offset(0)))]).await?;
        let letters = reader.poll(TIMEOUT).await?;
        let (_, letter) = letters.iter().next().expect("there is a dead letter");
        assert_eq!(letter.value.as_deref(), Some(&b"first"[..]));
        assert!(letter.headers.contains(&("__dlq.errors.delivery.count".into(), Some("2".into()))), "{letter:?}");
        consumer.close().await
    });
}

#[test]
fn a_lost_connection_fails_the_acknowledgement_and_redelivers_the_record() {
    let broker = TestBroker::start();
    run(async {
        let client = Client::connect(&broker.bootstrap_servers()).await?;
        let consumer = queue(&client, 1, &[]).await?;
        let (sender, mut outcomes) = tokio::sync::mpsc::unbounded_channel();
        consumer.set_acknowledgement_callback(move |outcome| drop(sender.send(outcome)))?;
        let records = consumer.poll(TIMEOUT).await?;
        broker.network().disconnect_all();
        // Connections close one by one. The redelivery shows that the session's has closed.
        let other = member(&client)?;
        assert_eq!(other.poll(TIMEOUT).await?[0].delivery_count, 2);
        consumer.acknowledge(&records[0], AcknowledgeType::Accept)?;
        consumer.commit_async()?;
        let outcome = outcomes.recv().await.expect("the callback is set");
        assert_eq!(outcome.offsets, [Offset(0)]);
        let error = outcome.result.expect_err("the session has ended");
        assert!(
            error.code() == Some(ErrorCode::SHARE_SESSION_NOT_FOUND) || matches!(error, Error::Disconnected { .. })
        );
        other.close().await?;
        assert_eq!(consumer.poll(TIMEOUT).await?[0].delivery_count, 3);
        consumer.close().await
    });
}

#[test]
fn consumption_continues_after_the_leader_stops() {
    let mut cluster = TestCluster::start(3, &Options::new());
    run(async {
        let client = Client::connect(&cluster.bootstrap_servers()).await?;
        let consumer = queue(&client, 3, &[]).await?;
        let first = consumer.poll(TIMEOUT).await?;
        settle(&consumer, &first[0], AcknowledgeType::Accept).await?;
        send(&client, "jobs", "second").await?;
        let second = consumer.poll(TIMEOUT).await?;
        let leader = client.topic("jobs").await?.partitions[0].leader.expect("it has a leader");
        cluster.brokers[usize::try_from(leader.0 - 1).expect("ids start at 1")].stop();
        assert!(settle(&consumer, &second[0], AcknowledgeType::Accept).await.is_err());
        let again = consumer.poll(TIMEOUT).await?;
        assert_eq!(again.iter().map(|record| record.offset).collect::<Vec<_>>(), [Offset(1)]);
        settle(&consumer, &again[0], AcknowledgeType::Accept).await?;
        consumer.close().await
    });
}
