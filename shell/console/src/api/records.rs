//! Searches, tails, shows and produces records.
//!
//! A stream ends before the HTTP server would close its connection, with a cursor from which the client continues.
//! Closing the connection cancels it, and so do the end of the session and a new host-specific ACL.

use super::lookup;
use crate::call::Call;
use crate::error::{ApiError, Doing};
use crate::host_acls;
use crate::records::merge::Merge;
use crate::records::reader::Reader;
use crate::records::scanner::Scanner;
use crate::records::selection::{self, Ranges, Selection};
use crate::records::{cursor, encoding, json_text, view};
use crate::reply::{self, Outcome, Reply, Sink};
use axum::http::StatusCode;
use operations::error::OperationError;
use operations::record_json;
use operations::session::Frontend;
use serde_json::json;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};
use vltava_client::{ConsumedRecord, PartitionIndex, ProducerOptions, ProducerRecord, TopicId, TopicPartition};

pub const JSON_LINES: &str = "application/x-ndjson";
const STREAM_TIME: Duration = Duration::from_secs(25);
const PAGE_RECORDS: usize = 50;
const PAGE_RECORDS_MAX: i64 = 500;
/// A tail shows this many records in each interval, and counts the others.
const TAIL_RECORDS_MAX: usize = 50;
const TAIL_INTERVAL: Duration = Duration::from_millis(250);
const DELETION_CHECK_INTERVAL: Duration = Duration::from_secs(2);

pub async fn search(call: &Call) -> Outcome {
    let from = call.params.choice("from", &["newest", "oldest", "offset", "time"])?;
    let limit = call.params.optional_integer("limit", 1..=PAGE_RECORDS_MAX)?.unwrap_or(PAGE_RECORDS);
    let scanner = Scanner::read(call)?;
    let Selection { ranges, postponed, .. } = selection::select(call, from).await?;
    let mut reader = Reader::new(call, ranges.len(), 10);
    let mut merge = Merge::new(ranges, from == "newest", scanner, limit);
    Ok(events(call, async move |sink| {
        let is_late = timeout(STREAM_TIME, merge.run(&mut reader, sink))
            .await
            .map_or(Ok(true), |result| result.map(|()| false))?;
        sink.event(merge.progress(0)).await;
        merge.scanner.report(sink).await;
        let next = cursor::format(&merge.cursor().into_iter().chain(postponed).collect());
        sink.event(json!({ "type": "end", "cursor": next, "timed_out": is_late })).await;
        Ok(())
    }))
}

pub async fn tail(call: &Call) -> Outcome {
    let mut scanner = Scanner::read(call)?;
    let Selection { topic_id, ranges, postponed } = selection::select(call, "end").await?;
    let deleted = deletion(call.clone(), call.params.text("topic")?.to_owned(), topic_id);
    let mut reader = Reader::new(call, ranges.len(), 500);
    reader.follow(ranges).await?;
    let mut follow = async move |sink: &Sink| {
        let (started, mut interval_at, mut matched) = (Instant::now(), Instant::now(), 0);
        let position = |reader: &Reader| {
            let positions = reader.ranges.iter().map(|(topic_partition, range)| (topic_partition.1.0, range.start));
            cursor::format(&positions.chain(postponed.clone()).collect())
        };
        sink.event(json!({ "type": "start", "cursor": position(&reader) })).await;
        loop {
            for consumed in reader.poll().await? {
                let matches = scanner.matches(&consumed.spot, &consumed.records).await?;
                let shown = &matches[..matches.len().min(TAIL_RECORDS_MAX.saturating_sub(matched))];
                matched += matches.len();
                for line in scanner.lines(&consumed.spot, shown).await? {
                    sink.bytes(line).await;
                }
            }
            let is_last = started.elapsed() >= STREAM_TIME;
            if is_last || interval_at.elapsed() >= TAIL_INTERVAL {
                if matched > TAIL_RECORDS_MAX {
                    sink.event(json!({ "type": "skipped", "records": matched - TAIL_RECORDS_MAX })).await;
                }
                scanner.report(sink).await;
                (interval_at, matched) = (Instant::now(), 0);
            }
            if is_last {
                sink.event(json!({ "type": "end", "cursor": position(&reader), "timed_out": true })).await;
                return Ok(());
            }
        }
    };
    Ok(events(call, async move |sink| {
        tokio::select! {
            result = follow(sink) => result,
            error = deleted => Err(error),
        }
    }))
}

