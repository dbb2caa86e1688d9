//! Concurrent processing, with handlers that fail and each policy for that.

use super::app;
use super::executor::{catch, sleep};
use super::handler::Work;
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
            result = catch(consumer.process(options, move |_, record| handle(record, failures))) => match result {
                Some(Ok(())) => return Ok(()),
                // Its last commit does not wait for a broker that is down.
                Some(Err(ProcessError::Consumer(error @ Error::TimedOut { .. }))) => event!("expelled {error}"),
                Some(Err(ProcessError::Consumer(error))) => return Err(error),
                Some(Err(error)) => assert!(plan.is("policy", "stop"), "{error}"),
                None => assert!(plan.is("listener", "panicking"), "a handler's panic ended `process`"),
            },
            () = sleep(app().random(1000)), if drops > 0 => drops -= 1,
        }
        event!("rewind after `process` was stopped or dropped");
    }
}

async fn handle(record: ConsumedRecord, failures: &AtomicU32) -> Result<(), &'static str> {
    let work = Work::begin(record);
    if work.id % 41 == 7 && app().plan.is("policy", "skip retry stop") && failures.fetch_add(1, Relaxed) < 5 {
        return Err("a planned failure");
    }
    work.finish().await;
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
