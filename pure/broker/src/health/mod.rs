//! Logs the start and end of each health issue whose code has `logs_recovery` in `metadata::health`. Also hosts the
//! checks that no other module has the state for, such as those of clients and of the configuration.

mod advertised_address_check;
mod configuration;
mod deleted_topics;
mod foreign_cluster;
mod refused_clients;
mod registry_memory;
mod single_replica;
mod unauthenticated_clients;

use crate::context::{Context, Deadline};
use crate::interface::Level;
use crate::interface::metrics::HealthIssue;
use advertised_address_check::AdvertisedAddressCheck;
use configuration::Configuration;
use foreign_cluster::ForeignCluster;
use metadata::config::RETENTION_PAUSED;
use metadata::health;
use refused_clients::RefusedClients;
use std::collections::{BTreeMap, BTreeSet};
use types::NodeId;
use unauthenticated_clients::UnauthenticatedClients;

/// The time between health checks.
const INTERVAL_MS: u64 = 2_000;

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
    /// Runs the checks of the whole node. Only shard 0 calls it.
    pub fn node_issues(&self, context: &Context, voters: &[NodeId], is_active_controller: bool) -> Vec<HealthIssue> {
        let mut found = Vec::from_iter(self.deleted_topics.health_issue(context));
        found.extend(paused_retention(context));
        found.extend(self.configuration.health_issues());
        found.extend(configuration::ignored_voters(context, voters));
        found.extend(registry_memory::registry_memory(context));
        found.extend(is_active_controller.then(|| single_replica::single_replica(context)).flatten());
        found
    }

    /// Runs the checks of the requests that this shard has received.
    pub fn shard_issues(&self, context: &Context) -> Vec<HealthIssue> {
        let mut found = Vec::from_iter(self.advertised_address.health_issue(context.now.at));
        found.extend(self.foreign_cluster.health_issue(context));
        found.extend(self.refused.health_issues(context.now.at));
        found.extend(self.unauthenticated.health_issues(context.now.at));
        found
    }

    /// Logs what changed since the last check, and schedules the next one. An issue must persist for two checks, so
    /// that a normal election is not logged.
    pub fn update(&mut self, context: &mut Context, issues: Vec<HealthIssue>) {
        let found: BTreeMap<&'static str, String> = issues.into_iter().map(|issue| (issue.kind, issue.text)).collect();
        debug_assert_eq!(found.keys().find(|kind| health::find(kind).is_none()), None, "define it in metadata::health");
        for (kind, over) in health::codes().filter_map(|code| Some((code.kind, code.recovery?))) {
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

fn paused_retention(context: &Context) -> Option<HealthIssue> {
    let resume = match context.given.pauses_retention() {
        true => format!("restart this node without {RETENTION_PAUSED}"),
        false => format!("run `vltava config delete --broker default {RETENTION_PAUSED}`"),
    };
    let text = format!("retention and compaction are paused, so disk usage only grows. To resume them, {resume}");
    context.settings.values.pauses_retention().then(|| HealthIssue::note("retention_paused", text))
}
