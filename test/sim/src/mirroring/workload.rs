//! The producers and the two consume-transform-produce applications, which run in either cluster.

use super::observer::{Attempt, BROKER_TIMEOUT_MS, Observer, require};
use super::runtime::Handle;
use super::site::Site;
use super::{Run, Tasks};
use client::admin::{CreatePartitions, CreateTopic, NewTopic};
use client::{
    Codec, Ending, EnqueueError, GroupMetadata, OffsetAndMetadata, Options, Producer, ProducerOptions, ProducerRecord,
    TopicPartition,
};
use std::fmt::Debug;
use std::rc::Rc;
use std::task::Poll;
use types::{NodeId, Offset, Text, Timestamp};

pub const INPUT: &str = "input";
/// Other producers write to it too, and their open transactions hide the applications' results.
pub const OUTPUT: &str = "output";
/// Its prefixes are deleted.
pub const TRIMMED: &str = "trimmed";
pub const COMPACTED: &str = "compacted";
/// Compacted, with a short `delete.retention.ms`.
pub const EXPIRING: &str = "expiring";
pub const DELETE_RETENTION_MS: u64 = 2_000;
/// Its history is lost in the source.
pub const FRAGILE: &str = "fragile";
/// Kafka Streams deletes its records.
pub const PURGED: &str = "app-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-0000000014-topic";
/// The magic byte, and the leading zeros of an id.
pub const SCHEMA_PREFIX: &str = "\0\0\0\0";
pub const TOPICS: [&str; 4] = [INPUT, OUTPUT, TRIMMED, COMPACTED];

pub const EXACTLY_ONCE: &str = "exactly-once";
pub const GROUPS: [&str; 2] = ["at-least-once", EXACTLY_ONCE];

