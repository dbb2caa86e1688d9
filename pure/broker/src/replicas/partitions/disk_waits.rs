//! Delays the requests that go by the end of a log, while only the leader's disk holds back the high watermark.
//!
//! In Kafka, a client that has written to an only replica with `acks=1` finds that record below the latest offset. Clients rely on
//! it when they read or delete "up to the end".

use crate::context::delayed::Wait;
use crate::context::{Context, Deadline};
use crate::interface::operation::{PartitionOp, ReplyTo};
use crate::replicas::Replicas;
use replica::{Isolation, OffsetSpec};
use types::TopicPartition;

/// After this wait, the request goes by the high watermark as it is, so that a stalled disk does not block its connection.
const WAIT_MAX_MS: u64 = 1_000;

impl Replicas {
    /// Returns the operation unless it has to wait.
    pub(super) fn hold_for_disk(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        op: PartitionOp,
        to: ReplyTo,
    ) -> Option<PartitionOp> {
        if goes_by_end(&op)
            && let Some(replica) = self.table.leader(partition)
            && let Some(end) = replica.end_awaiting_disk()
        {
            types::mark!("end-offset-waits-for-disk");
            let until = context.now.at.plus_ms(WAIT_MAX_MS);
            let waiter = context.begin_wait(to, Wait::Disk { partition, op, until });
            replica.wait_committed(end, waiter);
            context.set_timer(until, Deadline::Waiter(waiter));
            self.touch(partition);
            return None;
        }
        Some(op)
    }
}

fn goes_by_end(op: &PartitionOp) -> bool {
    match op {
        PartitionOp::ListOffset { spec, isolation, .. } | PartitionOp::ListSegmentOffsets { spec, isolation, .. } => {
            *isolation != Isolation::LogEnd
                && matches!(spec, OffsetSpec::Latest | OffsetSpec::MaxTimestamp | OffsetSpec::At(_))
        }
        _ => matches!(op, PartitionOp::DeleteRecords { .. }),
    }
}
