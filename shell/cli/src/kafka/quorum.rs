//! `kafka-metadata-quorum`: describes the quorum, and adds and removes controllers.

use serde_json::json;
use std::path::Path;
use terminal::error::CliError;
use terminal::kafka::arguments::Rule::*;
use terminal::kafka::arguments::{Arguments, Properties, Syntax, Tool};
use terminal::kafka::connection::admin;
use terminal::kafka::output::{joined, row, say, tabbed};
use terminal::output::write_out;
use terminal::session::Session;
use vltava_client::{NodeId, Quorum, QuorumReplica, Text, Timestamp, Uuid, VoterListener};

pub const TOOL: Tool = Tool {
    name: "kafka-metadata-quorum",
    about: "Describe the quorum, add and remove controllers",
    syntax: Syntax::Argparse,
    actions: "describe add-controller remove-controller",
    options: "status replication human-readable controller-id|i= controller-directory-id|d= dry-run",
    rules: &[
        Needs("describe", "status replication"),
        AtMostOne("status replication"),
        Needs("status replication", "describe"),
        Needs("human-readable", "replication"),
        Needs("add-controller", "command-config"),
        Needs("controller-id controller-directory-id", "remove-controller"),
        Excludes("dry-run", "describe"),
    ],
    run: |given| match given.action() {
        "describe" => admin(given, describe),
        "add-controller" => admin(given, add),
        _ => admin(given, remove),
    },
};

async fn add(given: &Arguments, session: &Session) -> Result<(), CliError> {
    let controller = controller(&given.properties_file("command-config")?);
    let (id, directory, listeners) = controller
        .map_err(|why| given.usage(format!("--command-config must be the new controller's configuration: {why}")))?;
    let endpoints = joined(listeners.iter().map(endpoint), ", ");
    let what = format!("controller {id} with directory id {directory} and endpoints: {endpoints}");
    if given.has("dry-run") {
        return say(format!("DRY RUN of adding {what}"));
    }
    session.request("adding the controller", session.client.add_voter(id, directory, listeners)).await?;
    say(format!("Added {what}"))
}

/// A controller's identity and endpoints, from its configuration and its metadata directory.
fn controller(config: &Properties) -> Result<(NodeId, Uuid, Vec<VoterListener>), String> {
    let list = |name: &str| config.get(name).into_iter().flat_map(|value| value.split(',')).map(str::trim);
    let id =
        list("node.id").next().and_then(|id| id.parse().ok()).filter(|id| *id >= 0).ok_or("it has no valid node.id")?;
    if !list("process.roles").any(|role| role == "controller") {
        return Err("process.roles does not contain `controller`".to_owned());
    }
    let path =
        list("metadata.log.dir").chain(list("log.dirs")).next().ok_or("it has no metadata.log.dir or log.dirs")?;
    let directory = server::read_meta_properties(Path::new(path))?.and_then(|meta| meta.directory_id());
    let directory = directory.ok_or_else(|| format!("{path} has no directory id; start the controller first"))?;
    let listener = |name: &str| {
        let mut entries =
            list("advertised.listeners").chain(list("listeners")).filter_map(|entry| entry.split_once("://"));
        let (host, port) = entries.find(|(known, _)| known.eq_ignore_ascii_case(name))?.1.rsplit_once(':')?;
        let host = Text::from(if host.is_empty() { "localhost" } else { host.trim_matches(['[', ']']) });
        Some(VoterListener { name: Text::from(name.to_uppercase()), host, port: port.parse().ok()? })
    };
    let listeners: Option<Vec<_>> = list("controller.listener.names").map(listener).collect();
    let listeners =
        listeners.filter(|all| !all.is_empty()).ok_or("controller.listener.names must name its listeners")?;
    Ok((NodeId(id), directory, listeners))
}

fn endpoint(VoterListener { name, host, port }: &VoterListener) -> String {
    format!("{name}://{}", types::host_and_port(host, *port))
}

async fn remove(given: &Arguments, session: &Session) -> Result<(), CliError> {
    let id @ 0.. = given.need_number::<i32>("controller-id")? else {
        return Err(given.usage("--controller-id must not be negative"));
    };
    let directory = Uuid::parse(given.need("controller-directory-id")?)
        .ok_or_else(|| given.usage("--controller-directory-id is not a UUID; describe --replication shows it"))?;
    if given.has("dry-run") {
        return say(format!("DRY RUN of removing  KRaft controller {id} with directory id {directory}"));
    }
    session.request("removing the controller", session.client.remove_voter(NodeId(id), directory)).await?;
    say(format!("Removed  KRaft controller {id} with directory id {directory}"))
}

