//! Connects share partitions and sessions to the shard's other modules.

use crate::interface::ConnId;
use crate::interface::operation::{CallId, Outcome, ReplyTo};
use crate::interface::share::{Op, Timer};
use crate::shard::Shard;
use log::Disk;
use metadata::{Delta, Image};
use types::ShardId;

impl<D: Disk> Shard<D> {
    pub(crate) fn share_owner(&self, op: &Op) -> ShardId {
        match *op {}
    }

    pub(crate) fn perform_share(&mut self, op: Op, _to: ReplyTo) -> Option<Outcome<D>> {
        match op {}
    }

    pub(crate) fn share_timer(&mut self, timer: Timer) {
        match timer {}
    }

    /// Returns whether there was anything to do.
    pub(crate) fn route_share_events(&mut self) -> bool {
        false
    }

    pub(crate) fn shares_image_changed(&mut self, _last: &Image, _delta: &Delta) {}

    pub(crate) fn close_share_sessions(&mut self, _connection: ConnId) {}

    pub(crate) fn cancel_share_call(&mut self, _from: ShardId, _call: CallId) {}
}
