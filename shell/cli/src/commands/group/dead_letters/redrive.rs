//! Sends dead letters back, and prints how many went to each topic.

use operations::dead_letters::Queue;
use operations::dead_letters::redrive::{self, Summary};
use serde_json::json;
use terminal::error::CliError;
use terminal::session::Session;
use terminal::table::{Table, count, printable};

pub async fn run(session: &Session, queue: &Queue<'_>, limit: Option<u64>, is_execute: bool) -> Result<(), CliError> {
    let summary = redrive::run(session, queue, limit, is_execute).await;
    if summary.failure.is_none() || is_execute && summary.records() + summary.skipped > 0 {
        print(session, queue, &summary, is_execute)?;
    }
    summary.result(is_execute)
}

fn print(session: &Session, queue: &Queue<'_>, summary: &Summary, is_execute: bool) -> Result<(), CliError> {
    let mut table = Table::new("topic, >records");
    summary.sent.iter().for_each(|(topic, records)| table.row(json!([topic.as_str(), records])));
    let (sent, Queue { group, topic, .. }) = (summary.records(), queue);
    let json = || {
        json!({ "group": group, "topic": topic.as_str(), "done": is_execute, "records": sent,
                "skipped": summary.skipped, "topics": table.json() })
    };
    let text = || {
        let (group, letters) = (printable(group), count(sent, "dead letter"));
        let skipped = if summary.skipped > 0 { format!(" and skip {}", summary.skipped) } else { String::new() };
        let result = match is_execute {
            _ if sent + summary.skipped == 0 => {
                format!("no pending dead letters of group {group} in {}", printable(topic))
            }
            true => format!("sent back {letters} of group {group}"),
            false => format!("dry run: add --execute to send back {letters}{skipped}"),
        };
        let note = "note: every other group that reads these topics receives the records again";
        if sent == 0 { format!("{result}\n") } else { format!("{table}{note}\n{result}\n") }
    };
    session.print(json, text)
}
