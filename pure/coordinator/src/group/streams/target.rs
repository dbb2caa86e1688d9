//! When a group's target assignment is computed, and the records that store it.

use super::assignor::{self, Candidate};
use super::heartbeat::Member;
use super::limits::STANDBY_REPLICAS_MAX;
use super::membership::Timer;
use super::messages::Config;
use super::state::{Group, GroupMetadata, TargetMetadata};
use super::tasks::Tasks;
use super::topology::Configured;
use super::{Step, records};
use crate::generated::StreamsGroupMemberMetadataValue as MemberMetadata;
use std::collections::BTreeMap;
use types::{Text, Timestamp};

const STANDBY_REPLICAS: &str = "num.standby.replicas";
const RACK_AWARE_TAGS: &str = "rack.aware.assignment.tags";

/// Why the next target assignment has to wait.
#[derive(Clone, Copy)]
pub(super) struct Delay {
    pub until: Timestamp,
    pub cause: &'static str,
}

/// The settings that are stored with the group epoch, because a change needs a new assignment.
pub(super) fn assignment_configs(config: &Config) -> BTreeMap<Text, Text> {
    let tags = Vec::from_iter(config.rack_aware_tags.iter().map(Text::as_str)).join(",");
    let all = [(STANDBY_REPLICAS, config.standby_replicas.to_string()), (RACK_AWARE_TAGS, tags)];
    let set = all.into_iter().filter(|(_, value)| !value.is_empty());
    set.map(|(name, value)| (Text::from_static(name), value.into())).collect()
}

pub(super) fn client_tag<'a>(member: &'a MemberMetadata, key: &str) -> Option<&'a Text> {
    member.client_tags.iter().find(|tag| tag.key.as_str() == key).map(|tag| &tag.value)
}

impl Group {
    /// The first member of an empty group waits for others, so that tasks are not moved right after they were started.
    pub(super) fn start_initial_delay(&self, step: &mut Step, config: &Config) {
        let timer = self.timer(Timer::InitialDelay);
        // A timer that outlived a deleted group does not apply to its successor.
        if self.stored.topology.is_none() {
            step.timers.cancel(&timer);
        }
        if self.stored.members.is_empty() && config.initial_rebalance_delay_ms > 0 {
            step.start_timer_if_absent(timer, config.initial_rebalance_delay_ms);
        }
    }

    pub(super) fn initial_delay_ended(&self, step: &mut Step) {
        let metadata = self.stored.metadata();
        let is_due = !self.stored.members.is_empty() && metadata.epoch > self.stored.target_metadata().epoch;
        // Otherwise the next heartbeat configures the topology and computes the assignment.
        if let Some(resolved) = self.resolved.as_ref().filter(|it| is_due && it.metadata_hash == metadata.metadata_hash)
        {
            self.assign(step, metadata, &resolved.configured, None);
        }
    }

    pub(super) fn assignment_delay(&self, step: &Step, config: &Config, group_epoch: i32) -> Option<Delay> {
        if let Some(due) = step.timers.due(&self.timer(Timer::InitialDelay)) {
            let remaining_ms = i64::try_from(due.max(step.now.at).ms_since(step.now.at)).unwrap_or(0);
            let until = Timestamp(step.now.wall.0.saturating_add(remaining_ms));
            return Some(Delay { until, cause: "initial rebalance delay" });
        }
        let last = Some(self.stored.target_metadata()).filter(|last| last.epoch < group_epoch)?;
        let until = step.assignment_delayed_until(last.computed_at, config.assignment_interval_ms)?;
        Some(Delay { until, cause: "assignment interval" })
    }

    /// Computes and stores the target assignment. `updated` is a member that is not replayed yet.
    pub(super) fn assign(
        &self,
        step: &mut Step,
        metadata: &GroupMetadata,
        configured: &Configured,
        updated: Option<&Member>,
    ) -> BTreeMap<Text, Tasks> {
        let mut members = BTreeMap::from_iter(self.stored.members.iter().map(|(id, member)| (id, (id, member))));
        if let Some(member) = updated {
            members.remove(member.stored_id);
            members.insert(member.id, (member.stored_id, member.metadata));
        }
        let (no_tasks, no_subtopologies) = (Tasks::new(), BTreeMap::new());
        let keys = metadata.assignment_configs.get(RACK_AWARE_TAGS).into_iter().flat_map(|keys| keys.split(','));
        let candidates = Vec::from_iter(members.values().map(|&(stored_id, member)| Candidate {
            process: &member.process_id,
            tags: keys.clone().map(|key| client_tag(member, key)).collect(),
            previous: self.stored.targets.get(stored_id).unwrap_or(&no_tasks),
        }));
        let replicas = metadata.assignment_configs.get(STANDBY_REPLICAS).and_then(|text| text.parse().ok());
        let replicas = replicas.unwrap_or(0).min(STANDBY_REPLICAS_MAX);
        let assigned = assignor::assign(&candidates, configured.tasks().unwrap_or(&no_subtopologies), replicas);
        let targets: BTreeMap<Text, Tasks> = members.into_keys().cloned().zip(assigned).collect();

        let changed = targets.iter().filter(|(id, tasks)| self.stored.targets.get(*id) != Some(tasks));
        step.out.records.extend(changed.map(|(id, tasks)| records::target(&self.id, id, tasks)));
        let target = TargetMetadata { epoch: metadata.epoch, computed_at: step.now.wall };
        step.out.records.push(records::target_metadata(&self.id, target));
        step.note(&self.id, format!("computed the assignment of epoch {} for {} members", target.epoch, targets.len()));
        targets
    }
}
