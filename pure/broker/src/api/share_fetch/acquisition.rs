//! Acquires the records of a ShareFetch, or waits for some.
//!
//! The shards are visited one after another, each with the limits that the previous one has left. Acquiring and waiting are
//! separate operations, so a fetch that times out while it waits holds no records.

use super::response::{self, Response};
use super::{acknowledgements, session};
use crate::api::authorization::Caller;
use crate::interface::operation::{Outcome, ShardOp};
use crate::interface::share::{Action, FetchLimits, Fetched, Member, Op, Reply, SessionId, SessionView, Wakeup};
use crate::shard::Shard;
use crate::shard::requests::Step;
use ::metadata::Refused;
use types::{ErrorCode, Instant, ShardId, TopicPartition};

/// How long a fetch waits beyond its deadline for partitions that load their state or read from the disk.
const LOADING_GRACE_MS: u64 = 200;
/// How often a fetch checks again while there are records, but fewer than `min_bytes`.
const MEASURE_MS: u64 = 10;

#[derive(Clone, Copy)]
pub(super) struct Wanted {
    pub limits: FetchLimits,
    pub min_bytes: u32,
    pub deadline: Instant,
}

pub(super) struct PendingFetch {
    pub response: Response,
    caller: Caller,
    member: Member,
    session: SessionId,
    wanted: Wanted,
    /// The partitions without an error, in the order in which they are tried.
    partitions: Vec<TopicPartition>,
    /// The shards that the current attempt has yet to visit, last first.
    unvisited: Vec<ShardId>,
    loading: Vec<ShardId>,
    /// The client has to learn of a new leader without delay.
    is_urgent: bool,
}

impl PendingFetch {
    pub fn new(response: Response, caller: Caller, member: Member, session: SessionView, wanted: Wanted) -> Self {
        let SessionView { id: session, partitions } = session;
        let (unvisited, loading) = (Vec::new(), Vec::new());
        PendingFetch { response, caller, member, session, wanted, partitions, unvisited, loading, is_urgent: false }
    }

    pub fn attempt(mut self, shard: &mut Shard) -> Step {
        // ACLs may change while a fetch waits.
        self.partitions.retain(|partition| {
            let allowed = acknowledgements::authorize(shard, &self.caller, *partition);
            allowed.map_err(|code| self.response.set_fetched(*partition, Err(Refused::new(code, "")))).is_ok()
        });
        if self.partitions.is_empty() || self.wanted.limits.is_spent() {
            return self.response.send(shard);
        }
        self.unvisited = self.shards(shard);
        self.unvisited.reverse();
        self.loading.clear();
        if self.wanted.min_bytes > 1 && shard.context.now.at < self.wanted.deadline {
            return self.measure(shard);
        }
        self.acquire(shard)
    }

    fn measure(self, shard: &Shard) -> Step {
        let (session, enough_bytes) = (self.session, self.wanted.min_bytes);
        let action = |partitions| Action::Measure { session, partitions, enough_bytes };
        let shard_ops = self.unvisited.iter().map(|owner| self.op(shard, *owner, action)).collect();
        Step::all(shard_ops, move |shard, outcomes| {
            let bytes = |outcome| match session::reply(outcome) {
                Ok(Reply::Bytes(bytes)) => bytes,
                _ => 0,
            };
            match outcomes.into_iter().map(bytes).sum::<u64>() {
                bytes if bytes >= u64::from(enough_bytes) => self.acquire(shard),
                0 => self.wait(shard),
                _ => {
                    let again_at = shard.context.now.at.plus_ms(MEASURE_MS).min(self.wanted.deadline);
                    Step::at(again_at, |shard| self.attempt(shard))
                }
            }
        })
    }

    fn acquire(mut self, shard: &mut Shard) -> Step {
        let (session, limits) = (self.session, self.wanted.limits);
        let has_ended = session.shard == shard.context.me && shard.shares.sessions.id_of(&self.member) != Some(session);
        if has_ended || limits.is_spent() {
            return self.response.send(shard);
        }
        let Some(owner) = self.unvisited.pop() else {
            return if self.response.has_records() || self.is_urgent {
                self.response.send(shard)
            } else {
                self.wait(shard)
            };
        };
        let shard_op = self.op(shard, owner, |partitions| Action::Acquire { session, partitions, limits });
        Step::one(shard_op, move |shard, outcome| {
            let result = match session::reply(outcome) {
                Ok(Reply::Fetched(fetched)) => self.add(owner, fetched),
                Ok(_) => unreachable!("Acquire replies with Fetched"),
                Err(refused) => Err(refused),
            };
            match result {
                Ok(()) => self.acquire(shard),
                Err(_) if self.response.has_records() => self.response.send(shard),
                Err(refused) => response::fail(shard, &self.response.request, refused),
            }
        })
    }

    /// Fails if the session has been replaced.
    fn add(&mut self, owner: ShardId, fetched: Fetched) -> Result<(), Refused> {
        self.wanted.limits = fetched.left;
        self.loading.extend(fetched.is_loading.then_some(owner));
        let (mut ended, mut has_errors) = (Ok(()), false);
        for (partition, result) in fetched.partitions {
            let code = result.as_ref().err().map(|refused| refused.code);
            self.is_urgent |= code == Some(ErrorCode::NOT_LEADER_OR_FOLLOWER);
            has_errors |= code.is_some();
            match result {
                Err(refused) if refused.code == ErrorCode::SHARE_SESSION_NOT_FOUND => ended = Err(refused),
                result => self.response.set_fetched(partition, result),
            }
        }
        if has_errors {
            self.partitions.retain(|partition| !self.response.has_error(*partition));
        }
        ended
    }

    fn wait(self, shard: &mut Shard) -> Step {
        let (session, now) = (self.session, shard.context.now.at);
        let (owners, until, deadline) = match now < self.wanted.deadline {
            true => (self.shards(shard), Wakeup::Records, self.wanted.deadline),
            false => (self.loading.clone(), Wakeup::Loaded, self.wanted.deadline.plus_ms(LOADING_GRACE_MS)),
        };
        let mut shard_ops = Vec::new();
        for owner in owners {
            shard_ops.push(self.op(shard, owner, |partitions| Action::Watch { session, partitions, until }));
        }
        if shard_ops.is_empty() || now >= deadline || shard.context.stopping {
            return self.response.send(shard);
        }
        Step::first(shard_ops, deadline, move |shard, outcomes| {
            let has_ended = outcomes.iter().any(|outcome| matches!(outcome, Outcome::Refused { .. }));
            if has_ended { self.response.send(shard) } else { self.attempt(shard) }
        })
    }

    /// The shards of the partitions, in the order of their first partition.
    fn shards(&self, shard: &Shard) -> Vec<ShardId> {
        let mut owners = Vec::new();
        for owner in self.partitions.iter().map(|partition| shard.context.shard_of(*partition)) {
            if !owners.contains(&owner) {
                owners.push(owner);
            }
        }
        owners
    }

    fn op(&self, shard: &Shard, owner: ShardId, action: impl FnOnce(Vec<TopicPartition>) -> Action) -> ShardOp {
        let owned = self.partitions.iter().filter(|partition| shard.context.shard_of(**partition) == owner);
        let action = action(owned.copied().collect());
        ShardOp::Share(Box::new(Op { shard: owner, member: self.member.clone(), action }))
    }
}
