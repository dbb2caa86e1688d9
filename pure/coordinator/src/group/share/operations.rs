//! Calls from a share group to the share coordinator.
//!
//! An operation commits its intent, has the broker run its commands, and then records the result. A group has one at a
//! time, so that an initialization and a deletion of the same partition cannot overtake each other.
//!
//! A command can still outlive its operation, in a failed connection or in the retries of a deposed coordinator. So each
//! names the group's epoch, and the share coordinator refuses it if the state is newer. A new group continues after the
//! epochs of the deleted ones, which also fences the writes of partition leaders for a deleted group with the same id.
//! Only a refused deletion is repeated without an epoch, once another commit has shown that this coordinator still leads.

use super::command::Reply;
use super::state::Group;
use super::{Timer, offsets, timer};
use crate::group::command::{Failure, Reply as GroupReply};
use crate::group::{Groups, Step, Token};
use crate::share_state::{self, Key, Op, State};
use std::collections::{BTreeMap, BTreeSet};
use types::{ErrorCode, Instant, Text, Timestamp, TopicId, TopicPartition};

/// How long an operation waits for its intent to be committed. A failed append or commit is not reported otherwise.
const COMMIT_MS: i32 = 5_000;

pub(super) type Results = Vec<(TopicPartition, Result<Option<State>, Failure>)>;

/// What one coordinator's groups may have in flight to the share coordinators.
#[derive(Debug, Default)]
pub(in crate::group) struct Pending {
    /// The running operations, by group.
    operations: BTreeMap<Text, Operation>,
    /// The highest epoch of the deleted groups that were replayed. Requests with it may still be retried.
    pub deleted_epoch_max: i32,
}

#[derive(Debug)]
struct Operation {
    ticket: Ticket,
    kind: Kind,
    started: Timestamp,
    ops: Vec<(TopicPartition, Op)>,
}

#[derive(Debug)]
pub(super) enum Kind {
    Initialize {
        retry_at: Instant,
    },
    Verify {
        retry_at: Instant,
    },
    Alter(Token),
    /// `unknown` are the requested topics that have no state.
    DeleteOffsets {
        token: Token,
        unknown: BTreeSet<TopicId>,
    },
    DeleteGroup(Token),
}

/// Identifies an operation. The number is random, because a result can arrive after the coordinator was reloaded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ticket {
    group: Text,
    number: u64,
}

#[derive(Debug)]
pub enum Next {
    /// The intent is committed.
    Committed(Ticket),
    /// The replies to the commands of a [`StateRequest`], in their order.
    Completed(Ticket, Vec<share_state::Reply>),
}

/// Commands for the broker to run on their share coordinators. It then passes [`Next::Completed`] to `go_on`.
#[derive(Debug)]
pub struct StateRequest {
    pub ticket: Ticket,
    pub commands: Vec<share_state::Command>,
}

impl Pending {
    /// Replies to the requests that are waiting when the coordinator is unloaded.
    pub fn unloaded(&mut self) -> Vec<(Token, GroupReply)> {
        let operations = std::mem::take(&mut self.operations).into_values();
        operations.filter_map(|operation| operation.failure_reply(ErrorCode::NOT_COORDINATOR)).collect()
    }

    pub(super) fn running_since(&self, group: &Text) -> Option<Timestamp> {
        self.operations.get(group).map(|operation| operation.started)
    }

    pub(super) fn require_no_operation(&self, group: &Text) -> Result<(), Failure> {
        let message = "The state of the share group is being changed. Retry the request.";
        match self.operations.contains_key(group) {
            true => Err(Failure::new(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS, message)),
            false => Ok(()),
        }
    }

    /// A member that joined during a reset or deletion could fetch from the old state.
    pub(super) fn require_no_administration(&self, group: &Text) -> Result<(), Failure> {
        match self.operations.get(group).map(|operation| &operation.kind) {
            None | Some(Kind::Initialize { .. } | Kind::Verify { .. }) => Ok(()),
            Some(Kind::Alter(_) | Kind::DeleteOffsets { .. } | Kind::DeleteGroup(_)) => {
                self.require_no_operation(group)
            }
        }
    }

    fn is_current(&self, ticket: &Ticket) -> bool {
        self.operations.get(&ticket.group).is_some_and(|operation| operation.ticket == *ticket)
    }
}

