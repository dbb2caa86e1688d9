//! Runs, spawns and cancels the application's futures, with or without Tokio.

use super::app;
use futures_util::FutureExt;
use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::LazyLock;
use std::task::Poll;
use std::time::Duration;
use tokio::runtime::{Builder, Handle, Runtime};

pub fn block_on(future: impl Future<Output = ()> + Send + 'static) {
    match app().plan.get("runtime") {
        "none" => vltava_client::blocking::wait(future),
        "multi-thread" => multi_thread(2).block_on(async { tokio::spawn(future).await }).expect("it does not panic"),
        _ => crate::runtime().block_on(future),
    }
}

fn multi_thread(workers: usize) -> Runtime {
    Builder::new_multi_thread().worker_threads(workers).enable_all().build().expect("threads can be started")
}

/// The result completes when the task has ended or panicked.
pub fn spawn<F: Future<Output = ()> + Send + 'static>(future: F) -> impl Future<Output = ()> + use<F> {
    let (running, ended) = tokio::sync::oneshot::channel::<()>();
    let task = future.map(|()| drop(running));
    match Handle::try_current() {
        Ok(runtime) => drop(runtime.spawn(task)),
        Err(_) => drop(std::thread::spawn(|| block_on(task))),
    }
    ended.map(drop)
}

pub fn sleep(ms: u64) -> tokio::time::Sleep {
    static TIMERS: LazyLock<Runtime> = LazyLock::new(|| multi_thread(1));
    let _context = Handle::try_current().is_err().then(|| TIMERS.enter());
    tokio::time::sleep(Duration::from_millis(ms))
}

pub fn block(ms: u64) {
    std::thread::sleep(Duration::from_millis(ms));
}

/// `None` after a panic. The panic hook reports those that are not planned.
pub async fn catch<T>(future: impl Future<Output = T>) -> Option<T> {
    AssertUnwindSafe(future).catch_unwind().await.ok()
}

/// Polls the future at least once, and may then drop it: after a time, when it suspends, or when it has been woken.
pub async fn cancellable<T>(future: impl Future<Output = T>) -> Option<T> {
    let (ms, mut steps) = match app().plan.get("cancel") {
        "timer" => (200, u64::MAX),
        "anywhere" => (1 << app().random(11), app().random(8)),
        _ => return Some(future.await),
    };
    let (mut future, mut timer) = (pin!(future), pin!(sleep(ms)));
    let mut drops_when_woken = false;
    poll_fn(|context| {
        if drops_when_woken {
            return Poll::Ready(None);
        }
        if let Poll::Ready(value) = future.as_mut().poll(context) {
            return Poll::Ready(Some(value));
        }
        if steps == 0 || timer.as_mut().poll(context).is_ready() {
            return Poll::Ready(None);
        }
        (drops_when_woken, steps) = (steps == 1, steps.saturating_sub(2));
        Poll::Pending
    })
    .await
}

/// Makes a call that may be cancelled, and then repeats it.
pub async fn insist<F: Future>(call: impl Fn() -> F) -> F::Output {
    if let Some(value) = cancellable(call()).await {
        return value;
    }
    call().await
}
