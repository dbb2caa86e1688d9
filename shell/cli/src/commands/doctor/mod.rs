//! `vltava doctor`: probes every advertised address as a client would, and checks the health of the cluster.

mod advice;
mod bundle;
mod clients;
mod consumers;
mod health;
mod internal_topics;
mod leader_racks;
mod mirrors;
mod probe;

use crate::health::{Health, is_nearly_full, is_silent};
use advice::{Finding, Severity};
use bundle::{Bundle, Contents, Targets};
use clap::Args;
use operations::conditions::{Conditions, MAINTENANCE};
use probe::{Probe, probe};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;
use terminal::error::CliError;
use terminal::output::{name, some};
use terminal::session::{Connection, Session, all};
use terminal::table::{Table, size};
use vltava_client::{Broker, Error, ErrorCode, NodeId, Overview, Quorum, Timestamp, TopicPartition};

/// The maximum timeout of a probe.
const PROBE_SECONDS_MAX: u64 = 5;
/// A larger clock skew affects timestamps, transaction timeouts and retention.
const SKEW_MS_MAX: i64 = 2000;

/// Diagnose client connectivity and cluster health.
///
/// Fetches the advertised broker addresses and checks each one: DNS, TCP, the Kafka protocol and the broker's identity.
/// Then checks the quorum, disks, partitions, consumer groups and transactions, and names clients that misbehave.
#[derive(Debug, Args)]
#[command(after_help = "Connectivity is tested from this machine, so run it where the clients run.

Examples:
  vltava doctor --bootstrap kafka.example.com:9092
  vltava doctor --json
  vltava doctor --bundle")]
pub struct Doctor {
    /// Also write an archive for a bug report, with each node's version, settings, health, metrics and recent log lines, and
    /// without secrets or records [default: vltava-bundle-TIME.tar.gz]
    #[arg(long, value_name = "FILE")]
    bundle: Option<Option<PathBuf>>,
    #[command(flatten)]
    connection: Connection,
}

/// The results of all probes and checks.
#[derive(Default)]
struct Report {
    /// The probes of the bootstrap addresses.
    bootstrap_probes: Vec<Probe>,
    overview: Option<Overview>,
    quorum: Option<Quorum>,
    brokers: BTreeMap<NodeId, Probe>,
    conditions: Conditions,
    /// The addresses of the brokers that are degraded or in maintenance.
    excused_addresses: BTreeSet<(String, u16)>,
    /// The addresses of all registered brokers, also fenced ones.
    registered: BTreeMap<(String, u16), NodeId>,
    findings: Vec<Finding>,
}

impl Doctor {
    pub fn run(mut self) -> Result<(), CliError> {
        self.connection.gather()?;
        let config = self.connection.config("vltava-doctor", 1000, self.connection.options.clone());
        let config =
            config.map_err(|error| CliError::of("reading client properties", &self.connection.bootstrap, &error))?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(self.examine(config.options.bootstrap))
    }

    async fn examine(self, addresses: Vec<(String, u16)>) -> Result<(), CliError> {
        let time_limit = Duration::from_secs(
            self.connection.timeout.map_or(PROBE_SECONDS_MAX, |seconds| seconds.min(PROBE_SECONDS_MAX)),
        );
        let bundle = self.bundle.clone().map(Bundle::create).transpose()?;
        let mut report = Report::default();
        let probes = addresses.iter().map(|(host, port)| probe(&self.connection, (host, *port), None, time_limit));
        report.bootstrap_probes = all(probes).await;
        report.findings.extend(advice::of_split(&report.bootstrap_probes));
        // A slow broker would delay every further request.
        let reached = report.bootstrap_probes.iter_mut().filter(|probe| probe.client.is_some());
        if let Some(client) = reached.min_by_key(|probe| probe.response_seconds()).and_then(|probe| probe.client.take())
        {
            let session = Session { client, connection: self.connection.clone() };
            match report.check_cluster(&session, time_limit).await {
                // A bundle matters most when the cluster fails.
                Err(error) if bundle.is_some() => report.findings.push(Finding::problem("the cluster", error.message)),
                checked => checked?,
            }
        }
        let unexcused =
            report.bootstrap_probes.iter().filter(|it| !report.excused_addresses.contains(&(it.host.clone(), it.port)));
        report.findings.splice(..0, Vec::from_iter(unexcused.filter_map(advice::of_bootstrap)));
        let is_secured =
            |(name, value): &(String, String)| name == "security.protocol" && !value.eq_ignore_ascii_case("PLAINTEXT");
        if !self.connection.options.iter().any(is_secured) {
            let probes = report.bootstrap_probes.iter().chain(report.brokers.values());
            let open = probes.filter(|probe| probe.failure().is_none() && !probe.is_loopback()).map(Probe::address);
            report.findings.extend(advice::of_unauthenticated(&open.collect::<BTreeSet<_>>()));
        }
        if let Some(bundle) = bundle {
            return self.write_bundle(bundle, &report, time_limit).await;
        }
        let text = if self.connection.json { format!("{}\n", report.json()) } else { report.text() };
        terminal::output::write_out(text)?;
        match report.problems() {
            0 => Ok(()),
            1 => Err(CliError::failed("1 problem was found")),
            count => Err(CliError::failed(format!("{count} problems were found"))),
        }
    }

