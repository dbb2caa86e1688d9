//! The consumer: polls, policies, rebalances, listeners, patterns and static members.

use crate::harness::*;
use futures_core::Stream;
use std::collections::BTreeMap;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use vltava_client::serial::{TypedConsumer, read_bytes, read_json};
use vltava_client::{
    Assignor, AutoOffsetReset, Client, Consumer, ConsumerConfig, ConsumerOptions, Error, ErrorCode, GroupOptions,
    GroupProtocol, Offset, PartitionIndex, ProducerRecord, RebalanceFuture, RebalanceListener, RecordStream, Timestamp,
    TopicPartition,
};

/// Produces the numbers from 0, alternating between both partitions. Each number also determines the timestamp.
async fn write(client: &Client, count: i32) -> Result<(), Error> {
    let record = |number: i32| {
        let record = ProducerRecord::new(topic(), number.to_string()).partition(number % 2);
        record.timestamp(Timestamp(1_700_000_000_000 + i64::from(number)))
    };
    produce(client, (0..count).map(record).collect()).await.map(|_| ())
}

fn options(assignor: Assignor) -> ConsumerOptions {
    let group = GroupOptions {
        id: readers(),
        auto_commit_ms: None,
        heartbeat_ms: 200,
        session_timeout_ms: 10_000,
        assignors: vec![assignor],
        ..GroupOptions::default()
    };
    ConsumerOptions { group: Some(group), reset: AutoOffsetReset::Earliest, ..ConsumerOptions::default() }
}

/// Whether the cluster supports `group.protocol=consumer`. Only an external one may lack it.
async fn has_consumer_protocol(client: &Client) -> Result<bool, Error> {
    let level = client.features().await?.features.get("group.version").map_or(0, |feature| feature.level);
    assert!(level > 0 || is_outside(), "group.version is 0");
    Ok(level > 0)
}

/// Runs a test with each group protocol. Only the classic one uses `assignor`.
fn with_each_protocol(assignor: &Assignor, test: impl AsyncFn(Client, ConsumerOptions) -> Result<(), Error>) {
    for protocol in [GroupProtocol::Classic, GroupProtocol::Consumer] {
        with_client(async |client| {
            if protocol == GroupProtocol::Consumer && !has_consumer_protocol(&client).await? {
                return Ok(());
            }
            let mut options = options(assignor.clone());
            options.group.as_mut().expect("it has one").protocol = protocol;
            test(client, options).await
        });
    }
}

/// Polls until `count` records have arrived, and returns their partitions and offsets, sorted.
async fn places(consumer: &Consumer, count: usize) -> Result<Vec<(i32, i64)>, Error> {
    let mut places = Vec::new();
    while places.len() < count {
        let polled = consumer.poll(TIMEOUT_MAX).await?;
        assert!(!polled.partitions().is_empty(), "no records arrive after {places:?}");
        places.extend(polled.iter().map(|(topic_partition, record)| (topic_partition.1.0, record.offset.0)));
    }
    places.sort_unstable();
    Ok(places)
}

