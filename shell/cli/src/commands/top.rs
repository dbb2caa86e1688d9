//! `vltava top`: shows which users, client ids, addresses and topics use the brokers most.

use clap::Args;
use clap::builder::PossibleValuesParser;
use console::Term;
use operations::usage::{ClusterUsage, DIMENSIONS, LONG_WINDOW, Measure, ORDERS, Row, SHORT_WINDOW, whole};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;
use terminal::error::{CliError, Kind};
use terminal::output::write_out;
use terminal::session::{Connection, Session, all};
use terminal::table::{Table, count, printable, shortened, size};
use vltava_client::{NodeId, UsageDimension, UsageKey};

const REFRESH: Duration = Duration::from_secs(2);
/// A longer name is cut in tables, so that one client cannot push the figures off the screen.
const NAME_CHARS_MAX: usize = 48;
/// The lines of a table besides its named rows: the heading, other names, the nodes, and a gap.
const TABLE_LINES: usize = 4;
/// The refused clients that are named above the tables.
const REFUSED_MAX: usize = 5;

/// Show which clients and topics use the brokers most.
///
/// On a terminal it refreshes every two seconds until you press Ctrl-C. Otherwise, or with --once or --json, it prints
/// one sample.
///
/// For a client, IN/S and OUT/S are the bytes of requests and responses. ERR/S counts responses with an error and
/// connections that were closed because of one, except errors in Metadata and in forwarded requests. THROTTLED is the
/// time for which quotas muted its connections. CONNS and NEW/S are open and new connections, EVICTED those that were
/// closed because they held memory without progress, and PIDS/S new producer ids.
///
/// For a topic, IN/S and OUT/S are the bytes of records that were appended, and fetched by consumers. REQ/S counts
/// writes to a partition and reads that returned records, ERR/S rejected batches, and PIDS/S producer ids that began to
/// write to a partition.
///
/// `(nodes)` is the traffic between nodes. `(other)` sums the remaining names, and the topics that you may not
/// describe. A broker keeps the 1,024 heaviest names of each kind, cut after 200 bytes. Totals are exact, but the row
/// of a light name may lack some of its usage. Brokers that run Apache Kafka or do not respond are left out with a
/// warning.
#[derive(Debug, Args)]
#[command(after_help = "It needs Describe on the cluster, and on each topic that it names.

Examples:
  vltava top
  vltava top --by address --sort new-connections --long
  vltava top --by user --broker 1 --json")]
pub struct Top {
    /// Show only this table
    #[arg(long, value_name = "WHAT", value_parser = PossibleValuesParser::new(DIMENSIONS.map(|(name, _)| name)))]
    by: Option<String>,
    /// The column to sort by
    #[arg(long, value_name = "COLUMN", default_value = "bytes")]
    #[arg(value_parser = PossibleValuesParser::new(ORDERS.map(|(name, _)| name)))]
    sort: String,
    /// The most names in a table [default: 5, or 20 with --by]
    #[arg(long, value_name = "ROWS", value_parser = clap::value_parser!(u16).range(1..))]
    limit: Option<u16>,
    /// Show only this broker
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    /// Cover the last 1 to 2 minutes instead of the last 5 to 10 seconds
    #[arg(long)]
    long: bool,
    /// Print one sample, also on a terminal
    #[arg(long)]
    once: bool,
    #[command(flatten)]
    connection: Connection,
}

impl Top {
    pub fn run(self) -> Result<(), CliError> {
        self.connection.clone().run(async |session| {
            let (terminal, usage) = (Term::stdout(), self.read(session).await?);
            if terminal.is_term() && !self.once && !self.connection.json {
                return tokio::select! {
                    failed = self.watch(session, &terminal, usage) => failed,
                    () = terminal::signal::stopped() => Ok(()),
                };
            }
            usage.warnings.iter().for_each(|warning| session.warn(warning));
            session.print(|| self.json(&usage), || self.text(&usage, self.limit()))
        })
    }

    async fn read(&self, session: &Session) -> Result<ClusterUsage, CliError> {
        let window = if self.long { LONG_WINDOW } else { SHORT_WINDOW };
        let mut usage = ClusterUsage::read(session, self.broker.map(NodeId), window).await?;
        usage.warnings.extend(refused_clients(session, &usage.brokers).await);
        Ok(usage)
    }

    /// Continues through an outage, with the last figures below the error.
    async fn watch(&self, session: &Session, terminal: &Term, mut usage: ClusterUsage) -> Result<(), CliError> {
        loop {
            let warnings = String::from_iter(usage.warnings.iter().map(|it| format!("warning: {}\n", printable(it))));
            let height = usize::from(terminal.size().0).saturating_sub(1);
            let fitting = (height / self.dimensions().count()).saturating_sub(TABLE_LINES).max(1);
            let text = warnings + &self.text(&usage, self.limit.map_or(self.limit().min(fitting), usize::from));
            terminal.clear_screen()?;
            write_out(String::from_iter(text.split_inclusive('\n').take(height)))?;
            tokio::time::sleep(REFRESH).await;
            match self.read(session).await {
                Ok(next) => usage = next,
                Err(problem) if problem.kind == Kind::Denied => return Err(problem),
                Err(problem) => usage.warnings = vec![format!("these figures are outdated: {}", problem.message)],
            }
        }
    }

