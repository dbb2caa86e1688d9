//! Classic groups by state.

use crate::observability::metrics::definition::{Sample, single};
use crate::observability::metrics::scrape::{Metric, Scrape};

pub const METRICS: &[Metric] = &[
    Metric::gauge("kafka_coordinator_group_groupmetadatamanager_numgroups", |scrape| groups(scrape, None))
        .help("Classic groups that this broker coordinates. vltava_groups has all types.")
        .mbean("kafka.coordinator.group:type=GroupMetadataManager,name=NumGroups"),
    Metric::gauge("kafka_coordinator_group_groupmetadatamanager_numgroupsempty", |scrape| {
        groups(scrape, Some("Empty"))
    })
    .help("Classic groups in the state Empty.")
    .mbean("kafka.coordinator.group:type=GroupMetadataManager,name=NumGroupsEmpty"),
    Metric::gauge("kafka_coordinator_group_groupmetadatamanager_numgroupspreparingrebalance", |scrape| {
        groups(scrape, Some("PreparingRebalance"))
    })
    .help("Classic groups in the state PreparingRebalance.")
    .mbean("kafka.coordinator.group:type=GroupMetadataManager,name=NumGroupsPreparingRebalance"),
    Metric::gauge("kafka_coordinator_group_groupmetadatamanager_numgroupscompletingrebalance", |scrape| {
        groups(scrape, Some("CompletingRebalance"))
    })
    .help("Classic groups in the state CompletingRebalance.")
    .mbean("kafka.coordinator.group:type=GroupMetadataManager,name=NumGroupsCompletingRebalance"),
    Metric::gauge("kafka_coordinator_group_groupmetadatamanager_numgroupsstable", |scrape| {
        groups(scrape, Some("Stable"))
    })
    .help("Classic groups in the state Stable.")
    .mbean("kafka.coordinator.group:type=GroupMetadataManager,name=NumGroupsStable"),
];

fn groups(scrape: &Scrape, state: Option<&str>) -> Vec<Sample> {
    let groups = scrape.shards.iter().flat_map(|shard| &shard.groups);
    single(groups.filter(|group| group.kind == "classic" && state.is_none_or(|state| group.state == state)).count())
}
