//! A worker that stops being the owner of its partitions. `peers/` has the same program for other clients.
//!
//! Member 1 meets the fault: after its first records, it exits, or parks until the director's next command.

use super::consumer::{config, report_close, report_commit};
use super::executor::{sleep, spawn};
use super::handler::Work;
use super::{app, exactly_once, processor, producer};
use crate::records::id_of;
use futures_util::StreamExt;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;
use vltava_client::{ConsumedRecord, Consumer, Error, ProcessError, ProcessOptions, Producer, blocking};

const POLL: Duration = Duration::from_millis(100);
const UNCLOSED_RECORDS: i64 = 1000;
/// The records that member 1 receives before its fault.
const RECORDS_BEFORE_FAULT: usize = 10;

pub async fn run() -> Result<(), Error> {
    if app().plan.is("api", "send") {
        return send_without_closing().await;
    }
    while !is_closing() {
        match session().await {
            // The guide's advice is to create both clients again.
            Err(error) if app().plan.is("api", "transform") && !app().plan.is("call", "processor") => {
                event!("rewind after {error}")
            }
            result => return result,
        }
        sleep(300).await;
    }
    Ok(())
}

async fn send_without_closing() -> Result<(), Error> {
    let producer = Producer::new(producer::config(Vec::new(), false)?)?;
    for id in 0..UNCLOSED_RECORDS {
        drop(producer.send(producer::begin(id, 0)).await?);
        event!("accepted {id}");
    }
    // The flush has a time limit, which a broker that is down can exceed.
    event!("lossy");
    Ok(())
}

async fn session() -> Result<(), Error> {
    if app().plan.is("call", "processor") {
        return exactly_once::run(config(0)?, async |record| handle(vec![record]).await).await;
    }
    let consumer = Consumer::new(config(0)?)?;
    consumer.subscribe_to([app().name.as_str()]).await?;
    match app().plan.get("api") {
        "process" => process(&consumer).await?,
        "partitions" => partitions(&consumer).await?,
        "transform" => transform(&consumer).await?,
        _ => serial(&consumer).await?,
    }
    if app().member != 1 || !app().plan.is("ending", "drop") {
        match consumer.close().await {
            // `process` has committed before it returned, so this excuses no repeat.
            Err(error) if error.is_rebalance() && ["restart", "rebalance"].contains(&app().plan.get("fault")) => {
                event!("unclosed {error}");
            }
            result => report_close(result),
        }
    }
    Ok(())
}

async fn serial(consumer: &Consumer) -> Result<(), Error> {
    while !is_closing() {
        let mut records = receive(consumer).await?;
        let exits = app().plan.is("fault", "partial") && is_fault_due(&records);
        if exits {
            records.truncate(records.len() / 2);
        }
        let commits = app().plan.is("commit", "sync") && !records.is_empty();
        handle(records).await;
        if exits {
            event!("rewind by exiting before the end of a poll");
            break;
        }
        if commits {
            report_commit(consumer.commit_sync().await);
        }
    }
    Ok(())
}

async fn receive(consumer: &Consumer) -> Result<Vec<ConsumedRecord>, Error> {
    if app().plan.is("api", "poll") {
        return Ok(consumer.poll(POLL).await?.iter().map(|(_, record)| record.clone()).collect());
    }
    let mut stream = consumer.stream();
    tokio::select! {
        biased;
        next = stream.next() => Ok(vec![next.expect("the stream does not end")?.1]),
        () = closing() => Ok(Vec::new()),
    }
}

async fn partitions(consumer: &Consumer) -> Result<(), Error> {
    loop {
        let mut stream = tokio::select! {
            stream = consumer.next_partition() => stream?,
            () = closing() => return Ok(()),
        };
        drop(spawn(async move {
            while let Some(record) = stream.recv().await {
                handle(vec![record]).await;
            }
        }));
    }
}

async fn process(consumer: &Consumer) -> Result<(), Error> {
    let options = ProcessOptions::new(app().plan.number("limit")).drain_timeout(Duration::from_secs(1));
    let handler = async |records| {
        handle(records).await;
        Ok(())
    };
    match processor::process(consumer, options.shutdown(closing()), handler).await {
        Ok(()) => {}
        // Its last commit does not wait for a broker that is down.
        Err(ProcessError::Consumer(error @ Error::TimedOut { .. })) => event!("expelled {error}"),
        Err(error) => event!("error {error}"),
    }
    Ok(())
}

/// The guide's exactly-once loop. Java's users take the group's metadata late.
async fn transform(consumer: &Consumer) -> Result<(), Error> {
    let producer = Producer::new(producer::config(Vec::new(), true)?)?;
    producer.init_transactions().await?;
    while !is_closing() {
        let records = consumer.poll(POLL).await?;
        if records.is_empty() {
            continue;
        }
        let (early, mut offsets) = (consumer.group_metadata()?, BTreeMap::new());
        producer.begin_transaction()?;
        for (partition, record) in records.iter() {
            offsets.insert(partition.clone(), record.offset.next().into());
            drop(producer.send(app().records.build(&app().output, id(record))).await?);
        }
        producer.flush().await;
        handle(records.iter().map(|(_, record)| record.clone()).collect()).await;
        let group = if app().plan.is("metadata", "late") { consumer.group_metadata()? } else { early };
        producer.send_offsets_to_transaction(offsets, group.expect("group.id is set")).await?;
        producer.commit_transaction().await?;
    }
    producer.close().await;
    Ok(())
}

/// Handles what one call of the client has returned.
async fn handle(records: Vec<ConsumedRecord>) {
    if app().plan.is("fault", "stall suspend cut") && is_fault_due(&records) {
        park(&records).await;
    }
    for record in records {
        let work = Work::begin(record);
        if app().plan.is("fault", "all") {
            sleep(5).await;
        }
        // A slow key outlasts the drain of member 1.
        if app().plan.is("fault", "restart rebalance") && app().member == 1 && app().records.is_slow(work.id) {
            app().commanded(|command| command == "resume").await;
        }
        work.finish().await;
    }
}

fn is_fault_due(records: &[ConsumedRecord]) -> bool {
    static RECEIVED: AtomicUsize = AtomicUsize::new(0);
    let is_ripe = RECEIVED.fetch_add(records.len(), Relaxed) >= RECORDS_BEFORE_FAULT;
    is_ripe && !records.is_empty() && app().member == 1 && app().command().is_empty()
}

async fn park(records: &[ConsumedRecord]) {
    let is_blocking = app().plan.is("fault", "stall");
    // `process` must cancel a handler that waits.
    let held = if app().plan.is("api", "process") && !is_blocking { &[] } else { records };
    event!("parked{}", String::from_iter(held.iter().map(|record| format!(" {}", id(record)))));
    let resumed = app().commanded(|command| !command.is_empty());
    if is_blocking {
        return blocking::wait(resumed);
    }
    resumed.await;
    // SIGSTOP can fall between the client's check of ownership and its poll of this handler. The next poll has no excuse.
    sleep(1).await;
}

fn id(record: &ConsumedRecord) -> i64 {
    id_of(record.value.as_ref()).expect("the record is intact")
}

fn is_closing() -> bool {
    app().command() == "close"
}

async fn closing() {
    app().commanded(|command| command == "close").await;
}
