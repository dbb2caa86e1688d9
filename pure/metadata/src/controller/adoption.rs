//! The rules for a new topic that adopts the records that the bucket holds under its id.

use crate::api_error::refuse;
use crate::config::{Overrides, REMOTE_TOPIC_ID, Settings, TopicConfig};
use crate::image::{Image, Partition};
use crate::remote_storage::{self, READ_ONLY, URL};
use crate::{KafkaRelease, Refused, capability, names};
use types::{Text, TopicId};

pub(super) fn parse_id(text: &str) -> Result<TopicId, Refused> {
    // Kafka reserves low ids, such as that of the metadata log.
    match TopicId::parse(text).filter(|id| id.0[..8] != [0; 8]) {
        Some(id) => Ok(id),
        None => refuse!(INVALID_CONFIG, "{REMOTE_TOPIC_ID} must be a random topic id: 22 characters of Base64."),
    }
}

pub(super) fn check_cluster(image: &Image, settings: &Settings, kafka: Option<KafkaRelease>) -> Result<(), Refused> {
    image.require(capability::UNDELETING)?;
    if !remote_storage::is_configured(settings) || !image.has_used_bucket() {
        return refuse!(INVALID_CONFIG, "{REMOTE_TOPIC_ID} needs a bucket that is in use. Set {URL} on every node.");
    }
    if settings.get(setting!(READ_ONLY)) || image.borrows_bucket() {
        return refuse!(INVALID_CONFIG, "Cannot set {REMOTE_TOPIC_ID}: the bucket is read-only for this cluster.");
    }
    if kafka.is_some() || !image.allows_remote_storage() {
        return refuse!(INVALID_CONFIG, "Cannot set {REMOTE_TOPIC_ID} while a node runs Apache Kafka.");
    }
    Ok(())
}

/// The leader of a topic that is not backed up would ignore the bucket, and begin at offset 0.
pub(super) fn check_topic(settings: &Settings, name: &Text, configs: &Overrides) -> Result<(), Refused> {
    if names::is_internal(name) {
        return refuse!(INVALID_CONFIG, "Cannot set {REMOTE_TOPIC_ID} for the internal topic {name}.");
    }
    let config = TopicConfig::effective(settings, configs);
    let (is_backed_up, fix) = match config.remote_storage {
        true => (!config.remote_copy_disable, "remote.log.copy.disable=false"),
        false => (config.remote_backup, "vltava.remote.backup.enable=true"),
    };
    if !is_backed_up {
        return refuse!(INVALID_CONFIG, "{REMOTE_TOPIC_ID} needs a topic that is backed up. Set {fix}.");
    }
    Ok(())
}

/// A recovering leader catches up from the bucket. An empty follower in the ISR could be elected without doing so.
pub(super) fn begin_recovery(partition: &mut Partition) {
    partition.isr = Vec::from_iter(partition.leader);
    partition.recovering = true;
}