#[derive(Clone, Copy)]
pub enum Guarantee {
    Plain,
    Idempotent,
    Transactional(&'static str),
}

pub struct Acknowledged {
    pub site: &'static str,
    pub name: TopicPartition,
    pub offset: i64,
    pub label: String,
    pub at: Timestamp,
}

/// One run of a producer's process.
pub struct Writer {
    run: Rc<Run>,
    site: Rc<Site>,
    producer: Handle<Producer<Vec<(Text, String)>>>,
}

/// The label of an application's result for one input record.
pub fn result_label(group: &str, input: &TopicPartition, offset: i64) -> String {
    format!("{group} {}@{offset}", input.1)
}

/// Starts all clients. They write to every topic that is not spared.
pub fn start(run: &Rc<Run>, site: &Rc<Site>, spared: Option<&'static str>) -> Tasks {
    let tasks = Tasks::default();
    for guarantee in [Guarantee::Plain, Guarantee::Idempotent, Guarantee::Transactional("writer")] {
        let site = site.clone();
        tasks.repeat(run, 200, async move |run, tasks| produce(run, &site, tasks, guarantee, spared).await);
    }
    for group in GROUPS {
        let observer = Observer::new(&run.runtime, site);
        tasks.repeat(run, 200, async move |run, tasks| process(run, &observer, group, &|| tasks.is_stopped()).await);
    }
    tasks
}

/// Ends at random, so that many producer ids have only a few batches.
async fn produce(
    run: &Rc<Run>,
    site: &Rc<Site>,
    tasks: &Tasks,
    guarantee: Guarantee,
    spared: Option<&str>,
) -> Attempt<()> {
    let (runtime, writer) = (&run.runtime, Writer::start(run, site, guarantee).await?);
    let is_transactional = matches!(guarantee, Guarantee::Transactional(_));
    while !tasks.is_stopped() && !runtime.one_in(12) {
        let mut topics = site.topics();
        topics.retain(|it| ![Some(FRAGILE), Some(EXPIRING), Some(PURGED), spared].contains(&Some(it.as_str())));
        if is_transactional {
            writer.begin()?;
        }
        for _ in 0..1 + runtime.below(3) {
            writer.write(&runtime.pick(&site.partitions(&runtime.pick(&topics))), 1 + runtime.below(4)).await?;
            runtime.sleep_up_to(if runtime.one_in(10) { 2_000 } else { 500 }).await;
        }
        if is_transactional {
            require(tasks.is_stopped() || !runtime.one_in(10), "it crashes in a transaction")?;
            writer.end(if runtime.one_in(3) { Ending::Abort } else { Ending::Commit }).await?;
        }
    }
    Ok(())
}

/// Runs an application from its committed offsets, for at least one pass over its input.
pub async fn process(
    run: &Rc<Run>,
    observer: &Observer,
    group: &'static str,
    is_done: &dyn Fn() -> bool,
) -> Attempt<()> {
    let (runtime, site, is_exact) = (&run.runtime, &observer.site, group == EXACTLY_ONCE);
    let writer =
        Writer::start(run, site, if is_exact { Guarantee::Transactional(group) } else { Guarantee::Idempotent })
            .await?;
    let mut positions = observer.positions(group).await?;
    loop {
        for name in site.partitions(INPUT) {
            let (records, next) = observer.read(&name, positions.get(&name).map_or(0, |it| it.0), true).await?;
            if records.is_empty() {
                continue;
            }
            if is_exact {
                writer.begin()?;
            }
            for offset in records.keys() {
                writer.send(&runtime.pick(&site.partitions(OUTPUT)), result_label(group, &name, *offset)).await?;
            }
            writer.flush().await?;
            let metadata = Text::from(format!("before {next}"));
            match is_exact {
                true => writer.commit(group, &name, next, metadata.clone()).await?,
                false => observer.commit(group, &name, next, metadata.clone()).await?,
            }
            positions.insert(name, (next, metadata));
            run.count(|it| (it.consumed, it.committed) = (it.consumed + records.len() as u64, it.committed + 1));
        }
        if is_done() {
            return Ok(());
        }
        runtime.sleep_up_to(800).await;
    }
}

pub async fn create_topic(run: &Run, observer: &Observer, name: &str) {
    let (runtime, mut configs) = (&run.runtime, Vec::new());
    let mut topic = NewTopic { name: name.into(), partitions: Some(runtime.pick(&[1, 1, 2])), ..NewTopic::default() };
    let is_compacted = [COMPACTED, EXPIRING].contains(&name);
    if is_compacted {
        configs.extend([("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.01")]);
    }
    let retention = DELETE_RETENTION_MS.to_string();
    configs.extend((name == EXPIRING).then_some(("delete.retention.ms", retention.as_str())));
    let is_tiered = observer.site.bucket.is_some() && !is_compacted && runtime.one_in(2);
    if is_tiered {
        configs.extend([("remote.storage.enable", "true"), ("local.retention.ms", "1000")]);
    }
    configs.extend((is_compacted || is_tiered || name == TRIMMED).then_some(("segment.ms", "1000")));
    configs.extend(runtime.one_in(4).then_some(("message.timestamp.type", "LogAppendTime")));
    if name == FRAGILE && observer.site.processes.len() == 3 {
        (topic.partitions, topic.assignment) = (None, vec![vec![NodeId(2), NodeId(3)]]);
        configs.extend([("min.insync.replicas", "1"), ("flush.messages", "1")]);
    }
    topic.configs = configs.into_iter().map(|(name, value)| (name.into(), value.into())).collect();
    let create = CreateTopic { topic, timeout_ms: BROKER_TIMEOUT_MS, validate_only: false };
    run.apply("create a topic", observer, create, &|| !observer.site.partitions(name).is_empty()).await;
}

/// Adds a topic or a partition.
pub async fn grow(run: &Run, observer: &Observer) {
    if run.runtime.one_in(2) {
        return create_topic(run, observer, &format!("added{}", observer.site.topics().len())).await;
    }
    let topic = run.runtime.pick(&TOPICS);
    let count = observer.site.partitions(topic).len();
    let total = i32::try_from(count + 1).expect("few");
    let create = CreatePartitions { topic: topic.into(), total, timeout_ms: BROKER_TIMEOUT_MS, validate_only: false };
    run.apply("add a partition", observer, create, &|| observer.site.partitions(topic).len() > count).await;
}

impl Writer {
    pub async fn start(run: &Rc<Run>, site: &Rc<Site>, guarantee: Guarantee) -> Attempt<Writer> {
        let runtime = &run.runtime;
        let codec = runtime.pick(&[Codec::None, Codec::None, Codec::Snappy, Codec::Lz4]);
        let transactional_id = if let Guarantee::Transactional(id) = guarantee { Some(Text::from(id)) } else { None };
        let producer = runtime.drive(Producer::new(ProducerOptions {
            cluster: Options {
                bootstrap: site.addresses(),
                request_timeout_ms: 4_000,
                retry_backoff_ms: (50, 300),
                reconnect_backoff_ms: (50, 300),
                metadata_max_age_ms: 2_000,
                version_caps: site.version_caps(),
                seed: runtime.below(u64::MAX),
                ..Options::default()
            },
            idempotent: !matches!(guarantee, Guarantee::Plain),
            codec: (codec, codec.default_level()),
            transactional_id: transactional_id.clone(),
            transaction_timeout_ms: 5_000,
            ..ProducerOptions::default()
        }));
        if transactional_id.is_some() {
            producer.until(Producer::init_transactions).await.map_err(text)?;
        }
        Ok(Writer { run: run.clone(), site: site.clone(), producer })
    }

