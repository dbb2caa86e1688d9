//! Selects the broker endpoints that responses advertise: those of the listener that the client connected to.

use crate::interface::ConnId;
use crate::interface::node::Listener;
use crate::shard::Shard;
use metadata::{Broker, Endpoint};
use types::{NodeId, Text};

/// The controller id if there is no broker to name. Clients then retry.
const NO_CONTROLLER: NodeId = NodeId(-1);

/// A broker as one client can reach it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Reachable {
    pub id: NodeId,
    pub host: Text,
    pub port: u16,
    pub rack: Option<Text>,
}

impl Shard {
    /// The live brokers, with their endpoints for this connection's listener.
    pub(crate) fn reachable_brokers(&self, connection: ConnId) -> Vec<Reachable> {
        self.as_reached(connection, metadata::Broker::is_alive)
    }

    /// As `reachable_brokers`, including those that were alive a moment ago.
    pub(crate) fn known_brokers(&self, connection: ConnId) -> Vec<Reachable> {
        self.as_reached(connection, |broker| {
            broker.is_alive() || self.replication.left_lately(&self.context, broker.id)
        })
    }

    /// The controller id for a response that lists these brokers. A client looks it up among them and waits if it is
    /// missing, but the real controller may not be a broker, may be too new, or may lack the client's listener. Any
    /// broker will do then, because all of them forward requests.
    pub(crate) fn controller_among(&self, brokers: &[Reachable]) -> NodeId {
        let is_listed = |node: &NodeId| brokers.iter().any(|broker| broker.id == *node);
        let best = self.membership.controller().into_iter().chain([self.context.node.id]).find(is_listed);
        best.or_else(|| brokers.first().map(|any| any.id)).unwrap_or(NO_CONTROLLER)
    }

    /// The brokers that lack this connection's listener, and so are unreachable for its client.
    pub(crate) fn brokers_out_of_reach(&self, connection: ConnId) -> Vec<NodeId> {
        let through = self.listener_of(connection);
        let others = self.context.image.brokers().filter(|broker| broker.id != self.context.node.id);
        others.filter(|broker| self.endpoint_for(broker, through).is_none()).map(|broker| broker.id).collect()
    }

    /// Whether the connection came through a controller listener.
    pub(crate) fn is_controller_endpoint(&self, connection: ConnId) -> bool {
        let controller_listeners = self.context.settings.get(setting!("controller.listener.names"));
        let is_named =
            |listener: &Listener| controller_listeners.iter().any(|it| it.eq_ignore_ascii_case(&listener.name));
        self.listener_of(connection).is_none_or(is_named)
    }

    /// The listener that accepted a connection. `None` for the separate controller listener.
    fn listener_of(&self, connection: ConnId) -> Option<&Listener> {
        let local = self.connections.peer(connection)?.local;
        self.context.node.listener_at(local)
    }

    /// A broker's endpoint for clients of this listener.
    pub(crate) fn endpoint_for<'a>(&self, broker: &'a Broker, through: Option<&Listener>) -> Option<&'a Endpoint> {
        match through {
            Some(listener) => broker.endpoint(&listener.name),
            None => self.context.node.endpoint_of(broker),
        }
    }

    /// The broker's endpoint for this connection's client, if it has one.
    pub(crate) fn reached_by(&self, connection: ConnId, broker: &Broker) -> Option<Reachable> {
        let Endpoint { host, port, .. } = self.endpoint_for(broker, self.listener_of(connection))?.clone();
        Some(Reachable { id: broker.id, host, port, rack: broker.rack.clone() })
    }

    fn as_reached(&self, connection: ConnId, shown: impl Fn(&Broker) -> bool) -> Vec<Reachable> {
        let local = self.connections.peer(connection).map(|peer| peer.local);
        let through = self.listener_of(connection);
        let own = |rack| {
            let name = through.map_or(&self.context.node.inter_broker, |listener| &listener.name);
            let (host, port) = match (self.context.node.advertised.get(name), local) {
                (Some((host, port)), _) => (host.clone(), *port),
                (None, Some(local)) => {
                    // As in Kafka, a listener that is bound to a host advertises it: TLS clients verify that name.
                    let bound = through.filter(|listener| listener.socket.is_some_and(|at| !at.ip().is_unspecified()));
                    let local_ip = || Text::from(local.ip().to_canonical().to_string());
                    (bound.map_or_else(local_ip, |listener| listener.host.clone()), local.port())
                }
                (None, None) => (Text::from_static("localhost"), 0),
            };
            Reachable { id: self.context.node.id, host, port, rack }
        };
        let mut brokers = Vec::new();
        for broker in self.context.image.brokers().filter(|broker| shown(broker)) {
            if broker.id == self.context.node.id {
                brokers.push(own(broker.rack.clone()));
            } else if let Some(endpoint) = self.endpoint_for(broker, through) {
                let (host, port) = (endpoint.host.clone(), endpoint.port);
                brokers.push(Reachable { id: broker.id, host, port, rack: broker.rack.clone() });
            }
        }
        // A broker lists itself even before its registration is committed.
        if !brokers.iter().any(|broker| broker.id == self.context.node.id) {
            brokers.push(own(self.context.node.rack.clone()));
        }
        brokers
    }
}