#[test]
fn poll_returns_several_partitions_up_to_max_poll_records() {
    with_client(async |client| {
        write(&client, 20).await?;
        let options =
            ConsumerOptions { poll_records_max: 7, reset: AutoOffsetReset::Earliest, ..ConsumerOptions::default() };
        let consumer = client.consumer(options);
        let topic_partitions = [topic_partition(0), topic_partition(1)];
        consumer.assign(topic_partitions.clone().map(|topic_partition| (topic_partition, None))).await?;
        let mut all = Vec::new();
        while all.len() < 20 {
            let polled = consumer.poll(TIMEOUT_MAX).await?;
            assert!(polled.count() <= 7, "{} at once", polled.count());
            all.extend(polled.iter().map(|(topic_partition, record)| (topic_partition.1.0, record.offset.0)));
        }
        all.sort_unstable();
        assert_eq!(all, (0..2).flat_map(|partition| (0..10).map(move |at| (partition, at))).collect::<Vec<_>>());
        assert_eq!(consumer.current_lag(&topic_partitions[0])?, Some(0));
        assert_eq!(consumer.end_offsets(topic_partitions.to_vec()).await?, consumer.positions().await?);
        let time = |ms: i64| Timestamp(1_700_000_000_000 + ms);
        let times =
            BTreeMap::from([(topic_partitions[0].clone(), time(3)), (topic_partitions[1].clone(), time(1_000_000))]);
        let found = consumer.offsets_for_times(times).await?;
        assert_eq!(
            found,
            BTreeMap::from([(topic_partitions[0].clone(), Some(Offset(2))), (topic_partitions[1].clone(), None)])
        );
        consumer.pause([topic_partitions[0].clone()])?;
        consumer.seek_to_beginning(topic_partitions.clone()).await?;
        assert_eq!(places(&consumer, 10).await?, (0..10).map(|at| (1, at)).collect::<Vec<_>>());
        assert_eq!(consumer.paused()?, [topic_partitions[0].clone()].into());
        consumer.resume([topic_partitions[0].clone()])?;
        assert_eq!(places(&consumer, 10).await?, (0..10).map(|at| (0, at)).collect::<Vec<_>>());
        consumer.seek_to_end([topic_partitions[0].clone()]).await?;
        while consumer.position(&topic_partitions[0])?.is_none() {
            assert!(consumer.poll(Duration::from_millis(100)).await?.is_empty());
        }
        assert_eq!(consumer.position(&topic_partitions[0])?, Some(Offset(10)));
        let nowhere: TopicPartition = ("nowhere".into(), PartitionIndex(0));
        assert_eq!(consumer.pause([nowhere.clone()]), Err(Error::NotAssigned { partition: nowhere }));
        Ok(())
    });
}

#[test]
fn poll_fails_without_an_offset_reset_policy() {
    with_client(async |client| {
        write(&client, 4).await?;
        let consumer = client.consumer(ConsumerOptions { reset: AutoOffsetReset::None, ..ConsumerOptions::default() });
        let topic_partition = topic_partition(0);
        consumer.assign([(topic_partition.clone(), None)]).await?;
        let error = consumer.poll(TIMEOUT_MAX).await.expect_err("there is no offset to start from");
        assert_eq!(error, Error::NoOffset { partition: topic_partition.clone() });
        consumer.seek(topic_partition.clone(), Offset(9)).await?;
        let error = consumer.poll(TIMEOUT_MAX).await.expect_err("there is no such offset");
        assert_eq!(error, Error::OutOfRange { partition: topic_partition.clone(), position: Offset(9) });
        consumer.seek(topic_partition, Offset(1)).await?;
        assert_eq!(places(&consumer, 1).await?, [(0, 1)]);
        let refused = consumer.subscribe([topic()]).await.expect_err("it has no group");
        assert_eq!(refused.code(), Some(ErrorCode::INVALID_GROUP_ID));
        Ok(())
    });
}

#[test]
fn a_consumer_is_a_stream() {
    with_client(async |client| {
        write(&client, 6).await?;
        let consumer =
            client.consumer(ConsumerOptions { reset: AutoOffsetReset::Earliest, ..ConsumerOptions::default() });
        consumer.assign([(topic_partition(0), None), (topic_partition(1), None)]).await?;
        let mut stream = pin!(consumer.stream());
        let mut values = Vec::new();
        for _ in 0..6 {
            let next = std::future::poll_fn(|context| stream.as_mut().poll_next(context)).await;
            let (_, record) = next.expect("it does not end")?;
            values.push(String::from_utf8_lossy(&record.value.expect("it has one")).into_owned());
        }
        values.sort();
        assert_eq!(values, ["0", "1", "2", "3", "4", "5"]);
        Ok(())
    });
}

