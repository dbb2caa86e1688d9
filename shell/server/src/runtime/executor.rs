//! Creates threads and the Tokio runtimes, each of which runs on a single thread.

use super::thread_load;
use std::thread::{self, JoinHandle};
use std::time::Duration;
use tokio::runtime::{Builder, LocalOptions, LocalRuntime};

/// The maximum number of blocking threads per shard. They start on demand and exit when idle, and each log directory has a
/// lower limit.
const JOB_THREADS: usize = 256;

const JOB_THREAD_KEPT: Duration = Duration::from_secs(5);

/// The number of tasks that run between polls for socket events.
const TASKS_BETWEEN_EVENTS: u32 = 16;

/// The runtime of a shard thread or of the background thread.
pub fn new() -> std::io::Result<LocalRuntime> {
    build(&mut Builder::new_current_thread())
}

/// As `new`, for a thread that must know its load.
pub fn measured() -> std::io::Result<LocalRuntime> {
    build(
        Builder::new_current_thread().on_thread_park(thread_load::note_sleep).on_thread_unpark(thread_load::note_wake),
    )
}

fn build(builder: &mut Builder) -> std::io::Result<LocalRuntime> {
    builder
        .enable_io()
        .enable_time()
        .event_interval(TASKS_BETWEEN_EVENTS)
        .max_blocking_threads(JOB_THREADS)
        .thread_keep_alive(JOB_THREAD_KEPT)
        .thread_name("job")
        .build_local(LocalOptions::default())
}

pub fn spawn_thread(name: &str, run: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>, String> {
    thread::Builder::new().name(name.to_owned()).spawn(run).map_err(|error| format!("cannot start a thread: {error}"))
}

/// Runs a task on a temporary runtime, for startup and offline tools.
pub fn block_on<T>(task: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.map_err(|error| format!("cannot start the async runtime: {error}"))?.block_on(task)
}
