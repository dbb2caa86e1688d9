//! Copies the source's ACLs for the link's topics and groups, and removes those that the source has removed.

use super::{Subject, Supervisor};
use crate::peer::Peer;
use crate::requests::Action;
use crate::status::summary;
use crate::{Phase, Result, Spec};
use client::Target;
use client::admin::{self, AclFilter, AclOperation, AclPattern, AclResource, DescribeAcls};
use metadata::acl::Acl;
use std::collections::BTreeSet;
use types::Text;

impl Supervisor {
    pub(super) async fn copy_acls(&mut self) -> Result<()> {
        if !self.link.spec.copies_acls {
            return Ok(());
        }
        let mut acls = read(&self.source, &self.link.spec, &self.topics(|_| true)).await?;
        // The source no longer decides about a promoted topic.
        let promoted = self.topics(|phase| !phase.is_copying());
        let is_promoted = |acl: &Acl| {
            (acl.resource_type, acl.pattern_type) == (AclResource::Topic.code(), AclPattern::Literal.code())
                && promoted.contains(&acl.resource_name)
        };
        acls.retain(|acl| !is_promoted(acl));
        acls.extend(self.host.image().rules().iter().filter(|acl| is_promoted(acl)).cloned());
        self.note(Subject::Acls, self.local_grants(&acls));
        // Each request is an event in the audit log.
        let state = (acls.clone(), self.host.image().rules().len());
        if self.copied_acls.as_ref() == Some(&state) {
            return Ok(());
        }
        let failures = self.local.alter(&self.link, Action::SyncAcls(acls)).await?.failures;
        let failures =
            Vec::from_iter(failures.iter().map(|(name, why)| format!("cannot copy an ACL of {name:?}: {why}")));
        self.copied_acls = failures.is_empty().then_some(state);
        if failures.is_empty() { Ok(()) } else { Err(summary(&failures).into()) }
    }

    /// Access to the mirrors that the source does not give. It may have been revoked there while no link existed.
    fn local_grants(&self, source: &[Acl]) -> BTreeSet<String> {
        let (image, mirrors) = (self.host.image(), self.topics(Phase::is_copying));
        let grant = |acl: &Acl| {
            let is_grant = (acl.resource_type, acl.permission_type)
                == (AclResource::Topic.code(), admin::AclPermission::Allow.code());
            let first = mirrors.range(acl.resource_name.clone()..).next();
            (is_grant && (acl.resource_name == "*" || first.is_some_and(|topic| covers(acl, topic))))
                .then(|| (acl.principal.clone(), acl.resource_name.clone(), acl.operation))
        };
        let shared = BTreeSet::from_iter(source.iter().filter_map(grant));
        let own = image.rules().iter().filter_map(grant).filter(|it| !shared.contains(it));
        own.map(|(principal, topic, _)| {
            format!("{principal:?} has access to {topic:?} here that it lacks in the source")
        })
        .collect()
    }
}

pub(crate) async fn read(source: &Peer, spec: &Spec, topics: &BTreeSet<Text>) -> Result<Vec<Acl>> {
    let all = source.request(Target::Any, DescribeAcls(AclFilter::default())).await;
    let all = all.map_err(|error| error.context("cannot read the source's ACLs"))?;
    Ok(all.into_iter().filter(|acl| applies(acl, spec, topics)).map(acl_record).collect())
}

/// A described ACL as the metadata stores it, without an id.
pub fn acl_record(acl: admin::Acl) -> Acl {
    Acl {
        resource_type: acl.resource.code(),
        resource_name: acl.name,
        pattern_type: acl.pattern.code(),
        principal: acl.principal,
        host: acl.host,
        operation: acl.operation.code(),
        permission_type: acl.permission.code(),
        ..Acl::default()
    }
}

pub(crate) fn covers(acl: &Acl, topic: &str) -> bool {
    let name = acl.resource_name.as_str();
    if acl.pattern_type == AclPattern::Prefixed.code() { topic.starts_with(name) } else { name == "*" || name == topic }
}

/// The administrators of the source do not become administrators here.
fn applies(acl: &admin::Acl, spec: &Spec, topics: &BTreeSet<Text>) -> bool {
    let is_prefix = acl.pattern == AclPattern::Prefixed;
    // A denial may narrow a copied wildcard.
    let is_general = acl.name == "*" || acl.permission == admin::AclPermission::Deny;
    match acl.resource {
        AclResource::Topic if is_general => true,
        AclResource::Topic if is_prefix => {
            spec.selects_topic(&acl.name)
                || topics.range(acl.name.clone()..).next().is_some_and(|it| it.starts_with(&*acl.name))
        }
        AclResource::Topic => spec.selects_topic(&acl.name),
        AclResource::Group => is_general || is_prefix || spec.groups.matches(&acl.name),
        AclResource::TransactionalId => true,
        AclResource::Cluster => acl.operation == AclOperation::IdempotentWrite,
        AclResource::DelegationToken | AclResource::User => false,
    }
}
