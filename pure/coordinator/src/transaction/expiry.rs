//! Aborts timed-out transactions and expires unused transactional ids.

use super::state::{Metadata, State, described};
use super::{Coordinator, Decision, RETRY_MS, Timer, Transaction, records};
use crate::machine::Note;
use types::{Now, Text};

/// The most transactional ids that one scan expires.
const EXPIRED_PER_SCAN_MAX: usize = 1_000;
/// The most transactions that one scan aborts. Their records go into one batch.
const ABORTED_PER_SCAN_MAX: usize = 50;

impl Coordinator {
    /// Aborts the transactions that have exceeded their producer's timeout.
    pub(super) fn abort_timed_out(&mut self, now: Now, out: &mut Decision) {
        let is_late = |known: &Metadata| {
            known.state == State::Ongoing && now.wall.0.saturating_sub(known.started_at.0) > i64::from(known.timeout_ms)
        };
        let late = self.transactions.iter().filter(|(_, known)| known.uncommitted == 0 && is_late(&known.metadata));
        let late: Vec<Text> = late.map(|(id, _)| id.clone()).take(ABORTED_PER_SCAN_MAX).collect();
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
        let is_unused = |known: &Transaction| {
            let idle_ms = now.wall.0.saturating_sub(known.metadata.updated_at.0);
            let is_idle = known.metadata.state != State::Ongoing && !known.metadata.state.is_decided();
            is_idle && known.uncommitted == 0 && idle_ms >= self.config.expiration_ms
        };
        let unused = self.transactions.iter().filter(|(_, known)| is_unused(known)).map(|(id, _)| id);
        let unused: Vec<&Text> = unused.take(EXPIRED_PER_SCAN_MAX).collect();
        out.records.extend(unused.iter().map(|id| records::tombstone(id)));
        let again_ms = match unused.len() < EXPIRED_PER_SCAN_MAX {
            true => self.config.expiration_interval_ms,
            false => RETRY_MS,
        };
        self.timers.insert((now.at.plus_ms(again_ms), Timer::Expired));
    }
}
