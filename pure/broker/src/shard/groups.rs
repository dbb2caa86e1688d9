//! Connects the group coordinators to the shard's other modules.

use crate::shard::Shard;
use metadata::{Delta, Image};

impl Shard {
    /// Returns whether there was anything to do.
    pub(crate) fn route_group_effects(&mut self) -> bool {
        let effects = self.groups.host().take_effects();
        let has_effects = !effects.is_empty();
        for (partition, effect) in effects {
            self.run_share_effect(partition, effect);
        }
        has_effects
    }

    pub(crate) fn groups_image_changed(&mut self, last: &Image, delta: &Delta) {
        self.groups.image_changed(&self.context, last, delta);
    }
}
