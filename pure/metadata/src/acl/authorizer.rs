//! Authorization decisions. A DENY overrides any ALLOW, and `allow.everyone.if.no.acl.found` applies to resources
//! without ACLs.

use super::index::{AclIndex, Entry};
use super::{ANONYMOUS, ANY, CLUSTER, Cidr, Operation, PatternType, Permission, ResourceType, WILDCARD_PRINCIPAL};
use crate::Image;
use crate::config::Settings;
use crate::dead_letters::{self, Source};
use std::collections::BTreeSet;
use types::{Text, Uuid};

/// The value of `authorizer.class.name` that enables ACLs.
pub const CLASS: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
/// The equivalent for Kafka in ZooKeeper mode, which accepts only this name. The semantics are the same.
pub const CLASS_OF_ZOOKEEPER: &str = "kafka.security.authorizer.AclAuthorizer";
/// The setting that keeps admitting unauthenticated clients while security is being enabled on a cluster.
pub const OPTIONAL: &str = "vltava.security.optional";

/// The authorizer's settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Authorizer {
    /// Principals that bypass ACLs.
    pub super_users: BTreeSet<Text>,
    /// `allow.everyone.if.no.acl.found`.
    pub allows_unnamed: bool,
}

/// An action to authorize.
#[derive(Clone, Copy, Debug)]
pub struct AccessRequest<'a> {
    pub principal: &'a Text,
    /// The client's IP address, in Java's format.
    pub host: &'a str,
    pub operation: Operation,
    pub resource: ResourceType,
    pub name: &'a str,
}

/// An authorization result with its reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    SuperUser,
    Allowed(Uuid),
    Denied(Uuid),
    /// The resource has ACLs, and none of them allows the action.
    NotAllowed,
    /// The resource has no ACLs.
    Unnamed {
        allowed: bool,
    },
}

impl Verdict {
    #[must_use]
    pub fn is_allowed(self) -> bool {
        match self {
            Verdict::SuperUser | Verdict::Allowed(_) => true,
            Verdict::Denied(_) | Verdict::NotAllowed => false,
            Verdict::Unnamed { allowed } => allowed,
        }
    }
}

impl Authorizer {
    /// `None` if no authorizer is configured.
    #[must_use]
    pub fn of(settings: &Settings) -> Option<Authorizer> {
        settings.get(setting!("authorizer.class.name")).filter(|class| !class.is_empty())?;
        let given = settings.get(setting!("super.users")).map_or("", |users| users.as_str());
        // Clients that do not authenticate yet keep their full access.
        let anonymous = settings.get(setting!(OPTIONAL)).then_some(ANONYMOUS);
        Some(Authorizer {
            super_users: split(given).chain(anonymous).map(Text::from).collect(),
            allows_unnamed: settings.get(setting!("allow.everyone.if.no.acl.found")),
        })
    }

    /// A default dead-letter topic is authorized as its source. One that names its source by id needs `decide_in`.
    #[must_use]
    pub fn decide(&self, rules: &AclIndex, action: &AccessRequest<'_>) -> Verdict {
        self.decide_with(rules, action, None)
    }

    /// As `decide`, with the ACLs and topics of an image.
    #[must_use]
    pub fn decide_in(&self, image: &Image, action: &AccessRequest<'_>) -> Verdict {
        self.decide_with(image.rules(), action, Some(image))
    }

    fn decide_with(&self, rules: &AclIndex, action: &AccessRequest<'_>, image: Option<&Image>) -> Verdict {
        let own = self.decide_without(rules, action, None);
        let source = dead_letters::source(action.name).filter(|_| action.resource == ResourceType::Topic);
        // The topic's own ACLs can only deny. A wildcard or a prefix would otherwise reveal the records of a denied source.
        let Some(source) = source.filter(|_| !matches!(own, Verdict::SuperUser | Verdict::Denied(_))) else {
            return own;
        };
        // Only brokers write letters, whose headers decide where a redrive sends them.
        if matches!(action.operation, Operation::Write | Operation::Create) {
            let (operation, resource) = (Operation::ClusterAction, ResourceType::Cluster);
            return self.decide_without(rules, &AccessRequest { operation, resource, name: CLUSTER, ..*action }, None);
        }
        let name = match source {
            Source::Name(name) => Some(name),
            Source::Id(id) => image.and_then(|image| image.topic(id)).map(|topic| topic.name.as_str()),
        };
        name.map_or(Verdict::NotAllowed, |name| self.decide_without(rules, &AccessRequest { name, ..*action }, None))
    }

