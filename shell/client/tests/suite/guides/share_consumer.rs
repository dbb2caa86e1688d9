//! The examples of the share consumer guide, followed by the tests that run them.

use crate::harness::*;
use std::cell::RefCell;
use std::time::{Duration, Instant};
use vltava_client::*;

fn join_queue(bootstrap: &str, group: &str, topic: &str, mode: &str) -> Result<ShareConsumer, Error> {
    let consumer = ShareConsumer::new(ShareConsumerConfig::from_map([
        ("bootstrap.servers", bootstrap),
        ("group.id", group),
        ("share.acknowledgement.mode", mode),
        ("share.acquire.mode", "record_limit"),
        ("max.poll.records", "10"),
    ])?)?;
    consumer.subscribe([topic])?;
    Ok(consumer)
}

async fn process_jobs(consumer: ShareConsumer, shutdown: impl Future + Send) -> Result<(), ProcessError> {
    let handle = async |_, job: ConsumedRecord| {
        println!("{}", str::from_utf8(job.value.as_deref().unwrap_or_default())?);
        Ok::<(), Box<dyn std::error::Error + Send + Sync>>(())
    };
    // Only an invalid job is a dead letter. The others wait until the outage is over.
    let decide = async |failed: FailedRecord| match failed.error.is::<std::str::Utf8Error>() {
        true => FailureAction::Skip,
        false => FailureAction::Retry,
    };
    let result = consumer.process(ProcessOptions::new(100).on_failure(decide).shutdown(shutdown), handle).await;
    result.and(consumer.close().await.map_err(ProcessError::from))
}

async fn start_at_earliest(client: &Client, group: &str) -> Result<(), Error> {
    let change = ("share.auto.offset.reset".into(), ConfigChange::Set("earliest".into()));
    client.alter_configs(ConfigResource::Group(group.into()), vec![change], false).await
}

async fn drain(consumer: ShareConsumer, idle: Duration) -> Result<usize, Error> {
    let mut count = 0;
    loop {
        let records = consumer.poll(idle).await?;
        if records.is_empty() {
            consumer.close().await?;
            return Ok(count);
        }
        for record in &records {
            println!("{:?} at {}: {:?}", record.partition, record.offset, record.value);
        }
        count += records.len();
    }
}

async fn work(consumer: &ShareConsumer, handle: impl Fn(&ShareRecord) -> Result<(), String>) -> Result<(), Error> {
    for record in consumer.poll(Duration::from_secs(1)).await? {
        let outcome = match handle(&record) {
            Ok(()) => AcknowledgeType::Accept,
            Err(_) if record.delivery_count < 3 => AcknowledgeType::Release,
            Err(_) => AcknowledgeType::Reject,
        };
        consumer.acknowledge(&record, outcome)?;
    }
    for (partition, result) in consumer.commit_sync().await? {
        if let Err(error) = result {
            eprintln!("records of {partition:?} may be delivered again: {error}");
        }
    }
    Ok(())
}

async fn run_long_job(
    consumer: &ShareConsumer,
    record: &ShareRecord,
    renew_every: Duration,
    job: impl Future<Output = ()>,
) -> Result<(), Error> {
    let mut job = std::pin::pin!(job);
    while tokio::time::timeout(renew_every, &mut job).await.is_err() {
        consumer.acknowledge(record, AcknowledgeType::Renew)?;
        consumer.commit_sync().await?.into_values().collect::<Result<(), Error>>()?;
    }
    consumer.acknowledge(record, AcknowledgeType::Accept)?;
    consumer.commit_sync().await?.into_values().collect()
}

fn report_failures(consumer: &ShareConsumer) -> Result<(), Error> {
    consumer.set_acknowledgement_callback(|outcome| {
        if let Err(error) = outcome.result {
            eprintln!("{:?} of {:?} may be delivered again: {error}", outcome.offsets, outcome.partition);
        }
    })
}

async fn queue(bootstrap: &str, mode: &str, values: &[&'static str]) -> Result<ShareConsumer, Error> {
    let client = Client::connect(bootstrap).await?;
    start_at_earliest(&client, &readers()).await?;
    produce(&client, values.iter().map(|value| record(0, value)).collect()).await?;
    join_queue(bootstrap, &readers(), &topic(), mode)
}

#[test]
fn a_queue_is_drained() {
    with_cluster(async |bootstrap| {
        let consumer = queue(&bootstrap, "implicit", &["job"; 25]).await?;
        report_failures(&consumer)?;
        assert_eq!(consumer.poll(TIMEOUT_MAX).await?.len(), 10);
        assert_eq!(drain(consumer, Duration::from_secs(3)).await?, 15);
        Ok(())
    });
}

#[test]
fn a_failing_record_is_retried_and_then_rejected() {
    with_cluster(async |bootstrap| {
        let consumer = queue(&bootstrap, "explicit", &["good", "bad"]).await?;
        let attempts = RefCell::new(Vec::new());
        let handle = |record: &ShareRecord| {
            attempts.borrow_mut().push((record.offset.0, record.delivery_count));
            if record.value.as_deref() == Some(b"good") { Ok(()) } else { Err("bad".to_owned()) }
        };
        let start = Instant::now();
        while attempts.borrow().len() < 4 {
            assert!(start.elapsed() < TIMEOUT_MAX, "{attempts:?}");
            work(&consumer, handle).await?;
        }
        work(&consumer, handle).await?;
        assert_eq!(*attempts.borrow(), [(0, 1), (1, 1), (1, 2), (1, 3)]);
        consumer.close().await
    });
}

#[test]
fn a_long_job_renews_its_lock() {
    with_cluster(async |bootstrap| {
        let consumer = queue(&bootstrap, "explicit", &["slow"]).await?;
        let records = consumer.poll_up_to(1, TIMEOUT_MAX).await?;
        let job = async {
            while consumer.metrics().acknowledgements < 2 {
                tokio::task::yield_now().await;
            }
        };
        run_long_job(&consumer, &records[0], Duration::from_millis(20), job).await?;
        assert_eq!(consumer.metrics().acknowledgements, 3, "two renewals and one accept");
        consumer.close().await
    });
}

#[test]
fn an_invalid_job_becomes_a_dead_letter_with_its_headers() {
    // Kafka has no default dead-letter topic.
    if is_outside() {
        return;
    }
    with_cluster(async |bootstrap| {
        let consumer = queue(&bootstrap, "implicit", &["good"]).await?;
        let client = Client::connect(&bootstrap).await?;
        produce(&client, vec![ProducerRecord::new(topic(), vec![0xff]).partition(0).header("source", "web")]).await?;
        let letters = client.consumer(ConsumerOptions::default());
        letters.assign([((format!("__dlq.{}", topic()).into(), PartitionIndex(0)), Some(Offset(0)))]).await?;
        let has_letter = async {
            let letter = read(&letters, 1).await.expect("a record").remove(0);
            assert_eq!(letter.value, Some(vec![0xff].into()));
            assert!(letter.headers.contains(&("source".into(), Some("web".into()))), "{letter:?}");
        };
        process_jobs(consumer, has_letter).await.expect("it shuts down");
        Ok(())
    });
}
