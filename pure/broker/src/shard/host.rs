//! What the host of a shard, the server or the simulator, sets and reads between two inputs.

use crate::interface::audit::AuditEvent;
use crate::interface::metrics::HealthIssue;
use crate::interface::schemas::Validator;
use crate::interface::security::AccessState;
use crate::interface::{ConnId, Outbox};
use crate::shard::Shard;
use metadata::acl::AclIndex;
use std::net::IpAddr;
use std::sync::Arc;
use types::Now;

impl Shard {
    /// Call it before the first input. A shard without one rejects the records of validated topics.
    pub fn set_schema_validator(&mut self, validator: Box<dyn Validator>) {
        self.replicas.schemas.validator = Some(validator);
    }

    /// Warnings about the node's configuration files, which the first shard lists with its health issues.
    pub fn set_configuration_warnings(&mut self, warnings: Vec<HealthIssue>) {
        self.health.configuration.of_files = warnings;
    }

    /// `sasl.server.max.receive.size`, while the connection has yet to authenticate. Check it before reading a frame.
    #[must_use]
    pub fn unauthenticated_bytes_max(&self, connection: ConnId) -> Option<usize> {
        self.sasl_sessions.frame_bytes_max(connection)
    }

    /// The cluster's ACLs, unless they may be outdated: the metadata is not loaded yet, the broker is fenced, or it knows no
    /// active controller. Call it on shard 0, which runs the control plane.
    #[must_use]
    pub fn current_acls(&self) -> Option<&AclIndex> {
        self.membership.follows_controller().then(|| self.context.image.rules())
    }

    /// Available under the same conditions as `current_acls`.
    #[must_use]
    pub fn current_access(&self, listener: &str) -> Option<AccessState> {
        let context = &self.context;
        self.membership.follows_controller().then(|| AccessState {
            node: context.node.id,
            image: context.image.clone(),
            node_credentials: context.node.node_credentials.clone(),
            overrides: context.settings.values.dynamic_security(Some(listener)),
        })
    }

    /// The metadata that this shard acts on. It is the same `Arc` while nothing changes.
    #[must_use]
    pub fn image(&self) -> &Arc<metadata::Image> {
        &self.context.image
    }

    /// Whether that metadata is current, under the same conditions as `current_acls`.
    #[must_use]
    pub fn follows_controller(&self) -> bool {
        self.membership.follows_controller()
    }

    /// The active controller, if this shard knows of one.
    #[must_use]
    pub fn controller(&self) -> Option<types::NodeId> {
        self.membership.controller()
    }

    /// The time of the last input, corrected if the other nodes contradict this one's clock.
    #[must_use]
    pub fn cluster_time(&self) -> types::Timestamp {
        self.context.now.wall
    }

    pub(crate) fn memory(&self) -> &Arc<types::memory::Budget> {
        &self.context.node.memory
    }

    /// The start of the client id in the connection's latest request.
    #[must_use]
    pub fn client_id(&self, connection: ConnId) -> Option<&str> {
        self.connections.client_id(connection)
    }

    /// Whether a request quota applies to the last input, so that `spent` must be called.
    #[must_use]
    pub fn counts_time(&self) -> bool {
        self.quotas.timed.is_some()
    }

    /// Charges the time since the last input to its client's request quota. `out` holds the outputs of that input.
    pub fn spent(&mut self, now: Now, out: &mut Outbox) {
        if let Some(throttle) = self.throttler().charge_time(now, out) {
            throttle.apply(out);
        }
    }

    /// The audit event for a connection that never reaches the shard, if authentications are audited.
    #[must_use]
    pub fn failed_handshake(&self, client: IpAddr, reason: &str) -> Option<AuditEvent> {
        self.authorization.tls_event(client, Err(reason))
    }
}