    /// As `decide`, without the ACLs that also cover the first `length` bytes of the name.
    #[must_use]
    pub fn decide_below(&self, rules: &AclIndex, action: &AccessRequest<'_>, length: usize) -> Verdict {
        self.decide_without(rules, action, action.name.get(..length))
    }

    #[inline]
    fn decide_without(&self, rules: &AclIndex, action: &AccessRequest<'_>, parent: Option<&str>) -> Verdict {
        if self.super_users.contains(action.principal) {
            return Verdict::SuperUser;
        }
        let mut patterns = rules.over(action.resource, action.name);
        if let Some(wider) = parent.map(|parent| rules.over(action.resource, parent)) {
            patterns.retain(|found| !wider.iter().any(|it| it.pattern == found.pattern));
        }
        if patterns.is_empty() {
            return Verdict::Unnamed { allowed: self.allows_unnamed };
        }
        let wildcard = Text::from_static(WILDCARD_PRINCIPAL);
        let entries =
            patterns.iter().flat_map(|found| [action.principal, &wildcard].map(|principal| found.entries(principal)));
        let mut allowed = None;
        for entry in entries.flatten().filter(|entry| entry.concerns(action.host, action.operation)) {
            match entry.permission {
                Permission::Deny => return Verdict::Denied(entry.id),
                Permission::Allow => allowed = allowed.or(Some(entry.id)),
            }
        }
        allowed.map_or(Verdict::NotAllowed, Verdict::Allowed)
    }

    /// Whether the principal may perform the operation on at least one resource of the type (KIP-679).
    #[must_use]
    pub fn allows_any(&self, rules: &AclIndex, action: &AccessRequest<'_>) -> bool {
        // A name without ACLs of its own: allowed for super users, and for everyone if ACLs are not required.
        if self.decide(rules, &AccessRequest { name: "hardcode", ..*action }).is_allowed() {
            return true;
        }
        let wildcard = Text::from_static(WILDCARD_PRINCIPAL);
        let principals = [action.principal, &wildcard];
        let entries = principals.into_iter().flat_map(|principal| rules.of_type(action.resource, principal));
        let entries = entries.filter(|(_, _, entry)| {
            entry.is_from(action.host) && [Operation::All, action.operation].contains(&entry.operation)
        });
        let (denied, allowed): (BTreeSet<_>, BTreeSet<_>) =
            entries.map(|(kind, name, entry)| (entry.permission, kind, name)).partition(|it| it.0 == Permission::Deny);
        let any = Text::from_static(ANY);
        if denied.contains(&(Permission::Deny, PatternType::Literal, &any)) {
            return false;
        }
        let is_denied = |kind: PatternType, name: &Text| {
            let under = |(_, denied, prefix): &(Permission, PatternType, &Text)| match denied {
                PatternType::Literal => kind == PatternType::Literal && *prefix == name,
                PatternType::Prefixed => name.starts_with(prefix.as_str()),
            };
            denied.iter().any(under)
        };
        let for_all = |kind: PatternType, name: &Text| kind == PatternType::Literal && *name == any;
        allowed.iter().any(|(_, kind, name)| for_all(*kind, name) || !is_denied(*kind, name))
    }
}

/// Splits `super.users`. The separator is a semicolon, because distinguished names contain commas.
pub fn split(users: &str) -> impl Iterator<Item = &str> {
    users.split(';').map(str::trim).filter(|user| !user.is_empty())
}

impl Entry {
    fn is_from(&self, host: &str) -> bool {
        let is_in = |range: Cidr| host.parse().is_ok_and(|address| range.contains(address));
        self.host == *ANY || self.host == *host || self.range.is_some_and(is_in)
    }

    /// Whether the ACL applies to this host and operation. An ALLOW implies the corresponding describe operation; a
    /// DENY does not.
    fn concerns(&self, host: &str, operation: Operation) -> bool {
        let implied = match (operation, self.permission) {
            (Operation::Describe, Permission::Allow) => {
                &[Operation::Read, Operation::Write, Operation::Delete, Operation::Alter][..]
            }
            (Operation::DescribeConfigs, Permission::Allow) => &[Operation::AlterConfigs],
            _ => &[],
        };
        let is_meant = [Operation::All, operation].contains(&self.operation) || implied.contains(&self.operation);
        is_meant && self.is_from(host)
    }
}
