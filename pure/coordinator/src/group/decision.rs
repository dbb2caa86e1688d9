//! The context and the result of one group coordinator step.

use super::baselines::{Baselines, Outdated};
use super::cluster::Metadata;
use super::command::Reply;
use super::state::{Member, milliseconds};
use super::timers::{Timer, Timers};
use super::{Config, Coordinator, Token, consumer, share};
use crate::machine::{self, Note};
use types::{Now, Rng, Text};

/// The result of a command or timeout.
pub type Decision = machine::Decision<Coordinator>;

/// An in-memory change to revert if the decision's records cannot be appended.
#[derive(Debug)]
pub enum Undo {
    /// The classic group was created by a join or a downgrade.
    Created(Text),
    /// The group became stable.
    Assigned(Text),
    /// A static member was given a new id.
    Replaced { group: Text, new: Text, old: Text, member: Box<Member> },
    /// The timers of a modern group may have expired or been cancelled.
    Timers(Text),
    /// These baselines are still out of date.
    Baselines(Outdated),
}

/// The context of one command or timeout, including the decision that it builds.
pub(super) struct Step<'a> {
    pub now: Now,
    pub config: &'a Config,
    pub metadata: &'a mut Metadata,
    pub baselines: &'a mut Baselines,
    pub resolutions: &'a mut consumer::Resolutions,
    pub share: &'a mut share::Pending,
    pub timers: &'a mut Timers,
    pub rng: &'a mut Rng,
    pub out: &'a mut Decision,
}

impl Step<'_> {
    pub fn respond(&mut self, token: Token, reply: Reply) {
        self.out.now_replies.push((token, reply));
    }

    pub fn respond_when_committed(&mut self, token: Token, reply: Reply) {
        self.out.replies.push((token, reply));
    }

    /// Starts or restarts a timer.
    pub fn start_timer(&mut self, timer: Timer, timeout_ms: i32) {
        self.timers.set(timer, self.now.at.plus_ms(milliseconds(timeout_ms)));
    }

    pub fn start_timer_if_absent(&mut self, timer: Timer, timeout_ms: i32) {
        if !self.timers.is_set(&timer) {
            self.start_timer(timer, timeout_ms);
        }
    }

    pub fn note(&mut self, group: &Text, what: String) {
        self.out.notes.push(Note { of: group.clone(), what, is_news: false });
    }

    /// A version 4 UUID in Java's string form.
    pub fn random_uuid(&mut self) -> String {
        let (high, low) = (self.rng.next_u64(), self.rng.next_u64());
        let (version, variant) = (high & 0xfff | 0x4000, low >> 48 & 0x3fff | 0x8000);
        let (first, second) = (high >> 32, high >> 16 & 0xffff);
        format!("{first:08x}-{second:04x}-{version:04x}-{variant:04x}-{:012x}", low & 0xffff_ffff_ffff)
    }
}
