//! Enforces quotas: reports the throttle time to a client and mutes its connection for that long. Inter-broker requests
//! are exempt.

use crate::context::Context;
use crate::interface::{ConnId, Outbox, Output};
use crate::requests::connections::Connections;
use crate::requests::quotas::{Client, Quotas};
use crate::requests::throttle_time::ThrottleTimeField;
use crate::requests::{ReadHeader, Request};
use metadata::quotas::Limit;
use types::Now;
use wire::ApiKey;

/// Borrows the state that quota enforcement needs, for one call.
pub(crate) struct Throttler<'a> {
    pub quotas: &'a mut Quotas,
    pub connections: &'a mut Connections,
    pub context: &'a mut Context,
    pub read_header: ReadHeader,
}

impl Throttler<'_> {
    /// `None` if there are no quotas, or the connection has closed.
    #[inline]
    fn client_of(&self, request: &Request) -> Option<Client> {
        if self.context.image.quotas().is_empty() {
            return None;
        }
        let requester = self.connections.peer(request.slot.connection)?.requester.clone();
        Some(Client { requester, id: request.client_id.clone().unwrap_or_default() })
    }

    /// Charges a request's usage to its client's quota.
    pub(crate) fn charge(&mut self, request: &Request, limit: Limit, amount: u64) {
        if let Some(client) = self.client_of(request) {
            let (limits, now) = (self.context.image.quotas(), self.context.now.at);
            let wait_us = self.quotas.charge(limits, now, &client, limit, amount);
            self.throttle(request, wait_us);
        }
    }

    /// Whether `amount` would exceed the client's quota now. If so, the client is throttled.
    pub(crate) fn exceeds_quota(&mut self, request: &Request, limit: Limit, amount: u64) -> bool {
        let Some(client) = self.client_of(request) else { return false };
        let wait_us = self.quotas.wait_us(self.context.image.quotas(), self.context.now.at, &client, limit, amount);
        self.throttle(request, wait_us);
        wait_us > 0
    }

    /// The most that a client may use at once.
    pub(crate) fn burst_max(&mut self, request: &Request, limit: Limit) -> u64 {
        let client = self.client_of(request);
        client.map_or(u64::MAX, |client| self.quotas.most(self.context.image.quotas(), &client, limit))
    }

    fn throttle(&mut self, request: &Request, wait_us: u64) {
        if wait_us > 0 {
            self.context.metrics.throttled(request.key);
            self.connections.mute(self.context, request.slot.connection, wait_us, false);
        }
    }

    /// The throttle time for the response.
    pub(crate) fn wait_ms(&self, request: &Request) -> i32 {
        self.connections.muted_ms(self.context.now.at, request.slot.connection)
    }

    /// Applies the connection rate quotas to a new connection. Above its address's quota it is closed after a delay, so
    /// that it does not reconnect at once. Above the broker-wide rate it is only delayed.
    pub(crate) fn limit_connections(&mut self, connection: ConnId) {
        let Some(peer) = self.connections.peer(connection) else { return };
        let (node, limits, now) = (&self.context.node, self.context.image.quotas(), self.context.now.at);
        let of_address = match limits.is_empty() {
            true => 0,
            false => self.quotas.connect(limits, now, peer.address.ip(), &peer.requester.host),
        };
        let rate = self.context.settings.get(setting!("max.connection.creation.rate"));
        let is_between_brokers = node.listeners.len() > 1
            && node.listeners.iter().any(|listener| listener.name == node.inter_broker && listener.is_at(peer.local));
        let of_all = match u32::try_from(rate) {
            Ok(rate) if rate < i32::MAX.unsigned_abs() && !is_between_brokers && of_address == 0 => {
                self.quotas.connect_any(limits, now, rate)
            }
            _ => 0,
        };
        self.connections.mute(self.context, connection, of_address.max(of_all), of_address > 0);
    }

    /// Charges the time of this input to the request's client.
    pub(crate) fn count_time_of(&mut self, request: &Request) {
        if !self.context.image.quotas().is_empty() {
            self.quotas.timed = (!is_between_brokers(request.key)).then(|| request.clone());
        }
    }

    /// Charges the time of the last input, which ended at `now` and produced `out`.
    pub fn charge_time(&mut self, now: Now, out: &mut Outbox) -> Option<LateThrottle> {
        let request = self.quotas.timed.take()?;
        let us = now.at.0.saturating_sub(self.context.now.at.0);
        self.context.now = now;
        std::mem::swap(&mut self.context.out, out);
        self.charge(&request, Limit::Time, us);
        let wait_ms = self.wait_ms(&request);
        std::mem::swap(&mut self.context.out, out);
        let field = ThrottleTimeField { key: request.key, version: request.version, is_enveloped: false };
        (wait_ms > 0).then_some(LateThrottle { connection: request.slot.connection, field, wait_ms })
    }
}

/// A throttle time that became known after the response was encoded.
pub(crate) struct LateThrottle {
    connection: ConnId,
    field: ThrottleTimeField,
    wait_ms: i32,
}

impl LateThrottle {
    pub fn apply(&self, out: &mut Outbox) {
        for output in &mut out.outputs {
            if let Output::Send { connection, frame } = output
                && *connection == self.connection
            {
                self.field.raise_to(frame, self.wait_ms);
            }
        }
    }
}

/// Requests between nodes are exempt from quotas.
fn is_between_brokers(key: ApiKey) -> bool {
    use ApiKey::*;
    matches!(
        key,
        Vote | BeginQuorumEpoch
            | EndQuorumEpoch
            | AlterPartition
            | Envelope
            | FetchSnapshot
            | BrokerRegistration
            | BrokerHeartbeat
            | AllocateProducerIds
            | UpdateRaftVoter
            | AssignReplicasToDirs
            | WriteTxnMarkers
    )
}
