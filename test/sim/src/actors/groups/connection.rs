//! A member's connections, and the discovery of its group coordinator.

use crate::host::Host;
use client::{Call, Cluster, Failure, Options, Target};
use types::{ErrorCode, Instant, NodeId, Text};
use wire::{FindCoordinatorRequest, Request, Response};

const LOOKUP_BACKOFF_MS: u64 = 40;

/// Errors after which a client finds its coordinator again and retries.
pub const RETRIABLE: [ErrorCode; 3] =
    [ErrorCode::NOT_COORDINATOR, ErrorCode::COORDINATOR_NOT_AVAILABLE, ErrorCode::COORDINATOR_LOAD_IN_PROGRESS];

pub struct Connection {
    pub host: Host<Cluster>,
    group: Text,
    coordinator: Option<NodeId>,
    lookup: Option<Call>,
    next_lookup: Instant,
}

impl Connection {
    pub fn new(options: Options, group: Text) -> Connection {
        let host = Host::new(Cluster::new(options));
        Connection { host, group, coordinator: None, lookup: None, next_lookup: Instant(0) }
    }

    /// Returns the completed calls, except coordinator lookups.
    pub fn poll(&mut self, now: Instant) -> Vec<(Call, Result<Response, Failure>)> {
        let mut results = self.host.engine.take_results();
        if let Some(at) = results.iter().position(|(call, _)| Some(*call) == self.lookup) {
            (self.lookup, self.next_lookup) = (None, now.plus_ms(LOOKUP_BACKOFF_MS));
            if let Ok(Response::FindCoordinator(response)) = results.remove(at).1 {
                let found = response.coordinators.iter().find(|one| one.error_code.is_ok());
                self.coordinator = found.map(|one| NodeId(one.node_id));
            }
        }
        results
    }

    /// Starts a lookup if the coordinator is unknown.
    pub fn find_coordinator(&mut self, now: Instant) -> bool {
        if self.next_wake().is_some_and(|at| at <= now) {
            let request = FindCoordinatorRequest { coordinator_keys: vec![self.group.clone()], ..Default::default() };
            self.lookup = Some(self.host.engine.call(now, Target::Any, request));
        }
        self.has_coordinator()
    }

    pub fn has_coordinator(&self) -> bool {
        self.coordinator.is_some()
    }

    pub fn forget_coordinator(&mut self) {
        self.coordinator = None;
    }

    /// For a new process, whose calls are numbered from the start.
    pub fn reset(&mut self) {
        (self.coordinator, self.lookup) = (None, None);
    }

    /// `hold_ms` is how long the coordinator may delay its response.
    pub fn call_coordinator(&mut self, now: Instant, request: Request, hold_ms: u64) -> Call {
        let target = Target::Coordinator(self.coordinator.expect("the coordinator is known"));
        let timeout_ms = self.host.engine.options.request_timeout_ms + hold_ms;
        self.host.engine.call_for(now, target, request, timeout_ms)
    }

    pub fn next_wake(&self) -> Option<Instant> {
        (self.coordinator.is_none() && self.lookup.is_none()).then_some(self.next_lookup)
    }
}
