//! Refuses clusters with tiered topics. This broker sees only local segments, so it would raise the log start offset, and Kafka
//! would delete the remote segments below that offset after a rollback.

use super::image_of;
use crate::replicas::has_metadata_log;
use bytes::Bytes;
use log::Disk;
use metadata::Image;
use metadata::config::{Resource, Settings};
use metadata::zookeeper::{REMOTE_STORAGE, refuse_tiered};
use std::collections::BTreeSet;
use types::Text;

const SYSTEM_ENABLE: &str = "remote.log.storage.system.enable";

/// The topics that may have records in Kafka's remote tier.
pub(super) fn topics(image: &Image) -> BTreeSet<String> {
    let is_tiered = |name: &&Text| {
        let value = image.overrides(&Resource::topic((*name).clone())).and_then(|set| set.get(REMOTE_STORAGE));
        value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    };
    image.topics().map(|topic| &topic.name).filter(is_tiered).map(ToString::to_string).collect()
}

/// Checks the metadata log of a starting node, without writing anything.
pub(crate) fn check<D: Disk, E>(disks: &[Result<D, E>], settings: &Settings) -> Result<(), String> {
    let Some(disk) = disks.iter().flatten().find(|disk| has_metadata_log(*disk)) else { return Ok(()) };
    match read(disk) {
        Ok(topics) => refuse_tiered(&topics),
        Err(why) if settings.boolean(SYSTEM_ENABLE) => Err(format!(
            "cannot check for tiered topics: {why}. Start and stop Kafka once, or remove {SYSTEM_ENABLE} if no topic has \
             {REMOTE_STORAGE}=true; nothing was changed"
        )),
        // Kafka tiers nothing without that setting. Log recovery truncates a torn tail or reports the damage.
        Err(_) => Ok(()),
    }
}

fn read<D: Disk>(disk: &D) -> Result<BTreeSet<String>, String> {
    let records = quorum::read_at_rest(disk)?;
    // Most clusters never had the setting, and need not build their image twice.
    let name = REMOTE_STORAGE.as_bytes();
    let mentions = |record: &Bytes| record.windows(name.len()).any(|bytes| bytes == name);
    if !records.iter().any(mentions) {
        return Ok(BTreeSet::new());
    }
    Ok(topics(&image_of(records)?))
}
