//! The ways in which applications send records.

use super::executor::{block, cancellable, catch, insist, spawn};
use super::{app, planned_panic};
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use std::ops::Range;
use std::sync::Arc;
use vltava_client::{
    DeliveryFuture, Error, LibrdkafkaPartitioner, PartitionIndex, Partitioner, Partitioning, Producer, ProducerConfig,
    ProducerRecord, RecordMetadata, Topic, partition_of_key, serial,
};

pub async fn run() -> Result<(), Error> {
    let (plan, count) = (&app().plan, app().records.count);
    let is_transactional = plan.is("transactions", "yes");
    let config = config(plan.options().collect(), is_transactional)?;
    if plan.is("api", "blocking") {
        return super::blocking::produce(config);
    }
    let producer = Producer::new(config)?;
    if is_transactional {
        producer.init_transactions().await?;
        for third in 0..3 {
            transaction(&producer, third * count / 3..(third + 1) * count / 3).await?;
        }
    } else {
        send_all(&producer, 0..count).await;
        if plan.is("max.request.size", "4096") {
            let result = producer.deliver(ProducerRecord::new(app().output.as_str(), vec![0; 5000])).await;
            assert!(result.is_err(), "a record above max.request.size was accepted");
        }
    }
    if producer.may_have_lost_records() {
        event!("lossy");
    }
    producer.close().await;
    Ok(())
}

pub fn config(options: Vec<(&str, &str)>, is_transactional: bool) -> Result<ProducerConfig, Error> {
    let id = format!("{}-{}", app().name, app().member);
    let mut options = [&options[..], &[("bootstrap.servers", &app().bootstrap)]].concat();
    if is_transactional {
        // A fault in the middle of a commit leaves pending offsets, which block the next owner until they time out.
        let commits_while_parked = app().plan.is("call", "processor") && app().plan.is("fault", "suspend cut");
        let timeout_ms = if commits_while_parked || app().plan.is("fault", "all") { "8000" } else { "600000" };
        options.extend([("transactional.id", id.as_str()), ("transaction.timeout.ms", timeout_ms)]);
    }
    let mut config = ProducerConfig::from_map(options)?;
    match app().plan.get("partitioner") {
        "custom" => config.options.partitioning = Partitioning::Custom(Arc::new(ByKey)),
        "librdkafka" => config.options.partitioning = LibrdkafkaPartitioner::default().into(),
        _ => {}
    }
    if let Some((broker, proxy)) = app().proxy.clone() {
        config.redirect(broker, proxy);
    }
    Ok(config)
}

#[derive(Debug)]
struct ByKey;

impl Partitioner for ByKey {
    fn partition(&self, record: &ProducerRecord, topic: &Topic) -> Result<PartitionIndex, String> {
        let count = i32::try_from(topic.partitions.len()).map_err(|error| error.to_string())?;
        Ok(partition_of_key(record.key.as_deref().unwrap_or_default(), count))
    }
}

async fn transaction(producer: &Producer, ids: Range<i64>) -> Result<(), Error> {
    producer.begin_transaction()?;
    send_all(producer, ids.clone()).await;
    if app().random(3) > 0 {
        return insist(|| producer.commit_transaction()).await;
    }
    ids.for_each(|id| event!("aborted {id}"));
    insist(|| producer.abort_transaction()).await
}

async fn send_all(producer: &Producer, ids: Range<i64>) {
    match app().plan.get("api") {
        "join_all" => drop(join_all(ids.map(|id| deliver(producer, id))).await),
        "buffered" => stream::iter(ids).map(|id| deliver(producer, id)).buffered(50).collect().await,
        "callback" => stream::iter(ids).for_each(|id| send_with_callback(producer, id)).await,
        "tasks" => {
            let task = |lane| spawn(pipeline(producer.clone(), (ids.start + lane..ids.end).step_by(3), lane));
            join_all((0..3).map(task)).await;
        }
        _ => pipeline(producer.clone(), ids, 0).await,
    }
    insist(|| producer.flush()).await;
    event!("flushed");
}

async fn deliver(producer: &Producer, id: i64) {
    // Some of the calls that wait in line are cancelled.
    if id % 5 != 4 {
        report(id, producer.deliver(begin(id, 0)).await.map_err(|undelivered| undelivered.error));
    } else if let Some(delivery) = enqueue(producer, id, 0).await {
        report(id, delivery.await);
    }
}

async fn send_with_callback(producer: &Producer, id: i64) {
    let callback = move |result| {
        report(id, result);
        match app().plan.get("callback") {
            "blocking" => block(app().random(10)),
            "panicking" if id % 17 == 3 => planned_panic(),
            _ => {}
        }
    };
    // The callback runs in the call if the outcome is already known.
    if cancellable(catch(producer.send_with(begin(id, 0), callback))).await.is_none() {
        event!("unsent {id}");
    }
}

async fn pipeline(producer: Producer, ids: impl Iterator<Item = i64>, lane: i64) {
    let mut deliveries = Vec::new();
    for id in ids {
        deliveries.extend(enqueue(&producer, id, lane).await.map(|delivery| (id, delivery)));
    }
    for (id, delivery) in deliveries {
        report(id, delivery.await);
    }
}

async fn enqueue(producer: &Producer, id: i64, lane: i64) -> Option<DeliveryFuture> {
    match cancellable(send(producer, id, begin(id, lane))).await {
        Some(Ok(delivery)) => return Some(delivery),
        Some(Err(error)) => report(id, Err(error)),
        None => event!("unsent {id}"),
    }
    None
}

async fn send(producer: &Producer, id: i64, record: ProducerRecord) -> Result<DeliveryFuture, Error> {
    match app().plan.get("api") {
        "typed" => {
            let value = |_: &str, id: &i64| Ok(Some(app().records.value(*id)));
            let typed = serial::TypedProducer::new(producer.clone(), serial::number::<i64>, value);
            let empty = ProducerRecord { key: None, value: None, ..record };
            typed.send(empty, app().records.key(id).as_ref(), Some(&id)).await
        }
        "try_send" => match producer.try_send(record) {
            Ok(delivery) => Ok(delivery),
            Err(vltava_client::TrySendError::Full(record)) => producer.send(*record).await,
            Err(vltava_client::TrySendError::Failed(undelivered)) => Err(undelivered.error),
        },
        _ => producer.send(record).await,
    }
}

pub fn begin(id: i64, lane: i64) -> ProducerRecord {
    event!("send {id} {lane}");
    app().records.build(&app().output, id)
}

pub fn report(id: i64, result: Result<RecordMetadata, Error>) {
    match result {
        Ok(RecordMetadata { partition, offset: Some(offset), .. }) => event!("acked {id} {partition} {offset}"),
        Ok(RecordMetadata { partition, .. }) => event!("acked {id} {partition}"),
        Err(error) => event!("failed {id} {error}"),
    }
}
