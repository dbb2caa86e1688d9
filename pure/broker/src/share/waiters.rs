//! Share fetches that wait for records.
//!
//! A waiter holds no records, so cancelling it strands none. A partition wakes only its oldest waiter, and reserves its
//! records until that fetch arrives. If records are left after that, it wakes the next one.

use super::hosted::Hosted;
use super::{HostedId, Shares};
use crate::context::Context;
use crate::context::delayed::Wait;
use crate::interface::operation::{Outcome, ReplyTo};
use crate::interface::share::{Member, SessionId, Wakeup};
use crate::replicas::Replicas;
use replica::Replica;
use std::collections::BTreeMap;
use std::task::Poll::{self, Ready};
use types::{ErrorCode, Instant, TopicPartition};

/// How long records stay reserved. A woken fetch may never arrive, because other partitions have filled it.
const TURN_MS: u64 = 5;

pub(super) struct Waiter {
    session: SessionId,
    until: Wakeup,
    partitions: Vec<HostedId>,
}

/// The partitions that a share fetch waits for, and the event that ends the wait.
pub(super) struct Awaited<'a> {
    pub partitions: &'a [TopicPartition],
    pub until: Wakeup,
}

impl Shares {
    pub(super) fn watch(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        member: &Member,
        session: SessionId,
        Awaited { partitions, until }: Awaited<'_>,
        to: ReplyTo,
    ) -> Poll<Outcome> {
        let ids: Option<Vec<_>> = partitions.iter().map(|partition| self.id_of(member, *partition)).collect();
        // A partition that was evicted since the last attempt is loaded, or reports its error, in the next one.
        let mut ids = ids.unwrap_or_default();
        ids.retain(|id| until == Wakeup::Records || self.hosted.get(id).is_some_and(Hosted::is_loading));
        if ids.is_empty() {
            return Ready(Outcome::Changed);
        }
        let number = context.begin_wait(to, Wait::Share);
        self.waiters.insert(number, Waiter { session, until, partitions: ids.clone() });
        for id in ids {
            if let Some(hosted) = self.hosted.get_mut(&id) {
                hosted.waiters.insert(number);
                hosted.has_load_waiters |= until == Wakeup::Loaded;
                hosted.end_turn(session);
            }
            self.advance(context, replicas, id);
            if !self.waiters.contains_key(&number) {
                break;
            }
        }
        context.take_done(to)
    }

    pub(super) fn wake(&mut self, context: &mut Context, number: u64, outcome: Outcome) {
        self.remove_waiter(number);
        context.end_wait(number, outcome);
    }

    /// A fetch of a session that has ended must not acquire records.
    pub(super) fn end_waits_of(&mut self, context: &mut Context, id: HostedId, session: SessionId) {
        let waiters = self.hosted.get(&id).into_iter().flat_map(|hosted| &hosted.waiters);
        let ended = waiters.filter(|number| self.waiters.get(number).is_some_and(|waiter| waiter.session == session));
        for number in ended.copied().collect::<Vec<_>>() {
            self.wake(context, number, Outcome::refused(ErrorCode::SHARE_SESSION_NOT_FOUND, ""));
        }
    }

    pub(super) fn remove_waiter(&mut self, number: u64) -> Option<Waiter> {
        let waiter = self.waiters.remove(&number)?;
        for id in &waiter.partitions {
            if let Some(hosted) = self.hosted.get_mut(id) {
                hosted.waiters.remove(&number);
            }
        }
        Some(waiter)
    }
}

impl Hosted {
    /// The waiters to wake now.
    pub fn choose_waiters(
        &mut self,
        now: Instant,
        replica: &Replica,
        admits_new: bool,
        all: &BTreeMap<u64, Waiter>,
    ) -> Vec<u64> {
        self.turn.take_if(|(_, until)| *until <= now);
        if self.waiters.is_empty() || self.is_loading() {
            return Vec::new();
        }
        let waiters = self.waiters.iter().filter_map(|number| Some((*number, all.get(number)?)));
        let has_failed = self.storage.load_failure().is_some();
        let first = waiters.clone().next().filter(|_| self.turn.is_none());
        let first = first.filter(|_| self.first_readable(now, replica, admits_new).is_some());
        if let Some((_, waiter)) = first {
            self.turn = Some((waiter.session, now.plus_ms(TURN_MS)));
        }
        if !has_failed && !std::mem::take(&mut self.has_load_waiters) {
            return first.map(|(number, _)| number).into_iter().collect();
        }
        let is_done = |(number, waiter): &(u64, &Waiter)| {
            has_failed || waiter.until == Wakeup::Loaded || first.is_some_and(|(first, _)| first == *number)
        };
        waiters.filter(is_done).map(|(number, _)| number).collect()
    }
}
