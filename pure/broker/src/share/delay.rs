//! Decides when a record is due for its first delivery, with `vltava.share.delivery.delay.ms`.
//!
//! Producers choose CreateTime timestamps, so an old one would make a record early and a future one would block the partition.
//! The delay therefore counts from when this leader saw the high watermark pass the record. Waiting records are not in flight,
//! and are not read. The backlog from before the first sample can be due sooner, if it has LogAppendTime timestamps.
//!
//! A record is due less than 1 % late, and a transactional one counts from its write, not its commit. Waiting records
//! count as lag, and take at most 4 KiB per partition. A LogAppendTime backlog waits up to 5 s longer than its delay,
//! because the brokers' clocks may differ by as much.

use crate::interface::clock::{Clock, TOLERANCE_MS};
use metadata::Refused;
use record::{Header, TimestampType};
use std::collections::VecDeque;
use types::{ErrorCode, Instant, Now, Offset, Timestamp};

/// Records that are committed within this fraction of the delay share a sample, and are due with the last of them.
const SAMPLES_PER_DELAY: u64 = 128;
/// Reached only if the delay is raised repeatedly.
const SAMPLES_MAX: usize = 256;

#[derive(Default)]
pub(super) struct Delay {
    ms: u64,
    /// Oldest first. Of those that are due, only the newest is kept.
    samples: VecDeque<Sample>,
    /// The log end offset at the first sample.
    backlog_end: Offset,
    /// Where a fetch last found a batch that was not due, and its LogAppendTime.
    stopped_at: Option<(Offset, Option<Timestamp>)>,
    /// It is behind the clock of any broker that has set a timestamp.
    slowest_clock: Clock,
}

/// The offsets before `end` were committed by this time.
struct Sample {
    end: Offset,
    at: Instant,
}

impl Delay {
    pub fn new(ms: u32) -> Delay {
        Delay { ms: ms.into(), ..Delay::default() }
    }

    /// Also applies to the records that are waiting.
    pub fn configure(&mut self, ms: u32) {
        match ms {
            0 => *self = Delay::default(),
            ms => self.ms = ms.into(),
        }
    }

    pub fn is_enabled(&self) -> bool {
        self.ms > 0
    }

    /// Refuses a topic whose records would be deleted before they are due, which a consumer could not notice.
    pub fn check_retention(&self, config: &log::Config) -> Result<(), Refused> {
        let too_short = config.retention_ms.filter(|ms| self.is_enabled() && config.cleanup.delete && *ms <= self.ms);
        let Some(retention_ms) = too_short else { return Ok(()) };
        let message = format!(
            "the group's vltava.share.delivery.delay.ms ({}) must be shorter than the topic's retention.ms ({retention_ms})",
            self.ms
        );
        Err(Refused::new(ErrorCode::INVALID_CONFIG, message))
    }

    pub fn bytes(&self) -> usize {
        self.samples.capacity() * size_of::<Sample>()
    }

    /// Must follow each change of the high watermark, or its records are late. `uncommitted` ends at the log end offset.
    pub fn observe(&mut self, now: Now, clock_uncertainty_ms: u64, uncommitted: std::ops::Range<Offset>) {
        let margin_ms = clock_uncertainty_ms.saturating_add(TOLERANCE_MS);
        self.slowest_clock = Clock(Clock::of(now).0.saturating_sub_unsigned(margin_ms));
        let sample = Sample { end: uncommitted.start, at: now.at };
        // After a loss of committed records, others get their offsets.
        if self.samples.back().is_none_or(|last| last.end > sample.end) {
            self.samples.clear();
            (self.backlog_end, self.stopped_at) = (uncommitted.end, None);
        }
        while self.samples.get(1).is_some_and(|next| next.at.plus_ms(self.ms) <= now.at) {
            self.samples.pop_front();
        }
        let (step_us, is_full) = (self.ms * 1000 / SAMPLES_PER_DELAY, self.samples.len() == SAMPLES_MAX);
        match self.samples.back_mut() {
            Some(last) if last.end == sample.end => {}
            Some(last) if is_full || last.at.0 / step_us == now.at.0 / step_us => *last = sample,
            Some(_) | None => self.samples.push_back(sample),
        }
    }

