//! Aborts timed-out transactions, and deletes unused transactional ids when they expire or on request.

use super::command::{Delete, Reply};
use super::state::{Metadata, State, described};
use super::{Coordinator, Decision, RETRY_MS, Timer, Transaction, records};
use crate::machine::{Note, Token};
use std::ops::Bound;
use types::{ErrorCode, Now, Text, Timestamp};

/// The most transactional ids that the scan for expired ones visits before it yields to other work.
const VISITED_PER_TURN_MAX: usize = 1_000;
/// The most transactions that one scan aborts. Their records go into one batch.
const ABORTED_PER_SCAN_MAX: usize = 50;

impl Transaction {
    /// The monotonic clock counts too, because the wall clock may have been set back, here or on the previous coordinator.
    fn is_late(&mut self, now: Now) -> bool {
        let Metadata { state, started_at, timeout_ms, .. } = self.metadata;
        if state != State::Ongoing {
            return false;
        }
        let (_, seen_at) =
            *self.seen_open.insert(self.seen_open.filter(|(of, _)| *of == started_at).unwrap_or((started_at, now.at)));
        let seen_ms = i64::try_from(now.at.ms_since(seen_at)).unwrap_or(i64::MAX);
        now.wall.0.saturating_sub(started_at.0).max(seen_ms) > i64::from(timeout_ms)
    }

    /// Whether the id may be deleted: it has no unfinished transaction, and has not changed for `idle_ms`.
    fn check_unused(&self, now: Now, idle_ms: i64) -> Result<(), ErrorCode> {
        let Metadata { state, updated_at, .. } = self.metadata;
        if state == State::Ongoing || state.is_decided() || self.uncommitted > 0 {
            return Err(ErrorCode::INVALID_TXN_STATE);
        }
        if now.wall.0.saturating_sub(updated_at.0).max(0) < idle_ms {
            return Err(ErrorCode::POLICY_VIOLATION);
        }
        Ok(())
    }
}

impl Coordinator {
    /// Aborts the transactions that have exceeded their producer's timeout.
    pub(super) fn abort_timed_out(&mut self, now: Now, out: &mut Decision) {
        let mut late = Vec::new();
        let earliest = self.earliest(now);
        for id in &self.open {
            let known = self.transactions.get_mut(id).expect("an open transaction has its id");
            if known.is_late(earliest) && known.uncommitted == 0 && late.len() < ABORTED_PER_SCAN_MAX {
                late.push(id.clone());
            }
        }
        let again_ms = if late.len() < ABORTED_PER_SCAN_MAX { self.config.abort_interval_ms } else { RETRY_MS };
        self.timers.insert((now.at.plus_ms(again_ms), Timer::TimedOut));
        for id in late {
            let known = &self.transactions[&id];
            let Metadata { producer, timeout_ms, .. } = known.metadata;
            let what = format!(
                "aborting the transaction of {} (producer id {}): transaction.timeout.ms={timeout_ms} exceeded",
                described(&known.client),
                producer.id
            );
            out.notes.push(Note { of: id.clone(), what, is_news: true });
            let aborted = known.metadata.timed_out(self.config.version, now.wall);
            self.change(out, &id, aborted);
        }
    }

    /// Deletes the transactional ids that have been idle for `transactional.id.expiration.ms`.
    pub(super) fn expire(&mut self, now: Now, out: &mut Decision) {
        let is_unused = |known: &Transaction| known.check_unused(self.earliest(now), self.config.expiration_ms).is_ok();
        let from = self.expiry_cursor.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        let rest = self.transactions.range::<Text, _>((from, Bound::Unbounded));
        let visited = Vec::from_iter(rest.take(VISITED_PER_TURN_MAX));
        out.records.extend(visited.iter().filter(|(_, known)| is_unused(known)).map(|(id, _)| records::tombstone(id)));
        self.expiry_cursor = visited.get(VISITED_PER_TURN_MAX - 1).map(|(id, _)| (*id).clone());
        let again_ms = if self.expiry_cursor.is_some() { RETRY_MS } else { self.config.expiration_interval_ms };
        self.timers.insert((now.at.plus_ms(again_ms), Timer::Expired));
    }

    pub(super) fn delete(&self, now: Now, token: Token, delete: &Delete, out: &mut Decision) {
        let mut results = Vec::with_capacity(delete.ids.len());
        for id in &delete.ids {
            let known = self.transactions.get(id).ok_or(ErrorCode::TRANSACTIONAL_ID_NOT_FOUND);
            let result = known.and_then(|known| known.check_unused(self.earliest(now), delete.idle_ms));
            if result.is_ok() && !delete.validate_only {
                out.records.push(records::tombstone(id));
            }
            results.push(result.err().unwrap_or(ErrorCode::NONE));
        }
        out.replies.push((token, Reply::Delete(Ok(results))));
    }

    /// The earliest that the true time can be.
    fn earliest(&self, now: Now) -> Now {
        Now { wall: Timestamp(now.wall.0.saturating_sub_unsigned(self.config.clock_uncertainty_ms)), ..now }
    }
}
