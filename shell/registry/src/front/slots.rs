//! Limits the number of connections and the time that each may wait. An idle connection yields its place to a new one, so
//! that clients that keep theirs open cannot lock others out.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{Instant, sleep_until, timeout};

/// How long an evicted connection gets to close before the next one is evicted.
const EVICTION_INTERVAL: Duration = Duration::from_millis(20);

pub struct Slots {
    free: Arc<Semaphore>,
    /// The deadline of each idle connection, in the order in which they became idle.
    idle: Mutex<BTreeMap<u64, watch::Sender<Instant>>>,
    last_key: AtomicU64,
}

/// The place of one connection.
pub struct Slot {
    slots: Arc<Slots>,
    deadline: watch::Sender<Instant>,
    /// Its key in `Slots::idle`, which never has 0.
    key: AtomicU64,
    _permit: OwnedSemaphorePermit,
}

impl Slots {
    pub fn new(connections_max: usize) -> Arc<Slots> {
        let free = Arc::new(Semaphore::new(connections_max));
        Arc::new(Slots { free, idle: Mutex::default(), last_key: AtomicU64::new(0) })
    }

    /// Waits while every connection is busy with a request. The new one is idle for at most `limit`.
    pub async fn take(self: &Arc<Self>, limit: Duration) -> Slot {
        let permit = loop {
            if self.free.available_permits() == 0 {
                self.evict();
            }
            if let Ok(permit) = timeout(EVICTION_INTERVAL, self.free.clone().acquire_owned()).await {
                break permit.expect("the semaphore is never closed");
            }
        };
        let deadline = watch::Sender::new(Instant::now());
        let slot = Slot { slots: self.clone(), deadline, key: AtomicU64::new(0), _permit: permit };
        slot.set_idle(limit);
        slot
    }

    /// Closes the connection that has been idle the longest.
    pub fn evict(&self) {
        if let Some((_, deadline)) = self.idle().pop_first() {
            deadline.send_replace(Instant::now());
        }
    }

    fn idle(&self) -> MutexGuard<'_, BTreeMap<u64, watch::Sender<Instant>>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Slot {
    /// The connection may be evicted, and expires after `limit`.
    pub fn set_idle(&self, limit: Duration) {
        self.set_busy(limit);
        let key = self.slots.last_key.fetch_add(1, Relaxed) + 1;
        self.key.store(key, Relaxed);
        self.slots.idle().insert(key, self.deadline.clone());
    }

    /// The connection is not evicted, and expires after `limit`.
    pub fn set_busy(&self, limit: Duration) {
        self.slots.idle().remove(&self.key.load(Relaxed));
        self.deadline.send_replace(Instant::now() + limit);
    }

    /// Completes when the connection must close.
    pub async fn expired(&self) {
        let mut deadline = self.deadline.subscribe();
        loop {
            let at = *deadline.borrow_and_update();
            if at <= Instant::now() {
                return;
            }
            tokio::select! {
                _ = deadline.changed() => {}
                () = sleep_until(at) => {}
            }
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.slots.idle().remove(self.key.get_mut());
    }
}
