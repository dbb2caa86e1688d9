//! Handles the heartbeat of a member that joins or stays: updates its metadata and the group epoch, computes a target
//! assignment if one is due, and reconciles the member.

use super::limits::MEMBERS_MAX;
use super::membership::Timer;
use super::messages::{Config, Heartbeat, HeartbeatReply, JOIN_EPOCH, Status, StatusCode};
use super::reconciliation::{CurrentAssignment, MemberState, Target};
use super::state::{Group, GroupMetadata, NOT_VALIDATED, Resolved};
use super::target::{self, Delay};
use super::tasks::{Assignment, Tasks};
use super::topology::{Configured, Topology};
use super::validation::{self, invalid, invalid_topology};
use super::{Step, endpoints, records, static_members};
use crate::generated::StreamsGroupMemberMetadataValue as MemberMetadata;
use crate::generated::streams_group_member_metadata_value::KeyValue;
use crate::group::command::Failure;
use crate::group::modern::unknown_member;
use crate::group::timing::Progress;
use std::borrow::Cow;
use std::sync::Arc;
use types::{ErrorCode, Text, Timestamp};

/// About how long the controller takes to create topics.
const TOPIC_CREATION_MS: i64 = 100;

/// The heartbeat's member, including the changes that are not replayed yet.
#[derive(Clone, Copy)]
pub(super) struct Member<'a> {
    pub id: &'a Text,
    /// Differs from `id` while it replaces a static member.
    pub stored_id: &'a Text,
    pub metadata: &'a MemberMetadata,
    pub current: &'a CurrentAssignment,
}

impl Group {
    pub(super) fn heartbeat(&mut self, step: &mut Step, request: &Heartbeat) -> Result<HeartbeatReply, Failure> {
        let (id, config) = (&request.member, step.metadata.cluster.streams_config(&self.id));
        let owned = request.owned.as_ref().map(Assignment::tasks);
        let stored_id = &self.stored.identify(request)?;
        self.admit(&config, request, stored_id, owned.as_ref())?;
        let metadata = updated_metadata(self.stored.members.get(stored_id), request);
        validation::member_size(&metadata)?;
        let new_topology = self.new_topology(request)?;
        let resolved = self.resolve(step, new_topology.as_ref())?;
        if let Some((owned, subtopologies)) = request.owned.as_ref().zip(resolved.configured.tasks()) {
            validation::owned_tasks(owned, subtopologies)?;
        }

        // Nothing fails from here on, so timers and volatile state may change.
        if new_topology.is_none() {
            self.remember(resolved.clone());
        }
        if request.shutdown_application {
            self.request_shutdown(step, id);
        }
        self.update_task_offsets(request);
        let inherited = self.stored.inheritance(stored_id, &metadata.process_id);
        let last =
            inherited.map(Cow::Owned).or_else(|| self.stored.current.get(id).map(Cow::Borrowed)).unwrap_or_default();
        let member = Member { id, stored_id, metadata: &metadata, current: &last };
        let has_changed = self.store_member(step, &member) || self.lacks_target(stored_id);
        step.out.records.extend(new_topology.iter().map(|topology| records::topology(&self.id, &topology.value)));
        let topology = new_topology.as_ref().or(self.stored.topology.as_ref()).expect("it was resolved");
        let group = self.update_epoch(step, &config, topology, &resolved, has_changed);
        self.start_initial_delay(step, &config);
        step.start_timer(self.timer(Timer::Session(id.clone())), config.session_timeout_ms);

        let delay = self.assignment_delay(step, &config, group.epoch);
        let new_tasks = (delay.is_none() && group.epoch > self.stored.target_metadata().epoch)
            .then(|| self.assign(step, &group, &resolved.configured, Some(&member)).remove(id).unwrap_or_default());
        let no_tasks = Tasks::new();
        let target = match &new_tasks {
            Some(tasks) => Target { epoch: group.epoch, tasks },
            None => Target {
                epoch: self.stored.target_metadata().epoch,
                tasks: self.stored.targets.get(stored_id).unwrap_or(&no_tasks),
            },
        };
        let next = self.reconcile(step, &member, target, owned.as_ref());
        let current = next.as_ref().unwrap_or(member.current);
        let member = Member { current, ..member };
        let mut statuses = self.statuses(&member, topology, &resolved.configured, delay);
        statuses.extend(missing_tags(&config, &metadata));

        let assigned_at = if new_tasks.is_some() { step.now.wall } else { self.stored.target_metadata().computed_at };
        let progress = progress(step.now.wall, &resolved.configured, delay, current.state, assigned_at);
        let reply = HeartbeatReply {
            member_epoch: current.epoch,
            heartbeat_interval_ms: step.heartbeat_interval_ms(
                config.heartbeat_interval_ms,
                self.stored.members.len(),
                progress,
            ),
            task_offset_interval_ms: config.task_offset_interval_ms,
            acceptable_recovery_lag: Some(config.acceptable_recovery_lag),
            statuses,
            assignment: self
                .needs_assignment(request, &member, owned.as_ref())
                .then(|| Assignment::of(current.assigned.keys())),
            endpoints_epoch: self.endpoints_epoch,
            endpoints: self
                .needs_endpoints(request, &member)
                .then(|| endpoints::partitions(&self.stored, &member, topology, &*step.metadata.cluster)),
            topics_to_create: match &*resolved.configured {
                Configured::Ready { .. } => Vec::new(),
                Configured::NotReady { to_create, .. } => to_create.clone(),
            },
        };
        if reply.endpoints.is_some() && self.stored.members.contains_key(id) {
            self.knowing_endpoints.insert(id.clone());
        }
        Ok(reply)
    }

