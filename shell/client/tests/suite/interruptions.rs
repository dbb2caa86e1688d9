//! A consumer whose futures are cancelled or left pending, and whose listener or deserializer misbehaves.

use crate::harness::*;
use futures_util::{FutureExt, StreamExt};
use std::panic::AssertUnwindSafe;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use vltava_client::*;

/// Slowly rewinds partition 0 and pauses the other, and never finishes a revocation.
struct Rewind {
    panics_first: bool,
}

impl RebalanceListener for Rewind {
    fn assigned<'a>(&'a mut self, consumer: &'a Consumer, partitions: &'a [TopicPartition]) -> RebalanceFuture<'a> {
        Box::pin(async move {
            consumer.pause([partitions[1].clone()]).expect("it is assigned");
            sleep(Duration::from_millis(300)).await;
            assert!(!std::mem::take(&mut self.panics_first), "a bug in a listener");
            assert!(matches!(consumer.poll(Duration::ZERO).await, Err(Error::BadOption(_))));
            consumer.seek(partitions[0].clone(), Offset(0)).await.expect("it is assigned");
        })
    }

    fn revoked<'a>(&'a mut self, _: &'a Consumer, _: &'a [TopicPartition]) -> RebalanceFuture<'a> {
        Box::pin(std::future::pending())
    }
}

#[test]
fn assigned_completes_despite_cancelled_polls_and_a_panic_but_close_is_bounded() {
    with_cluster(async |bootstrap| {
        produce(&Client::connect(&bootstrap).await?, vec![record(0, "a")]).await?;
        let consumer = member(&bootstrap, &[("auto.offset.reset", "latest")]).await?;
        consumer.set_listener(Rewind { panics_first: true }).await;
        let poll = async || loop {
            if let Ok(records) = timeout(Duration::from_millis(20), consumer.poll(TIMEOUT_MAX)).await {
                return records;
            }
        };
        assert!(in_time(AssertUnwindSafe(poll()).catch_unwind()).await.is_err());
        assert_eq!(in_time(poll()).await?.count(), 1);
        assert_eq!(consumer.paused()?, [topic_partition(1)].into());
        let closed = in_time(consumer.close_within(Duration::from_millis(100))).await;
        assert!(matches!(closed, Err(Error::TimedOut { .. })), "{closed:?}");
        Ok(())
    });
}

#[test]
fn a_pending_stream_neither_counts_as_polling_nor_blocks_unsubscribe() {
    with_cluster(async |bootstrap| {
        produce(&Client::connect(&bootstrap).await?, vec![record(0, "a")]).await?;
        let consumer = member(&bootstrap, &[("max.poll.interval.ms", "3000")]).await?;
        let mut stream = consumer.stream();
        in_time(stream.next()).await.expect("it has not ended")?;
        assert!(stream.next().now_or_never().is_none());
        until(|| consumer.assignment().is_ok_and(|partitions| partitions.is_empty())).await;
        in_time(consumer.unsubscribe()).await
    });
}

#[test]
fn a_partition_end_is_reported_after_its_records_and_again_after_more() {
    with_client(async |client| {
        let consumer = client.consumer(ConsumerOptions::default());
        consumer.assign([(topic_partition(0), Some(Offset(0)))]).await?;
        assert_eq!(in_time(consumer.next_partition_end()).await?, (topic_partition(0), Offset(0)));
        produce(&client, vec![record(0, "a"); 2]).await?;
        assert!(consumer.next_partition_end().now_or_never().is_none());
        assert_eq!(in_time(consumer.stream().take(2).count()).await, 2);
        assert_eq!(in_time(consumer.next_partition_end()).await?, (topic_partition(0), Offset(2)));
        Ok(())
    });
}

#[test]
fn a_panicking_deserializer_loses_no_record_and_its_failure_can_be_skipped() {
    with_client(async |client| {
        produce(&client, vec![record(0, "1"), record(0, "x"), record(0, "3")]).await?;
        let parse = |topic: &str, data: Option<&Bytes>| Ok(serial::read_json::<u8>(topic, data).expect("a number"));
        let typed = serial::TypedConsumer::new(client.consumer(ConsumerOptions::default()), serial::read_bytes, parse);
        typed.consumer.assign([(topic_partition(0), Some(Offset(0)))]).await?;
        assert_eq!(typed.poll(TIMEOUT_MAX).await?[0].value, 1);
        assert!(matches!(typed.poll(TIMEOUT_MAX).await, Err(Error::Serialization(_))));
        let failure = typed.last_failure().expect("the poll has failed");
        typed.consumer.seek(failure.partition, failure.record.offset.next()).await?;
        assert_eq!((typed.poll(TIMEOUT_MAX).await?[0].value, typed.last_failure()), (3, None));
        Ok(())
    });
}

