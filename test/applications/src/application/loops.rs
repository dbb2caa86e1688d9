//! The ways in which applications consume records. Each loop runs until the director's next command.

use super::consumer::{may_rebalance, report_commit};
use super::executor::{cancellable, catch, insist, spawn};
use super::handler::Work;
use super::{app, listener, planned_panic, producer};
use crate::records::{START, id_of};
use futures_util::StreamExt;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::mpsc;
use vltava_client::serial::{self, TypedConsumer};
use vltava_client::{Bytes, ConsumedRecord, Consumer, Error, Offset, PartitionStream, Producer, TopicPartition};

/// Beyond the time limit, so that a missed wakeup is a hang.
const POLL: Duration = Duration::from_secs(3600);

type Typed = TypedConsumer<Option<i64>, i64>;
type Batch = Vec<(TopicPartition, ConsumedRecord)>;

pub fn typed(consumer: Consumer) -> Typed {
    let is_readable = |id: &i64| id % 23 != 5;
    TypedConsumer::new(consumer, serial::read_number, move |_: &str, value: Option<&Bytes>| {
        id_of(value).filter(is_readable).ok_or_else(|| Error::Serialization("a planned failure".to_owned()))
    })
}

pub async fn run(typed: &Typed) -> Result<(), Error> {
    let consumer = &typed.consumer;
    match app().plan.get("api") {
        "process" => super::processor::run(consumer).await,
        "partitions" => partitions(consumer).await,
        "transform" => transform(consumer).await,
        "stream" => stream(consumer).await,
        "typed" => batches(typed, || poll_typed(typed)).await,
        _ => batches(typed, || poll(consumer)).await,
    }
}

/// `None` if the call is cancelled, by chance or by a command, or if the listener's panic resumes in it.
async fn attempt<T>(call: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        result = catch(cancellable(call)) => result.flatten(),
        () = app().commanded(|command| !command.is_empty()) => None,
    }
}

async fn batches<F: Future<Output = Result<Batch, Error>>>(typed: &Typed, poll: impl Fn() -> F) -> Result<(), Error> {
    while app().command().is_empty() {
        if let Some(batch) = attempt(poll()).await {
            handle_all(&typed.consumer, batch).await?;
            // Stored offsets are committed at any time, and a seek past a record gives it up. So that comes last.
            if app().plan.is("commit", "stored") && skip_failure(typed).await {
                // An offset that no poll returned cannot be stored.
                event!("rewind after a seek");
            }
        }
    }
    Ok(())
}

/// Seeks past the record that the last poll could not deserialize. Returns whether there was one.
async fn skip_failure(typed: &Typed) -> bool {
    let Some(failure) = typed.last_failure() else { return false };
    report_commit(typed.consumer.seek(failure.partition, failure.record.offset.next()).await);
    true
}

async fn poll(consumer: &Consumer) -> Result<Batch, Error> {
    let timeout = if app().random(2) == 0 { POLL } else { Duration::from_millis(50 * app().random(3)) };
    Ok(consumer.poll(timeout).await?.iter().map(|(partition, record)| (partition.clone(), record.clone())).collect())
}

async fn poll_typed(typed: &Typed) -> Result<Batch, Error> {
    match typed.poll(POLL).await {
        Err(Error::Serialization(_)) => {
            let failure = typed.last_failure().expect("a record could not be deserialized");
            if !app().plan.is("commit", "stored") {
                skip_failure(typed).await;
            }
            Ok(vec![(failure.partition, failure.record)])
        }
        result => Ok(result?.into_iter().map(|typed| (typed.partition, typed.record)).collect()),
    }
}

async fn stream(consumer: &Consumer) -> Result<(), Error> {
    let mut stream = consumer.stream();
    while app().command().is_empty() {
        match attempt(stream.next()).await {
            Some(next) => handle_all(consumer, next.expect("the stream does not end").map(|it| vec![it])).await?,
            None if app().plan.is("listener", "panicking") || app().random(2) == 0 => stream = consumer.stream(),
            None => {}
        }
    }
    Ok(())
}

