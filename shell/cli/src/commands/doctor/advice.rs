//! Turns failed connection probes into findings that name the responsible setting and a fix.

use super::probe::{Failure, Probe};
use operations::conditions::MAINTENANCE;
use operations::error::security_hint;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use terminal::table::printable;
use vltava_client::{NodeCondition, NodeId};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    Problem,
    /// Informational: not a problem by itself.
    Note,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub severity: Severity,
    about: String,
    what: String,
    /// The responsible setting, if there is one.
    setting: Option<&'static str>,
    fix: Option<String>,
}

const ADVERTISED: &str = "advertised.listeners";
const LISTENERS: &str = "listeners";
const PROTOCOL_SETTINGS: &str = "advertised.listeners, listener.security.protocol.map";

impl Finding {
    pub fn problem(about: impl Into<String>, what: impl Into<String>) -> Finding {
        Finding { severity: Severity::Problem, about: about.into(), what: what.into(), setting: None, fix: None }
    }

    pub fn note(about: impl Into<String>, what: impl Into<String>) -> Finding {
        Finding { severity: Severity::Note, ..Finding::problem(about, what) }
    }

    fn setting(self, setting: &'static str) -> Finding {
        Finding { setting: Some(setting), ..self }
    }

    pub fn fix(self, fix: impl Into<String>) -> Finding {
        Finding { fix: Some(fix.into()), ..self }
    }

    pub fn json(&self) -> Value {
        let severity = match self.severity {
            Severity::Problem => "problem",
            Severity::Note => "note",
        };
        json!({ "weight": severity, "about": self.about, "what": self.what, "setting": self.setting, "fix": self.fix })
    }

    pub fn text(&self) -> String {
        let mark = match self.severity {
            Severity::Problem => "PROBLEM",
            Severity::Note => "note",
        };
        let mut text = format!("{mark}  {}: {}\n", printable(&self.about), printable(&self.what));
        let lead = " ".repeat(mark.len() + 2);
        if let Some(setting) = self.setting {
            text.push_str(&format!("{lead}setting: {setting}\n"));
        }
        if let Some(fix) = &self.fix {
            text.push_str(&format!("{lead}fix: {}\n", printable(fix)));
        }
        text
    }
}

/// The finding for a bootstrap address.
pub fn of_bootstrap(probe: &Probe) -> Option<Finding> {
    let about = format!("bootstrap address {}", probe.address());
    Some(match probe.failure()? {
        Failure::Name(cause) => Finding::problem(about, format!("cannot resolve host `{}` ({cause})", probe.host))
            .setting("--bootstrap")
            .fix("check the host name, or use an IP address"),
        Failure::Refused(cause) => Finding::problem(about, format!("nothing is listening on this port ({cause})"))
            .setting(LISTENERS)
            .fix("start the broker, or check the address and port in its `listeners` setting"),
        Failure::Unreachable(cause) => Finding::problem(about, format!("the address is unreachable ({cause})"))
            .fix("check the address, routing and firewall rules"),
        Failure::Silent(cause) => Finding::problem(about, silent(cause)).fix(
            "check the broker's log, and restart it if it hangs; if it is sound, check that this is its client listener \
             and that security.protocol matches it",
        ),
        Failure::Denied(cause) => of_denied(about, cause),
        Failure::Protocol(cause) | Failure::OtherNode(cause) => {
            Finding::problem(about, format!("the port is open, but the ApiVersions request failed ({cause})"))
                .setting("listener.security.protocol.map")
                .fix(security_hint(cause).unwrap_or(
                    "check that this is a broker's client listener, that security.protocol matches it, and that the \
                     broker is responsive",
                ))
        }
    })
}

/// Reports bootstrap addresses of different clusters, between which clients would choose at random.
pub fn of_split(probes: &[Probe]) -> Option<Finding> {
    let mut clusters = probes.iter().filter_map(|probe| Some((probe.address(), probe.cluster_id.as_ref()?)));
    let (first, id) = clusters.next()?;
    let (second, other) = clusters.find(|(_, other)| *other != id)?;
    let what = format!("{first} belongs to cluster {id}, but {second} to cluster {other}");
    let fix = "correct the addresses. A node that created a cluster on an empty disk must join again (docs/scaling.md)";
    Some(Finding::problem("bootstrap addresses", what).setting("--bootstrap").fix(fix))
}

