//! The input of the open transaction: the offsets to commit with it, and those to rewind to after its abort.

use crate::consumer::state::ConsumerState;
use client::{Consumer as Engine, Now, Offset, TopicPartition};
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Progress(BTreeMap<TopicPartition, Partition>);

struct Partition {
    assignment: u64,
    /// Where the open transaction began.
    start: Offset,
    /// The offset after the last record whose output was sent.
    next: Offset,
    /// Whether this member has committed `start`.
    is_committed: bool,
}

impl Progress {
    /// Adds the newly assigned partitions whose positions are known, and returns whether any position is uncommitted.
    /// Those are committed before any record is handled. Otherwise the next owner after an abort would apply
    /// `auto.offset.reset=latest` again, and skip the aborted input.
    pub(super) fn adopt(&mut self, engine: &Engine) -> bool {
        for (id, _) in engine.assigned() {
            if !self.0.contains_key(id)
                && let Some(assignment) = engine.assignment_of(id)
                && let Some(start) = engine.position(id).filter(|offset| *offset >= Offset::ZERO)
            {
                self.0.insert(id.clone(), Partition { assignment, start, next: start, is_committed: false });
            }
        }
        self.0.values().any(|partition| !partition.is_committed)
    }

    /// Whether no partition was revoked or lost, not even for a moment.
    pub(super) fn is_owned(&self, engine: &Engine) -> bool {
        self.0.iter().all(|(id, partition)| engine.assignment_of(id) == Some(partition.assignment))
    }

    /// Notes that the output of all records before `next` was sent.
    pub(super) fn advance(&mut self, id: &TopicPartition, next: Offset) {
        if let Some(partition) = self.0.get_mut(id) {
            // A truncated log or a recreated topic moves the position back.
            if next < partition.start {
                (partition.start, partition.is_committed) = (next, false);
            }
            partition.next = next;
        }
    }

    pub(super) fn uncommitted(&self) -> BTreeMap<TopicPartition, Offset> {
        let changed = self.0.iter().filter(|(_, it)| !it.is_committed || it.next != it.start);
        changed.map(|(id, partition)| (id.clone(), partition.next)).collect()
    }

    pub(super) fn on_commit(&mut self) {
        self.0.values_mut().for_each(|partition| (partition.start, partition.is_committed) = (partition.next, true));
    }

    /// Moves back to the last commit, and forgets the partitions that this member no longer owns.
    pub(super) fn rewind(&mut self, state: &mut ConsumerState, now: Now) {
        self.0.retain(|id, partition| state.engine.assignment_of(id) == Some(partition.assignment));
        for (id, partition) in &mut self.0 {
            partition.next = partition.start;
            if state.engine.position(id).is_some_and(|position| position > partition.start) {
                state.on_seek(id);
                state.engine.seek(now, id, Ok(partition.start.into()));
            }
        }
    }
}
