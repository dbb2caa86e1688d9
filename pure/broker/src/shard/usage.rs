//! Feeds the usage ledger from the connections and the topics, and reports it.

use crate::interface::ConnId;
use crate::interface::usage::{ShardUsage, Window};
use crate::requests::Request;
use crate::requests::authorizer::Action;
use crate::shard::Shard;
use metadata::acl::{CLUSTER, Operation, ResourceType};
use types::Text;

impl Shard {
    /// Charges the connection's further usage to the client id of this request.
    #[cold]
    pub(super) fn identify_client(&mut self, request: &Request) {
        self.set_client_id(request.slot.connection, request.client_id.as_deref().unwrap_or_default());
    }

    /// Counts `new_bytes` of a request that is still arriving, so that a slow sender's usage shows. `start` is all that has arrived.
    pub fn count_incomplete_request(&mut self, connection: ConnId, start: &[u8], new_bytes: usize) {
        if self.connections.client_id(connection).is_none()
            && !self.sasl_sessions.expects_raw_token(connection)
            && let Some(client_id) = client_id_in(start)
        {
            self.set_client_id(connection, client_id);
        }
        self.connections.count_part(connection, new_bytes);
    }

    fn set_client_id(&mut self, connection: ConnId, client_id: &str) {
        let is_node = is_client_id_of_node(client_id) && self.may_act_as_node(connection);
        self.connections.identify_client(connection, client_id, is_node);
    }

    /// Whether the peer has identified itself as a node of the cluster, and is authorized to be one.
    #[must_use]
    pub fn is_from_node(&self, connection: ConnId) -> bool {
        let claims = self.connections.client_id(connection).is_some_and(is_client_id_of_node)
            || self.sasl_sessions.is_at_controllers(connection);
        claims && self.may_act_as_node(connection)
    }

    /// A client must not hide among the nodes by using their client id.
    fn may_act_as_node(&self, connection: ConnId) -> bool {
        let name = Some(Text::from_static(CLUSTER));
        let action = Action { operation: Operation::ClusterAction, resource: ResourceType::Cluster, name };
        self.connections.peer(connection).is_some_and(|peer| {
            if self.authorization.authorizer().is_none() {
                return self.policies.may_be_node(connection, &peer.requester);
            }
            self.authorization.trusts(&peer.requester.principal)
                || self.membership.knows_image()
                    && self.authorization.allows(&self.context.image, &peer.requester, action, true).0
        })
    }

    #[cold]
    pub(super) fn end_usage_period(&mut self) {
        self.collect_topic_usage();
        self.connections.end_usage_period(self.context.now.at);
    }

    pub(super) fn report_usage(&mut self, window: Window) -> ShardUsage {
        self.collect_topic_usage();
        self.connections.report_usage(self.context.now.at, window)
    }

    fn collect_topic_usage(&mut self) {
        let (image, ledger) = (&self.context.image, &mut self.connections.usage);
        self.context.metrics.take_topic_usage(|topic, counts| {
            if let Some(topic) = image.topic(topic) {
                ledger.add_topic(&topic.name, counts);
            }
        });
    }
}

/// In every request header, it follows the API key, the version and the correlation id.
fn client_id_in(start: &[u8]) -> Option<&str> {
    let (length, rest) = start.get(8..)?.split_first_chunk()?;
    str::from_utf8(rest.get(..usize::try_from(i16::from_be_bytes(*length)).ok()?)?).ok()
}

fn is_client_id_of_node(client_id: &str) -> bool {
    client_id.starts_with("vltava-node-") || client_id.starts_with("broker-") && client_id.contains("-fetcher-")
}