    fn admit(
        &self,
        config: &Config,
        request: &Heartbeat,
        stored_id: &Text,
        owned: Option<&Tasks>,
    ) -> Result<(), Failure> {
        let is_known = self.stored.members.contains_key(stored_id);
        let max_size = config.max_size.min(MEMBERS_MAX);
        // Without a topology the member has to join again, which supplies one.
        if request.member_epoch != JOIN_EPOCH && (!is_known || self.stored.topology.is_none()) {
            return Err(unknown_member(&self.id, &request.member));
        }
        if !is_known && self.stored.members.len() >= max_size {
            let message = format!("The group is full: group.streams.max.size is {max_size}.");
            return Err(Failure::new(ErrorCode::GROUP_MAX_SIZE_REACHED, message));
        }
        let new = CurrentAssignment::default();
        validation::member_epoch(self.stored.current.get(stored_id).unwrap_or(&new), request.member_epoch, owned)
    }

    /// Returns the request's topology if it is the group's first.
    fn new_topology(&self, request: &Heartbeat) -> Result<Option<Topology>, Failure> {
        match (&self.stored.topology, &request.topology) {
            (None, Some(offered)) => Ok(Some(Topology::new(offered.clone()))),
            (Some(known), Some(offered)) if offered.epoch >= known.epoch() && !known.is_same(offered) => {
                Err(invalid("Topology updates are not supported yet."))
            }
            (_, None) | (Some(_), Some(_)) => Ok(None),
        }
    }

    /// Configures the topology, unless its topics are unchanged since the last time.
    fn resolve(&self, step: &mut Step, new_topology: Option<&Topology>) -> Result<Resolved, Failure> {
        let cluster_version = step.metadata.version;
        if let Some(resolved) = self.resolved.as_ref().filter(|it| it.cluster_version == cluster_version) {
            return Ok(resolved.clone());
        }
        let topology = new_topology.or(self.stored.topology.as_ref()).expect("a joining member supplies a topology");
        let metadata_hash = step.metadata.hash(topology.required_topics());
        let configured = match self.resolved.as_ref().filter(|it| it.metadata_hash == metadata_hash) {
            Some(resolved) => resolved.configured.clone(),
            None => {
                let partitions = |name: &str| step.metadata.cluster.topic(name).map(|topic| topic.partitions);
                Arc::new(Configured::new(topology, &partitions).map_err(invalid_topology)?)
            }
        };
        Ok(Resolved { cluster_version, metadata_hash, configured })
    }

