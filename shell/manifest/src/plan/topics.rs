//! Plans topics and the cluster defaults that they inherit.

use super::guards::{GUARDS, Guard, MIN_ISR, POLICY, PROTECTION};
use super::{Action, Change, Inputs, Plan, transition};
use crate::model::{Settings, Topic};
use crate::selection::{Risk, Section};
use crate::settings;
use crate::snapshot::TopicState;
use metadata::config::ResourceKind;
use operations::text::some;
use vltava_client::{ConfigChange, Text};

pub(super) fn defaults(plan: &mut Plan, inputs: Inputs<'_>) {
    let Inputs { desired, actual, options } = inputs;
    // The controller sets that default itself, and refuses to remove it.
    let is_pruned = |name: &str| name != MIN_ISR && options.prunes(Section::Defaults, name);
    for (name, after) in differences(ResourceKind::Broker, &actual.defaults, &desired.defaults, is_pruned) {
        let values = [actual.defaults.get(name).map(Text::as_str), after];
        let change = plan.add(Section::Defaults, name, Action::SetDefault(config_change(after)));
        change.detail(transition("value", values.map(|it| Some(settings::show(ResourceKind::Broker, name, it?)))));
        let Some(guard) = GUARDS.iter().find(|guard| *name == guard.default) else { continue };
        let affected = if guard.risk == Risk::Unprotect { Vec::new() } else { weakened_topics(inputs, guard, values) };
        // Without a cluster default, topics with three replicas have a minimum of 2.
        let values = [values[0].or((*name == MIN_ISR).then_some("2")), values[1]];
        // These also concern topics that do not exist yet, as in a new cluster.
        let outlasts_topics = guard.risk == Risk::Unprotect || guard.risk == Risk::Durability && values[0].is_some();
        if !affected.is_empty() {
            change.risk(guard.risk, format!("the change {} of {}", guard.consequence(), some(affected.into_iter())));
        } else if outlasts_topics && guard.is_weakened(values, None) {
            change.risk(guard.risk, format!("the change {}", guard.consequence()));
        }
    }
}

fn weakened_topics(inputs: Inputs<'_>, guard: &Guard, [before, after]: [Option<&str>; 2]) -> Vec<String> {
    let is_weakened = |(name, state): &(&Text, &TopicState)| {
        let is_declared = inputs.desired.topics.get(*name).is_some_and(|it| it.config.contains_key(guard.topic));
        !is_declared
            && !state.overrides.contains_key(guard.topic)
            && guard.is_weakened([state.effective(guard.topic).or(before), after], policy_after(inputs, name, state))
    };
    let hidden = inputs.actual.is_partial && guard.is_weakened([before, after], None);
    let visible = inputs.actual.topics.iter().filter(is_weakened).map(|(name, _)| name.to_string());
    visible.chain(hidden.then(|| "topics that this principal may not describe".to_owned())).collect()
}

/// The topic's cleanup policy, or `None` if the manifest may change it.
fn policy_after<'a>(inputs: Inputs<'_>, name: &str, state: &'a TopicState) -> Option<&'a str> {
    let Inputs { desired, options, .. } = inputs;
    let current = state.effective(POLICY)?;
    let stays = match desired.topics.get(name).and_then(|it| it.config.get(POLICY)) {
        Some(declared) => *declared == current,
        None if state.overrides.contains_key(POLICY) => {
            !(desired.topics.contains_key(name) && options.prunes(Section::Config, name))
        }
        None => desired
            .defaults
            .get("log.cleanup.policy")
            .map_or(!options.prunes_any(Section::Defaults), |it| *it == current),
    };
    stays.then_some(current)
}

pub(super) fn topics(plan: &mut Plan, inputs: Inputs<'_>) {
    let Inputs { desired, actual, options } = inputs;
    let mut kept = Vec::new();
    for (name, topic) in &desired.topics {
        match actual.topics.get(name) {
            _ if actual.is_internal(name) => {
                conflict(plan, name, "it is an internal topic: remove it from the manifest")
            }
            None => create(plan, name, topic),
            Some(state) => {
                resize(plan, name, topic, state);
                configure(plan, inputs, name);
                let is_kept = |key: &&Text| !topic.config.contains_key(*key) && !options.prunes(Section::Config, name);
                kept.extend(state.overrides.keys().filter(is_kept).map(|key| format!("{key} of {name}")));
            }
        }
    }
    if !kept.is_empty() {
        plan.notes.push(format!("undeclared settings stay without `--prune config`: {}", some(kept.into_iter())));
    }
    for (name, state) in &actual.topics {
        if desired.topics.contains_key(name) || !options.prunes(Section::Topics, name) || actual.is_internal(name) {
            continue;
        }
        if state.effective(PROTECTION) == Some("true") {
            conflict(plan, name, &format!("it cannot be deleted while {PROTECTION} is true"));
        } else {
            plan.add(Section::Topics, name, Action::DeleteTopic).risk(Risk::Delete, "all its records are deleted");
        }
    }
    if actual.is_partial && options.prunes_any(Section::Topics) {
        plan.notes.push("topics that this principal may not describe are not pruned".to_owned());
    }
}

