//! The examples of the producer and consumer guides, followed by the tests that run them.

use crate::harness::*;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use vltava_client::*;

fn create_producer(bootstrap: &str) -> Result<Producer, Error> {
    let options = [("bootstrap.servers", bootstrap), ("compression.type", "zstd")];
    Producer::new(ProducerConfig::from_map(options)?)
}

async fn send_order(producer: &Producer, topic: &str) -> Result<RecordMetadata, DeliveryError> {
    let record = ProducerRecord::new(topic, "2 coffees").key("customer-17").header("source", "web");
    producer.deliver(record).await
}

async fn send_all(producer: &Producer, topic: &str, values: Vec<String>) -> Result<(), Error> {
    let mut deliveries = Vec::new();
    for value in values {
        deliveries.push(producer.send(ProducerRecord::new(topic, value)).await?);
    }
    for delivery in deliveries {
        delivery.await?;
    }
    Ok(())
}

async fn send_and_log(producer: &Producer, record: ProducerRecord) {
    let callback = |result: Result<RecordMetadata, Error>| match result {
        Ok(stored) => println!("partition {}, offset {:?}", stored.partition, stored.offset),
        Err(error) => eprintln!("delivery failed: {error}"),
    };
    producer.send_with(record, callback).await;
}

#[derive(Debug)]
struct ByTenant;

impl Partitioner for ByTenant {
    fn partition(&self, record: &ProducerRecord, topic: &Topic) -> Result<PartitionIndex, String> {
        let key = record.key.as_deref().ok_or("a key is required")?;
        let tenant = key.split(|byte| *byte == b'/').next().unwrap_or(key);
        let count = i32::try_from(topic.partitions.len()).map_err(|error| error.to_string())?;
        Ok(partition_of_key(tenant, count))
    }
}

fn tenant_producer(bootstrap: &str) -> Result<Producer, Error> {
    let mut config = ProducerConfig::from_map([("bootstrap.servers", bootstrap)])?;
    config.options.partitioning = Partitioning::Custom(Arc::new(ByTenant));
    Producer::new(config)
}

async fn send_json(producer: Producer, topic: &str) -> Result<RecordMetadata, Error> {
    let typed = serial::TypedProducer::new(producer, serial::number::<i64>, serial::json::<Vec<u32>>);
    let record = ProducerRecord { topic: topic.into(), ..ProducerRecord::default() };
    typed.send(record, Some(&17), Some(&vec![1, 2, 3])).await?.await
}

async fn transactional_producer(bootstrap: &str, id: &str) -> Result<Producer, Error> {
    let options = [("bootstrap.servers", bootstrap), ("transactional.id", id)];
    let producer = Producer::new(ProducerConfig::from_map(options)?)?;
    producer.init_transactions().await?;
    Ok(producer)
}

async fn send_atomically(producer: &Producer, records: Vec<ProducerRecord>) -> Result<(), Error> {
    producer.begin_transaction()?;
    for record in records {
        if let Err(error) = producer.send(record).await {
            producer.abort_transaction().await?;
            return Err(error);
        }
    }
    // The commit flushes, and fails if any record failed.
    let result = producer.commit_transaction().await;
    if result.as_ref().is_err_and(|error| error.group() == Some(ErrorGroup::Abortable)) {
        producer.abort_transaction().await?;
    }
    result
}

async fn join_group(bootstrap: &str, group: &str, topic: &str) -> Result<Consumer, Error> {
    let consumer = Consumer::new(ConsumerConfig::from_map([
        ("bootstrap.servers", bootstrap),
        ("group.id", group),
        ("auto.offset.reset", "earliest"),
        ("enable.auto.commit", "false"),
    ])?)?;
    consumer.subscribe_to([topic]).await?;
    Ok(consumer)
}

async fn process_and_commit(consumer: &Consumer) -> Result<usize, Error> {
    let records = consumer.poll(Duration::from_secs(1)).await?;
    if records.is_empty() {
        return Ok(0);
    }
    for ((topic, partition), record) in records.iter() {
        println!("{topic}-{partition} at {}: {:?}", record.offset, record.value);
    }
    match consumer.commit_sync().await {
        // The next poll rejoins, and uncommitted records may be delivered again.
        Err(error) if error.is_rebalance() => eprintln!("commit failed: {error}"),
        result => result?,
    }
    Ok(records.count())
}

async fn commit_on_revoke(consumer: &Consumer) {
    let listening = consumer.on_rebalance(async |consumer, rebalance| {
        // Lost partitions may already have a new owner, so it is too late to commit those.
        if let Rebalance::Revoked(_) = rebalance {
            consumer.commit_sync().await?;
        }
        Ok(())
    });
    listening.await;
}

async fn replay(bootstrap: &str, partition: TopicPartition, since: Timestamp) -> Result<Consumer, Error> {
    let consumer = Consumer::new(ConsumerConfig::from_map([("bootstrap.servers", bootstrap)])?)?;
    let offsets = consumer.offsets_for_times(BTreeMap::from([(partition, since)])).await?;
    consumer.assign(offsets).await?;
    Ok(consumer)
}

