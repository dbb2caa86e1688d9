//! Hooks that do nothing, for builds without the `opentelemetry` feature.

use crate::{ConsumedRecord, Error, ProducerRecord, RecordMetadata, TopicPartition};
use std::fmt::Display;

/// It has no values, so an `Option` of it takes no space.
pub(crate) enum SendSpan {}

impl SendSpan {
    pub(crate) fn end(self, _: &Result<RecordMetadata, Error>) {}
}

#[inline]
pub(crate) fn on_send(_: &mut ProducerRecord) -> Option<SendSpan> {
    None
}

pub(crate) struct ProcessSpan;

impl ProcessSpan {
    #[inline]
    pub(crate) fn start(_: Option<&str>, _: &TopicPartition, _: &ConsumedRecord) -> ProcessSpan {
        ProcessSpan
    }

    pub(crate) fn in_scope<R>(&self, f: impl FnOnce() -> R) -> R {
        f()
    }

    #[inline]
    pub(crate) fn end(self, _: Option<&dyn Display>) {}
}