/// The partitions and offsets of a stream's next records.
async fn take(stream: &mut Pin<&mut RecordStream<'_>>, count: usize) -> Result<Vec<(i32, i64)>, Error> {
    let mut places = Vec::new();
    while places.len() < count {
        let next = std::future::poll_fn(|context| stream.as_mut().poll_next(context)).await;
        let (topic_partition, record) = next.expect("it does not end")?;
        places.push((topic_partition.1.0, record.offset.0));
    }
    Ok(places)
}

#[test]
fn records_buffered_in_a_stream_are_neither_committed_nor_lost() {
    with_client(async |client| {
        write(&client, 20).await?;
        // Auto-commit is on by default.
        let group = GroupOptions { id: readers(), ..GroupOptions::default() };
        let options =
            ConsumerOptions { group: Some(group), reset: AutoOffsetReset::Earliest, ..ConsumerOptions::default() };
        let committed = async || {
            let committed = client.committed_offsets(readers()).await?;
            Ok::<_, Error>(committed.values().map(|offset| offset.0).sum::<i64>())
        };
        let consumer = client.consumer(options.clone());
        consumer.subscribe([topic()]).await?;
        let mut given = take(&mut pin!(consumer.stream()), 3).await?;
        consumer.commit_sync().await?;
        assert_eq!(committed().await?, 3, "after {given:?}");
        // A second stream continues after the first, and honors `pause` and `seek`.
        {
            let mut stream = pin!(consumer.stream());
            given.extend(take(&mut stream, 1).await?);
            consumer.pause([topic_partition(0), topic_partition(1)])?;
            let waited = tokio::time::timeout(Duration::from_millis(300), take(&mut stream, 1)).await;
            assert!(waited.is_err(), "{waited:?} is of a partition that is paused");
            consumer.resume([topic_partition(0), topic_partition(1)])?;
            consumer.seek(topic_partition(0), Offset(9)).await?;
            consumer.pause([topic_partition(1)])?;
            assert_eq!(take(&mut stream, 1).await?, [(0, 9)]);
            consumer.resume([topic_partition(1)])?;
        }
        let next = given.iter().filter(|(partition, _)| *partition == 0).count();
        consumer.seek(topic_partition(0), Offset(i64::try_from(next).expect("there are few"))).await?;
        consumer.mark_processed();
        consumer.close().await?;
        assert_eq!(committed().await?, 4, "after {given:?}");

        let consumer = client.consumer(options.clone());
        consumer.subscribe([topic()]).await?;
        let dropped = take(&mut pin!(consumer.stream()), 5).await?;
        drop(consumer);
        let start = Instant::now();
        while !client.group(readers()).await?.members.is_empty() {
            assert!(start.elapsed() < TIMEOUT_MAX, "a dropped consumer did not leave the group");
        }
        assert_eq!(committed().await?, 4, "a drop commits {dropped:?}");

        let consumer = client.consumer(options);
        consumer.subscribe([topic()]).await?;
        given.extend(take(&mut pin!(consumer.stream()), 16).await?);
        consumer.close().await?;
        assert_eq!(committed().await?, 19, "the last record may not be processed");
        given.sort_unstable();
        assert_eq!(given, (0..2).flat_map(|partition| (0..10).map(move |at| (partition, at))).collect::<Vec<_>>());
        Ok(())
    });
}

/// Records its callbacks, and commits when partitions are revoked.
#[derive(Clone, Default)]
struct RecordingListener(Arc<Mutex<Vec<String>>>);

impl RecordingListener {
    fn note(&self, what: &str, topic_partitions: &[TopicPartition]) {
        let topic_partitions: Vec<String> =
            topic_partitions.iter().map(|(_, partition)| partition.to_string()).collect();
        self.0.lock().expect("no thread panics").push(format!("{what} {}", topic_partitions.join(" ")));
    }

    fn all(&self) -> Vec<String> {
        self.0.lock().expect("no thread panics").clone()
    }

