//! What keeps traffic within a rack: follower fetching, a topic's leader rack, and the racks of client networks.
//!
//! A leader rack is a rule of elections. It does not depend on the order of the replicas, so no reassignment can undo it.
//!
//! Healing and balancing move a replica into a leader rack that has none, and keep one there if a broker can take it. A
//! drain and a change of the replication factor also keep it. Such a topic's leaders do not count when leaders are
//! evened out.
//!
//! Follower fetching is the default in a cluster whose first broker registered with a rack. Kafka does not know that
//! default, so after a rollback it needs `replica.selector.class`.
//!
//! A client's rack comes from the first match among up to 256 `vltava.rack.networks`. Behind a proxy or NAT, that is
//! the proxy's address. Only a consumer's fetch can name a rack otherwise. Only the broker that serves a request counts
//! its record batches, without protocol overhead, the metadata log, repairs or the bucket.

use crate::acl::Cidr;
use crate::config::{Overrides, Settings};
use crate::{Image, Partition, Record, Topic, cluster_state};
use types::{NodeId, Text};

/// A topic's setting: the rack whose replicas should lead.
pub const LEADER_RACK: &str = "vltava.leader.rack";
/// A broker's setting: `CIDR:RACK` pairs.
pub const NETWORKS: &str = "vltava.rack.networks";
/// A request with records is compared with each.
const NETWORKS_MAX: usize = 256;
/// Exists in a cluster that was created with racks.
const FOLLOWER_FETCHING: &str = "vltava.follower.fetching";

impl Image {
    /// Whether leaders send consumers to a replica in their rack (KIP-392). That adds one network hop of latency,
    /// because a follower learns the high watermark after the leader.
    #[must_use]
    pub fn fetches_from_followers(&self, settings: &Settings) -> bool {
        match settings.get(setting!("replica.selector.class")) {
            Some(selector) => selector.ends_with("RackAwareReplicaSelector"),
            None => cluster_state::get_text(self, FOLLOWER_FETCHING).is_some(),
        }
    }

    #[must_use]
    pub fn leader_rack(&self, topic: &Topic) -> Option<&str> {
        leader_rack(self.topic_overrides(&topic.name))
    }

    /// The fittest replica in the topic's leader rack, or without any, the first replica.
    #[must_use]
    pub fn preferred_leader(&self, partition: &Partition, leader_rack: Option<&str>) -> Option<NodeId> {
        let in_rack = partition.replicas.iter().filter(|node| self.is_in_rack(**node, leader_rack));
        let best = in_rack.min_by_key(|node| (!partition.isr.contains(node), self.fitness(partition, **node)));
        best.or(partition.replicas.first()).copied()
    }

    /// False without a rack.
    pub(crate) fn is_in_rack(&self, node: NodeId, rack: Option<&str>) -> bool {
        rack.is_some() && self.broker(node).is_some_and(|broker| broker.rack.as_deref() == rack)
    }
}

pub(crate) fn leader_rack(configs: &Overrides) -> Option<&str> {
    configs.get(LEADER_RACK).map(|rack| rack.trim()).filter(|rack| !rack.is_empty())
}

/// Makes follower fetching the default of a new cluster, if its first broker has a rack.
pub(crate) fn follower_fetching_record(created: &Image) -> Option<Record> {
    let has_racks = created.brokers().any(|broker| broker.is_vltava() && broker.rack.is_some());
    has_racks.then(|| cluster_state::record(FOLLOWER_FETCHING, Some(1)))
}

/// Parses `CIDR:RACK`. Both may contain colons, but a prefix length does not.
#[must_use]
pub fn parse_network(entry: &str) -> Option<(Cidr, &str)> {
    let (_, rack) = entry.split_once('/')?.1.split_once(':')?;
    let range = Cidr::parse(entry.strip_suffix(rack)?.strip_suffix(':')?)?;
    Some((range, rack.trim())).filter(|(_, rack)| !rack.is_empty())
}

pub(crate) fn check_networks(entries: &[Text]) -> Result<(), String> {
    if entries.len() > NETWORKS_MAX {
        return Err(format!("at most {NETWORKS_MAX} networks are allowed"));
    }
    let invalid = entries.iter().find(|entry| parse_network(entry).is_none());
    invalid.map_or(Ok(()), |entry| Err(format!("`{entry}` is not CIDR:RACK, such as 10.0.1.0/24:zone-a")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{Ipv4Addr, Ipv6Addr};

    #[test]
    fn a_network_is_split_after_its_prefix_length() {
        let mut rng = types::Rng::new(1);
        for rack in ["a", "eu:1", "/dc/1:2", "žďár"].into_iter().cycle().take(1000) {
            let range = match rng.one_in(2) {
                true => {
                    format!("{}/{}", Ipv6Addr::from_bits(u128::from(rng.next_u64()) << rng.below(65)), rng.below(129))
                }
                false => format!("{}/{}", Ipv4Addr::from_bits(rng.below(1 << 32).try_into().unwrap()), rng.below(33)),
            };
            assert_eq!(parse_network(&format!("{range}:{rack}")), Some((Cidr::parse(&range).unwrap(), rack)));
        }
    }

    #[test]
    fn invalid_networks_are_refused() {
        let many = Vec::from_iter((0..=NETWORKS_MAX).map(|rack| format!("::/0:{rack}"))).join(",");
        for value in ["a", "10.0.0.0/8", "10.0.0.0/8:", "10.0.0.0/33:a", "10.0.0.1:a", "a:10.0.0.0/8", &many] {
            assert!(Settings::read([(NETWORKS, value)]).is_err(), "{value}");
        }
        assert!(Settings::read([(NETWORKS, "10.0.0.0/8:a, fd00::/8:b")]).is_ok());
    }
}
