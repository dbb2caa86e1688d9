//! Adapts a consumer to the `Stream` trait.

use super::Consumer;
use crate::error::Error;
use client::{ConsumedRecord, ErrorCode, TopicPartition};
use futures_core::Stream;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

type Polled<'a> = Pin<Box<dyn Future<Output = Result<(TopicPartition, ConsumedRecord), Error>> + Send + 'a>>;

/// The stream that [`Consumer::stream`] returns. It buffers no records.
///
/// It continues after an error in one topic or partition, and ends when the consumer is closed or its group rejects it.
pub struct RecordStream<'a> {
    consumer: &'a Consumer,
    polled: Option<Polled<'a>>,
    is_over: bool,
}

impl<'a> RecordStream<'a> {
    pub(super) fn new(consumer: &'a Consumer) -> RecordStream<'a> {
        RecordStream { consumer, polled: None, is_over: false }
    }
}

impl Stream for RecordStream<'_> {
    type Item = Result<(TopicPartition, ConsumedRecord), Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.is_over {
            return Poll::Ready(None);
        }
        // Buffered records must not keep the thread from its other tasks.
        ready!(tokio::task::coop::poll_proceed(context)).made_progress();
        let consumer = self.consumer;
        if let Some(record) = consumer.next_record() {
            self.polled = None;
            return Poll::Ready(Some(Ok(record)));
        }
        // Taken out, so that the stream is still usable after a listener's panic.
        let mut future = self.polled.take().unwrap_or_else(|| Box::pin(consumer.poll_one()));
        let Poll::Ready(polled) = future.as_mut().poll(context) else {
            self.polled = Some(future);
            return Poll::Pending;
        };
        // An error in one topic does not end the stream for the others.
        let of_topic = [ErrorCode::TOPIC_AUTHORIZATION_FAILED, ErrorCode::INVALID_TOPIC_EXCEPTION];
        self.is_over = polled.as_ref().is_err_and(|error| match error {
            Error::Refused(refused) => !of_topic.contains(&refused.code),
            error => *error == Error::Closed,
        });
        Poll::Ready(Some(polled))
    }
}