    fn take(&self) -> Vec<String> {
        std::mem::take(&mut *self.0.lock().expect("no thread panics"))
    }
}

impl RebalanceListener for RecordingListener {
    fn assigned<'a>(
        &'a mut self,
        _consumer: &'a Consumer,
        topic_partitions: &'a [TopicPartition],
    ) -> RebalanceFuture<'a> {
        self.note("assigned", topic_partitions);
        Box::pin(std::future::ready(()))
    }

    fn revoked<'a>(
        &'a mut self,
        consumer: &'a Consumer,
        topic_partitions: &'a [TopicPartition],
    ) -> RebalanceFuture<'a> {
        self.note("revoked", topic_partitions);
        Box::pin(async { consumer.commit_sync().await.expect("it is still assigned") })
    }

    fn lost<'a>(&'a mut self, _consumer: &'a Consumer, topic_partitions: &'a [TopicPartition]) -> RebalanceFuture<'a> {
        self.note("lost", topic_partitions);
        Box::pin(std::future::ready(()))
    }
}

#[test]
fn listeners_commit_revoked_partitions() {
    for (assignor, first, second) in
        [(Assignor::Range, "revoked 0 1", "assigned"), (Assignor::CooperativeSticky, "assigned ", "revoked")]
    {
        with_client(async |client| {
            write(&client, 10).await?;
            let one = client.consumer(options(assignor.clone()));
            let notes = RecordingListener::default();
            one.set_listener(notes.clone()).await;
            one.subscribe([topic()]).await?;
            places(&one, 10).await?;
            assert_eq!(notes.take(), ["assigned 0 1"]);
            let other = client.consumer(options(assignor.clone()));
            let others = RecordingListener::default();
            other.set_listener(others.clone()).await;
            other.subscribe([topic()]).await?;
            let start = Instant::now();
            // Listeners are called in the next poll.
            let is_notified = || notes.all().len() >= 2 && others.all().last().is_some_and(|last| last != "assigned ");
            while one.assignment()?.len() != 1 || other.assignment()?.len() != 1 || !is_notified() {
                assert!(start.elapsed() < TIMEOUT_MAX, "{:?} {:?}", one.assignment(), other.assignment());
                // What was committed is not read again.
                assert!(one.poll(Duration::from_millis(50)).await?.is_empty());
                assert!(other.poll(Duration::from_millis(50)).await?.is_empty());
            }
            let calls = notes.take();
            assert!(calls[0] == first && calls[1].starts_with(second), "{calls:?}");
            // Which member gets which partition depends on the member ids.
            let kept = one.assignment()?.into_iter().map(|(_, partition)| partition.0).sum::<i32>();
            assert_eq!(others.take().pop(), Some(format!("assigned {}", 1 - kept)));
            let topic_partitions = [topic_partition(0), topic_partition(1)];
            assert_eq!(
                other.committed(topic_partitions).await?.into_values().collect::<Vec<_>>(),
                [Offset(5), Offset(5)]
            );
            one.close().await?;
            other.close().await?;
            assert_eq!(notes.take().pop(), Some(format!("revoked {kept}")));
            Ok(())
        });
    }
}

#[test]
fn exceeding_max_poll_interval_loses_partitions_and_rejoins() {
    with_each_protocol(&Assignor::Range, async |client, mut options| {
        write(&client, 4).await?;
        options.group.as_mut().expect("it has one").poll_interval_max_ms = 1000;
        let consumer = client.consumer(options);
        let notes = RecordingListener::default();
        consumer.set_listener(notes.clone()).await;
        consumer.subscribe([topic()]).await?;
        places(&consumer, 4).await?;
        tokio::time::sleep(Duration::from_millis(1500)).await;
        let late = consumer.commit(BTreeMap::from([(topic_partition(0), Offset(2))])).await.expect_err("it has left");
        assert_eq!(late.code(), Some(ErrorCode::UNKNOWN_MEMBER_ID));
        assert!(late.to_string().contains("max.poll.interval.ms"), "{late}");
        assert_eq!(places(&consumer, 4).await?.len(), 4, "nothing was committed");
        assert_eq!(notes.take(), ["assigned 0 1", "lost 0 1", "assigned 0 1"]);
        consumer.commit_sync().await?;
        consumer.close().await?;
        Ok(())
    });
}

