//! Finds the settings that have no effect, whatever the cluster's metadata holds.

use super::enforcement::{self, has_authorizer};
use super::sources::{Foreign, RawSetting};
use crate::platform;
use crate::security::tls;
use broker::HealthIssue;
use broker::config::Settings;
use std::collections::BTreeMap;

/// Why the authorizer's settings have no effect.
const NO_AUTHORIZER: &str = "authorizer.class.name is not set";

/// Why kernel TLS is unavailable.
const NO_TLS_IN_KERNEL: &str = "the kernel does not support TLS 1.3, or needs `modprobe tls`";

/// One warning for all settings that have no effect, grouped by reason: a typical Kafka file has a dozen.
pub fn inactive(settings: &Settings, foreign: &[Foreign], is_wanted: impl Fn(&str) -> bool) -> Option<String> {
    let mut reasons: Vec<(&str, Vec<&str>)> = Vec::new();
    let mut inactive: Vec<(&str, &str)> = settings.inactive().collect();
    if !has_authorizer(settings) {
        // With a secured listener, super.users also names nodes.
        let super_users = (!enforcement::has_secured_listener(settings)).then_some("super.users");
        let of_authorizers = ["allow.everyone.if.no.acl.found"].into_iter().chain(super_users);
        inactive.extend(of_authorizers.filter(|name| settings.is_set(name)).map(|name| (name, NO_AUTHORIZER)));
    }
    if settings.get(setting!(tls::IN_KERNEL)) && !platform::has_tls() {
        inactive.push((tls::IN_KERNEL, NO_TLS_IN_KERNEL));
    }
    inactive.extend(foreign.iter().map(|(name, why)| (name.as_str(), *why)));
    for (name, why) in inactive.into_iter().filter(|(name, _)| is_wanted(name)) {
        match reasons.iter_mut().find(|(known, _)| *known == why) {
            Some((_, names)) => names.push(name),
            None => reasons.push((why, vec![name])),
        }
    }
    let shown = reasons.iter().map(|(why, names)| {
        let why = why.strip_prefix("Not active: ").unwrap_or(why).trim_end_matches('.');
        format!("{} ({why})", names.join(", "))
    });
    let shown: Vec<String> = shown.collect();
    (!shown.is_empty()).then(|| format!("these settings have no effect: {}", shown.join("; ")))
}

/// The lines of the file that a later line replaces. Messages omit the values, which may be secrets.
pub fn repeated(file: &[RawSetting]) -> impl Iterator<Item = HealthIssue> {
    replaced(file, file).into_iter().map(warning)
}

/// The settings of the file that a flag or a variable replaces. That is their purpose, so these are only logged.
pub fn replaced_from_outside(file: &[RawSetting], all: &[RawSetting]) -> Vec<String> {
    let (inside, outside): (Vec<RawSetting>, Vec<RawSetting>) =
        all.iter().cloned().partition(|given| file.iter().any(|line| line.place == given.place));
    replaced(&inside, &outside)
}

fn replaced(lines: &[RawSetting], by: &[RawSetting]) -> Vec<String> {
    let last: BTreeMap<&str, &RawSetting> = by.iter().map(|given| (given.name.as_str(), given)).collect();
    let message = |line: &RawSetting| {
        let winner = last.get(line.name.as_str()).filter(|winner| winner.value != line.value)?;
        Some(format!("{}: ignoring {}, because {} takes precedence", line.place, line.name, winner.place))
    };
    // Any other name may be part of a secret.
    lines.iter().filter(|line| vltava_client::sources::is_setting_name(&line.name)).filter_map(message).collect()
}

pub fn warning(text: String) -> HealthIssue {
    HealthIssue::note("unused_setting", text)
}
