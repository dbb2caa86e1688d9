//! Stored offsets, and a stream for each partition.

#[path = "../../examples/concurrent.rs"]
#[expect(dead_code, reason = "its `main`")]
mod example;

use crate::harness::*;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::sleep;
use vltava_client::{Client, Consumer, ConsumerConfig, Error, Offset, PartitionIndex};

fn config(bootstrap: &str, more: &[(&str, &str)]) -> Result<ConsumerConfig, Error> {
    let group = readers();
    let base = [
        ("bootstrap.servers", bootstrap),
        ("group.id", &group),
        ("auto.offset.reset", "smallest"),
        ("auto.commit.interval.ms", "20"),
    ];
    ConsumerConfig::from_librdkafka([&base, more].concat())
}

async fn await_commit(client: &Client, offset: i64) {
    let read = async || client.committed_offsets(readers()).await.ok()?.remove(&topic_partition(0));
    in_time(async {
        while read().await != Some(Offset(offset)) {
            sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
}

#[test]
fn only_stored_offsets_are_committed_and_without_a_poll() {
    with_cluster(async |bootstrap| {
        let client = Client::connect(&bootstrap).await?;
        produce(&client, vec![record(0, "a"); 5]).await?;
        let consumer = Consumer::new(config(&bootstrap, &[("enable.auto.offset.store", "false")])?)?;
        consumer.subscribe([topic()]).await?;
        read(&consumer, 5).await?;
        await_commit(&client, 0).await;
        consumer.store_offset(&topic_partition(0), Offset(1))?;
        await_commit(&client, 2).await;
        assert!(matches!(consumer.store_offset(&topic_partition(7), Offset(1)), Err(Error::NotAssigned { .. })));
        [2, 0, 9].into_iter().try_for_each(|offset| consumer.store_offset(&topic_partition(0), Offset(offset)))?;
        consumer.close().await?;
        await_commit(&client, 3).await;
        Ok(())
    });
}

#[test]
fn a_stalled_stream_delays_no_other_and_a_dropped_one_resumes() {
    with_cluster(async |bootstrap| {
        let client = Client::connect(&bootstrap).await?;
        produce(&client, vec![record(0, "a"); 9000]).await?;
        let small = [("fetch.message.max.bytes", "1000"), ("fetch.max.bytes", "1000")];
        let consumer = Consumer::new(config(&bootstrap, &small)?)?;
        consumer.assign([0, 1].map(|index| (topic_partition(index), Some(Offset(0))))).await?;
        let (mut stalled, mut other) = (consumer.next_partition().await?, consumer.next_partition().await?);
        for offset in (0..3).map(Offset) {
            produce(&client, vec![record(1, "b")]).await?;
            for stream in [&mut stalled, &mut other] {
                assert_eq!(in_time(stream.recv()).await.map(|it| it.offset), Some(offset));
            }
        }
        await_commit(&client, 2).await;
        drop(stalled);
        let mut resumed = in_time(consumer.next_partition()).await?;
        assert_eq!(in_time(resumed.recv()).await.map(|it| it.offset), Some(Offset(2)));
        assert_eq!(in_time(async { tokio::join!(other.recv(), consumer.close()) }).await, (None, Ok(())));
        Ok(())
    });
}

#[test]
fn a_stream_ends_when_its_partition_is_revoked() {
    with_cluster(async |bootstrap| {
        let config = config(&bootstrap, &[("heartbeat.interval.ms", "100")])?;
        let consumer = Consumer::new(config.clone())?;
        consumer.subscribe([topic()]).await?;
        let (mut one, mut two) = (consumer.next_partition().await?, consumer.next_partition().await?);
        let _other = start_member(config, &mpsc::unbounded_channel().0);
        let (one, two, next) = in_time(async { tokio::join!(one.recv(), two.recv(), consumer.next_partition()) }).await;
        assert_eq!((one, two), (None, None));
        next.map(drop)
    });
}

/// Runs the example until the result is dropped. Its runtime then ends without a commit or a request to leave, as in a kill.
fn start_member(config: ConsumerConfig, done: &mpsc::UnboundedSender<(PartitionIndex, Offset)>) -> oneshot::Sender<()> {
    let ((handle, killed), topic, done) = (oneshot::channel(), topic(), done.clone());
    std::thread::spawn(move || {
        run(async {
            let consumer = Consumer::new(config)?;
            consumer.subscribe([topic]).await?;
            let running = example::process_partitions(&consumer, move |(_, partition), record| {
                let done = done.clone();
                async move {
                    sleep(Duration::from_millis(3)).await;
                    let _ = done.send((partition, record.offset));
                }
            });
            tokio::select! { failed = running => failed, _ = killed => Ok(()) }
        });
    });
    handle
}

#[test]
fn the_example_loses_no_record_through_rebalances_and_kills() {
    for strategy in ["range", "cooperative-sticky"] {
        with_cluster(async |bootstrap| {
            produce(&Client::connect(&bootstrap).await?, Vec::from_iter((0..1500).map(|at| record(at % 2, "a"))))
                .await?;
            let options = [
                ("partition.assignment.strategy", strategy),
                ("session.timeout.ms", "6000"),
                ("heartbeat.interval.ms", "100"),
            ];
            let (config, (done, mut processed)) = (config(&bootstrap, &options)?, mpsc::unbounded_channel());
            let (mut members, mut seen, mut deliveries) = (Vec::new(), BTreeSet::new(), 0);
            for (step, until) in [200, 500, 800, 1100, 1500].into_iter().enumerate() {
                match step {
                    2 | 4 => drop(members.remove(0)),
                    _ => members.push(start_member(config.clone(), &done)),
                }
                while seen.len() < until {
                    seen.extend(in_time(processed.recv()).await);
                    deliveries += 1;
                }
            }
            assert!(deliveries < 2500, "without commits, records are repeated: {deliveries}");
            Ok(())
        });
    }
}