    /// Problems are expected in a bug report, so only a bundle without any node is a failure.
    async fn write_bundle(&self, mut bundle: Bundle, report: &Report, time_limit: Duration) -> Result<(), CliError> {
        let contents = Contents::gather(&self.connection, report.targets(), time_limit).await;
        bundle.write(&report.text(), &contents)?;
        let mut json = report.json();
        json["bundle"] = bundle.json(&contents);
        let text = if self.connection.json { format!("{json}\n") } else { report.text() + &bundle.text(&contents) };
        terminal::output::write_out(text)?;
        if contents.is_empty() { Err(CliError::failed("no node sent its diagnostics")) } else { Ok(()) }
    }
}

impl Report {
    async fn check_cluster(&mut self, session: &Session, time_limit: Duration) -> Result<(), CliError> {
        let doing = || session.context("describing the cluster");
        let mut overview = session.client.overview().await.map_err(doing())?;
        self.probe_brokers(session, &overview, time_limit).await;
        let is_reached = |broker: &&Broker| self.brokers[&broker.node].failure().is_none();
        let reached = Vec::from_iter(overview.brokers.iter().filter(is_reached).cloned());
        let is_complete = reached.len() == overview.brokers.len();
        if !is_complete && !reached.is_empty() {
            // The cluster may have reacted to a hanging broker while its probe waited.
            overview = session.with_short_timeout(session.client.overview()).await.unwrap_or(overview);
        }
        let roster = session.client.describe_cluster().await.map_err(doing())?;
        let registered = roster.brokers.iter().map(|it| &it.broker).filter(|broker| !broker.host.is_empty());
        self.registered = registered.map(|broker| ((broker.host.to_string(), broker.port), broker.node)).collect();
        self.conditions = Conditions::read(session, &reached.iter().map(|broker| broker.node).collect()).await;
        self.findings.extend(self.conditions.iter().map(advice::of_condition));
        // A node's condition explains why it is fenced or does not respond.
        let is_excused = |node| self.conditions.get(node).is_some();
        let excused = roster.brokers.iter().map(|it| &it.broker).filter(|broker| is_excused(broker.node));
        self.excused_addresses = excused.map(|broker| (broker.host.to_string(), broker.port)).collect();
        let first = self.bootstrap_probes.iter().find(|candidate| candidate.failure().is_none());
        for (node, probe) in
            self.brokers.iter().filter(|(node, probe)| probe.failure().is_none() || !is_excused(**node))
        {
            self.findings.extend(advice::of_broker(*node, probe, first, overview.cluster_id.as_deref()));
        }
        for registered in roster.brokers.iter().filter(|it| !is_excused(it.broker.node)) {
            let node = registered.broker.node;
            if registered.is_fenced || !overview.brokers.iter().any(|broker| broker.node == node) {
                let what =
                    "the broker is fenced: it is not sending heartbeats, or has not caught up with the metadata log";
                let fix = "start it, or restart it if it hangs, and check its log; if it is gone for good, run `vltava \
                           broker decommission`";
                self.findings.push(Finding::problem(format!("broker {node}"), what).fix(fix));
            }
        }
        // Every further request would go to one of these addresses.
        if reached.is_empty() {
            self.overview = Some(overview);
            return Ok(());
        }
        self.quorum(session, &overview).await;
        self.disks(session, &reached).await;
        self.findings
            .extend(health::examine(session, &reached, self.quorum.as_ref(), &self.conditions, time_limit).await);
        self.findings.extend(internal_topics::examine(session, &overview, reached[0].node).await);
        self.findings.extend(clients::examine(session, &Vec::from_iter(reached.iter().map(|it| it.node))).await);
        self.findings.extend(leader_racks::examine(session, &roster, &overview).await);
        self.findings.extend(mirrors::examine(session).await);
        // A request that fails while brokers are down is not a separate finding.
        if let Ok(mut health) = Health::of(session, &overview).await {
            health.excuse(&overview, &self.conditions.nodes(MAINTENANCE));
            self.health(&health);
            if is_complete {
                self.findings.extend(consumers::examine(session, &overview.topics).await.unwrap_or_default());
            }
        }
        self.overview = Some(overview);
        Ok(())
    }