#[test]
fn pattern_subscription_reads_matching_topics() {
    with_each_protocol(&Assignor::Range, async |client, mut options| {
        options.cluster.metadata_max_age_ms = 300;
        let client = client.clone();
        let consumer = client.consumer(options);
        let bad = consumer.subscribe_pattern("(").await.expect_err("the pattern is invalid");
        assert!(matches!(bad, Error::BadPattern(_)), "{bad}");
        consumer.subscribe_pattern(&format!("{}.*", topic())).await?;
        write(&client, 2).await?;
        assert_eq!(places(&consumer, 2).await?, [(0, 0), (1, 0)]);
        consumer.commit_sync().await?;
        consumer.close().await?;
        Ok(())
    });
}

#[test]
fn a_rejoining_static_member_keeps_its_partitions() {
    with_each_protocol(&Assignor::CooperativeSticky, async |client, mut options| {
        write(&client, 4).await?;
        options.group.as_mut().expect("it has one").instance_id = Some("first".into());
        let consumer = client.consumer(options.clone());
        consumer.subscribe([topic()]).await?;
        match places(&consumer, 4).await {
            Err(refused) if is_outside() && refused.code() == Some(ErrorCode::UNSUPPORTED_VERSION) => {
                assert!(refused.to_string().contains("group.instance.id"), "{refused}");
                return Ok(());
            }
            placed => placed?,
        };
        consumer.commit_sync().await?;
        let before = consumer.group_metadata()?.expect("it has a group");
        consumer.close().await?;
        let members = client.group(readers()).await?.members;
        assert_eq!(members.len(), 1, "it has not left");
        let again = client.consumer(options);
        again.subscribe([topic()]).await?;
        write(&client, 2).await?;
        assert_eq!(places(&again, 2).await?, [(0, 2), (1, 2)]);
        let after = again.group_metadata()?.expect("it has a group");
        assert_eq!((after.generation, after.instance_id), (before.generation, before.instance_id));
        again.close().await?;
        Ok(())
    });
}

fn configured(bootstrap: &str, options: &[(&str, &str)]) -> Result<Consumer, Error> {
    let group = readers();
    let own = [("bootstrap.servers", bootstrap), ("group.id", &*group), ("auto.offset.reset", "earliest")];
    let mut config = ConsumerConfig::from_map(own.into_iter().chain(options.iter().copied()))?;
    config.options.cluster.metadata_max_age_ms = 300;
    Consumer::new(config)
}

#[test]
fn manually_assigned_partitions_are_auto_committed() {
    with_cluster(async |bootstrap| {
        let client = Client::connect(&bootstrap).await?;
        write(&client, 6).await?;
        let consumer = configured(&bootstrap, &[("auto.commit.interval.ms", "100")])?;
        consumer.assign([(topic_partition(0), None), (topic_partition(1), None)]).await?;
        places(&consumer, 6).await?;
        let all = BTreeMap::from([(topic_partition(0), Offset(3)), (topic_partition(1), Offset(3))]);
        // The first group of a cluster has to wait for the offsets topic to be created.
        let started = Instant::now();
        // `committed` uses another connection, so its response may arrive before the commit's.
        while consumer.committed([topic_partition(0), topic_partition(1)]).await? != all
            || consumer.metrics().commits == 0
        {
            assert!(started.elapsed() < TIMEOUT_MAX, "nothing is committed: {:?}", consumer.metrics());
            assert!(consumer.poll(Duration::from_millis(100)).await?.is_empty());
        }
        let metrics = consumer.metrics();
        assert_eq!((metrics.records, metrics.partitions, metrics.lag_max), (6, 2, Some(0)));
        write(&client, 2).await?;
        places(&consumer, 2).await?;
        consumer.mark_processed();
        consumer.close_within(TIMEOUT_MAX).await?;
        assert_eq!(client.committed_offsets(readers()).await?.into_values().collect::<Vec<_>>(), [Offset(4); 2]);
        Ok(())
    });
}