#[test]
fn a_listener_runs_in_the_task_of_a_poll_that_is_not_cancelled() {
    tokio::task_local!(static START: Offset);
    struct SeekToStart;
    impl RebalanceListener for SeekToStart {
        fn assigned<'a>(&'a mut self, consumer: &'a Consumer, partitions: &'a [TopicPartition]) -> RebalanceFuture<'a> {
            Box::pin(async move {
                sleep(Duration::from_millis(300)).await;
                assert_eq!(
                    consumer.committed(partitions.to_vec()).await,
                    Ok([].into()),
                    "nothing is committed before the seek"
                );
                consumer.seek(partitions[0].clone(), START.get()).await.expect("it is assigned");
            })
        }
    }
    with_cluster(async |bootstrap| {
        produce(&Client::connect(&bootstrap).await?, vec![record(0, "a"); 2]).await?;
        let consumer = member(&bootstrap, &[("auto.commit.interval.ms", "10")]).await?;
        consumer.set_listener(SeekToStart).await;
        let _stream = START.scope(Offset(1), in_time(consumer.next_partition())).await?;
        assert_eq!(consumer.position(&topic_partition(0))?, Some(Offset(1)));
        Ok(())
    });
}

#[test]
fn a_recreated_topic_is_read_from_its_start() {
    // Old brokers have no topic ids.
    if is_outside() {
        return;
    }
    with_client(async |client| {
        produce(&client, vec![record(0, "old")]).await?;
        let consumer = client.consumer(ConsumerOptions::default());
        consumer.assign([(topic_partition(0), Some(Offset(0)))]).await?;
        read(&consumer, 1).await?;
        consumer.pause([topic_partition(0)])?;
        client.delete_topic(topic()).await?;
        client.create_topic(NewTopic { name: topic(), ..NewTopic::default() }).await?;
        produce(&client, vec![record(0, "first"), record(0, "second")]).await?;
        consumer.resume([topic_partition(0)])?;
        assert_eq!(read(&consumer, 1).await?[0].value, Some("first".into()));
        Ok(())
    });
}

#[test]
fn a_static_member_that_restarts_within_a_cooperative_rebalance_strands_no_partition() {
    struct Crash(tokio::sync::mpsc::UnboundedSender<()>);
    impl RebalanceListener for Crash {
        fn revoked<'a>(&'a mut self, _: &'a Consumer, _: &'a [TopicPartition]) -> RebalanceFuture<'a> {
            let _ = self.0.send(());
            Box::pin(std::future::pending())
        }
    }
    // Old brokers have no static members.
    if is_outside() {
        return;
    }
    with_cluster(async |bootstrap| {
        let start = async |id| {
            let strategy = ("partition.assignment.strategy", "cooperative-sticky");
            member(&bootstrap, &[strategy, ("group.instance.id", id), ("heartbeat.interval.ms", "100")]).await
        };
        let owns = |consumer: &Consumer, count| consumer.assignment().is_ok_and(|it| it.len() == count);
        let (first, second, (revoking, mut revoked)) =
            (start("a").await?, start("b").await?, tokio::sync::mpsc::unbounded_channel());
        first.set_listener(Crash(revoking)).await;
        let join = async {
            until(|| owns(&first, 2)).await;
            second.poll(Duration::MAX).await
        };
        tokio::select! {
            _ = in_time(revoked.recv()) => {}
            polled = async { tokio::try_join!(first.poll(Duration::MAX), join) } => panic!("{polled:?}"),
        }
        drop(first);
        let first = start("a").await?;
        tokio::select! {
            () = until(|| owns(&first, 1) && owns(&second, 1)) => Ok(()),
            polled = async { tokio::try_join!(first.poll(Duration::MAX), second.poll(Duration::MAX)) } => panic!("{polled:?}"),
        }
    });
}
