//! A broker clock that tests can advance and pause.

use broker::types::{self, Now, Timestamp};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tokio::sync::watch;

/// The clock of a test broker, or of all brokers in a test cluster. Clones share it. Clients still use real time.
#[derive(Clone, Debug)]
pub struct Clock {
    origin: Instant,
    wall_origin: Duration,
    /// Notifies the brokers when the test changes the time.
    state: watch::Sender<State>,
}

#[derive(Debug)]
pub(crate) struct State {
    /// The offset from real time that the test has added.
    added: Duration,
    /// The current time, while the clock is paused.
    paused_at: Option<Duration>,
}

impl State {
    fn elapsed(&self, origin: Instant) -> Duration {
        self.paused_at.unwrap_or_else(|| origin.elapsed() + self.added)
    }
}

impl Clock {
    pub(crate) fn new(is_paused: bool) -> Clock {
        let state = State { added: Duration::ZERO, paused_at: is_paused.then_some(Duration::ZERO) };
        Clock {
            origin: Instant::now(),
            wall_origin: SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default(),
            state: watch::Sender::new(state),
        }
    }

    /// Moves the clock forward, which triggers session timeouts, retention and delayed rebalances.
    pub fn advance(&self, by: Duration) {
        self.state.send_modify(|state| match &mut state.paused_at {
            Some(at) => *at += by,
            None => state.added += by,
        });
    }

    /// Pauses the clock. Only [`Clock::advance`] moves it until [`Clock::resume`].
    pub fn pause(&self) {
        self.state.send_modify(|state| state.paused_at = Some(state.elapsed(self.origin)));
    }

    /// Resumes a paused clock. If it has fallen behind real time, it catches up.
    pub fn resume(&self) {
        self.state.send_modify(|state| {
            if let Some(at) = state.paused_at.take() {
                state.added = at.saturating_sub(self.origin.elapsed());
            }
        });
    }

    pub(crate) fn watch(&self) -> watch::Receiver<State> {
        self.state.subscribe()
    }

    pub(crate) fn now(&self) -> Now {
        let elapsed = self.state.borrow().elapsed(self.origin);
        let wall = i64::try_from((self.wall_origin + elapsed).as_millis()).unwrap_or(i64::MAX);
        Now { at: types::Instant(u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX)), wall: Timestamp(wall) }
    }

    /// The real time until `at`; `None` if the clock is paused before it.
    pub(crate) fn until(&self, at: types::Instant) -> Option<Duration> {
        let state = self.state.borrow();
        let left = Duration::from_micros(at.0).saturating_sub(state.elapsed(self.origin));
        (state.paused_at.is_none() || left.is_zero()).then_some(left)
    }
}
