//! Concurrent processing, with handlers that fail and each policy for that.

use super::executor::{catch, sleep};
use super::handler::Work;
use super::{app, listener, planned_panic};
use crate::records::id_of;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;
use vltava_client::{ConsumedRecord, Consumer, Error, FailedRecord, FailureAction, ProcessError, ProcessOptions};

pub async fn run(consumer: &Consumer) -> Result<(), Error> {
    let (plan, failures) = (&app().plan, &AtomicU32::new(0));
    let mut drops = if plan.is("cancel", "anywhere") { 3 } else { 0 };
    loop {
        let options = ProcessOptions::new(plan.number("limit"))
            .retries(1)
            .backoff(Duration::from_millis(5), Duration::from_millis(50))
            .buffer_bytes(plan.number("buffer"))
            .drain_timeout(Duration::from_secs(100))
            .on_failure(decide)
            .shutdown(app().commanded(|command| command == "close"));
        tokio::select! {
            result = catch(process(consumer, options, |records| handle(records, failures))) => match result {
                Some(Ok(())) => return Ok(()),
                // Its last commit does not wait for a broker that is down.
                Some(Err(ProcessError::Consumer(error @ Error::TimedOut { .. }))) => event!("expelled {error}"),
                Some(Err(ProcessError::Consumer(error))) if listener::has_failed(&error) => {}
                Some(Err(ProcessError::Consumer(error))) => return Err(error),
                Some(Err(error)) => assert!(plan.is("policy", "stop"), "{error}"),
                None => assert!(plan.is("listener", "panicking"), "a handler's panic ended `process`"),
            },
            () = sleep(app().random(1000)), if drops > 0 => drops -= 1,
        }
        event!("rewind after `process` was stopped or dropped");
    }
}

/// Calls `process`, or `process_batches` if the plan has a batch size.
pub async fn process<F: Future<Output = Result<(), &'static str>> + Send>(
    consumer: &Consumer,
    options: ProcessOptions<'_>,
    handler: impl Fn(Vec<ConsumedRecord>) -> F + Send + Sync,
) -> Result<(), ProcessError> {
    let records_max = app().plan.number("batch");
    if records_max == 0 {
        return consumer.process(options, |_, record| handler(vec![record])).await;
    }
    let handler = |_, records: Vec<ConsumedRecord>| {
        if !(1..=records_max).contains(&records.len()) {
            event!("error a batch has {} records", records.len());
        }
        handler(records)
    };
    consumer.process_batches(options, records_max, handler).await
}

async fn handle(records: Vec<ConsumedRecord>, failures: &AtomicU32) -> Result<(), &'static str> {
    let is_bad = |record: &ConsumedRecord| id_of(record.value.as_ref()).is_some_and(|id| id % 41 == 7);
    let fails =
        records.iter().any(is_bad) && app().plan.is("policy", "skip retry stop") && failures.fetch_add(1, Relaxed) < 5;
    for (index, record) in records.into_iter().enumerate() {
        let work = Work::begin(record);
        if fails {
            return Err("a planned failure");
        }
        let Some(()) = catch(work.finish()).await else {
            if index > 0 {
                event!("rewind to the start of a batch that panics");
            }
            planned_panic();
        };
    }
    Ok(())
}

async fn decide(failure: FailedRecord) -> FailureAction {
    assert!(failure.attempts >= 2, "the policy was asked before the retry");
    sleep(50).await;
    match app().plan.get("policy") {
        "skip" => {
            event!("end {} by skipping", id_of(failure.record.value.as_ref()).expect("the record is intact"));
            FailureAction::Skip
        }
        "retry" => FailureAction::Retry,
        _ => FailureAction::Stop,
    }
}
