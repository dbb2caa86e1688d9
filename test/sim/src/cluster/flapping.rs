//! A broker that is demoted again soon after its return stays out of the ISRs for a doubled quiet period, which a new controller
//! starts again. That can outlast the time for recovery, so the cluster may finish that period if nothing else is wrong.
//!
//! A decommission moves no replica to a demoted broker, so its time counts from the end of such a period.

use super::RECOVERY_MS;
use super::replica_dump::{newest_image, newest_shard, state_in};
use crate::actors::ISR_MIN;
use crate::scenario::Sim;
use metadata::Image;
use metadata::condition::Policy;
use metadata::config::Settings;
use std::cell::Cell;
use types::{Instant, NodeId};

/// For the last reports of its delays to expire, and for the broker to rejoin the ISRs.
const RETURN_MS: u64 = 5_000;

#[derive(Default)]
pub(super) struct Flapping {
    /// The active controller, and when it was first seen.
    controller: Cell<Option<(NodeId, Instant)>>,
    /// When a broker other than the last, which a decommission empties, was last seen in a prolonged quiet period.
    demoted_at: Cell<Option<Instant>>,
}

impl Flapping {
    pub fn watch(&self, world: &Sim) {
        let is_held =
            |image: &Image, node| image.lags(node) && image.demotion(node).is_some_and(|it| is_prolonged(it.quiet_ms));
        let mut targets = (0..world.processes.len() - 1).map(super::node);
        if newest_image(world).is_some_and(|image| targets.any(|node| is_held(image, node))) {
            self.demoted_at.set(Some(world.now().at));
        }
        if let Some(controller) = newest_shard(world).and_then(broker::Shard::controller)
            && self.controller.get().is_none_or(|(known, _)| known != controller)
        {
            self.controller.set(Some((controller, world.now().at)));
        }
    }

    /// What remains of `RECOVERY_MS` since the last prolonged quiet period, if `problems` report only that a broker is not empty yet.
    pub fn decommission_remaining_ms(&self, world: &Sim, problems: &[String]) -> Option<u64> {
        let is_only_problem =
            !problems.is_empty() && problems.iter().all(|it| it.contains("the decommission is at Emptying"));
        let elapsed_ms = world.now().at.ms_since(self.demoted_at.get()?);
        RECOVERY_MS.checked_sub(elapsed_ms).filter(|_| is_only_problem && elapsed_ms > 0)
    }

    /// What remains of the prolonged quiet period of a broker whose absence from the ISRs is all that `problems` report. Call it
    /// `RECOVERY_MS` after the last fault.
    pub fn remaining_ms(&self, world: &Sim, problems: &[String]) -> Option<u64> {
        let image = newest_image(world).filter(|_| !problems.is_empty())?;
        let node = image.demoted_nodes().find(|node| image.lags(*node))?;
        let lacks_only_node = |problem: &String| {
            let name = problem.split_once(" has leader ").and_then(|(before, _)| before.rsplit(' ').next());
            // A demoted broker must rejoin a smaller ISR.
            name.and_then(|name| state_in(image, name)).is_some_and(|state| {
                state.isr.len() >= ISR_MIN && state.replicas.iter().filter(|it| !state.isr.contains(it)).eq([&node])
            })
        };
        let (quiet_ms, (_, elected_at)) = (image.demotion(node)?.quiet_ms, self.controller.get()?);
        let is_explained = is_prolonged(quiet_ms) && problems.iter().all(lacks_only_node);
        let elapsed_ms = world.now().at.ms_since(elected_at).min(RECOVERY_MS);
        (quiet_ms + RETURN_MS).checked_sub(elapsed_ms).filter(|_| is_explained)
    }
}

fn is_prolonged(quiet_ms: u64) -> bool {
    quiet_ms > Policy::of(&Settings::default()).quiet_ms
}
