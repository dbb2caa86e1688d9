//! Applies the acknowledgements of one request to a partition: all of them, or none.
//!
//! An acknowledgement is confirmed once it is committed to `__share_group_state`. One that fails with
//! `COORDINATOR_NOT_AVAILABLE` or `NOT_LEADER_OR_FOLLOWER` may still take effect. One that arrives after its lock has
//! expired fails with `INVALID_RECORD_STATE`, unless the group's start offset has passed the record.

use super::ranges::State;
use super::{Cause, SharePartition, after_release, count_given_up, give_up};
use crate::interface::share::{AcknowledgeType, Acknowledgement};
use metadata::Refused;
use std::ops::Range as Span;
use types::{ErrorCode, Instant, Offset, Text};

const NOT_ACQUIRED: &str = "Only acquired records can be acknowledged. Their lock may have expired.";

impl SharePartition {
    /// Returns whether state has changed that must be stored before the acknowledgements are confirmed.
    pub fn acknowledge(&mut self, now: Instant, member: &Text, all: &[Acknowledgement]) -> Result<bool, Refused> {
        let mut previous_end = Offset(i64::MIN);
        for acknowledgement in all {
            let offsets = self.remaining(acknowledgement);
            if offsets.is_empty() {
                continue;
            }
            if offsets.start < std::mem::replace(&mut previous_end, offsets.end) {
                return Err(invalid_state("The same offset is acknowledged twice."));
            }
            self.check(member, offsets, acknowledgement.kind)?;
        }
        Ok(all.iter().fold(false, |changed, acknowledgement| changed | self.apply(now, member, acknowledgement)))
    }

    /// Whether the acknowledgements would add ranges.
    pub fn would_split(&self, all: &[Acknowledgement]) -> bool {
        let mut ends = all.iter().flat_map(|one| [one.offsets.start, one.offsets.end]);
        !ends.all(|offset| self.ranges.is_boundary(offset))
    }

    /// As in Kafka, acknowledging an offset before the start offset or the log start offset succeeds and has no effect.
    fn remaining(&self, acknowledgement: &Acknowledgement) -> Span<Offset> {
        acknowledgement.offsets.start.max(self.ranges.start()).max(self.deleted_before)..acknowledgement.offsets.end
    }

    fn check(&self, member: &Text, offsets: Span<Offset>, kind: AcknowledgeType) -> Result<(), Refused> {
        // For Kafka the whole batch is in flight, which decides between its two error codes.
        let end = self.ranges.end().max(self.batch_end);
        if end == self.ranges.start() {
            return Err(invalid_state("The share partition has no records in flight."));
        }
        if offsets.end > end {
            let which = if offsets.start >= end { "first" } else { "last" };
            let message = format!("The {which} acknowledged offset is beyond the records in flight.");
            return Err(Refused::new(ErrorCode::INVALID_REQUEST, message));
        }
        if offsets.end > self.ranges.end() {
            return Err(invalid_state(NOT_ACQUIRED));
        }
        for (_, range) in self.ranges.iter_from(offsets.start).take_while(|(first, _)| *first < offsets.end) {
            match &range.state {
                State::Acquired { member: owner, .. } if owner == member => {}
                State::Acquired { .. } => return Err(invalid_state("Another member has acquired the records.")),
                State::Available { .. } | State::Acknowledged | State::Archiving(_) | State::Archived => {
                    return Err(invalid_state(NOT_ACQUIRED));
                }
            }
        }
        if kind == AcknowledgeType::Renew && !self.config.renew_enabled {
            return Err(invalid_state("The group's configuration disables lock renewal."));
        }
        Ok(())
    }

    fn apply(&mut self, now: Instant, member: &Text, acknowledgement: &Acknowledgement) -> bool {
        let offsets = self.remaining(acknowledgement);
        if offsets.is_empty() {
            return false;
        }
        let config = &self.config;
        match acknowledgement.kind {
            AcknowledgeType::Gap => self.ranges.update(offsets, |range| range.set(State::Archived)),
            AcknowledgeType::Accept => self.ranges.update(offsets, |range| range.set(State::Acknowledged)),
            AcknowledgeType::Release => {
                let released = self.ranges.iter_from(offsets.start).take_while(|(first, _)| *first < offsets.end);
                for (first, range) in released.filter(|(_, range)| range.deliveries >= config.delivery_count_limit) {
                    let exhausted = first.max(offsets.start)..range.end.min(offsets.end);
                    count_given_up(&mut self.losses, config, exhausted, Cause::Exhausted);
                }
                self.ranges.update(offsets, |range| range.set(after_release(config, now, range.deliveries)));
            }
            AcknowledgeType::Reject => {
                count_given_up(&mut self.losses, config, offsets.clone(), Cause::Rejected);
                self.ranges.update(offsets, |range| range.set(give_up(config, Cause::Rejected)));
            }
            AcknowledgeType::Renew => {
                let until = self.begin_lock(now);
                self.ranges.update(offsets, |range| range.state = State::Acquired { member: member.clone(), until });
            }
        }
        acknowledgement.kind != AcknowledgeType::Renew
    }
}

fn invalid_state(message: &str) -> Refused {
    Refused::new(ErrorCode::INVALID_RECORD_STATE, message)
}
