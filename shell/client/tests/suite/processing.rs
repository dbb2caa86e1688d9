//! Concurrent processing. `test/applications` adds rebalances and kills.

use crate::guides::programs::worker;
use crate::harness::*;
use std::sync::Mutex;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use vltava_client::*;

/// The offsets of the handler's calls.
#[derive(Default)]
struct Calls(Mutex<Vec<i64>>);

impl Calls {
    fn add(&self, record: &ConsumedRecord) {
        self.0.lock().expect("nothing panics under the lock").push(record.offset.0);
    }

    fn all(&self) -> Vec<i64> {
        self.0.lock().expect("nothing panics under the lock").clone()
    }

    fn sorted(&self) -> Vec<i64> {
        let mut all = self.all();
        all.sort_unstable();
        all
    }
}

/// Produces a record with each letter as its key.
async fn consumer_of(bootstrap: &str, keys: &str, options: &[(&str, &str)]) -> Result<Consumer, Error> {
    let records = keys.chars().map(|key| record(0, "v").key(key.to_string())).collect();
    produce(&Client::connect(bootstrap).await?, records).await?;
    member(bootstrap, options).await
}

async fn committed(consumer: &Consumer) -> Result<i64, Error> {
    Ok(consumer.committed([topic_partition(0)]).await?[&topic_partition(0)].0)
}

#[test]
fn a_stuck_key_holds_up_only_itself_and_the_commit() {
    with_cluster(async |bootstrap| {
        let consumer = consumer_of(&bootstrap, "abbcac", &[("enable.auto.commit", "false")]).await?;
        for (stuck, expected, offset) in [(1, &[0, 1, 3, 4, 5][..], 1), (9, &[1, 2], 6)] {
            let calls = Calls::default();
            let options = ProcessOptions::new(2).drain_timeout(Duration::from_millis(100));
            let handler = async |_, record: ConsumedRecord| {
                calls.add(&record);
                if record.offset == Offset(stuck) { std::future::pending().await } else { Ok::<(), Error>(()) }
            };
            consumer
                .process(options.shutdown(until(|| calls.all().len() == expected.len())), handler)
                .await
                .expect("it shuts down");
            assert_eq!((calls.sorted(), committed(&consumer).await?), (expected.to_vec(), offset));
        }
        Ok(())
    });
}

#[test]
fn records_behind_a_stuck_key_are_read_only_up_to_the_limit() {
    with_cluster(async |bootstrap| {
        let consumer = consumer_of(&bootstrap, &"a".repeat(1000), &[]).await?;
        let has_read = until(|| consumer.metrics().records > 0);
        let options = ProcessOptions::new(10).buffer_bytes(10_000).drain_timeout(Duration::ZERO).shutdown(has_read);
        consumer.process(options, |_, _| std::future::pending::<Result<(), Error>>()).await.expect("it shuts down");
        assert!(consumer.metrics().records <= 20, "{:?}", consumer.metrics());
        assert_eq!(committed(&consumer).await?, 0);
        Ok(())
    });
}

#[test]
fn errors_panics_and_timeouts_are_retried_and_then_go_to_the_policy() {
    with_cluster(async |bootstrap| {
        let consumer = consumer_of(&bootstrap, "aaaa", &[("max.poll.interval.ms", "5000")]).await?;
        let calls = Calls::default();
        let policy = async |failed: FailedRecord| match (failed.record.offset.0, failed.attempts) {
            (0, 2) => FailureAction::Retry,
            (0, _) => FailureAction::Skip,
            _ => FailureAction::Stop,
        };
        let handler = async |_, record: ConsumedRecord| {
            calls.add(&record);
            match record.offset.0 {
                0 => Err("unavailable"),
                1 if calls.all().len() == 4 => std::future::pending().await,
                1 => Ok(()),
                _ => panic!("a bug"),
            }
        };
        let result = in_time(consumer.process(ProcessOptions::new(4).retries(1).on_failure(policy), handler)).await;
        let error = result.expect_err("the policy stops it").to_string();
        assert!(error.ends_with("-0 at offset 2 (attempt 2): the handler panicked: a bug"), "{error}");
        assert_eq!((calls.all(), committed(&consumer).await?), (vec![0, 0, 0, 1, 1, 2, 2], 2));

        consumer.seek(topic_partition(0), Offset(3)).await?;
        let result = in_time(consumer.process(ProcessOptions::new(4).retries(0), handler)).await;
        assert!(matches!(result, Err(ProcessError::Handler(failed)) if failed.record.offset == Offset(3)));
        Ok(())
    });
}

