//! `kafka-configs` for users, client ids and IP addresses: quotas and SCRAM credentials.

use super::configs::{Entity, changes};
use crate::commands::quota::LIMITS;
use crate::commands::user::MECHANISMS;
use std::collections::BTreeMap;
use terminal::error::CliError;
use terminal::kafka::arguments::Arguments;
use terminal::kafka::output::{java_float, joined, say};
use terminal::session::Session;

use vltava_client::{ConfigChange, Text};

/// The entity type on the command line, in the protocol, and in the output.
const KINDS: [(&str, &str, &str); 3] =
    [("users", "user", "user-principal"), ("clients", "client-id", "client-id"), ("ips", "ip", "ip")];
const ITERATIONS: u32 = 4096;

/// The selected entity, by the index of each type in `KINDS`: a name, `Some(None)` for the default entity, or `None` if
/// no name was given.
type About = BTreeMap<usize, Option<Option<Text>>>;

/// `None` unless all entities are users, clients or addresses.
pub fn about(entities: &[Entity<'_>]) -> Option<About> {
    let part = |(many, name): &Entity<'_>| {
        let name = name.map(|name| (!name.is_empty()).then(|| Text::from(name)));
        Some((KINDS.iter().position(|kind| kind.0 == many)?, name))
    };
    entities.iter().map(part).collect()
}

fn entity(about: &About) -> Result<BTreeMap<Text, Option<Text>>, CliError> {
    let part = |(kind, name): (&usize, &Option<Option<Text>>)| {
        let name = name.clone().ok_or_else(|| CliError::usage("kafka-configs: each entity type needs a name"))?;
        Ok((Text::from_static(KINDS[*kind].1), name))
    };
    about.iter().map(part).collect()
}

pub async fn describe(about: &About, session: &Session) -> Result<(), CliError> {
    let fits = |entity: &BTreeMap<Text, Option<Text>>| {
        let has = |(kind, wanted): (&usize, &Option<Option<Text>>)| {
            let name = entity.get(KINDS[*kind].1);
            name.is_some_and(|name| wanted.as_ref().is_none_or(|wanted| wanted == name))
        };
        entity.len() == about.len() && about.iter().all(has)
    };
    let quotas = session.request("describing quotas", session.client.quotas()).await?;
    for (entity, limits) in quotas.iter().filter(|(entity, _)| fits(entity)) {
        let part = |(_, kind, called): &(&str, &str, &str)| {
            Some(match entity.get(*kind)? {
                Some(name) => format!("{called} '{name}'"),
                None => format!("the default {called}"),
            })
        };
        let limits = joined(limits.iter().map(|(name, value)| format!("{name}={}", java_float(*value))), ", ");
        say(format!("Quota configs for {} are {limits}", joined(KINDS.iter().filter_map(part), ", ")))?;
    }
    // The default user has no password.
    if let Some(wanted) = about.get(&0).filter(|wanted| about.len() == 1 && **wanted != Some(None)) {
        let users = session.request("describing SCRAM credentials", session.client.users()).await?;
        let wanted = wanted.as_ref().and_then(Option::as_ref);
        for (user, known) in users.iter().filter(|(user, _)| wanted.is_none_or(|wanted| wanted == *user)) {
            let known: Vec<String> = known.iter().map(|(name, rounds)| format!("{name}=iterations={rounds}")).collect();
            say(format!("SCRAM credential configs for user-principal '{user}' are {}", known.join(", ")))?;
        }
    }
    Ok(())
}

