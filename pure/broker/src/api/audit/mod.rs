//! Audits the requests that change the cluster. What a request asks for is recorded when it starts, so that neither a
//! disconnect nor a crash can hide it. The result follows in a second event.

mod changes;
mod results;

use super::{Request, Shard, Step};
use crate::interface::audit::{AuditAction, AuditEvent, Details, Field};
use crate::requests::calls::Call;
use crate::shard::requests::Started;
use types::Text;
use types::codec::Reader;
use wire::ApiKey;

/// `Fields` from pairs of a name and anything that converts to a `Field`.
macro_rules! fields {
    ($($name:ident: $value:expr),* $(,)?) => { vec![$((stringify!($name), Field::from($value))),*] };
}
use fields;

pub(super) fn is_change(key: ApiKey) -> bool {
    is_token_change(key)
        || matches!(
            key,
            ApiKey::CreateTopics
                | ApiKey::DeleteTopics
                | ApiKey::CreatePartitions
                | ApiKey::DeleteRecords
                | ApiKey::DeleteGroups
                | ApiKey::DeleteTransactionalIds
                | ApiKey::OffsetDelete
                | ApiKey::AlterShareGroupOffsets
                | ApiKey::DeleteShareGroupOffsets
                | ApiKey::CreateAcls
                | ApiKey::DeleteAcls
                | ApiKey::AlterUserScramCredentials
                | ApiKey::AlterClientQuotas
                | ApiKey::AlterConfigs
                | ApiKey::IncrementalAlterConfigs
                | ApiKey::ElectLeaders
                | ApiKey::AlterPartitionReassignments
                | ApiKey::AlterReplicaLogDirs
                | ApiKey::UpdateFeatures
                | ApiKey::UnregisterBroker
                | ApiKey::UnregisterController
                | ApiKey::AlterMaintenance
                | ApiKey::AlterMirror
                | ApiKey::AddRaftVoter
                | ApiKey::RemoveRaftVoter
        )
}

/// An owner needs no ACL for these, so they have no authorization event.
fn is_token_change(key: ApiKey) -> bool {
    matches!(key, ApiKey::CreateDelegationToken | ApiKey::RenewDelegationToken | ApiKey::ExpireDelegationToken)
}

/// Starts a request, and adds its details to the events of its authorization.
pub(super) fn start(shard: &mut Shard, request: Request, body: Reader) -> Started {
    let earlier = shard.authorization.events().len();
    let step = super::authorize_and_dispatch(shard, request.clone(), body.clone())?;
    let mut requested = wire::Request::decode(request.key, &mut body.clone(), request.version)
        .map(|decoded| changes::describe(&decoded))
        .unwrap_or_default();
    let details =
        Details { correlation_id: request.correlation_id, is_dry_run: requested.is_dry_run, items: Vec::new() };
    let mut has_result =
        is_token_change(request.key) && shard.authorization.wanted.is_some_and(|wanted| wanted.changes);
    for event in shard.authorization.events().iter_mut().skip(earlier) {
        if let AuditAction::Act { resource, name: Some(name), is_allowed, details: slot, .. } = &mut event.deed {
            let items = requested.by_resource.remove(&(resource.code(), name.clone())).unwrap_or_default();
            *slot = Some(Details { items, ..details });
            has_result |= *is_allowed;
        }
    }
    Ok(if has_result { record_result(shard, request, details, step) } else { step })
}

fn record_result(shard: &Shard, request: Request, details: Details, step: Step) -> Step {
    match step {
        Step::Call(Call { shard_ops, until, then }) => {
            let then = Box::new(move |shard: &mut Shard, outcomes| {
                let next = then(shard, outcomes);
                record_result(shard, request, details, next)
            });
            Step::Call(Call { shard_ops, until, then })
        }
        Step::Reply(ref frame) | Step::Last(ref frame, _) => {
            let (caller, items) = (request.requester(shard), results::describe(&request, &frame.head));
            shard.authorization.note_event(AuditEvent {
                principal: caller.principal.clone(),
                host: caller.host.clone(),
                client: request.client_id.as_ref().map(Text::detached),
                deed: AuditAction::Result { request: request.key, details: Details { items, ..details } },
            });
            step
        }
        Step::Silent | Step::Close(_) => step,
    }
}

/// The name of a code in an ACL, or in a filter for ACLs.
fn acl_code(code: i8, name: Option<&'static str>) -> Field {
    Field::from(name.unwrap_or(match code {
        1 => "ANY",
        2 => "MATCH",
        _ => "UNKNOWN",
    }))
}

/// The fields of an ACL or a filter, which the messages name differently.
macro_rules! acl_fields {
    ($acl:ident: $resource:ident, $name:ident, $pattern:ident, $principal:ident, $host:ident) => {{
        use ::metadata::acl::{Operation, PatternType, Permission, ResourceType};
        use super::acl_code;
        fields![
            resource: acl_code($acl.$resource, ResourceType::from_code($acl.$resource).map(ResourceType::name)),
            name: &$acl.$name,
            pattern: acl_code($acl.$pattern, PatternType::from_code($acl.$pattern).map(PatternType::name)),
            principal: &$acl.$principal,
            host: &$acl.$host,
            operation: acl_code($acl.operation, Operation::from_code($acl.operation).map(Operation::name)),
            permission: acl_code($acl.permission_type, Permission::from_code($acl.permission_type).map(Permission::name)),
        ]
    }};
}
use acl_fields;

/// A quota entity as `user=alice,client-id=<default>`.
fn entity<'a>(parts: impl Iterator<Item = (&'a Text, &'a Option<Text>)>) -> Text {
    let parts: Vec<String> =
        parts.map(|(kind, name)| format!("{kind}={}", name.as_deref().unwrap_or("<default>"))).collect();
    Text::from(parts.join(","))
}