impl Operation {
    fn failure_reply(self, code: ErrorCode) -> Option<(Token, GroupReply)> {
        match self.kind {
            Kind::Initialize { .. } | Kind::Verify { .. } => None,
            Kind::Alter(token) | Kind::DeleteOffsets { token, .. } => {
                Some((token, GroupReply::Share(Reply::Failed(code.into()))))
            }
            Kind::DeleteGroup(token) => Some((token, GroupReply::DeleteGroups(vec![(self.ticket.group, code)]))),
        }
    }
}

pub(super) fn start(step: &mut Step, group: &Text, kind: Kind, ops: Vec<(TopicPartition, Op)>) {
    let ticket = Ticket { group: group.clone(), number: step.rng.next_u64() };
    step.out.next.push(Next::Committed(ticket.clone()));
    step.start_timer(timer(group, Timer::Commit), COMMIT_MS);
    let earlier = step.share.operations.insert(group.clone(), Operation { ticket, kind, started: step.now.wall, ops });
    assert!(earlier.is_none(), "a share group runs one operation at a time");
}

pub(super) fn commit_timed_out(step: &mut Step, group: &Text) {
    let operation = step.share.operations.remove(group);
    step.out
        .now_replies
        .extend(operation.and_then(|operation| operation.failure_reply(ErrorCode::COORDINATOR_NOT_AVAILABLE)));
}

pub(in crate::group) fn go_on(groups: &mut Groups, step: &mut Step, next: Next) {
    match next {
        Next::Committed(ticket) if step.share.is_current(&ticket) => {
            step.timers.cancel(&timer(&ticket.group, Timer::Commit));
            let command = |(partition, op): &(TopicPartition, Op)| share_state::Command {
                key: Key { group: ticket.group.clone(), partition: *partition },
                op: op.clone(),
            };
            let commands: Vec<_> = step.share.operations[&ticket.group].ops.iter().map(command).collect();
            match commands.is_empty() {
                true => complete(groups, step, ticket.group, Vec::new()),
                false => step.out.wishes.push(StateRequest { ticket, commands }),
            }
        }
        Next::Completed(ticket, replies) if step.share.is_current(&ticket) => {
            complete(groups, step, ticket.group, replies)
        }
        Next::Committed(_) | Next::Completed(..) => {}
    }
}

fn complete(groups: &mut Groups, step: &mut Step, id: Text, replies: Vec<share_state::Reply>) {
    let Operation { kind, ops, .. } = step.share.operations.remove(&id).expect("its ticket is current");
    assert_eq!(ops.len(), replies.len(), "every command has a reply");
    let failure = |failure: share_state::Failure| Failure {
        code: failure.code,
        message: failure.message.map(|text| text.to_string()),
    };
    let is_fenced = replies.iter().any(|reply| matches!(reply, Err(it) if it.code == ErrorCode::FENCED_STATE_EPOCH));
    let results = ops.iter().zip(replies).map(|((partition, _), reply)| (*partition, reply.map_err(failure))).collect();
    let group = groups.get_mut(&id).and_then(|group| group.as_modern_mut::<Group>());
    match (kind, group) {
        // Either this coordinator is deposed, and cannot commit the record, or the group has lost its latest records.
        (kind, Some(group)) if is_fenced && matches!(ops[0].1, Op::Delete(Some(_))) => {
            step.out.records.push(group.epoch_record(step, group.epoch, group.metadata_hash));
            start(step, &id, kind, ops.into_iter().map(|(partition, _)| (partition, Op::Delete(None))).collect());
        }
        (Kind::Initialize { retry_at }, Some(group)) => group.initialized(step, retry_at, results),
        (Kind::Verify { retry_at }, Some(group)) => group.verified(step, retry_at, results),
        (Kind::Initialize { .. } | Kind::Verify { .. }, None) => {}
        (Kind::Alter(token), group) => {
            let reply = offsets::altered(group.as_deref(), step, results);
            step.respond_when_committed(token, GroupReply::Share(reply));
        }
        (Kind::DeleteOffsets { token, unknown }, group) => {
            let reply = offsets::deleted(group.as_deref(), step, unknown, results);
            step.respond_when_committed(token, GroupReply::Share(reply));
        }
        (Kind::DeleteGroup(token), _) => offsets::group_state_deleted(groups, step, token, id, results),
    }
}
