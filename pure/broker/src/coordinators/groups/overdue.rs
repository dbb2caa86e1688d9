//! Bounds the memory of offsets that are kept beyond the default of `offsets.retention.minutes`.
//!
//! They give way well before the pool of groups is scarce, so that they never cause a refusal of a new group.

use crate::context::Context;
use crate::coordinators::Groups;
use crate::replicas::Replicas;
use coordinator::group::{Coordinator, choose_overdue};
use types::memory::{Budget, Pool};

/// Overdue offsets take at most this fraction of the budget.
const CEILING_DIVISOR: usize = 16;
/// They keep this fraction even if the pool is full, because freeing so little would help no other group.
const FLOOR_DIVISOR: usize = 128;
/// The most that one review frees, which bounds its tombstones.
const FREED_BYTES_MAX: usize = 4 << 20;

impl Groups {
    pub(super) fn expire_overdue(&mut self, context: &mut Context, replicas: &mut Replicas) {
        let overdue = self.host.machines().map(Coordinator::overdue_bytes).sum();
        let bytes = excess(&context.node.memory, usize::from(context.node.data_shard_count()).max(1), overdue);
        if bytes > 0 {
            let (now, chosen) = (context.now, choose_overdue(self.host.machines(), bytes.min(FREED_BYTES_MAX)));
            self.host.decide_on_all(context, replicas, |machine| machine.expire_overdue(now, &chosen));
        }
    }
}

/// How much of its `overdue` bytes one of the shards must free.
fn excess(budget: &Budget, shards: usize, overdue: usize) -> usize {
    let above = |divisor: usize| overdue.saturating_sub(budget.bytes() / divisor / shards);
    let above_half_of_pool = budget.used(Pool::Groups).saturating_sub(budget.max(Pool::Groups) / 2).div_ceil(shards);
    above(CEILING_DIVISOR).max(above_half_of_pool.min(above(FLOOR_DIVISOR)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overdue_offsets_stay_between_their_floor_and_their_ceiling() {
        let excess_mib = |used: usize, overdue: usize| {
            let budget = Budget::with_limits(512 << 20, |_| 200 << 20);
            let _groups = budget.charge(Pool::Groups, used << 20);
            excess(&budget, 1, overdue << 20) >> 20
        };
        assert_eq!([excess_mib(32, 32), excess_mib(90, 90)], [0, 58]);
        assert_eq!([excess_mib(110, 30), excess_mib(190, 30), excess_mib(190, 4)], [10, 26, 0]);
    }
}