#[test]
fn a_group_whose_next_record_was_deleted_resumes_at_the_first_remaining_one() {
    with_cluster(async |bootstrap| {
        let client = Client::connect(&bootstrap).await?;
        produce(&client, vec![record(0, "a"); 4]).await?;
        client.alter_offsets(readers(), BTreeMap::from([(topic_partition(0), Offset(1))])).await?;
        client.delete_records(BTreeMap::from([(topic_partition(0), Some(Offset(2)))])).await?;
        let options = [("bootstrap.servers", bootstrap), ("group.id", readers().to_string())];
        let consumer = Consumer::new(ConsumerConfig::from_map(options)?)?;
        consumer.assign([(topic_partition(0), None)]).await?;
        assert_eq!(consumer.assignment()?, [topic_partition(0)].into());
        assert_eq!(places(&consumer, 2).await?, [(0, 2), (0, 3)]);
        Ok(())
    });
}

#[test]
fn by_duration_reset_skips_older_records() {
    with_cluster(async |bootstrap| {
        let client = Client::connect(&bootstrap).await?;
        write(&client, 4).await?;
        produce(&client, vec![record(0, "new")]).await?;
        let consumer = configured(&bootstrap, &[("auto.offset.reset", "by_duration:PT1H")])?;
        consumer.assign([(topic_partition(0), None), (topic_partition(1), None)]).await?;
        assert_eq!(places(&consumer, 1).await?, [(0, 2)]);
        Ok(())
    });
}

/// Polls both consumers until each has one partition, and checks that nothing is read twice.
async fn share(one: &Consumer, other: &Consumer) -> Result<(), Error> {
    let start = Instant::now();
    while one.assignment()?.len() != 1 || other.assignment()?.len() != 1 {
        assert!(start.elapsed() < TIMEOUT_MAX, "{:?} {:?}", one.assignment(), other.assignment());
        assert!(one.poll(Duration::from_millis(50)).await?.is_empty(), "it is read again");
        assert!(other.poll(Duration::from_millis(50)).await?.is_empty(), "it is read again");
    }
    Ok(())
}

#[test]
fn consumer_protocol_distributes_partitions() {
    with_cluster(async |bootstrap| {
        let client = Client::connect(&bootstrap).await?;
        write(&client, 6).await?;
        let newer = ("group.protocol", "consumer");
        let one = configured(&bootstrap, &[newer, ("group.remote.assignor", "uniform")])?;
        one.subscribe([topic()]).await?;
        if !has_consumer_protocol(&client).await? {
            let refused = one.poll(TIMEOUT_MAX).await.expect_err("these brokers do not know it");
            assert_eq!(refused.code(), Some(ErrorCode::UNSUPPORTED_VERSION));
            assert!(refused.to_string().contains("group.protocol=classic"), "{refused}");
            return Ok(());
        }
        places(&one, 6).await?;
        assert_eq!(client.describe_group(readers()).await?.group_type, vltava_client::GroupType::Consumer);
        let other = configured(&bootstrap, &[newer, ("group.instance.id", "other")])?;
        other.subscribe_pattern(&format!("{}.*", topic())).await?;
        share(&one, &other).await?;
        write(&client, 2).await?;
        assert_eq!(places(&one, 1).await?.len() + places(&other, 1).await?.len(), 2);
        let twin = configured(&bootstrap, &[newer, ("group.instance.id", "other")])?;
        twin.subscribe([topic()]).await?;
        let refused = twin.poll(TIMEOUT_MAX).await.expect_err("its name is taken");
        assert_eq!(refused.code(), Some(ErrorCode::UNRELEASED_INSTANCE_ID));
        for consumer in [one, other] {
            consumer.mark_processed();
            consumer.close().await?;
        }
        assert_eq!(client.committed_offsets(readers()).await?.into_values().collect::<Vec<_>>(), [Offset(4); 2]);
        let again = configured(&bootstrap, &[newer, ("group.instance.id", "other")])?;
        again.subscribe([topic()]).await?;
        let start = Instant::now();
        while again.assignment()?.len() != 2 {
            assert!(start.elapsed() < TIMEOUT_MAX, "{:?}", again.assignment());
            assert!(again.poll(Duration::from_millis(50)).await?.is_empty(), "it is read again");
        }
        let bad = configured(&bootstrap, &[newer, ("group.remote.assignor", "nobody's")])?;
        bad.subscribe([topic()]).await?;
        assert_eq!(bad.poll(TIMEOUT_MAX).await.expect_err("no such").code(), Some(ErrorCode::UNSUPPORTED_ASSIGNOR));
        again.close().await?;
        Ok(())
    });
}

