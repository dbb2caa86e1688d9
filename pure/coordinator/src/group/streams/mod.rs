//! Streams groups (KIP-1071).

use super::command::{OffsetCommit, OffsetFetch};
use super::modern::{GroupType, Protocol};
use super::{Corrupt, Groups, Record, Step, Token};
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
        GroupType::Streams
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
        Ok(())
    }

    fn validate_fetch(&self, _fetch: &OffsetFetch) -> Result<(), ErrorCode> {
        Ok(())
    }
}
