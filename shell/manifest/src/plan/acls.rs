//! Plans ACLs, and evaluates them before and after the change with the broker's authorizer.

use super::{Action, Inputs, Plan};
use crate::selection::{Risk, Section};
use crate::snapshot::Caller;
use metadata::acl::{
    ANONYMOUS, ANY, AccessRequest, AclIndex, Authorizer, CLUSTER, Operation, Verdict, WILDCARD_PRINCIPAL,
};
use operations::acl::{index, resource_label};
use std::collections::BTreeSet;
use vltava_client::{Acl, AclPattern, AclPermission, AclResource, Text};

/// Stands for the principals that no ACL names.
const OTHER: &str = "a principal without ACLs";

pub(super) fn acls(plan: &mut Plan, inputs: Inputs<'_>) {
    let Inputs { desired, actual, options } = inputs;
    let created = Vec::from_iter(desired.acls.difference(&actual.acls));
    let undeclared = actual.acls.difference(&desired.acls);
    let (deleted, kept): (Vec<_>, Vec<_>) = undeclared.partition(|it| options.prunes(Section::Acls, &it.principal));
    if !kept.is_empty() {
        plan.notes.push(format!("undeclared ACLs stay without `--prune acls`: {}", kept.len()));
    }
    if actual.hides_acls {
        plan.notes.push("the cluster has no authorizer, so any stored ACLs cannot be listed or pruned".to_owned());
    }
    if created.is_empty() && deleted.is_empty() {
        return;
    }
    let strict = actual
        .hides_allows_unnamed
        .then(|| Authorizer { super_users: actual.authorizer.super_users.clone(), allows_unnamed: false });
    let rules = Rules { inputs, strict, before: index(&actual.acls), after: index(desired.acls.iter().chain(kept)) };
    let losses = rules.losses();
    for (acl, is_new) in created.into_iter().map(|it| (it, true)).chain(deleted.into_iter().map(|it| (it, false))) {
        let action = if is_new { Action::CreateAcl(acl.clone()) } else { Action::DeleteAcl(acl.clone()) };
        let change = plan.add(Section::Acls, &acl.principal, action);
        let verb = format!("{} {}", acl.permission.name(), acl.operation.name()).to_lowercase();
        let from = if acl.host == ANY { String::new() } else { format!(" from {}", acl.host) };
        change.detail(format!("{verb} on {}{from}", resource_label(acl)));
        if let Some(why) = rules.exposure(acl, is_new) {
            change.risk(Risk::Exposure, why);
        }
        if let Some(Loss { principal, operation, name, .. }) = losses.iter().find(|loss| loss.involves(acl)) {
            change.risk(
                Risk::Lockout,
                format!("{principal} loses {} on {name}, unless it is a super user", operation.name()),
            );
        }
    }
}

struct Rules<'a> {
    inputs: Inputs<'a>,
    /// The other authorizer that the cluster may have, if it hides `allow.everyone.if.no.acl.found`.
    strict: Option<Authorizer>,
    before: AclIndex,
    after: AclIndex,
}

/// A permission that the nodes or the next run need.
struct Loss<'a> {
    principal: Text,
    operation: Operation,
    resource: AclResource,
    name: &'a str,
}

impl Loss<'_> {
    fn involves(&self, acl: &Acl) -> bool {
        acl.resource == self.resource
            && match acl.pattern {
                AclPattern::Literal => acl.name == ANY || acl.name == self.name,
                AclPattern::Prefixed => self.name.starts_with(acl.name.as_str()),
            }
    }
}

