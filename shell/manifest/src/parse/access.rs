//! Parses users, ACLs and quotas.

use super::{name, one_of};
use crate::model::{DEFAULT_ITERATIONS, ENTITY_TYPES, Entity, Limits, Secret, User};
use crate::units;
use crate::yaml::{Node, Result};
use operations::acl;
use operations::names::{QUOTA_LIMITS, SCRAM_MECHANISMS};
use std::collections::BTreeSet;
use std::path::Path;
use vltava_client::{Acl, AclPattern, AclPermission, AclResource, Text};

const RESOURCES: [&str; 6] = ["topic", "group", "transactional_id", "cluster", "delegation_token", "user"];
const ACLS_MAX: usize = 1_000_000;

pub fn user(node: &Node, directory: &Path) -> Result<User> {
    let fields = node.fields(&["password", "mechanisms", "iterations"])?;
    let password = fields.required("password")?;
    let source = password.fields(&["env", "file"]).and_then(|it| it.exactly_one(&["env", "file"])).map_err(|_| {
        password.error("a manifest holds no password, only a reference: write `{env: VARIABLE}` or `{file: PATH}`")
    })?;
    let place = source.value.read(name)?;
    let password = if source.key == "env" { Secret::Variable(place) } else { Secret::File(directory.join(&*place)) };
    let mechanisms = match fields.get("mechanisms") {
        Some(node) => each(node, |it| one_of(it, &SCRAM_MECHANISMS).map(Text::from))?.into_iter().collect(),
        None => SCRAM_MECHANISMS.map(Text::from).into(),
    };
    let iterations = fields.read("iterations", |text| match units::positive::<i32>(text)? {
        count @ DEFAULT_ITERATIONS..=16_384 => Ok(count),
        _ => Err("expected 4096 to 16384 iterations".to_owned()),
    })?;
    Ok(User { password, mechanisms, iterations })
}

/// Adds an ACL for each combination of the entry's names and operations.
pub fn add_acls(node: &Node, acls: &mut BTreeSet<Acl>) -> Result<()> {
    let fields = node.fields(&[&["principal", "allow", "deny", "host"][..], &RESOURCES].concat())?;
    let principal = acl::principal(&fields.required("principal")?.read(name)?);
    let host = match fields.get("host") {
        Some(node) => exact(node)?.map_or_else(|| node.read(acl::host_or_range), Ok)?,
        None => "*".into(),
    };
    let (verb, target) = (fields.exactly_one(&["allow", "deny"])?, fields.exactly_one(&RESOURCES)?);
    let permission = AclPermission::named(&verb.key).expect("both keys are permissions");
    let resource = AclResource::named(&target.key).expect("each key is a resource type");
    let operations = BTreeSet::from_iter(each(&verb.value, acl::operation)?);
    for item in target.value.one_or_more()? {
        let (pattern, name) = pattern(resource, item)?;
        for &operation in &operations {
            let (name, principal, host) = (name.clone(), principal.clone(), host.clone());
            acls.insert(Acl { resource, name, pattern, principal, host, operation, permission });
        }
        if acls.len() > ACLS_MAX {
            return Err(item.error(format!("more than {ACLS_MAX} ACLs")));
        }
    }
    Ok(())
}

fn pattern(resource: AclResource, node: &Node) -> Result<(AclPattern, Text)> {
    if let Some(name) = exact(node)? {
        return Ok((AclPattern::Literal, name));
    }
    let (pattern, name) = acl::pattern(&node.read(name)?);
    if resource == AclResource::Cluster && name != acl::CLUSTER {
        return Err(node.error(format!("expected `cluster: {}`", acl::CLUSTER)));
    }
    // Such an ACL would match no topic, so a denial would have no effect.
    if resource == AclResource::Topic && pattern == AclPattern::Literal && name != "*" && name.contains([',', ' ', '*'])
    {
        return Err(
            node.error(format!("no topic can be named `{name}`: write a list as `[a, b]`, and a prefix as `a*`"))
        );
    }
    Ok((pattern, name))
}

/// The text of `{exact: TEXT}`, which is neither checked nor a pattern.
fn exact(node: &Node) -> Result<Option<Text>> {
    if node.entries().is_err() {
        return Ok(None);
    }
    Ok(Some(node.fields(&["exact"])?.required("exact")?.text()?.clone()))
}

pub fn quota(node: &Node) -> Result<(Entity, Limits)> {
    let fields = node.fields(&[&ENTITY_TYPES.map(|it| it.0)[..], &QUOTA_LIMITS].concat())?;
    let (mut entity, mut limits) = (Entity::new(), Limits::new());
    for (node, kind) in ENTITY_TYPES.iter().filter_map(|(key, kind)| Some((fields.get(key)?, *kind))) {
        let name = match exact(node)? {
            Some(name) => Some(name),
            None => Some(node.read(name)?).filter(|name| *name != "*"),
        };
        entity.insert(kind.into(), name);
    }
    for key in QUOTA_LIMITS {
        limits.extend(fields.read(key, |text| limit(key, text))?.map(|value| (key.into(), value)));
    }
    if entity.is_empty() || limits.is_empty() {
        return Err(node.error("a quota needs `user`, `client_id` or `ip`, and a limit such as `producer_byte_rate`"));
    }
    Ok((entity, limits))
}

fn limit(key: &str, text: &str) -> std::result::Result<f64, String> {
    let is_fraction = text.contains('.') && ["request_percentage", "controller_mutation_rate"].contains(&key);
    // The largest rate is beyond an i64 once it has been rounded to a double.
    let is_huge = !text.starts_with('0') && text.parse::<u128>().is_ok_and(|it| i64::try_from(it).is_err());
    let number = if is_fraction || is_huge { text.to_owned() } else { units::parse(key, text)?.to_string() };
    let value = number.parse().ok().filter(|value: &f64| (0.0..1e30).contains(value));
    value.ok_or_else(|| format!("invalid limit `{text}`: expected a positive number"))
}

fn each<T>(node: &Node, convert: impl Fn(&str) -> std::result::Result<T, String>) -> Result<Vec<T>> {
    node.one_or_more()?.iter().map(|item| item.read(&convert)).collect()
}
