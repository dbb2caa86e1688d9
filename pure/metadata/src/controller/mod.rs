//! The controller: turns each command into metadata records and a reply.
//!
//! Its image includes uncommitted decisions, so each decision sees the earlier ones. It is independent of storage: the
//! caller (shard 0) appends `Decision::records` as one atomic batch and sends the reply once they commit. If an append
//! fails, the caller creates a new controller from the committed image.

mod acls;
mod adoption;
mod balancing;
mod brokers;
mod command;
mod conditions;
mod configs;
mod controllers;
mod default_replication;
mod delete;
mod directories;
mod elections;
mod features;
mod finalize;
mod heartbeat;
mod internal_replication;
mod isr;
mod liveness;
mod log_comparison;
mod log_reports;
mod min_isr;
mod mirror_failback;
mod mirror_links;
mod mirror_topics;
mod partition_change;
mod partitions;
mod quotas;
mod reassignments;
mod topics;
mod users;

use crate::api_error::Refused;
use crate::config::{Overrides, Resource, Settings};
use crate::delta::Delta;
use crate::generated::{AbortTransactionRecord, NoOpRecord, Record, UserScramCredentialRecord};
use crate::image::Image;
use crate::{KafkaRelease, backup_history, remote_storage};
use log_reports::LogReports;
use std::collections::BTreeSet;
use types::{Instant, NodeId, Rng, Text};

pub use brokers::PRODUCER_IDS_PER_BLOCK;
pub use command::{
    AlteredIsrs, Command, ConfigChange, CreatedTopic, ElectionKind, FeatureUpdate, Heartbeat, HeartbeatReply,
    IsrChange, LastStop, NewPartitions, NewTopic, PartitionState, ProducerIds, Reassignment, Registration, Reply,
    Reservation, Reserved, TopicName, UpgradeType,
};
pub use features::SUPPORTED_FEATURES;
pub use liveness::Liveness;
pub use log_comparison::ElectionPlan;
pub use log_reports::{ElectionWait, LogCondition, LogReport, Waiting};
pub(crate) use min_isr::is_stored_by_default as is_minimum_stored_by_default;
pub(crate) use partition_change::confirms_sole_leader;
pub use quotas::QuotaChange;
pub use topics::auto as auto_topic;
pub use users::PasswordChange;

#[derive(Clone, Debug)]
pub struct Decision {
    /// To be appended as one batch. Empty if nothing changes.
    pub records: Vec<Record>,
    pub reply: Reply,
}

/// The active controller's state machine.
#[derive(Clone, Debug)]
pub struct Controller {
    image: Image,
    /// The previous controller left a metadata transaction open, which the first decision aborts.
    aborts: bool,
    /// The static settings.
    given: Settings,
    /// With the image's dynamic configs applied.
    settings: Settings,
    /// Parsed once, because every heartbeat checks it.
    initial_admin: Vec<UserScramCredentialRecord>,
    voters: Vec<NodeId>,
    reports: LogReports,
    expects_older_copy: bool,
    waiting_followers: Vec<(NodeId, NodeId)>,
}

impl Controller {
    #[must_use]
    pub fn new(image: Image, given: Settings) -> Controller {
        let settings = given.with_dynamic(&image);
        let aborts = image.open_transaction().is_some();
        let initial_admin = users::admin_credentials(&given);
        Controller {
            image: image.decided(),
            aborts,
            given,
            settings,
            initial_admin,
            voters: Vec::new(),
            reports: LogReports::default(),
            expects_older_copy: false,
            waiting_followers: Vec::new(),
        }
    }

    /// Sets the quorum's current voters, which distinguish current controller registrations from stale ones.
    pub fn set_voters(&mut self, voters: impl IntoIterator<Item = NodeId>) {
        self.voters.clear();
        self.voters.extend(voters);
    }

    /// Sets the time of the next decisions, by which the reports of logs age.
    pub fn set_time(&mut self, now: Instant) {
        self.reports.now = now;
    }

    /// The next `RegisterBroker` is from a broker that runs on an older copy of its directories.
    pub fn expect_older_copy(&mut self) {
        self.expects_older_copy = true;
    }

    /// Sets the followers that lag because their leader does not respond, each as `(follower, leader)`. That leader cannot
    /// remove them from an ISR if it would remain alone, because then nobody could take over from it.
    pub fn set_waiting_followers(&mut self, waiting: Vec<(NodeId, NodeId)>) {
        self.waiting_followers = waiting;
    }

