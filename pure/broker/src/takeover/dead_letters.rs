//! Finds the share groups whose dead letters affect a rollback. Vltava writes dead letters at `share.version=1`. Kafka does not,
//! and up to 4.3 it neither delivers nor archives a record in the state "archiving".

use super::log_scan::{Segment, for_each_record};
use bytes::Bytes;
use coordinator::Machine;
use coordinator::share_state::{Config, Coordinator, State, StateBatch};
use log::DynDisk;
use metadata::Image;
use metadata::config::ResourceKind;
use std::collections::{BTreeMap, BTreeSet};
use types::Text;

const TOPIC_SETTING: &str = "errors.deadletterqueue.topic.name";

/// Whether Kafka would write the dead letters too.
pub(super) fn are_written_by_kafka(image: &Image) -> bool {
    image.feature("share.version").is_some_and(|level| level >= 2)
}

/// The groups that have a dead-letter topic.
pub(super) fn groups(image: &Image) -> BTreeSet<Text> {
    let groups = image.configured().filter(|(resource, _)| resource.kind == ResourceKind::Group);
    let groups = groups.filter(|(_, set)| set.get(TOPIC_SETTING).is_some_and(|topic| !topic.is_empty()));
    groups.map(|(resource, _)| resource.name.clone()).collect()
}

/// The default dead-letter topics. Kafka would authorize them by their own names, not as their sources.
pub(super) fn default_topics(image: &Image) -> BTreeSet<Text> {
    let names = image.topics().map(|topic| &topic.name);
    names.filter(|name| metadata::dead_letters::is_default_topic(name)).cloned().collect()
}

/// Adds the archiving records in one partition of `__share_group_state` to the count of each group.
pub(super) fn count_archiving(
    disk: &DynDisk,
    segments: &[Segment],
    counts: &mut BTreeMap<Text, i64>,
) -> Result<(), String> {
    let mut coordinator = Coordinator::new(Config::default());
    for_each_record(disk, segments, &mut |key, value| {
        // The running coordinator reports a corrupt record.
        let _ = coordinator.replay(None, &Bytes::copy_from_slice(key), value.map(Bytes::copy_from_slice).as_ref());
    })?;
    for (key, records) in coordinator.states().map(|(key, state)| (key, archiving(state))) {
        if records > 0 {
            let count = counts.entry(key.group.clone()).or_default();
            *count = count.saturating_add(records);
        }
    }
    Ok(())
}

fn archiving(state: &State) -> i64 {
    let batches = state.batches.iter().filter(|batch| batch.delivery_state == StateBatch::ARCHIVING);
    let records = |batch: &StateBatch| {
        batch.last_offset.0.saturating_sub(batch.first_offset.max(state.start_offset).0).saturating_add(1).max(0)
    };
    batches.map(records).fold(0, i64::saturating_add)
}
