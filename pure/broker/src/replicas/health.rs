//! Health checks of local replicas: failed or full disks, offline replicas and under-replicated partitions.

use crate::context::Context;
use crate::interface::metrics::HealthIssue;
use replica::Replica;
use std::collections::BTreeSet;
use types::TopicPartition;

/// The replicas that are online, but impaired. Entries of active partitions may be outdated.
#[derive(Default)]
pub(super) struct Degraded {
    full_followers: BTreeSet<TopicPartition>,
    /// Their logs have a later leader epoch than the metadata, so they take no role.
    ahead_of_metadata: BTreeSet<TopicPartition>,
    under_min_isr: BTreeSet<TopicPartition>,
    under_replicated: BTreeSet<TopicPartition>,
    /// Followers outside the ISR.
    catching_up: BTreeSet<TopicPartition>,
}

impl Degraded {
    pub fn refresh(&mut self, context: &Context, partition: TopicPartition, replica: Option<&Replica>) {
        let leader = replica.filter(|replica| replica.is_leader());
        let is_full = replica.is_some_and(|replica| !replica.is_leader() && replica.was_full_recently(context.now.at));
        let state = leader.and_then(|_| context.image.partition(partition));
        let is_ahead = |epoch| context.image.partition(partition).is_some_and(|state| epoch > state.leader_epoch);
        for (set, is_member) in [
            (&mut self.ahead_of_metadata, replica.and_then(|it| it.log()?.latest_epoch()).is_some_and(is_ahead)),
            (&mut self.full_followers, is_full),
            (&mut self.catching_up, replica.is_some() && is_catching_up(context, partition)),
            (&mut self.under_min_isr, leader.is_some_and(Replica::has_too_few_in_sync)),
            (&mut self.under_replicated, state.is_some_and(|state| state.isr.len() < state.replicas.len())),
        ] {
            if is_member {
                set.insert(partition);
            } else {
                set.remove(&partition);
            }
        }
    }

    pub fn has_full_followers(&self) -> bool {
        !self.full_followers.is_empty()
    }

    pub fn under_replicated(&self) -> &BTreeSet<TopicPartition> {
        &self.under_replicated
    }

    pub fn issues(
        &self,
        context: &Context,
        is_refusing_writes: bool,
        offline: &BTreeSet<TopicPartition>,
    ) -> Vec<HealthIssue> {
        let list = |what: &str, partitions: &BTreeSet<TopicPartition>| {
            let partitions = Vec::from_iter(partitions.iter().copied());
            (!partitions.is_empty()).then(|| format!("{what}: {}", context.titles(&partitions)))
        };
        let is_full = is_refusing_writes || !self.full_followers.is_empty();
        let full = is_full.then(|| {
            "writes are failing because a disk is full or faulty; `vltava broker log-dirs` shows the usage".to_owned()
        });
        let under_min_isr = "partitions that reject acks=all because their ISR is smaller than min.insync.replicas";
        let ahead = "replicas that do not serve because their log has a later leader epoch than the metadata, which is outdated \
                     unless a batch header is damaged";
        let is_behind =
            |partition: &TopicPartition| !offline.contains(partition) && is_catching_up(context, *partition);
        let catching_up = self.catching_up.iter().copied().filter(is_behind).collect();
        let under_replicated = self.under_replicated.iter().copied().filter(|it| lacks_replica(context, *it)).collect();
        let start_brokers =
            "Start or repair the brokers of their other replicas; `vltava broker list` shows which are down";
        let found = [
            full.map(|text| HealthIssue::hinders("refused_writes", text)),
            list("offline replicas", offline).map(|text| HealthIssue::hinders("offline_replicas", text)),
            list(ahead, &self.ahead_of_metadata).map(|text| HealthIssue::hinders("offline_replicas", text)),
            list(under_min_isr, &self.under_min_isr)
                .map(|text| HealthIssue::hinders("under_min_isr", format!("{text}. {start_brokers}"))),
            list("under-replicated partitions", &under_replicated)
                .map(|text| HealthIssue::note("under_replicated", text)),
            list("replicas on this broker that are not in sync yet", &catching_up)
                .map(|text| HealthIssue::note("catching_up", text)),
        ];
        found.into_iter().flatten().collect()
    }
}

/// Whether a replica is out of sync that is neither being added nor in maintenance.
fn lacks_replica(context: &Context, partition: TopicPartition) -> bool {
    context.image.partition(partition).is_some_and(|state| {
        let is_planned = |node| state.adding_replicas.contains(node) || context.image.maintenance(*node).is_some();
        state.replicas.iter().any(|node| !state.isr.contains(node) && !is_planned(node))
    })
}

fn is_catching_up(context: &Context, partition: TopicPartition) -> bool {
    context
        .image
        .partition(partition)
        .is_some_and(|state| state.leader.is_some() && !state.isr.contains(&context.node.id))
}
