//! Concurrent processing. `test/applications` adds rebalances and kills.

use crate::harness::*;
use std::sync::Mutex;
use std::time::Duration;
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
        for (stuck, expected, offset) in [(1, [0, 1, 3, 4, 5], 1), (9, [1, 2, 3, 4, 5], 6)] {
            let calls = Calls::default();
            let options = ProcessOptions::new(2).drain_timeout(Duration::from_millis(100));
            let handler = async |_, record: ConsumedRecord| {
                calls.add(&record);
                if record.offset == Offset(stuck) { std::future::pending().await } else { Ok::<(), Error>(()) }
            };
            consumer.process(options.shutdown(until(|| calls.all().len() == 5)), handler).await.expect("it shuts down");
            let mut calls = calls.all();
            calls.sort_unstable();
            assert_eq!((calls, committed(&consumer).await?), (expected.to_vec(), offset));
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
