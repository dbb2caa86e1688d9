//! Handles one record: calls the handler, retries it, and applies the failure policy.

use super::options::{FailedRecord, FailureAction, Retries};
use super::tasks::Task;
use crate::consumer::Consumer;
use crate::panics;
use crate::telemetry::ProcessSpan;
use client::{ConsumedRecord, TopicPartition};
use std::pin::pin;
use std::time::Duration;

pub(super) type HandlerError = Box<dyn std::error::Error + Send + Sync>;
pub(super) type Handler<'a> =
    Box<dyn Fn(TopicPartition, ConsumedRecord) -> Task<'a, Result<(), HandlerError>> + Send + Sync + 'a>;

pub(super) struct Attempts<'a, 'o> {
    pub(super) consumer: &'a Consumer,
    pub(super) handler: Handler<'a>,
    pub(super) retries: Retries<'o>,
    /// `max.poll.interval.ms`. Without this limit, a handler that hangs would stop its partition's commits in silence.
    pub(super) timeout: Duration,
}

impl Attempts<'_, '_> {
    pub(super) async fn run(&self, partition: TopicPartition, record: ConsumedRecord) -> Result<(), Box<FailedRecord>> {
        let (mut attempts, mut backoff) = (0_u32, self.retries.backoff);
        while let Err(error) = self.call_handler(&partition, &record).await {
            attempts = attempts.saturating_add(1);
            let failed =
                FailedRecord { partition: partition.clone(), record: record.clone(), error: error.into(), attempts };
            let action = match attempts > self.retries.count {
                true => self.guarded(pin!(async { (self.retries.policy)(failed.clone()).await })).await,
                false => Ok(FailureAction::Retry),
            };
            let action =
                action.inspect_err(|why| tracing::error!("the failure policy {why}")).unwrap_or(FailureAction::Stop);
            tracing::warn!(?action, "{failed}");
            match action {
                FailureAction::Skip => break,
                FailureAction::Stop => return Err(Box::new(failed)),
                FailureAction::Retry => self.consumer.shared.sleep(backoff.min(self.retries.backoff_max)).await,
            }
            backoff = backoff.saturating_mul(2);
        }
        Ok(())
    }

    async fn call_handler(&self, partition: &TopicPartition, record: &ConsumedRecord) -> Result<(), HandlerError> {
        let span = ProcessSpan::start(self.consumer.group.as_deref(), partition, record);
        let mut call = pin!(async { (self.handler)(partition.clone(), record.clone()).await });
        let result = self.guarded(std::future::poll_fn(|context| span.in_scope(|| call.as_mut().poll(context)))).await;
        let result = result.unwrap_or_else(|why| Err(format!("the handler {why}").into()));
        span.end(result.as_ref().err().map(|error| error as _));
        result
    }

    /// Turns a panic or a timeout into the end of a sentence.
    async fn guarded<T>(&self, future: impl Future<Output = T>) -> Result<T, String> {
        match self.consumer.shared.within(self.timeout, panics::catch_async(future)).await {
            Some(result) => result.map_err(|panic| format!("panicked: {}", panics::message(&panic))),
            None => Err(format!("did not finish within max.poll.interval.ms ({} ms)", self.timeout.as_millis())),
        }
    }
}