    /// Whether the record is known not to be due, so that there is no need to read its batch.
    pub fn holds(&self, now: Instant, offset: Offset) -> bool {
        let is_known = offset >= self.backlog_end || self.stopped_at.is_some_and(|(at, _)| at == offset);
        self.is_enabled() && is_known && self.due_at(offset).is_none_or(|at| at > now)
    }

    /// Whether the records of a batch are due, from this offset on.
    pub fn admits(&mut self, now: Instant, offset: Offset, header: &Header) -> bool {
        let is_from_broker = header.attributes.timestamp_type() == TimestampType::LogAppendTime;
        let appended_at = is_from_broker.then_some(header.max_timestamp);
        let is_due = !self.is_enabled() || self.due_with(offset, appended_at).is_some_and(|at| at <= now);
        if !is_due {
            self.stopped_at = Some((offset, appended_at));
        }
        is_due
    }

    /// `None` until the record is committed.
    pub fn due_at(&self, offset: Offset) -> Option<Instant> {
        self.due_with(offset, self.stopped_at.filter(|(at, _)| *at == offset).and_then(|(_, appended_at)| appended_at))
    }

    fn due_with(&self, offset: Offset, appended_at: Option<Timestamp>) -> Option<Instant> {
        let sample = self.samples.get(self.samples.partition_point(|sample| sample.end <= offset))?;
        let by_sample = sample.at.plus_ms(self.ms);
        let Some(appended_at) = appended_at.filter(|_| offset < self.backlog_end) else { return Some(by_sample) };
        let due_ms = appended_at.0.saturating_add_unsigned(self.ms).saturating_sub(self.slowest_clock.0);
        Some(by_sample.min(Instant(0).plus_ms(due_ms.try_into().unwrap_or(0))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::Rng;

    fn commit(delay: &mut Delay, at: Instant, end: i64) {
        delay.observe(Now { at, wall: Timestamp(0) }, 0, Offset(end)..Offset(end));
    }

    #[test]
    fn a_million_waiting_records_take_4_kib_and_are_less_than_one_percent_late() {
        let mut delay = Delay::new(1_000_000);
        let written_at = |offset: i64| Instant(0).plus_ms(offset.unsigned_abs());
        (0..1_000_000).for_each(|offset| commit(&mut delay, written_at(offset), offset + 1));
        assert!(delay.bytes() <= 4096, "{}", delay.bytes());
        for offset in (0..1_000_000).step_by(7) {
            let waited_ms = delay.due_at(Offset(offset)).unwrap().ms_since(written_at(offset));
            assert!((1_000_000..1_010_000).contains(&waited_ms), "offset {offset}: {waited_ms} ms");
        }
    }

    #[test]
    fn no_record_is_early_although_the_delay_changes_and_the_log_is_truncated() {
        for seed in 0..20 {
            let (mut rng, mut delay, mut now, mut written) = (Rng::new(seed), Delay::new(1), Instant(0), Vec::new());
            for _ in 0..600 {
                now.0 += rng.below(delay.ms * 20);
                match rng.below(200) {
                    0 => written.truncate(written.len() / 2),
                    1..5 => delay.configure(1 << rng.below(20)),
                    _ => written.push(now),
                }
                commit(&mut delay, now, written.len().try_into().unwrap());
                assert!(delay.samples.len() <= SAMPLES_MAX);
                for (offset, at) in (0..).zip(&written) {
                    let allowed = at.plus_ms(delay.ms)..=now.plus_ms(delay.ms);
                    assert!(allowed.contains(&delay.due_at(Offset(offset)).unwrap()), "seed {seed}, offset {offset}");
                }
            }
        }
    }

    #[test]
    fn an_uncertain_clock_postpones_the_backlog() {
        for (uncertainty_ms, expected_ms) in [(0, 15_000), (20_000, 35_000), (u64::MAX, 60_000)] {
            let mut delay = Delay::new(60_000);
            delay.observe(Now { at: Instant(0), wall: Timestamp(150_000) }, uncertainty_ms, Offset(1)..Offset(1));
            assert_eq!(delay.due_with(Offset(0), Some(Timestamp(100_000))), Some(Instant(0).plus_ms(expected_ms)));
        }
    }
}
