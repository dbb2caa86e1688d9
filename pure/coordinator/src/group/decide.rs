//! Validates a command and dispatches it to its group.

use super::command::{Command, Join, JoinReply, LeaveReply, OffsetDeleteReply, OffsetFetchReply, Reply, SyncReply};
use super::consumer::classic_members;
use super::state::Group;
use super::{Config, GroupType, Groups, Step, Token, Undo, admin, consumer, offsets, records, share, streams};
use types::limits::{GROUP_PROTOCOLS_MAX, GROUP_TEXT_BYTES_MAX, GROUPS_PER_PARTITION_MAX};
use types::{ErrorCode, Text};

pub(super) fn decide(groups: &mut Groups, step: &mut Step, token: Token, command: Command) {
    match command {
        Command::Join(command) => join(groups, step, token, command),
        Command::Sync(command) if let Some(group) = consumer_group(groups, &command.group) => {
            let reply = classic_members::sync(group, step, &command).unwrap_or_else(SyncReply::refused);
            step.respond_when_committed(token, Reply::Sync(reply));
        }
        Command::Heartbeat(command) if let Some(group) = consumer_group(groups, &command.group) => {
            let error = classic_members::heartbeat(group, step, &command).err().unwrap_or(ErrorCode::NONE);
            step.respond(token, Reply::Heartbeat(error));
        }
        Command::Leave(command) if consumer_group(groups, &command.group).is_some() => {
            let reply = classic_members::leave(groups, step, command);
            step.respond_when_committed(token, Reply::Leave(reply));
        }
        Command::Sync(command) => match groups.get_mut(&command.group) {
            Some(group) => group.sync(step, token, command),
            None => step.respond(token, Reply::Sync(SyncReply::refused(ErrorCode::UNKNOWN_MEMBER_ID))),
        },
        Command::Heartbeat(command) => {
            let group = groups.get_mut(&command.group);
            let error = group.map_or(ErrorCode::UNKNOWN_MEMBER_ID, |group| group.heartbeat(step, &command));
            step.respond(token, Reply::Heartbeat(error));
        }
        Command::Leave(command) => {
            let reply = match groups.get_mut(&command.group) {
                Some(group) => group.leave(step, command),
                // An empty group fails every member with UNKNOWN_MEMBER_ID.
                None => Group::new(&command.group).leave(step, command),
            };
            step.respond_when_committed(token, Reply::Leave(reply));
        }
        Command::OffsetCommit(command) => {
            let reply = offsets::commit(step, groups.get_mut(&command.group), command);
            step.respond_when_committed(token, Reply::OffsetCommit(reply));
        }
        Command::OffsetFetch(command) => {
            let reply = offsets::fetch(step, groups.get(&command.group), command);
            step.respond_when_committed(token, Reply::OffsetFetch(reply));
        }
        Command::OffsetDelete(command) => {
            let reply = offsets::delete(step, groups.get(&command.group), command);
            step.respond_when_committed(token, Reply::OffsetDelete(reply));
        }
        Command::ListGroups(command) => {
            step.respond_when_committed(token, Reply::ListGroups(admin::list(groups.values(), &command)));
        }
        Command::DescribeGroups(command) => {
            let knows_not_found = command.knows_group_id_not_found;
            let describe = |id: Text| admin::describe(id.clone(), groups.get(&id), knows_not_found);
            let described = command.groups.into_iter().map(describe).collect();
            step.respond_when_committed(token, Reply::DescribeGroups(described));
        }
        Command::DeleteGroups(command) => {
            let is_share = |id: &Text| groups.get(id).is_some_and(|group| group.group_type() == GroupType::Share);
            if command.groups.iter().any(is_share) {
                share::delete_groups(groups, step, token, command);
            } else {
                admin::delete_groups(groups, step, token, command);
            }
        }
        Command::Consumer(command) => consumer::decide(groups, step, token, command),
        Command::Share(command) => share::decide(groups, step, token, command),
        Command::Streams(command) => streams::decide(groups, step, token, command),
    }
}

fn consumer_group<'a>(groups: &'a Groups, id: &Text) -> Option<&'a consumer::Group> {
    groups.get(id)?.as_modern()
}

