//! A rebalance listener that seeks, commits, pauses, takes its time, fails or panics.

use super::consumer::report_commit;
use super::executor::{block, sleep};
use super::{app, planned_panic};
use crate::records::START;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use vltava_client::{Consumer, Error, Rebalance, RebalanceFuture, RebalanceListener, TopicPartition};

static PAUSED: Mutex<Vec<TopicPartition>> = Mutex::new(Vec::new());

type Failure = &'static str;

pub async fn register(consumer: &Consumer) {
    match app().plan.get("form") {
        "trait" => consumer.set_listener(Listener).await,
        "closure" => consumer.on_rebalance(async |consumer, change| Ok(on_rebalance(consumer, change).await?)).await,
        _ => {}
    }
}

struct Listener;

impl Listener {
    fn call(consumer: &Consumer, rebalance: Rebalance) -> RebalanceFuture<'_> {
        Box::pin(async { on_rebalance(consumer, rebalance).await.expect("only a closure fails") })
    }
}

impl RebalanceListener for Listener {
    fn assigned<'a>(&'a mut self, consumer: &'a Consumer, partitions: &'a [TopicPartition]) -> RebalanceFuture<'a> {
        Listener::call(consumer, Rebalance::Assigned(partitions.to_vec()))
    }

    fn revoked<'a>(&'a mut self, consumer: &'a Consumer, partitions: &'a [TopicPartition]) -> RebalanceFuture<'a> {
        Listener::call(consumer, Rebalance::Revoked(partitions.to_vec()))
    }

    fn lost<'a>(&'a mut self, consumer: &'a Consumer, partitions: &'a [TopicPartition]) -> RebalanceFuture<'a> {
        Listener::call(consumer, Rebalance::Lost(partitions.to_vec()))
    }
}

async fn on_rebalance(consumer: &Consumer, rebalance: Rebalance) -> Result<(), Failure> {
    match rebalance {
        Rebalance::Assigned(partitions) => assigned(consumer, &partitions).await?,
        Rebalance::Revoked(_) => {
            misbehave().await?;
            if app().plan.is("listener", "committing slow") {
                report_commit(consumer.commit_sync().await);
            }
        }
        Rebalance::Lost(partitions) => event!("expelled from {} partitions", partitions.len()),
    }
    Ok(())
}

async fn assigned(consumer: &Consumer, partitions: &[TopicPartition]) -> Result<(), Failure> {
    // A partition's task may still be about to begin a record of the previous assignment.
    if !app().plan.is("api", "partitions") {
        partitions.iter().for_each(|(_, index)| event!("hold {index}"));
    }
    misbehave().await?;
    prepare(consumer, partitions).await.unwrap_or_else(|error| event!("expelled in `assigned`: {error}"));
    if app().plan.is("listener", "pausing") {
        PAUSED.lock().expect("no holder panics").extend_from_slice(partitions);
    } else {
        partitions.iter().for_each(|(_, index)| event!("release {index}"));
    }
    Ok(())
}

/// A `panicking` listener panics in its first call. A closure then fails in its second.
async fn misbehave() -> Result<(), Failure> {
    static CALLS: AtomicU64 = AtomicU64::new(0);
    match (app().plan.get("listener"), CALLS.fetch_add(1, Relaxed)) {
        ("slow", _) => sleep(300).await,
        ("blocking", _) => block(300),
        ("panicking", 0) => planned_panic(),
        ("panicking", 1) if app().plan.is("form", "closure") => return Err("a planned failure"),
        _ => {}
    }
    Ok(())
}

/// Whether this is the planned failure of a closure.
pub fn has_failed(error: &Error) -> bool {
    matches!(error, Error::Listener(_)) && app().plan.is("listener", "panicking")
}

async fn prepare(consumer: &Consumer, partitions: &[TopicPartition]) -> Result<(), Error> {
    if app().plan.is("listener", "pausing") {
        consumer.pause(partitions.to_vec())?;
    }
    if app().plan.is("start", "listener") {
        let committed = consumer.committed(partitions.to_vec()).await?;
        for partition in partitions {
            consumer.seek(partition.clone(), committed.get(partition).copied().unwrap_or(START)).await?;
        }
    }
    Ok(())
}

pub async fn resume_paused(consumer: &Consumer) {
    while app().plan.is("listener", "pausing") {
        sleep(300).await;
        for partition in PAUSED.lock().expect("no holder panics").drain(..) {
            event!("release {}", partition.1);
            // It may have been revoked since.
            let _ = consumer.resume([partition]);
        }
    }
}
