//! Finishes a producer's work when its last handle is dropped, and reports what is lost.
//!
//! The drop blocks, because the process may exit next. The I/O thread does the work, so it needs nothing from the
//! application's runtime, which may be blocked by this drop or be shutting down.

use super::state::ProducerState;
use super::{exit, flush};
use crate::driver::{Owner, Shared};
use crate::error::Error;
use crate::io_thread;
use crate::panics::lock;
use client::{Ending, ProducerMetrics};
use std::io::Write;
use std::pin::pin;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

/// An abort saves no record. It only spares `read_committed` consumers the wait for the transaction's timeout.
const ABORT_WAIT_MAX: Duration = Duration::from_secs(2);

/// Shared by all clones of a producer.
#[derive(Debug)]
pub(super) struct LastHandle {
    /// `None` if there is nothing to wait for.
    shared: Option<Shared<ProducerState>>,
    timeout: Duration,
}

impl LastHandle {
    pub(super) fn new(shared: &Shared<ProducerState>, timeout: Duration) -> LastHandle {
        let shared = (!timeout.is_zero()).then(|| shared.clone());
        shared.iter().for_each(|shared| exit::register(shared, timeout));
        LastHandle { shared, timeout }
    }

    /// For a caller that has already waited, and knows the outcome.
    pub(super) fn dismiss(mut self) {
        self.shared = None;
    }
}

impl Drop for LastHandle {
    fn drop(&mut self) {
        let (Some(shared), timeout) = (self.shared.take(), self.timeout) else { return };
        let finish = move || {
            let Some(loss) = finish(&shared, timeout) else { return };
            tracing::error!("a producer was dropped, and {loss}");
            if !tracing::event_enabled!(tracing::Level::ERROR) {
                print(&format!("a producer was dropped, and {loss}"));
            }
        };
        if !io_thread::is_current() {
            return finish();
        }
        // Blocking would stop this producer, or another client's heartbeats. Without a thread, the driver still sends.
        drop(std::thread::Builder::new().name("vltava-flush".to_owned()).spawn(finish));
    }
}

/// Unlike `eprintln!`, it cannot panic, which would abort a process that is unwinding.
pub(super) fn print(message: &str) {
    let _ = writeln!(std::io::stderr(), "vltava-client: {message}");
}

/// Returns a description of what is lost, if anything is.
fn finish(shared: &Owner<ProducerState>, timeout: Duration) -> Option<String> {
    let ending = shared.with(|state, now| {
        // Only a commit in progress keeps an open transaction from being aborted.
        let is_commit = state.is_transactional
            && (state.commits_accepted
                || state.end_transaction(now, Ending::Abort).is_ready() && state.engine.is_ending());
        state.is_transactional.then_some(if is_commit { Ending::Commit } else { Ending::Abort })
    });
    let Some(ending) = ending.ok()? else { return deliver(shared, timeout) };
    let ended = async {
        let result = flush::until(shared, |state, now| match state.end_transaction(now, ending) {
            Poll::Ready(result) => Some(result),
            Poll::Pending => None,
        });
        let result = result.await;
        flush::finish_callbacks(shared).await;
        result
    };
    match ending {
        Ending::Abort => {
            block_on(ended, timeout.min(ABORT_WAIT_MAX));
            None
        }
        Ending::Commit => match block_on(ended, timeout).flatten() {
            Some(Ok(())) => None,
            Some(Err(error)) => Some(format!("its transaction failed to commit: {error}")),
            None => Some(format!("the commit of its transaction was not confirmed within {} ms", timeout.as_millis())),
        },
    }
}

/// Blocks until the records that are queued now have their results. Returns a description of those that were not delivered.
pub(super) fn deliver(shared: &Owner<ProducerState>, timeout: Duration) -> Option<String> {
    let read = || shared.apply(|state, _| (Tally::of(state), None)).ok();
    let before = read()?;
    let is_flushed = block_on(flush::flush(shared), timeout).is_some();
    let after = read()?;
    let failed = after.metrics.records_failed - before.metrics.records_failed;
    let left = if is_flushed { 0 } else { after.metrics.records_buffered };
    let (ms, mut losses) = (timeout.as_millis(), Vec::new());
    if failed > 0 {
        let error = after.last_failure.map(|error| format!(": {error}")).unwrap_or_default();
        losses.push(format!("{failed} of its records failed{error}"));
    }
    if left > 0 {
        let cause = shared.last_problem().map(|cause| format!(" ({cause})")).unwrap_or_default();
        losses.push(format!("{left} of its records had no acknowledgement after {ms} ms and may be lost{cause}"));
    }
    if after.is_unconfirmed && !is_flushed || after.may_have_lost_records && !before.may_have_lost_records {
        losses.push("a broker did not confirm reading the records sent with acks=0, which may be lost".to_owned());
    }
    (!losses.is_empty()).then(|| losses.join("; "))
}

struct Tally {
    metrics: ProducerMetrics,
    last_failure: Option<Error>,
    may_have_lost_records: bool,
    is_unconfirmed: bool,
}

impl Tally {
    fn of(state: &ProducerState) -> Tally {
        Tally {
            metrics: state.metrics(),
            last_failure: state.last_failure.clone(),
            may_have_lost_records: state.engine.may_have_lost_records(),
            is_unconfirmed: state.engine.oldest_barrier().is_some(),
        }
    }
}

/// Returns `None` after `timeout`. It uses no timer of the I/O thread, which a callback may have blocked, and no
/// thread-local, because a producer may be dropped with those of its thread.
fn block_on<F: Future>(future: F, timeout: Duration) -> Option<F::Output> {
    let (mut future, signal, started) = (pin!(future), Arc::<Signal>::default(), Instant::now());
    let waker = Waker::from(signal.clone());
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return Some(output);
        }
        let left = timeout.checked_sub(started.elapsed())?;
        let waited = signal.woken.wait_timeout_while(lock(&signal.is_woken), left, |is_woken| !*is_woken);
        *waited.unwrap_or_else(PoisonError::into_inner).0 = false;
    }
}

#[derive(Default)]
struct Signal {
    is_woken: Mutex<bool>,
    woken: Condvar,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        *lock(&self.is_woken) = true;
        self.woken.notify_one();
    }
}
