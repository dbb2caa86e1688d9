//! Decides which brokers explain the reported delays.
//!
//! A delay between two brokers may be the fault of either. So the broker that is involved with the most others is suspected
//! first, and its delays are set aside. This repeats for at most a minority of the brokers. The delays that remain show what is
//! normal at the moment, and a suspect must stand out from them.
//!
//! | Reports | Suspect | Remaining delays | Result |
//! |---|---|---|---|
//! | 1 and 2 wait for 3, and 3 for 1 | 3, with two others | None | 3 stands out |
//! | 1 and 2 wait for each other | The one that is demoted already, or else the one that is waited for longer | None | It stands out |
//! | Each waits for both others | Any | Those between the other two | Nobody stands out |
//!
//! To stand out, a suspect's delays must be three times the others'.

use super::WINDOW_MS;
use crate::interface::condition::Delay;
use metadata::condition::{Cause, Policy};
use std::collections::BTreeSet;
use types::NodeId;

/// A broker that has caused less delay is not suspected.
const SUSPECTED_MS_MIN: u64 = WINDOW_MS / 20;
/// One that has caused this much is slow.
const SLOW_MS_MIN: u64 = WINDOW_MS * 3 / 10;
/// A wait for another broker must show in several samples, because the first may misjudge when it began.
const OBSERVED_MS_MIN: u64 = 600;
/// A suspect stands out with this multiple of the remaining delays.
const FACTOR: u64 = 3;

#[derive(Clone, Copy, Debug)]
pub(super) struct Observation {
    pub observer: NodeId,
    pub delay: Delay,
    /// Known if the broker has observed itself.
    pub cause: Option<Cause>,
}

/// A broker that stands out, and is still causing delays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Suspect {
    pub node: NodeId,
    pub cause: Cause,
    pub severity: Severity,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Severity {
    /// Enough to prolong a demotion by one quiet period, but not to demote it.
    Noticeable,
    Slow,
    /// One wait has reached the timeout.
    Stalled,
}

/// How many of the running brokers may be demoted for delays.
pub(super) fn minority(brokers: usize) -> usize {
    (brokers.saturating_sub(1) / 2).max(1)
}

/// `brokers` is the number of running brokers.
pub(super) fn suspects(
    mut left: Vec<Observation>,
    brokers: usize,
    policy: &Policy,
    is_demoted: &dyn Fn(NodeId) -> bool,
) -> Vec<Suspect> {
    let mut picked = Vec::new();
    while picked.len() < minority(brokers)
        && let Some(node) = most_involved(&left, policy, is_demoted)
    {
        // Without a third broker, the delays that the other one causes are all there is to compare with.
        let is_own = |it: &mut Observation| it.delay.node == node || it.observer == node && brokers > 2;
        let own: Vec<Observation> = left.extract_if(.., is_own).collect();
        picked.push((node, own));
    }
    picked.into_iter().filter_map(|(node, own)| judge(node, &own, &left, policy)).collect()
}

/// An observer that nobody waits for is suspected only if it is demoted already: the brokers that it waits for may be dead.
fn most_involved(all: &[Observation], policy: &Policy, is_demoted: &dyn Fn(NodeId) -> bool) -> Option<NodeId> {
    let is_significant =
        |it: &&Observation| it.delay.delayed_ms >= SUSPECTED_MS_MIN || it.delay.wait_ms >= policy.timeout_ms;
    let significant = || all.iter().filter(|it| it.delay.is_recent).filter(is_significant);
    let demoted = significant().map(|it| it.observer).filter(|node| is_demoted(*node));
    let candidates: BTreeSet<NodeId> = significant().map(|it| it.delay.node).chain(demoted).collect();
    candidates.into_iter().max_by_key(|node| {
        let own = || significant().filter(|it| it.involves(*node));
        let others = own().map(|it| if it.observer == *node { it.delay.node } else { it.observer });
        let caused_ms = own().filter(|it| it.delay.node == *node).map(|it| it.delay.delayed_ms).max();
        (others.collect::<BTreeSet<NodeId>>().len(), is_demoted(*node), caused_ms)
    })
}

/// The longest current wait, and the largest total.
fn worst<'a>(observations: impl IntoIterator<Item = &'a Observation>) -> (u64, u64) {
    observations
        .into_iter()
        .fold((0, 0), |(wait, total), it| (it.delay.wait_ms.max(wait), it.delay.delayed_ms.max(total)))
}