    fn remember(&mut self, resolved: Resolved) {
        let has_changed = self.resolved.as_ref().is_some_and(|last| last.metadata_hash != resolved.metadata_hash);
        if has_changed && self.stored.members.values().any(|member| member.user_endpoint.is_some()) {
            self.bump_endpoints_epoch();
        }
        self.resolved = Some(resolved);
    }

    /// Returns whether the member is new, or has changed so that it needs a new assignment.
    fn store_member(&self, step: &mut Step, member: &Member) -> bool {
        let Member { id, stored_id, metadata, .. } = *member;
        let known = self.stored.members.get(stored_id);
        if known.is_none() {
            step.note(&self.id, format!("member {id} of process {} joined", metadata.process_id));
        }
        if id != stored_id {
            self.replace_member(step, stored_id, id, metadata);
        } else if known != Some(metadata) {
            step.out.records.push(records::member(&self.id, id, metadata));
        }
        known.is_none_or(|known| static_members::needs_rebalance(known, metadata))
    }

    /// True only if the records of an earlier heartbeat needed several batches and were appended in part.
    fn lacks_target(&self, id: &Text) -> bool {
        self.stored.metadata().epoch <= self.stored.target_metadata().epoch && !self.stored.targets.contains_key(id)
    }

    /// Raises the group epoch if any input of the assignment has changed.
    fn update_epoch(
        &self,
        step: &mut Step,
        config: &Config,
        topology: &Topology,
        resolved: &Resolved,
        has_member_changed: bool,
    ) -> GroupMetadata {
        let last = self.stored.metadata();
        let mut metadata = GroupMetadata {
            epoch: last.epoch,
            metadata_hash: resolved.metadata_hash,
            validated_topology_epoch: resolved.configured.tasks().map_or(NOT_VALIDATED, |_| topology.epoch()),
            assignment_configs: target::assignment_configs(config),
        };
        if has_member_changed || metadata != *last {
            metadata.epoch = last.epoch.saturating_add(1);
            step.out.records.push(records::metadata(&self.id, &metadata));
            if let Configured::NotReady { status, .. } = &*resolved.configured {
                step.note(&self.id, format!("not ready in epoch {}: {}", metadata.epoch, status.detail));
            }
        }
        metadata
    }

    fn reconcile(
        &self,
        step: &mut Step,
        member: &Member,
        target: Target,
        owned: Option<&Tasks>,
    ) -> Option<CurrentAssignment> {
        let Member { id, metadata, current, .. } = *member;
        let is_released = |task: &_| self.stored.is_released(task, &metadata.process_id);
        let next = current.reconcile(target, owned, is_released)?;
        step.out.records.push(records::current(&self.id, id, &next));
        if next.state == MemberState::UnrevokedTasks {
            step.start_timer(self.timer(Timer::Rebalance(id.clone())), metadata.rebalance_timeout_ms);
        } else {
            step.timers.cancel(&self.timer(Timer::Rebalance(id.clone())));
        }
        Some(next)
    }

    fn has_new_tasks(&self, member: &Member) -> bool {
        self.stored
            .current
            .get(member.id)
            .is_none_or(|last| !std::ptr::eq(last, member.current) && last.assigned != member.current.assigned)
    }

    /// A member reports its tasks after every failed request. If they differ, it may have missed its assignment.
    fn needs_assignment(&self, request: &Heartbeat, member: &Member, owned: Option<&Tasks>) -> bool {
        request.member_epoch == JOIN_EPOCH
            || self.has_new_tasks(member)
            || owned.is_some_and(|owned| !owned.iter().eq(member.current.assigned.keys()))
    }

