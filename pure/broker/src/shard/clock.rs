//! Gives each input the cluster's time, and exchanges the clock readings from which `clock_check` decides it.

use crate::clock_check::{PEERS_MAX, Response, TIMEOUT_MS};
use crate::interface::Message;
use crate::interface::clock::{Clock, ClusterTime, Reading, STEP_MS, TOLERANCE_MS};
use crate::interface::rpc::{Rpc, RpcChannel, software_request};
use crate::shard::Shard;
use types::codec::TaggedFields;
use types::{Now, ShardId};

impl Shard {
    /// A step of the system clock has no effect until other nodes confirm it.
    pub(super) fn advance_time(&mut self, system: Now) {
        self.context.set_system_time(system);
        let ClusterTime::Compared { estimate, until } = self.context.time else { return };
        if system.at > until {
            self.set_time(ClusterTime::Unverified { since: system.at });
        } else if !Clock::of(system).is_within(STEP_MS, estimate.clock) {
            self.context.now.wall = estimate.clock.time_at(system.at);
            if self.clock_check.is_stepped(&self.context) {
                self.compare_clocks();
            }
        }
    }

    pub(super) fn set_time(&mut self, time: ClusterTime) {
        let last = std::mem::replace(&mut self.context.time, time);
        self.advance_time(Now { wall: self.context.system_time, ..self.context.now });
        if last.uncertainty_ms() != self.context.time.uncertainty_ms() && self.membership.knows_image() {
            self.replicas.reconfigure(&mut self.context);
            self.coordinators.configure(&self.context);
        }
    }

    /// Begins a comparison on shard 0, if one is due.
    pub(super) fn compare_clocks(&mut self) {
        let is_ready = self.context.me == ShardId(0) && self.membership.knows_image() && !self.context.stopping;
        if !is_ready || self.clock_check.is_running() || !self.clock_check.is_due(&self.context) {
            return;
        }
        let peers = self.membership.vltava_peers(&self.context);
        let has_fenced_peers = peers.values().any(Option::is_none);
        let peers = Vec::from_iter(peers.into_iter().filter_map(|(node, to)| Some((node, to?))).take(PEERS_MAX));
        self.clock_check.begin(&self.context, peers.len(), has_fenced_peers);
        let request = &software_request(self.context.clock_reading().to_fields(self.context.now.at));
        for (node, to) in peers {
            let rpc = Rpc::probe(&to, RpcChannel::Clock, request, TIMEOUT_MS);
            self.send_rpc(&rpc, move |shard, result| {
                let response = result.map_or(Response::Failed, |response| {
                    Reading::from_fields(&response.unknown_tagged_fields, shard.context.now.at)
                        .map_or(Response::Unsupported, Response::Reading)
                });
                shard.clock_check.receive(&shard.context, node, response);
                shard.decide_time();
            });
        }
        self.decide_time();
    }

    fn decide_time(&mut self) {
        let Some(time) = self.clock_check.decide(&self.context) else { return };
        if time != self.context.time {
            self.context.broadcast(|| Message::Time(time));
            self.set_time(time);
        }
        if self.clock_check.is_settled(&self.context) {
            self.peers.close_idle(&mut self.context, RpcChannel::Clock);
        }
    }

    /// This node's reading, if the request has the sender's. Anyone can send one, so it only prompts a comparison.
    pub(crate) fn exchange_clocks(&mut self, request: &TaggedFields) -> TaggedFields {
        let (own, now) = (self.context.clock_reading(), self.context.now.at);
        let Some(other) = Reading::from_fields(request, now) else { return TaggedFields::default() };
        if !own.confirmed.is_some_and(|clock| clock.is_within(TOLERANCE_MS, other.system)) {
            self.context.send_to_shard(ShardId(0), Message::CompareClocks);
        }
        own.to_fields(now)
    }
}
