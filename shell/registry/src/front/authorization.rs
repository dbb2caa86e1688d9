//! Decides the registry's permissions by the cluster's ACLs.
//!
//! Kafka has no resource type for subjects, and ACLs must survive a rollback to it. So a subject's ACLs are those of a topic
//! with a name that no topic can have.
//!
//! That name is `:subject:NAME`, or `:subject::.CONTEXT:NAME` in another context. `:subject::.:NAME` means the default
//! context. An ACL on the topic `*` covers every subject, and the subjects `T-key` and `T-value` of the default context
//! also follow the topic `T`.
//!
//! - Reading or looking up a schema needs `READ` or `WRITE`, registering `WRITE`, deleting `DELETE`, and setting a
//!   subject's level or mode `ALTER_CONFIGS`. Every authenticated user may read the configuration and mode of the
//!   registry and its contexts.
//! - Whoever may read a schema may also read the versions that it refers to, unless a DENY covers them. Such a DENY
//!   also refuses every request that needs their text, such as a compatibility check or `format=resolved`. Registering
//!   a reference needs permission to read its subject.
//! - A DENY on the subject or on its topic wins. A topic's producers can read its schemas unless `READ` is denied on
//!   the subject itself.
//! - `allow.everyone.if.no.acl.found` opens a subject only if neither it nor its topic has an ACL.
//! - An ACL's host is compared with the address of the HTTP client, or of its proxy.
//! - A denial is status 403 with `error_code` 40301. A broker without current metadata responds with 503.

use super::audit::Audit;
use crate::{Action, AuditEvent, Caller, Resource};
use metadata::acl::{AccessRequest, AclIndex, Authorizer, CLUSTER, Operation, ResourceType, Verdict, host_of};
use vltava_client::Text;

/// Precedes a subject in the name of a TOPIC ACL.
pub const SUBJECT_PREFIX: &str = ":subject:";

pub struct User {
    permissions: Permissions,
    audit: Audit,
}

impl User {
    pub fn new(principal: &str, authorizer: Option<Authorizer>, acls: AclIndex, audit: Audit) -> User {
        User {
            permissions: Permissions { principal: principal.into(), host: host_of(audit.address), authorizer, acls },
            audit,
        }
    }
}

impl Caller for User {
    fn is_allowed(&self, action: Action, resource: Resource<'_>) -> bool {
        self.permissions.allow(action, resource)
    }

    fn is_forbidden(&self, subject: &str) -> bool {
        self.permissions
            .verdicts(Operation::Read, subject)
            .is_some_and(|(own, topic)| is_denied(own) || topic.is_some_and(is_denied))
    }

    fn audit(&self, event: AuditEvent<'_>) {
        self.audit.request(&self.permissions.principal, event);
    }
}

pub fn operation(action: Action) -> Operation {
    match action {
        Action::Read => Operation::Read,
        Action::Write => Operation::Write,
        Action::Delete => Operation::Delete,
        Action::Configure => Operation::AlterConfigs,
    }
}

struct Permissions {
    principal: Text,
    host: String,
    authorizer: Option<Authorizer>,
    acls: AclIndex,
}

impl Permissions {
    fn allow(&self, action: Action, resource: Resource<'_>) -> bool {
        let Resource::Subject(subject) = resource else {
            let verdict = self.decide(Operation::AlterConfigs, ResourceType::Cluster, CLUSTER);
            return action == Action::Read || verdict.is_none_or(Verdict::is_allowed);
        };
        let Some((own, topic)) = self.verdicts(operation(action), subject) else { return true };
        // A producer reads its topic's schemas, also if it may not register any.
        let writes = |(own, topic): (Verdict, Option<Verdict>)| combine(own, topic) || topic.is_some_and(is_granted);
        combine(own, topic)
            || action == Action::Read && !is_denied(own) && self.verdicts(Operation::Write, subject).is_some_and(writes)
    }

