//! Plans the recovery of a lost metadata quorum, or of a damaged metadata log, from the directories of a stopped node.

use crate::config::{Address, Config};
use crate::network::discovery;
use crate::offline::inspect;
use broker::types::NodeId;
use broker::{MetadataRepair, Recovery};

/// `None` unless the node is the only voter, and its metadata log is damaged. The plan keeps the metadata directory locked.
pub fn plan_metadata_repair(config: &Config) -> Result<Option<MetadataRepair>, String> {
    let voters = Vec::from_iter(config.voters.iter().map(|(id, _)| NodeId(*id)));
    let listener = broker::controller_listener(&config.settings);
    MetadataRepair::plan(&inspect::claim(&config.data_dirs)?, &voters, listener.as_ref())
}

/// The plan, which keeps the metadata directory locked, and the addresses of other voters that still accept connections.
pub fn plan_recovery(config: &Config, lost: Option<&[i32]>) -> Result<(Recovery, Vec<Address>), String> {
    let disks = inspect::claim(&config.data_dirs)?;
    let lost = lost.map(|ids| ids.iter().copied().map(NodeId).collect());
    let plan = Recovery::plan(&disks, broker::controller_listener(&config.settings).as_ref(), lost)?;
    let mut addresses = Vec::new();
    for (id, recorded) in &plan.removed {
        let recorded = recorded.as_ref().map(|at| Address { host: at.host.to_string(), port: at.port });
        let configured = config.voters.iter().find(|(listed, _)| *listed == id.0).map(|(_, address)| address.clone());
        addresses.push(recorded.or(configured).ok_or_else(|| {
            format!(
                "voter {id} of this static quorum has no known address: give the node's configuration with --config"
            )
        })?);
    }
    Ok((plan, discovery::listening(addresses)))
}
