//! The damaged metadata log of the only voter: the refusal to start with it, and its offline repair.

use crate::log_dir::has_metadata_log;
use log::{DynDisk, Trust};
use metadata::Image;
use quorum::{Salvage, SalvageConfig, SnapshotId, Stored};
use types::{NodeId, Text};

/// The most findings in an error message.
const FINDINGS_MAX: usize = 3;

/// A planned repair, which recovers every record. Nothing is written before `apply`.
pub struct MetadataRepair {
    pub cluster_id: String,
    pub node: NodeId,
    pub end: SnapshotId,
    /// What is wrong with which file.
    pub findings: Vec<String>,
    /// The recovered metadata.
    pub image: Image,
    disk: DynDisk,
    stored: Stored,
}

impl MetadataRepair {
    /// `None` if the log is intact, or if the node is not the only voter. Fails if records are lost. `voters` are the configured ones.
    pub fn plan(
        disks: &[DynDisk],
        voters: &[NodeId],
        listener: Option<&Text>,
    ) -> Result<Option<MetadataRepair>, String> {
        let Some(disk) = disks.iter().find(|disk| has_metadata_log(disk)).cloned() else { return Ok(None) };
        let (cluster_id, node, _) = crate::recovery::identity(&disk)?;
        let config = SalvageConfig { node, voters, listener, trust: Trust::Killed };
        let Some(Salvage { findings, stored }) = Salvage::read(&disk, &config)? else { return Ok(None) };
        let mut stored = stored.map_err(|loss| refusal(&findings, &loss))?;
        crate::takeover::compatibility::check_records(&stored.records)?;
        let image =
            crate::takeover::image_of(std::mem::take(&mut stored.records)).map_err(|why| refusal(&findings, &why))?;
        Ok(Some(MetadataRepair { cluster_id, node, end: stored.end, findings, image, disk, stored }))
    }

    /// Returns the directory that keeps the damaged files.
    pub fn apply(&self) -> Result<String, String> {
        Salvage::replace(&self.disk, &self.stored, self.image.encoded_snapshot()).map_err(|error| error.to_string())
    }
}

/// Must precede the log's recovery, which may truncate it at the damage.
pub(crate) fn refuse_damage(disk: &DynDisk, config: &SalvageConfig<'_>) -> Result<(), String> {
    let Some(Salvage { findings, stored }) = Salvage::read(disk, config)? else { return Ok(()) };
    let advice = "run `vltava cluster recover` with this node's --config or --data-dir to repair it";
    Err(refusal(&findings, stored.err().as_deref().unwrap_or(advice)))
}

fn refusal(findings: &[String], conclusion: &str) -> String {
    let parts = Vec::from_iter(findings.iter().take(FINDINGS_MAX).map(String::as_str).chain([conclusion]));
    format!("the metadata log is damaged, and there is no other voter: {}; nothing was changed", parts.join("; "))
}
