//! Applications of the blocking API. Unless the plan has no runtime, they block one of Tokio's threads.

use super::app;
use super::consumer::{report_close, report_commit};
use super::handler::Work;
use super::producer::{begin, report};
use std::time::Duration;
use vltava_client::blocking::{Consumer, Producer};
use vltava_client::{ConsumerConfig, DeliveryFuture, Error, ProducerConfig};

pub fn produce(config: ProducerConfig) -> Result<(), Error> {
    let producer = Producer::new(config)?;
    for (id, delivery) in Vec::from_iter((0..app().records.count).map(|id| (id, producer.send(begin(id, 0))))) {
        report(id, delivery.and_then(DeliveryFuture::wait));
    }
    producer.flush();
    if producer.may_have_lost_records() {
        event!("lossy");
    }
    producer.close();
    Ok(())
}

pub async fn consume(config: ConsumerConfig) -> Result<(), Error> {
    let consumer = Consumer::new(config)?;
    consumer.subscribe_to([app().name.as_str()])?;
    while app().command().is_empty() {
        let records = consumer.poll(Duration::from_millis(200))?;
        for (_, record) in records.iter() {
            Work::begin(record.clone()).finish().await;
        }
        if app().plan.is("commit", "sync") && !records.is_empty() {
            report_commit(consumer.commit_sync());
        }
    }
    if app().command() == "drop" {
        return std::future::pending().await;
    }
    consumer.mark_processed();
    report_close(consumer.close());
    Ok(())
}