    /// Below `metadata.version` 3.7, controllers do not register, so any voter may run Kafka until the migration has ended.
    fn oldest_kafka(&self) -> Option<KafkaRelease> {
        let image = &self.image;
        let may_have_more = !image.is_native() && !image.supports_controller_registration();
        let unregistered = || may_have_more.then(|| KafkaRelease::oldest_for(image.metadata_version()));
        image.oldest_kafka(self.voters.iter().copied()).or_else(unregistered)
    }

    /// The image with all decisions so far, committed or not.
    #[must_use]
    pub fn image(&self) -> &Image {
        &self.image
    }

    /// Handles a command, and applies its records to the controller's image before they are committed.
    pub fn decide(&mut self, command: &Command, rng: &mut Rng) -> Decision {
        let (mut records, reply) = self.dispatch(command, rng);
        records.extend(balancing::note_placements(&self.image, &self.settings, command, &records));
        records.extend(backup_history::acceptance_record(&self.image, &records));
        let was_native = self.image.is_native();
        let has_past = self.image.topic_count() > 0 || self.image.brokers().next().is_some();
        let has_configs = records.iter().any(|record| matches!(record, Record::Config(_)));
        let affects_replication = records.iter().any(default_replication::is_affected_by);
        let before = (has_configs || affects_replication).then(|| self.image.clone());
        self.apply(&records);
        let configured = before.as_ref().filter(|_| has_configs);
        let ownership = configured.and_then(|before| remote_storage::ownership(before, &self.image, &records));
        self.apply(ownership.as_slice());
        records.extend(ownership);
        if let Some(before) = before.filter(|_| affects_replication) {
            self.follow_replication(&before, command, &mut records);
        }
        let followed = match !was_native && self.image.is_native() {
            // A cluster that was migrated does not begin to move replicas until the operator says so.
            true if has_past => Some(crate::balancer::advise_record()),
            true => crate::racks::follower_fetching_record(&self.image),
            false => None,
        };
        self.apply(followed.as_slice());
        records.extend(followed);
        if !records.is_empty() && std::mem::take(&mut self.aborts) {
            let reason = Some(Text::from_static("Controller failover"));
            records.insert(0, Record::AbortTransaction(AbortTransactionRecord { reason, ..Default::default() }));
        }
        Decision { records, reply }
    }

    /// Extends a decision that was just applied by its effects on default replication.
    fn follow_replication(&mut self, before: &Image, command: &Command, records: &mut Vec<Record>) {
        let followed = default_replication::follow(before, &self.image, &self.settings, command, records);
        self.apply(&followed);
        let removes_minimum = followed.iter().any(|it| matches!(it, Record::Config(config) if config.value.is_none()));
        records.extend(followed);
        if removes_minimum {
            let reconsidered = default_replication::reconsider(before, &self.image, &self.settings);
            self.apply(&reconsidered);
            records.extend(reconsidered);
        }
    }

