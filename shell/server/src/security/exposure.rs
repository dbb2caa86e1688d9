//! Finds the listeners that other machines can reach without authentication.

use crate::config::{Config, Listener};
use broker::HealthIssue;
use broker::types::is_loopback;
use std::net::SocketAddr;

/// `bound` has the address of each listener, with the controller listener last.
pub(crate) fn warning(config: &Config, bound: impl Iterator<Item = SocketAddr>) -> Option<HealthIssue> {
    // With the dynamic settings, which may change `ssl.client.auth`.
    let current = config.doors.current();
    let reachable = current.listeners.iter().chain(&current.peer).zip(bound);
    let reachable = reachable.filter(|(_, at)| !at.ip().to_canonical().is_loopback());
    let open = Vec::from_iter(reachable.filter(|(listener, _)| !authenticates(listener)));
    let mut names = Vec::from_iter(open.iter().map(|(listener, at)| format!("listener {} on {at}", listener.name)));
    if let Some(Ok(api)) = config.schema_registry.as_ref().and_then(|registry| registry.api.as_ref())
        && !is_loopback(&api.address.host)
        && !authenticates(&current.listeners[api.listener])
    {
        names.push(format!("the schema registry on {}", api.address));
    }
    let remedy = match open.iter().any(|(listener, _)| listener.door.is_ajar) {
        true => "Remove vltava.security.optional once all clients have credentials",
        false => "Run `vltava secure` to set up TLS and authentication, or listen on 127.0.0.1",
    };
    let text = format!("other machines can connect without authentication to {}. {remedy}", names.join(", "));
    (!names.is_empty()).then(|| HealthIssue::note("unauthenticated_listener", text))
}

fn authenticates(Listener { protocol, door, .. }: &Listener) -> bool {
    !door.is_ajar && (protocol.is_sasl() || door.tls.as_ref().is_some_and(|tls| tls.requires_certificate()))
}
