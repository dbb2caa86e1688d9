//! Flushes the producers that still exist when the process exits.
//!
//! No drop reaches a producer in a static, in another thread, in a pending callback, or on the stack of `process::exit`.
//! Transactions are left as they are: other threads still run, and may be using them.
#![expect(unsafe_code, reason = "`atexit` is standard C, and its handler does not unwind")]

use super::last_handle::{deliver, print};
use super::state::ProducerState;
use crate::driver::{Owner, Shared};
use crate::panics::{self, lock};
use std::convert::Infallible;
use std::ffi::c_int;
use std::sync::{Arc, Mutex, OnceLock, Weak, mpsc};
use std::time::Duration;

/// The time for a report after a producer's timeout.
const REPORT_WAIT_MAX: Duration = Duration::from_secs(5);

/// With their timeouts.
static PRODUCERS: Mutex<Vec<(Weak<Owner<ProducerState>>, Duration)>> = Mutex::new(Vec::new());
/// The process that registered the handler. A forked child inherits the handler, but not the I/O threads.
static PROCESS: OnceLock<u32> = OnceLock::new();

unsafe extern "C" {
    safe fn atexit(handler: extern "C" fn()) -> c_int;
}

pub(super) fn register(shared: &Shared<ProducerState>, timeout: Duration) {
    PROCESS.get_or_init(|| {
        atexit(on_exit);
        std::process::id()
    });
    let mut producers = lock(&PRODUCERS);
    producers.retain(|(producer, _)| producer.strong_count() > 0);
    producers.push((Arc::downgrade(shared), timeout));
}

extern "C" fn on_exit() {
    // A callback that ends the process has stopped the thread that would do the work.
    if PROCESS.get() == Some(&std::process::id()) && !crate::io_thread::is_current() {
        drop(panics::catch(flush_all));
    }
}

/// Each producer is flushed by a thread of its own, so that their timeouts overlap, and the exit is delayed for a limited
/// time even if this thread holds a lock that they need.
fn flush_all() {
    let ((running, ended), mut longest) = (mpsc::channel::<Infallible>(), Duration::ZERO);
    for (producer, timeout) in std::mem::take(&mut *lock(&PRODUCERS)) {
        let Some(shared) = producer.upgrade() else { continue };
        let running = running.clone();
        let flush = move || {
            let _running = running;
            if shared.apply(|state, _| (!state.is_transactional, None)) == Ok(true)
                && let Some(loss) = deliver(&shared, timeout)
            {
                // A subscriber's writer may already be gone.
                print(&format!("the process exits with an open producer, and {loss}"));
            }
        };
        drop(std::thread::Builder::new().name("vltava-flush".to_owned()).spawn(flush));
        longest = longest.max(timeout);
    }
    drop(running);
    let _ = ended.recv_timeout(longest.saturating_add(REPORT_WAIT_MAX));
}