    fn needs_endpoints(&self, request: &Heartbeat, member: &Member) -> bool {
        let is_outdated = || !self.knowing_endpoints.contains(member.id) || self.has_new_tasks(member);
        request.endpoints_epoch != self.endpoints_epoch || member.metadata.user_endpoint.is_some() && is_outdated()
    }

    fn statuses(
        &self,
        member: &Member,
        topology: &Topology,
        configured: &Configured,
        delay: Option<Delay>,
    ) -> Vec<Status> {
        let (own, latest) = (member.metadata.topology_epoch, topology.epoch());
        let stale = (own < latest).then(|| Status {
            code: StatusCode::StaleTopology,
            detail: format!("The member runs topology epoch {own}, but the group is at {latest}."),
        });
        let delayed = delay.map(|delay| Status {
            code: StatusCode::AssignmentDelayed,
            detail: format!("Assignment delayed due to the configured {}.", delay.cause),
        });
        let not_ready = match configured {
            Configured::Ready { .. } => None,
            Configured::NotReady { status, .. } => Some(status.clone()),
        };
        let shutdown = self.shutdown_requester.as_ref().map(|requester| Status {
            code: StatusCode::ShutdownApplication,
            detail: format!("Member {requester} failed and requested that the application shut down."),
        });
        [stale, delayed, not_ready, shutdown].into_iter().flatten().collect()
    }
}

fn missing_tags(config: &Config, member: &MemberMetadata) -> Option<Status> {
    let missing = config.rack_aware_tags.iter().filter(|key| target::client_tag(member, key).is_none());
    let settings = Vec::from_iter(missing.map(|key| format!("client.tag.{key}")));
    (!settings.is_empty()).then(|| Status {
        code: StatusCode::MissingClientTags,
        detail: format!(
            "The group spreads standby tasks by client tags: set {} in the application.",
            settings.join(", ")
        ),
    })
}

fn updated_metadata(known: Option<&MemberMetadata>, request: &Heartbeat) -> MemberMetadata {
    let known = known.cloned().unwrap_or(MemberMetadata { instance_id: None, rack_id: None, ..Default::default() });
    let tag = |(key, value): (&Text, &Text)| KeyValue { key: key.clone(), value: value.clone(), ..Default::default() };
    MemberMetadata {
        instance_id: request.instance.clone().or(known.instance_id),
        rack_id: request.rack.clone().or(known.rack_id),
        client_id: request.client_id.clone(),
        client_host: request.client_host.clone(),
        rebalance_timeout_ms: request.rebalance_timeout_ms.unwrap_or(known.rebalance_timeout_ms),
        topology_epoch: request.topology.as_ref().map_or(known.topology_epoch, |topology| topology.epoch),
        process_id: request.process.clone().unwrap_or(known.process_id),
        user_endpoint: request.endpoint.clone().or(known.user_endpoint.filter(|_| request.member_epoch != JOIN_EPOCH)),
        client_tags: request.client_tags.as_ref().map_or(known.client_tags, |tags| tags.iter().map(tag).collect()),
        ..known
    }
}

fn progress(
    now: Timestamp,
    configured: &Configured,
    delay: Option<Delay>,
    state: MemberState,
    assigned_at: Timestamp,
) -> Progress {
    match (configured, delay) {
        // The client waits two intervals for missing source topics before it fails, so they must not be shortened.
        (Configured::NotReady { to_create, .. }, _) if to_create.is_empty() => Progress::Independent,
        (Configured::NotReady { .. }, _) => Progress::WaitingUntil(Timestamp(now.0.saturating_add(TOPIC_CREATION_MS))),
        (Configured::Ready { .. }, _) if state != MemberState::Stable => Progress::WaitingSince(assigned_at),
        (Configured::Ready { .. }, Some(delay)) => Progress::WaitingUntil(delay.until),
        (Configured::Ready { .. }, None) => Progress::Stable,
    }
}
