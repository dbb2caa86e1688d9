//! Selects the broker endpoints that responses advertise: those of the listener that the client connected to.

use crate::interface::ConnId;
use crate::interface::node::Listener;
use crate::shard::Shard;
use metadata::{Broker, Endpoint};
use types::{NodeId, Text};

/// What clients are told where there is no controller for them; they ask again.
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
    /// The brokers that are alive, as the client of this connection can reach them.
    pub(crate) fn reachable_brokers(&self, connection: ConnId) -> Vec<Reachable> {
        self.as_reached(connection, metadata::Broker::is_alive)
    }

    /// As clients are to know them: also those that were alive a moment ago.
    pub(crate) fn known_brokers(&self, connection: ConnId) -> Vec<Reachable> {
        self.as_reached(connection, |broker| {
            broker.is_alive() || self.replication.left_lately(&self.context, broker.id)
        })
    }

    /// Whom a client who is told of these brokers asks for changes. It looks for that node among them and waits where it
    /// is missing: the controller may be no broker, be too new or lack the client's listener. Any other will do then, as
    /// each broker passes on what it is asked.
    pub(crate) fn controller_among(&self, brokers: &[Reachable]) -> NodeId {
        let is_told = |node: &NodeId| brokers.iter().any(|broker| broker.id == *node);
        let best = self.membership.controller().into_iter().chain([self.context.node.id]).find(is_told);
        best.or_else(|| brokers.first().map(|any| any.id)).unwrap_or(NO_CONTROLLER)
    }

    /// Those that lack the listener which this client came through: it cannot reach them.
    pub(crate) fn brokers_out_of_reach(&self, connection: ConnId) -> Vec<NodeId> {
        let through = self.came_through(connection);
        let others = self.context.image.brokers().filter(|broker| broker.id != self.context.node.id);
        others.filter(|broker| self.endpoint_for(broker, through).is_none()).map(|broker| broker.id).collect()
    }

    /// Whether the connection came through a controller listener.
    pub(crate) fn is_controller_endpoint(&self, connection: ConnId) -> bool {
        let controller_listeners = self.context.settings.values.list("controller.listener.names");
        let is_named =
            |listener: &Listener| controller_listeners.iter().any(|it| it.eq_ignore_ascii_case(&listener.name));
        self.came_through(connection).is_none_or(is_named)
    }

    /// The listener that a client came through; none where that is one for other nodes.
    fn came_through(&self, connection: ConnId) -> Option<&Listener> {
        let local = self.connections.peer(connection)?.local;
        self.context.node.listener_at(local)
    }

    /// Where those reach a broker who came here through this listener.
    pub(crate) fn endpoint_for<'a>(&self, broker: &'a Broker, through: Option<&Listener>) -> Option<&'a Endpoint> {
        match through {
            Some(listener) => broker.endpoint(&listener.name),
            None => self.context.node.endpoint_of(broker),
        }
    }

    /// As a client of this connection can reach it, if it can.
    pub(crate) fn reached_by(&self, connection: ConnId, broker: &Broker) -> Option<Reachable> {
        let Endpoint { host, port, .. } = self.endpoint_for(broker, self.came_through(connection))?.clone();
        Some(Reachable { id: broker.id, host, port, rack: broker.rack.clone() })
    }

    fn as_reached(&self, connection: ConnId, shown: impl Fn(&Broker) -> bool) -> Vec<Reachable> {
        let local = self.connections.peer(connection).map(|peer| peer.local);
        let through = self.came_through(connection);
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
        // Before its own registration is committed a broker knows itself all the same.
        if !brokers.iter().any(|broker| broker.id == self.context.node.id) {
            brokers.push(own(self.context.node.rack.clone()));
        }
        brokers
    }
}
