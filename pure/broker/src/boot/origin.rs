//! Whether a stopped node belongs to a restored cluster, and what separates a rehearsal from its source. Every function blocks.

use crate::log_dir::offline;
use crate::takeover::image_of;
use log::DynDisk;
pub use metadata::backup_history::FORK_OFFSETS;
use metadata::config::Settings;
use quorum::Endpoint;
use remote::cluster::{self, Backup};
use remote::{Bucket, ErrorKind, rehearsal};
use types::{Rng, Uuid};

/// How a cluster relates to the one that it was restored from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The source is gone.
    Replacement,
    /// The source may still run.
    Rehearsal,
}

/// What a node's metadata log shows.
#[derive(Debug, Default)]
pub struct Stored {
    /// `None` unless the cluster was restored.
    pub origin: Option<Origin>,
    /// The node's address as a voter.
    pub endpoint: Option<Endpoint>,
}

/// A log that cannot be read is left to `boot`, which recovers or reports it.
pub fn read(disk: &DynDisk, settings: &Settings) -> Option<Stored> {
    let log = quorum::read_stored(disk, super::controller_listener(settings).as_ref()).ok()?;
    let image = image_of(log.records).ok()?;
    let origin = match image.borrows_bucket() {
        true => Some(Origin::Rehearsal),
        false => (image.restored_offset() > 0).then_some(Origin::Replacement),
    };
    let endpoint = log.voters.and_then(|voters| Some(voters.get(settings.node_id())?.endpoint.clone()));
    Some(Stored { origin, endpoint })
}

/// Gives a node that was just restored read-only a cluster id of its own.
pub fn begin_rehearsal(disk: &DynDisk, source: &str, rng: &mut Rng) -> Result<(), String> {
    let cluster_id = rehearsal::cluster_id(source, Uuid::random(rng));
    offline::change_all(std::slice::from_ref(disk), |overview| offline::rename_cluster(overview, &cluster_id))
}

/// Every address of the source's nodes, from its newest readable backup.
pub fn source_endpoints(bucket: &dyn Bucket, cluster_id: &str) -> Result<Vec<Endpoint>, String> {
    for (_, key) in cluster::backups(bucket, cluster_id).map_err(|error| error.message)? {
        let image = match Backup::read(bucket, &key) {
            Ok(backup) => image_of(backup.records)?,
            Err(error) if matches!(error.kind, ErrorKind::Corrupt | ErrorKind::NotFound) => continue,
            Err(error) => return Err(error.message),
        };
        let brokers = image.brokers().flat_map(|it| &it.endpoints).map(|it| (&it.host, it.port));
        let controllers = image.controllers().flat_map(|it| &it.end_points).map(|it| (&it.host, it.port));
        return Ok(brokers.chain(controllers).map(|(host, port)| Endpoint { host: host.clone(), port }).collect());
    }
    Ok(Vec::new())
}
