//! Compares the leader epochs that recovery could not confirm with those of the leader.
//!
//! After a crash, only a batch itself may say which epoch it belongs to, and no checksum covers that field. A fetch compares just the
//! last epoch, so a flipped bit in an earlier batch would stay for good, and mislead the other replicas once this one leads.
//!
//! A committed offset has the same epoch in all replicas. So the follower waits until such a batch is below its high watermark, and
//! reads the leader's header at that offset. If the epochs differ, the follower is copied again. It replicates meanwhile, because the
//! batch is almost always right.

use super::RETRY_MS;
use crate::context::{Context, Deadline};
use crate::interface::repair::{PeerRequest, PeerRequestKind, PeerResponse};
use crate::replicas::Replicas;
use log::repair::{Anchor, Wanted};
use types::TopicPartition;

const WRONG_EPOCH: &str = "one of its batches has another leader epoch than the leader's copy";

#[derive(Default)]
pub(super) struct EpochCheck {
    /// They are compared from the last one on.
    pub batches: Vec<Anchor>,
    /// The id of the request for that batch.
    request: Option<u64>,
}

impl Replicas {
    pub(super) fn step_epoch_check(&mut self, context: &mut Context, partition: TopicPartition) {
        let Some(check) = self.repairs.epoch_checks.get_mut(&partition).filter(|it| it.request.is_none()) else {
            return;
        };
        context.set_timer_by(&mut self.repairs.retry_at, context.now.at.plus_ms(RETRY_MS), Deadline::Repairs);
        let Some((replica, log)) = self.table.peek(partition).zip(self.table.log(partition)) else { return };
        // A truncation or a repair may have removed them.
        check.batches.retain(|it| it.offset < log.end_offset() && log.epoch_at(it.offset) == Some(it.epoch));
        let next = check.batches.last().filter(|_| !replica.is_leader() && context.compares_logs(partition));
        let Some(&Anchor { offset, .. }) = next else { return drop(self.repairs.epoch_checks.remove(&partition)) };
        if let Some(to) = replica.leader().filter(|_| offset < replica.high_watermark()) {
            let kind = PeerRequestKind::Read(Wanted { offsets: offset..offset, anchor: offset });
            check.request = Some(context.next_id());
            self.repairs.running += 1;
            self.repairs.requests.push(PeerRequest { to, partition, id: check.request, kind });
        }
    }

    /// A batch stays listed until it is confirmed or gone, because a repair that loses its leader loads the log as it is.
    pub(super) fn epoch_checked(
        &mut self,
        context: &mut Context,
        (partition, id): (TopicPartition, u64),
        response: &PeerResponse,
    ) {
        let check = self.repairs.epoch_checks.get_mut(&partition);
        let Some(check) = check.filter(|it| it.request == Some(id)) else { return };
        check.request = None;
        context.set_timer_by(&mut self.repairs.retry_at, context.now.at.plus_ms(RETRY_MS), Deadline::Repairs);
        let (PeerResponse::Read(leaders), Some(log)) = (response, self.table.log(partition)) else { return };
        // Retention or compaction may have removed the leader's copy.
        if leaders.anchor.is_some_and(|it| log.epoch_at(it.offset).is_some_and(|own| own != it.epoch)) {
            types::mark!("leader-contradicts-unconfirmed-epoch");
            return self.rebuild_outdated(context, partition, WRONG_EPOCH);
        }
        check.batches.pop();
        self.repairs.due.insert(partition);
    }
}
