//! The order of waiting sends, `try_send`, and callbacks that misbehave.

use crate::harness::*;
use futures_util::future::join_all;
use futures_util::{FutureExt, StreamExt, stream};
use std::sync::mpsc;
use std::time::Duration;
use vltava_client::*;

/// Its buffer holds about 30 records.
fn small_producer(bootstrap: &str, more: &[(&str, &str)]) -> Result<Producer, Error> {
    Producer::new(ProducerConfig::from_map(
        [&[("bootstrap.servers", bootstrap), ("buffer.memory", "1000")], more].concat(),
    )?)
}

#[track_caller]
fn assert_in_order<E: std::fmt::Debug>(results: Vec<Result<RecordMetadata, E>>) {
    let offsets = Vec::from_iter(results.into_iter().map(|result| result.expect("it is stored").offset));
    assert!(offsets.is_sorted(), "{offsets:?}");
}

#[test]
fn concurrent_sends_keep_their_order() {
    with_cluster(async |bootstrap| {
        for buffer_bytes in ["1000", "1000000"] {
            let producer = small_producer(&bootstrap, &[("buffer.memory", buffer_bytes)])?;
            let calls = || (0..500).map(|_| producer.deliver(record(0, "a")));
            assert_in_order(join_all(calls()).await);
            assert_in_order(stream::iter(calls()).buffered(200).collect().await);
            // All of them miss their turn.
            let block = async { std::thread::sleep(Duration::from_millis(600)) };
            assert_in_order(tokio::join!(join_all(calls()), block).0);
        }
        Ok(())
    });
}