    /// Those of the subject's own ACLs and of its topic's. `None` without an authorizer.
    fn verdicts(&self, operation: Operation, subject: &str) -> Option<(Verdict, Option<Verdict>)> {
        let decide = |name: &str| self.decide(operation, ResourceType::Topic, name);
        let own = decide(&format!("{SUBJECT_PREFIX}{subject}"))?;
        let qualified = (!subject.starts_with(":.")).then(|| format!("{SUBJECT_PREFIX}:.:{subject}"));
        // A shorter prefix, such as `:.`, is meant for the other contexts.
        let other = qualified.and_then(|name| {
            let request = self.request(operation, ResourceType::Topic, &name);
            Some(self.authorizer.as_ref()?.decide_below(&self.acls, &request, SUBJECT_PREFIX.len() + ":.".len()))
        });
        Some((other.map_or(own, |other| stronger(own, other)), topic_of(subject).and_then(decide)))
    }

    fn request<'a>(&'a self, operation: Operation, resource: ResourceType, name: &'a str) -> AccessRequest<'a> {
        AccessRequest { principal: &self.principal, host: &self.host, operation, resource, name }
    }

    fn decide(&self, operation: Operation, resource: ResourceType, name: &str) -> Option<Verdict> {
        let request = self.request(operation, resource, name);
        Some(self.authorizer.as_ref()?.decide(&self.acls, &request))
    }
}

/// As if the ACLs of a subject and of its topic were those of one resource.
fn combine(own: Verdict, topic: Option<Verdict>) -> bool {
    let verdicts = || std::iter::once(own).chain(topic);
    !verdicts().any(is_denied) && (verdicts().any(is_granted) || verdicts().all(Verdict::is_allowed))
}

/// For two names of one resource.
fn stronger(one: Verdict, other: Verdict) -> Verdict {
    std::cmp::max_by_key(one, other, |verdict| match verdict {
        Verdict::Unnamed { .. } => 0,
        Verdict::NotAllowed => 1,
        Verdict::Allowed(_) => 2,
        Verdict::Denied(_) | Verdict::SuperUser => 3,
    })
}

fn is_granted(verdict: Verdict) -> bool {
    matches!(verdict, Verdict::Allowed(_))
}

fn is_denied(verdict: Verdict) -> bool {
    matches!(verdict, Verdict::Denied(_))
}