    /// Writes one batch.
    pub async fn write(&self, name: &TopicPartition, records: u64) -> Attempt<()> {
        for _ in 0..records {
            self.send(name, self.run.counts.get().sent.to_string()).await?;
        }
        self.flush().await
    }

    async fn send(&self, name: &TopicPartition, label: String) -> Attempt<()> {
        let runtime = &self.run.runtime;
        let (schemas, has_schema) = (&self.site.schemas, [INPUT, COMPACTED].contains(&name.0.as_str()));
        if has_schema && runtime.one_in(25) && !self.site.is_registry_down.get() {
            schemas.update(|id| (id + 1).min(127));
        }
        let prefix = if has_schema { format!("{SCHEMA_PREFIX}{}", char::from(schemas.get())) } else { String::new() };
        let value = (!runtime.one_in(4)).then(|| format!("{prefix}value of {label}"));
        self.send_entry(name, runtime.below(6).to_string(), value, label).await
    }

    pub async fn send_entry(
        &self,
        (topic, index): &TopicPartition,
        key: String,
        value: Option<String>,
        label: String,
    ) -> Attempt<()> {
        let record = ProducerRecord { topic: topic.clone(), value: value.map(Into::into), ..ProducerRecord::default() };
        let record = record.partition(index.0).key(key).header("label", label.clone());
        self.run.count(|it| it.sent += 1);
        let sent = self.producer.until(|producer, now| match producer.send(now, &record) {
            Ok(enqueued) => {
                enqueued.ticket.push((topic.clone(), label.clone()));
                Poll::Ready(Ok(()))
            }
            Err(EnqueueError::Full | EnqueueError::Unknown(_)) => Poll::Pending,
            Err(EnqueueError::Refused(error)) => Poll::Ready(Err(text(error))),
        });
        sent.await
    }

    pub async fn flush(&self) -> Attempt<()> {
        self.producer.with(Producer::flush);
        self.producer.until(|it, _| if it.open().next().is_none() { Poll::Ready(()) } else { Poll::Pending }).await;
        while let Some(delivery) = self.producer.with(|it, _| it.poll_delivery()) {
            for (index, (topic, label)) in (0..).zip(delivery.ticket.clone()) {
                let (location, at) = (delivery.result(index).map_err(text)?, self.run.runtime.now().wall);
                let (name, offset) = ((topic, location.partition), location.offset.expect("acks=all has offsets").0);
                self.run.acknowledged.borrow_mut().push(Acknowledged { site: self.site.id, name, offset, label, at });
                self.run.count(|it| it.acknowledged += 1);
            }
        }
        Ok(())
    }

    fn begin(&self) -> Attempt<()> {
        self.producer.with(|it, _| it.begin_transaction()).map_err(text)
    }

    async fn commit(&self, group: &str, name: &TopicPartition, offset: i64, metadata: Text) -> Attempt<()> {
        let offsets = [(name.clone(), OffsetAndMetadata { offset: Offset(offset), leader_epoch: None, metadata })];
        let group = GroupMetadata::without_member(group.into());
        self.producer.with(|it, now| it.send_offsets(now, offsets.into(), group)).map_err(text)?;
        self.producer.until(|it, _| it.poll_offsets().map_or(Poll::Pending, Poll::Ready)).await.1.map_err(text)?;
        let ending = if self.run.runtime.one_in(8) { Ending::Abort } else { Ending::Commit };
        self.end(ending).await.and(require(ending == Ending::Commit, "it has aborted"))
    }

    async fn end(&self, ending: Ending) -> Attempt<()> {
        self.producer.until(|it, now| it.end_transaction(now, ending)).await.map_err(text)
    }
}

fn text(error: impl Debug) -> String {
    format!("{error:?}")
}
