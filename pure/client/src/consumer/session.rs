//! The client's own deadline for a group member's session.
//!
//! A member that is cut off receives no error, while the coordinator gives its partitions to others. The deadline counts
//! from when the last successful heartbeat was sent, so it never passes later than the coordinator's.

use crate::admin::{AdminRequest, ConfigEntry, ConfigResource, DescribeConfigs, FindCoordinator, coordinator};
use crate::cluster::{Call, Cluster, Failure, Outcome, Target};
use std::collections::BTreeSet;
use types::{Instant, NodeId, Text};
use wire::{Request, Response};

/// Applies where the group's setting cannot be read. It is the default, and by default also the least that is allowed.
const TIMEOUT_MS_DEFAULT: u64 = 45_000;
/// Probes are this fraction of the timeout apart, and at most `PROBE_MS_MAX`.
const PROBES_PER_SESSION: u64 = 16;
const PROBE_MS_MAX: u64 = 1000;
const PROBES_IN_FLIGHT_MAX: usize = 64;

#[derive(Debug, Default)]
pub struct Session {
    timeout_ms: u64,
    renewed_at: Instant,
    /// The group config that holds the timeout, while it may be readable.
    config: Option<&'static str>,
    describing: Option<Call>,
    describe_at: Instant,
    probes: BTreeSet<Call>,
    probe_at: Instant,
    last_probed: Option<NodeId>,
}

impl Session {
    /// A session whose timeout the member chooses.
    pub fn with_timeout(timeout_ms: u64) -> Session {
        Session { timeout_ms, ..Session::default() }
    }

    /// A session whose timeout is a group config, which heartbeat responses do not contain.
    pub fn with_config(name: &'static str) -> Session {
        Session { config: Some(name), ..Session::with_timeout(TIMEOUT_MS_DEFAULT) }
    }

    pub fn timeout_ms(&self) -> u64 {
        self.timeout_ms
    }

    /// The coordinator has accepted a request that renews the session.
    pub fn renew(&mut self, sent_at: Instant) {
        self.renewed_at = self.renewed_at.max(sent_at);
        self.probes.clear();
    }

    pub fn expires_at(&self) -> Instant {
        self.renewed_at.plus_ms(self.timeout_ms)
    }

    /// A heartbeat is due by then, whatever its interval.
    pub fn halfway_at(&self) -> Instant {
        self.renewed_at.plus_ms(self.timeout_ms / 2)
    }

    /// The times of the next probe and of the expiry.
    pub fn timers(&self) -> [Instant; 2] {
        [self.next_probe(), self.expires_at()]
    }

    fn next_probe(&self) -> Instant {
        self.probe_at.max(self.halfway_at())
    }

    /// Reads the timeout from the coordinator, and again every `metadata.max.age.ms`.
    pub fn describe(&mut self, now: Instant, cluster: &mut Cluster, group: &Text, node: NodeId) {
        let Some(name) = self.config.filter(|_| self.describing.is_none() && self.describe_at <= now) else { return };
        let mut request = DescribeConfigs(ConfigResource::Group(group.clone())).request();
        if let Request::DescribeConfigs(request) = &mut request {
            (request.include_synonyms, request.include_documentation) = (false, false);
            request.resources.iter_mut().for_each(|resource| resource.configuration_keys = Some(vec![name.into()]));
        }
        self.describing = Some(cluster.call(now, Target::Coordinator(node), request));
    }

    /// In the second half of the session, asks the other brokers in turn whether the coordinator has moved. A request to
    /// one that hangs would time out only after the session.
    pub fn probe(&mut self, now: Instant, cluster: &mut Cluster, group: &Text, coordinator: Option<NodeId>) {
        if now < self.next_probe() {
            return;
        }
        self.probe_at = now.plus_ms((self.timeout_ms / PROBES_PER_SESSION).clamp(1, PROBE_MS_MAX));
        let others = || cluster.brokers().map(|broker| broker.node).filter(|node| Some(*node) != coordinator);
        self.last_probed = others().find(|node| Some(*node) > self.last_probed).or_else(|| others().next());
        if let Some(node) = self.last_probed.filter(|_| self.probes.len() < PROBES_IN_FLIGHT_MAX) {
            self.probes.insert(cluster.call(now, Target::Node(node), FindCoordinator(group.clone()).request()));
        }
    }

    /// Handles a response, if it is to one of these requests. Returns the coordinator that a probe has found.
    pub fn on_response(&mut self, now: Instant, cluster: &mut Cluster, call: Call, result: &Outcome) -> Option<NodeId> {
        if self.describing.take_if(|describing| *describing == call).is_some() {
            self.described(now, cluster, result);
        }
        let (true, Ok(Response::FindCoordinator(response))) = (self.probes.remove(&call), result) else { return None };
        coordinator(response).ok().filter(|node| cluster.has_broker(*node))
    }

    fn described(&mut self, now: Instant, cluster: &Cluster, result: &Outcome) {
        let request = DescribeConfigs(ConfigResource::Group(Text::default()));
        let entries = match result.clone().map(|response| request.read(response)) {
            Ok(Ok(entries)) => entries,
            Ok(Err(error)) if !error.is_retriable() => Vec::new(),
            Err(Failure::Unsupported) => Vec::new(),
            Ok(Err(_)) | Err(_) => {
                self.describe_at = now.plus_ms(cluster.options.retry_backoff_ms.1.max(1));
                return;
            }
        };
        let value = self.config.and_then(|name| ConfigEntry::value_of(&entries, name));
        match value.and_then(|value| value.parse().ok()).filter(|ms| *ms > 0) {
            Some(timeout_ms) => self.timeout_ms = timeout_ms,
            // Each further attempt without the ACL would be a denial in the broker's audit log.
            None => self.config = None,
        }
        self.describe_at = now.plus_ms(cluster.options.metadata_max_age_ms.max(self.timeout_ms));
    }
}
