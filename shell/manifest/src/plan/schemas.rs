//! Plans subjects, in the order of execution. Versions with an id are imported first, so that no other schema takes it.

use super::{Action, Inputs, Plan, transition};
use crate::model::{Registration, SchemaVersion, Subject};
use crate::selection::{Risk, Section};
use crate::snapshot::SubjectState;
use operations::schemas::{Reference, in_context_of};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use vltava_client::Text;

const IMPORT: &str = "IMPORT";

/// The versions that each subject lacks, with the numbers that they will get.
type Queues<'a> = BTreeMap<&'a str, VecDeque<(i32, &'a SchemaVersion)>>;

pub(super) fn subjects(plan: &mut Plan, inputs: Inputs<'_>) {
    let Inputs { desired, actual, options } = inputs;
    let mut queues = Queues::new();
    for (name, subject) in &desired.schemas {
        let state = &actual.subjects[name];
        match missing(subject, state) {
            Ok(queue) => drop(queues.insert(name, queue)),
            Err(why) => drop(plan.add(Section::Schemas, name, Action::Conflict(why))),
        }
        if state.matches.last().copied().flatten().is_some_and(|it| state.versions.last() > Some(&it.version)) {
            plan.notes
                .push(format!("subject {name} has a later version than the manifest's last, which stays the latest"));
        }
    }
    let mut modes: BTreeMap<&str, _> =
        queues.keys().map(|name| (*name, actual.subjects[*name].mode.as_deref())).collect();
    for (name, mode) in &mut modes {
        if queues[name].front().is_some_and(|it| it.1.pinned.is_some()) {
            set_mode(plan, name, mode, Some(IMPORT));
        }
    }
    register(plan, inputs, &mut queues, true);
    set_level(plan, "", [&actual.compatibility, &desired.compatibility]);
    for (name, mode) in &mut modes {
        let (subject, state) = (&desired.schemas[*name], &actual.subjects[*name]);
        let has_new_level = subject.compatibility.is_some() && subject.compatibility != state.compatibility;
        if (has_new_level || !queues[name].is_empty()) && *mode != final_mode(subject, state) {
            set_mode(plan, name, mode, final_mode(subject, state).filter(|it| *it == "READWRITE"));
        }
        set_level(plan, name, [&state.compatibility, &subject.compatibility]);
    }
    register(plan, inputs, &mut queues, false);
    for (name, mode) in &mut modes {
        set_mode(plan, name, mode, final_mode(&desired.schemas[*name], &actual.subjects[*name]));
        if !queues[name].is_empty() {
            let why = "its references form a cycle, or a version with an `id` refers to a new one without";
            plan.add(Section::Schemas, name, Action::Conflict(why.to_owned()));
        }
    }
    if actual.hides_subjects {
        plan.notes.push("subjects that this principal may not read are not pruned".to_owned());
    }
    let referenced = desired.schemas.iter().flat_map(|(name, subject)| {
        subject.versions.iter().flat_map(|it| &it.definition.references).map(|it| in_context_of(name, &it.subject))
    });
    let referenced: BTreeSet<Text> = referenced.map(Text::from).collect();
    for name in actual.subjects.keys().filter(|it| !desired.schemas.contains_key(*it) && !referenced.contains(*it)) {
        if options.prunes(Section::Schemas, name) {
            plan.add(Section::Schemas, name, Action::DeleteSubject)
                .risk(Risk::Delete, "all its versions are soft-deleted");
        }
    }
}

fn missing<'a>(subject: &'a Subject, state: &SubjectState) -> Result<VecDeque<(i32, &'a SchemaVersion)>, String> {
    let (mut queue, mut last) = (VecDeque::<(i32, &SchemaVersion)>::new(), state.last_version);
    for (declared, found) in subject.versions.iter().zip(&state.matches) {
        match (declared.pinned, *found) {
            (Some(wanted), Some(found @ Registration { id, version })) if wanted != found => {
                return Err(format!(
                    "the schema of version {} with id {} is registered as version {version} with id {id}",
                    wanted.version, wanted.id
                ));
            }
            (_, Some(found)) if queue.back().is_some_and(|it| it.1.pinned.is_none()) => {
                return Err(format!(
                    "a new schema is listed before version {}, but would become the latest",
                    found.version
                ));
            }
            (_, Some(_)) => {}
            (Some(wanted), None) if state.versions.contains(&wanted.version) => {
                return Err(format!(
                    "version {} has another schema: add a new version, without `id` and `version`",
                    wanted.version
                ));
            }
            (pinned, None) => {
                let number = pinned.map_or(last.saturating_add(1), |it| it.version);
                last = last.max(number);
                queue.push_back((number, declared));
            }
        }
    }
    if !queue.is_empty()
        && let Some(mode) =
            state.mode.as_deref().filter(|it| it.starts_with("READONLY") && final_mode(subject, state) == Some(*it))
    {
        return Err(format!("its mode is {mode}: declare `mode: READWRITE` to add a version"));
    }
    Ok(queue)
}

