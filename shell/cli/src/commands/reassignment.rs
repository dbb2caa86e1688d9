//! Prints a reassignment plan with its estimated cost, executes it and reports the result. Shared by `drain`, `balance`,
//! `set-replicas` and `set-replication-factor`.

use crate::cluster_snapshot::ClusterSnapshot;
use crate::reassign::Outcome;
use crate::throttle::{Rate, Temporary, rate};
use clap::Args;
use operations::reassignment_plan::{DEFAULT_RATE, Plan};
use operations::text::duration;
use serde_json::{Value, json};
use terminal::error::CliError;
use terminal::session::Session;
use terminal::table::{Table, count, size};

/// The most moves that are printed before they start. A dry run prints all.
const SHOWN_MAX: usize = 20;

/// The options of commands that reassign partitions.
#[derive(Clone, Debug, Args)]
pub struct ReassignOptions {
    /// Only show the plan
    #[arg(long)]
    pub dry_run: bool,
    /// The replication throttle for each broker, such as 50MB/s
    ///
    /// Nothing moves if it cannot be set. It replaces a broker's own rates until the command ends, also after Ctrl-C.
    /// After SIGKILL, set those again. Your own lists of throttled replicas are restored too, but after an interruption
    /// a list other than `*` keeps the moving replicas.
    #[arg(long, value_name = "RATE", value_parser = rate)]
    throttle: Option<Rate>,
}

/// Prints the plan and, unless this is a dry run, executes it.
pub async fn run(
    plan: &Plan,
    session: &Session,
    snapshot: &ClusterSnapshot,
    how: &ReassignOptions,
) -> Result<(), CliError> {
    let has_nothing = plan.moves.is_empty() && plan.elect.is_empty() && snapshot.moving.is_empty();
    if has_nothing && !how.dry_run && how.throttle.is_some() {
        // The moves of an interrupted run have finished by themselves, and its throttle is still set.
        let live = snapshot.live_brokers();
        if let Ok(throttle) = Temporary::begin(session, &live).await {
            for reason in throttle.end().await {
                eprintln!("warning: failed to remove a throttle: {reason}");
            }
        }
    }
    if how.dry_run || has_nothing {
        return session.print(|| to_json(plan, how, None), || to_text(plan, how, usize::MAX));
    }
    session.print_text(&to_text(plan, how, SHOWN_MAX))?;
    let outcome = plan.execute(session, snapshot, how.throttle).await?;
    session.print(|| to_json(plan, how, Some(&outcome)), || done(&outcome))
}

fn to_table(plan: &Plan, shown: usize) -> Table {
    let mut table = Table::new("topic, >partition, from, to, #bytes=COPIES, reasons");
    for known in plan.moves.iter().take(shown) {
        table.row(json!([known.topic, known.index, known.from, known.to, known.bytes_copied(), known.reasons]));
    }
    table
}

fn to_json(plan: &Plan, how: &ReassignOptions, outcome: Option<&Outcome>) -> Value {
    let mut value = json!({
        "plan": plan.title,
        "moves": to_table(plan, usize::MAX).json(),
        "bytes": plan.bytes(),
        "estimated_seconds": plan.seconds(how.throttle),
        "throttle_bytes_per_second": how.throttle.map(|rate| rate.0),
        "elections": plan.elect.len(),
        "notes": plan.notes,
        "done": outcome.is_some() || !how.dry_run,
    });
    if let Some(outcome) = outcome {
        value["warnings"] = json!(outcome.warnings);
    }
    value
}

fn to_text(plan: &Plan, how: &ReassignOptions, shown: usize) -> String {
    let mut text: String = plan.notes.iter().map(|note| format!("note: {note}\n")).collect();
    if plan.moves.is_empty() {
        let nothing = if plan.elect.is_empty() {
            "nothing to move"
        } else {
            "nothing to move; only preferred leader elections are needed"
        };
        text.push_str(&format!("{}: {nothing}\n", plan.title));
        return text;
    }
    let table = to_table(plan, shown);
    text.push_str(&table.to_string());
    if let Some(more) = plan.moves.len().checked_sub(shown).filter(|more| *more > 0) {
        text.push_str(&format!("and {more} more, which --dry-run shows\n"));
    }
    let pace = match how.throttle {
        Some(rate) => format!("at the throttle of {rate} for each broker"),
        None => format!("assuming {DEFAULT_RATE} for each broker; use --throttle to limit the rate"),
    };
    let (partitions, bytes, time) =
        (count(plan.moves.len(), "partition"), size(plan.bytes()), duration(plan.seconds(how.throttle)));
    text.push_str(&format!("{}: {partitions}, {bytes} to copy, about {time} {pace}\n", plan.title));
    text
}

fn done(outcome: &Outcome) -> String {
    let text: String = outcome.warnings.iter().map(|warning| format!("warning: {warning}\n")).collect();
    let awaited = match outcome.awaited {
        0 => String::new(),
        number => format!(", and {} completed", count(number, "earlier reassignment")),
    };
    format!("{text}done: {} moved{awaited}\n", count(outcome.moved, "partition"))
}