/// A join may create the group. That is persisted, so that every later record finds the group.
fn join(groups: &mut Groups, step: &mut Step, token: Token, join: Join) {
    let existing = groups.get(&join.group);
    let modern = existing.filter(|group| group.modern.is_some());
    // An empty consumer or streams group is replaced.
    let occupant = modern.filter(|group| !group.is_empty() || group.group_type() == GroupType::Share);
    let is_new = occupant.is_none() && (existing.is_none() || modern.is_some());
    if let Some(error) = refuse_join(step.config, &join, is_new, groups.len()) {
        return step.respond(token, Reply::Join(JoinReply::refused(join.member, error)));
    }
    if let Some(group_type) = occupant.map(Group::group_type) {
        let reply = match group_type == GroupType::Consumer {
            true => classic_members::join(groups, step, &join),
            false => JoinReply::refused(Text::default(), ErrorCode::INCONSISTENT_GROUP_PROTOCOL),
        };
        return step.respond_when_committed(token, Reply::Join(reply));
    }
    let id = join.group.detached();
    let group = groups.entry(id.clone()).or_insert_with_key(Group::new);
    group.join(step, token, join);
    if !is_new {
        return;
    }
    if group.members().is_empty() && group.pending.is_empty() {
        if group.modern.is_none() {
            groups.remove(&id);
        }
        return;
    }
    assert!(step.out.records.is_empty(), "a group's first rebalance takes time");
    if let Some(replaced) = &group.modern {
        replaced.tombstones(&mut step.out.records);
    }
    step.out.records.push(records::new_group(&id, step.now.wall));
    step.out.undo.push(Undo::Created(id));
    let deferred = std::mem::take(&mut step.out.now_replies);
    step.out.replies.extend(deferred);
}

fn refuse_join(config: &Config, join: &Join, is_new: bool, groups: usize) -> Option<ErrorCode> {
    let texts = [&join.member, &join.client_id, &join.client_host, &join.protocol_type];
    let names = join.protocols.iter().map(|(name, _)| name);
    let is_long = |text: &Text| text.len() > GROUP_TEXT_BYTES_MAX;
    if !(config.session_timeout_min_ms..=config.session_timeout_max_ms).contains(&join.session_timeout_ms) {
        Some(ErrorCode::INVALID_SESSION_TIMEOUT)
    } else if texts.into_iter().chain(&join.instance).chain(names).any(is_long)
        || join.protocols.len() > GROUP_PROTOCOLS_MAX
    {
        Some(ErrorCode::INVALID_REQUEST)
    } else if is_new && !join.member.is_empty() {
        Some(ErrorCode::UNKNOWN_MEMBER_ID)
    } else if is_new && groups >= GROUPS_PER_PARTITION_MAX {
        Some(ErrorCode::GROUP_MAX_SIZE_REACHED)
    } else {
        None
    }
}

/// Old clients commit and fetch offsets with an empty group id, but a group with members needs a non-empty one.
pub(super) fn refuse_group_id(command: &Command) -> Option<Reply> {
    let error = ErrorCode::INVALID_GROUP_ID;
    let is_long = |group: &Text| group.len() > GROUP_TEXT_BYTES_MAX;
    let is_invalid = |group: &Text| group.is_empty() || is_long(group);
    match command {
        Command::Join(it) => is_invalid(&it.group).then(|| Reply::Join(JoinReply::refused(it.member.clone(), error))),
        Command::Sync(it) => is_invalid(&it.group).then(|| Reply::Sync(SyncReply::refused(error))),
        Command::Heartbeat(it) => is_invalid(&it.group).then_some(Reply::Heartbeat(error)),
        Command::Leave(it) => is_invalid(&it.group).then(|| Reply::Leave(LeaveReply { error, members: Vec::new() })),
        Command::OffsetDelete(it) => {
            is_invalid(&it.group).then(|| Reply::OffsetDelete(OffsetDeleteReply { error, topics: Vec::new() }))
        }
        Command::OffsetCommit(it) => {
            is_long(&it.group).then(|| Reply::OffsetCommit(offsets::fail_all(&it.topics, error)))
        }
        Command::OffsetFetch(it) => {
            is_long(&it.group).then(|| Reply::OffsetFetch(OffsetFetchReply { error, topics: Vec::new() }))
        }
        // These name no single group.
        Command::ListGroups(_) | Command::DescribeGroups(_) | Command::DeleteGroups(_) => None,
        // These validate their group id.
        Command::Consumer(_) | Command::Share(_) | Command::Streams(_) => None,
    }
}
