//! The group coordinator's timers, ordered by deadline.

use super::{consumer, share, streams};
use std::collections::{BTreeMap, BTreeSet};
use types::{Instant, Text};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    /// The scan for expired offsets and groups.
    Retention,
    /// The next attempt to store baselines.
    Baselines,
    /// The end of a group's join phase, or of one step of its initial delay.
    Join {
        group: Text,
    },
    /// The end of a group's sync phase.
    Sync {
        group: Text,
    },
    /// The session timeout of a pending or joined member.
    Session {
        group: Text,
        member: Text,
    },
    Consumer {
        group: Text,
        timer: consumer::Timer,
    },
    Share {
        group: Text,
        timer: share::Timer,
    },
    Streams {
        group: Text,
        timer: streams::Timer,
    },
}

impl Timer {
    pub(super) fn classic_group(&self) -> Option<&Text> {
        match self {
            Timer::Join { group } | Timer::Sync { group } | Timer::Session { group, .. } => Some(group),
            Timer::Retention
            | Timer::Baselines
            | Timer::Consumer { .. }
            | Timer::Share { .. }
            | Timer::Streams { .. } => None,
        }
    }

    pub(super) fn modern_group(&self) -> Option<&Text> {
        match self {
            Timer::Consumer { group, .. } | Timer::Share { group, .. } | Timer::Streams { group, .. } => Some(group),
            Timer::Retention | Timer::Baselines | Timer::Join { .. } | Timer::Sync { .. } | Timer::Session { .. } => {
                None
            }
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Timers {
    queue: BTreeSet<(Instant, Timer)>,
    due: BTreeMap<Timer, Instant>,
}

impl Timers {
    /// Sets a timer or moves it.
    pub(super) fn set(&mut self, timer: Timer, at: Instant) {
        if let Some(earlier) = self.due.insert(timer.clone(), at) {
            self.queue.remove(&(earlier, timer.clone()));
        }
        self.queue.insert((at, timer));
        assert_eq!(self.queue.len(), self.due.len(), "each timer is queued once");
    }

    pub(super) fn cancel(&mut self, timer: &Timer) {
        if let Some(at) = self.due.remove(timer) {
            self.queue.remove(&(at, timer.clone()));
        }
    }

    pub(super) fn is_set(&self, timer: &Timer) -> bool {
        self.due.contains_key(timer)
    }

    pub(super) fn due(&self, timer: &Timer) -> Option<Instant> {
        self.due.get(timer).copied()
    }

    pub(super) fn next(&self) -> Option<Instant> {
        self.queue.first().map(|(at, _)| *at)
    }

    /// Takes the first timer that is due.
    pub(super) fn pop(&mut self, now: Instant) -> Option<Timer> {
        if self.next()? > now {
            return None;
        }
        let (_, timer) = self.queue.pop_first()?;
        self.due.remove(&timer);
        Some(timer)
    }
}
