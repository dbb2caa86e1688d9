//! Refuses clusters with tiered topics. This broker sees only local segments, so it would raise the log start offset, and Kafka
//! would delete the remote segments below that offset after a rollback.

use super::image_of;
use bytes::Bytes;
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

/// Checks the records of a starting node's metadata log, or the reason why they cannot be read.
pub(super) fn check(records: Result<Vec<Bytes>, String>, settings: &Settings) -> Result<(), String> {
    match records.and_then(read) {
        Ok(topics) => refuse_tiered(&topics),
        Err(why) if settings.boolean(SYSTEM_ENABLE) => Err(format!(
            "cannot check for tiered topics: {why}. Start and stop Kafka once, or remove {SYSTEM_ENABLE} if no topic has \
             {REMOTE_STORAGE}=true; nothing was changed"
        )),
        // Kafka tiers nothing without that setting. Log recovery truncates a torn tail or reports the damage.
        Err(_) => Ok(()),
    }
}

fn read(records: Vec<Bytes>) -> Result<BTreeSet<String>, String> {
    // Most clusters never had the setting, and need not build their image twice.
    let name = REMOTE_STORAGE.as_bytes();
    let mentions = |record: &Bytes| record.windows(name.len()).any(|bytes| bytes == name);
    if !records.iter().any(mentions) {
        return Ok(BTreeSet::new());
    }
    Ok(topics(&image_of(records)?))
}