#[test]
fn a_send_that_is_not_polled_blocks_no_other_and_can_be_cancelled() {
    with_cluster(async |bootstrap| {
        let producer = small_producer(&bootstrap, &[])?;
        let (mut suspended, mut missing) =
            (Box::pin(producer.send(record(0, "a"))), Box::pin(producer.send(record(9, "a"))));
        assert!(suspended.as_mut().now_or_never().is_none() && missing.as_mut().now_or_never().is_none());
        tokio::select! {
            stored = producer.deliver(record(0, "b")) => assert_eq!(stored?.offset, Some(Offset(0))),
            result = &mut missing => panic!("{result:?}"),
        }
        drop(suspended);
        let unknown = async { producer.try_send(record(9, "c"))?.await }.await.expect_err("there is no such partition");
        assert_eq!(unknown.code(), Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
        assert_eq!(producer.try_send(record(0, "c"))?.await?.offset, Some(Offset(1)));
        Ok(())
    });
}

#[test]
fn try_send_keeps_the_order_before_metadata_is_known_and_joins_the_transaction() {
    with_cluster(async |bootstrap| {
        let topic = topic();
        let options = [("transactional.id", &*topic), ("linger.ms", "60000"), ("buffer.memory", "2000")];
        let producer = small_producer(&bootstrap, &options)?;
        producer.init_transactions().await?;
        producer.begin_transaction()?;
        let deliveries = [producer.try_send(record(0, "a"))?, producer.try_send(record(0, "b"))?];
        // A cancelled commit continues.
        drop(producer.commit_transaction().now_or_never());
        assert_in_order(join_all(deliveries).await);
        assert_eq!(read(&member(&bootstrap, &[("isolation.level", "read_committed")]).await?, 2).await?.len(), 2);
        Ok(())
    });
}

#[test]
fn try_send_is_bounded_and_times_out_without_a_broker() {
    run(async {
        let bootstrap = crate::fake::broker(|_, _| None).await;
        let producer = small_producer(&bootstrap, &[("request.timeout.ms", "1000"), ("delivery.timeout.ms", "2000")])?;
        let send = |bytes| producer.try_send(ProducerRecord::new("t", vec![0; bytes]));
        let accepted = send(600)?;
        assert!(matches!(send(600), Err(TrySendError::Full(_))));
        assert!(matches!(send(2000), Err(TrySendError::Failed(_))));
        in_time(producer.flush()).await;
        assert!(matches!(accepted.now_or_never(), Some(Err(Error::TimedOut { .. }))));
        let accepted = send(600)?;
        assert!(producer.close_within(Duration::ZERO).await.is_err());
        assert_eq!(accepted.now_or_never(), Some(Err(Error::Closed)));
        Ok(())
    });
}

#[test]
fn records_without_metadata_count_as_buffered_and_keep_no_larger_buffer_alive() {
    run(async {
        let producer = small_producer(&crate::fake::broker(|_, _| None).await, &[("buffer.memory", "100000")])?;
        let source = Bytes::from(vec![b'a'; 1 << 20]);
        let part = || source.slice(..10);
        let topic = Text::from_bytes(part()).expect("it is ASCII");
        let record = ProducerRecord::new(topic.clone(), part()).key(part()).header(topic, part());
        let count = (0..10_000).take_while(|_| producer.try_send(record.clone()).is_ok()).count();
        drop(record);
        assert!(source.is_unique());
        let metrics = producer.metrics();
        assert!(
            (99_000..=100_000).contains(&metrics.bytes_buffered) && metrics.records_buffered == count,
            "{metrics:?}"
        );
        assert!(producer.clone().close_within(Duration::ZERO).await.is_err());
        let metrics = producer.metrics();
        assert_eq!((metrics.bytes_buffered, metrics.records_buffered, metrics.records_failed), (0, 0, count as u64));
        Ok(())
    });
}

#[test]
fn all_topics_share_one_buffer() {
    run(async {
        let topics = [("known", ErrorCode::NONE), ("unknown", ErrorCode::LEADER_NOT_AVAILABLE)];
        let bootstrap = crate::fake::broker(move |address, _| Some(crate::fake::metadata(address, &topics))).await;
        let producer = small_producer(&bootstrap, &[("buffer.memory", "10000")])?;
        producer.partitions_for("known").await?;
        drop(producer.try_send(ProducerRecord::new("unknown", vec![0; 6000]))?);
        let large = || ProducerRecord::new("known", vec![0; 6000]);
        assert!(producer.send(large()).now_or_never().is_none());
        assert!(matches!(producer.try_send(large()), Err(TrySendError::Full(_))));
        assert!(producer.close_within(Duration::ZERO).await.is_err());
        Ok(())
    });
}

#[test]
fn a_waiting_send_is_not_starved_by_the_records_behind_it() {
    with_cluster(async |bootstrap| {
        let producer = small_producer(&bootstrap, &[("buffer.memory", "10000")])?;
        let large = || ProducerRecord::new(topic(), vec![0; 6000]).partition(0);
        let mut first = Box::pin(producer.deliver(large()));
        assert!(first.as_mut().now_or_never().is_none());
        let second = producer.try_send(large())?;
        let (first, second) = in_time(async { tokio::join!(first, second) }).await;
        assert_eq!((first.map(drop).map_err(Error::from), second.map(drop)), (Ok(()), Ok(())));
        Ok(())
    });
}

#[test]
fn a_callback_that_panics_or_would_deadlock_affects_no_other() {
    with_cluster(async |bootstrap| {
        let (producer, (report, reports)) = (small_producer(&bootstrap, &[])?, mpsc::channel());
        let blocking = blocking::Producer::from(producer.clone());
        producer.send_with(record(0, "a"), |_| panic!("a bug in a callback")).await;
        producer.send_with(record(0, "b"), move |_| blocking.flush()).await;
        // A task that a callback spawns belongs to the application's runtime.
        let spawn = move |result| drop(report.send(tokio::spawn(async { (result, std::thread::current().id()) })));
        producer.send_with(record(0, "c"), spawn).await;
        in_time(producer.close()).await;
        let (stored, thread) = reports.try_recv().expect("the callback has run").await.expect("its task runs");
        assert_eq!((stored?.offset, thread), (Some(Offset(2)), std::thread::current().id()));
        Ok(())
    });
}

/// Applications spawn these futures on multi-threaded runtimes.
const _: fn(&Producer, &Consumer) = |producer, consumer| {
    fn check(_: impl Send + Sync) {}
    check((producer.deliver(record(0, "")), producer.send_with(record(0, ""), drop), producer.clone().close()));
    check((consumer.set_listener(()), consumer.subscribe([]), consumer.assign([]), consumer.commit_sync()));
};

#[test]
fn a_dropped_producer_ends_with_its_runtime() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("there is a free port");
    let (bootstrap, mut delivery) = (silent.local_addr().expect("it is bound").to_string(), None);
    run(async {
        // If the producer lived on, the record would time out.
        let timeouts =
            [("bootstrap.servers", &*bootstrap), ("request.timeout.ms", "1000"), ("delivery.timeout.ms", "20000")];
        let mut config = ProducerConfig::from_map(timeouts)?;
        config.options.drop_timeout_ms = 1;
        let producer = Producer::new(config)?;
        delivery = Some(producer.try_send(ProducerRecord::new("t", "a"))?);
        Ok(())
    });
    assert_eq!(delivery.map(DeliveryFuture::wait), Some(Err(Error::Closed)));
}
