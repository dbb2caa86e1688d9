//! The threads that run clients' sockets and timers, so that nothing an application does to its own runtime delays them.

use crate::error::Error;
use crate::panics::lock;
use std::cell::Cell;
use std::sync::{Arc, Mutex, Weak, mpsc};
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

thread_local! {
    static IS_IO_THREAD: Cell<bool> = const { Cell::new(false) };
}

/// Whether the caller runs on an I/O thread.
pub fn is_current() -> bool {
    IS_IO_THREAD.get()
}

/// A thread with a Tokio runtime. It ends when this is dropped.
#[derive(Debug)]
pub struct IoThread {
    pub runtime: Handle,
    _stop: Option<oneshot::Sender<()>>,
}

impl IoThread {
    /// Starts a thread for one producer or consumer, whose compression and callbacks then delay no other client.
    pub fn start(name: &str) -> Result<Arc<IoThread>, Error> {
        let ((stop, stopped), (reply, started)) = (oneshot::channel(), mpsc::channel());
        // The runtime is built on its thread, because dropping one panics on a thread of another runtime.
        let run = move || match Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => {
                IS_IO_THREAD.set(true);
                let _ = reply.send(Ok(runtime.handle().clone()));
                let _ = runtime.block_on(stopped);
                // A DNS lookup may still be running.
                runtime.shutdown_background();
            }
            Err(error) => drop(reply.send(Err(error))),
        };
        let thread = std::thread::Builder::new().name(name.to_owned()).spawn(run);
        match thread.and_then(|_| started.recv().map_err(std::io::Error::other)?) {
            Ok(runtime) => Ok(Arc::new(IoThread { runtime, _stop: Some(stop) })),
            Err(error) => {
                Err(Error::Unreachable { problems: vec![format!("failed to start the client's I/O thread: {error}")] })
            }
        }
    }

    /// The thread that all admin clients share. They run no code of the application on it.
    pub fn for_admin() -> Result<Arc<IoThread>, Error> {
        static SHARED: Mutex<Weak<IoThread>> = Mutex::new(Weak::new());
        let mut shared = lock(&SHARED);
        let thread = shared.upgrade().map_or_else(|| IoThread::start("vltava-admin"), Ok)?;
        *shared = Arc::downgrade(&thread);
        Ok(thread)
    }

    /// The caller's own runtime, for a caller that never blocks it.
    pub fn current() -> Arc<IoThread> {
        Arc::new(IoThread { runtime: Handle::current(), _stop: None })
    }
}