pub async fn alter(given: &Arguments, about: &About, session: &Session) -> Result<(), CliError> {
    let entity = entity(about)?;
    let (passwords, quotas): (Vec<_>, Vec<_>) =
        changes(given)?.into_iter().partition(|(name, _)| MECHANISMS.contains(&name.as_str()));
    let (of_clients, of_addresses) = LIMITS.split_at(LIMITS.len() - 1);
    let allowed = if about.contains_key(&2) { of_addresses } else { of_clients };
    let is_user = about.len() == 1 && about.contains_key(&0);
    let unknown = quotas.iter().map(|(name, _)| name.as_str()).filter(|name| !allowed.contains(name));
    let unknown: Vec<&str> =
        unknown.chain(passwords.iter().map(|(name, _)| name.as_str()).filter(|_| !is_user)).collect();
    if !unknown.is_empty() {
        let (what, entity_type) = match about.keys().next_back() {
            Some(2) => ("connection quota", "ips"),
            Some(1) => ("quota", "clients"),
            _ => ("quota and SCRAM credential", "users"),
        };
        let (done, unknown) = (if given.has("delete-config") { "deleted" } else { "added" }, unknown.join(", "));
        return Err(CliError::usage(format!(
            "Only {what} configs can be {done} for '{entity_type}' using --bootstrap-server. Unexpected config names: {unknown}"
        )));
    }
    if !passwords.is_empty() && !quotas.is_empty() {
        return Err(CliError::usage("change a user's quotas and SCRAM credentials in separate commands"));
    }
    match entity.get("user").filter(|_| !passwords.is_empty()) {
        None => alter_quotas(&entity, quotas, session).await,
        Some(Some(user)) => alter_passwords(user, &passwords, session).await,
        Some(None) => {
            Err(CliError::usage("SCRAM credentials need a user name, not --entity-default or --user-defaults"))
        }
    }
}

async fn alter_quotas(
    entity: &BTreeMap<Text, Option<Text>>,
    changes: Vec<(Text, ConfigChange)>,
    session: &Session,
) -> Result<(), CliError> {
    let mut limits = BTreeMap::new();
    for (name, change) in changes {
        let value = match change {
            ConfigChange::Set(value) => Some(value.parse().map_err(|_| {
                CliError::usage(format!("kafka-configs: Cannot parse quota configuration value for {name}: {value}"))
            })?),
            _ => None,
        };
        limits.insert(name, value);
    }
    if limits.values().any(Option::is_none) {
        let known = session.request("describing quotas", session.client.quotas()).await?;
        let known = known.into_iter().find(|(known, _)| known == entity).map(|(_, limits)| limits).unwrap_or_default();
        let unknown = limits.iter().filter(|(name, value)| value.is_none() && !known.contains_key(*name));
        let unknown: Vec<&str> = unknown.map(|(name, _)| name.as_str()).collect();
        if !unknown.is_empty() {
            return Err(CliError::failed(format!("Invalid config(s): {}", unknown.join(","))));
        }
    }
    session.request("changing quotas", session.client.alter_quotas(entity.clone(), limits, false)).await
}

async fn alter_passwords(user: &Text, changes: &[(Text, ConfigChange)], session: &Session) -> Result<(), CliError> {
    for (mechanism, change) in changes {
        let verb = if matches!(change, ConfigChange::Set(_)) { "changing" } else { "removing" };
        let doing = format!("{verb} the password of {user}");
        let ConfigChange::Set(value) = change else {
            session.request(doing, session.client.remove_password(user.clone(), mechanism)).await?;
            continue;
        };
        let (password, rounds) = credential(value).ok_or_else(|| {
            CliError::usage(format!(
                "kafka-configs: invalid {mechanism} credential: expected [iterations=4096,password=...]"
            ))
        })?;
        if rounds < ITERATIONS {
            return Err(CliError::usage(format!("{mechanism} needs at least {ITERATIONS} iterations, not {rounds}")));
        }
        session.request(doing, session.client.set_password(user.clone(), mechanism, password, Some(rounds))).await?;
    }
    Ok(())
}

/// Parses `iterations=8192,password=...`, in which `iterations` is optional.
fn credential(text: &str) -> Option<(&str, u32)> {
    let (rounds, password) = match text.strip_prefix("iterations=") {
        Some(rest) => rest.split_once(',')?,
        None => ("-1", text),
    };
    let rounds = if rounds == "-1" { ITERATIONS } else { rounds.parse().ok()? };
    Some((password.strip_prefix("password=")?, rounds))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credential_has_an_optional_iteration_count() {
        assert_eq!(credential("iterations=8192,password=a,b=c"), Some(("a,b=c", 8192)));
        assert_eq!(credential("password=x"), Some(("x", 4096)));
        assert_eq!(["iterations=8192", "x", "iterations=a,password=x"].map(credential), [None; 3]);
    }
}