fn judge(node: NodeId, own: &[Observation], others: &[Observation], policy: &Policy) -> Option<Suspect> {
    let ((wait_ms, delayed_ms), (usual_wait_ms, usual_ms)) = (worst(own), worst(others));
    let (_, recent_ms) = worst(others.iter().filter(|it| it.delay.is_recent));
    let is_confirmed =
        |it: &Observation| it.observer == it.delay.node || it.delay.delayed_ms >= OBSERVED_MS_MIN.min(wait_ms / 2);
    // Where all brokers are slow, the longest of their waits can reach the timeout just after the others have ended.
    let margin_ms = recent_ms.min(policy.timeout_ms / 4);
    types::mark!(
        "stall-within-margin",
        (policy.timeout_ms..policy.timeout_ms.saturating_add(margin_ms)).contains(&wait_ms)
    );
    let is_stalled = own.iter().any(is_confirmed)
        && wait_ms >= policy.timeout_ms.saturating_add(margin_ms)
        && wait_ms >= usual_wait_ms.saturating_mul(FACTOR)
        && delayed_ms >= recent_ms;
    let stands_out = delayed_ms >= usual_ms.saturating_mul(FACTOR) && own.iter().any(|it| it.delay.is_recent);
    let (severity, cause) = match (is_stalled, stands_out) {
        (true, _) => (Severity::Stalled, Cause::Unresponsive),
        (false, true) if policy.demotes_slow && delayed_ms >= SLOW_MS_MIN => (Severity::Slow, Cause::Slow),
        (false, true) => (Severity::Noticeable, Cause::Slow),
        (false, false) => return None,
    };
    Some(Suspect { node, cause: own.iter().find_map(|it| it.cause).unwrap_or(cause), severity })
}

impl Observation {
    fn involves(&self, node: NodeId) -> bool {
        self.observer == node || self.delay.node == node
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each report is `(observer, node, wait_ms, delayed_ms)`. Broker 9 is demoted, and the delays of broker 8 are over.
    fn check(brokers: usize, reports: &[(i32, i32, u64, u64)], expected: &[(i32, Severity)]) {
        let policy = Policy { is_enabled: true, timeout_ms: 1500, demotes_slow: true, quiet_ms: 0 };
        let observation = |&(observer, node, wait_ms, delayed_ms): &(i32, i32, u64, u64)| Observation {
            observer: NodeId(observer),
            delay: Delay { node: NodeId(node), wait_ms, delayed_ms, is_recent: node != 8, is_disk: false },
            cause: None,
        };
        let found = suspects(reports.iter().map(observation).collect(), brokers, &policy, &|node| node.0 == 9);
        assert_eq!(Vec::from_iter(found.iter().map(|it| (it.node.0, it.severity))), expected, "{reports:?}");
    }

    #[test]
    fn a_broker_is_suspected_only_if_it_stands_out() {
        check(3, &[(1, 3, 1000, 600)], &[(3, Severity::Noticeable)]);
        check(3, &[(1, 3, 1500, 1100), (2, 3, 1400, 1000)], &[(3, Severity::Stalled)]);
        check(3, &[(1, 3, 400, 4000), (1, 2, 100, 1000)], &[(3, Severity::Slow)]);
        check(3, &[(1, 3, 400, 4000), (1, 2, 200, 2000)], &[]);
        check(3, &[(1, 1, 0, 9000), (2, 2, 0, 9000), (3, 3, 0, 4000)], &[]);
        check(3, &[(1, 3, 2500, 2100), (1, 2, 200, 2000)], &[(3, Severity::Stalled)]);
        check(3, &[(1, 3, 2000, 1600), (1, 2, 2000, 1600)], &[]);
        check(3, &[(1, 3, 1540, 1500), (2, 3, 0, 1100), (1, 2, 0, 900)], &[]);
        check(2, &[(1, 2, 400, 4000), (2, 1, 300, 3000)], &[]);
        check(3, &[(1, 3, 1890, 500)], &[(3, Severity::Noticeable)]);
        check(2, &[(1, 2, 400, 4000)], &[(2, Severity::Slow)]);
    }

    #[test]
    fn the_broker_that_explains_most_delays_is_suspected() {
        check(3, &[(3, 1, 9000, 9000), (1, 3, 2000, 1600), (2, 3, 2000, 1600)], &[(3, Severity::Stalled)]);
        check(3, &[(9, 1, 9000, 9000), (1, 9, 2000, 1600)], &[(9, Severity::Stalled)]);
        check(3, &[(9, 1, 9000, 9000)], &[(9, Severity::Stalled)]);
        check(3, &[(8, 8, 0, 2000), (8, 2, 1500, 1100)], &[(2, Severity::Stalled)]);
        let two = [(1, 4, 2000, 1600), (2, 4, 2000, 1600), (1, 5, 2000, 1600)];
        check(5, &two, &[(4, Severity::Stalled), (5, Severity::Stalled)]);
    }
}