    fn dispatch(&mut self, command: &Command, rng: &mut Rng) -> (Vec<Record>, Reply) {
        let (image, settings) = (&self.image, &self.settings);
        match command {
            Command::CreateTopics { topics, validate_only } => {
                let (records, created) = topics::create(image, settings, self.oldest_kafka(), topics, rng);
                (kept(records, *validate_only), Reply::CreateTopics(created))
            }
            Command::DeleteTopics { topics } => {
                let (mut records, deleted) = delete::delete(image, settings, topics);
                records.extend(delete::dead_letters(image, settings, &deleted));
                (records, Reply::DeleteTopics(deleted))
            }
            Command::CreatePartitions { topics, validate_only } => {
                let (records, created) = partitions::create(image, settings, topics, rng);
                (kept(records, *validate_only), Reply::CreatePartitions(created))
            }
            Command::AlterConfigs { changes, validate_only } => {
                let (records, altered) = configs::alter(image, settings, self.oldest_kafka(), changes);
                (kept(records, *validate_only), Reply::AlterConfigs(altered))
            }
            Command::AllocateProducerIds { broker, epoch } => {
                split(brokers::allocate_producer_ids(image, *broker, *epoch), Reply::AllocateProducerIds)
            }
            Command::RegisterBroker(registration) => {
                let mut registered = brokers::register(image, settings, registration);
                if let (true, Ok((records, _))) = (std::mem::take(&mut self.expects_older_copy), &mut registered) {
                    records.extend(brokers::distrust(&after(image, records), settings, registration.broker.id));
                }
                split(registered, Reply::RegisterBroker)
            }
            Command::RegisterController(registration) => split(
                controllers::register(image, registration).map(|records| (records, ())),
                Reply::RegisterController,
            ),
            Command::Heartbeat(beat) => {
                let (mut records, reply) = split(heartbeat::heartbeat(image, settings, beat), Reply::Heartbeat);
                // No broker registers if the controllers are restarted last.
                records.extend(users::initial_admin(image, &self.initial_admin));
                (records, reply)
            }
            Command::FenceBroker { broker, epoch } => {
                let current = image.broker(*broker).filter(|broker| broker.epoch == *epoch && !broker.fenced);
                without_result(current.map(|broker| brokers::fence(image, settings, broker)).unwrap_or_default())
            }
            Command::SetDemotion { broker, demotion } => {
                without_result(conditions::set_demotion(image, settings, *broker, demotion.as_ref()))
            }
            Command::BeginMaintenance(request) => {
                split(conditions::begin_maintenance(image, settings, &self.voters, request), Reply::Maintenance)
            }
            Command::EndMaintenance { node } => {
                (conditions::end_maintenance(image, settings, *node), Reply::Maintenance(Ok(Reserved::default())))
            }
            Command::FenceAll => without_result(brokers::fence_all(image, settings)),
            Command::ProtectBucket => without_result(remote_storage::protect(image, settings)),
            Command::EndBackupWriter { offset } => without_result(backup_history::end_writer_record(image, *offset)),
            Command::ReportBackups { failing } => without_result(backup_history::failing_record(image, *failing)),
            Command::BackedUp { offset } => without_result(backup_history::backed_up_record(image, *offset)),
            Command::ClaimBackups(claim) => without_result(backup_history::claim(image, settings, *claim)),
            Command::Rest { broker, epoch } => {
                let current = image.broker(*broker).filter(|broker| broker.epoch == *epoch && !broker.fenced);
                without_result(current.map(|broker| brokers::registration_change(broker, 1, 1)))
            }
            Command::UnregisterBroker { broker } => {
                let records = brokers::unregister(image, settings, *broker);
                split(records.map(|records| (records, ())), Reply::UnregisterBroker)
            }
            Command::UnregisterController { controller } => {
                let records = controllers::unregister(image, settings, *controller);
                split(records.map(|records| (records, ())), Reply::UnregisterController)
            }
            Command::AlterPartition { broker, epoch, partitions } => {
                let altered = isr::alter(image, settings, *broker, *epoch, partitions, &self.waiting_followers);
                split(altered, Reply::AlterPartition)
            }
            Command::ElectLeaders { kind, partitions } => {
                let elected = elections::elect(image, settings, &self.reports, *kind, partitions.as_deref());
                replying(elected, Reply::ElectLeaders)
            }
            Command::PlanElections { partitions } => {
                let plans = partitions.iter().map(|named| elections::plan(image, settings, &self.reports, named));
                (Vec::new(), Reply::PlanElections(plans.collect()))
            }
            Command::ReportLogs { broker, epoch, now, reports } => {
                split(self.reports.receive(image, settings, *broker, *epoch, *now, reports), Reply::ReportLogs)
            }
            Command::BalanceLeaders => {
                let (records, more) = elections::balance(image, settings);
                let moved = records.len();
                (records, Reply::BalanceLeaders { moved, more })
            }
            Command::RetryElections => {
                self.reports.forget_settled(image);
                (elections::reconsider(image, settings), Reply::RetryElections)
            }
            Command::AlterPartitionReassignments { partitions, allow_replication_factor_change } => {
                let allowed = *allow_replication_factor_change;
                let (mut records, reassigned) = reassignments::alter(image, settings, partitions, allowed);
                records.extend(internal_replication::on_reassign(image, &after(image, &records)));
                (records, Reply::AlterPartitionReassignments(reassigned))
            }
            Command::MoveReplicas(orders) => {
                (balancing::carry_out(image, settings, &self.voters, orders), Reply::MoveReplicas)
            }
            Command::EndMigration => without_result(finalize::end_migration(image, settings, &self.voters)),
            Command::AdvanceIdleLog => {
                // Any record also aborts a transaction that the last controller left open, which holds back snapshots.
                let is_needed = self.aborts || self.oldest_kafka().is_some();
                (Vec::from_iter(is_needed.then(|| Record::NoOp(NoOpRecord::default()))), Reply::AdvanceIdleLog)
            }
            // Kafka's controller would not record a replication factor that the operator chooses.
            Command::RaiseReplication if self.oldest_kafka().is_some() => {
                (Vec::new(), Reply::AlterPartitionReassignments(Vec::new()))
            }
            Command::RaiseReplication => {
                let mut planned = internal_replication::plan(image, settings);
                planned.extend(default_replication::plan(image, settings));
                replying(reassignments::alter(image, settings, &planned, true), Reply::AlterPartitionReassignments)
            }
            Command::UpdateFeatures { updates, validate_only } => {
                let records = features::update(image, settings, updates);
                split(records.map(|records| (kept(records, *validate_only), ())), Reply::UpdateFeatures)
            }
            Command::CreateAcls { acls } => replying(acls::create(image, acls, rng), Reply::CreateAcls),
            Command::DeleteAcls { filters } => replying(acls::delete(image, filters), Reply::DeleteAcls),
            Command::AlterPasswords { changes } => replying(users::alter(image, changes), Reply::AlterPasswords),
            Command::SetToken(token) => (users::set_token(token), Reply::Tokens),
            Command::RemoveTokens { ids } => (users::remove_tokens(image, ids), Reply::Tokens),
            Command::AlterQuotas { changes, validate_only } => {
                let (records, altered) = quotas::alter(image, changes);
                (kept(records, *validate_only), Reply::AlterQuotas(altered))
            }
            Command::AlterMirror(change) => {
                let altered = mirror_links::alter(image, settings, self.oldest_kafka(), change, rng);
                let (records, reply) = split(altered, Reply::AlterMirror);
                (kept(records, change.validate_only), reply)
            }
            Command::AssignReplicasToDirs { broker, epoch, assignments } => {
                let assigned = directories::assign(image, settings, *broker, *epoch, assignments);
                split(assigned, Reply::AssignReplicasToDirs)
            }
        }
    }

