//! The id of a cluster that several voters found together, and what they report while they wait for each other.
//!
//! One voter generates the id, and the others learn it from that one. It ends with a checksum of its random part and the
//! voters' ids and addresses. An empty voter thereby tells the cluster of its own voter list, in whose first election it
//! must vote, from one that began elsewhere, such as a static quorum of Kafka, with which it must first catch up.

use remote::Bucket;
use std::hash::Hasher;
use types::{NodeId, Rng, Text, Uuid};

/// The id, host and port of each initial voter.
type Voters = [(NodeId, Text, u16)];

/// Left in a log directory by `kafka-storage format`, and removed by the node's first start.
pub const FORMATTED: &str = ".vltava_formatted";
const RANDOM_BYTES: usize = 10;

/// An id that no earlier cluster of these voters had.
#[must_use]
pub fn new_cluster_id(voters: &Voters, seed: u64) -> Text {
    with_checksum(Uuid::random(&mut Rng::new(seed)), voters).to_string().into()
}

/// The id that earlier releases gave to every cluster of these voters, and that they agree on without communicating.
pub(crate) fn derived_cluster_id(voters: &Voters) -> Option<Text> {
    (voters.len() > 1).then(|| Uuid::random(&mut Rng::new(hash(voters, &[]))).to_string().into())
}

pub(crate) fn is_founded_by(cluster_id: &str, voters: &Voters) -> bool {
    Uuid::parse(cluster_id).is_some_and(|id| id == with_checksum(id, voters))
        || derived_cluster_id(voters).is_some_and(|derived| *derived == *cluster_id)
}

/// A cluster of these voters that has a backup in the bucket. They must wait for its restore instead of founding another.
pub fn backed_up_cluster_id(voters: &Voters, bucket: &dyn Bucket) -> Result<Option<Text>, String> {
    let ids = remote::cluster::clusters(bucket).map_err(|error| error.message)?;
    Ok(ids.into_iter().find(|id| is_founded_by(id, voters)).map(Text::from))
}

/// Why an empty node waits for these voters, and each way out.
#[must_use]
pub fn waiting_text(unconfirmed: &[NodeId]) -> String {
    let ids = Vec::from_iter(unconfirmed.iter().map(NodeId::to_string)).join(", ");
    format!(
        "this node's data directory is empty, and a new cluster forms only when all voters are running and empty. Waiting for \
         voters: {ids}. Start any that are down. If the cluster has run before, mount this node's disk; if most voters have lost their \
         disks, run `vltava cluster recover` on a survivor. To create a cluster without those voters, remove them from \
         --voters (controller.quorum.voters) and add them later with --join"
    )
}

fn with_checksum(Uuid(mut bytes): Uuid, voters: &Voters) -> Uuid {
    let (random, checksum) = bytes.split_at_mut(RANDOM_BYTES);
    let length = checksum.len();
    checksum.copy_from_slice(&Rng::new(hash(voters, random)).next_u64().to_be_bytes()[..length]);
    Uuid(bytes)
}

fn hash(voters: &Voters, salt: &[u8]) -> u64 {
    let mut sorted: Vec<String> = voters.iter().map(|(id, host, port)| format!("{id}@{host}:{port}")).collect();
    sorted.sort();
    let mut hasher = types::FixedHasher::default();
    hasher.write(sorted.join(",").as_bytes());
    hasher.write(salt);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_founding_has_another_id_that_only_its_voters_recognize() {
        let voters = |ids: [i32; 3]| ids.map(|id| (NodeId(id), Text::from(format!("host{id}")), 9092));
        let own = voters([1, 2, 3]);
        let ids = [new_cluster_id(&own, 1), new_cluster_id(&own, 2), derived_cluster_id(&own).unwrap()];
        assert!(ids[0] != ids[1] && ids[0] != ids[2]);
        for id in &ids {
            assert!(is_founded_by(id, &voters([3, 1, 2])) && !is_founded_by(id, &voters([1, 2, 4])), "{id}");
        }
        assert!(!is_founded_by("q1Sh-9_ISia_zwGINzRvyQ", &own) && !is_founded_by("my-cluster", &own));
    }
}
