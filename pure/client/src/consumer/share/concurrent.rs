//! Concurrent processing, in which the consumer fetches while it holds records, and renews their locks itself.

use super::delivery::State;
use super::{AcknowledgeType, ShareConsumer, ShareRecord, UsageError};
use types::{Instant, Now};

/// A record is renewed after one or two such parts of its lock duration. A prefetched one has at least half left.
const RENEWALS_PER_LOCK: u64 = 6;
/// How long a fetch may wait for records, and thereby delay the acknowledgements of running handlers.
pub(super) const FETCH_WAIT_MS_MAX: i32 = 100;

#[derive(Debug, Default)]
pub struct Concurrent {
    renewed_at: Instant,
    /// The first delivery since then.
    next_delivery: u64,
}

impl ShareConsumer {
    /// Until `end_concurrent`, records come from `poll_concurrent` and end with `settle`, in either acknowledgement mode.
    ///
    /// # Errors
    /// As `poll`.
    pub fn begin_concurrent(&mut self) -> Result<(), UsageError> {
        self.check_poll()?;
        self.concurrent = Some(Concurrent::default());
        Ok(())
    }

    /// Sends the outcomes so far, returns up to `records_max` records, and fetches if that leaves room. Call it several
    /// times per lock duration, also with a `records_max` of zero.
    pub fn poll_concurrent(&mut self, now: Now, records_max: usize) -> Vec<ShareRecord> {
        self.renew_held(now.at);
        self.begin_poll(now.at);
        let records = self.deliver(records_max);
        let room = (records_max - records.len()).min(self.options.poll_records_max);
        self.wanted_records = (room > 0).then_some(room);
        self.drive(now);
        records
    }

    fn renew_held(&mut self, now: Instant) {
        let (Some(concurrent), Some(lock_ms)) = (&mut self.concurrent, self.lock_duration_ms) else { return };
        if now.ms_since(concurrent.renewed_at) < lock_ms / RENEWALS_PER_LOCK {
            return;
        }
        for (_, delivery) in self.delivered.range_mut(..concurrent.next_delivery) {
            if matches!(delivery.state, State::Unacknowledged | State::Renewed) {
                delivery.state = State::Acknowledged(AcknowledgeType::Renew);
            }
        }
        *concurrent = Concurrent { renewed_at: now, next_delivery: self.metrics.records };
    }

    /// False once the record's renewal has failed or its session has ended, so that another member may have it.
    #[must_use]
    pub fn holds(&self, record: &ShareRecord) -> bool {
        let source = self.delivered.get(&record.delivery).map(|delivery| delivery.source);
        source.is_some_and(|source| self.sessions.get(&source.node).is_some_and(|it| it.id == source.session))
    }

    /// Sets a record's outcome, unless its renewal has failed.
    pub fn settle(&mut self, record: &ShareRecord, kind: AcknowledgeType) {
        if let Some(delivery) = self.delivered.get_mut(&record.delivery) {
            delivery.state = State::Acknowledged(kind);
        }
    }

    /// Releases the records without an outcome, with the next poll or commit.
    pub fn end_concurrent(&mut self, now: Now) {
        for delivery in self.delivered.values_mut().filter(|delivery| !delivery.is_settled()) {
            delivery.state = State::Acknowledged(AcknowledgeType::Release);
        }
        self.concurrent = None;
        self.end_poll(now);
    }
}
