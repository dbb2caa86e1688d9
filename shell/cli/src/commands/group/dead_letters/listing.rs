//! Prints a group's dead letters.
//!
//! `--json` prints each letter as `consume --json` does, with `source`, `delivery_count`, `error` and `status` added.
//!
//! | Status | Meaning |
//! |---|---|
//! | `pending` | A redrive will send it back |
//! | `undecided` | The original's own or an earlier transaction is open. A redrive stops there until that ends |
//! | `gone` | The letter is not a copy, and the original is deleted or aborted, or its topic was recreated |
//! | `invalid` | Its `__dlq.errors.*` headers name no source |
//! | `processed` | An earlier redrive sent or skipped it |
//!
//! A redrive skips a letter that is gone or invalid, or that names an internal topic, and then exits with 1.

use operations::dead_letters::letter::{Failure, without_error_headers};
use operations::dead_letters::scan::{Entry, Scan};
use operations::dead_letters::{Queue, location};
use operations::record_json;
use serde_json::{Value, json};
use terminal::error::CliError;
use terminal::output::write_out;
use terminal::session::Session;
use terminal::table::{Table, printable, shortened};
use vltava_client::{Bytes, ConsumedRecord};

/// A table is held in memory to align it, so it has a default limit.
const TABLE_ROWS: u64 = 1000;
const PREVIEW_CHARS: usize = 40;

fn row(entry: &Entry, status: &str) -> Value {
    let (failure, record) = (entry.failure.as_ref(), entry.original.as_ref().unwrap_or(&entry.letter));
    let time = jiff::Timestamp::from_millisecond(entry.letter.timestamp.0).ok();
    json!([
        location(&entry.partition, entry.letter.offset),
        time.map(|time| format!("{time:.0}")),
        failure.map(|failure| location(&failure.source, failure.offset)),
        failure.and_then(|failure| failure.delivery_count),
        status,
        preview(record.key.as_ref()),
        preview(record.value.as_ref()),
        failure.and_then(|failure| failure.message.as_ref()),
    ])
}

/// The letter as `vltava consume --json` prints it, with the original's key, value and headers.
fn to_json(entry: &Entry, status: &str) -> Value {
    let (failure, record) = (entry.failure.as_ref(), entry.original.as_ref().unwrap_or(&entry.letter));
    let (key, value, headers) = (record.key.clone(), record.value.clone(), without_error_headers(record));
    let mut json = record_json::json(&entry.partition, &ConsumedRecord { key, value, headers, ..entry.letter.clone() });
    let source = |Failure { source, offset, .. }: &Failure| json!({ "topic": source.0.as_str(), "partition": source.1.0, "offset": offset.0 });
    json["source"] = json!(failure.map(source));
    json["delivery_count"] = json!(failure.and_then(|failure| failure.delivery_count));
    json["error"] = json!(failure.and_then(|failure| failure.message.as_ref()));
    json["status"] = json!(status);
    json
}

fn preview(field: Option<&Bytes>) -> Option<String> {
    Some(shortened(&String::from_utf8_lossy(field?), PREVIEW_CHARS, "..."))
}

pub async fn run(session: &Session, queue: &Queue<'_>, limit: Option<u64>, is_all: bool) -> Result<(), CliError> {
    let pending = queue.pending(session).await?;
    let mut scan = Scan::new(session, queue, if is_all { queue.retained.clone() } else { pending.clone() });
    let mut table = Table::new("letter, time, source, >deliveries, status, key, value, error");
    let default_limit = if session.connection.json { u64::MAX } else { TABLE_ROWS };
    for _ in 0..limit.unwrap_or(default_limit) {
        let Some(entry) = scan.next().await? else { break };
        match session.connection.json {
            true => write_out(format!("{}\n", to_json(&entry, entry.status(&pending))))?,
            false => table.row(row(&entry, entry.status(&pending))),
        }
    }
    if session.connection.json {
        return Ok(());
    }
    let which = if is_all { "" } else { "pending " };
    session.show(&table, &printable(&format!("no {which}dead letters of group {} in {}", queue.group, queue.topic)))?;
    if limit.is_none() && scan.next().await?.is_some() {
        write_out(format!("only the first {TABLE_ROWS} letters are shown: use --max-messages or --json\n"))?;
    }
    Ok(())
}
