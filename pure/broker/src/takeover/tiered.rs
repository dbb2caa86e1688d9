//! Refuses clusters whose remote records this node cannot read: those in the remote tier of a Kafka plugin, and those in a bucket
//! that is not configured. It would raise the log start offset, and Kafka would delete the remote segments below it after a rollback.

use super::{has_metadata_log, image_of};
use bytes::Bytes;
use log::DynDisk;
use metadata::Image;
use metadata::config::Settings;
use metadata::remote_storage::{self, ENABLE, URL};
use metadata::zookeeper::refuse_tiered;
use std::collections::BTreeSet;

const SYSTEM_ENABLE: &str = "remote.log.storage.system.enable";

/// The topics that may have records in Kafka's remote tier.
pub(super) fn topics(image: &Image) -> BTreeSet<String> {
    image.tiered_topics().filter(|_| !image.owns_tiered_topics()).map(ToString::to_string).collect()
}

/// The topics that may have records only in Vltava's bucket.
fn own_topics(image: &Image) -> BTreeSet<String> {
    image.tiered_topics().filter(|_| image.owns_tiered_topics()).map(ToString::to_string).collect()
}

/// Those, or all topics of a restored cluster that has not started.
pub(super) fn remote_topics(image: &Image) -> BTreeSet<String> {
    match image.is_newly_restored() {
        true => image.topics().map(|topic| topic.name.to_string()).collect(),
        false => own_topics(image),
    }
}

/// Checks the records of a starting node's metadata log, or the reason why they cannot be read.
pub(super) fn check(records: Result<Vec<Bytes>, String>, settings: &Settings) -> Result<(), String> {
    match records.and_then(read) {
        Ok(image) => check_image(&image, settings),
        Err(why) if settings.get(setting!(SYSTEM_ENABLE)) => Err(format!(
            "cannot check for tiered topics: {why}. Start and stop Kafka once, or remove {SYSTEM_ENABLE} if no topic has \
             {ENABLE}=true; nothing was changed"
        )),
        // Kafka tiers nothing without that setting. Log recovery truncates a torn tail or reports the damage.
        Err(_) => Ok(()),
    }
}

/// Checks the records of the metadata log in ZooKeeper. The broker reports a damaged log when it loads it.
pub fn check_tiered_topics(records: Vec<Bytes>, settings: &Settings) -> Result<(), String> {
    read(records).map_or(Ok(()), |image| check_image(&image, settings))
}

fn check_image(image: &Image, settings: &Settings) -> Result<(), String> {
    refuse_tiered(&topics(image))?;
    let topics = Vec::from_iter(own_topics(image));
    if topics.is_empty() || remote_storage::is_configured(settings) {
        return Ok(());
    }
    Err(format!(
        "{URL} is not set, but these topics are tiered: {}. Set it again; before removing it, run `vltava topic recall --all`",
        topics.join(", ")
    ))
}

/// Whether the cluster of these directories has used a bucket.
pub fn has_used_bucket(disks: &[DynDisk]) -> bool {
    let records = disks.iter().filter(|disk| has_metadata_log(disk)).filter_map(|disk| quorum::read_at_rest(disk).ok());
    records.flatten().any(|record| metadata::backup_history::names_writer(&record))
}

/// Refuses the first start of a restored node with another bucket than it was restored from. It blocks.
pub(crate) fn check_restored(cluster_id: &str, bucket: Option<&dyn remote::Bucket>) -> Result<(), String> {
    match bucket {
        None => Err(format!("{URL} is not set, but this node was restored and its records are in that bucket")),
        Some(bucket) => remote::cluster::require_backup(bucket, cluster_id).map_err(|error| {
            format!("this node was restored, and needs the bucket that it was restored from: {error}")
        }),
    }
}

/// An empty image if no topic was ever tiered. Most clusters then need not build their image twice.
fn read(records: Vec<Bytes>) -> Result<Image, String> {
    if records.iter().any(remote_storage::may_set_tiering) { image_of(records) } else { Ok(Image::default()) }
}
