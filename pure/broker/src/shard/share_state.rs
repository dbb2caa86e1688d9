//! Connects the share coordinators to the shard's other modules.

use crate::interface::operation::{Outcome, ReplyTo};
use crate::interface::share_state::{Op, Timer};
use crate::shard::Shard;
use bytes::Bytes;
use log::Disk;
use metadata::{Delta, Image};
use types::{ErrorCode, ShardId, TopicPartition};

impl<D: Disk> Shard<D> {
    pub(crate) fn share_state_owner(&self, op: &Op) -> ShardId {
        match *op {}
    }

    pub(crate) fn perform_share_state(&mut self, op: Op, _to: ReplyTo) -> Option<Outcome<D>> {
        match op {}
    }

    pub(crate) fn run_share_effect(&mut self, _: types::PartitionIndex, effect: coordinator::group::share::Wish) {
        match effect {}
    }

    pub(crate) fn share_state_timer(&mut self, timer: Timer) {
        match timer {}
    }

    /// Returns whether there was anything to do.
    pub(crate) fn route_share_state_events(&mut self) -> bool {
        false
    }

    pub(crate) fn share_state_image_changed(&mut self, _last: &Image, _delta: &Delta) {}

    pub(crate) fn lead_share_state(&mut self, _partition: TopicPartition, _leads: bool) {}

    pub(crate) fn unhost_deleted_share_state(&mut self) {}

    pub(crate) fn share_state_was_read(&mut self, _partition: TopicPartition, _read: Result<Bytes, log::DiskError>) {}

    /// Returns whether the waiter was a share coordinator's.
    pub(crate) fn share_state_fired(&mut self, _waiter: u64, _code: ErrorCode) -> bool {
        false
    }

    /// Returns whether the waiter was a share coordinator's.
    pub(crate) fn share_state_timed_out(&mut self, _waiter: u64) -> bool {
        false
    }
}
