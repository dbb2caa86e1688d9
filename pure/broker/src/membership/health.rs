//! Cluster-level health checks and metrics: the controller, fenced brokers, offline partitions and ZooKeeper.

use crate::context::Context;
use crate::interface::metrics::{BrokerState, ClusterMetrics, HealthIssue};
use crate::membership::Membership;
use crate::membership::metadata_store::MetadataStore;
use metadata::names::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};
use metadata::upgrade;
use types::{PartitionIndex, TopicPartition};

/// Each internal topic, its users, and the setting for its replication factor.
const INTERNAL_TOPICS: [(&str, &str, metadata::config::Setting<i64>); 3] = [
    (CONSUMER_OFFSETS, "consumer groups", setting!("offsets.topic.replication.factor")),
    (TRANSACTION_STATE, "transactions", setting!("transaction.state.log.replication.factor")),
    (SHARE_GROUP_STATE, "share groups", setting!("share.coordinator.state.topic.replication.factor")),
];

/// A handover or an election is no health issue for this long.
const ELECTION_MS: u64 = 1_000;
/// How long an upgrade may stay open for a rollback without a warning, and how long at a level that lacks protections.
const ROLLBACK_MS: u64 = 7 * 24 * 60 * 60 * 1000;
const UNPROTECTED_MS: u64 = 10 * 60 * 1000;

impl Membership {
    pub fn cluster_metrics(&mut self, context: &Context) -> ClusterMetrics {
        let image = &context.image;
        ClusterMetrics {
            brokers: image.alive_brokers().count(),
            registered: image.brokers().count(),
            fenced: image.brokers().filter(|broker| broker.fenced).count(),
            topics: image.topic_count(),
            partitions: image.partition_count(),
            leaderless: image.leaderless_count(),
            is_controller: self.is_active_controller(context),
            broker_state: self.broker_state(context),
            quorum: self.quorum().map(|quorum| quorum.metrics()),
            raft_channel: context.metrics.raft_channel,
            metadata_log: self.controller_host.as_ref().map(|host| host.metrics).unwrap_or_default(),
        }
    }

    fn broker_state(&self, context: &Context) -> Option<BrokerState> {
        Some(match self.lifecycle.as_ref()? {
            _ if context.stopping => BrokerState::ShuttingDown,
            lifecycle if lifecycle.leaving_until.is_some() => BrokerState::PendingControlledShutdown,
            lifecycle if lifecycle.was_unfenced => BrokerState::Running,
            _ if self.image_known => BrokerState::Recovery,
            _ => BrokerState::Starting,
        })
    }

    /// The health issues of the cluster and of this broker's membership.
    pub fn health_issues(&mut self, context: &Context) -> Vec<HealthIssue> {
        let mut found = self.zookeeper_issues(context);
        found.extend(super::staleness::health_issue(context));
        found.extend(self.unfinalized_upgrade(context));
        let may_be_election = self.had_controller_at.is_some_and(|at| context.now.at.ms_since(at) < ELECTION_MS);
        types::mark!("health-during-election", self.active_controller.is_none() && may_be_election);
        let unreached = self
            .quorum()
            .and_then(|quorum| quorum.unreached_leader(context.now))
            .map(|it| format!("node {} was elected, but does not respond to this node at {}; ", it.id, it.endpoint));
        if self.active_controller.is_none() && !may_be_election || unreached.is_some() {
            let in_zookeeper = self.store().is_some_and(MetadataStore::is_zookeeper);
            let has_acls =
                context.settings.get(setting!("authorizer.class.name")).is_some_and(|class| !class.is_empty());
            let hint = if has_acls { ", and the nodes' principal must be in super.users" } else { "" };
            let unconfirmed = self.quorum().map(|quorum| quorum.unconfirmed_voters()).unwrap_or_default();
            let remedy = match in_zookeeper {
                true => "check that ZooKeeper is reachable at zookeeper.connect".to_owned(),
                false if !unconfirmed.is_empty() => {
                    let hint = if has_acls { ". The nodes' principal must be in super.users" } else { "" };
                    format!("{}{hint}", crate::founding::waiting_text(&unconfirmed))
                }
                false => {
                    format!("a majority of the quorum's voters must be running and able to reach each other{hint}")
                }
            };
            let cause = unreached.unwrap_or_default();
            found.push(HealthIssue::hinders("no_controller", format!("no active controller: {cause}{remedy}")));
        }
        if self.lifecycle.as_ref().is_some_and(|lifecycle| lifecycle.fenced) {
            let text = "this broker is fenced: its heartbeats do not reach the controller, or it has not caught up \
                 with the metadata log";
            found.push(HealthIssue::hinders("fenced", text));
        }
        let fenced_ids = context.image.brokers().filter(|broker| broker.fenced && broker.id != context.node.id);
        let fenced_ids = fenced_ids.filter(|broker| context.image.maintenance(broker.id).is_none());
        let fenced_ids: Vec<String> = fenced_ids.map(|broker| broker.id.to_string()).collect();
        if !fenced_ids.is_empty() {
            let text = format!(
                "fenced brokers: {}. Start them, or check their connection to the controller",
                fenced_ids.join(", ")
            );
            found.push(HealthIssue::note("brokers_away", text));
        }
        let leaderless = context.image.topics().flat_map(|topic| {
            let each = (0..).map(PartitionIndex).zip(&topic.partitions);
            let without = each.filter(|(_, partition)| partition.leader.is_none());
            without.map(|(partition, _)| TopicPartition { topic: topic.id, partition })
        });
        let leaderless: Vec<TopicPartition> = leaderless.take(context.image.leaderless_count()).collect();
        if !leaderless.is_empty() {
            let what = "offline partitions, which have no leader because no in-sync replica is available";
            let mut replicas =
                leaderless.iter().filter_map(|it| context.image.partition(*it)).flat_map(|it| &it.replicas);
            let remedy = match replicas.all(|id| context.image.broker(*id).is_some_and(metadata::Broker::is_alive)) {
                true => "Their brokers are running; `vltava doctor` shows why their replicas cannot lead",
                false => "Start the brokers of their replicas; `vltava broker list` shows which are down",
            };
            found.push(HealthIssue::note("leaderless", format!("{what}: {}. {remedy}", context.titles(&leaderless))));
        }
        found.extend(distrusted_replicas(context, leaderless));
        found
    }

