//! Producer and consumer spans, under OpenTelemetry's semantic conventions for messaging.

use super::propagation::{extract, inject, trace_context};
use crate::{ConsumedRecord, Error, ProducerRecord, RecordMetadata, TopicPartition};
use opentelemetry::trace::{Link, SpanBuilder, SpanKind, Status, TraceContextExt};
use opentelemetry::{Context, InstrumentationScope, KeyValue, global};
use std::fmt::Display;

const PARTITION: &str = "messaging.destination.partition.id";
const OFFSET: &str = "messaging.kafka.offset";
const OTHER_ERROR: &str = "_OTHER";

/// Lasts until the record is acknowledged or has failed.
pub(crate) struct SendSpan(Context);

impl SendSpan {
    pub(crate) fn end(self, result: &Result<RecordMetadata, Error>) {
        let span = self.0.span();
        match result {
            Ok(stored) => {
                span.set_attribute(KeyValue::new(PARTITION, stored.partition.to_string()));
                span.set_attributes(stored.offset.map(|offset| KeyValue::new(OFFSET, offset.0)));
            }
            Err(error @ Error::TimedOut { .. }) => fail(&self.0, "timeout", error),
            Err(error) => fail(&self.0, error.code().and_then(|code| code.name()).unwrap_or(OTHER_ERROR), error),
        }
        span.end();
    }
}

/// Starts a span and puts its context into the headers. Returns it only if it is sampled.
pub(crate) fn on_send(record: &mut ProducerRecord) -> Option<SendSpan> {
    let current = Context::current();
    // A relay without spans of its own continues the record's trace.
    let parent = if current.span().span_context().is_valid() { current } else { extract(&current, &record.headers) };
    let span = describe("send", &record.topic, [tombstone(record.value.is_none())])
        .with_kind(SpanKind::Producer)
        .with_links(link_to(&extract(&Context::new(), &record.headers)));
    let context = start(span, &parent);
    inject(&context, &mut record.headers);
    let is_recording = context.span().is_recording();
    is_recording.then_some(SendSpan(context))
}

pub(crate) struct ProcessSpan(Context);

impl ProcessSpan {
    pub(crate) fn start(group: Option<&str>, partition: &TopicPartition, record: &ConsumedRecord) -> ProcessSpan {
        ProcessSpan(start_process_span(group, partition, record))
    }

    pub(crate) fn in_scope<R>(&self, f: impl FnOnce() -> R) -> R {
        let _guard = self.0.clone().attach();
        f()
    }

    pub(crate) fn end(self, error: Option<&dyn Display>) {
        if let Some(error) = error {
            fail(&self.0, OTHER_ERROR, error);
        }
        self.0.span().end();
    }
}

/// Starts a consumer span as a child of the span that sent the record, and returns its context. The span ends when the
/// last clone of that is dropped.
///
/// The client starts two kinds of span by itself:
///
/// - `send TOPIC` lasts until a record is acknowledged or fails. Its parent is the current span, or else the one in the
///   record's headers. Those headers are replaced, and their span is linked.
/// - `process TOPIC` covers one attempt of a handler of `Consumer::process`. Its parent is the record's `send` span.
///
/// The client uses the global propagator. Without one, it writes no headers, so a consumer's span has no parent.
///
/// Attributes follow the messaging semantic conventions: topic, partition, offset, group and `error.type`. Keys and
/// values are not recorded, but a handler's error message is. With the layer of `tracing-opentelemetry` 0.34, `tracing`
/// spans become parents and children of these spans.
#[must_use]
pub fn start_process_span(
    group: Option<&str>,
    (topic, partition): &TopicPartition,
    record: &ConsumedRecord,
) -> Context {
    let attributes = [
        Some(KeyValue::new(PARTITION, partition.to_string())),
        Some(KeyValue::new(OFFSET, record.offset.0)),
        group.map(|group| KeyValue::new("messaging.consumer.group.name", group.to_owned())),
        tombstone(record.value.is_none()),
    ];
    let parent = trace_context(record);
    let links = [link_to(&parent), link_to(&Context::current())].concat();
    start(describe("process", topic, attributes).with_kind(SpanKind::Consumer).with_links(links), &parent)
}

/// Keys are left out, because they often identify people.
fn describe(operation: &'static str, topic: &str, more: impl IntoIterator<Item = Option<KeyValue>>) -> SpanBuilder {
    let common = [
        KeyValue::new("messaging.system", "kafka"),
        KeyValue::new("messaging.operation.name", operation),
        KeyValue::new("messaging.operation.type", operation),
        KeyValue::new("messaging.destination.name", topic.to_owned()),
    ];
    SpanBuilder::from_name(format!("{operation} {topic}"))
        .with_attributes(common.into_iter().chain(more.into_iter().flatten()))
}

fn tombstone(is_tombstone: bool) -> Option<KeyValue> {
    is_tombstone.then(|| KeyValue::new("messaging.kafka.message.tombstone", true))
}

fn link_to(context: &Context) -> Vec<Link> {
    let target = context.span().span_context().clone();
    Vec::from_iter(target.is_valid().then(|| Link::with_context(target)))
}

/// The tracer is not cached, because the application may install its provider after the first send.
fn start(span: SpanBuilder, parent: &Context) -> Context {
    let scope = InstrumentationScope::builder(env!("CARGO_PKG_NAME")).with_version(env!("CARGO_PKG_VERSION")).build();
    parent.with_span(span.start_with_context(&global::tracer_with_scope(scope), parent))
}

fn fail(context: &Context, error_type: &'static str, error: &dyn Display) {
    context.span().set_attribute(KeyValue::new("error.type", error_type));
    context.span().set_status(Status::error(error.to_string()));
}
