//! Parses and validates the controller quorum settings: the controller listener, initial voters and bootstrap servers.

use super::address::{self, Address};
use super::{Listener, ListenerAccess, Options};
use broker::config::Settings;
use broker::types::{NodeId, SecurityProtocol, is_wildcard};

const VOTERS: &str = "--voters (controller.quorum.voters)";
const JOIN: &str = "--join (controller.quorum.bootstrap.servers)";

/// The controller listener: from `--peer-listen`, or else from `controller.listener.names`.
///
/// `protocol` gives the security protocol of the `--peer-listen` listener.
pub fn peer(
    options: &Options,
    controllers: Vec<Listener>,
    protocol: impl Fn(&str) -> SecurityProtocol,
) -> Result<Option<Listener>, String> {
    if let Some(text) = options.peer_listen.as_deref() {
        let address = Address::parse(text).map_err(|error| format!("--peer-listen: {error}"))?;
        let name = controllers.into_iter().next().map_or_else(|| "CONTROLLER".to_owned(), |listener| listener.name);
        let protocol = protocol(&name);
        return Ok(Some(Listener { name, address, protocol, door: ListenerAccess::default() }));
    }
    let mut controllers = controllers.into_iter();
    match (controllers.next(), controllers.next()) {
        (Some(first), Some(second)) => Err(format!(
            "listeners: {} and {} are both in controller.listener.names; only one controller listener is supported",
            first.name, second.name
        )),
        (first, _) => Ok(first),
    }
}

/// Whether `process.roles` is only `controller`.
pub fn is_controller_alone(settings: &Settings) -> bool {
    matches!(settings.get(setting!("process.roles")), [role] if *role == "controller")
}

/// Whether `process.roles` is only `broker`.
fn is_broker_alone(settings: &Settings) -> bool {
    matches!(settings.get(setting!("process.roles")), [role] if *role == "broker")
}

/// Kafka refuses a voter without the controller role. Earlier releases accepted it, so it is only a warning.
pub fn role_warning(settings: &Settings) -> Option<String> {
    let NodeId(me) = settings.node_id();
    let is_voter = voters(settings).ok()?.iter().any(|(id, _)| *id == me);
    (is_voter && is_broker_alone(settings)).then(|| {
        format!("node {me} is in {VOTERS}, but process.roles lacks `controller`: add the role or remove the voter")
    })
}

/// The initial voters of a new cluster.
pub fn voters(settings: &Settings) -> Result<Vec<(i32, Address)>, Vec<String>> {
    let mut problems = Vec::new();
    let mut voters: Vec<(i32, Address)> = Vec::new();
    for entry in settings.get(setting!("controller.quorum.voters")) {
        match address::parse_voter(entry).and_then(|voter| reachable(&voter.1, entry).map(|()| voter)) {
            Ok((id, _)) if id < 0 => problems.push(format!("{VOTERS}: `{entry}` has a negative node id")),
            Ok((id, _)) if voters.iter().any(|(known, _)| *known == id) => {
                problems.push(format!("{VOTERS} lists node {id} twice; give each node a unique id"));
            }
            Ok((id, address)) => {
                if let Some((other, _)) = voters.iter().find(|(_, known)| *known == address) {
                    problems.push(format!("{VOTERS} lists nodes {other} and {id} at the same address, {address}"));
                }
                voters.push((id, address));
            }
            Err(error) => problems.push(format!("{VOTERS}: {error}")),
        }
    }
    let NodeId(me) = settings.node_id();
    match voters.as_slice() {
        [(id, address)] if *id != me && !is_broker_alone(settings) => problems.push(format!(
            "{VOTERS} lists only node {id}, but this is node {me} (--node-id); to join its cluster, use --join \
             {address}"
        )),
        [_, _, ..] if !settings.has(setting!("node.id")) && !settings.has(setting!("broker.id")) => {
            let ids: Vec<String> = voters.iter().map(|(id, _)| id.to_string()).collect();
            problems.push(format!("{VOTERS} lists nodes {}: set this node's id with --node-id", ids.join(", ")));
        }
        _ => {}
    }
    if problems.is_empty() { Ok(voters) } else { Err(problems) }
}

/// The bootstrap servers of a running cluster.
pub fn join(settings: &Settings) -> Result<Vec<Address>, Vec<String>> {
    let entries = settings.get(setting!("controller.quorum.bootstrap.servers"));
    let mut problems = Vec::new();
    let mut join = Vec::new();
    for entry in entries {
        match Address::parse(entry).and_then(|address| reachable(&address, entry).map(|()| address)) {
            Ok(address) => join.push(address),
            Err(error) => problems.push(format!("{JOIN}: {error}")),
        }
    }
    if problems.is_empty() { Ok(join) } else { Err(problems) }
}

/// Rejects an address that cannot be connected to: port 0, or an empty or wildcard host.
fn reachable(address: &Address, entry: &str) -> Result<(), String> {
    if address.port == 0 {
        return Err(format!("`{entry}` has port 0; use the port that the node listens on"));
    }
    if is_wildcard(&address.host) {
        return Err(format!("`{entry}` has no routable host; use one that other nodes can reach"));
    }
    Ok(())
}

/// A warning if this node's voter address has a port that it does not listen on, which works only with port forwarding.
pub fn misplaced<'a>(
    settings: &Settings,
    voters: &[(i32, Address)],
    mut listeners: impl Iterator<Item = &'a Listener>,
) -> Option<String> {
    let NodeId(me) = settings.node_id();
    let (_, own) = voters.iter().find(|(id, _)| *id == me)?;
    let listens = listeners.any(|listener| listener.address.port == own.port || listener.address.port == 0);
    (!listens).then(|| {
        format!(
            "{VOTERS} lists this node at {own}, but it does not listen on port {}: unless that port is forwarded, add \
             --peer-listen :{}",
            own.port, own.port
        )
    })
}
