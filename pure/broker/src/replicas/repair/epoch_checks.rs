//! Compares the leader epochs that recovery could not confirm with those of the other replicas.
//!
//! After a crash, only a batch itself may say which epoch it belongs to, and no checksum covers that field. A fetch compares just the
//! last epoch, so a flipped bit in an earlier batch would stay for good, and mislead the other replicas once this one leads.
//!
//! A committed offset has the same epoch in all replicas. So a follower waits until such a batch is below its high watermark, and
//! reads the leader's header at that offset. If the epochs differ, either may be the damaged one, so it asks the other replicas too.
//! If all respond and none has its epoch, it is copied again. It replicates meanwhile, because the batch is almost always right.
//!
//! A shard sends one such request at a time, so that thousands of them after a power loss do not delay its repairs.

use super::RETRY_MS;
use crate::context::{Context, Deadline};
use crate::interface::repair::{PeerRequest, PeerRequestKind, PeerResponse};
use crate::replicas::Replicas;
use log::repair::{Anchor, Wanted};
use std::collections::{BTreeMap, BTreeSet};
use types::{LeaderEpoch, NodeId, TopicPartition};

const WRONG_EPOCH: &str = "one of its batches has a leader epoch that the leader's copy lacks, and no replica confirms";

#[derive(Default)]
pub(in crate::replicas) struct EpochChecks {
    /// A batch stays until it is confirmed or gone, because a repair that loses its leader loads the log as it is.
    unconfirmed: BTreeMap<TopicPartition, Vec<Anchor>>,
    due: BTreeSet<TopicPartition>,
    /// They become due after `RETRY_MS`.
    delayed: BTreeSet<TopicPartition>,
    /// With the id of its request.
    running: Option<(u64, Check)>,
}

/// The comparison of one batch.
struct Check {
    partition: TopicPartition,
    batch: Anchor,
    /// The partition's, when the comparison began.
    leader_epoch: LeaderEpoch,
    /// The followers that have not been asked yet. `None` until the leader has responded.
    followers: Option<Vec<NodeId>>,
}

impl EpochChecks {
    /// For a replica that has just been loaded.
    pub fn add(&mut self, partition: TopicPartition, batches: Vec<Anchor>) {
        batches.into_iter().for_each(|batch| self.unconfirmed.entry(partition).or_default().push(batch));
    }

    /// The replica has taken its role again.
    pub fn reconsider(&mut self, partition: TopicPartition) {
        self.due.extend(self.unconfirmed.contains_key(&partition).then_some(partition));
    }

    pub(super) fn retry(&mut self) {
        self.due.append(&mut self.delayed);
    }

    pub(super) fn forget(&mut self, partition: TopicPartition) {
        self.unconfirmed.remove(&partition);
    }
}

impl Replicas {
    pub(super) fn drive_epoch_checks(&mut self, context: &mut Context) {
        while !self.repairs.epoch_checks.due.is_empty()
            && self.repairs.epoch_checks.running.is_none()
            && !context.stopping
            && let Some(partition) = self.repairs.epoch_checks.due.pop_first()
        {
            self.begin_epoch_check(context, partition);
        }
    }

    fn begin_epoch_check(&mut self, context: &mut Context, partition: TopicPartition) {
        let checks = &mut self.repairs.epoch_checks;
        let replica = self.table.peek(partition).filter(|it| !it.is_leader() && context.compares_logs(partition));
        let Some((replica, batches)) = replica.zip(checks.unconfirmed.get_mut(&partition)) else { return };
        let Some((log, leader)) = replica.log().zip(replica.leader()) else { return };
        // A truncation or a repair may have removed them.
        batches.retain(|it| it.offset < log.end_offset() && log.epoch_at(it.offset) == Some(it.epoch));
        let Some(&batch) = batches.first() else { return checks.forget(partition) };
        let check = Check { partition, batch, leader_epoch: replica.leader_epoch(), followers: None };
        match batch.offset < replica.high_watermark() {
            true => self.request_epoch(context, leader, check),
            false => self.delay_epoch_check(context, partition),
        }
    }

    fn request_epoch(&mut self, context: &mut Context, to: NodeId, check: Check) {
        let (id, offset) = (context.next_id(), check.batch.offset);
        let kind = PeerRequestKind::Read(Wanted { offsets: offset..offset, anchor: offset });
        self.repairs.requests.push(PeerRequest { to, partition: check.partition, id: Some(id), kind });
        self.repairs.epoch_checks.running = Some((id, check));
    }

    fn delay_epoch_check(&mut self, context: &mut Context, partition: TopicPartition) {
        self.repairs.epoch_checks.delayed.insert(partition);
        context.set_timer_by(&mut self.repairs.retry_at, context.now.at.plus_ms(RETRY_MS), Deadline::Repairs);
    }

    /// False if the response belongs to a repair.
    pub(super) fn epoch_checked(&mut self, context: &mut Context, id: u64, response: &PeerResponse) -> bool {
        let Some((_, check)) = self.repairs.epoch_checks.running.take_if(|(own, _)| *own == id) else { return false };
        let Check { partition, batch, leader_epoch, followers } = check;
        let state = context.image.partition(partition).filter(|state| state.leader_epoch == leader_epoch);
        let (Some(state), PeerResponse::Read(found)) = (state, response) else {
            self.delay_epoch_check(context, partition);
            return true;
        };
        // Retention or compaction may have removed the leader's copy.
        if found.anchor.map_or(followers.is_none(), |it| it.epoch == batch.epoch) {
            let checks = &mut self.repairs.epoch_checks;
            checks.unconfirmed.entry(partition).and_modify(|batches| batches.retain(|it| *it != batch));
            checks.reconsider(partition);
            return true;
        }
        let is_other = |node: &NodeId| *node != context.node.id && Some(*node) != state.leader;
        let mut followers = followers.unwrap_or_else(|| state.replicas.iter().copied().filter(is_other).collect());
        match followers.pop() {
            // Its timeout would keep the shard's other checks waiting.
            Some(to) if context.image.broker(to).is_none_or(|it| it.fenced) => {
                self.delay_epoch_check(context, partition);
            }
            Some(to) => self.request_epoch(context, to, Check { followers: Some(followers), ..check }),
            None if self.table.log(partition).is_some() => self.rebuild_outdated(context, partition, WRONG_EPOCH),
            None => {}
        }
        true
    }
}
