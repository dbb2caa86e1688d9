//! Migration between Kafka and Vltava: inspects a stopped node and its ZooKeeper metadata, imports them, or
//! prepares a rollback.

pub mod bootstrap_checkpoint;
pub mod compatibility;
mod dead_letters;
mod import;
mod inspection;
mod log_scan;
pub mod reimport;
pub mod repair;
mod rollback;
mod tiered;

pub use compatibility::refuse_features;
pub use import::{begin_from, begin_in_zookeeper, check_import, read_zookeeper};
pub use inspection::{Found, inspect, inspect_with};
pub(crate) use log_scan::old_formats;
pub use rollback::{catch_up, empty_journals, give_back, read_only_mirrors, unmirrored};
pub(crate) use tiered::check_restored;
pub use tiered::{check_tiered_topics, has_used_bucket};

use crate::log_dir::{MetaProperties, Overview, Shutdown, has_metadata_log};
use bytes::Bytes;
use log::{Disk, DynDisk};
use metadata::{Image, ProducerIdsRecord, Record};

/// Which broker last shut down cleanly.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LastUser {
    Kafka,
    Vltava,
    /// The last shutdown was unclean.
    #[default]
    Crashed,
}

pub(crate) fn read_properties(disk: &DynDisk) -> Result<MetaProperties, String> {
    let overview = Overview::read(disk).map_err(|error| error.message)?;
    overview.properties.ok_or_else(|| format!("{} is missing", disk.describe(MetaProperties::FILE)))
}

/// Whether a node has the metadata of its cluster here.
pub fn has_metadata(disks: &[DynDisk]) -> bool {
    disks.iter().any(has_metadata_log)
}

/// Kafka leaves no clean shutdown marker in a dedicated metadata directory.
pub fn last_user(disks: &[DynDisk]) -> Result<LastUser, String> {
    let user = |overview: &Overview| match overview.shutdown {
        Shutdown::Kafka { .. } => Some(LastUser::Kafka),
        Shutdown::Vltava { .. } => Some(LastUser::Vltava),
        Shutdown::Unclean => None,
    };
    Ok(Overview::read_all(disks)?.iter().find_map(user).unwrap_or(LastUser::Crashed))
}

fn read_image(metadata_dir: &DynDisk) -> Result<Image, String> {
    let records = quorum::read_at_rest(metadata_dir)?;
    compatibility::check_records(&records)?;
    image_of(records)
}

pub(crate) fn image_of(encoded: Vec<Bytes>) -> Result<Image, String> {
    let records: Result<Vec<Record>, _> = encoded.into_iter().map(Record::decode).collect();
    let why = "failed to decode a metadata record, which may require a newer Vltava release";
    build_image(&records.map_err(|error| format!("{why}: {error}"))?)
}

fn build_image(records: &[Record]) -> Result<Image, String> {
    let mut image = Image::default();
    image.apply_all(records).map_err(|error| error.to_string())?;
    Ok(image)
}

pub(crate) fn set_next_producer_id(records: &mut Vec<Record>, next_producer_id: i64) {
    records.retain(|record| !matches!(record, Record::ProducerIds(_)));
    let ids = ProducerIdsRecord { broker_id: -1, broker_epoch: -1, next_producer_id, ..Default::default() };
    records.push(Record::ProducerIds(ids));
}

#[cfg(test)]
mod tests;