/// An interrupted import has left the mode IMPORT behind.
fn final_mode<'a>(subject: &'a Subject, state: &'a SubjectState) -> Option<&'a str> {
    let imports = subject.versions.iter().any(|it| it.pinned.is_some());
    subject.mode.as_deref().or(state.mode.as_deref().filter(|it| !imports || *it != IMPORT))
}

/// Takes the versions with an id, or those without, from the queues, each after those that it refers to.
fn register(plan: &mut Plan, inputs: Inputs<'_>, queues: &mut Queues<'_>, is_import: bool) {
    let names = Vec::from_iter(queues.keys().copied());
    let mut changed: BTreeSet<Text> =
        plan.changes.iter().filter(|it| it.section == Section::Schemas).map(|it| it.name.clone()).collect();
    loop {
        let count = plan.len();
        for &name in &names {
            let Some(&(number, version)) = queues[name].front() else { continue };
            let target = |it: &Reference| in_context_of(name, &it.subject);
            let is_pending = |it: &Reference| {
                queues.get(&*target(it)).is_some_and(|queue| queue.iter().any(|next| next.0 == it.version))
            };
            let references = &version.definition.references;
            if version.pinned.is_some() != is_import || references.iter().any(is_pending) {
                continue;
            }
            queues.get_mut(name).and_then(VecDeque::pop_front);
            let is_checkable = changed.insert(name.into())
                && !changed.contains("")
                && !references.iter().any(|it| changed.contains(&*target(it)));
            let change = plan.add(Section::Schemas, name, Action::Register { version: version.clone(), is_checkable });
            change
                .detail(format!("version: {number}"))
                .details
                .extend(version.pinned.map(|it| format!("id: {}", it.id)));
            let state = &inputs.actual.subjects[name];
            if is_import && !state.versions.is_empty() && state.mode.as_deref() != Some(IMPORT) {
                change.risk(
                    Risk::Import,
                    "a version with an `id` is not checked for compatibility with the existing ones",
                );
            }
        }
        if plan.len() == count {
            return;
        }
    }
}

fn set_mode<'a>(plan: &mut Plan, name: &str, current: &mut Option<&'a str>, mode: Option<&'a str>) {
    if *current != mode {
        let values = [std::mem::replace(current, mode), mode].map(|it| it.map(str::to_owned));
        plan.add(Section::Schemas, name, Action::SetMode(values[1].clone())).detail(transition("mode", values));
    }
}

fn set_level(plan: &mut Plan, name: &str, levels @ [before, after]: [&Option<String>; 2]) {
    if let Some(level) = after.clone().filter(|_| before != after) {
        plan.add(Section::Schemas, name, Action::SetCompatibility(level))
            .detail(transition("compatibility", levels.map(Clone::clone)));
    }
}
