//! A broker that is demoted again soon after its return stays out of the ISRs for a doubled quiet period, which a new controller
//! starts again. That can outlast the time for recovery, so the cluster gets one more such period if nothing else is wrong.

use super::replica_dump::{newest_image, state_in};
use crate::scenario::Sim;
use metadata::condition::Policy;
use metadata::config::Settings;

/// The prolonged quiet period of a broker whose absence from the ISRs is all that `problems` report.
pub(super) fn explaining_quiet_ms(world: &Sim, problems: &[String]) -> Option<u64> {
    let image = newest_image(world).filter(|_| !problems.is_empty())?;
    let node = image.demoted_nodes().find(|node| image.lags(*node))?;
    let lacks_only_node = |problem: &String| {
        let name = problem.split_once(" has leader ").and_then(|(before, _)| before.rsplit(' ').next());
        name.and_then(|name| state_in(image, name)).is_some_and(|state| {
            state.leader.is_some() && state.replicas.iter().filter(|it| !state.isr.contains(it)).eq([&node])
        })
    };
    let quiet_ms = image.demotion(node)?.quiet_ms;
    (quiet_ms > Policy::of(&Settings::default()).quiet_ms && problems.iter().all(lacks_only_node)).then_some(quiet_ms)
}