#[test]
fn processing_ends_the_partition_streams_and_returns_their_partitions_afterwards() {
    with_cluster(async |bootstrap| {
        let consumer = consumer_of(&bootstrap, "ab", &[]).await?;
        let mut before = consumer.next_partition().await?;
        let options = ProcessOptions::new(1).drain_timeout(Duration::ZERO).shutdown(async {});
        consumer.process(options, |_, _| std::future::pending::<Result<(), Error>>()).await.expect("it shuts down");
        let mut after = consumer.next_partition().await?;
        assert!(before.recv().await.is_none());
        assert_eq!(after.recv().await.map(|record| record.offset), Some(Offset(0)));
        Ok(())
    });
}

/// Processes until `count` handlers have begun, of which those of the key `s` never finish. Returns their offsets.
async fn run_with_stuck_key(consumer: &Consumer, count: usize) -> Vec<i64> {
    let calls = Calls::default();
    let handler = async |_, record: ConsumedRecord| {
        calls.add(&record);
        if record.key == Some("s".into()) { std::future::pending().await } else { Ok::<(), Error>(()) }
    };
    let options = ProcessOptions::new(10).drain_timeout(Duration::ZERO).shutdown(until(|| calls.all().len() >= count));
    consumer.process(options, handler).await.expect("it shuts down");
    calls.sorted()
}

/// Processes until the record at `last` has begun. Returns the offsets that were handled.
async fn run_until(consumer: &Consumer, last: i64) -> Vec<i64> {
    let calls = Calls::default();
    let handler = async |_, record: ConsumedRecord| {
        calls.add(&record);
        Ok::<(), Error>(())
    };
    let options = ProcessOptions::new(1).shutdown(until(|| calls.all().contains(&last)));
    consumer.process(options, handler).await.expect("it shuts down");
    calls.sorted()
}

#[test]
fn restarts_repeat_no_finished_record_behind_a_slow_key() {
    for auto_commit in ["true", "false"] {
        with_cluster(async |bootstrap| {
            let options = [("enable.auto.commit", auto_commit)];
            let first = consumer_of(&bootstrap, &"sabc".repeat(1000), &options).await?;
            assert_eq!(run_with_stuck_key(&first, 3001).await.len(), 3001);
            first.close().await?;

            // This one stops before it has read what the first has finished, and must pass that on.
            let (second, calls) = (member(&bootstrap, &options).await?, Calls::default());
            let handler = async |_, record: ConsumedRecord| {
                calls.add(&record);
                if record.offset == Offset(8) { Err("invalid") } else { Ok(()) }
            };
            let result = in_time(second.process(ProcessOptions::new(1).retries(0), handler)).await;
            assert!(matches!(result, Err(ProcessError::Handler(_))));
            assert_eq!((calls.all(), committed(&second).await?), (vec![0, 4, 8], 8));
            second.close().await?;

            let third = member(&bootstrap, &options).await?;
            assert_eq!(run_until(&third, 3996).await, Vec::from_iter((8..4000).step_by(4)));
            Ok(())
        });
    }
}

