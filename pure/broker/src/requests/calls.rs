//! Pending requests, which wait for all of their shard operations or for the first.
//!
//! A handler in `api/` returns a `Step`. `Step::Call` lists operations, each owned by one shard, and a continuation
//! that turns their outcomes into the next step.

use crate::context::{Context, Deadline};
use crate::interface::operation::{CallId, Outcome, ReplyTo, ShardOp};
use crate::interface::{Frame, Message};
use crate::requests::SlotId;
use types::limits::{LARGE_REQUEST_OPS, LARGE_REQUEST_OPS_PER_SHARD_MAX};
use types::{HashMap, Instant, ShardId};

/// The next step of a request.
pub(crate) enum Step<S> {
    Reply(Frame),
    /// Done, and the client expects no response (acks=0).
    Silent,
    /// Send the response, then close the connection for this reason.
    Last(Frame, String),
    /// Close the connection for this reason, without a response.
    Close(String),
    Call(Call<S>),
}

pub(crate) type Then<S> = Box<dyn FnOnce(&mut S, Vec<Outcome>) -> Step<S> + Send>;

pub(crate) struct Call<S> {
    pub shard_ops: Vec<ShardOp>,
    pub until: Until,
    /// Gets one outcome for each operation, in their order; `Outcome::Pending` for those that were not waited for.
    pub then: Then<S>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Until {
    /// Every operation has its outcome.
    All,
    /// One operation has its outcome, or the deadline has passed.
    First(Instant),
    /// The deadline has passed. There are no operations.
    Time(Instant),
}

impl<S> Step<S> {
    /// Waits for all operations, then continues.
    pub fn all(
        shard_ops: Vec<ShardOp>,
        then: impl FnOnce(&mut S, Vec<Outcome>) -> Step<S> + Send + 'static,
    ) -> Step<S> {
        Step::Call(Call { shard_ops, until: Until::All, then: Box::new(then) })
    }

    /// Waits for one operation, then continues.
    pub fn one(shard_op: ShardOp, then: impl FnOnce(&mut S, Outcome) -> Step<S> + Send + 'static) -> Step<S> {
        Step::all(vec![shard_op], move |shard, outcomes| {
            then(shard, outcomes.into_iter().next().expect("one operation has one outcome"))
        })
    }

    /// Waits for the first outcome or the deadline, then continues.
    pub fn first(
        shard_ops: Vec<ShardOp>,
        deadline: Instant,
        then: impl FnOnce(&mut S, Vec<Outcome>) -> Step<S> + Send + 'static,
    ) -> Step<S> {
        Step::Call(Call { shard_ops, until: Until::First(deadline), then: Box::new(then) })
    }

    /// Waits until `time`, then continues.
    pub fn at(time: Instant, then: impl FnOnce(&mut S) -> Step<S> + Send + 'static) -> Step<S> {
        Step::Call(Call { shard_ops: Vec::new(), until: Until::Time(time), then: Box::new(|shard, _| then(shard)) })
    }
}

/// A request that waits.
pub(crate) struct Pending<S> {
    pub slot: SlotId,
    pub outcomes: Vec<Outcome>,
    pub missing: usize,
    pub until: Until,
    pub then: Then<S>,
    /// Other shards that still work for it.
    pub remote: Vec<ShardId>,
}

/// The pending calls of one shard.
pub(crate) struct Calls<S> {
    pending: HashMap<CallId, Pending<S>>,
    /// The operations of the large calls among them.
    large_ops: usize,
}

fn if_large(shard_ops: usize) -> usize {
    if shard_ops > LARGE_REQUEST_OPS { shard_ops } else { 0 }
}

impl<S> Default for Calls<S> {
    fn default() -> Self {
        Calls { pending: HashMap::default(), large_ops: 0 }
    }
}

impl<S> Calls<S> {
    pub fn count(&self) -> usize {
        self.pending.len()
    }

    /// Whether a call with so many operations may start. A single large call always may.
    pub fn has_room_for(&self, shard_ops: usize) -> bool {
        if_large(shard_ops) == 0 || self.large_ops == 0 || self.large_ops + shard_ops <= LARGE_REQUEST_OPS_PER_SHARD_MAX
    }

    pub fn wait(&mut self, context: &mut Context, id: CallId, pending: Pending<S>) {
        if let Until::First(deadline) | Until::Time(deadline) = pending.until {
            context.set_timer(deadline, Deadline::Call(id));
        }
        self.large_ops += if_large(pending.outcomes.len());
        self.pending.insert(id, pending);
    }

    /// Stores an outcome. Returns whether the call is complete.
    pub fn take(&mut self, to: ReplyTo, outcome: Outcome) -> bool {
        let Some(pending) = self.pending.get_mut(&to.call) else {
            return false;
        };
        let place = &mut pending.outcomes[to.index as usize];
        if matches!(place, Outcome::Pending) {
            pending.missing -= 1;
        }
        *place = outcome;
        pending.missing == 0 || pending.until != Until::All
    }

    /// Ends a call and cancels its operations on other shards. The caller must cancel those that are pending on this
    /// one.
    pub fn end(&mut self, context: &mut Context, id: CallId) -> Option<Pending<S>> {
        let pending = self.pending.remove(&id)?;
        self.large_ops -= if_large(pending.outcomes.len());
        if let Until::First(deadline) | Until::Time(deadline) = pending.until {
            context.cancel_timer(deadline, Deadline::Call(id));
        }
        if pending.missing > 0 {
            for to in &pending.remote {
                context.send_to_shard(*to, Message::Cancel { call: id });
            }
        }
        Some(pending)
    }
}