    fn limit(&self) -> usize {
        self.limit.map_or(if self.by.is_some() { 20 } else { 5 }, usize::from)
    }

    fn dimensions(&self) -> impl Iterator<Item = (&'static str, UsageDimension)> {
        DIMENSIONS.into_iter().filter(|(name, _)| self.by.as_ref().is_none_or(|by| by == name))
    }

    fn rows(&self, usage: &ClusterUsage, dimension: UsageDimension, limit: usize) -> Vec<Row> {
        let (_, order) = ORDERS.into_iter().find(|(name, _)| *name == self.sort).expect("the parser checked it");
        usage.top(dimension, order, limit)
    }

    fn json(&self, usage: &ClusterUsage) -> Value {
        let brokers = Vec::from_iter(usage.brokers.iter().map(|node| node.0));
        let mut all = json!({ "window_ms": usage.window_ms, "brokers": brokers, "warnings": usage.warnings });
        for (name, dimension) in self.dimensions() {
            all[format!("by_{name}")] = self.rows(usage, dimension, self.limit()).iter().map(Row::json).collect();
        }
        all
    }

    fn text(&self, usage: &ClusterUsage, limit: usize) -> String {
        let of = self.broker.map_or_else(|| count(usage.brokers.len(), "broker"), |id| format!("broker {id}"));
        let title = format!("{of}, last {} s, by {}\n", usage.window_ms.div_ceil(1000), self.sort);
        let tables = self.dimensions().map(|(_, it)| format!("\n{}", table(it, &self.rows(usage, it, limit))));
        title + &String::from_iter(tables)
    }
}

/// In the tables, these clients show only as errors.
async fn refused_clients(session: &Session, brokers: &[NodeId]) -> Vec<String> {
    let issues = all(brokers.iter().map(|node| session.with_short_timeout(session.client.health_issues(*node)))).await;
    let refused = issues.into_iter().flatten().flatten().filter(|issue| issue.kind == "refused_client");
    let mut warnings = Vec::from_iter(BTreeSet::from_iter(refused.map(|issue| issue.message)));
    if warnings.len() > REFUSED_MAX {
        let more = warnings.split_off(REFUSED_MAX).len();
        warnings.push(format!("`vltava doctor` names {}", count(more, "more refused client")));
    }
    warnings
}

fn table(dimension: UsageDimension, rows: &[Row]) -> Table {
    let names = match dimension {
        UsageDimension::ClientId => "client_id, user, address",
        UsageDimension::User => "user",
        UsageDimension::Address => "address",
        UsageDimension::Topic => "topic",
    };
    let is_client = dimension != UsageDimension::Topic;
    let of_connections = if is_client { ">throttled, >conns, >new/s, >evicted, " } else { "" };
    let mut table = Table::new(&format!("{names}, >in/s, >out/s, >req/s, >err/s, {of_connections}>pids/s"));
    for row in rows {
        let mut cells = vec![match &row.key {
            UsageKey::Named(name) => label(name),
            UsageKey::Other => "(other)".to_owned(),
            UsageKey::Nodes => "(nodes)".to_owned(),
        }];
        if dimension == UsageDimension::ClientId {
            let several = if row.name().is_some() { "(several)" } else { "" };
            cells.extend([&row.user, &row.address].map(|name| name.as_deref().map_or(several.to_owned(), label)));
        }
        let rate = |measure| rate(row.per_second(measure));
        cells.extend([Measure::BytesIn, Measure::BytesOut].map(|measure| size(whole(row.per_second(measure)))));
        cells.extend([rate(Measure::Requests), rate(Measure::Errors)]);
        if is_client {
            let throttled = format!("{:.0} ms/s", row.per_second(Measure::ThrottleMs));
            let [open, evicted] = [Measure::OpenConnections, Measure::EvictedConnections].map(|it| row.total(it));
            cells.extend([throttled, open.to_string(), rate(Measure::NewConnections), evicted.to_string()]);
        }
        cells.push(rate(Measure::ProducerIds));
        table.row(json!(cells));
    }
    table
}

/// Quotes a name that could pass for a special row.
fn label(name: &str) -> String {
    let name = shortened(&printable(name), NAME_CHARS_MAX, "…");
    if name.is_empty() || name.trim_start().starts_with('(') { format!("\"{name}\"") } else { name }
}

fn rate(rate: f64) -> String {
    if rate > 0.0 && rate < 10.0 { format!("{:.1}", rate.max(0.1)) } else { format!("{rate:.0}") }
}
