//! Tests the client's features `opentelemetry` and `metrics` with a broker. After `cargo build`, run
//! `cargo test -p vltava -p vltava-telemetry-tests --features sdk --test telemetry`.

#[path = "telemetry/recorder.rs"]
mod recorder;

use opentelemetry::context::FutureExt;
use opentelemetry::trace::{SpanId, SpanKind, Status, TraceContextExt, TracerProvider};
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{SdkTracerProvider, SpanData, SpanExporter};
use std::sync::{Mutex, Once};
use tracing::{Instrument, info_span};
use tracing_subscriber::prelude::*;
use vltava_client::{
    ConsumedRecord, Consumer, ConsumerConfig, ConsumerRecords, Error, ProcessOptions, Producer, ProducerConfig,
    ProducerRecord, Text, start_process_span, trace_context,
};
use vltava_process::{DEADLINE, Scratch, Serve, free_address, poll};

const PARENT: &str = "00-0123456789abcdef0123456789abcdef-00000000000000aa";

fn install(provider: SdkTracerProvider) {
    opentelemetry::global::set_text_map_propagator(TraceContextPropagator::new());
    opentelemetry::global::set_tracer_provider(provider);
}

async fn handle_traced(records: &ConsumerRecords, handle: impl AsyncFn(&ConsumedRecord)) {
    for (partition, record) in records.iter() {
        let context = start_process_span(Some("billing"), partition, record);
        handle(record).with_context(context).await;
    }
}

static SPANS: Mutex<Vec<SpanData>> = Mutex::new(Vec::new());

#[derive(Debug)]
struct Exporter;

impl SpanExporter for Exporter {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        SPANS.lock().expect("no holder panics").extend(batch);
        Ok(())
    }
}

/// Waits for the next span of this name to end.
fn span(name: &str) -> SpanData {
    let take = || SPANS.lock().expect("no holder panics").extract_if(.., |span| span.name == name).next();
    poll(DEADLINE, take).expect(name)
}

fn attributes(span: &SpanData) -> String {
    Vec::from_iter(span.attributes.iter().map(|it| format!("{}={}", it.key, it.value))).join(" ")
}

fn headers(record: &ConsumedRecord) -> Vec<String> {
    let text = |value: Option<&[u8]>| String::from_utf8_lossy(value.unwrap_or_default()).into_owned();
    record.headers.iter().map(|(name, value)| format!("{name}={}", text(value.as_deref()))).collect()
}

fn traceparent(span: &SpanData) -> String {
    format!("traceparent=00-{}-{}-01", span.span_context.trace_id(), span.span_context.span_id())
}

fn assert_descendants(spans: &[&SpanData]) {
    for pair in spans.windows(2) {
        assert_eq!(pair[1].parent_span_id, pair[0].span_context.span_id(), "{}", pair[1].name);
        assert_eq!(pair[1].span_context.trace_id(), pair[0].span_context.trace_id());
    }
}

/// Runs a test with its own broker, and a consumer of `topic`.
fn check(topic: &str, test: impl AsyncFnOnce(Producer, Consumer) -> Result<(), Error>) {
    static INSTALL: Once = Once::new();
    INSTALL.call_once(|| {
        let provider = SdkTracerProvider::builder().with_simple_exporter(Exporter).build();
        tracing_subscriber::registry().with(tracing_opentelemetry::layer().with_tracer(provider.tracer("test"))).init();
        install(provider);
    });
    let (directory, address) = (Scratch::new(env!("CARGO_TARGET_TMPDIR"), "telemetry"), free_address());
    let _broker = Serve::new().at(&address, directory.join("data")).start(directory.join("log")).expect("it starts");
    let servers = format!("bootstrap.servers={address}");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let result = runtime.block_on(async {
        let options = format!("{servers}\ngroup.id=billing\nauto.offset.reset=earliest");
        let consumer = Consumer::new(ConsumerConfig::from_text(&options)?)?;
        consumer.subscribe([Text::from(topic)]).await?;
        test(Producer::new(ProducerConfig::from_text(&servers)?)?, consumer).await
    });
    assert_eq!(result, Ok(()));
}

async fn next(consumer: &Consumer) -> Result<ConsumedRecord, Error> {
    Ok(consumer.poll(DEADLINE).await?.iter().next().expect("a record arrives").1.clone())
}

