//! Share groups (KIP-932).

use super::command::{DeleteGroups, OffsetCommit, OffsetFetch};
use super::modern::{GroupType, Protocol};
use super::{Corrupt, DeletedTopic, Groups, Record, Step, Token, admin};
use bytes::Bytes;
use types::codec::Reader;
use types::{ErrorCode, Text};

/// The effective settings of one group.
#[derive(Clone, Debug, Default)]
pub struct Config {}

#[derive(Clone, Debug)]
pub enum Command {}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {}

impl Reply {
    /// The reply to send instead if the records could not be committed.
    pub(super) fn failed(self, _error: ErrorCode) -> Reply {
        match self {}
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {}

#[derive(Debug)]
pub(super) struct Group {}

pub(super) fn decide(_groups: &mut Groups, _step: &mut Step, _token: Token, command: Command) {
    match command {}
}

/// The group or member may no longer exist.
pub(super) fn timer_expired(_groups: &mut Groups, _step: &mut Step, _group: &Text, timer: Timer) {
    match timer {}
}

impl Protocol for Group {
    fn new(_id: &Text) -> Group {
        Group {}
    }

    fn group_type(&self) -> GroupType {
        GroupType::Share
    }

    fn state(&self) -> &'static str {
        "Empty"
    }

    fn member_count(&self) -> usize {
        0
    }

    fn is_subscribed(&self, _topic: &Text) -> bool {
        false
    }

    fn replay(&mut self, _record_type: i16, _key: &mut Reader, _value: Option<&Bytes>) -> Result<(), Corrupt> {
        Ok(())
    }

    fn tombstones(&self, _into: &mut Vec<Record>) {}

    fn start_timers(&self, _step: &mut Step) {}

    fn validate_commit(&self, _step: &Step, _commit: &OffsetCommit) -> Result<(), ErrorCode> {
        Err(ErrorCode::GROUP_ID_NOT_FOUND)
    }

    fn validate_fetch(&self, _fetch: &OffsetFetch) -> Result<(), ErrorCode> {
        Err(ErrorCode::GROUP_ID_NOT_FOUND)
    }
}

/// A continuation that runs once the records of its decision are committed.
#[derive(Debug)]
pub enum Next {}

/// An action for the broker.
#[derive(Debug)]
pub enum Wish {}

/// What one coordinator tracks across its share groups.
#[derive(Debug, Default)]
pub(super) struct Pending {}

impl Pending {
    /// Replies to the requests that are waiting when the coordinator is unloaded.
    pub fn unloaded(&mut self) -> Vec<(Token, super::Reply)> {
        Vec::new()
    }
}

pub(super) fn go_on(_groups: &mut Groups, _step: &mut Step, next: Next) {
    match next {}
}

/// Runs once, after `start_timers`.
pub(super) fn loaded(_groups: &mut Groups, _step: &mut Step) {}

pub(super) fn topics_deleted(_groups: &mut Groups, _step: &mut Step, _topics: &[DeletedTopic]) {}

/// Handles a DeleteGroups command that names a share group.
pub(super) fn delete_groups(groups: &mut Groups, step: &mut Step, token: Token, command: DeleteGroups) {
    admin::delete_groups(groups, step, token, command);
}
