//! Keeps other threads out of the Kerberos library while the process exits.
//!
//! `exit` runs the library's destructors, which destroy its mutexes, and a thread that then locks one aborts the process. The
//! threads that obtain and renew tickets are not joined, so any program could end that way.
#![expect(unsafe_code, reason = "`atexit` is standard C, and its handler does not unwind")]

use crate::panics::lock;
use std::cell::Cell;
use std::ffi::c_int;
use std::ops::Deref;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// A call that takes longer is waiting for a KDC, which must not delay the exit.
const CALL_WAIT_MAX: Duration = Duration::from_secs(1);

struct Calls {
    running: usize,
    is_exiting: bool,
}

static CALLS: Mutex<Calls> = Mutex::new(Calls { running: 0, is_exiting: false });
static CALL_ENDED: Condvar = Condvar::new();

thread_local! {
    /// This thread runs the exit handlers, which all precede the library's destructors.
    static RUNS_EXIT: Cell<bool> = const { Cell::new(false) };
}

unsafe extern "C" {
    safe fn atexit(handler: extern "C" fn()) -> c_int;
}

/// Call it once, after loading the library.
pub fn register_handler() {
    atexit(end_calls);
}

extern "C" fn end_calls() {
    RUNS_EXIT.set(true);
    let mut calls = calls();
    calls.is_exiting = true;
    drop(CALL_ENDED.wait_timeout_while(calls, CALL_WAIT_MAX, |calls| calls.running > 0));
}

fn calls() -> MutexGuard<'static, Calls> {
    lock(&CALLS)
}

/// A function of the library.
#[derive(Clone, Copy)]
pub struct Function<F>(F);

impl<F> Function<F> {
    pub fn new(pointer: F) -> Function<F> {
        Function(pointer)
    }

    /// Never returns if another thread is ending the process.
    pub fn enter(self) -> Call<F> {
        let calls = CALL_ENDED.wait_while(calls(), |calls| calls.is_exiting && !RUNS_EXIT.get());
        calls.unwrap_or_else(PoisonError::into_inner).running += 1;
        Call(self.0)
    }
}

/// A function that may be called. An exit waits until this is dropped.
pub struct Call<F>(F);

impl<F> Deref for Call<F> {
    type Target = F;

    fn deref(&self) -> &F {
        &self.0
    }
}

impl<F> Drop for Call<F> {
    fn drop(&mut self) {
        calls().running -= 1;
        CALL_ENDED.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::super::krb5::{Krb5, MemoryCache};
    use std::process::Command;

    const CHILD: &str = "VLTAVA_TEST_EXIT";

    #[test]
    #[ignore = "needs MIT Kerberos"]
    fn a_process_exits_cleanly_while_its_threads_use_kerberos() {
        if std::env::var_os(CHILD).is_some() {
            exit_during_calls();
        }
        let (program, thread) = (std::env::current_exe().expect("a path"), std::thread::current());
        for _ in 0..100 {
            let arguments = ["--ignored", "--exact", thread.name().expect("the test's name")];
            let output = Command::new(&program).args(arguments).env(CHILD, "").output().expect("it starts");
            assert_eq!(output.status.code(), Some(7), "{}", String::from_utf8_lossy(&output.stderr));
        }
    }

    fn exit_during_calls() {
        Krb5::new().expect("the library is installed");
        let (sender, calls) = std::sync::mpsc::channel();
        for sender in vec![sender; 4] {
            std::thread::spawn(move || {
                while sender.send(()).is_ok() {
                    drop(MemoryCache { name: "MEMORY:exit".to_owned() });
                }
            });
        }
        calls.iter().nth(20);
        std::process::exit(7);
    }
}
