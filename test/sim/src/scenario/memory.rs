//! Fills and frees the pools of a small memory budget, as other clients would. The oracle then checks that no refusal loses,
//! duplicates or reorders a record.

use super::Sim;
use std::sync::Arc;
use types::Rng;
use types::memory::{Budget, Lease, Pool};

const BUDGET_BYTES: usize = 400_000;
/// The workload fits, but it exceeds its share of a full pool.
const POOL_BYTES: usize = 32_000;
/// The largest workload's groups take about 41,000 bytes. With a larger budget instead, no producer would be refused.
const GROUP_POOL_BYTES: usize = 60_000;

pub fn budget() -> Arc<Budget> {
    let max = |pool: Pool| if pool == Pool::Groups { GROUP_POOL_BYTES } else { POOL_BYTES };
    Budget::with_limits(BUDGET_BYTES, max)
}

/// What others hold of each pool. Dropping it ends the fault.
pub struct Pressure([Lease; Pool::ALL.len()]);

impl Pressure {
    pub fn new(budget: Arc<Budget>) -> Pressure {
        Pressure(Pool::ALL.map(|pool| budget.lease(pool)))
    }

    pub fn change(&mut self, rng: &mut Rng) {
        for lease in &mut self.0 {
            if rng.one_in(6) {
                let percent = [0, 90, 100, 300][usize::try_from(rng.below(4)).expect("small")];
                lease.resize(lease.budget().max(lease.pool()) * percent / 100);
            }
        }
    }
}

/// No kill, refusal or abandoned job leaves bytes charged.
pub fn check_released(world: Sim) {
    let Some(budget) = world.processes[0].program.memory.clone() else { return };
    drop(world);
    for pool in Pool::ALL {
        assert_eq!(budget.used(pool), 0, "bytes of the pool {} outlive the broker", pool.name());
    }
}
