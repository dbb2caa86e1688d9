//! The metadata of a restored cluster: the backup without its nodes, and with every partition awaiting its first leader.
//!
//! Topics and partitions that were created after the backup are left out, but their objects stay. If such a partition
//! is added again, it uploads nothing until its old copy is moved away. New producer ids are higher than those of the
//! original and of every earlier restore.

use super::{PartitionReport, Restore};
use crate::recovery::{decided_records, skip_ahead};
use metadata::config::{METADATA_HOME, RETENTION_PAUSED, ResourceKind};
use metadata::{PartitionRecord, Record, backup_history, config_record, remote_storage};
use std::collections::BTreeSet;
use types::group_by;

/// `backup` is the one that the restore writes, unless it is read-only.
pub(super) fn records(
    restore: &Restore,
    reports: &[PartitionReport],
    backup: Option<backup_history::BackupId>,
) -> Vec<Record> {
    let names: BTreeSet<&str> = restore.topics().map(|topic| &*topic.name).collect();
    let numbered = reports.iter().enumerate();
    let mut partitions = group_by(numbered.map(|(number, it)| (it.partition.topic, partition(restore, it, number))));
    let mut records = Vec::new();
    for record in decided_records(&restore.image) {
        match &record {
            Record::Topic(topic) => records.extend(
                partitions.remove(&topic.topic_id).into_iter().flat_map(|own| [record.clone()].into_iter().chain(own)),
            ),
            Record::Config(config)
                if config.resource_type == ResourceKind::Topic.code() && !names.contains(&*config.resource_name) => {}
            Record::Config(config) if config.name == METADATA_HOME || config.name == remote_storage::READ_ONLY => {}
            Record::Config(config) if config.name == RETENTION_PAUSED && restore.pauses_retention => {}
            Record::Partition(_)
            | Record::RegisterBroker(_)
            | Record::RegisterController(_)
            | Record::ZkMigrationState(_) => {}
            _ => records.push(record),
        }
    }
    let brokers = restore.selection.brokers.len();
    records.extend(
        restore.topics().flat_map(|it| metadata::default_replication::restored_records(&restore.image, it, brokers)),
    );
    records.extend(restore.kept_configs(reports).into_iter().map(|config| {
        config_record(ResourceKind::Topic, &config.topic, &config.name.into(), Some(&config.value.into()))
    }));
    // This needs no finalized upgrade: every release that has a bucket ignores an unknown default, and can delete it.
    let pause = || config_record(ResourceKind::Broker, &"".into(), &RETENTION_PAUSED.into(), Some(&"true".into()));
    records.extend(restore.pauses_retention.then(pause));
    // The original cluster may have promoted them since, or may still be reading their sources.
    records.extend(restore.image.links().flat_map(|link| metadata::mirror::pause_records(&restore.image, link)));
    let changed = reports.iter().filter(|it| it.rolled_back().is_some() || !it.damage.is_empty());
    let reason = "a restore has aborted transactions or left out damaged records here. Delete the topic here to copy it again, \
                  or keep this copy with `vltava mirror failover`";
    let mirrors = changed.filter(|it| restore.image.read_only_mirror(it.partition.topic).is_some());
    records.extend(mirrors.map(|it| metadata::mirror::stop_record(it.partition, Some(reason))));
    skip_ahead(restore.successors.next_producer_id(restore.newest_offset), &mut records);
    records.extend(backup_history::fork_records(&restore.image, restore.newest_offset));
    match backup {
        Some(backup) => records.extend(backup_history::restored_records(&restore.image, backup)),
        None => records.push(remote_storage::borrowed_record()),
    }
    records
}

/// `number` spreads the partitions over the chosen brokers.
fn partition(restore: &Restore, report: &PartitionReport, number: usize) -> Record {
    let state = restore.image.partition(report.partition).expect("the partition is from the backup");
    // A reassignment counts as complete, because its new replicas are no emptier than the old ones.
    let mut replicas: Vec<i32> = state.target_replicas().map(|id| id.0).collect();
    let brokers = &restore.selection.brokers;
    if !brokers.is_empty() {
        replicas = brokers
            .iter()
            .cycle()
            .skip(number % brokers.len())
            .take(replicas.len().min(brokers.len()))
            .map(|id| id.0)
            .collect();
    }
    Record::Partition(PartitionRecord {
        partition_id: report.partition.partition.0,
        topic_id: report.partition.topic,
        isr: replicas.iter().copied().take(1).collect(),
        replicas,
        leader: -1,
        leader_recovery_state: 1,
        leader_epoch: report.epoch.0,
        partition_epoch: state.partition_epoch,
        ..Default::default()
    })
}
