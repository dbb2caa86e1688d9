//! Plans SCRAM users and client quotas.

use super::{Action, Change, Inputs, Plan, transition};
use crate::model::{Limits, User, entity_label};
use crate::selection::{Risk, Section};
use crate::snapshot::{Caller, Snapshot};
use crate::units;
use std::collections::{BTreeMap, BTreeSet};
use vltava_client::Text;

pub(super) fn users(plan: &mut Plan, Inputs { desired, actual, options }: Inputs<'_>) {
    let mut has_unverified = false;
    for (name, user) in &desired.users {
        let stored = actual.users.get(name);
        let is_stored = |it: &Text| {
            stored.and_then(|all| all.get(it)).is_some_and(|count| user.iterations.is_none_or(|it| it == *count))
        };
        if !options.resets_passwords && user.mechanisms.iter().all(is_stored) {
            has_unverified = true;
            continue;
        }
        let iterations = user.iterations.or_else(|| stored?.values().copied().max());
        let mut user = User { iterations, ..user.clone() };
        // The old password must not stay valid for a mechanism that is kept.
        if !options.prunes(Section::Users, name) {
            user.mechanisms.extend(stored.into_iter().flat_map(BTreeMap::keys).cloned());
        }
        let detail = format!("password for {}", Vec::from_iter(user.mechanisms.iter().map(Text::as_str)).join(", "));
        let change =
            plan.add(Section::Users, name, Action::SetPassword { user, is_new: stored.is_none() }).detail(detail);
        if stored.is_some() {
            check_lockout(change, actual);
        }
    }
    if has_unverified {
        plan.notes
            .push("stored passwords cannot be compared; `vltava apply --reset-passwords` sets them again".to_owned());
    }
    for (name, stored) in actual.users.iter().filter(|(name, _)| options.prunes(Section::Users, name)) {
        let is_declared =
            |mechanism: &Text| desired.users.get(name).is_some_and(|it| it.mechanisms.contains(mechanism));
        let removed = Vec::from_iter(stored.keys().filter(|it| !is_declared(it)).cloned());
        if !removed.is_empty() {
            let detail = removed.join(", ");
            let change = plan.add(Section::Users, name, Action::DeleteCredentials(removed)).detail(detail);
            change.risk(Risk::Delete, "the credentials cannot be recovered");
            check_lockout(change, actual);
        }
    }
}

fn check_lockout(change: &mut Change, actual: &Snapshot) {
    let principal = Text::from(format!("User:{}", change.name));
    if actual.authorizer.super_users.contains(&principal) {
        change.risk(Risk::Lockout, "it is a super user, whose credentials the nodes may use");
    } else if actual.caller == Caller::Principal(principal) {
        change.risk(Risk::Lockout, "this command authenticates as that user");
    } else if actual.hides_super_users {
        change.risk(Risk::Lockout, "the cluster hides super.users, so the nodes may use these credentials");
    }
}

pub(super) fn quotas(plan: &mut Plan, Inputs { desired, actual, options }: Inputs<'_>) {
    let none = Limits::new();
    for entity in desired.quotas.keys().chain(actual.quotas.keys()).collect::<BTreeSet<_>>() {
        let [before, after] = [&actual.quotas, &desired.quotas].map(|all| all.get(entity).unwrap_or(&none));
        let label = entity_label(entity);
        let keys = after.keys().chain(before.keys().filter(|_| options.prunes(Section::Quotas, &label)));
        let changed = keys.filter(|key| before.get(*key) != after.get(*key));
        let changed: BTreeMap<_, _> = changed.map(|key| (key.clone(), after.get(key).copied())).collect();
        let detail =
            |key: &Text| transition(key, [before, after].map(|it| Some(units::show(key, &it.get(key)?.to_string()))));
        if !changed.is_empty() {
            let details = changed.keys().map(detail).collect();
            plan.add(Section::Quotas, &label, Action::AlterQuota(entity.clone(), changed)).details = details;
        }
    }
}
