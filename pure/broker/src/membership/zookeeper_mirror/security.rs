//! Mirrors ACLs, SCRAM credentials and quotas to ZooKeeper in the layout of Kafka 3.

use super::{put, put_empty};
use metadata::quotas::{CLIENT_ID, Entity, IP, USER};
use metadata::zookeeper::{escaped, rule, stored_password};
use metadata::{Delta, Image};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use types::Text;
use zookeeper_log::MirrorChange;

const USERS: &str = "/config/users";
const CLIENTS: &str = "/config/clients";
const IPS: &str = "/config/ips";
/// The parent znode of each quota entity type.
const PARENTS: [(&str, &str); 3] = [(USER, USERS), (CLIENT_ID, CLIENTS), (IP, IPS)];
const DEFAULT_ENTITY: &str = "<default>";

/// An ACL's resource pattern: resource type, pattern type and name.
type Pattern = (i8, i8, Text);

/// The complete mirror.
pub fn whole(image: &Image, znodes: &mut Vec<MirrorChange>) {
    let patterns: BTreeSet<Pattern> = image.rules().iter().map(pattern).collect();
    let mut names: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (resource, kind, name) in &patterns {
        if let Some(parent) = rule::parent_znode(*resource, *kind) {
            names.entry(parent).or_default().insert(name.to_string());
        }
    }
    for parent in rule::parent_znodes() {
        znodes.extend(rule::with_ancestors(&parent).into_iter().map(put_empty));
        znodes.push(MirrorChange::Keep { names: names.remove(&parent).unwrap_or_default(), folder: parent });
    }
    rules(image, &patterns, znodes);
    let entities: BTreeSet<Entity> = image.quotas().iter().map(|(entity, _)| entity.clone()).collect();
    let users: BTreeSet<Text> = image.users().credentials().map(|known| known.name.clone()).collect();
    for (kind, parent) in PARENTS {
        // A user's clients are stored under that user.
        let top = |entity: &Entity| {
            let is_here = entity.len() == 1 || kind == USER;
            let part = entity.iter().find(|(known, _)| *known == *kind).filter(|_| is_here);
            part.map(|(_, name)| node(name.as_ref()))
        };
        let mut names: BTreeSet<String> = entities.iter().filter_map(top).collect();
        if kind == USER {
            names.extend(users.iter().map(|name| node(Some(name))));
        }
        znodes.push(put_empty(parent.to_owned()));
        znodes.push(MirrorChange::Keep { folder: parent.to_owned(), names });
    }
    limits(image, &entities, &users, znodes);
}

/// The znode changes for a metadata delta.
pub fn changes(image: &Image, delta: &Delta, znodes: &mut Vec<MirrorChange>) {
    rules(image, &delta.acls, znodes);
    limits(image, &delta.quotas, &delta.users, znodes);
}

fn pattern(acl: &metadata::acl::Acl) -> Pattern {
    (acl.resource_type, acl.pattern_type, acl.resource_name.clone())
}

fn rules(image: &Image, patterns: &BTreeSet<Pattern>, znodes: &mut Vec<MirrorChange>) {
    if patterns.is_empty() {
        return;
    }
    let mut found: BTreeMap<Pattern, Vec<Value>> = BTreeMap::new();
    for acl in image.rules().iter() {
        let pattern = pattern(acl);
        if patterns.contains(&pattern) {
            found.entry(pattern).or_default().extend(rule::entry(acl));
        }
    }
    for pattern in patterns {
        let (resource, kind, name) = pattern;
        let Some(parent) = rule::parent_znode(*resource, *kind).filter(|_| rule::is_znode_name(name)) else { continue };
        let path = format!("{parent}/{name}");
        znodes.push(match found.remove(pattern) {
            Some(acls) => put(path, &json!({ "version": 1, "acls": acls })),
            None => MirrorChange::Remove { path },
        });
    }
}

/// The znode name of an entity. `None` is the default entity.
fn node(name: Option<&Text>) -> String {
    name.map_or_else(|| DEFAULT_ENTITY.to_owned(), |name| escaped(name))
}

fn limits(image: &Image, entities: &BTreeSet<Entity>, users: &BTreeSet<Text>, znodes: &mut Vec<MirrorChange>) {
    let user = |name: &Text| vec![(Text::from_static(USER), Some(name.clone()))];
    // A user's znode is the parent of its clients'.
    let above =
        entities.iter().flat_map(|entity| entity.iter().filter(|(kind, _)| *kind == *USER).map(|of| vec![of.clone()]));
    let all: BTreeSet<Entity> = entities.iter().cloned().chain(above).chain(users.iter().map(user)).collect();
    let mut all: Vec<&Entity> = all.iter().collect();
    all.sort_by_key(|entity| entity.len());
    for entity in all {
        let part = |kind: &str| entity.iter().find(|(known, _)| known == kind).map(|(_, name)| node(name.as_ref()));
        let path = match (part(USER), part(CLIENT_ID), part(IP)) {
            (Some(user), Some(client), _) => {
                let above = format!("{USERS}/{user}");
                if image.quotas().of(entity).is_some() {
                    znodes.push(put_empty(format!("{above}/clients")));
                }
                format!("{above}/clients/{client}")
            }
            (Some(user), None, _) => format!("{USERS}/{user}"),
            (None, Some(client), _) => format!("{CLIENTS}/{client}"),
            (None, None, Some(ip)) => format!("{IPS}/{ip}"),
            (None, None, None) => continue,
        };
        let mut set = Map::new();
        for (name, value) in image.quotas().of(entity).into_iter().flatten() {
            // Kafka's formats: doubles for the request percentage and the mutation rate, integers otherwise.
            let is_real = matches!(name.as_str(), "request_percentage" | "controller_mutation_rate");
            let text = if is_real && value.fract() == 0.0 { format!("{value:.1}") } else { value.to_string() };
            set.insert(name.to_string(), text.into());
        }
        if let [(kind, Some(name))] = entity.as_slice()
            && *kind == *USER
        {
            set.extend(image.users().passwords_of(name).map(|known| {
                let (mechanism, text) = stored_password(known);
                (mechanism.to_owned(), text.into())
            }));
        }
        let has_clients = || matches!(entity.as_slice(), [user] if *user.0 == *USER && image.quotas().iter().any(|(other, _)| other.contains(user)));
        types::mark!("client-without-quotas", set.is_empty() && part(CLIENT_ID).is_some());
        znodes.push(match set.is_empty() {
            true if has_clients() => put_empty(path),
            true => MirrorChange::Remove { path },
            false => put(path, &json!({ "version": 1, "config": set })),
        });
    }
}
