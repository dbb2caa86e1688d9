//! Selects the schema version in which each metadata record is written.

use crate::generated::Record;

/// The lowest version that holds the record's content.
///
/// The controller sets only the fields that the cluster's `metadata.version` allows, so every node can read the result.
#[must_use]
pub fn wire_version(record: &Record) -> i16 {
    match record {
        Record::Partition(record) => lowest(&[
            (2, record.eligible_leader_replicas.is_some() || record.last_known_elr.is_some()),
            (1, !record.directories.is_empty()),
        ]),
        Record::PartitionChange(record) => lowest(&[
            (2, record.eligible_leader_replicas.is_some() || record.last_known_elr.is_some()),
            (1, record.directories.is_some()),
        ]),
        // Version 1 is that of 3.3-IV3, the oldest supported `metadata.version`.
        Record::RegisterBroker(record) => lowest(&[
            (4, record.cordoned_log_dirs.is_some()),
            (3, !record.log_dirs.is_empty()),
            (2, record.is_migrating_zk_broker),
            (1, true),
        ]),
        Record::BrokerRegistrationChange(record) => lowest(&[
            (3, record.cordoned_log_dirs.is_some()),
            (2, !record.log_dirs.is_empty()),
            (1, record.in_controlled_shutdown != 0),
        ]),
        other => other.max_version(),
    }
}

/// `fields` holds the version that introduced each optional field, and whether the field is set.
fn lowest(fields: &[(i16, bool)]) -> i16 {
    fields.iter().filter(|(_, is_set)| *is_set).map(|(version, _)| *version).max().unwrap_or(0)
}
