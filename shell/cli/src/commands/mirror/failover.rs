//! `vltava mirror failover`: promotes mirrors without their source, and shows what that costs.

use super::{Selection, lines};
use clap::Args;
use operations::mirror::{self, FailoverPlan, PartitionLoss, Promotion};
use serde_json::{Value, json};
use terminal::error::CliError;
use terminal::session::{DryRun, Session};
use terminal::table::{Table, count};

const LEGEND: &str = "
LOST     offsets that the source was seen to have, and that are not copied
PARTIAL  offsets after the safe point: transactions may be incomplete, and
         applications may write these records again
ABORTED  offsets within which open transactions are aborted
";
const EXTERNAL_POSITIONS: &str = "positions outside consumer groups may be ahead of this copy, and would skip records: check \
    Flink and Spark checkpoints, Kafka Streams' state directories and Kafka Connect's source offsets";

/// Make mirrors writable without the source; may lose records.
///
/// It prints three ranges of offsets for each partition. LOST are those that the source was seen to have and that are
/// not copied; it may have received more since. PARTIAL were copied after the last safe point, so applications may
/// write them again. Transactions that are still open within ABORTED are aborted.
///
/// A transaction that had not committed at the safe point may be committed in one partition and missing in another. A
/// compacted topic that was behind can lack a key whose newest record is lost, if the source had already removed the
/// older ones. A group that has offsets in only some partitions of a topic reads the others from the start.
///
/// With --yes, the command returns once every broker accepts writes. A dry run also says whether the source responds
/// within 2 s. In JSON, the end of a range is exclusive.
#[derive(Debug, Args)]
#[command(
    after_help = "It cannot be undone. While the source is available, use `vltava mirror promote`, which loses nothing. \
The brokers continue if the command is interrupted: run it again to wait for them."
)]
pub(super) struct Failover {
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    mode: DryRun,
    /// Accept the loss of the records that are not copied yet
    #[arg(long, conflicts_with = "dry_run")]
    yes: bool,
}

impl Failover {
    pub(super) async fn run(&self, session: &Session) -> Result<(), CliError> {
        let Selection { link, topics } = &self.selection;
        if !self.yes && !self.mode.dry_run {
            return Err(CliError::usage(
                "a failover may lose records: see which with --dry-run, and confirm with --yes",
            ));
        }
        let status = mirror::describe(session, link).await?;
        let mut plan = match mirror::plan_failover(session, &status, topics).await {
            Err(error) if self.yes && error.kind != terminal::error::Kind::Missing => {
                FailoverPlan { warnings: vec![format!("the loss is unknown: {}", error.message)], ..Default::default() }
            }
            planned => planned?,
        };
        let mut json = json!({ "link": link, "failed_over": self.yes });
        if self.mode.dry_run {
            let is_reachable = mirror::probe_source(session, link, &mirror::spec_of(&status)?).await;
            json["source_reachable"] = json!(is_reachable);
            plan.warnings.push(match is_reachable {
                Some(true) => format!(
                    "the source is still reachable: try `vltava mirror promote {link}`, which refuses to lose records"
                ),
                Some(false) => "the source did not respond, but its clients may still reach it: stop them".to_owned(),
                None => "the source may still be reachable: probing it needs Alter on the cluster".to_owned(),
            });
        }
        plan.warnings.push(EXTERNAL_POSITIONS.to_owned());
        json["partitions"] = plan.partitions.iter().map(to_json).collect();
        json["warnings"] = json!(plan.warnings);
        session.print_text(&(losses(&plan.partitions) + &lines("warning", &plan.warnings)))?;
        if self.mode.dry_run {
            return session
                .print(|| json, || format!("would fail over {}\n", count(plan.partitions.len(), "partition")));
        }
        let topics = mirror::promote(session, &status, topics, Promotion::Failover).await?;
        json["topics"] = json!(topics);
        let topics = count(topics.len(), "topic");
        session.print(|| json, || format!("failed over {topics} of link {link}: restart the clients on this cluster\n"))
    }
}

/// The lost, partial and aborted offsets, each as a start and an exclusive end, if they are known.
fn ranges(it: &PartitionLoss) -> [Option<(i64, i64)>; 3] {
    let Some(log) = it.log else { return [None; 3] };
    let safe = it.safe_offset.unwrap_or(0).max(log.start).min(log.end);
    [it.source_end.map(|end| (log.end, end.max(log.end))), Some((safe, log.end)), Some((log.stable, log.end))]
}

fn to_json(it: &PartitionLoss) -> Value {
    let [lost, partial, aborted] = ranges(it).map(|it| it.map(|(start, end)| json!({ "start": start, "end": end })));
    json!({
        "topic": it.topic, "partition": it.partition, "lost": lost, "partial": partial, "aborted": aborted,
        "open_transactions": it.open_transactions, "complete_at_ms": it.complete_at_ms,
    })
}

fn losses(partitions: &[PartitionLoss]) -> String {
    let Some(complete_at_ms) = partitions.iter().map(|it| it.complete_at_ms).min() else { return String::new() };
    let mut table = Table::new("topic, >partition, lost, partial, aborted");
    for it in partitions {
        let cells = ranges(it).map(|range| match range {
            None => Some("unknown".to_owned()),
            Some((start, end)) => (start < end).then(|| format!("{start} to {}", end - 1)),
        });
        if cells.iter().any(Option::is_some) {
            table.row(json!([it.topic, it.partition, cells[0], cells[1], cells[2]]));
        }
    }
    let known = match table.is_empty() {
        true => "no offset is known to be lost, partial or aborted\n".to_owned(),
        false => format!("{table}{LEGEND}\n"),
    };
    let since = complete_at_ms.and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    let since = since.map_or("it was last read".to_owned(), |at| format!("{at:.0}"));
    format!("{known}records that the source received after {since} may be lost\n")
}
