//! The shard's single timer. It wakes the shard, measures sockets, retries connections that wait for memory and closes idle ones.

use super::ShardDriver;
use super::pressure::RETRY;
use broker::Input;
use std::future::poll_fn;
use std::rc::Rc;
use std::time::{Duration, Instant};

impl ShardDriver {
    pub fn update_time(&self) {
        self.moment.set(Instant::now());
    }

    /// The time at which the current turn began.
    pub fn moment(&self) -> Instant {
        self.moment.get()
    }

    /// Makes the timer fire at `deadline`, unless it is set to fire earlier.
    pub(super) fn arm(&self, deadline: Instant) {
        if deadline < self.armed.get() {
            self.armed.set(deadline);
            self.timer.borrow_mut().as_mut().reset(deadline.into());
        }
    }

    pub(super) async fn run_timer(self: Rc<ShardDriver>) {
        loop {
            poll_fn(|context| self.timer.borrow_mut().as_mut().poll(context)).await;
            self.on_timer();
        }
    }

    fn on_timer(&self) {
        self.update_time();
        let now = self.moment.get();
        if self.core().is_due(self.resources.clock.at(now)) {
            self.input(Input::Wake);
        }
        self.measure_sockets(now);
        self.retry_waiting(now);
        if self.next_sweep.get() <= now {
            self.close_idle(now);
        }
        self.flush();
        let retry = (!self.waiting.borrow().is_empty()).then(|| now + RETRY);
        // A borrower that sets an earlier timer must see the new time.
        let mut core = self.core();
        let deadlines = [self.own_wake_anew(&core), retry, self.next_measurement.get()];
        let next = deadlines.into_iter().flatten().fold(self.next_sweep.get(), Instant::min);
        self.armed.set(next);
        core.armed = core.armed.and(Some(next));
        self.timer.borrow_mut().as_mut().reset(next.into());
    }

    /// Closes idle connections. A periodic sweep avoids a timer per connection.
    fn close_idle(&self, now: Instant) {
        let Some(idle_max) = self.resources.idle_max else {
            return self.next_sweep.set(now + Duration::from_secs(3600));
        };
        for connection in self.connections.borrow().values() {
            if now.saturating_duration_since(connection.last_active()) > idle_max {
                // A connection that is idle between requests is closed without logging.
                let limit = idle_max.as_millis();
                let reason = || format!("incomplete request timed out after connections.max.idle.ms ({limit})");
                connection.abort(connection.is_mid_request().then(reason));
            }
        }
        self.next_sweep.set(now + (idle_max / 8).clamp(Duration::from_millis(20), Duration::from_secs(30)));
    }
}