pub async fn handle_all(consumer: &Consumer, batch: Result<Batch, Error>) -> Result<(), Error> {
    let batch = match batch {
        Ok(batch) => batch,
        Err(error) => return recover(consumer, error).await,
    };
    assert!(batch.len() <= app().plan.number::<usize>("max.poll.records").max(1), "more than max.poll.records");
    let mut offsets = BTreeMap::new();
    for (partition, record) in batch {
        let offset = record.offset;
        Work::begin(record).finish().await;
        store(consumer, &partition, offset);
        offsets.insert(partition, offset.next());
    }
    match app().plan.get("commit") {
        _ if offsets.is_empty() => {}
        "sync" => report_commit(insist(|| consumer.commit_sync()).await),
        "offsets" => report_commit(insist(|| consumer.commit(offsets.clone())).await),
        "async" => consumer.commit_async(offsets, |result| {
            report_commit(result);
            if app().plan.is("handler", "panicking") {
                planned_panic();
            }
        })?,
        _ => {}
    }
    Ok(())
}

fn store(consumer: &Consumer, partition: &TopicPartition, offset: Offset) {
    if app().plan.is("commit", "stored") {
        report_commit(consumer.store_offset(partition, offset));
    }
}

async fn recover(consumer: &Consumer, error: Error) -> Result<(), Error> {
    match error {
        Error::NoOffset { partition }
            if app().plan.is("start", "reset") && app().plan.is("auto.offset.reset", "none") =>
        {
            report_commit(consumer.seek(partition, START).await);
            Ok(())
        }
        error if listener::has_failed(&error) => Ok(()),
        error => Err(error),
    }
}

async fn partitions(consumer: &Consumer) -> Result<(), Error> {
    let (finished, mut to_store) = mpsc::unbounded_channel();
    let spawning = async move {
        while app().command().is_empty() {
            match attempt(consumer.next_partition()).await {
                Some(Ok(stream)) => drop(spawn(partition(stream, finished.clone()))),
                Some(Err(error)) => recover(consumer, error).await?,
                None => {}
            }
        }
        Ok(())
    };
    // Ends after the last task.
    let storing = async {
        while let Some((partition, offset)) = to_store.recv().await {
            store(consumer, &partition, offset);
        }
        Ok(())
    };
    tokio::try_join!(spawning, storing).map(drop)
}

async fn partition(mut stream: PartitionStream, finished: mpsc::UnboundedSender<(TopicPartition, Offset)>) {
    let reading = async {
        loop {
            // Asking for the next record comes first, because it marks the previous one as processed.
            let next = tokio::select! {
                biased;
                next = cancellable(tokio::task::unconstrained(stream.recv())) => next,
                () = app().commanded(|command| !command.is_empty()) => return,
            };
            let Some(next) = next else { continue };
            let Some(record) = next else { return };
            let offset = record.offset;
            Work::begin(record).finish().await;
            let _ = finished.send((stream.partition().clone(), offset));
        }
    };
    catch(reading).await;
    if may_rebalance() {
        event!("rewind at the end of a partition stream");
    }
}

/// The guide's exactly-once loop.
async fn transform(consumer: &Consumer) -> Result<(), Error> {
    let producer = Producer::new(producer::config(Vec::new(), true)?)?;
    producer.init_transactions().await?;
    while app().command().is_empty() {
        let Some(batch) = attempt(poll(consumer)).await.transpose()?.filter(|it| !it.is_empty()) else { continue };
        let (group, mut offsets) = (consumer.group_metadata()?.expect("group.id is set"), BTreeMap::new());
        producer.begin_transaction()?;
        for (partition, record) in batch {
            offsets.insert(partition, record.offset.next().into());
            let work = Work::begin(record);
            drop(producer.send(app().records.build(&app().output, work.id)).await?);
            work.finish().await;
        }
        producer.send_offsets_to_transaction(offsets, group).await?;
        insist(|| producer.commit_transaction()).await?;
    }
    producer.close().await;
    Ok(())
}
