//! Logs health issues, once when each begins and once when it ends, and hosts the checks that observe clients. Other
//! checks live with the state that they inspect.

mod advertised_address_check;
mod configuration;
mod deleted_topics;
mod foreign_cluster;
mod refused_clients;
mod registry_memory;
mod unauthenticated_clients;

pub(crate) use configuration::ignored_voters;
pub(crate) use registry_memory::registry_memory;

use crate::context::{Context, Deadline};
use crate::interface::Level;
use crate::interface::metrics::HealthIssue;
use advertised_address_check::AdvertisedAddressCheck;
use configuration::Configuration;
use foreign_cluster::ForeignCluster;
use metadata::config::RETENTION_PAUSED;
use refused_clients::RefusedClients;
use std::collections::{BTreeMap, BTreeSet};
use unauthenticated_clients::UnauthenticatedClients;

/// The time between health checks.
const INTERVAL_MS: u64 = 2_000;
/// The kinds that no other module logs, each with its recovery message. An issue must persist for two checks, so that a
/// normal election is not logged.
const LOGGED_KINDS: &[(&str, &str)] = &[
    ("no_controller", "the cluster has an active controller again"),
    ("fenced", "this broker is unfenced again"),
    ("outdated_metadata", "this broker's metadata is current again"),
    ("under_min_isr", "no partition led by this broker is below min.insync.replicas any more"),
    ("brokers_away", "all other brokers are unfenced again"),
    ("degraded", "no broker is degraded any more"),
    ("slow_replication", "replication no longer waits for a broker or a disk"),
    ("quorum_degraded", "the metadata quorum has its full fault tolerance again"),
    ("ignored_voters", "another node has joined this cluster"),
    ("zookeeper_behind", "ZooKeeper has the complete metadata log again"),
    ("duplicate_node_id", "this broker is registered in ZooKeeper"),
    ("zookeeper_mirror", "all metadata is mirrored to ZooKeeper again"),
    ("internal_topics_blocked", "the internal topics can be created now"),
    ("leaderless", "all partitions have leaders again"),
    ("election_waiting", "no election waits for a replica any more"),
    ("damaged_replicas", "no replica on this broker is damaged any more"),
    ("under_replicated", "no partition led by this broker is under-replicated any more"),
    ("moves_blocked", "healing and decommissioning are no longer blocked"),
    ("healing_advised", "no replica waits for healing any more"),
    ("shared_racks", "no partition could span more racks any more"),
    ("clock_skew", "the clocks of the nodes agree again"),
    ("congested_disk", "appends no longer wait for a disk"),
    ("open_transactions", "no long-running transaction blocks read_committed consumers any more"),
    ("dead_letters", "share groups can write their dead letters again"),
    ("share_state", "share groups can load and store their state again"),
    ("client_state", "the state of clients is below its memory limits again"),
    ("unopened_replicas", "all replicas fit into the memory budget again"),
    ("share_memory", "share partitions are below their memory limit again"),
    ("retention_paused", "retention and compaction have resumed"),
    ("remote_unreachable", "the manifests in the bucket can be read again"),
    ("remote_upload_failing", "uploads to the bucket no longer fail"),
    ("remote_upload_lag", "uploads to the bucket have caught up"),
    ("remote_open_transaction", "no open transaction holds the restore point back any more"),
    ("remote_download_failing", "downloads from the bucket no longer fail"),
    ("remote_catch_up", "no elected leader waits for the bucket any more"),
    ("remote_backup_failing", "metadata backups no longer fail"),
    ("remote_read_only", "the bucket is no longer read-only"),
    ("remote_storage_off", "remote storage is no longer off"),
];

#[derive(Default)]
pub(crate) struct Health {
    seen: BTreeSet<&'static str>,
    logged: BTreeSet<&'static str>,
    pub advertised_address: AdvertisedAddressCheck,
    pub configuration: Configuration,
    pub deleted_topics: deleted_topics::DeletedTopics,
    pub foreign_cluster: ForeignCluster,
    pub refused: RefusedClients,
    pub unauthenticated: UnauthenticatedClients,
}

impl Health {
    /// Logs what changed since the last check, and schedules the next one.
    pub fn update(&mut self, context: &mut Context, issues: Vec<HealthIssue>) {
        let found: BTreeMap<&'static str, String> = issues.into_iter().map(|issue| (issue.kind, issue.text)).collect();
        for &(kind, over) in LOGGED_KINDS {
            match found.get(kind) {
                Some(text) if self.seen.contains(kind) && self.logged.insert(kind) => {
                    context.log(Level::Warn, text.clone());
                }
                None if self.logged.remove(kind) => context.log(Level::Info, over.to_owned()),
                Some(_) | None => {}
            }
        }
        self.seen = found.into_keys().collect();
        context.set_timer(context.next_period(INTERVAL_MS), Deadline::Health);
    }
}

pub(crate) fn paused_retention(context: &Context) -> Option<HealthIssue> {
    let resume = match context.given.pauses_retention() {
        true => format!("restart this node without {RETENTION_PAUSED}"),
        false => format!("run `vltava config delete --broker default {RETENTION_PAUSED}`"),
    };
    let text = format!("retention and compaction are paused, so disk usage only grows. To resume them, {resume}");
    context.settings.values.pauses_retention().then(|| HealthIssue::note("retention_paused", text))
}
