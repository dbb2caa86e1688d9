//! `vltava mirror verify`: compares the records of mirrors with their source.
//!
//! It covers the offset, key, value, headers and timestamp of each record and transaction marker that both sides
//! retain, whatever the link's rate. It skips a mirror whose source topic is deleted, with a warning. After a
//! promotion, it stops where the copy ended. Until then, offsets that the source deleted before they were copied count
//! as a difference.

use super::{Selection, lines};
use clap::Args;
use operations::mirror::{self, Outcome, Progress};
use serde_json::json;
use terminal::error::CliError;
use terminal::output::grouped;
use terminal::session::Session;
use terminal::table::{Table, count, count_as};

/// Compare every record of the mirrors with the source.
///
/// It compares the offset, key, value, headers and timestamp of each record and transaction marker that both sides
/// retain, without regard to --rate. It skips mirrors whose source topic is deleted. After a promotion, it stops where
/// the copy ended.
///
/// In a compacted topic, one side may lack a tombstone, a marker, an aborted record, or a record whose key appears
/// again later. A tombstone or marker that is wrongly missing there is therefore not detected. The result is unknown if
/// more than 10,000 keys of a partition are compacted on one side only.
#[derive(Debug, Args)]
#[command(
    after_help = "A broker reads both sides in full. Lag, retention and compaction are not differences. The exit code is 1 \
if a partition differs, and 5 if one could not be compared."
)]
pub(super) struct Verify {
    #[command(flatten)]
    selection: Selection,
}

impl Verify {
    pub(super) async fn run(&self, session: &Session) -> Result<(), CliError> {
        let Selection { link, topics } = &self.selection;
        let all = mirror::verify(session, &mirror::describe(session, link).await?, topics).await?;
        let mut table = Table::new("topic, >partition, result, >start, >end, >records, >compacted, -problem, -notes");
        let (mut problems, mut notes) = (Vec::new(), Vec::new());
        for it in &all {
            let ((result, problem), (start, end)) = (result(it), it.range.unzip());
            table.row(json!([it.topic, it.partition, result, start, end, it.records, it.compacted, problem, it.notes]));
            let named = |text: &String| format!("{}-{}: {text}", it.topic, it.partition);
            problems.extend(problem.map(named));
            notes.extend(it.notes.iter().map(named));
        }
        let (verdict, records) = (verdict(&all), all.iter().map(|it| it.records).sum::<u64>());
        let text = || {
            let mut text = format!("{table}{}{}", lines("note", &notes), lines("problem", &problems));
            if verdict.is_ok() {
                let (records, partitions) = (count(grouped(records), "record"), count(all.len(), "partition"));
                text += &format!("no difference in {records} of {partitions}\n");
            }
            text
        };
        let json = || json!({ "link": link, "equal": verdict.is_ok(), "records": records, "partitions": table.json() });
        session.print(json, text)?;
        verdict
    }
}

fn result(partition: &Progress) -> (&'static str, Option<&String>) {
    match &partition.outcome {
        Some(Outcome::Equal) => ("equal", None),
        Some(Outcome::Different(why)) => ("different", Some(why)),
        Some(Outcome::Unknown(why) | Outcome::Interrupted(why)) => ("unknown", Some(why)),
        None => ("unknown", None),
    }
}

fn verdict(all: &[Progress]) -> Result<(), CliError> {
    match ["different", "unknown"].map(|wanted| all.iter().filter(|it| result(it).0 == wanted).count()) {
        _ if all.is_empty() => Err(CliError::unknown("there is no mirror to compare")),
        [0, 0] => Ok(()),
        [0, unknown] => Err(CliError::unknown(format!("{} could not be compared", count(unknown, "partition")))),
        [different, _] => {
            let partitions = count_as(different, ["partition differs", "partitions differ"]);
            Err(CliError::failed(format!("{partitions} from the source")))
        }
    }
}
