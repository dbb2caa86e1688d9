//! Maintains the locks of records that were acquired but not yet returned by a poll.
//!
//! Releasing such records would use up delivery attempts that the application never saw, so their locks are renewed
//! for as long as the application keeps polling. A record whose lock is known to be gone is never returned.

use super::acknowledgements::{AcknowledgeType, OffsetRange, Purpose, Submission};
use super::acquisition::{Acquisition, Skipped};
use super::{ShareConsumer, ShareEvent};
use types::Instant;

impl ShareConsumer {
    /// The times at which `maintain_locks` may have work.
    pub(super) fn lock_timers(&self) -> impl Iterator<Item = Instant> {
        self.prefetched.iter().map(|acquisition| acquisition.renew_at.unwrap_or(acquisition.expires_at))
    }

    pub(super) fn maintain_locks(&mut self, now: Instant) {
        self.discard(|acquisition| acquisition.expires_at <= now);
        for _ in 0..self.prefetched.len() {
            let Some(mut acquisition) = self.prefetched.pop_front() else { break };
            if !self.membership.is_active() || !self.membership.topics.contains(&acquisition.partition.0) {
                self.submit_for(&acquisition, Purpose::Skip, acquisition.remaining(AcknowledgeType::Release));
                continue;
            }
            if acquisition.renew_at.take_if(|at| *at <= now).is_some() {
                self.submit_for(&acquisition, Purpose::RenewPrefetched, acquisition.remaining(AcknowledgeType::Renew));
            }
            self.prefetched.push_back(acquisition);
        }
    }

    /// Releases the prefetched records of a member whose session has expired.
    pub(super) fn expire_session(&mut self, now: Instant) {
        let Some(event) = self.membership.expire(now, &mut self.cluster) else { return };
        self.events.push_back(event);
        for acquisition in std::mem::take(&mut self.prefetched) {
            self.submit_for(&acquisition, Purpose::Skip, acquisition.remaining(AcknowledgeType::Release));
        }
    }

    /// Extends the local deadline of prefetched records after the broker has renewed them.
    pub(super) fn on_confirmed(&mut self, submission: &Submission, sent_at: Instant) {
        let Some(duration_ms) = self.lock_duration_ms else { return };
        if submission.purpose == Purpose::RenewPrefetched {
            let renewed = self.prefetched.iter_mut().filter(|acquisition| acquisition.source == submission.source);
            renewed.for_each(|acquisition| acquisition.set_lock(sent_at, duration_ms));
        }
    }

    /// Drops and reports the prefetched records whose locks are gone.
    pub(super) fn discard(&mut self, is_lost: impl Fn(&Acquisition) -> bool) {
        self.prefetched.retain(|acquisition| {
            if !is_lost(acquisition) {
                return true;
            }
            let records = acquisition.offset_count();
            self.metrics.locks_lost = self.metrics.locks_lost.saturating_add(records);
            self.events.push_back(ShareEvent::LocksLost { partition: acquisition.partition.clone(), records });
            false
        });
    }

    /// Acknowledges the offsets that decoding skipped.
    pub(super) fn skip(&mut self, acquisition: &Acquisition, skipped: Skipped) {
        if let Some((offset, code)) = skipped.unreadable {
            self.events.push_back(ShareEvent::Unreadable { partition: acquisition.partition.clone(), offset, code });
        }
        if !skipped.ranges.is_empty() {
            self.submit_for(acquisition, Purpose::Skip, skipped.ranges);
        }
    }

    fn submit_for(&mut self, acquisition: &Acquisition, purpose: Purpose, ranges: Vec<OffsetRange>) {
        let (source, partition) = (acquisition.source, acquisition.partition.clone());
        self.submit(Submission { source, partition, purpose, ranges, commit: None, submitted_at: self.now });
    }
}
