//! Runs the rebalance listener's callbacks, one at a time and each to its end.
//!
//! A pending callback belongs to the consumer, and any call that waits for it polls it. If that call is cancelled, the
//! callback moves to a thread of its own, because it may hold a lock that the application needs before its next poll.

use super::listener::Callbacks;
use super::state::{ConsumerState, PollStep};
use super::{Consumer, Rebalance, RebalanceFuture, Role};
use crate::error::Error;
use crate::panics::{self, Panic, lock};
use client::{ConsumerEvent, Now, TopicPartition};
use std::sync::{Arc, Mutex};
use std::task::{Context, Wake, Waker};
use tokio::runtime::Handle;
use tokio::sync::{Notify, oneshot};
use tracing::Instrument;
use tracing::instrument::WithSubscriber;

pub(super) enum Listener {
    Idle(Callbacks),
    /// A callback has the listener. Dropping the sender cancels it.
    Running {
        _cancel: oneshot::Sender<()>,
        change: Change,
    },
    /// The next poll reports this failure.
    Failed(Callbacks, Failure),
}

pub(super) enum Failure {
    Error(Error),
    Panic(Panic),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Change {
    Assigned,
    Revoked,
    Lost,
    Unsubscribed,
    Closed,
}

pub(super) struct Callback {
    listener: Callbacks,
    change: Change,
    partitions: Vec<TopicPartition>,
    cancelled: oneshot::Receiver<()>,
}

#[derive(Default)]
pub(super) struct PendingCallback(Mutex<Option<RebalanceFuture<'static>>>);

impl std::fmt::Debug for PendingCallback {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("PendingCallback")
    }
}

/// Held by a call that has polled a callback.
pub(super) struct DetachOnDrop<'a>(pub(super) &'a Consumer);

impl Drop for DetachOnDrop<'_> {
    fn drop(&mut self) {
        self.0.detach_callback();
    }
}

struct WakeCalls(Arc<Notify>);

impl Wake for WakeCalls {
    fn wake(self: Arc<Self>) {
        self.0.notify_waiters();
    }
}

impl ConsumerState {
    pub(super) fn take_listener(&mut self) -> Listener {
        std::mem::replace(&mut self.listener, Listener::Idle(Callbacks::default()))
    }

    /// What a call must do instead of its own work, unless the listener is idle.
    pub(super) fn listener_step<T>(&mut self) -> Option<PollStep<T>> {
        match self.listener {
            Listener::Idle(_) => return None,
            Listener::Running { .. } => return Some(PollStep::Listener),
            Listener::Failed(..) => {}
        }
        let Listener::Failed(listener, failure) = self.take_listener() else { return None };
        self.listener = Listener::Idle(listener);
        Some(match failure {
            Failure::Error(error) => PollStep::Failed(error),
            Failure::Panic(panic) => PollStep::Panic(panic),
        })
    }

    pub(super) fn begin_callback<T>(&mut self, change: Change, partitions: Vec<TopicPartition>) -> PollStep<T> {
        let Listener::Idle(listener) = self.take_listener() else { unreachable!("callers check `listener_step`") };
        let (cancel, cancelled) = oneshot::channel();
        self.listener = Listener::Running { _cancel: cancel, change };
        PollStep::Callback(Callback { listener, change, partitions, cancelled })
    }

    fn end_callback(&mut self, now: Now, callback: Callback, result: Result<(), Failure>) {
        match (callback.change, result.is_ok()) {
            (Change::Revoked, _) => self.engine.release(now),
            (Change::Unsubscribed, true) => {
                self.engine.unsubscribe(now);
                self.take_events();
                self.events.retain(|event| matches!(event, ConsumerEvent::Refused { .. }));
            }
            (Change::Closed, true) => self.engine.close(now),
            // It may have been about to seek, so no record is returned until it has succeeded.
            (Change::Assigned, false) => {
                self.events.push_front(ConsumerEvent::Assigned {
                    generation: -1,
                    added: callback.partitions,
                    all: Vec::new(),
                });
            }
            (Change::Assigned | Change::Lost, true) | (Change::Lost | Change::Unsubscribed | Change::Closed, false) => {
            }
        }
        self.listener = match result {
            Ok(()) => Listener::Idle(callback.listener),
            Err(failure) => Listener::Failed(callback.listener, failure),
        };
    }
}

