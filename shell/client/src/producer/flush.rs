//! Waits for the records that are queued at the time of a call, and for their callbacks.

use super::delivery::Batch;
use super::state::ProducerState;
use crate::driver::Owner;
use client::Now;
use std::pin::pin;
use std::sync::Arc;

pub(super) async fn flush(shared: &Owner<ProducerState>) {
    let open = shared.with(|sender, now| {
        sender.flush(now);
        sender.open()
    });
    // An engine that has stopped has no open batches.
    for batch in open.unwrap_or_default() {
        batch.done().await;
    }
    finish_callbacks(shared).await;
    confirm_sent(shared).await;
}

pub(super) async fn finish_callbacks(shared: &Owner<ProducerState>) {
    let last = Arc::<Batch>::default();
    if shared.apply(|sender, now| (sender.flushes.push(last.clone()), Some(now.at))).is_ok() {
        last.done().await;
    }
}

/// With `acks=0`, a delivered batch may still wait for its socket, and would be lost if the program exited.
async fn confirm_sent(shared: &Owner<ProducerState>) {
    let barrier = shared.apply(|sender, now| {
        let last = sender.engine.confirm_sent(now);
        sender.oldest_barrier = sender.engine.oldest_barrier();
        (last, last.map(|_| now.at))
    });
    let Ok(Some(last)) = barrier else { return };
    until(shared, |sender, _| sender.oldest_barrier.is_none_or(|oldest| oldest > last).then_some(())).await;
}

/// Repeats `attempt` whenever the engine has made progress, until it has a result. `None` if the engine has stopped.
pub(super) async fn until<R>(
    shared: &Owner<ProducerState>,
    attempt: impl Fn(&mut ProducerState, Now) -> Option<R>,
) -> Option<R> {
    let progress = shared.apply(|sender, _| (sender.progress.clone(), None)).ok()?;
    loop {
        let mut progress = pin!(progress.notified());
        progress.as_mut().enable();
        if let Some(result) = shared.with(&attempt).ok()? {
            return Some(result);
        }
        progress.await;
    }
}
