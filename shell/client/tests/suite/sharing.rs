//! Tests the share consumer against a real broker.

use crate::harness::*;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use vltava_client::AcknowledgeType::{Accept, Reject, Release, Renew};
use vltava_client::*;

const EXPLICIT: (&str, &str) = ("share.acknowledgement.mode", "explicit");
const RECORD_LIMIT: (&str, &str) = ("share.acquire.mode", "record_limit");
/// Longer than one fetch waits.
const QUIET: Duration = Duration::from_millis(800);

/// Makes this test's share group start at the earliest offset and retry at once, and sets further group configs.
pub async fn configure_group(client: &Client, configs: &[(&str, &str)]) -> Result<(), Error> {
    // Kafka has no back-off, and refuses this.
    let at_once = vec![("vltava.share.retry.backoff.ms".into(), ConfigChange::Set("0".into()))];
    let _ = client.alter_configs(ConfigResource::Group(readers()), at_once, false).await;
    let configs = configs.iter().chain([&("share.auto.offset.reset", "earliest")]);
    let changes = configs.map(|(name, value)| (Text::from(*name), ConfigChange::Set(Text::from(*value))));
    client.alter_configs(ConfigResource::Group(readers()), changes.collect(), false).await
}

/// Runs a test whose topic has these values in partition 0, in one batch.
fn with_queue(values: &[&'static str], test: impl AsyncFnOnce(&str, Client) -> Result<(), Error>) {
    with_cluster(async |bootstrap| {
        let client = Client::connect(&bootstrap).await?;
        configure_group(&client, &[]).await?;
        produce(&client, values.iter().map(|value| record(0, value)).collect()).await?;
        test(&bootstrap, client).await
    });
}

fn member(bootstrap: &str, options: &[(&str, &str)]) -> Result<ShareConsumer, Error> {
    let group = readers();
    let common = [("bootstrap.servers", bootstrap), ("group.id", group.as_str())];
    let consumer = ShareConsumer::new(ShareConsumerConfig::from_map(common.iter().chain(options).copied())?)?;
    consumer.subscribe([topic()])?;
    Ok(consumer)
}

/// Each record as `value:delivery count`.
fn summary(records: &[ShareRecord]) -> String {
    let one = |record: &ShareRecord| {
        format!("{}:{}", String::from_utf8_lossy(record.value.as_deref().unwrap_or_default()), record.delivery_count)
    };
    records.iter().map(one).collect::<Vec<_>>().join(" ")
}

async fn commit(consumer: &ShareConsumer) -> Result<(), Error> {
    let results = consumer.commit_sync().await?;
    assert_eq!(results, CommitResults::from([(topic_partition(0), Ok(()))]));
    Ok(())
}

#[test]
fn polls_and_commits_accept_implicitly_and_closing_releases() {
    with_queue(&["a", "b", "c", "d", "e"], async |bootstrap, _| {
        let first = member(bootstrap, &[("max.poll.records", "2")])?;
        let outcomes = Arc::new(Mutex::new(Vec::new()));
        let seen = outcomes.clone();
        first.set_acknowledgement_callback(move |outcome| {
            seen.lock().expect("no panic").push((outcome.partition, outcome.offsets, outcome.result));
        })?;
        let records = first.poll(TIMEOUT_MAX).await?;
        assert_eq!(summary(&records), "a:1 b:1");
        assert!(matches!(first.acknowledge(&records[0], Reject), Err(Error::BadOption(_))));
        assert_eq!(first.acquisition_lock_timeout(), Some(Duration::from_secs(30)));
        assert_eq!(first.subscription()?, BTreeSet::from([topic()]));
        assert!(first.assignment()?.contains(&topic_partition(0)));
        assert_eq!(summary(&first.poll_up_to(1, TIMEOUT_MAX).await?), "c:1");
        commit(&first).await?;
        assert_eq!(summary(&first.poll(TIMEOUT_MAX).await?), "d:1 e:1");
        first.close().await?;
        let expected =
            [vec![Offset(0), Offset(1)], vec![Offset(2)]].map(|offsets| (topic_partition(0), offsets, Ok(())));
        assert_eq!(*outcomes.lock().expect("no panic"), expected);
        let second = member(bootstrap, &[])?;
        assert_eq!(summary(&second.poll(TIMEOUT_MAX).await?), "d:2 e:2");
        assert_eq!(second.poll(QUIET).await?, []);
        assert_eq!(second.metrics().acknowledgements, 2);
        second.close().await
    });
}

#[test]
fn records_are_accepted_released_rejected_and_renewed() {
    with_queue(&["a", "b", "c", "d"], async |bootstrap, _| {
        let consumer = member(bootstrap, &[EXPLICIT])?;
        let records = consumer.poll(TIMEOUT_MAX).await?;
        assert_eq!(summary(&records), "a:1 b:1 c:1 d:1");
        let error = consumer.poll(TIMEOUT_MAX).await.expect_err("nothing is acknowledged");
        assert!(error.to_string().contains("unacknowledged: 4"), "{error}");
        for (record, kind) in records.iter().zip([Accept, Release, Reject, Renew]) {
            consumer.acknowledge(record, kind)?;
        }
        commit(&consumer).await?;
        let again = consumer.acknowledge(&records[0], Release).expect_err("it was sent");
        assert_eq!(again.code(), Some(ErrorCode::INVALID_RECORD_STATE));
        let renewed = consumer.poll(TIMEOUT_MAX).await?;
        assert_eq!(summary(&renewed), "d:1");
        consumer.acknowledge(&renewed[0], Accept)?;
        for count in 2..=5 {
            let released = consumer.poll(TIMEOUT_MAX).await?;
            assert_eq!(summary(&released), format!("b:{count}"));
            consumer.acknowledge(&released[0], Release)?;
        }
        assert_eq!(consumer.poll(QUIET).await?, [], "the delivery count limit is 5");
        consumer.close().await
    });
}

#[test]
fn members_share_one_batch_in_record_limit_mode() {
    with_queue(&["a", "b", "c", "d", "e"], async |bootstrap, _| {
        let options = [EXPLICIT, RECORD_LIMIT, ("max.poll.records", "2")];
        let (first, second) = (member(bootstrap, &options)?, member(bootstrap, &options)?);
        let held = first.poll(TIMEOUT_MAX).await?;
        assert_eq!((summary(&held), first.metrics().records_prefetched), ("a:1 b:1".to_owned(), 0));
        // With both in the group, the assignor would decide which one has partition 0.
        first.unsubscribe()?;
        let others = second.poll(TIMEOUT_MAX).await?;
        assert_eq!(summary(&others), "c:1 d:1");
        others.iter().try_for_each(|record| second.acknowledge(record, Accept))?;
        first.acknowledge(&held[0], Accept)?;
        first.close().await?;
        let mut rest = Vec::new();
        while rest.len() < 2 {
            let records = second.poll(TIMEOUT_MAX).await?;
            assert!(!records.is_empty(), "only {}", summary(&rest));
            records.iter().try_for_each(|record| second.acknowledge(record, Accept))?;
            rest.extend(records);
        }
        rest.sort_by_key(|record| record.offset);
        assert_eq!(summary(&rest), "b:2 e:1");
        second.close().await
    });
}

#[test]
fn a_commit_does_not_wait_for_a_long_poll() {
    with_queue(&["a"], async |bootstrap, client| {
        let consumer = member(bootstrap, &[("fetch.max.wait.ms", "20000")])?;
        let (sender, mut confirmed) = tokio::sync::mpsc::unbounded_channel();
        consumer.set_acknowledgement_callback(move |outcome| drop(sender.send(outcome.result)))?;
        assert_eq!(summary(&consumer.poll(TIMEOUT_MAX).await?), "a:1");
        let start = Instant::now();
        assert_eq!(consumer.poll(Duration::from_millis(100)).await?, []);
        assert_eq!(confirmed.recv().await, Some(Ok(())));
        produce(&client, vec![record(0, "b")]).await?;
        assert_eq!(summary(&consumer.poll(TIMEOUT_MAX).await?), "b:1");
        commit(&consumer).await?;
        assert_eq!(consumer.poll(Duration::from_millis(100)).await?, []);
        consumer.close().await?;
        assert!(start.elapsed() < Duration::from_secs(15), "{:?}", start.elapsed());
        Ok(())
    });
}

#[test]
fn markers_and_aborted_records_are_skipped() {
    with_queue(&[], async |bootstrap, client| {
        configure_group(&client, &[("share.isolation.level", "read_committed")]).await?;
        let options = ProducerOptions { transactional_id: Some(topic()), ..ProducerOptions::default() };
        let producer = client.producer(options);
        producer.init_transactions().await?;
        for (value, commits) in [("a", true), ("aborted", false), ("b", true)] {
            producer.begin_transaction()?;
            producer.send(record(0, value)).await?.await?;
            if commits { producer.commit_transaction().await? } else { producer.abort_transaction().await? }
        }
        let consumer = member(bootstrap, &[])?;
        let mut records = consumer.poll(TIMEOUT_MAX).await?;
        if records.len() < 2 {
            records.extend(consumer.poll(TIMEOUT_MAX).await?);
        }
        assert_eq!(summary(&records), "a:1 b:1");
        commit(&consumer).await?;
        assert_eq!(consumer.poll(QUIET).await?, []);
        consumer.close().await
    });
}

#[test]
fn a_dropped_consumer_commits_explicit_acknowledgements() {
    with_queue(&["a", "b"], async |bootstrap, _| {
        let first = member(bootstrap, &[EXPLICIT])?;
        let records = first.poll(TIMEOUT_MAX).await?;
        first.acknowledge(&records[0], Accept)?;
        drop(first);
        let second = member(bootstrap, &[])?;
        assert_eq!(summary(&second.poll(TIMEOUT_MAX).await?), "b:2");
        second.close().await
    });
}

#[test]
fn a_failed_renewal_does_not_undo_other_acknowledgements() {
    with_queue(&["a", "b"], async |bootstrap, client| {
        configure_group(&client, &[("share.renew.acknowledge.enable", "false")]).await?;
        let consumer = member(bootstrap, &[EXPLICIT])?;
        let records = consumer.poll(TIMEOUT_MAX).await?;
        consumer.acknowledge(&records[0], Accept)?;
        consumer.acknowledge(&records[1], Renew)?;
        let results = consumer.commit_sync().await?;
        assert_eq!(
            results[&topic_partition(0)].as_ref().map_err(Error::code),
            Err(Some(ErrorCode::INVALID_RECORD_STATE))
        );
        let metrics = consumer.metrics();
        assert_eq!((metrics.acknowledgements, metrics.acknowledgements_failed), (1, 1));
        consumer.close().await
    });
}

#[test]
fn a_group_of_another_type_cannot_be_joined() {
    with_queue(&["a"], async |bootstrap, client| {
        let group = Some(GroupOptions { id: readers(), ..GroupOptions::default() });
        let classic =
            client.consumer(ConsumerOptions { group, reset: AutoOffsetReset::Earliest, ..ConsumerOptions::default() });
        classic.subscribe([topic()]).await?;
        read(&classic, 1).await?;
        let consumer = member(bootstrap, &[])?;
        let error = consumer.poll(TIMEOUT_MAX).await.expect_err("it is a classic group");
        assert_eq!(error.code(), Some(ErrorCode::GROUP_ID_NOT_FOUND));
        assert!(error.to_string().contains("failed to join share group"), "{error}");
        consumer.unsubscribe()?;
        assert!(consumer.poll(TIMEOUT_MAX).await.is_err_and(|error| error.to_string().contains("no subscription")));
        consumer.close().await
    });
}

#[test]
fn processing_keeps_fetching_past_a_slow_record_and_a_waiting_retry_and_releases_them_on_shutdown() {
    for options in [&[][..], &[EXPLICIT, RECORD_LIMIT]] {
        with_queue(&["slow", "failing", "a"], async |bootstrap, client| {
            let (consumer, done) = (member(bootstrap, options)?, Mutex::new(0));
            let handler = async |_, record: ConsumedRecord| match record.value.as_deref() {
                Some(b"slow") => std::future::pending().await,
                Some(b"failing") => Err("unavailable"),
                _ => {
                    *done.lock().expect("no panic") += 1;
                    Ok(())
                }
            };
            let more_records = async {
                until(|| *done.lock().expect("no panic") == 1).await;
                produce(&client, vec![record(0, "b"); 20]).await.expect("they are stored");
                until(|| *done.lock().expect("no panic") == 21).await;
            };
            let hour = Duration::from_secs(3600);
            let options = ProcessOptions::new(2).backoff(hour, hour).drain_timeout(Duration::ZERO);
            consumer.process(options.shutdown(more_records), handler).await.expect("it shuts down");
            assert_eq!(summary(&consumer.poll(TIMEOUT_MAX).await?), "slow:2 failing:2");
            consumer.close().await
        });
    }
}

#[test]
fn processing_rejects_a_skipped_record_and_releases_the_one_that_stops_it() {
    with_queue(&["good", "skipped", "stopping"], async |bootstrap, _| {
        let consumer = member(bootstrap, &[])?;
        let handler = async |_, record: ConsumedRecord| if record.offset == Offset(0) { Ok(()) } else { Err("bad") };
        let policy = async |failed: FailedRecord| match failed.record.offset {
            Offset(1) => FailureAction::Skip,
            _ => FailureAction::Stop,
        };
        let result = in_time(consumer.process(ProcessOptions::new(1).retries(1).on_failure(policy), handler)).await;
        assert!(matches!(result, Err(ProcessError::Handler(failed)) if failed.attempts == 2));
        assert_eq!(summary(&consumer.poll(TIMEOUT_MAX).await?), "stopping:2");
        consumer.close().await
    });
}

#[test]
fn processing_renews_the_lock_of_a_long_job() {
    with_queue(&["long"], async |bootstrap, client| {
        configure_group(&client, &[("share.record.lock.duration.ms", "15000")]).await?;
        let consumer = member(bootstrap, &[])?;
        let handler = async |_, _| {
            until(|| consumer.metrics().acknowledgements >= 2).await;
            Ok::<(), Error>(())
        };
        let is_accepted = until(|| consumer.metrics().acknowledgements >= 3);
        consumer.process(ProcessOptions::new(1).shutdown(is_accepted), handler).await.expect("it shuts down");
        let ShareConsumerMetrics { records, acknowledgements_failed, .. } = consumer.metrics();
        assert_eq!((records, acknowledgements_failed), (1, 0));
        consumer.close().await
    });
}

#[test]
fn processing_cancels_a_handler_whose_lock_was_not_renewed() {
    with_queue(&["long"], async |bootstrap, client| {
        let configs = [("share.record.lock.duration.ms", "15000"), ("share.renew.acknowledge.enable", "false")];
        configure_group(&client, &configs).await?;
        let (consumer, running) = (member(bootstrap, &[])?, tokio::sync::Mutex::new(()));
        let handler = async |_, _| {
            let _running = running.lock().await;
            std::future::pending::<Result<(), Error>>().await
        };
        let is_cancelled = async {
            until(|| running.try_lock().is_err()).await;
            drop(in_time(running.lock()).await);
        };
        let options = ProcessOptions::new(1).drain_timeout(Duration::ZERO).shutdown(is_cancelled);
        consumer.process(options, handler).await.expect("it shuts down");
        consumer.close().await
    });
}
