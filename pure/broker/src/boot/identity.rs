//! Decides which cluster a starting node belongs to, and how a new node joins the quorum.

use crate::boot::{BootError, Start, stored_image};
use crate::founding::{backed_up_cluster_id, derived_cluster_id, is_founded_by};
use crate::log_dir::{Joining, MetaProperties, Owner, Scan};
use log::DynDisk;
use remote::{Bucket, rehearsal};
use types::{NodeId, Rng, Text, Uuid};

pub(super) struct Identity {
    pub owner: Owner,
    /// The node is new in an existing cluster.
    pub must_catch_up: bool,
    pub joining: Joining,
}

/// From the metadata directory, or from the settings and other nodes if that is new. Writes nothing.
pub(super) fn identity(
    start: &Start,
    disk: &DynDisk,
    scan: &Scan,
    bucket: Option<&dyn Bucket>,
    rng: &mut Rng,
) -> Result<Identity, BootError> {
    let (node_id, overview) = (start.settings.node_id(), &scan.overview);
    let in_zookeeper = start.in_zookeeper.is_some() && !overview.has_metadata_log;
    let configured = start.settings.get(setting!("vltava.cluster.id")).filter(|id| !id.is_empty());
    let names = |id: &Text, found: &Text| id == found || rehearsal::source(found) == Some(id.as_str());
    let check = |holder: &str, found: &Text| match configured.filter(|id| !names(id, found)) {
        Some(id) => Err(BootError(format!(
            "{holder} has the cluster id {found}, but vltava.cluster.id (CLUSTER_ID) is {id}. Correct or remove the setting"
        ))),
        None => Ok(()),
    };
    let Some(properties) = scan.properties(node_id) else {
        start.join_cluster_id.iter().try_for_each(|id| check("the cluster to join", id))?;
        let cluster_id = match start.join_cluster_id.as_ref().or(configured) {
            Some(joined) => joined.clone(),
            None => unnamed_cluster_id(start, bucket, rng)?,
        };
        let (must_catch_up, joining) = joining(start, is_backed_up(start, bucket, &cluster_id));
        return Ok(Identity { owner: Owner { node_id, cluster_id, in_zookeeper }, must_catch_up, joining });
    };
    let path = overview.path(MetaProperties::FILE);
    let cluster_id = Text::from(properties.cluster_id().ok_or_else(|| BootError(format!("{path} has no cluster.id")))?);
    check(&path, &cluster_id)?;
    if let Some(other) = start.join_cluster_id.as_ref().filter(|id| **id != cluster_id) {
        let directory = overview.path("");
        if !start.join.is_empty() && rehearsal::source(other).is_some() {
            return Err(BootError(format!(
                "{directory} belongs to cluster {cluster_id}, but --join names the restored cluster {other}. To join, start \
                 with an empty directory"
            )));
        }
        let is_alone = || stored_image(disk).is_some_and(|image| image.brokers().all(|broker| broker.id == node_id));
        // A member of a larger cluster starts anyway: then it is the other node that is mistaken.
        if !start.join.is_empty() && is_alone() {
            return Err(BootError(format!(
                "{directory} belongs to the single-node cluster {cluster_id}, but --join names cluster {other}. To join, start \
                 with an empty directory"
            )));
        }
        if start.in_zookeeper.is_some() {
            return Err(BootError(format!(
                "{directory} belongs to cluster {cluster_id}, but zookeeper.connect names cluster {other}"
            )));
        }
    }
    Ok(Identity { owner: Owner { node_id, cluster_id, in_zookeeper }, must_catch_up: false, joining: Joining::Settled })
}

/// The id of a new node that was given none. The server always gives one to several voters, unless the bucket has it.
fn unnamed_cluster_id(start: &Start, bucket: Option<&dyn Bucket>, rng: &mut Rng) -> Result<Text, BootError> {
    let Some(derived) = derived_cluster_id(&start.voters) else { return Ok(Uuid::random(rng).to_string().into()) };
    let Some(bucket) = bucket.filter(|_| !start.is_formatted) else { return Ok(derived) };
    Ok(backed_up_cluster_id(&start.voters, bucket).map_err(BootError)?.unwrap_or(derived))
}

/// Whether a new node must catch up with an existing quorum, and whether it should become a voter there.
fn joining(start: &Start, is_backed_up: bool) -> (bool, Joining) {
    if start.in_zookeeper.is_some() || start.join_cluster_id.is_none() && !is_backed_up {
        return (false, Joining::Settled);
    }
    // The first voters of a new cluster also learn its id from each other.
    let is_own = start.join_cluster_id.as_ref().is_some_and(|id| is_founded_by(id, &start.voters));
    let must_catch_up = is_backed_up || !start.join.is_empty() || !is_own;
    // After a restore, the setting still says which nodes vote, although `start.voters` omits its outdated addresses.
    let entries = start.settings.get(setting!("controller.quorum.voters")).iter();
    let configured = entries.filter_map(|entry| entry.split_once('@')?.0.trim().parse().ok().map(NodeId));
    let is_listed = start.voters.iter().map(|(id, ..)| *id).chain(configured).any(|id| id == start.settings.node_id());
    let may_vote = !start.is_controller_alone || start.settings.get(setting!("controller.quorum.auto.join.enable"));
    let is_newcomer = is_listed || may_vote && !start.join.is_empty();
    (must_catch_up, if is_newcomer { Joining::Newcomer } else { Joining::Settled })
}

/// Whether the bucket shows that the cluster of these static voters exists. If they formed it again after losing their
/// disks, a restored node would later replace whatever they had acknowledged. A new node has already proved that it can
/// list the bucket.
fn is_backed_up(start: &Start, bucket: Option<&dyn Bucket>, cluster_id: &str) -> bool {
    start.voters.len() > 1 && bucket.is_some_and(|bucket| remote::cluster::require_backup(bucket, cluster_id).is_ok())
}
