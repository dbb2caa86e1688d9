//! Decides how many shards share a fetch session, and which of them hosts it.
//!
//! One session for all shards needs the fewest requests, but one thread on each broker then handles all of its traffic. So the
//! shards form groups of neighbours, and the first of a group is its host. Each shard chooses the size of its group alone: the
//! largest power of two at which the session would stay within its capacity, if all members were as busy.
//!
//! For example, eight shards that each fetch 1 MiB/s from a leader share one session. At 6 MiB/s each they form two groups of
//! four, and a shard with 20 MiB/s fetches on its own.

use crate::context::Context;
use types::{Instant, NodeId, ShardId};
use wire::fetch_response::FetchableTopicResponse;

/// The capacity of a session, in full responses per second. By default that takes about a tenth of a core.
const RESPONSES_PER_SECOND: u64 = 3;
/// The default of `replica.fetch.response.max.bytes`. A higher value does not make a thread faster.
const RESPONSE_BYTES_MAX: u64 = 10 << 20;
/// Each partition with records costs as much as this many bytes.
const PARTITION_BYTES: u64 = 8 << 10;
/// The shortest period over which traffic is measured.
const PERIOD_MS: u64 = 500;
/// A group doubles after its traffic has allowed that for so long.
const CALM_MS: u64 = 5_000;

pub(super) struct Sharing {
    group_size: u32,
    /// The traffic of the current period.
    bytes: u64,
    should_divide: bool,
    period_start: Instant,
    calm_since: Instant,
}

impl Sharing {
    pub fn new(now: Instant, shards: u16) -> Sharing {
        let group_size = u32::from(shards).next_power_of_two();
        Sharing { group_size, bytes: 0, should_divide: false, period_start: now, calm_since: now }
    }

    /// Counts this shard's part of a response.
    pub fn count(&mut self, fetched: &[FetchableTopicResponse], should_divide: bool) {
        let bytes: u64 = record_sizes(fetched).filter(|bytes| *bytes > 0).map(|bytes| bytes + PARTITION_BYTES).sum();
        self.bytes = self.bytes.saturating_add(bytes);
        self.should_divide |= should_divide && bytes > 0;
    }

    /// Adapts the size of the group to the traffic since the last time.
    pub fn review(&mut self, now: Instant, shards: u16, response_bytes_max: u64) {
        let elapsed_ms = now.ms_since(self.period_start);
        if elapsed_ms < PERIOD_MS {
            return;
        }
        let rate = std::mem::take(&mut self.bytes).saturating_mul(1000) / elapsed_ms;
        let fitting = RESPONSES_PER_SECOND * response_bytes_max.min(RESPONSE_BYTES_MAX) / rate.max(1);
        let size_max = match std::mem::take(&mut self.should_divide) {
            true => self.group_size.div_ceil(2),
            false => u32::from(shards).next_power_of_two(),
        };
        let wanted = 1 << fitting.clamp(1, size_max.into()).ilog2();
        if wanted <= self.group_size || now.ms_since(self.calm_since) >= CALM_MS {
            (self.group_size, self.calm_since) = (wanted.min(2 * self.group_size), now);
        }
        self.period_start = now;
    }

    /// The groups begin at another shard for each leader. The prime spreads ids such as 100, 200 and 300.
    pub fn host(&self, context: &Context, leader: NodeId) -> ShardId {
        let (first, shards) = (context.node.first_data_shard().0, u32::from(context.node.data_shard_count()));
        let start = leader.0.unsigned_abs() % 251 % shards;
        let place = (u32::from(context.me.0 - first) + shards - start) % shards;
        let host = (start + place - place % self.group_size) % shards;
        ShardId(first + u16::try_from(host).expect("a remainder of a u16"))
    }
}

pub(super) fn record_sizes(topics: &[FetchableTopicResponse]) -> impl Iterator<Item = u64> {
    topics.iter().flat_map(|topic| &topic.partitions).filter_map(|data| Some(data.records.as_ref()?.len() as u64))
}

/// A long round trip limits a session at a low rate, but makes its responses large. Dividing those costs nothing.
pub(super) fn is_large(response_bytes: u64, bytes_max: u64) -> bool {
    response_bytes > bytes_max.min(RESPONSE_BYTES_MAX) / 8
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The group sizes of one of eight shards, after each second with so many MiB.
    fn sizes(seconds: &[u64], has_large_responses: bool) -> Vec<u32> {
        let mut sharing = Sharing::new(Instant(0), 8);
        let size = |(second, mib): (u64, &u64)| {
            (sharing.bytes, sharing.should_divide) = (mib << 20, has_large_responses);
            sharing.review(Instant(0).plus_ms(second * 1000), 8, RESPONSE_BYTES_MAX);
            sharing.group_size
        };
        (1..).zip(seconds).map(size).collect()
    }

    #[test]
    fn a_group_splits_at_once_and_merges_slowly() {
        assert_eq!(sizes(&[0, 1, 6, 20, 900], false), [8, 8, 4, 1, 1]);
        assert_eq!(sizes(&[10, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0], false), [2, 2, 2, 2, 2, 4, 4, 4, 4, 4, 8]);
        assert_eq!(sizes(&[6, 1, 1, 6, 1, 1, 6], false), [4; 7]);
    }

    #[test]
    fn large_responses_split_a_group_at_any_rate() {
        assert_eq!(sizes(&[1; 4], true), [4, 2, 1, 1]);
    }
}
