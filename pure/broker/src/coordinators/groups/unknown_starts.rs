//! Added partitions whose leaders do not report the log start offset at which a group should begin.
//!
//! OffsetFetch can only be refused as a whole, which keeps the consumer from its other partitions too. So it is refused
//! for as long as a restart or a failover takes, and then returns offset 0.

use crate::context::Context;
use crate::interface::Level;
use std::collections::BTreeMap;
use types::{Instant, TopicPartition};

const WAIT_MS: u64 = 60_000;

#[derive(Default)]
pub(crate) struct UnknownStarts(BTreeMap<TopicPartition, Failures>);

struct Failures {
    first: Instant,
    last: Instant,
}

impl UnknownStarts {
    /// Notes a failed lookup. Returns whether the consumer should try again.
    pub(crate) fn is_awaited(&mut self, context: &mut Context, partition: TopicPartition) -> bool {
        let now = context.now.at;
        let failures = self.0.entry(partition).or_insert(Failures { first: now, last: now });
        let was_awaited = std::mem::replace(&mut failures.last, now).ms_since(failures.first) < WAIT_MS;
        let is_awaited = now.ms_since(failures.first) < WAIT_MS;
        if was_awaited && !is_awaited {
            let text = format!(
                "the leader of {} has not reported its log start offset for {} s, so groups that have not read this added \
                 partition start at offset 0; if retention has deleted that, their consumers follow auto.offset.reset",
                context.titles(&[partition]),
                WAIT_MS / 1000
            );
            context.log(Level::Warn, text);
        }
        is_awaited
    }

    pub(crate) fn forget(&mut self, partition: TopicPartition) {
        self.0.remove(&partition);
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.0.retain(|_, failures| now.ms_since(failures.last) < WAIT_MS);
    }
}