/// Completes when the topic is deleted, even if it is created again. A consumer would just wait for it.
async fn deletion(call: Call, name: String, id: TopicId) -> ApiError {
    loop {
        sleep(DELETION_CHECK_INTERVAL).await;
        let topic = lookup::topic(&call, &name).await;
        if topic.map_or_else(|error| error.status == StatusCode::NOT_FOUND, |topic| topic.id != id) {
            return ApiError::missing(format!("topic `{name}` was deleted"));
        }
    }
}

/// Streams the events of `work`, after the call's warnings. A failure is the last event.
fn events(call: &Call, work: impl AsyncFnOnce(&Sink) -> Result<(), ApiError> + 'static) -> Reply {
    let ((sink, response), call) = (reply::stream(JSON_LINES), call.clone());
    tokio::task::spawn_local(async move {
        for warning in call.report.warnings() {
            sink.event(json!({ "type": "warning", "warning": warning })).await;
        }
        if let Err(error) = while_wanted(&call, &sink, work(&sink)).await {
            let mut event = error.json();
            event["type"] = "error".into();
            sink.event(event).await;
        }
    });
    Reply::Other(response)
}

/// A failure gets an audit event of its own, because the response began with status 200.
pub async fn while_wanted(
    call: &Call,
    sink: &Sink,
    work: impl Future<Output = Result<(), ApiError>>,
) -> Result<(), ApiError> {
    let result = tokio::select! {
        result = work => result,
        () = sink.closed() => Ok(()),
        () = call.session.ended() => Err(ApiError::new(StatusCode::UNAUTHORIZED, "your sign-in has ended")),
        error = host_acls::failure(call) => Err(error),
    };
    result.inspect_err(|error| call.audit.record(&call.console, error.status))
}

pub async fn describe(call: &Call) -> Outcome {
    let mut scanner = Scanner::read(call)?;
    let (topic_partition, record) = find(call).await?;
    let view = scanner.views(&topic_partition, &[&record], &view::DETAIL).await?.pop();
    Ok(Reply::Json(view.expect("each record has a view")))
}

pub async fn download(call: &Call) -> Outcome {
    let part = call.params.choice("part", &["value", "key"])?;
    let (_, record) = find(call).await?;
    let bytes = if part == "key" { record.key } else { record.value };
    let bytes = bytes.ok_or_else(|| ApiError::missing(format!("the record's {part} is null")))?;
    Ok(Reply::Other(reply::attachment(reply::with_type("application/octet-stream", bytes))))
}

async fn find(call: &Call) -> Result<(TopicPartition, ConsumedRecord), ApiError> {
    let partition = PartitionIndex(call.params.integer("partition", 0..=i32::MAX.into())?);
    let offset: i64 = call.params.integer("offset", 0..=i64::MAX - 1)?;
    let ranges =
        selection::select(call, "offset").await?.ranges.into_iter().filter(|(_, range)| range.contains(&offset));
    let ranges: Ranges = ranges.map(|(topic_partition, _)| (topic_partition, offset..offset + 1)).collect();
    let mut found = None;
    Reader::new(call, usize::MAX, 10)
        .first_records(ranges, |topic_partition, record| found = Some((topic_partition, record)))
        .await?;
    found.ok_or_else(|| ApiError::missing(format!("partition {partition} has no record at offset {offset}: it is not written yet, was deleted, or is a transaction marker")))
}

/// `record` has the format of `vltava produce --from-json`.
pub async fn produce(call: &Call) -> Outcome {
    let topic = lookup::topic(call, call.params.text("topic")?).await?;
    let mut given = call.params.value("record").cloned().ok_or_else(|| ApiError::invalid("`record` is required"))?;
    json_text::keep_as_sent(&mut given, call.params.body());
    let record = ProducerRecord { topic: topic.name.clone(), ..ProducerRecord::default() };
    let record = record_json::from_json(given.to_string().as_bytes(), record, Frontend::Console)
        .map_err(|why| OperationError::usage(format!("record: {why}")))?;
    if let Some(index) = record.partition {
        lookup::check_partition(&topic, index)?;
    }
    let record = encoding::encode(call, record).await?;
    // The request limit is above the body limit, so that the broker decides whether a record is too large.
    let mut options = ProducerOptions {
        linger_ms: 0,
        request_bytes_max: 4 << 20,
        delivery_timeout_ms: 15_000,
        // A cancelled request must not block the console's thread.
        drop_timeout_ms: 0,
        ..ProducerOptions::default()
    };
    options.cluster.allow_auto_create_topics = false;
    let producer = call.client().producer(options);
    let stored =
        async { producer.send(record).await?.await }.await.doing(format!("producing to topic `{}`", topic.name))?;
    Ok(Reply::Json(json!({ "partition": stored.partition.0, "offset": stored.offset.map(|offset| offset.0) })))
}
