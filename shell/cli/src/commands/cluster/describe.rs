//! `vltava cluster describe`: brokers, controller, quorum and the health of partitions.

use crate::cluster_snapshot::ClusterSnapshot;
use crate::commands::broker;
use crate::health::Health;
use clap::Args;
use operations::conditions::Conditions;
use serde_json::{Value, json};
use terminal::error::CliError;
use terminal::output::{name, some};
use terminal::session::Session;
use terminal::table::Table;
use vltava_client::{Error, NodeId, Quorum, Timestamp, TopicPartition};

/// Show brokers, the metadata quorum and partition health.
#[derive(Debug, Args)]
#[command(
    after_help = "LAG is the number of metadata records that a node is behind the leader. CAUGHT UP is the time \
since it last had all of them.

Examples:
  vltava cluster describe
  vltava cluster describe --json"
)]
pub struct Describe;

impl Describe {
    pub async fn run(&self, session: &Session) -> Result<(), CliError> {
        let snapshot = ClusterSnapshot::take(session).await?;
        let health = Health::of(session, &snapshot.overview).await?.during(snapshot.moving.clone(), &snapshot.overview);
        // KRaft metadata responses name an arbitrary broker as the controller. A quorum without a leader times out.
        let (controller, quorum) = match session.with_short_timeout(session.client.quorum()).await {
            Err(Error::Unsupported) => (snapshot.overview.controller, None),
            Err(Error::TimedOut { .. }) => (None, None),
            done => done.map(|it| (it.leader, Some(it))).map_err(session.context("describing the metadata quorum"))?,
        };
        let conditions = broker::conditions(session, &snapshot).await;
        let view = View { snapshot, conditions, health, controller, quorum };
        session.print(|| view.json(), || view.text())
    }
}

struct View {
    snapshot: ClusterSnapshot,
    conditions: Conditions,
    health: Health,
    /// The active controller.
    controller: Option<NodeId>,
    /// `None` if the cluster has no quorum, or it did not respond.
    quorum: Option<Quorum>,
}

impl View {
    fn fenced(&self) -> usize {
        let live_brokers = self.snapshot.live_brokers();
        self.snapshot.roster.brokers.iter().filter(|registered| !live_brokers.contains(&registered.broker.node)).count()
    }

    fn json(&self) -> Value {
        let quorum = self.quorum.as_ref().map(|quorum| {
            json!({ "leader": quorum.leader.map(|node| node.0), "epoch": quorum.epoch.0,
                "high_watermark": quorum.high_watermark.0, "nodes": voters(quorum).json() })
        });
        json!({
            "cluster": self.snapshot.roster.cluster_id.to_string(),
            "controller": self.controller.map(|node| node.0),
            "brokers": broker::table(&self.snapshot, &self.conditions).json(),
            "quorum": quorum,
            "health": self.health.json(),
            "moving": self.snapshot.moving.len(),
        })
    }

    fn text(&self) -> String {
        let of_them = |count: usize, state: &str| match count {
            0 => String::new(),
            count => format!(", {count} of them {state}"),
        };
        let fenced = of_them(self.fenced(), "fenced");
        let known = self.quorum.as_ref();
        let controller = self.controller.map_or_else(
            || {
                "none: a majority of the voters (or ZooKeeper, if used) must be running; the data below may be \
             stale"
                    .to_owned()
            },
            |id| format!("{id}{}", known.map_or(String::new(), |quorum| format!(", epoch {}", quorum.epoch))),
        );
        let unresponsive = of_them(self.snapshot.unresponsive.len(), "unresponsive");
        let mut text = format!(
            "cluster     {}\ncontroller  {controller}\nbrokers     {}{fenced}{unresponsive}\npartitions  {}{}\n",
            self.snapshot.roster.cluster_id,
            self.snapshot.roster.brokers.len(),
            self.health.partitions,
            if self.is_healthy() { ", all in sync" } else { "" },
        );
        for (label, partitions) in self.problems() {
            text.push_str(&format!(
                "            {} {label}: {}\n",
                partitions.len(),
                some(partitions.iter().map(name))
            ));
        }
        if !self.snapshot.moving.is_empty() {
            text.push_str(&format!(
                "            {} being reassigned: see `vltava cluster moves`\n",
                self.snapshot.moving.len()
            ));
        }
        text.push_str(&format!("\n{}", broker::table(&self.snapshot, &self.conditions)));
        if let Some(quorum) = known {
            text.push_str(&format!("\n{}", voters(quorum)));
        }
        text
    }

    /// Without a controller, a replica that fails stays in its ISR.
    fn is_healthy(&self) -> bool {
        self.controller.is_some() && self.problems().next().is_none()
    }

    fn problems(&self) -> impl Iterator<Item = (&'static str, &Vec<TopicPartition>)> {
        let all = [
            ("under-replicated", &self.health.under_replicated),
            ("under min.insync.replicas", &self.health.under_min_isr),
            ("without a leader", &self.health.leaderless),
        ];
        all.into_iter().filter(|(_, partitions)| !partitions.is_empty())
    }
}

fn voters(quorum: &Quorum) -> Table {
    let columns = ">node, role=QUORUM, >lag, +CAUGHT UP, directory, -end_offset, -last_caught_up";
    let mut table = Table::new(columns);
    // Use the leader's clock, which the other replicas' timestamps come from.
    let now = operations::health::leader_time(quorum);
    for (role, known) in operations::health::roles(quorum) {
        let directory = (!known.directory.is_zero()).then(|| known.directory.to_string());
        let (end, caught_up) = (known.end.map(|end| end.0), known.last_caught_up.map(|at| at.0));
        let (lag, ago) = (quorum.lag(known), ago(known.last_caught_up, now));
        table.row(json!([known.node.0, role, lag, ago, directory, end, caught_up]));
    }
    table
}

fn ago(at: Option<Timestamp>, now: Option<Timestamp>) -> String {
    match at.zip(now) {
        None => "-".to_owned(),
        Some((at, now)) => {
            let ms = now.0.saturating_sub(at.0).max(0);
            if ms < 10_000 { format!("{ms} ms") } else { format!("{} s", ms / 1000) }
        }
    }
}