impl<'a> Rules<'a> {
    fn exposure(&self, acl: &Acl, is_new: bool) -> Option<&'static str> {
        match (acl.permission, is_new) {
            (AclPermission::Allow, true) if acl.principal == WILDCARD_PRINCIPAL => {
                Some("it applies to every principal")
            }
            (AclPermission::Allow, true) if acl.principal == ANONYMOUS => Some("it applies to unauthenticated clients"),
            (AclPermission::Allow | AclPermission::Deny, true) => None,
            (AclPermission::Deny, false) => Some("it lifts a denial"),
            (AclPermission::Allow, false) => {
                // A name that no narrower pattern matches.
                let name =
                    if acl.pattern == AclPattern::Prefixed { format!("{}\0", acl.name) } else { acl.name.to_string() };
                let (principal, resource) = (&Text::from(OTHER), acl.resource);
                let request = AccessRequest { principal, host: ANY, operation: Operation::Read, resource, name: &name };
                (self.inputs.actual.authorizer.decide(&self.after, &request) == Verdict::Unnamed { allowed: true })
                    .then_some(
                        "no ACL remains for the resource, which allow.everyone.if.no.acl.found opens to everyone",
                    )
            }
        }
    }

    fn losses(&self) -> Vec<Loss<'a>> {
        let Inputs { desired, actual, .. } = self.inputs;
        let all = || actual.acls.iter().chain(&desired.acls);
        let on_cluster = || actual.acls.iter().filter(|it| it.resource == AclResource::Cluster);
        let denied = all().filter(|it| it.resource == AclResource::Cluster && it.permission == AclPermission::Deny);
        let named: BTreeSet<Text> = on_cluster().chain(denied).map(|it| it.principal.clone()).collect();
        let callers = match &actual.caller {
            Caller::Principal(principal) => vec![principal.clone()],
            Caller::Unknown => named.iter().cloned().chain([OTHER.into()]).collect(),
            Caller::Node => Vec::new(),
        };
        let of_cluster =
            |principal, operation| Loss { principal, operation, resource: AclResource::Cluster, name: CLUSTER };
        let mut needed = Vec::new();
        for caller in callers {
            needed.extend([Operation::Alter, Operation::Describe].map(|it| of_cluster(caller.clone(), it)));
            for name in desired.topics.keys() {
                let of_topic =
                    |operation| Loss { principal: caller.clone(), operation, resource: AclResource::Topic, name };
                needed.extend([Operation::Describe, Operation::DescribeConfigs].map(of_topic));
            }
        }
        let nodes = named.into_iter().chain(actual.authorizer.super_users.is_empty().then(|| OTHER.into()));
        needed.extend(nodes.map(|it| of_cluster(it, Operation::ClusterAction)));
        // The address that the broker sees is unknown, so each one in the principal's ACLs counts.
        let hosts: BTreeSet<_> = all().filter(|it| it.host != ANY).map(|it| (&it.principal, &it.host)).collect();
        needed.retain(|loss| {
            let own = hosts.iter().filter(|(it, _)| **it == loss.principal || **it == WILDCARD_PRINCIPAL);
            own.filter_map(|(_, host)| host.split('/').next()).chain([ANY]).any(|host| self.is_lost(loss, host))
        });
        needed
    }

    fn is_lost(&self, loss: &Loss<'_>, host: &str) -> bool {
        let Loss { ref principal, operation, resource, name } = *loss;
        let request = AccessRequest { principal, host, operation, resource, name };
        self.strict.iter().chain([&self.inputs.actual.authorizer]).any(|authorizer| {
            let is_allowed = |rules| authorizer.decide(rules, &request).is_allowed();
            is_allowed(&self.before) && !is_allowed(&self.after)
        })
    }
}

/// A mistyped grant shows at once, but a mistyped denial leaves its data exposed.
pub(super) fn why_denial_is_void(acl: &Acl) -> Option<&'static str> {
    let (kind, user) = acl.principal.split_once(':').filter(|_| acl.permission == AclPermission::Deny)?;
    if kind != "User" && kind.eq_ignore_ascii_case("user") || user.starts_with(' ') || user.contains("User:") {
        return Some("write one principal, as `User:NAME`");
    }
    let is_no_name = acl.name != "*" && acl.name.contains([',', ' ', '*']);
    (acl.resource == AclResource::Topic && is_no_name || acl.name.contains(", "))
        .then_some("write a list as `[a, b]`, and a prefix as `a*`")
}
