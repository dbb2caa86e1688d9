//! How a node joined a restored cluster. A restart needs that before the metadata log has any record, and may lack `--join`.

use crate::config::Address;
use broker::MetaProperties;
use broker::log::{Disk, DynDisk};
use std::path::Path;

const FILE: &str = ".vltava_joined.properties";

pub(super) struct JoinRecord {
    pub cluster_id: String,
    /// Nodes that responded with that id.
    pub servers: Vec<Address>,
    /// The value of `controller.quorum.voters` at that time.
    pub voters: String,
}

impl JoinRecord {
    /// The record of another cluster is a leftover: `rm DIR/*` keeps hidden files.
    pub fn read(directory: &Path, cluster_id: &str) -> Option<JoinRecord> {
        let entries = MetaProperties::parse(&std::fs::read(directory.join(FILE)).ok()?);
        let get = |name: &str| entries.entries().find(|(known, _)| *known == name).map(|(_, value)| value);
        Some(JoinRecord {
            cluster_id: entries.cluster_id().filter(|id| *id == cluster_id)?.to_owned(),
            servers: get("servers")?.split(',').map(Address::parse).collect::<Result<_, _>>().ok()?,
            voters: get("voters")?.to_owned(),
        })
    }

    pub fn write(&self, disk: &DynDisk) -> Result<(), String> {
        let servers = Vec::from_iter(self.servers.iter().map(Address::to_string)).join(",");
        let text = format!("cluster.id={}\nservers={servers}\nvoters={}\n", self.cluster_id, self.voters);
        disk.write_small(FILE, text.as_bytes(), true).map_err(|error| error.message)
    }
}
