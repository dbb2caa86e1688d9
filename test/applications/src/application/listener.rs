//! A rebalance listener that seeks, commits, pauses, takes its time or panics.

use super::consumer::report_commit;
use super::executor::{block, sleep};
use super::{app, planned_panic};
use crate::records::START;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use vltava_client::{Consumer, Error, RebalanceFuture, RebalanceListener, TopicPartition};

static PAUSED: Mutex<Vec<TopicPartition>> = Mutex::new(Vec::new());

pub struct Listener;

impl RebalanceListener for Listener {
    fn assigned<'a>(&'a mut self, consumer: &'a Consumer, partitions: &'a [TopicPartition]) -> RebalanceFuture<'a> {
        Box::pin(async move {
            // A partition's task may still be about to begin a record of the previous assignment.
            if !app().plan.is("api", "partitions") {
                partitions.iter().for_each(|(_, index)| event!("hold {index}"));
            }
            misbehave().await;
            prepare(consumer, partitions).await.unwrap_or_else(|error| event!("expelled in `assigned`: {error}"));
            if app().plan.is("listener", "pausing") {
                PAUSED.lock().expect("no holder panics").extend_from_slice(partitions);
            } else {
                partitions.iter().for_each(|(_, index)| event!("release {index}"));
            }
        })
    }

    fn revoked<'a>(&'a mut self, consumer: &'a Consumer, _: &'a [TopicPartition]) -> RebalanceFuture<'a> {
        Box::pin(async move {
            misbehave().await;
            if app().plan.is("listener", "committing slow") {
                report_commit(consumer.commit_sync().await);
            }
        })
    }

    fn lost<'a>(&'a mut self, _: &'a Consumer, partitions: &'a [TopicPartition]) -> RebalanceFuture<'a> {
        Box::pin(async move { event!("expelled from {} partitions", partitions.len()) })
    }
}

async fn misbehave() {
    static HAS_PANICKED: AtomicBool = AtomicBool::new(false);
    match app().plan.get("listener") {
        "slow" => sleep(300).await,
        "blocking" => block(300),
        "panicking" if !HAS_PANICKED.swap(true, Relaxed) => planned_panic(),
        _ => {}
    }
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
