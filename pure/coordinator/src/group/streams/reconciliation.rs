//! Moves one member's current assignment towards its target assignment.
//!
//! A member first revokes the tasks that it loses, in its current epoch. It then moves to the target's epoch, and
//! receives each new task once the previous owner has released it.

use super::tasks::{Role, Task, Tasks};
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum MemberState {
    #[default]
    Stable,
    UnrevokedTasks,
    UnreleasedTasks,
    /// Written by a later version of Kafka.
    Unknown,
}

/// Tasks with the epoch in which the member received each. Only active tasks have one; the others have 0.
pub(super) type TaskEpochs = BTreeMap<Task, i32>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct CurrentAssignment {
    pub epoch: i32,
    pub previous_epoch: i32,
    pub state: MemberState,
    pub assigned: TaskEpochs,
    pub pending_revocation: TaskEpochs,
}

#[derive(Clone, Copy)]
pub(super) struct Target<'a> {
    pub epoch: i32,
    pub tasks: &'a Tasks,
}

impl CurrentAssignment {
    pub fn is_reconciled_to(&self, target_epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == target_epoch
    }

    /// Every task that the member may still be running.
    pub fn held(&self) -> impl Iterator<Item = &Task> {
        self.assigned.keys().chain(self.pending_revocation.keys())
    }

    /// Returns the next assignment, or `None` if nothing changes. `owned` is what the member reported in this heartbeat.
    pub fn reconcile(
        &self,
        target: Target,
        owned: Option<&Tasks>,
        is_released: impl Fn(&Task) -> bool,
    ) -> Option<CurrentAssignment> {
        let epoch = match self.state {
            MemberState::Stable if self.epoch == target.epoch => return None,
            MemberState::UnrevokedTasks if may_own_any(owned, &self.pending_revocation) => return None,
            MemberState::Stable | MemberState::UnreleasedTasks => self.epoch,
            MemberState::UnrevokedTasks => self.epoch.saturating_add(1),
            MemberState::Unknown => target.epoch,
        };
        let next = self.advance(epoch, target, owned, is_released);
        // A member that is still waiting keeps its previous epoch, and its frequent heartbeats write no records.
        let is_same = (next.epoch, next.state) == (self.epoch, self.state)
            && next.assigned == self.assigned
            && next.pending_revocation == self.pending_revocation;
        (!is_same).then_some(next)
    }

    fn advance(
        &self,
        revocation_epoch: i32,
        target: Target,
        owned: Option<&Tasks>,
        is_released: impl Fn(&Task) -> bool,
    ) -> CurrentAssignment {
        let (mut assigned, lost): (TaskEpochs, TaskEpochs) =
            self.assigned.clone().into_iter().partition(|(task, _)| target.tasks.contains(task));
        let previous_epoch = self.epoch;
        if may_own_any(owned, &lost) {
            let (epoch, state) = (revocation_epoch, MemberState::UnrevokedTasks);
            return CurrentAssignment { epoch, previous_epoch, state, assigned, pending_revocation: lost };
        }
        let mut state = MemberState::Stable;
        for task in target.tasks.iter().filter(|task| !self.assigned.contains_key(task)) {
            if is_released(task) {
                assigned.insert(task.clone(), if task.role == Role::Active { target.epoch } else { 0 });
            } else {
                state = MemberState::UnreleasedTasks;
            }
        }
        CurrentAssignment {
            epoch: target.epoch,
            previous_epoch,
            state,
            assigned,
            pending_revocation: TaskEpochs::new(),
        }
    }
}

/// A member that does not report its tasks may own any of them.
fn may_own_any(owned: Option<&Tasks>, tasks: &TaskEpochs) -> bool {
    tasks.keys().any(|task| owned.is_none_or(|owned| owned.contains(task)))
}
