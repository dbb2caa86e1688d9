//! Creates a seed's topics, writes its input and reads its output, with the plainest use of the client.

use super::Director;
use crate::Result;
use crate::records::{Records, START};
use std::ops::Range;
use std::time::Duration;
use vltava_client::{
    Client, Consumer, ConsumerConfig, ErrorCode, NewTopic, Offset, OffsetSpec, PartitionIndex, Producer,
    ProducerConfig, ProducerRecord, Timestamp, TopicPartition,
};

pub async fn create(admin: &Client, name: &str, count: i32) -> Result<Vec<TopicPartition>> {
    match admin.create_topic(NewTopic { name: name.into(), partitions: Some(count), ..NewTopic::default() }).await {
        Err(error) if error.code() == Some(ErrorCode::TOPIC_ALREADY_EXISTS) => {}
        result => result?,
    }
    // A partition that is not ready causes retries, which reorder records without idempotence.
    let partitions = Vec::from_iter((0..count).map(|index| (name.into(), PartitionIndex(index))));
    while admin.list_offsets(partitions.clone(), OffsetSpec::Latest).await.is_err() {
        tokio::time::sleep(super::TICK).await;
    }
    Ok(partitions)
}

impl Director<'_> {
    /// With a member, it is transactional and fences that member's producer.
    pub(super) async fn producer(&self, member: Option<u32>) -> Result<Producer> {
        let id = member.map(|member| format!("{}-{member}", self.name));
        let mut options = vec![("bootstrap.servers", self.site.bootstrap.as_str()), ("batch.size", "1500")];
        options.extend(id.as_deref().map(|id| ("transactional.id", id)));
        let producer = Producer::new(ProducerConfig::from_map(options)?)?;
        if id.is_some() {
            producer.init_transactions().await?;
        }
        Ok(producer)
    }

    /// Creates the input topic with its old records, and returns the producer for the others.
    pub(super) async fn prepare_input(&mut self) -> Result<Producer> {
        let (plan, count) = (self.plan, self.plan.number("partitions"));
        let (partitions, producer) = (create(&self.admin, &self.name, count).await?, self.producer(None).await?);
        let is_visible = plan.is("start", "reset") && plan.is("auto.offset.reset", "earliest");
        self.write(&producer, -START.0 * i64::from(count)..0, is_visible).await?;
        if plan.is("start", "committed") {
            self.admin
                .alter_offsets(self.name.as_str(), partitions.into_iter().map(|it| (it, START)).collect())
                .await?;
        }
        if plan.is("input", "transactions") { self.producer(Some(0)).await } else { Ok(producer) }
    }

    pub(super) async fn feed(&mut self, producer: &Producer, ids: Range<i64>) -> Result {
        if !self.plan.is("input", "transactions") {
            return self.write(producer, ids, true).await;
        }
        producer.begin_transaction()?;
        self.write(producer, ids.start..ids.start + 6, self.plan.is("isolation.level", "read_uncommitted")).await?;
        producer.abort_transaction().await?;
        producer.begin_transaction()?;
        self.write(producer, ids.start + 6..ids.end, true).await?;
        Ok(producer.commit_transaction().await?)
    }

    pub(super) async fn write(&mut self, producer: &Producer, ids: Range<i64>, is_visible: bool) -> Result {
        let (records, partitions) = (Records::of(self.plan), self.plan.number("partitions"));
        let old = Timestamp(i64::try_from(crate::now_ms())? - 2 * 3_600_000);
        let mut deliveries = Vec::new();
        for id in ids {
            let record = records.build(&self.name, id).partition(i32::try_from(id.rem_euclid(partitions))?);
            deliveries
                .push((id, producer.send(ProducerRecord { timestamp: (id < 0).then_some(old), ..record }).await?));
        }
        for (id, delivery) in deliveries {
            let stored = delivery.await?;
            let (partition, offset) = (stored.partition, stored.offset.ok_or("no offset")?);
            if is_visible {
                self.event(format_args!("input {id} {partition} {offset}"));
                self.inputs.push((id, partition, offset));
            }
        }
        Ok(())
    }

    /// Appends an empty record to each partition, and reads all that is committed before it.
    pub(super) async fn audit(&mut self, partitions: Vec<TopicPartition>) -> Result {
        self.awaited = "the output".to_owned();
        let producer = self.producer(None).await?;
        for (topic, index) in &partitions {
            producer.send(ProducerRecord::new(topic.clone(), "").partition(index.0)).await?.await?;
        }
        let options = [("bootstrap.servers", self.site.bootstrap.as_str()), ("isolation.level", "read_committed")];
        let consumer = Consumer::new(ConsumerConfig::from_map(options)?)?;
        let (records, mut open) = (Records::of(self.plan), partitions.len());
        consumer.assign(partitions.into_iter().map(|partition| (partition, Some(Offset(0))))).await?;
        while open > 0 {
            for ((_, partition), record) in consumer.poll(Duration::from_secs(1)).await?.iter() {
                match records.verify(record) {
                    Some(id) => self.event(format_args!("stored {id} {partition} {}", record.offset)),
                    None if record.value.as_deref() == Some(b"") => open -= 1,
                    None => return Err(format!("offset {} of partition {partition} is damaged", record.offset).into()),
                }
            }
        }
        Ok(())
    }
}
