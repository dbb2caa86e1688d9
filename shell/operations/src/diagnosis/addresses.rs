//! Rules for probed addresses. Each names the responsible setting.

use super::{Evidence, Fault, Finding, NOTE, PROBLEM, Probe};
use crate::error::SECURITY_HINT;
use std::collections::BTreeSet;
use std::net::IpAddr;
use vltava_client::NodeId;

const ADVERTISED: &str = "advertised.listeners";
pub(super) const START_VOTERS: &str =
    "start a majority of the voters (or ZooKeeper, if used), and check that they reach each other";

/// All but the failures of registered brokers, which belong to their nodes.
pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    let is_broker = |probe: &Probe| {
        let is_same =
            |it: &Probe| it.address() == probe.address() || it.addresses.iter().any(|at| probe.addresses.contains(at));
        evidence.cluster.is_some() && evidence.brokers.values().any(|it| it.failure.is_some() && is_same(it))
    };
    let mut others = Vec::from_iter(evidence.bootstrap.iter().filter(|probe| !is_broker(probe)));
    others.sort_by_key(|probe| probe.fault() != Some(Fault::NoMetadata));
    let mut found = Vec::from_iter(others.iter().filter_map(|probe| of_failure("bootstrap address", probe, None)));
    if evidence.cluster.is_none() && others.first().is_some_and(|probe| probe.fault() == Some(Fault::NoMetadata)) {
        let voters = evidence.voters.iter().filter_map(|probe| of_failure("voter at", probe, None));
        found.split_off(1).into_iter().chain(voters).for_each(|other| found[0].absorb(other));
        found[0].effects.push("no other node described the cluster; add any that run to --bootstrap".to_owned());
    }
    found.extend(of_split(&evidence.bootstrap));
    for (node, probe) in evidence.brokers.iter().filter(|(_, it)| it.failure.is_none() && !it.dead.is_empty()) {
        let dead = Vec::from_iter(probe.dead.iter().map(|(address, cause)| format!("{address} ({cause})")));
        let what = format!("the host name also resolves to unreachable addresses: {}", dead.join(", "));
        let fix = "remove them from DNS or the hosts file; clients that try them first connect slowly";
        found.push(Finding::new(NOTE, format!("broker {node} at {}", probe.address()), what).fix(fix));
    }
    let probes = evidence.bootstrap.iter().chain(evidence.brokers.values());
    let open = BTreeSet::from_iter(probes.filter(|it| it.failure.is_none() && !it.is_loopback()).map(Probe::address));
    // Kafka and earlier releases do not report it themselves.
    let nodes = evidence.cluster.iter().flat_map(|cluster| cluster.nodes.values());
    let is_reported = nodes.flat_map(|node| node.issues.iter().flatten()).any(|it| it.is("unauthenticated_listener"));
    if evidence.is_plaintext && !open.is_empty() && !is_reported {
        let what = "the listener accepts unauthenticated clients";
        let fix = "enable TLS and authentication with `vltava secure`, or restrict access with a firewall";
        found.push(Finding::new(NOTE, Vec::from_iter(open).join(", "), what).fix(fix));
    }
    found
}

/// Bootstrap addresses of different clusters, between which clients would choose at random.
fn of_split(probes: &[Probe]) -> Option<Finding> {
    let mut clusters = probes.iter().filter_map(|probe| Some((probe.address(), probe.cluster_id.as_ref()?)));
    let (first, id) = clusters.next()?;
    let (second, other) = clusters.find(|(_, other)| *other != id)?;
    let what = format!("{first} belongs to cluster {id}, but {second} to cluster {other}");
    let fix = "correct the addresses. A node that created a cluster on an empty disk must join again (docs/scaling.md)";
    Some(Finding { setting: Some("--bootstrap"), ..Finding::new(PROBLEM, "bootstrap addresses", what).fix(fix) })
}

/// Why clients on this machine cannot use a broker's advertised address.
pub(super) fn of_broker(evidence: &Evidence, node: NodeId) -> Option<Finding> {
    let (probe, ours) = (evidence.brokers.get(&node)?, &evidence.cluster.as_ref()?.metadata.cluster_id);
    let is_remote = evidence.bootstrap.iter().find(|it| it.failure.is_none()).is_some_and(|it| !it.is_loopback());
    let what = if probe.host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified()) {
        "the broker advertises a wildcard address, which clients cannot connect to".to_owned()
    } else if probe.is_loopback() && is_remote {
        "the broker advertises a loopback address, which remote clients cannot reach".to_owned()
    } else if probe.failure.is_none() && probe.cluster_id != *ours {
        format!("the broker at this address belongs to another cluster ({})", probe.cluster_id.as_ref()?)
    } else {
        return of_failure(&format!("broker {node} at"), probe, Some(node));
    };
    let fix = format!("set {ADVERTISED} of broker {node} to an address at which clients reach it");
    let finding = Finding::new(PROBLEM, format!("broker {node} at {}", probe.address()), what).fix(fix);
    Some(Finding { setting: Some(ADVERTISED), ..finding })
}

/// `node` is the broker that advertises the address, if one does.
fn of_failure(role: &str, probe: &Probe, node: Option<NodeId>) -> Option<Finding> {
    let (fault, cause) = probe.failure.as_ref()?;
    let either = |given, advertised| if node.is_some() { advertised } else { given };
    let host = format!("cannot resolve {} `{}` from this machine", either("host", "the advertised host"), probe.host);
    let protocols = either("listener.security.protocol.map", "advertised.listeners, listener.security.protocol.map");
    let (what, setting, fix) = match fault {
        Fault::Name => (&*host, either("--bootstrap", ADVERTISED), "use a host name that clients can resolve"),
        Fault::Refused => (
            either("nothing is listening on this port", "nothing is listening at the advertised address"),
            either("listeners", "advertised.listeners, listeners"),
            "start the broker if it is down; otherwise compare this address with its listeners, and check the firewall",
        ),
        Fault::Unreachable => {
            ("it is unreachable from this machine", either("", ADVERTISED), "check the address, routing and firewall")
        }
        Fault::Protocol => (
            "the port is open, but the ApiVersions request failed",
            protocols,
            "check that this is a client listener with the client's security.protocol",
        ),
        Fault::Security => ("the port is open, but the ApiVersions request failed", protocols, SECURITY_HINT),
        Fault::Silent => (
            "the node seems to hang: it accepts connections, but the ApiVersions request failed",
            either("", protocols),
            "check its log, and restart it once `vltava broker can-stop ID` agrees; if this address has never worked, \
             check that it is a client listener with the client's security.protocol",
        ),
        Fault::Denied => ("authentication or the TLS handshake failed", "-X or --command-config", cause.as_str()),
        Fault::NoMetadata => {
            ("the node runs, but reaches no majority of the metadata quorum, or is still starting", "", START_VOTERS)
        }
        Fault::OtherNode => {
            ("a different node responds at this address", ADVERTISED, "advertise its own address, and check any proxy")
        }
    };
    let what = if *fault == Fault::Denied { what.to_owned() } else { format!("{what} ({cause})") };
    let finding = Finding::new(PROBLEM, format!("{role} {}", probe.address()), what).fix(fix);
    Some(Finding { setting: Some(setting).filter(|it| !it.is_empty()), ..finding })
}
