//! Authorization decisions. A DENY overrides any ALLOW, and `allow.everyone.if.no.acl.found` applies to resources
//! without ACLs.

use super::index::{Entry, Rules};
use super::{ANONYMOUS, ANY, Cidr, EVERYBODY, Operation, PatternType, Permission, ResourceType};
use crate::config::Settings;
use std::collections::BTreeSet;
use types::{Text, Uuid};

/// What `authorizer.class.name` turns rules on with.
pub const CLASS: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
/// Does so where Kafka has its metadata in ZooKeeper, by the same rules. Such a Kafka can only go on with that name.
pub const CLASS_OF_ZOOKEEPER: &str = "kafka.security.authorizer.AclAuthorizer";
/// The setting that lets everybody in as before, for the time in which a cluster is secured.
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
pub struct Question<'a> {
    pub principal: &'a Text,
    /// An address as Java writes it.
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
    /// Rules name the resource, and none of them allows this.
    NotAllowed,
    /// No rule names the resource.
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
    /// None where the operator wants no rules.
    #[must_use]
    pub fn of(settings: &Settings) -> Option<Authorizer> {
        settings.text("authorizer.class.name").filter(|class| !class.is_empty())?;
        let given = settings.text("super.users").map_or("", |users| users.as_str());
        // Who is to become somebody only later goes on as before.
        let strangers = settings.boolean(OPTIONAL).then_some(ANONYMOUS);
        Some(Authorizer {
            super_users: split(given).chain(strangers).map(Text::from).collect(),
            allows_unnamed: settings.boolean("allow.everyone.if.no.acl.found"),
        })
    }

    #[must_use]
    pub fn decide(&self, rules: &Rules, asked: &Question<'_>) -> Verdict {
        if self.super_users.contains(asked.principal) {
            return Verdict::SuperUser;
        }
        let over = rules.over(asked.resource, asked.name);
        if over.is_empty() {
            return Verdict::Unnamed { allowed: self.allows_unnamed };
        }
        let everybody = Text::from_static(EVERYBODY);
        let entries = over.iter().flat_map(|found| [asked.principal, &everybody].map(|who| found.entries(who)));
        let mut allowed = None;
        for entry in entries.flatten().filter(|entry| entry.concerns(asked.host, asked.operation)) {
            match entry.permission {
                Permission::Deny => return Verdict::Denied(entry.id),
                Permission::Allow => allowed = allowed.or(Some(entry.id)),
            }
        }
        allowed.map_or(Verdict::NotAllowed, Verdict::Allowed)
    }

    /// Whether somebody may do this to at least one resource of a type, whichever (KIP-679).
    #[must_use]
    pub fn allows_any(&self, rules: &Rules, asked: &Question<'_>) -> bool {
        // A name that nobody has: super users may, and so may all where nothing is said.
        if self.decide(rules, &Question { name: "hardcode", ..*asked }).is_allowed() {
            return true;
        }
        let everybody = Text::from_static(EVERYBODY);
        let whose = [asked.principal, &everybody];
        let entries = whose.into_iter().flat_map(|who| rules.of_type(asked.resource, who));
        let entries = entries.filter(|(_, _, entry)| {
            entry.is_from(asked.host) && [Operation::All, asked.operation].contains(&entry.operation)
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

/// The principals of `super.users`, which are apart by semicolons, for names of certificates have commas.
pub(crate) fn split(users: &str) -> impl Iterator<Item = &str> {
    users.split(';').map(str::trim).filter(|user| !user.is_empty())
}

impl Entry {
    fn is_from(&self, host: &str) -> bool {
        let is_in = |range: Cidr| host.parse().is_ok_and(|address| range.contains(address));
        self.host == *ANY || self.host == *host || self.range.is_some_and(is_in)
    }

    /// Whether the rule is about this. One that allows an operation allows to see what it is done to; one that denies it
    /// does not deny that.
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