/// Turns a skipped default into an override of the new topics, which would otherwise get another retention or cleanup policy than
/// the manifest intends. A refused weakening of durability is not passed on.
pub(super) fn give_to_new_topics(plan: &mut Plan, skipped: &Change) {
    let Action::SetDefault(ConfigChange::Set(value)) = &skipped.action else { return };
    let guard = GUARDS.iter().find(|guard| skipped.name == guard.default && !guard.topic.is_empty());
    let Some(guard) = guard.filter(|guard| guard.risk == Risk::DataLoss || skipped.hazards.is_empty()) else { return };
    for change in &mut plan.changes {
        if let Action::CreateTopic(topic) = &mut change.action {
            topic.config.entry(guard.topic.into()).or_insert_with(|| value.clone());
        }
    }
}

fn conflict(plan: &mut Plan, name: &str, why: &str) {
    plan.add(Section::Topics, name, Action::Conflict(why.to_owned()));
}

fn create(plan: &mut Plan, name: &str, topic: &Topic) {
    let details = &mut plan.add(Section::Topics, name, Action::CreateTopic(topic.clone())).details;
    details.extend(topic.partitions.map(|count| format!("partitions: {count}")));
    details.extend(topic.replication_factor.map(|count| format!("replication_factor: {count}")));
    details.extend(
        topic.config.iter().map(|(key, it)| format!("{key}: {}", settings::show(ResourceKind::Topic, key, it))),
    );
}

fn resize(plan: &mut Plan, name: &str, topic: &Topic, state: &TopicState) {
    let (before, after) = (state.partitions, topic.partitions.unwrap_or(state.partitions));
    if after < before {
        conflict(plan, name, &format!("it has {before} partitions, which cannot be reduced to {after}"));
    }
    if after > before {
        plan.add(Section::Topics, name, Action::AddPartitions(after))
            .detail(format!("partitions: {before} -> {after}"))
            .risk(Risk::Repartition, "keys move to other partitions, and this cannot be undone");
    }
    if let Some(factor) = topic.replication_factor.filter(|it| *it != state.replication_factor) {
        let command = format!("vltava topic set-replication-factor {name} {factor}");
        conflict(
            plan,
            name,
            &format!("its replication factor is {}: move the data with `{command}`", state.replication_factor),
        );
    }
}

fn configure(plan: &mut Plan, inputs: Inputs<'_>, name: &str) {
    let (topic, state) = (&inputs.desired.topics[name], &inputs.actual.topics[name]);
    let is_pruned = inputs.options.prunes(Section::Config, name);
    let changed = differences(ResourceKind::Topic, &state.overrides, &topic.config, |_| is_pruned);
    if changed.is_empty() {
        return;
    }
    let operations = changed.iter().map(|(key, after)| ((*key).clone(), config_change(*after))).collect();
    let change = plan.add(Section::Topics, name, Action::AlterTopic(operations));
    for (key, after) in changed {
        let values = [state.effective(key), after];
        let [before, after] = values.map(|it| Some(settings::show(ResourceKind::Topic, key, it?)));
        let origin = if state.overrides.contains_key(key) { "" } else { " (inherited)" };
        change.detail(transition(key, [before.map(|it| it + origin), after]));
        if let Some(guard) = GUARDS.iter().find(|guard| *key == guard.topic)
            && guard.is_weakened(values, policy_after(inputs, name, state))
        {
            change.risk(guard.risk, format!("the change of {key} {}", guard.consequence()));
        }
    }
}

/// The settings to change, each with its new value, or `None` to remove it.
fn differences<'a>(
    kind: ResourceKind,
    actual: &'a Settings,
    desired: &'a Settings,
    is_pruned: impl Fn(&str) -> bool,
) -> Vec<(&'a Text, Option<&'a str>)> {
    let set = desired
        .iter()
        .filter(|(key, value)| !actual.get(*key).is_some_and(|it| settings::is_same(kind, key, [it, value])));
    let removed = actual.keys().filter(|key| !desired.contains_key(*key) && is_pruned(key));
    set.map(|(key, value)| (key, Some(value.as_str()))).chain(removed.map(|key| (key, None))).collect()
}

fn config_change(value: Option<&str>) -> ConfigChange {
    value.map_or(ConfigChange::Delete, |value| ConfigChange::Set(value.into()))
}