    fn unfinalized_upgrade(&mut self, context: &Context) -> Option<HealthIssue> {
        let (image, now) = (&context.image, context.now.at);
        let voters = self.quorum().into_iter().flat_map(|it| it.voters().iter()).map(|it| it.id);
        // Below metadata.version 3.7, controllers do not register. Finalizing asks them.
        let voters = Vec::from_iter(voters.filter(|id| image.controller(*id).is_some()));
        let common = image.common_format(&context.given, &voters).filter(|_| image.has_run_vltava());
        let Some(common) = common.filter(|common| *common > image.format() || !image.is_native()) else {
            self.finalizable_since = None;
            return None;
        };
        let waited_ms = now.ms_since(*self.finalizable_since.get_or_insert(now));
        (waited_ms >= if image.is_native() { ROLLBACK_MS } else { UNPROTECTED_MS }).then(|| {
            let problem = match image.is_native() {
                true => format!(
                    "the cluster is at {} {} although every registered node supports {common}, so the new release's \
                     features and defaults are off. Once you need no rollback to the previous release",
                    upgrade::FEATURE,
                    image.format()
                ),
                false => {
                    "the migration from Kafka has not ended although no registered node runs Kafka, so protections \
                          against failing disks and brokers are off. Once no controller runs Kafka"
                        .to_owned()
                }
            };
            HealthIssue::note("unfinalized_upgrade", format!("{problem}, run `vltava cluster upgrade --finalize`"))
        })
    }

    /// The health checks of a cluster whose metadata is in ZooKeeper, or may return there.
    fn zookeeper_issues(&self, context: &Context) -> Vec<HealthIssue> {
        let Some(store) = self.store() else { return Vec::new() };
        // Voters are expected to register as brokers, which separate controllers never do.
        let is_broker_only = super::auto_join::is_broker_only(context);
        let is_size_unknown = self.image_known
            && (store.members() == usize::MAX || is_broker_only && store.members() > context.image.brokers().count());
        let mut found = Vec::from_iter(blocked_internal_topics(context).filter(|_| is_size_unknown));
        let Some(zookeeper_log) = store.zookeeper() else { return found };
        if let Some(loss) = zookeeper_log.data_loss() {
            let text = format!(
                "{loss}. It was probably restored from a backup. Metadata changes are suspended until you run `vltava cluster \
                 repair-zookeeper` (docs/zookeeper.md)"
            );
            found.push(HealthIssue::hinders("zookeeper_behind", text));
        }
        found.extend(zookeeper_log.id_conflict().map(|text| HealthIssue::hinders("duplicate_node_id", text)));
        if let Some((path, reason)) = zookeeper_log.unmirrored().next() {
            let text = format!(
                "failed to mirror {path} to ZooKeeper: {reason} (znodes affected: {}). The cluster is unaffected, but cannot be \
                 rolled back to Kafka like this",
                zookeeper_log.unmirrored().count()
            );
            found.push(HealthIssue::note("zookeeper_mirror", text));
        }
        found
    }
}

/// Internal topics that cannot be created because too few brokers have registered.
fn blocked_internal_topics(context: &Context) -> Option<HealthIssue> {
    let brokers = context.image.brokers().count() as u64;
    let blocked = INTERNAL_TOPICS.iter().filter_map(|(topic, users, setting)| {
        let factor = context.settings.unsigned(*setting);
        (factor > brokers && context.image.topic_by_name(topic).is_none())
            .then(|| format!("{users} are unavailable until {topic} can be created with {setting}={factor}"))
    });
    let blocked = blocked.collect::<Vec<_>>().join("; ");
    (!blocked.is_empty()).then(|| {
        let text =
            format!("{blocked}. Registered brokers: {brokers}. Start more brokers, or lower the replication factor");
        HealthIssue::note("internal_topics_blocked", text)
    })
}

/// Names the leaderless partitions whose only replica is running, but is not known to have all committed records.
fn distrusted_replicas(context: &Context, mut leaderless: Vec<TopicPartition>) -> Option<HealthIssue> {
    let image = &context.image;
    let is_distrusted = |partition: &metadata::Partition| match partition.replicas[..] {
        [only] if !partition.counts_on(only) && partition.last_known_elr.is_empty() => {
            image.broker(only).is_some_and(|broker| broker.is_alive() && image.has_directory(broker, partition))
        }
        _ => false,
    };
    leaderless.retain(|it| image.partition(*it).is_some_and(is_distrusted));
    (!leaderless.is_empty()).then(|| {
        let text = format!(
            "partitions whose only replica may lack acknowledged records, as after a return to a snapshot or backup: {}. \
             Put back the newer data directory if it still exists. Then run `vltava cluster elect-leaders TOPIC --unclean`, \
             and reset the offsets of groups that are beyond the end",
            context.titles(&leaderless)
        );
        HealthIssue::note("election_waiting", text)
    })
}