async fn transform(consumer: &Consumer, producer: &Producer, output: &str) -> Result<usize, Error> {
    let records = consumer.poll(Duration::from_secs(1)).await?;
    if records.is_empty() {
        return Ok(0);
    }
    let group = consumer.group_metadata()?.expect("group.id is set");
    let mut offsets = BTreeMap::new();
    producer.begin_transaction()?;
    for (partition, record) in records.iter() {
        let value = record.value.as_deref().unwrap_or_default().to_ascii_uppercase();
        let _delivery = producer.send(ProducerRecord::new(output, value)).await?;
        offsets.insert(partition.clone(), record.offset.next().into());
    }
    producer.send_offsets_to_transaction(offsets, group).await?;
    producer.commit_transaction().await?;
    Ok(records.count())
}

/// The guides assume a current broker, which an external cluster may not be.
fn with_own_broker<F: Future<Output = Result<(), Error>>>(test: impl FnOnce(String) -> F) {
    if !is_outside() {
        with_cluster(test);
    }
}

/// The values of the next `count` records, sorted.
async fn values(consumer: &Consumer, count: usize) -> Result<Vec<Bytes>, Error> {
    let mut values: Vec<_> = read(consumer, count).await?.into_iter().filter_map(|record| record.value).collect();
    values.sort();
    Ok(values)
}

/// Repeats a step until it has processed `count` records.
async fn process(count: usize, step: impl AsyncFn() -> Result<usize, Error>) -> Result<(), Error> {
    let (mut processed, deadline) = (0, Instant::now() + TIMEOUT_MAX);
    while processed < count {
        assert!(Instant::now() < deadline, "processed {processed} of {count} records");
        processed += step().await?;
    }
    assert_eq!(processed, count);
    Ok(())
}

#[test]
fn the_producer_examples_deliver_their_records() {
    with_own_broker(async |bootstrap| {
        let producer = create_producer(&bootstrap)?;
        assert_eq!(send_order(&producer, &topic()).await?.partition, partition_of_key(b"customer-17", 2));
        send_all(&producer, &topic(), vec!["a".into(), "b".into()]).await?;
        send_json(producer.clone(), &topic()).await?;
        send_and_log(&producer, record(0, "c")).await;
        producer.close().await;
        let consumer = join_group(&bootstrap, &readers(), &topic()).await?;
        assert_eq!(values(&consumer, 5).await?, ["2 coffees", "[1,2,3]", "a", "b", "c"]);

        let (producer, keyless) = (tenant_producer(&bootstrap)?, ProducerRecord::new(topic(), "x"));
        for id in 0..8 {
            let stored = producer.deliver(keyless.clone().key(format!("acme/{id}"))).await?;
            assert_eq!(stored.partition, partition_of_key(b"acme", 2));
        }
        let rejected = producer.send(keyless).await.expect_err("it has no key");
        assert_eq!(rejected.code(), Some(ErrorCode::INVALID_RECORD));
        Ok(())
    });
}

#[test]
fn the_consumer_examples_commit_and_replay() {
    with_own_broker(async |bootstrap| {
        let client = Client::connect(&bootstrap).await?;
        produce(&client, vec![record(0, "a").timestamp(Timestamp(1000))]).await?;
        let consumer = join_group(&bootstrap, &readers(), &topic()).await?;
        process(1, async || process_and_commit(&consumer).await).await?;
        assert_eq!(client.committed_offsets(readers()).await?[&topic_partition(0)], Offset(1));

        commit_on_revoke(&consumer).await;
        produce(&client, vec![record(0, "b")]).await?;
        assert_eq!(values(&consumer, 1).await?, ["b"]);
        consumer.mark_processed();
        consumer.close().await?;
        assert_eq!(client.committed_offsets(readers()).await?[&topic_partition(0)], Offset(2));

        assert_eq!(values(&replay(&bootstrap, topic_partition(0), Timestamp(2000)).await?, 1).await?, ["b"]);
        Ok(())
    });
}

#[test]
fn the_transaction_examples_process_each_record_once_despite_failures() {
    with_own_broker(async |bootstrap| {
        let (client, output) = (Client::connect(&bootstrap).await?, format!("{}-output", topic()));
        client.create_topic(NewTopic { name: output.as_str().into(), ..NewTopic::default() }).await?;
        let producer = transactional_producer(&bootstrap, &output).await?;
        let too_large = ProducerRecord::new(topic(), vec![0_u8; 2 << 20]);
        let failed = send_atomically(&producer, vec![record(0, "aborted"), too_large]).await;
        assert_eq!(failed.expect_err("a record is too large").code(), Some(ErrorCode::MESSAGE_TOO_LARGE));
        send_atomically(&producer, vec![record(0, "a"), record(1, "b")]).await?;

        let successor = transactional_producer(&bootstrap, &output).await?;
        let consumer = join_group(&bootstrap, &readers(), &topic()).await?;
        let fenced = process(2, async || transform(&consumer, &producer, &output).await).await;
        assert!(matches!(fenced, Err(Error::Transaction(_))), "{fenced:?}");
        consumer.close().await?;
        producer.close().await;

        let consumer = join_group(&bootstrap, &readers(), &topic()).await?;
        process(2, async || transform(&consumer, &successor, &output).await).await?;
        assert_eq!(consumer.committed([topic_partition(1)]).await?[&topic_partition(1)], Offset(1));
        assert_eq!(values(&join_group(&bootstrap, &output, &output).await?, 2).await?, ["A", "B"]);
        Ok(())
    });
}