#[test]
fn the_guide_shows_the_code_of_these_tests() {
    let page = include_str!("../../../docs/clients.md");
    let (_, section) = page.split_once("### Distributed tracing").expect("the page has this section");
    let blocks = Vec::from_iter(section.split("```").filter_map(|it| it.strip_prefix("rust")));
    assert!(!blocks.is_empty() && blocks.iter().all(|block| include_str!("telemetry.rs").contains(block)));
}

#[test]
fn a_trace_continues_from_a_tracing_span_into_a_poll_loop() {
    check("orders", async |producer, consumer| {
        producer.deliver(ProducerRecord::new("orders", "v").key("k")).instrument(info_span!("checkout")).await?;
        let (records, send) = (consumer.poll(DEADLINE).await?, span("send orders"));
        handle_traced(&records, async |record| {
            assert_eq!(headers(record), [traceparent(&send)]);
            tokio::task::yield_now().await;
            info_span!("charge").in_scope(|| ());
        })
        .await;
        let process = span("process orders");
        assert_descendants(&[&span("checkout"), &send, &process, &span("charge")]);
        let expected = "messaging.system=kafka messaging.operation.name=send messaging.operation.type=send \
                        messaging.destination.name=orders messaging.destination.partition.id=0 messaging.kafka.offset=0";
        assert_eq!(attributes(&send), expected);
        assert_eq!(
            attributes(&process),
            expected.replace("send", "process") + " messaging.consumer.group.name=billing"
        );
        assert_eq!((send.span_kind, process.span_kind), (SpanKind::Producer, SpanKind::Consumer));
        Ok(())
    });
}

#[test]
fn forwarded_headers_are_replaced() {
    check("relayed", async |producer, consumer| {
        let record = |parent: String| {
            ProducerRecord::new("relayed", "v").header("traceparent", parent).header("tracestate", "a=b")
        };
        producer.deliver(record(format!("{PARENT}-00"))).await?;
        let unsampled = trace_context(&next(&consumer).await?).span().span_context().clone();
        assert!(PARENT.contains(&unsampled.trace_id().to_string()) && !unsampled.is_sampled());

        producer.deliver(record(format!("{PARENT}-01"))).await?;
        let send = span("send relayed");
        assert_eq!(send.parent_span_id, SpanId::from(0xaa));
        assert_eq!(headers(&next(&consumer).await?), [&traceparent(&send), "tracestate=a=b"]);

        producer.deliver(record(format!("{PARENT}-01"))).instrument(info_span!("relay")).await?;
        let send = span("send relayed");
        assert_eq!(send.links[0].span_context.span_id(), SpanId::from(0xaa));
        assert_descendants(&[&span("relay"), &send]);
        let mut received = next(&consumer).await?;
        assert_eq!(headers(&received), [traceparent(&send)]);

        for invalid in [None, Some("00-1".into()), Some(vec![0xff].into())] {
            received.headers[0].1 = invalid;
            assert!(!trace_context(&received).has_active_span());
        }
        Ok(())
    });
}

#[test]
fn a_failed_send_has_an_error_status() {
    check("large", async |producer, _| {
        assert!(producer.deliver(ProducerRecord::new("large", vec![0; 2 << 20])).await.is_err());
        let send = span("send large");
        assert!(matches!(send.status, Status::Error { .. }));
        assert!(attributes(&send).ends_with("error.type=MESSAGE_TOO_LARGE"), "{send:?}");
        Ok(())
    });
}

#[test]
fn each_attempt_of_a_handler_has_a_span() {
    check("jobs", async |producer, consumer| {
        producer.deliver(ProducerRecord::new("jobs", "v")).await?;
        let handler = |_, _| async {
            tokio::task::yield_now().await;
            info_span!("work").in_scope(|| Err("no database"))
        };
        assert!(consumer.process(ProcessOptions::new(1).retries(1), handler).await.is_err());
        let send = span("send jobs");
        for _ in 0..2 {
            let process = span("process jobs");
            assert_descendants(&[&send, &process, &span("work")]);
            assert_eq!(process.status, Status::error("no database"));
            assert!(attributes(&process).ends_with("group.name=billing error.type=_OTHER"), "{process:?}");
        }
        Ok(())
    });
}
