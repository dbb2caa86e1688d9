//! One run: some load beside the neighbor and the monitoring, while the brokers are measured.

use super::brokers::{Brokers, Node};
use super::neighbor::Neighbor;
use super::offenders::Tally;
use super::report::Report;
use super::stability::Epochs;
use super::{http, memory, runtime};
use crate::drills::Outcome;
use std::time::Duration;
use tokio::task::{JoinSet, LocalSet};
use tokio::time::timeout;
use vltava_client::Client;

const SETUP_MAX: Duration = Duration::from_secs(600);

pub trait Load {
    /// The time between the neighbor's records.
    const RECORD_INTERVAL: Duration;
    /// The time between scrapes, and between refreshes of the console.
    const MONITORING_INTERVAL: Duration;

    /// Creates topics and records. Only its memory is measured.
    async fn prepare(&mut self, site: &Site) -> Outcome;
    /// Returns the clients that go on until the neighbor has caught up, so that a stall cannot end with the run.
    async fn run(&mut self) -> Outcome<JoinSet<Outcome>>;
    /// What its clients have seen so far.
    fn seen(&self) -> Vec<String>;
}

/// The cluster as a load sees it.
#[derive(Clone)]
pub struct Site {
    pub admin: Client,
    pub bootstrap: String,
    pub nodes: Vec<Node>,
    /// The active controller. Offenders aim at it where they can choose, because that is the worst case.
    pub target: Node,
}

/// Fills in the measurements of `report`. All connections of the load are closed when it returns.
pub fn run(cluster: &mut Brokers, load: &mut impl Load, mut report: Report) -> Outcome<Report> {
    let (nodes, bootstrap) = (cluster.nodes.clone(), cluster.bootstrap());
    nodes.iter().try_for_each(|node| node.usage.reset_peak())?;
    let work = memory::watch(cluster, measure(bootstrap, &nodes, load, &mut report));
    let (peaks, errors) = LocalSet::new().block_on(&runtime()?, work);
    report.errors.extend(errors);
    report.seen.splice(..0, load.seen());
    Ok(Report { peaks, oom_kills: cluster.oom_kills(), ..report })
}

async fn measure<L: Load>(bootstrap: String, nodes: &[Node], load: &mut L, report: &mut Report) -> Outcome {
    let admin = Client::connect(&bootstrap).await?;
    let controller = admin.quorum().await?.leader;
    let target = nodes.iter().find(|node| Some(node.id) == controller).ok_or("the quorum has no leader")?.clone();
    let site = Site { admin, bootstrap, nodes: nodes.to_vec(), target };
    let prepared = timeout(SETUP_MAX, load.prepare(&site)).await.unwrap_or_else(|elapsed| Err(elapsed.into()));
    prepared.map_err(|error| format!("the setup failed: {error}"))?;
    let neighbor = Neighbor::start(&site.admin, site.bootstrap.clone(), L::RECORD_INTERVAL).await?;
    let before = if nodes.len() > 1 { Some(Epochs::read(&site.admin, nodes).await?) } else { None };

    let unanswered = Tally::default();
    let count = unanswered.clone();
    let monitor = || http::monitor(nodes, &site.target, L::MONITORING_INTERVAL, move |what| count.add(what, 1));
    let monitoring = site.target.binary.is_some().then(monitor);
    let remaining = load.run().await;
    let stalled = neighbor.catch_up().await;
    report.errors.extend((stalled > 0).then(|| format!("the neighbor is stalled, with {stalled} records in flight")));
    drop(monitoring);
    let outcome = remaining.map(drop);
    report.neighbor = Some(neighbor.finish().await);
    report.seen.extend(unanswered.summary().map(|summary| format!("monitoring: {summary}")));

    let Some(before) = before else { return outcome };
    let after = Epochs::read(&site.admin, nodes).await;
    report.changes = Some(after.map_err(|error| format!("the cluster does not answer: {error}"))?.since(&before));
    outcome
}
