//! Adapts a consumer to the `Stream` trait.

use super::{Consumer, ConsumerRecords};
use crate::error::Error;
use client::{ConsumedRecord, ErrorCode, TopicPartition};
use futures_core::Stream;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

/// The timeout of each poll of a stream. The next one starts immediately.
const POLL: Duration = Duration::from_secs(60);

type Polled<'a> = Pin<Box<dyn Future<Output = Result<ConsumerRecords, Error>> + Send + 'a>>;

/// The stream that [`Consumer::stream`] returns. It buffers no records.
///
/// It continues after an error in one topic or partition, and ends when the consumer is closed or its group rejects it.
pub struct RecordStream<'a> {
    consumer: &'a Consumer,
    polled: Polled<'a>,
    is_over: bool,
}

impl<'a> RecordStream<'a> {
    pub(super) fn new(consumer: &'a Consumer) -> RecordStream<'a> {
        RecordStream { consumer, polled: Box::pin(consumer.poll_one(POLL)), is_over: false }
    }
}

impl Stream for RecordStream<'_> {
    type Item = Result<(TopicPartition, ConsumedRecord), Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        while !self.is_over {
            if let Some(record) = self.consumer.next_record() {
                return Poll::Ready(Some(Ok(record)));
            }
            let polled = ready!(self.polled.as_mut().poll(context));
            self.polled = Box::pin(self.consumer.poll_one(POLL));
            match polled {
                Ok(records) => {
                    if let Some(record) = records.into_records().next() {
                        return Poll::Ready(Some(Ok(record)));
                    }
                }
                Err(error) => {
                    // An error in one topic does not end the stream for the others.
                    let of_topic = [ErrorCode::TOPIC_AUTHORIZATION_FAILED, ErrorCode::INVALID_TOPIC_EXCEPTION];
                    self.is_over = match &error {
                        Error::Refused(refused) => !of_topic.contains(&refused.code),
                        error => *error == Error::Closed,
                    };
                    return Poll::Ready(Some(Err(error)));
                }
            }
        }
        Poll::Ready(None)
    }
}
