//! Tests transactions at each `transaction.version`.

use crate::harness::*;
use std::collections::BTreeMap;
use std::future::Future;
use std::pin::pin;
use std::task::{Context, Waker};
use std::time::{Duration, Instant};
use vltava_client::{
    Client, ConsumerOptions, Error, ErrorCode, ErrorGroup, FeatureChange, GroupMetadata, Offset, OffsetSpec, Producer,
    ProducerConfig,
};

fn producer(bootstrap: &str, id: &str) -> Result<Producer, Error> {
    let id = format!("{}-{id}", topic());
    Producer::new(ProducerConfig::from_map([("bootstrap.servers", bootstrap), ("transactional.id", &id)])?)
}

/// Whether a transaction is open in a partition.
async fn is_open(client: &Client, partition: i32) -> Result<bool, Error> {
    let each = client.producers([topic_partition(partition)]).await?.remove(0).1?;
    Ok(each.iter().any(|producer| producer.transaction_start.is_some()))
}

/// Waits until a partition has no open transaction: the coordinator responds before the markers are written.
async fn closes(client: &Client, partition: i32) -> Result<(), Error> {
    let end = Instant::now() + TIMEOUT_MAX;
    while is_open(client, partition).await? {
        assert!(Instant::now() < end, "the transaction in {partition} does not end");
    }
    Ok(())
}

/// Only committed transactions take effect, including their offsets.
async fn commits_and_aborts(client: &Client, bootstrap: &str) -> Result<(), Error> {
    let producer = producer(bootstrap, "one")?;
    let early = producer.begin_transaction().expect_err("it was not initialized");
    assert_eq!(early.group(), Some(ErrorGroup::Misuse), "{early}");
    producer.init_transactions().await?;
    let outside = producer.send(record(0, "x")).await.expect_err("no transaction is open");
    assert!(outside.to_string().contains("begin one before sending"), "{outside}");
    let group = GroupMetadata::without_member(readers());
    for (offset, commits) in [(5, true), (6, false), (7, true)] {
        producer.begin_transaction()?;
        let stored = producer.send(record(0, "a")).await?;
        let _stored_with_the_rest = producer.send(record(1, "b")).await?;
        let offsets = BTreeMap::from([(topic_partition(0), Offset(offset).into())]);
        producer.send_offsets_to_transaction(offsets, group.clone()).await?;
        producer.flush().await;
        assert!(stored.await?.offset.is_some());
        assert!(is_open(client, 0).await? && is_open(client, 1).await?);
        if commits { producer.commit_transaction().await? } else { producer.abort_transaction().await? }
    }
    let again = producer.commit_transaction().await.expect_err("none is open");
    assert_eq!(again.group(), Some(ErrorGroup::Misuse), "{again}");
    // An empty transaction commits too.
    producer.begin_transaction()?;
    producer.commit_transaction().await?;
    producer.close().await;
    let end = Instant::now() + TIMEOUT_MAX;
    while client.committed_offsets(readers()).await? != BTreeMap::from([(topic_partition(0), Offset(7))]) {
        assert!(Instant::now() < end, "{:?}", client.committed_offsets(readers()).await?);
    }
    Ok(())
}

/// A `read_committed` consumer waits for open transactions and skips aborted ones.
async fn isolates(client: &Client, bootstrap: &str) -> Result<(), Error> {
    let end = client.list_offsets([topic_partition(0)], OffsetSpec::Latest).await?[&topic_partition(0)];
    let consumer = client.consumer(ConsumerOptions::default());
    consumer.assign([(topic_partition(0), end)]).await?;
    let producer = producer(bootstrap, "three")?;
    producer.init_transactions().await?;
    for (value, commits) in [("aborted", false), ("kept", true)] {
        producer.begin_transaction()?;
        let _stored_with_the_rest = producer.send(record(0, value)).await?;
        producer.flush().await;
        assert!(consumer.poll(Duration::from_millis(200)).await?.is_empty(), "it is open");
        if commits { producer.commit_transaction().await? } else { producer.abort_transaction().await? }
    }
    let values: Vec<_> = read(&consumer, 1).await?.into_iter().filter_map(|record| record.value).collect();
    assert_eq!(values, ["kept"]);
    producer.close().await;
    Ok(())
}

