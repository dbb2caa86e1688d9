//! Connects the group coordinators to the shard's other modules.

use crate::shard::Shard;
use log::Disk;
use metadata::{Delta, Image};

impl<D: Disk> Shard<D> {
    /// Returns whether there was anything to do.
    pub(crate) fn route_group_effects(&mut self) -> bool {
        false
    }

    pub(crate) fn groups_image_changed(&mut self, _last: &Image, _delta: &Delta) {}
}
