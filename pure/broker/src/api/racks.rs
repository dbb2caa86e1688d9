//! What Produce, Fetch and ShareFetch need of racks: whether followers serve consumers, and counting bytes by the peer's rack.

use super::{Request, Shard};
use crate::interface::rack_traffic::{Flow, Locality};
use types::{NodeId, TopicPartition};
use wire::{ProduceRequest, Records};

/// Some clients of this Fetch version, such as librdkafka 2.0, keep retrying a follower that refuses them.
const STICKY_VERSION: i16 = 11;

/// Whether a consumer goes elsewhere if this replica tells it to.
pub(super) fn may_redirect(shard: &Shard, version: i16, partition: TopicPartition) -> bool {
    version > STICKY_VERSION
        || shard.context.image.partition(partition).is_some_and(|it| it.leader == Some(shard.context.node.id))
}

/// It looks up a setting and the image, so call it only for a request that has a rack.
pub(super) fn fetches_from_followers(shard: &Shard, version: i16) -> bool {
    let settings = &shard.context.settings.values;
    (version > STICKY_VERSION || settings.get(setting!("replica.selector.class")).is_some())
        && shard.context.image.fetches_from_followers(settings)
}

/// Counts the records of one response. `client_rack` may be empty.
pub(super) fn count_fetched(
    shard: &mut Shard,
    request: &Request,
    follower: Option<NodeId>,
    client_rack: &str,
    bytes: u64,
) {
    let Some(own) = &shard.context.node.rack else { return };
    let (flow, locality) = match follower {
        Some(node) => {
            let rack = shard.context.image.broker(node).and_then(|broker| broker.rack.as_deref());
            (Flow::Replicate, Locality::between(own, rack.unwrap_or_default()))
        }
        None => {
            // The address comes first, so that a wrong `client.rack` shows as traffic between racks.
            let by_address = shard.connections.locality(&shard.context, request.slot.connection);
            (Flow::Consume, by_address.unwrap_or_else(|| Locality::between(own, client_rack)))
        }
    };
    count(shard, flow, locality, bytes);
}

/// Rejected records count too, because they have crossed the network.
pub(super) fn count_produced(shard: &mut Shard, request: &Request, body: &ProduceRequest) {
    if shard.context.node.rack.is_none() {
        return;
    }
    let sizes = body.topic_data.iter().flat_map(|topic| &topic.partition_data).map(|data| match &data.records {
        Some(Records::Bytes(records)) => records.len() as u64,
        Some(Records::External { .. }) | None => 0,
    });
    let locality = shard.connections.locality(&shard.context, request.slot.connection);
    count(shard, Flow::Produce, locality.unwrap_or(Locality::Unknown), sizes.sum());
}

fn count(shard: &mut Shard, flow: Flow, locality: Locality, bytes: u64) {
    shard.context.metrics.rack_bytes.add(flow, locality, bytes);
    shard.connections.usage.add_rack_bytes(flow, locality, bytes);
}