#[test]
fn a_partition_runs_ahead_only_as_far_as_its_commit_can_describe() {
    with_cluster(async |bootstrap| {
        let first = consumer_of(&bootstrap, &"saa".repeat(9000), &[]).await?;
        let calls = Calls::default();
        let handler = async |_, record: ConsumedRecord| {
            calls.add(&record);
            if record.key == Some("s".into()) { std::future::pending().await } else { Ok::<(), Error>(()) }
        };
        // Without the limit, it would take the buffered records instead of idling.
        let is_idle = async {
            until(|| calls.all().len() > 8000 && first.metrics().bytes_buffered > 0).await;
            let mut before = 0;
            while std::mem::replace(&mut before, calls.all().len()) != before {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        let options = ProcessOptions::new(10).drain_timeout(Duration::ZERO).shutdown(is_idle);
        first.process(options, handler).await.expect("it shuts down");
        first.close().await?;
        let mut all = [calls.all(), run_until(&member(&bootstrap, &[]).await?, 26_999).await].concat();
        all.sort_unstable();
        assert!(all.into_iter().eq([0].into_iter().chain(0..27_000)), "only the cancelled record repeats");
        Ok(())
    });
}

#[test]
fn a_seek_a_moved_commit_and_a_recreated_topic_skip_nothing() {
    with_cluster(async |bootstrap| {
        let (client, partition) = (Client::connect(&bootstrap).await?, topic_partition(0));
        let manual = [("enable.auto.commit", "false")];
        let consumer = consumer_of(&bootstrap, "asbcd", &manual).await?;
        run_with_stuck_key(&consumer, 5).await;
        let commit = consumer.committed_with_metadata([partition.clone()]).await?.remove(&partition).expect("a commit");
        assert!(commit.offset == Offset(1) && !commit.metadata.is_empty(), "{commit:?}");
        consumer.seek(partition.clone(), Offset(1)).await?;
        assert_eq!(run_until(&consumer, 4).await, [1, 2, 3, 4]);

        let moved = OffsetAndMetadata { offset: Offset(0), ..commit.clone() };
        consumer.commit([(partition.clone(), moved)].into()).await?;
        consumer.close().await?;
        let consumer = member(&bootstrap, &manual).await?;
        assert_eq!(run_until(&consumer, 4).await, [0, 1, 2, 3, 4]);
        consumer.close().await?;

        client.delete_topic(topic()).await?;
        let new = NewTopic { name: topic(), partitions: Some(1), replication_factor: Some(1), ..NewTopic::default() };
        client.create_topic(new).await?;
        let consumer = consumer_of(&bootstrap, "asbcd", &manual).await?;
        read(&consumer, 1).await?;
        consumer.commit([(partition, commit)].into()).await?;
        consumer.close().await?;
        assert_eq!(run_until(&member(&bootstrap, &manual).await?, 4).await, [1, 2, 3, 4]);
        Ok(())
    });
}

#[test]
fn a_broker_that_refuses_the_metadata_still_gets_the_offset() {
    let directory = format!("{}/small-metadata-{}", env!("CARGO_TARGET_TMPDIR"), std::process::id());
    let options = server::config::Options {
        listen: Some("127.0.0.1:0".to_owned()),
        data_dir: Some(directory.clone().into()),
        set: vec!["vltava.http.listen=127.0.0.1:0".to_owned(), "offset.metadata.max.bytes=10".to_owned()],
        ..Default::default()
    };
    let config = server::config::Config::read(&options, &[]).expect("the settings are valid");
    let broker = server::Server::start(config, None, || None).expect("it starts");
    run(async {
        let bootstrap = broker.addresses()[0].to_string();
        let client = Client::connect(&bootstrap).await?;
        client.create_topic(NewTopic { name: "jobs".into(), partitions: Some(1), ..NewTopic::default() }).await?;
        produce(&client, ["a", "s", "b"].map(|key| ProducerRecord::new("jobs", "v").key(key)).into()).await?;
        let options = [("bootstrap.servers", bootstrap.as_str()), ("group.id", "g"), ("auto.offset.reset", "earliest")];
        let consumer = Consumer::new(ConsumerConfig::from_map(options)?)?;
        consumer.subscribe_to(["jobs"]).await?;
        run_with_stuck_key(&consumer, 3).await;
        assert_eq!(Vec::from_iter(client.committed_offsets("g").await?.into_values()), [Offset(1)]);
        Ok(())
    });
    assert!(broker.stop().is_ok());
    std::fs::remove_dir_all(directory).expect("the broker has stopped");
}

#[test]
fn a_worker_that_is_cut_off_cancels_its_handlers() {
    with_cluster(async |bootstrap| {
        let client = Client::connect(&bootstrap).await?;
        produce(&client, vec![record(0, "v")]).await?;
        let (broker, group) = (client.overview().await?.brokers.remove(0), readers());
        let (host, port) = (broker.host.to_string(), broker.port);
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("there is a free port");
        let mut config = ConsumerConfig::from_map([
            ("bootstrap.servers", bootstrap.as_str()),
            ("group.id", &group),
            ("auto.offset.reset", "earliest"),
            ("session.timeout.ms", "6000"),
            ("heartbeat.interval.ms", "500"),
        ])?;
        config.redirect((host.clone(), port), listener.local_addr().expect("it is bound"));
        let consumer = Consumer::new(config)?;
        consumer.subscribe([topic()]).await?;

        let (calls, running) = (Calls::default(), tokio::sync::Mutex::new(()));
        let handler = async |_, record: ConsumedRecord| {
            let _running = running.lock().await;
            calls.add(&record);
            std::future::pending::<Result<(), Error>>().await
        };
        let proxy = async {
            let mut connections = tokio::task::JoinSet::new();
            while let Ok((mut near, _)) = listener.accept().await {
                let mut far = TcpStream::connect((host.as_str(), port)).await.expect("the broker listens");
                connections.spawn(async move { tokio::io::copy_bidirectional(&mut near, &mut far).await });
            }
        };
        let cut_off = async {
            tokio::select! { () = proxy => {}, () = until(|| !calls.all().is_empty()) => {} }
            drop(in_time(running.lock()).await);
        };
        tokio::select! {
            result = consumer.process(ProcessOptions::new(1), handler) => panic!("{result:?}"),
            () = cut_off => Ok(()),
        }
    });
}

#[test]
fn a_record_that_waits_for_its_retry_leaves_the_slot_to_other_keys() {
    with_cluster(async |bootstrap| {
        let (consumer, calls) = (consumer_of(&bootstrap, "aabc", &[]).await?, Calls::default());
        let handler = async |_, record: ConsumedRecord| {
            calls.add(&record);
            if record.offset == Offset(0) { Err("unavailable") } else { Ok(()) }
        };
        let hour = Duration::from_secs(3600);
        let options = ProcessOptions::new(1).backoff(hour, hour).drain_timeout(Duration::ZERO);
        consumer.process(options.shutdown(until(|| calls.all().len() == 3)), handler).await.expect("it shuts down");
        assert_eq!((calls.all(), committed(&consumer).await?), (vec![0, 2, 3], 0));
        Ok(())
    });
}

#[test]
fn a_failing_batch_is_retried_and_then_split_so_that_only_its_bad_record_fails() {
    for (action, expected, offset) in [
        (FailureAction::Skip, "[0, 1, 2] [0, 1, 2] [0] [1] [1] [2] [3, 4, 5] [6]", 7),
        (FailureAction::Stop, "[0, 1, 2] [0, 1, 2] [0] [1] [1]", 1),
    ] {
        with_cluster(async |bootstrap| {
            let (consumer, batches) = (consumer_of(&bootstrap, "aaaaaaa", &[]).await?, Mutex::new(Vec::new()));
            let seen = || batches.lock().expect("nothing panics under the lock").join(" ");
            let handler = async |_, batch: Vec<ConsumedRecord>| {
                let offsets = Vec::from_iter(batch.iter().map(|record| record.offset.0));
                batches.lock().expect("nothing panics under the lock").push(format!("{offsets:?}"));
                if offsets.contains(&1) { Err("invalid") } else { Ok(()) }
            };
            let options = ProcessOptions::new(4).retries(1).on_failure(async |_| action);
            let options = options.shutdown(until(|| seen().ends_with("[6]")));
            let result = consumer.process_batches(options, 3, handler).await;
            assert_eq!(result.is_ok(), action == FailureAction::Skip, "{result:?}");
            assert_eq!((seen().as_str(), committed(&consumer).await?), (expected, offset));
            Ok(())
        });
    }
}

#[test]
fn the_workers_policy_outlasts_an_outage_and_its_dead_letters_keep_their_headers() {
    with_cluster(async |bootstrap| {
        let (client, name) = (Client::connect(&bootstrap).await?, Text::from(format!("{}-failed", topic())));
        let new =
            NewTopic { name: name.clone(), partitions: Some(1), replication_factor: Some(1), ..NewTopic::default() };
        client.create_topic(new).await?;
        let invalid = ProducerRecord::new(topic(), vec![0xff]).partition(0).header("source", "web");
        produce(&client, vec![record(0, "good").key("k"), invalid.key("k")]).await?;
        let (calls, producer) = (Calls::default(), client.producer(ProducerOptions::default()));
        let handler = async |_, record: ConsumedRecord| -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
            calls.add(&record);
            str::from_utf8(record.value.as_deref().unwrap_or_default())?;
            // With the default backoff, these attempts would take 15 minutes.
            if calls.all().len() < 100 { Err("the database is down".into()) } else { Ok(()) }
        };
        let letters = client.consumer(ConsumerOptions::default());
        letters.assign([((name, PartitionIndex(0)), Some(Offset(0)))]).await?;
        let has_letter = async {
            let letter = read(&letters, 1).await.expect("a record").remove(0);
            assert_eq!(letter.value, Some(vec![0xff].into()));
            assert_eq!(letter.headers, [("source".into(), Some("web".into()))]);
        };
        let options = ProcessOptions::new(100).on_failure(|failed| worker::decide(&producer, failed));
        let options = options.backoff(Duration::ZERO, Duration::ZERO).shutdown(has_letter);
        member(&bootstrap, &[]).await?.process(options, handler).await.expect("it shuts down");
        Ok(())
    });
}

#[test]
fn a_poll_fails_during_processing_and_afterwards_resumes_at_the_first_unfinished_record() {
    with_cluster(async |bootstrap| {
        let consumer = consumer_of(&bootstrap, "aaa", &[]).await?;
        let handler = async |_, record: ConsumedRecord| {
            let polled = consumer.poll(Duration::ZERO).await;
            assert!(matches!(&polled, Err(Error::BadOption(why)) if why.contains("`process`")), "{polled:?}");
            if record.offset == Offset(1) { Err("invalid") } else { Ok(()) }
        };
        let result = in_time(consumer.process(ProcessOptions::new(1).retries(0), handler)).await;
        assert!(result.is_err_and(|error| error.to_string().ends_with("offset 1 (attempt 1): invalid")));
        produce(&Client::connect(&bootstrap).await?, vec![record(0, "later")]).await?;
        assert_eq!(Vec::from_iter(read(&consumer, 3).await?.iter().map(|record| record.offset.0)), [1, 2, 3]);
        consumer.commit_sync().await?;
        assert_eq!(committed(&consumer).await?, 4);
        Ok(())
    });
}
