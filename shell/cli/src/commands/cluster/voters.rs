//! `vltava cluster add-voter` and `remove-voter`: changes the voter set of the metadata quorum.

use clap::Args;
use serde_json::json;
use terminal::error::CliError;
use terminal::output::joined;
use terminal::session::{DryRun, Session};
use vltava_client::{ClusterDescription, Error, ErrorCode, NodeId, Quorum, QuorumReplica, Text, Uuid, VoterListener};

/// Promote an observer to a voter in the metadata quorum.
#[derive(Debug, Args)]
#[command(after_help = "Use an odd number of voters: three tolerate one failure, and five tolerate two.

Examples:
  vltava cluster add-voter 2
  vltava cluster add-voter 4 --host 10.0.0.4:9093 --listener CONTROLLER")]
pub struct AddVoter {
    /// The node id
    #[arg(value_name = "ID")]
    node: i32,
    /// The node's controller endpoint [default: its advertised client address]
    #[arg(long, value_name = "HOST:PORT")]
    host: Option<String>,
    /// The controller listener name [default: that of the other voters]
    #[arg(long, value_name = "NAME")]
    listener: Option<String>,
    /// The node's directory id [default: the one that the quorum reports]
    #[arg(long, value_name = "ID", value_parser = directory)]
    directory: Option<Uuid>,
}

/// Demote a voter in the metadata quorum to an observer.
#[derive(Debug, Args)]
pub struct RemoveVoter {
    /// The node id
    #[arg(value_name = "ID")]
    node: i32,
    /// The voter's directory id, if several voters have this node id
    #[arg(long, value_name = "ID", value_parser = directory)]
    directory: Option<Uuid>,
    #[command(flatten)]
    mode: DryRun,
}

fn directory(text: &str) -> Result<Uuid, String> {
    Uuid::parse(text).ok_or_else(|| "expected a directory id, as shown by `vltava cluster describe`".to_owned())
}

impl AddVoter {
    pub async fn run(&self, session: &Session) -> Result<(), CliError> {
        let node = NodeId(self.node);
        let quorum = quorum(session).await?;
        let directory = match self.directory {
            Some(directory) => directory,
            None => self.follower(&quorum)?.directory,
        };
        let listener = self.listener(session, &quorum).await?;
        let (name, address) = (listener.name.to_string(), format!("{}:{}", listener.host, listener.port));
        let added = session.client.add_voter(node, directory, vec![listener]).await;
        added.map_err(|error| explain(session, &format!("adding voter {node}"), directory, &error))?;
        session.print(
            || json!({ "node": node.0, "directory": directory.to_string(), "address": address, "voter": true }),
            || format!("node {node} is now a voter at {address} ({name})\n"),
        )
    }

    /// Finds the node among the quorum's observers.
    fn follower<'q>(&self, quorum: &'q Quorum) -> Result<&'q QuorumReplica, CliError> {
        let node = NodeId(self.node);
        if quorum.voters.iter().any(|voter| voter.node == node) {
            return Err(CliError::failed(format!("node {node} is already a voter")));
        }
        let mut found = quorum.observers.iter().filter(|observer| observer.node == node);
        let Some(first) = found.next() else {
            return Err(CliError::missing(format!(
                "node {node} is not an observer of the metadata quorum: start it with --join and try again"
            )));
        };
        // A node whose directory was emptied fetches under a new directory id, and the old one expires after a while.
        if found.next().is_some() {
            return Err(CliError::usage(format!(
                "node {node} has several directory ids: select one from `vltava cluster describe` with \
                 --directory"
            )));
        }
        Ok(first)
    }

    async fn listener(&self, session: &Session, quorum: &Quorum) -> Result<VoterListener, CliError> {
        let existing = quorum.listeners.values().flatten().next();
        let name = match (&self.listener, existing) {
            (Some(name), _) => Text::from(name.as_str()),
            (None, Some(existing)) => existing.name.clone(),
            (None, None) => Text::from_static("CONTROLLER"),
        };
        if let Some(given) = &self.host {
            let parsed = vltava_client::addresses(given).ok().filter(|parsed| parsed.len() == 1);
            let Some((host, port)) = parsed.and_then(|parsed| parsed.into_iter().next()) else {
                return Err(CliError::usage(format!("invalid --host `{given}`: expected HOST:PORT")));
            };
            return Ok(VoterListener { name, host: Text::from(host.as_str()), port });
        }
        let roster = session.request("listing brokers", session.client.describe_cluster()).await?;
        let known = roster.brokers.iter().find(|registered| registered.broker.node.0 == self.node);
        let Some(known) = known.filter(|registered| !registered.broker.host.is_empty()) else {
            let node = self.node;
            return Err(CliError::usage(format!(
                "node {node} has no registered broker address: specify its controller endpoint with --host \
                 HOST:PORT"
            )));
        };
        if !share_addresses(quorum, &roster) {
            return Err(CliError::usage(format!(
                "the voters use a separate controller listener: specify the controller endpoint of node {} with \
                 --host HOST:PORT",
                self.node
            )));
        }
        Ok(VoterListener { name, host: Text::from(known.broker.host.as_str()), port: known.broker.port })
    }
}

