//! ListGroups, DescribeGroups and DeleteGroups.

use super::command::{DeleteGroups, Described, DescribedMember, ListGroups, Listed, Reply};
use super::state::{Group, Member, State};
use super::{Groups, Record, Step, Token};
use bytes::Bytes;
use types::{ErrorCode, Text};

pub(super) fn list<'a>(groups: impl Iterator<Item = &'a Group>, filter: &ListGroups) -> Vec<Listed> {
    let passes = |wanted: &[Text], name: &str| wanted.is_empty() || wanted.iter().any(|w| w.eq_ignore_ascii_case(name));
    let listed = |group: &Group| Listed {
        group: group.id.clone(),
        protocol_type: match &group.modern {
            Some(modern) => Text::from_static(modern.group_type().name()),
            None => group.protocol_type.clone().unwrap_or_default(),
        },
        state: group.state_name(),
        group_type: group.group_type().name(),
    };
    let groups = groups.filter(|group| passes(&filter.types, group.group_type().name()));
    groups.filter(|group| passes(&filter.states, group.state_name())).map(listed).collect()
}

/// Subscriptions are included only while the group is stable.
pub(super) fn describe(id: Text, group: Option<&Group>, knows_group_id_not_found: bool) -> Described {
    let Some(group) = group else { return unknown(id, knows_group_id_not_found, "not found") };
    if group.modern.is_some() {
        return unknown(id, knows_group_id_not_found, "is not a classic group");
    }
    let protocol = group.protocol.clone().filter(|_| group.state() == State::Stable);
    let described = |(id, member): (&Text, &Member)| DescribedMember {
        member: id.clone(),
        instance: member.instance.clone(),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        metadata: protocol.as_ref().and_then(|name| member.metadata(name)).cloned().unwrap_or(Bytes::new()),
        assignment: member.assignment.clone(),
    };
    let members = group.members().iter().map(described).collect();
    Described {
        error: ErrorCode::NONE,
        message: None,
        group: id,
        state: group.state().name(),
        protocol_type: group.protocol_type.clone().unwrap_or_default(),
        protocol: protocol.unwrap_or_default(),
        members,
    }
}

fn unknown(id: Text, is_error: bool, reason: &str) -> Described {
    Described {
        error: if is_error { ErrorCode::GROUP_ID_NOT_FOUND } else { ErrorCode::NONE },
        message: is_error.then(|| format!("Group {id} {reason}.")),
        group: id,
        state: State::Dead.name(),
        ..Described::default()
    }
}

pub(super) fn delete_groups(groups: &Groups, step: &mut Step, token: Token, command: DeleteGroups) {
    let records = &mut step.out.records;
    let deleted = command.groups.into_iter().map(|id| (id.clone(), delete(groups.get(&id), records))).collect();
    step.respond_when_committed(token, Reply::DeleteGroups(deleted));
}

/// Writes tombstones for an empty group and all its offsets.
pub(super) fn delete(group: Option<&Group>, into: &mut Vec<Record>) -> ErrorCode {
    match group {
        None => ErrorCode::GROUP_ID_NOT_FOUND,
        Some(group) if !group.is_empty() => ErrorCode::NON_EMPTY_GROUP,
        Some(group) => {
            group.delete_offsets(into);
            group.tombstones(into);
            ErrorCode::NONE
        }
    }
}