#[test]
fn an_empty_commit_completes_before_the_coordinator_is_known() {
    with_cluster(async |bootstrap| {
        let options = [("bootstrap.servers", bootstrap), ("group.id", readers().to_string())];
        let consumer = Consumer::new(vltava_client::ConsumerConfig::from_map(options)?)?;
        tokio::time::timeout(TIMEOUT_MAX, consumer.commit_sync()).await.expect("the commit completes")
    });
}

#[test]
fn a_typed_consumer_returns_every_record_around_a_bad_one() {
    const COUNT: i32 = 60;
    const BAD: i32 = 12;
    with_client(async |client| {
        let consumer = client.consumer(ConsumerOptions { fetch_wait_ms: 10, ..ConsumerOptions::default() });
        consumer.assign([0, 1].map(|partition| (topic_partition(partition), Some(Offset(0))))).await?;
        // Each round is fetched before the next is written, so that one poll has several runs of each partition.
        for round in 0..3 {
            let record = |number: i32| {
                let value = if number == BAD { "no JSON".to_owned() } else { number.to_string() };
                ProducerRecord::new(topic(), value).partition(number % 2)
            };
            produce(&client, (round * 20..round * 20 + 20).map(record).collect()).await?;
            let (started, lag) = (Instant::now(), Ok(Some(i64::from(round * 10 + 10))));
            while [0, 1].iter().any(|partition| consumer.current_lag(&topic_partition(*partition)) != lag) {
                assert!(started.elapsed() < TIMEOUT_MAX, "round {round} is not fetched");
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        }
        let bytes_fetched = consumer.metrics().bytes_fetched;
        let typed = TypedConsumer::new(consumer, read_bytes, read_json::<i32>);
        let (mut numbers, mut errors) = (Vec::new(), 0);
        while !(numbers.contains(&(COUNT - 2)) && numbers.contains(&(COUNT - 1))) {
            match typed.poll(TIMEOUT_MAX).await {
                Ok(records) => {
                    assert!(!records.is_empty(), "nothing arrives after {numbers:?}");
                    numbers.extend(records.iter().map(|record| record.value));
                }
                Err(error) => {
                    assert!(error.to_string().starts_with("partition 0, offset 6: ") && errors == 0, "{error}");
                    errors += 1;
                    typed.consumer.seek(topic_partition(0), Offset(7)).await?;
                }
            }
        }
        numbers.sort_unstable();
        assert_eq!((numbers, errors), (Vec::from_iter((0..COUNT).filter(|number| *number != BAD)), 1));
        assert_eq!(typed.consumer.metrics().bytes_fetched, bytes_fetched, "no record is fetched again");
        Ok(())
    });
}