/// The findings for a broker's advertised address. `bootstrap` is the probe through which the cluster was found.
pub fn of_broker(node: NodeId, probe: &Probe, bootstrap: Option<&Probe>, cluster: Option<&str>) -> Vec<Finding> {
    let about = format!("broker {node} at {}", probe.address());
    let mut findings = Vec::new();
    let is_remote = bootstrap.is_some_and(|bootstrap| !bootstrap.is_loopback());
    if probe.is_unspecified() {
        let what = "the broker advertises a wildcard address, which clients cannot connect to";
        let fix = format!("set advertised.listeners of broker {node} to a host that clients can reach");
        findings.push(Finding::problem(&about, what).setting(ADVERTISED).fix(fix));
    } else if probe.is_loopback() && is_remote {
        let what = "the broker advertises a loopback address, which remote clients cannot reach";
        let fix = format!("set advertised.listeners of broker {node} to a host that clients can reach");
        findings.push(Finding::problem(&about, what).setting(ADVERTISED).fix(fix));
    } else if let Some(failure) = probe.failure() {
        findings.push(of_failure(node, &about, probe, failure));
    }
    let other = probe.cluster_id.as_deref().zip(cluster).filter(|(other, ours)| other != ours);
    if let Some((other, _)) = other {
        let fix = format!("set advertised.listeners of broker {node} to its own address");
        let what = format!("the broker at this address belongs to another cluster ({other})");
        findings.push(Finding::problem(&about, what).setting(ADVERTISED).fix(fix));
    }
    if probe.failure().is_none() && !probe.dead.is_empty() {
        let dead: Vec<String> = probe.dead.iter().map(|(address, cause)| format!("{address} ({cause})")).collect();
        let what = format!("the host name also resolves to unreachable addresses: {}", dead.join(", "));
        let fix = "remove them from DNS or the hosts file; clients that try them first connect slowly";
        findings.push(Finding::note(&about, what).fix(fix));
    }
    findings
}

/// Maintenance is planned, so it is no problem.
pub fn of_condition(NodeCondition { node, condition, message, .. }: &NodeCondition) -> Finding {
    let about = format!("node {node}");
    if condition == MAINTENANCE { Finding::note(about, message) } else { Finding::problem(about, message) }
}

/// Reports non-loopback addresses that accepted this client without authentication.
pub fn of_unauthenticated(open: &BTreeSet<String>) -> Option<Finding> {
    let about = open.iter().cloned().collect::<Vec<_>>().join(", ");
    let what = "the listener accepts unauthenticated clients";
    let fix = "enable TLS and authentication with `vltava secure`, or restrict access with a firewall";
    (!open.is_empty()).then(|| Finding::note(about, what).fix(fix))
}

fn silent(cause: &str) -> String {
    format!("the node seems to hang: it accepts connections, but the ApiVersions request failed ({cause})")
}

fn of_denied(about: String, cause: &str) -> Finding {
    let what = "authentication or the TLS handshake failed";
    Finding::problem(about, what).setting("-X or --command-config").fix(cause)
}

fn of_failure(node: NodeId, about: &str, probe: &Probe, failure: &Failure) -> Finding {
    match failure {
        Failure::Name(cause) => {
            let what = format!("cannot resolve the advertised host `{}` from this machine ({cause})", probe.host);
            let fix = format!("set advertised.listeners of broker {node} to a host that clients can resolve");
            Finding::problem(about, what).setting(ADVERTISED).fix(fix)
        }
        Failure::Refused(cause) => {
            let what = format!("nothing is listening at the advertised address ({cause})");
            let fix = format!(
                "start broker {node} if it is down; otherwise check that its advertised.listeners matches its \
                 listeners"
            );
            Finding::problem(about, what).setting("advertised.listeners, listeners").fix(fix)
        }
        Failure::Unreachable(cause) => {
            let what = format!("the advertised address is unreachable from this machine ({cause})");
            let fix = format!(
                "set advertised.listeners of broker {node} to an address that clients can reach, or open the \
                 port in the firewall"
            );
            Finding::problem(about, what).setting(ADVERTISED).fix(fix)
        }
        Failure::Protocol(cause) => {
            let what = format!("the port is open, but the ApiVersions request failed ({cause})");
            let fix = format!(
                "check that advertised.listeners of broker {node} points to a listener with the client's \
                 security protocol"
            );
            Finding::problem(about, what).setting(PROTOCOL_SETTINGS).fix(fix)
        }
        Failure::Silent(cause) => {
            let fix = format!(
                "check its log, and restart it once `vltava broker can-stop {node}` agrees; if this address has never \
                 worked, check that it points to a listener with the client's security protocol"
            );
            Finding::problem(about, silent(cause)).setting(PROTOCOL_SETTINGS).fix(fix)
        }
        Failure::Denied(cause) => of_denied(about.to_owned(), cause),
        Failure::OtherNode(cause) => {
            let what = format!("a different node responds at this address ({cause})");
            let fix = format!(
                "set advertised.listeners of broker {node} to its own address, and check any proxy or load \
                 balancer in front of it"
            );
            Finding::problem(about, what).setting(ADVERTISED).fix(fix)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unauthenticated_listeners_are_listed() {
        assert!(of_unauthenticated(&BTreeSet::new()).is_none());
        let open = ["10.0.0.7:9092", "10.0.0.8:9092"].map(ToOwned::to_owned).into();
        let finding = of_unauthenticated(&open).expect("there are some");
        assert_eq!((finding.severity, finding.about.as_str()), (Severity::Note, "10.0.0.7:9092, 10.0.0.8:9092"));
    }
}