/// A subject in another context starts with a colon, so it has none.
fn topic_of(subject: &str) -> Option<&str> {
    let topic = subject.strip_suffix("-value").or_else(|| subject.strip_suffix("-key"))?;
    metadata::names::validate_topic(topic).is_ok().then_some(topic)
}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::acl::{Acl, PatternType, Permission};

    /// Each ACL is `USER PERMISSION OPERATION NAME [HOST]`, and `open` sets `allow.everyone.if.no.acl.found`. `expected` has the
    /// initials of what alice may do from 10.0.0.7 with the subject, or with the registry if that is `-`.
    #[track_caller]
    fn check(acls: &str, subject: &str, expected: &str) {
        let lines = || acls.split("; ").filter(|line| !line.is_empty());
        let authorizer = Authorizer { allows_unnamed: lines().any(|line| line == "open"), ..Authorizer::default() };
        let acls = lines().filter(|line| *line != "open").zip(1..).map(|(line, number)| acl(line, number)).collect();
        let permissions = Permissions {
            principal: "User:alice".into(),
            host: "10.0.0.7".to_owned(),
            authorizer: Some(authorizer),
            acls,
        };
        let resource = if subject == "-" { Resource::Registry } else { Resource::Subject(subject) };
        let actions = [(Action::Read, 'R'), (Action::Write, 'W'), (Action::Delete, 'D'), (Action::Configure, 'C')];
        let allowed = actions.into_iter().filter(|(action, _)| permissions.allow(*action, resource));
        assert_eq!(String::from_iter(allowed.map(|(_, initial)| initial)), expected);
    }

    fn acl(line: &str, number: u8) -> Acl {
        let words = Vec::from_iter(line.split(' '));
        let prefix = words[3].strip_suffix('*').filter(|prefix| !prefix.is_empty());
        Acl {
            id: types::Uuid([number; 16]),
            principal: format!("User:{}", words[0]).into(),
            permission_type: Permission::EACH.iter().find(|it| it.name() == words[1]).expect(line).code(),
            operation: Operation::EACH.iter().find(|it| it.name() == words[2]).expect(line).code(),
            resource_type: if words[3] == CLUSTER { ResourceType::Cluster } else { ResourceType::Topic }.code(),
            pattern_type: if prefix.is_some() { PatternType::Prefixed } else { PatternType::Literal }.code(),
            resource_name: prefix.unwrap_or(words[3]).into(),
            host: words.get(4).copied().unwrap_or("*").into(),
            ..Acl::default()
        }
    }

    #[test]
    fn an_acl_may_spell_out_the_default_context() {
        check("alice ALLOW READ :subject::.:a", "a", "R");
        check("alice ALLOW ALL :subject:a; alice DENY DELETE :subject::.:*", "a", "RWC");
        check("open; bob ALLOW READ :subject::.:a", "a", "");
        check("alice ALLOW ALL :subject::.:*", ":.test:a", "");
        check("alice ALLOW ALL :subject::.*; bob ALLOW READ :subject::.:a", "a", "");
    }

    #[test]
    fn a_subject_has_its_own_acls() {
        check("", "a", "");
        check("alice ALLOW READ :subject:a", "a", "R");
        check("alice ALLOW READ :subject:a", "ab", "");
        check("alice ALLOW WRITE :subject:a*", "ab", "RW");
        check("alice ALLOW DELETE :subject:a; * ALLOW ALTER_CONFIGS :subject:*", "a", "DC");
        check("alice ALLOW ALL :subject::.test:*", ":.test:a", "RWDC");
        check("alice ALLOW ALL *", ":.test:a", "RWDC");
        check("alice ALLOW READ :subject:a 10.0.0.8; alice ALLOW DELETE :subject:a 10.0.0.0/8", "a", "D");
    }

    #[test]
    fn only_the_subjects_of_a_topic_follow_its_acls() {
        for (subject, expected) in
            [("a-value", "RW"), ("a-key", "RW"), ("a", ""), ("a-other", ""), (":.test:a-value", "")]
        {
            check("alice ALLOW WRITE a", subject, expected);
        }
        check("alice ALLOW READ a*", "ab-value", "R");
        check("alice ALLOW ALL :subject:a", ":subject:a-value", "");
    }

    #[test]
    fn a_deny_on_the_subject_or_its_topic_wins() {
        check("alice ALLOW ALL a; alice DENY WRITE :subject:a-value", "a-value", "RDC");
        check("alice ALLOW WRITE a; alice DENY READ :subject:a-value", "a-value", "W");
        check("alice ALLOW READ *; alice DENY READ a", "a-value", "");
        check("alice ALLOW ALL :subject:*; alice DENY ALL a", "a-value", "");
        // A producer that must not consume still looks up its schema.
        check("alice ALLOW WRITE a; alice DENY READ a", "a-value", "RW");
    }

    #[test]
    fn a_subject_is_open_only_if_neither_it_nor_its_topic_has_an_acl() {
        check("open; bob ALLOW READ b", "a-value", "RWDC");
        check("open; bob ALLOW READ a", "a-value", "");
        check("open; bob ALLOW READ :subject:a-value", "a-value", "");
        check("open; alice ALLOW READ a", "a-value", "R");
    }

    #[test]
    fn changes_of_the_whole_registry_need_the_cluster() {
        check("alice ALLOW ALL *", "-", "R");
        check("alice ALLOW ALTER_CONFIGS kafka-cluster", "-", "RWDC");
    }
}
