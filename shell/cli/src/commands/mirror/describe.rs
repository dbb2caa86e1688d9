//! `vltava mirror list` and `describe`: show each link's lag, time remaining and safe point.

use super::settings::options;
use super::{fields, lines};
use clap::Args;
use operations::mirror::{self, LinkStatus, Summary};
use operations::text::seconds;
use serde_json::{Value, json};
use terminal::error::CliError;
use terminal::session::Session;
use terminal::table::{Table, count, size};

/// List the links.
#[derive(Debug, Args)]
pub(super) struct List;

/// Show a link's lag, safe point, problems and settings.
///
/// While a partition is unreported, the lag and the remaining time are unknown, or null in JSON.
#[derive(Debug, Args)]
#[command(
    after_help = "The lag is the age of the oldest record that may not be copied yet. Group offsets are copied at safe \
points, so after a failover consumers repeat the work since the last one."
)]
pub(super) struct Describe {
    /// The link's name
    link: String,
    /// Show each partition
    #[arg(long)]
    partitions: bool,
}

impl List {
    pub(super) async fn run(&self, session: &Session) -> Result<(), CliError> {
        let mut table = Table::new(
            "link, source, state, >topics, +lag, +remaining, +safe_point_age, >problems, -lag_ms, -remaining_ms, -safe_point_age_ms",
        );
        for it in mirror::list(session).await?.iter().map(Summary::of) {
            let (lag, remaining, age) = (it.lag_ms, it.remaining_ms, it.safe_point_age_ms);
            let texts = [lag, remaining, age].map(|ms| (it.state != "promoted").then(|| seconds(ms)));
            let (topics, problems) = (it.topics.len(), it.problems.len());
            table.row(json!([
                it.link, it.source, it.state, topics, texts[0], texts[1], texts[2], problems, lag, remaining, age
            ]));
        }
        session.show(&table, "no mirror links")
    }
}

impl Describe {
    pub(super) async fn run(&self, session: &Session) -> Result<(), CliError> {
        let status = mirror::describe(session, &self.link).await?;
        let (summary, settings) =
            (Summary::of(&status), mirror::spec_of(&status).map_or(Value::Null, |it| options(&it)));
        let partitions = self.partitions.then(|| partitions(&status));
        let json = || {
            let mut json = json!(summary);
            json["settings"] = settings.clone();
            partitions.iter().for_each(|table| json["partitions"] = table.json());
            json
        };
        let text = || {
            let messages = lines("problem", &summary.problems) + &lines("note", &summary.notes);
            let tables = [topics(&summary), settings_table(&settings)];
            let tables = tables.iter().chain(&partitions).filter(|it| !it.is_empty());
            heading(&summary) + &messages + &tables.map(|table| format!("\n{table}")).collect::<String>()
        };
        session.print(json, text)
    }
}

fn heading(it: &Summary) -> String {
    let mut rows = vec![("link", it.link.clone()), ("state", it.state.to_owned())];
    let source = it.source.as_ref().zip(it.source_cluster_id.as_ref());
    rows.extend(source.map(|(source, id)| ("source", format!("{source} (cluster {id})"))));
    if it.state != "promoted" {
        let offsets = it.lag_offsets.map(|lag| format!(" ({})", count(lag, "offset"))).unwrap_or_default();
        rows.extend([
            ("lag", seconds(it.lag_ms) + &offsets),
            ("throughput", format!("{}/s", size(it.bytes_per_second))),
            ("time remaining", seconds(it.remaining_ms)),
            ("safe point age", seconds(it.safe_point_age_ms)),
        ]);
        rows.extend(it.delayed_by.clone().map(|why| ("delayed by", why)));
    }
    rows.extend(it.refusal.as_ref().map(|why| ("last promotion", format!("refused: {why}"))));
    fields(&rows)
}

fn topics(summary: &Summary) -> Table {
    let mut table = Table::new("topic, phase, >partitions, >lag, >lag_offsets");
    for it in &summary.topics {
        table.row(json!([it.topic, it.phase, it.partitions, it.lag_ms.map(|ms| seconds(Some(ms))), it.lag_offsets]));
    }
    table
}

fn settings_table(settings: &Value) -> Table {
    let mut table = Table::new("setting, value");
    for (name, value) in settings.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null()) {
        let entries = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
        entries.iter().for_each(|entry| table.row(json!([name.replace('_', "-"), entry])));
    }
    table
}

fn partitions(status: &LinkStatus) -> Table {
    let mut table = Table::new(
        "topic, >partition, >leader, state, >start, >end, >source_end, +lag, -lag_ms, -lag_offsets, -problem",
    );
    for it in &status.partitions {
        let (start, end) = it.log.map(|log| (log.start, log.end)).unzip();
        let (lag, offsets) = (seconds(it.lag_ms), it.lag_offsets());
        table.row(json!([
            it.topic,
            it.partition,
            it.leader,
            it.state,
            start,
            end,
            it.source_end,
            lag,
            it.lag_ms,
            offsets,
            it.problem
        ]));
    }
    table
}
