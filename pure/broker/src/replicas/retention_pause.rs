//! Holds back retention and compaction after a start, and for as long as the operator has paused them.

use crate::context::Context;
use replica::Replica;
use types::Instant;

/// Call it when a replica is opened, and when the broker's settings have changed.
pub(super) fn apply(context: &Context, replica: &mut Replica) {
    replica.pause_retention_until(match context.settings.values.pauses_retention() {
        true => Instant(u64::MAX),
        false => context.opened_at.plus_ms(context.settings.unsigned(setting!("log.initial.task.delay.ms"))),
    });
}
