//! Lists the other nodes that run Vltava.

use crate::context::Context;
use crate::interface::rpc::Address;
use crate::membership::Membership;
use std::collections::BTreeMap;
use types::NodeId;

impl Membership {
    /// The other brokers and voters, on shard 0. A broker has an address only if it is known to be unfenced, because in a
    /// restored copy the other addresses belong to the original cluster.
    pub fn vltava_peers(&mut self, context: &Context) -> BTreeMap<NodeId, Option<Address>> {
        let Some(controller_host) = &mut self.controller_host else { return BTreeMap::new() };
        let is_current = self.lifecycle.is_some() || controller_host.active.is_some();
        let brokers = controller_host.image().brokers().filter(|broker| broker.is_vltava());
        let brokers = brokers.map(|it| (it.id, context.node.address_of(it).filter(|_| is_current && !it.fenced)));
        let mut peers = BTreeMap::from_iter(brokers);
        if let Some(quorum) = controller_host.store.quorum() {
            for (id, at) in quorum.voter_endpoints().filter(|(id, _)| !context.image.is_kafka_controller(*id)) {
                peers.insert(id, Some(context.node.voter_address(at)));
            }
        }
        peers.remove(&context.node.id);
        peers
    }
}
