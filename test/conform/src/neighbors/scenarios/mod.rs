//! Loads of a fixed size that each get a new single broker: legitimate heavy users, and offenders that need its default
//! settings or a restart.

mod batches;
mod connections;
mod coordinators;
mod requests;
mod topics;

use super::brokers::Brokers;
use super::offenders::{Action, Context, Tally};
use super::report::Report;
use super::trial::{self, Load, Site};
use super::{memory, runtime};
use crate::drills::Outcome;
use Kind::{Legitimate, SocketFlood, TopicFlood};
use requests::within;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

const RUN_MAX: Duration = Duration::from_secs(300);

pub struct Scenario {
    pub name: &'static str,
    pub size: usize,
    pub unit: &'static str,
    pub kind: Kind,
    action: Action,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Fails at the first refusal, timeout or disconnection. Kafka must pass it too.
    Legitimate,
    SocketFlood,
    /// The broker must restart afterwards.
    TopicFlood,
}

impl Kind {
    pub fn label(self) -> &'static str {
        match self {
            Legitimate => "legitimate, one broker",
            SocketFlood | TopicFlood => "one broker",
        }
    }
}

macro_rules! scenarios {
    ($($name:literal, $size:literal $unit:literal, $kind:expr, $action:path;)*) => {
        &[$(Scenario { name: $name, size: $size, unit: $unit, kind: $kind, action: |it| Box::pin($action(it)) }),*]
    };
}

pub static ALL: &[Scenario] = scenarios! {
    "flink-ids", 40_000 "transactional ids", Legitimate, coordinators::flink;
    "spark-groups", 10_000 "groups on 50 partitions", Legitimate, coordinators::spark;
    "slow-uplinks", 100 "producers of 1 MB at 50 KB/s", Legitimate, connections::slow_uplinks;
    "tls-connections", 5000 "connections", Legitimate, connections::tls;
    "large-batches", 8 "batches of 20 MB at once, then one of 90 MB", Legitimate, batches::large;
    "zstd-compaction", 4 "batches that expand to 250 MB", Legitimate, batches::compressible;
    "socket-buffers", 200 "connections", SocketFlood, connections::fill_buffers;
    "huge-topics", 100_000 "partitions in each topic", TopicFlood, topics::huge;
    "auto-created-topics", 130_000 "topics", TopicFlood, topics::auto_create;
};

impl Scenario {
    pub fn run(&self, cluster: &mut Brokers, shards: Option<usize>) -> Outcome<Report> {
        let size = format!("{} {}", self.size, self.unit);
        let report = Report { name: self.name.to_owned(), size, shards, ..Report::default() };
        let mut report = trial::run(cluster, &mut Run { scenario: self, context: None }, report)?;
        if self.kind == TopicFlood {
            cluster.restart()?;
            let check = within(RUN_MAX, "the startup", topics::check_restart(cluster.nodes[0].kafka, self.name));
            let (peaks, errors) = runtime()?.block_on(memory::watch(cluster, check));
            report.seen.push(format!("{} MiB after a restart", peaks[0]));
            report.errors.extend(errors.iter().map(|error| format!("after a restart: {error}")));
            report.oom_kills = cluster.oom_kills();
        }
        Ok(report)
    }
}

struct Run<'a> {
    scenario: &'a Scenario,
    context: Option<Context>,
}

impl Load for Run<'_> {
    const RECORD_INTERVAL: Duration = Duration::from_millis(50);
    const MONITORING_INTERVAL: Duration = Duration::from_secs(15);

    async fn prepare(&mut self, site: &Site) -> Outcome {
        let Scenario { name, size, .. } = *self.scenario;
        self.context = Some(Context { site: site.clone(), name, size, tally: Tally::default() });
        Ok(())
    }

    async fn run(&mut self) -> Outcome<JoinSet<Outcome>> {
        let (context, start) = (self.context.as_ref().expect("it is prepared"), Instant::now());
        let outcome = within(RUN_MAX, self.scenario.name, (self.scenario.action)(context.clone())).await;
        context.tally.add("s in all", start.elapsed().as_secs());
        outcome.map(|()| JoinSet::new())
    }

    fn seen(&self) -> Vec<String> {
        self.context.iter().filter_map(|context| context.tally.summary()).collect()
    }
}