    async fn probe_brokers(&mut self, session: &Session, overview: &Overview, time_limit: Duration) {
        let probes = overview.brokers.iter().map(async |Broker { node, host, port, .. }| {
            let mut known = self.bootstrap_probes.iter().filter(|it| it.host == **host && it.port == *port);
            // An address that has failed is not waited for again.
            match known.find_map(Probe::clone_if_failed) {
                Some(failed) => (*node, failed),
                None => (*node, probe(&session.connection, (host, *port), Some(*node), time_limit).await),
            }
        });
        self.brokers = all(probes).await.into_iter().collect();
    }

    async fn quorum(&mut self, session: &Session, overview: &Overview) {
        let before = session.client.wall();
        let quorum = match session.client.quorum().await {
            Ok(quorum) => quorum,
            Err(Error::Unsupported) => {
                if overview.controller.is_none() {
                    self.findings.push(no_controller());
                }
                return;
            }
            Err(Error::TimedOut { .. }) => return self.findings.push(no_controller()),
            Err(error) => {
                let finding =
                    Finding::problem("the controller", format!("failed to describe the metadata quorum: {error}"));
                let fix = match error.code() {
                    Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED) => "use a principal with Describe on the cluster",
                    _ => "check the voters' logs; a majority of them must be running",
                };
                return self.findings.push(finding.fix(fix));
            }
        };
        if quorum.leader.is_none() {
            self.findings.push(no_controller());
        }
        self.clocks(&quorum, before, session.client.wall());
        self.quorum = Some(quorum);
    }

    /// Reports offline and nearly full log directories of the brokers that respond.
    async fn disks(&mut self, session: &Session, brokers: &[Broker]) {
        let requests =
            brokers.iter().map(|broker| session.with_short_timeout(session.client.log_dirs(broker.node, Some(vec![]))));
        let responses = all(requests).await;
        for (broker, directories) in brokers.iter().zip(responses) {
            for directory in directories.unwrap_or_default() {
                let about = format!("broker {}", broker.node);
                if !directory.error.is_ok() {
                    let what = format!("log directory {} is offline: {}", directory.path, directory.error);
                    let fix = "replace the disk and restart the broker; partitions with other in-sync replicas remain \
                         available";
                    self.findings.push(Finding::problem(about, what).fix(fix));
                } else if let Some((free, all)) = directory.usable_bytes.zip(directory.total_bytes)
                    && is_nearly_full(free, all)
                {
                    let what = format!(
                        "the disk of {} is nearly full: {} of {} are free",
                        directory.path,
                        size(free),
                        size(all)
                    );
                    let fix = "reduce retention.ms, run `vltava topic delete-records`, or enlarge the disk";
                    self.findings.push(Finding::problem(about, what).fix(fix));
                }
            }
        }
    }

    /// Checks clock skew and lagging voters. The leader's own last fetch time is the time of its response.
    fn clocks(&mut self, quorum: &Quorum, before: Timestamp, after: Timestamp) {
        let leader = quorum.voters.iter().find(|voter| Some(voter.node) == quorum.leader);
        let Some((leader, now)) = leader.and_then(|leader| Some((leader.node, leader.last_fetch?))) else { return };
        let skew_ms = if now < before { now.0 - before.0 } else { (now.0 - after.0).max(0) };
        if skew_ms.abs() > SKEW_MS_MAX {
            let side = if skew_ms > 0 { "ahead of" } else { "behind" };
            let what = format!("its clock is {:.1} s {side} this machine's", skew_ms.abs() as f64 / 1000.0);
            let fix = "synchronize both clocks with NTP; record timestamps and retention depend on them";
            self.findings.push(Finding::problem(format!("controller {leader}"), what).fix(fix));
        }
        for voter in quorum.voters.iter().filter(|it| is_silent(quorum, it) && self.conditions.get(it.node).is_none()) {
            let since = voter.last_fetch.map(|at| format!("for {} s", now.0.saturating_sub(at.0) / 1000));
            let what = format!("this voter has not fetched the metadata log {}", since.as_deref().unwrap_or("at all"));
            let fix = "start it, or remove it with `vltava cluster remove-voter`";
            self.findings.push(Finding::problem(format!("node {}", voter.node), what).fix(fix));
        }
    }

    fn health(&mut self, health: &Health) {
        let checks = [
            (&health.leaderless, "have no leader and are offline"),
            (&health.under_min_isr, "are under min.insync.replicas and reject writes with acks=all"),
            (&health.under_replicated, "are under-replicated"),
        ];
        for (partitions, what) in checks {
            if !partitions.is_empty() {
                let names = some(partitions.iter().map(|partition: &TopicPartition| name(partition)));
                let what = format!("{} of {} {what}: {names}", partitions.len(), health.partitions);
                let fix = "run `vltava cluster describe` to find the brokers that are offline or lagging";
                self.findings.push(Finding::problem("partitions", what).fix(fix));
            }
        }
    }

    fn targets(&self) -> Targets {
        let bootstrap = self.bootstrap_probes.iter().map(|probe| ((probe.host.clone(), probe.port), None));
        let registered = self.registered.iter().map(|(address, node)| (address.clone(), Some(*node)));
        Targets {
            cluster_id: self.overview.as_ref().and_then(|it| it.cluster_id.as_ref()).map(ToString::to_string),
            addresses: bootstrap.chain(registered).collect(),
            voters: self.quorum.iter().flat_map(|quorum| &quorum.voters).map(|voter| voter.node).collect(),
        }
    }

    fn problems(&self) -> usize {
        self.findings.iter().filter(|finding| finding.severity == Severity::Problem).count()
    }

    fn json(&self) -> Value {
        let cluster = self.overview.as_ref().and_then(|overview| overview.cluster_id.as_ref());
        let broker = |(node, probe): (&NodeId, &Probe)| {
            let mut value = probe.json();
            value["broker"] = json!(node.0);
            value
        };
        json!({
            "healthy": self.problems() == 0,
            "cluster": cluster.map(ToString::to_string),
            "bootstrap": self.bootstrap_probes.iter().map(Probe::json).collect::<Value>(),
            "brokers": self.brokers.iter().map(broker).collect::<Value>(),
            "findings": self.findings.iter().map(Finding::json).collect::<Value>(),
        })
    }

    fn text(&self) -> String {
        let mut table = Table::new("target, address, >dns, >connect, >response, result");
        let rows = self.bootstrap_probes.iter().map(|probe| ("bootstrap".to_owned(), probe));
        let rows = rows.chain(self.brokers.iter().map(|(node, probe)| (format!("broker {node}"), probe)));
        for (target, probe) in rows {
            let [name, connect, response] = probe.timings();
            let result = probe.failure().map_or("ok", |failure| failure.label());
            table.row(json!([target, probe.address(), name, connect, response, result]));
        }
        let mut text = table.to_string();
        if let Some(cluster) = self.overview.as_ref().and_then(|overview| overview.cluster_id.as_ref()) {
            text = format!("cluster {cluster}\n\n{text}");
        }
        text.push('\n');
        self.findings.iter().for_each(|finding| text.push_str(&finding.text()));
        if self.findings.is_empty() {
            text.push_str("no problems found\n");
        }
        text
    }
}

fn no_controller() -> Finding {
    let fix = "a majority of the voters (or ZooKeeper, if used) must be running and reachable: check their logs";
    Finding::problem("the controller", "there is no active controller, so metadata cannot be changed").fix(fix)
}