impl Consumer {
    /// Calls the listener's `revoked` with the whole assignment, and then unsubscribes or closes.
    pub(super) async fn revoke_all(&self, change: Change) -> Result<(), Error> {
        let mut has_begun = false;
        self.run_steps(|state, _| {
            if let Some(step) = state.listener_step() {
                return step;
            }
            if has_begun {
                return PollStep::Ready(());
            }
            // A listener that saves positions in `revoked` must first have restored them in `assigned`.
            let is_unannounced = |it: &_| matches!(it, ConsumerEvent::Assigned { .. } | ConsumerEvent::Lost { .. });
            if let Some(event) = state.events.iter().position(is_unannounced).and_then(|at| state.events.remove(at)) {
                return state.on_event(event);
            }
            has_begun = true;
            state.end_streams();
            let owned = state.engine.owned().into_iter().filter(|_| state.group.is_some()).collect();
            state.begin_callback(change, owned)
        })
        .await
    }

    /// Waits for a cancelled `unsubscribe`, which would otherwise undo a subscription that follows it.
    pub(super) async fn finish_unsubscribe(&self) -> Result<(), Error> {
        if matches!(self.role, Role::Listener) {
            return Ok(());
        }
        self.run_steps(|state, _| match state.listener {
            Listener::Running { change: Change::Unsubscribed, .. } => PollStep::Listener,
            Listener::Running { .. } | Listener::Idle(_) | Listener::Failed(..) => PollStep::Ready(()),
        })
        .await
    }

    pub(super) fn start_callback(&self, callback: Callback) {
        let consumer = Consumer {
            shared: self.shared.clone(),
            wakeup: self.wakeup.clone(),
            role: Role::Listener,
            callback: PendingCallback::default(),
            group: self.group.clone(),
            client: self.client.clone(),
            ..*self
        };
        *lock(&self.callback.0) = Some(Box::pin(consumer.run_callback(callback)));
        self.poll_callback();
    }

    pub(super) fn poll_callback(&self) {
        let Some(mut running) = lock(&self.callback.0).take() else { return };
        let waker = Waker::from(Arc::new(WakeCalls(self.wakeup.clone())));
        if running.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
            *lock(&self.callback.0) = Some(running);
        }
    }

    pub(super) fn detach_callback(&self) {
        let Some(running) = lock(&self.callback.0).take() else { return };
        let running = running.in_current_span().with_current_subscriber();
        // The listener's timers, sockets and tasks belong to the application's runtime.
        let application = Handle::try_current().ok();
        self.shared.thread().runtime.spawn_blocking(move || {
            let _application = application.as_ref().map(Handle::enter);
            crate::blocking::wait(running);
        });
    }

    async fn run_callback(self, mut callback: Callback) {
        let Callback { listener, change, partitions, cancelled } = &mut callback;
        let call = async {
            let rebalance = match change {
                Change::Assigned => Rebalance::Assigned,
                Change::Lost => Rebalance::Lost,
                Change::Unsubscribed | Change::Closed if partitions.is_empty() => return Ok(()),
                Change::Revoked | Change::Unsubscribed | Change::Closed => Rebalance::Revoked,
            };
            listener.call(&self, rebalance(partitions.clone())).await
        };
        let result = tokio::select! {
            biased;
            _ = cancelled => return,
            result = panics::catch_async(call) => result,
        };
        let result = result.map_err(Failure::Panic).and_then(|result| result.map_err(Failure::Error));
        // This fails only if the engine has already stopped.
        let _ = self.act(|state, now| state.end_callback(now, callback, result));
        self.wakeup.notify_waiters();
    }
}
