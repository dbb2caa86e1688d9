//! Gives the batches that take long to validate one slice each in turn, and pauses between slices.
//!
//! Every input fires the timers that are due. Without a pause, each step of another request would wait for a slice.
//!
//! A slice has about 10 million steps, and the pause is half as long as the slice took.

use super::QueueKey;
use crate::context::{Context, Deadline};
use std::collections::VecDeque;
use types::Instant;

const PAUSE_MS_MAX: u64 = 1000;

#[derive(Default)]
pub(super) struct Slices {
    /// The queues whose first batch is partly validated.
    waiting: VecDeque<QueueKey>,
    phase: Phase,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Idle,
    /// Only the next input shows how long the slice has taken.
    Running {
        since: Instant,
    },
    Pausing,
}

impl Slices {
    pub fn enqueue(&mut self, context: &mut Context, key: QueueKey) {
        self.waiting.push_back(key);
        if self.phase == Phase::Idle {
            self.begin(context);
        }
    }

    /// The queue that gets a slice now.
    pub fn on_timer(&mut self, context: &mut Context) -> Option<QueueKey> {
        if let Phase::Running { since } = std::mem::take(&mut self.phase) {
            let pause_ms = (context.now.at.ms_since(since) / 2).clamp(1, PAUSE_MS_MAX);
            context.set_timer_in(pause_ms, Deadline::ValidationSlice);
            self.phase = Phase::Pausing;
            return None;
        }
        let key = self.waiting.pop_front()?;
        self.begin(context);
        Some(key)
    }

    fn begin(&mut self, context: &mut Context) {
        self.phase = Phase::Running { since: context.now.at };
        context.set_timer_in(1, Deadline::ValidationSlice);
    }
}
