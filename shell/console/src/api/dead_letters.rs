//! Lists a share group's dead letters, and sends them back.

use crate::call::Call;
use crate::records::view;
use crate::reply::{Outcome, Reply};
use operations::dead_letters::scan::Scan;
use operations::dead_letters::{Queue, redrive};
use operations::text::count;
use serde_json::json;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

const LETTERS: usize = 50;
const LETTERS_MAX: i64 = 500;
/// A topic that several groups share may hold few letters of this one.
const SCAN_TIME: Duration = Duration::from_secs(10);
const ERROR_BYTES_MAX: usize = 1024;

pub async fn list(call: &Call) -> Outcome {
    let limit = call.params.optional_integer("limit", 1..=LETTERS_MAX)?.unwrap_or(LETTERS);
    let queue = Queue::open(call, call.params.text("group")?).await?;
    let pending = queue.pending(call).await?;
    let mut scan =
        Scan::new(call, &queue, if call.params.flag("all")? { queue.retained.clone() } else { pending.clone() });
    let (deadline, mut letters) = (Instant::now() + SCAN_TIME, Vec::new());
    let has_more = loop {
        let Ok(next) = timeout_at(deadline, scan.next()).await else { break true };
        let Some(entry) = next? else { break false };
        if letters.len() == limit {
            break true;
        }
        let (failure, record) = (entry.failure.as_ref(), entry.original.as_ref().unwrap_or(&entry.letter));
        let shown = view::record(entry.partition.1, record, &view::PREVIEW);
        let error = failure.and_then(|failure| failure.message.as_deref());
        letters.push(json!({
            "topic": entry.partition.0.as_str(), "partition": entry.partition.1.0, "offset": entry.letter.offset.0, "timestamp": entry.letter.timestamp.0,
            "key": shown["key"], "value": shown["value"], "status": entry.status(&pending),
            "source": failure.map(|failure| json!({ "topic": failure.source.0.as_str(), "partition": failure.source.1.0, "offset": failure.offset.0 })),
            "delivery_count": failure.and_then(|failure| failure.delivery_count),
            "error": error.map(|text| &text[..text.floor_char_boundary(ERROR_BYTES_MAX)]),
        }));
    };
    Ok(Reply::Json(json!({ "topic": queue.topic.as_str(), "letters": letters, "more": has_more })))
}

pub async fn redrive(call: &Call) -> Outcome {
    let (group, limit) = (call.params.text("group")?.to_owned(), call.params.optional_integer("limit", 1..=i64::MAX)?);
    call.params.confirm(&group)?;
    // A missing topic or permission should fail the request, not the job.
    Queue::open(call, &group).await?;
    let (subject, title) = (format!("redrive {group}"), format!("send back the dead letters of {group}"));
    let job = call.console.jobs.start(call, subject, title, |call| {
        Box::pin(async move {
            let summary = redrive::run(&call, &Queue::open(&call, &group).await?, limit, true).await;
            let sent = format!("sent back {}", count(summary.records(), "dead letter"));
            summary.result(true).map_err(|error| error.map_message(|why| format!("{sent}; {why}")))?;
            Ok(sent)
        })
    })?;
    Ok(Reply::Json(job))
}