/// Whether the voters use their client addresses for the quorum. A cluster with a separate controller listener also
/// accepts a client address for a new voter, and then cannot reach it.
fn share_addresses(quorum: &Quorum, roster: &ClusterDescription) -> bool {
    let is_client_address = |node: &NodeId, listener: &VoterListener| {
        let broker = roster.brokers.iter().map(|registered| &registered.broker).find(|broker| broker.node == *node);
        broker.is_none_or(|broker| (&*listener.host, listener.port) == (broker.host.as_str(), broker.port))
    };
    let mut voters = quorum.listeners.iter();
    !quorum.listeners.is_empty()
        && voters.all(|(node, listeners)| listeners.iter().any(|listener| is_client_address(node, listener)))
}

impl RemoveVoter {
    pub async fn run(&self, session: &Session) -> Result<(), CliError> {
        let node = NodeId(self.node);
        let quorum = quorum(session).await?;
        let voters: Vec<&QuorumReplica> = quorum.voters.iter().filter(|voter| voter.node == node).collect();
        let directory = match (self.directory, voters.as_slice()) {
            (Some(directory), _) => directory,
            (None, [voter]) => voter.directory,
            (None, []) => {
                let voters = joined(quorum.voters.iter().map(|voter| voter.node), ", ");
                return Err(CliError::missing(format!("node {node} is not a voter (current voters: {voters})")));
            }
            (None, _) => {
                return Err(CliError::usage(format!(
                    "several voters have node id {node}: select one with --directory"
                )));
            }
        };
        if quorum.voters.len() == 1 {
            return Err(CliError::failed(format!(
                "cannot remove node {node}, the only voter: add another voter first"
            )));
        }
        let left = quorum.voters.len().saturating_sub(1);
        if left > 0 && left.is_multiple_of(2) {
            session.warn(&format!(
                "this leaves {left} voters, which tolerate one failure fewer than {}: add another with `vltava cluster add-voter`",
                left + 1
            ));
        }
        if !self.mode.dry_run {
            let removed = session.client.remove_voter(node, directory).await;
            let doing = format!("removing voter {node}");
            removed.map_err(|error| explain(session, &doing, directory, &error))?;
        }
        let json = json!({ "node": node.0, "directory": directory.to_string() });
        session.report_change(self.mode, ["remove", "removed"], &format!("voter {node}"), json)
    }
}

async fn quorum(session: &Session) -> Result<Quorum, CliError> {
    session.client.quorum().await.map_err(session.context("describing the metadata quorum"))
}

/// Adds a hint where the cluster's error message has none.
fn explain(session: &Session, doing: &str, directory: Uuid, error: &Error) -> CliError {
    let mut problem = session.context(doing)(error.clone());
    // Unknown directory ids indicate a static quorum, which each node's settings define.
    if error.code().is_some() && (directory.is_zero() || error.code() == Some(ErrorCode::UNSUPPORTED_VERSION)) {
        problem
            .message
            .push_str("; if the quorum is static (controller.quorum.voters), upgrade kraft.version to 1 first");
    }
    problem
}
