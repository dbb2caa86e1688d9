//! Continues after an append commits or fails: requests markers, completes the transaction and resumes waiting
//! requests.

use super::state::State;
use super::{Coordinator, Decision, MarkerRequest, Next, Timer, Undo, Waiting};
use crate::machine;
use types::{ErrorCode, Now, ProducerEpoch, Text};

impl Coordinator {
    /// A state change is committed: requests the markers, or resumes the waiting requests.
    pub(super) fn stored(&mut self, now: Now, id: &Text, out: &mut Decision) {
        let Some(known) = self.transactions.get_mut(id) else { return };
        known.uncommitted = known.uncommitted.saturating_sub(1);
        if known.uncommitted > 0 {
            return;
        }
        if known.metadata.state.is_decided() {
            if known.metadata.partitions.is_empty() {
                return self.complete(now, id, out);
            }
            return out.wishes.push(MarkerRequest {
                id: id.clone(),
                producer: known.metadata.producer,
                commit: known.metadata.state == State::PrepareCommit,
                coordinator_epoch: self.epoch,
                bumped_epoch: known.metadata.bumps_epoch,
                partitions: known.metadata.partitions.clone(),
            });
        }
        while out.records.is_empty()
            && let Some(known) = self.transactions.get_mut(id).filter(|known| !known.waiting.is_empty())
        {
            let Waiting { token, command, until } = known.waiting.remove(0);
            self.timers.remove(&(until, Timer::WaitExpired(id.clone(), token)));
            self.decide_on(now, token, command, out);
        }
    }

    pub(super) fn complete(&mut self, now: Now, id: &Text, out: &mut Decision) {
        let Some(known) = self.transactions.get(id).filter(|known| known.metadata.state.is_decided()) else { return };
        let next = known.metadata.completed(now.wall);
        self.change(out, id, next);
        out.undo.push(Undo::Completed(id.clone()));
    }

    /// A state change of this transactional id could not be appended.
    pub(super) fn on_append_failed(&mut self, id: &Text, append: ErrorCode, out: &mut Decision) {
        let Some(known) = self.transactions.get_mut(id) else { return };
        if known.next.take().is_none() {
            // Its record was in an earlier batch of the same decision, which was appended.
            return out.next.push(Next::Stored(id.clone()));
        }
        known.uncommitted = known.uncommitted.saturating_sub(1);
        if known.metadata.state.is_decided() {
            // The completion is retried, and waiting requests keep waiting.
            return;
        }
        let error = machine::as_coordinator_error(append);
        let waiting = std::mem::take(&mut known.waiting);
        out.now_replies.extend(waiting.into_iter().map(|waiting| (waiting.token, waiting.command.refuse(error))));
        if known.metadata.producer.epoch == ProducerEpoch::NONE {
            self.transactions.remove(id);
            self.index(id);
        }
    }
}