    /// The specification of an auto-created topic: internal topics have their own settings, others use the defaults.
    /// `voters` is the size of the quorum, and so the number of brokers to expect.
    #[must_use]
    pub fn auto_topic(&self, name: &Text, voters: usize) -> NewTopic {
        topics::auto(&self.image, &self.settings, name, voters)
    }

    fn apply(&mut self, records: &[Record]) {
        if replay(&mut self.image, records).changes_broker_settings() {
            self.settings = self.given.with_dynamic(&self.image);
        }
    }
}

/// Splits a result into records and a reply. An error has no records.
fn split<T>(
    result: Result<(Vec<Record>, T), Refused>,
    reply: impl FnOnce(Result<T, Refused>) -> Reply,
) -> (Vec<Record>, Reply) {
    match result {
        Ok((records, value)) => (records, reply(Ok(value))),
        Err(refused) => (Vec::new(), reply(Err(refused))),
    }
}

fn replying<T>((records, results): (Vec<Record>, T), reply: impl FnOnce(T) -> Reply) -> (Vec<Record>, Reply) {
    (records, reply(results))
}

/// The decision of a command that has nothing to report. All of these share one reply.
fn without_result(records: impl IntoIterator<Item = Record>) -> (Vec<Record>, Reply) {
    (Vec::from_iter(records), Reply::FenceBroker)
}

/// The image after `records`, for a decision that builds on them.
fn after(image: &Image, records: &[Record]) -> Image {
    let mut next = image.clone();
    replay(&mut next, records);
    next
}

fn replay(image: &mut Image, records: &[Record]) -> Delta {
    let mut delta = Delta::default();
    for record in records {
        image.apply(record, &mut delta).expect("a decision fits the image that it was made on");
    }
    delta
}

/// The keys that occur more than once.
fn repeated<K: Ord + Clone>(named: impl IntoIterator<Item = K>) -> BTreeSet<K> {
    let mut seen = BTreeSet::new();
    named.into_iter().filter(|one| !seen.insert(one.clone())).collect()
}

fn kept(records: Vec<Record>, validate_only: bool) -> Vec<Record> {
    if validate_only { Vec::new() } else { records }
}

/// The records that change a resource's configurations from `current` to `next`.
fn config_changes(resource: &Resource, current: &Overrides, next: &Overrides) -> Vec<Record> {
    let record = |name, value| crate::snapshot::config_record(resource.kind, &resource.name, name, value);
    let removed = current.keys().filter(|name| !next.contains_key(*name)).map(|name| record(name, None));
    let set = next.iter().filter(|(name, value)| current.get(*name) != Some(value));
    removed.chain(set.map(|(name, value)| record(name, Some(value)))).collect()
}

#[cfg(test)]
mod tests;
