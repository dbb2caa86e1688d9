//! Tracks clients that connect without their listener's TLS or authentication while `vltava.security.optional` is set,
//! so that an operator sees which would be rejected without it.

use crate::context::Context;
use crate::interface::metrics::HealthIssue;
use crate::interface::{ConnId, Level};
use crate::requests::Request;
use crate::requests::connections::Connections;
use std::collections::{BTreeMap, BTreeSet};
use types::Instant;

/// How long a client's warning lasts: twice the clients' default metadata refresh interval.
const REPORT_MS: u64 = 10 * 60 * 1000;
/// The most clients that are reported at a time.
const REPORTED_MAX: usize = 100;

#[derive(Default)]
pub(crate) struct UnauthenticatedClients {
    connections: BTreeSet<ConnId>,
    /// Each client's warning, and the time of its last Metadata request.
    seen: BTreeMap<String, Instant>,
}

impl UnauthenticatedClients {
    /// Called for each Metadata request.
    pub fn check(&mut self, context: &mut Context, connections: &Connections, request: &Request) {
        let connection = request.slot.connection;
        if !self.has(connection) {
            return;
        }
        let client = request.client_id.as_deref().unwrap_or_default();
        if let Some(text) = self.note(context.now.at, client, &connections.client_host(connection)) {
            context.log(Level::Warn, text);
        }
    }

    pub fn opened(&mut self, connection: ConnId) {
        self.connections.insert(connection);
    }

    pub fn closed(&mut self, connection: ConnId) {
        self.connections.remove(&connection);
    }

    fn has(&self, connection: ConnId) -> bool {
        self.connections.contains(&connection)
    }

    /// Records a client by its id and host. Returns the line to log if it was not seen recently.
    fn note(&mut self, now: Instant, client: &str, host: &str) -> Option<String> {
        self.seen.retain(|_, at| now.ms_since(*at) < REPORT_MS);
        let text = format!(
            "client {client:?} at {host} connects without the listener's TLS or authentication, and \
             will be rejected once vltava.security.optional is removed"
        );
        if self.seen.len() >= REPORTED_MAX && !self.seen.contains_key(&text) {
            return None;
        }
        let is_new = self.seen.insert(text.clone(), now).is_none();
        is_new.then_some(text)
    }

    pub fn health_issues(&self, now: Instant) -> impl Iterator<Item = HealthIssue> {
        let fresh = self.seen.iter().filter(move |(_, at)| now.ms_since(**at) < REPORT_MS);
        fresh.map(|(text, _)| HealthIssue::note("stranger", text.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unauthenticated_clients_are_reported_until_they_stop_connecting() {
        let mut unauthenticated = UnauthenticatedClients::default();
        let at = |minutes: u64| Instant(minutes * 60_000_000);
        unauthenticated.opened(ConnId(1));
        assert!(unauthenticated.has(ConnId(1)) && !unauthenticated.has(ConnId(2)));
        assert!(
            unauthenticated.note(at(0), "app", "/10.0.0.7").is_some_and(|line| line.contains("\"app\" at /10.0.0.7"))
        );
        assert_eq!(unauthenticated.note(at(5), "app", "/10.0.0.7"), None, "it was already logged");
        assert_eq!(unauthenticated.health_issues(at(14)).count(), 1);
        assert_eq!(unauthenticated.health_issues(at(15)).count(), 0);
        assert!(unauthenticated.note(at(20), "app", "/10.0.0.7").is_some());
        for number in 0..200 {
            unauthenticated.note(at(20), &format!("app-{number}"), "/10.0.0.7");
        }
        assert_eq!(unauthenticated.health_issues(at(20)).count(), REPORTED_MAX);
        unauthenticated.closed(ConnId(1));
        assert!(!unauthenticated.has(ConnId(1)));
    }
}