async fn describe(given: &Arguments, session: &Session) -> Result<(), CliError> {
    let quorum = session.request("describing the quorum", session.client.quorum()).await?;
    let leader = quorum.voters.iter().find(|voter| Some(voter.node) == quorum.leader);
    if leader.is_none() && !quorum.voters.is_empty() {
        return Err(CliError::failed("the metadata quorum has no leader: a majority of its voters must be running"));
    }
    let now = operations::health::leader_time(&quorum);
    if given.has("replication") {
        return write_out(replication(&quorum, now.filter(|_| given.has("human-readable"))));
    }
    let slowest = quorum.voters.iter().max_by_key(|voter| lag(&quorum, voter));
    let max_lag = slowest.map_or(0, |voter| lag(&quorum, voter));
    let lag_ms = || Some((now?.0 - slowest?.last_caught_up?.0).max(0));
    let roster = session.request("describing the cluster", session.client.describe_cluster()).await?;
    let members = |replicas: &[QuorumReplica]| joined(replicas.iter().map(|replica| member(&quorum, replica)), ", ");
    let lines = [
        ("ClusterId:", roster.cluster_id.to_string()),
        ("LeaderId:", quorum.leader.map_or(-1, |leader| leader.0).to_string()),
        ("LeaderEpoch:", quorum.epoch.to_string()),
        ("HighWatermark:", quorum.high_watermark.to_string()),
        ("MaxFollowerLag:", max_lag.to_string()),
        ("MaxFollowerLagTimeMs:", if max_lag == 0 { 0 } else { lag_ms().unwrap_or(-1) }.to_string()),
        ("CurrentVoters:", format!("[{}]", members(&quorum.voters))),
        ("CurrentObservers:", format!("[{}]", members(&quorum.observers))),
    ];
    lines.iter().try_for_each(|(name, value)| say(format!("{name:<24}{value}")))
}

fn end(replica: &QuorumReplica) -> i64 {
    replica.end.map_or(-1, |end| end.0)
}

/// A replica that has never fetched lags by the whole log.
fn lag(quorum: &Quorum, replica: &QuorumReplica) -> i64 {
    let leader = quorum.voters.iter().find(|voter| Some(voter.node) == quorum.leader);
    leader.map_or(-1, |leader| end(leader).saturating_sub(end(replica)))
}

fn replication(quorum: &Quorum, relative_to: Option<Timestamp>) -> String {
    let time = |at: Option<Timestamp>| match (at, relative_to) {
        (Some(at), Some(now)) => format!("{} ms ago", now.0.saturating_sub(at.0).max(0)),
        (at, _) => at.map_or(-1, |at| at.0).to_string(),
    };
    let (leader, followers): (Vec<_>, _) = quorum.voters.iter().partition(|voter| Some(voter.node) == quorum.leader);
    let mut rows = Vec::new();
    for (status, replicas) in
        [("Leader", leader), ("Follower", followers), ("Observer", quorum.observers.iter().collect())]
    {
        for replica in replicas {
            let (fetched, caught_up) = (time(replica.last_fetch), time(replica.last_caught_up));
            let (end, lag) = (end(replica), lag(quorum, replica));
            rows.push(row([&replica.node, &replica.directory, &end, &lag, &fetched, &caught_up, &status]));
        }
    }
    tabbed("NodeId DirectoryId LogEndOffset Lag LastFetchTimestamp LastCaughtUpTimestamp Status", rows)
}

fn member(quorum: &Quorum, replica: &QuorumReplica) -> String {
    let mut text = format!(r#"{{"id": {}"#, replica.node);
    if !replica.directory.is_zero() {
        text.push_str(&format!(r#", "directoryId": "{}""#, replica.directory));
    }
    if let Some(listeners) = quorum.listeners.get(&replica.node).filter(|listeners| !listeners.is_empty()) {
        text.push_str(&format!(r#", "endpoints": [{}]"#, joined(listeners.iter().map(|at| json!(endpoint(at))), ", ")));
    }
    text + "}"
}
