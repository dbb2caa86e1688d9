//! Delayed operations of a partition: producers wait for the high watermark or a local flush, and fetches for new data.
//! They complete on the thread that advances the offsets, so completion cannot race.

use std::collections::VecDeque;
use types::{ErrorCode, Offset};

/// The result of a waiter. Each fires once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fired {
    /// The offset that it waited for was reached.
    Committed { waiter: u64 },
    /// This replica can no longer commit the offset.
    Failed { waiter: u64, code: ErrorCode },
    /// The data visible to a reader has changed.
    Changed { watcher: u64 },
}

/// Waiters, ascending by offset.
type Queue = VecDeque<(Offset, u64)>;

#[derive(Debug, Default)]
pub(crate) struct Waiters {
    /// Waiting for the high watermark.
    committed: Queue,
    /// Waiting for the leader's own write.
    stored: Queue,
    /// Consumers that wait for new data.
    watchers: Vec<u64>,
    /// Followers that wait for the log end offset.
    end_watchers: Vec<u64>,
    fired: Vec<Fired>,
}

fn insert(queue: &mut Queue, offset: Offset, waiter: u64) {
    let at = queue.partition_point(|(other, _)| *other <= offset);
    queue.insert(at, (offset, waiter));
}

fn complete(queue: &mut Queue, reached: Offset, fired: &mut Vec<Fired>) {
    while let Some((offset, waiter)) = queue.front().copied()
        && offset <= reached
    {
        queue.pop_front();
        fired.push(Fired::Committed { waiter });
    }
}

fn wake(watchers: &mut Vec<u64>, fired: &mut Vec<Fired>) {
    fired.extend(watchers.drain(..).map(|watcher| Fired::Changed { watcher }));
}

impl Waiters {
    pub(crate) fn wait_committed(&mut self, offset: Offset, waiter: u64) {
        insert(&mut self.committed, offset, waiter);
    }

    pub(crate) fn wait_stored(&mut self, offset: Offset, waiter: u64) {
        insert(&mut self.stored, offset, waiter);
    }

    pub(crate) fn watch(&mut self, watcher: u64) {
        self.watchers.push(watcher);
    }

    pub(crate) fn watch_end(&mut self, watcher: u64) {
        self.end_watchers.push(watcher);
    }

    pub(crate) fn cancel(&mut self, waiter: u64) {
        self.committed.retain(|(_, other)| *other != waiter);
        self.stored.retain(|(_, other)| *other != waiter);
        self.watchers.retain(|other| *other != waiter);
        self.end_watchers.retain(|other| *other != waiter);
    }

    pub(crate) fn fire(&mut self, fired: Fired) {
        self.fired.push(fired);
    }

    pub(crate) fn has_fired(&self) -> bool {
        !self.fired.is_empty()
    }

    /// The high watermark moved.
    pub(crate) fn commit(&mut self, high_watermark: Offset) {
        complete(&mut self.committed, high_watermark, &mut self.fired);
        wake(&mut self.watchers, &mut self.fired);
    }

    /// The leader holds everything below `own`.
    pub(crate) fn store(&mut self, own: Offset) {
        complete(&mut self.stored, own, &mut self.fired);
    }

    /// The log's end moved.
    pub(crate) fn grow(&mut self) {
        wake(&mut self.end_watchers, &mut self.fired);
    }

    /// Any state that a fetch response reports has changed.
    pub(crate) fn change(&mut self) {
        wake(&mut self.watchers, &mut self.fired);
        wake(&mut self.end_watchers, &mut self.fired);
    }

    pub(crate) fn fail(&mut self, code: ErrorCode) {
        let failed = self.committed.drain(..).chain(self.stored.drain(..));
        self.fired.extend(failed.map(|(_, waiter)| Fired::Failed { waiter, code }));
        self.change();
    }

    pub(crate) fn take(&mut self, into: &mut Vec<Fired>) {
        into.append(&mut self.fired);
    }

    /// Frees the memory of an idle partition.
    pub(crate) fn release(&mut self) {
        let idle = self.committed.is_empty() && self.stored.is_empty();
        if idle && self.watchers.is_empty() && self.end_watchers.is_empty() && self.fired.is_empty() {
            *self = Waiters::default();
        }
    }
}