/// A commit continues after its future is dropped, and a second call returns its result.
async fn survives_dropped_futures(client: &Client, bootstrap: &str) -> Result<(), Error> {
    let producer = producer(bootstrap, "two")?;
    producer.init_transactions().await?;
    for _ in 0..5 {
        producer.begin_transaction()?;
        let sent = producer.send(record(1, "c")).await?;
        {
            let commit = pin!(producer.commit_transaction());
            assert!(commit.poll(&mut Context::from_waker(Waker::noop())).is_pending(), "it is not known yet");
        }
        assert!(sent.await?.offset.is_some());
        producer.commit_transaction().await?;
    }
    // Closing the producer aborts its open transaction.
    producer.begin_transaction()?;
    producer.send(record(1, "d")).await?.await?;
    assert!(is_open(client, 1).await?);
    producer.close().await;
    closes(client, 1).await?;
    Ok(())
}

/// A new producer fences the previous one, whose open transaction is aborted.
async fn fences(client: &Client, bootstrap: &str) -> Result<(), Error> {
    let (first, second) = (producer(bootstrap, "three")?, producer(bootstrap, "three")?);
    first.init_transactions().await?;
    first.begin_transaction()?;
    first.send(record(0, "e")).await?.await?;
    second.init_transactions().await?;
    second.begin_transaction()?;
    let sent = first.send(record(0, "f")).await?;
    let fenced = first.commit_transaction().await.expect_err("it is fenced");
    // The partition leader reports only a stale epoch; the coordinator reports the fencing.
    if fenced.group() == Some(ErrorGroup::Abortable) {
        assert_eq!(sent.await.expect_err("it is fenced").code(), Some(ErrorCode::INVALID_PRODUCER_EPOCH));
        let fenced = first.abort_transaction().await.expect_err("it is fenced");
        assert_eq!(fenced.code(), Some(ErrorCode::PRODUCER_FENCED), "{fenced}");
        assert_eq!(fenced.group(), Some(ErrorGroup::ApplicationRecoverable), "{fenced}");
    } else {
        assert_eq!(fenced.group(), Some(ErrorGroup::ApplicationRecoverable), "{fenced}");
    }
    second.send(record(0, "g")).await?.await?;
    second.commit_transaction().await?;
    second.close().await;
    closes(client, 0).await?;
    Ok(())
}

#[test]
fn transactions_are_atomic_at_every_transaction_version() {
    with_cluster(async |bootstrap| {
        let client = Client::connect(&bootstrap).await?;
        let known = client.features().await?.features.get("transaction.version").copied().unwrap_or_default();
        if known.supported.1 == 0 {
            println!("the cluster has no transactions: nothing is tested");
            return Ok(());
        }
        // The state machine's tests cover a level change during a producer's lifetime.
        for level in [known.level, 1, 2, known.level] {
            let now = client.features().await?.features["transaction.version"].level;
            if level != now {
                let change = if level > now { FeatureChange::Upgrade } else { FeatureChange::SafeDowngrade };
                client.update_features(vec![("transaction.version".into(), level)], change, false).await?;
            }
            commits_and_aborts(&client, &bootstrap).await?;
            survives_dropped_futures(&client, &bootstrap).await?;
            fences(&client, &bootstrap).await?;
            client.delete_group(readers()).await?;
        }
        isolates(&client, &bootstrap).await?;
        let consumer = client.consumer(ConsumerOptions { read_committed: false, ..ConsumerOptions::default() });
        consumer.assign([(topic_partition(0), Some(Offset(0)))]).await?;
        let values: Vec<_> = read(&consumer, 4).await?.into_iter().filter_map(|record| record.value).collect();
        assert_eq!(values[..4], ["a", "a", "a", "e"]);
        Ok(())
    });
}
