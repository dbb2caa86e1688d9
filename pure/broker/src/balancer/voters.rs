//! Hands the vote of a node that is gone, decommissioned, or in a rack with a majority of the voters to an observer.
//!
//! The leaving voter is stored, and then its successor is added. The number of voters is then even, which tells any controller to
//! remove the stored one.
//!
//! The successor is a node with the controller role, but not a broker with `controller.quorum.auto.join.enable=false`.
//! It is never degraded, in maintenance or cordoned. If the number of voters is even to begin with, a lost one is only
//! removed. A rack with a majority gives one vote to a rack that has none, five minutes after the last restart. A
//! replaced voter that returns is an ordinary observer: it does not get its vote back, but can succeed another voter.

use metadata::Image;
use metadata::condition::Condition;
use quorum::{AddVoter, Call, Description, Endpoint, RemoveVoter, ReplicaKey, ReplicaView};
use types::{NodeId, Timestamp};

const TIMEOUT_MS: u64 = 5_000;
/// An observer that has not fetched for longer has stopped, and one that has not caught up is no candidate.
const LAG_MS_MAX: i64 = 3_000;

/// The quorum as its leader sees it.
pub(crate) struct Voters {
    pub description: Description,
    /// Those that have stopped fetching.
    pub silent: Vec<NodeId>,
}

impl Voters {
    pub(super) fn contains(&self, node: NodeId) -> bool {
        self.description.voters.iter().any(|voter| voter.id == node)
    }

    /// Whether it votes, or still replicates the metadata log.
    pub(super) fn is_present(&self, node: NodeId) -> bool {
        let mut observers = self.description.observers.iter();
        self.contains(node) || observers.any(|it| it.id == node && self.is_recent(it.last_fetch))
    }

    /// The leader's own last fetch is the time of the description.
    fn is_recent(&self, at: Timestamp) -> bool {
        let leader = self
            .description
            .voters
            .iter()
            .chain(&self.description.observers)
            .find(|it| it.id == self.description.leader);
        leader.is_none_or(|leader| leader.last_fetch.0.saturating_sub(at.0) <= LAG_MS_MAX)
    }

    /// A follower in a rack that has a majority of the voters, if an observer in a rack without any can succeed it.
    pub(super) fn crowded(&self, image: &Image, reported: impl Fn(NodeId) -> Option<Endpoint>) -> Option<NodeId> {
        let Description { voters, leader, .. } = &self.description;
        let rack = |node: NodeId| image.broker(node)?.rack.as_ref();
        let count = |wanted| voters.iter().filter(|it| rack(it.id) == Some(wanted)).count();
        let is_crowded =
            |it: &&ReplicaView| it.id != *leader && rack(it.id).is_some_and(|it| 2 * count(it) > voters.len());
        let crowded = voters.iter().filter(|it| !it.directory.is_zero()).filter(is_crowded).map(|it| it.id).max()?;
        let successor = self.successor(image, |node| node == crowded, reported)?;
        let is_stable = self.silent.is_empty() && !voters.len().is_multiple_of(2);
        (is_stable && count(rack(successor.voter.id)?) == 0).then_some(crowded)
    }

    /// The next change and the voter that leaves, or why there is none although one should. `reported` has the brokers that may vote.
    pub(super) fn next_change(
        &self,
        image: &Image,
        is_leaving: impl Fn(NodeId) -> bool,
        reported: impl Fn(NodeId) -> Option<Endpoint>,
    ) -> Result<Option<(Call, NodeId)>, String> {
        let voters = &self.description.voters;
        let Some(leaving) = voters.iter().filter(|it| is_leaving(it.id)).max_by_key(|it| self.silent.contains(&it.id))
        else {
            return Ok(None);
        };
        let stuck = |why: &str| Err(format!("cannot replace voter {}: {why}", leaving.id));
        if leaving.directory.is_zero() {
            return stuck("the quorum is static. Run `vltava kafka-features upgrade --feature kraft.version=1`");
        }
        if let Some(down) = self.silent.iter().find(|node| !is_leaving(**node)) {
            return stuck(&format!("voter {down} is not replicating the metadata log"));
        }
        let remove = Call::RemoveVoter(RemoveVoter { voter: key(leaving) });
        if voters.len().is_multiple_of(2) {
            return Ok(Some((remove, leaving.id)));
        }
        match self.successor(image, &is_leaving, reported) {
            Some(add) => Ok(Some((Call::AddVoter(add), leaving.id))),
            None if voters.len() > 3 && metadata::balancer::is_decommissioned(image, leaving.id) => {
                Ok(Some((remove, leaving.id)))
            }
            None => stuck("no other sound node has the controller role. Add one, or see `vltava cluster remove-voter`"),
        }
    }

    /// Prefers a rack that has no other voter.
    fn successor(
        &self,
        image: &Image,
        is_leaving: impl Fn(NodeId) -> bool,
        reported: impl Fn(NodeId) -> Option<Endpoint>,
    ) -> Option<AddVoter> {
        let Description { voters, observers, .. } = &self.description;
        let rack = |node: NodeId| image.broker(node)?.rack.as_ref();
        let candidates = observers.iter().filter_map(|observer| {
            let endpoint = match image.broker(observer.id) {
                Some(_) => reported(observer.id)?,
                None => image
                    .controller(observer.id)?
                    .end_points
                    .first()
                    .map(|it| Endpoint { host: it.host.clone(), port: it.port })?,
            };
            let is_fit = self.is_recent(observer.last_caught_up)
                && !self.contains(observer.id)
                && !is_leaving(observer.id)
                && image.condition(observer.id) == Condition::Sound
                && image.broker(observer.id).is_none_or(|it| !metadata::cordon::is_cordoned(image, it));
            is_fit.then_some((observer, endpoint))
        });
        let (observer, endpoint) = candidates.min_by_key(|(observer, _)| {
            let shares_rack = voters.iter().any(|it| !is_leaving(it.id) && rack(it.id) == rack(observer.id));
            (shares_rack, observer.id)
        })?;
        Some(AddVoter { voter: key(observer), endpoint, timeout_ms: TIMEOUT_MS, when_committed: true })
    }
}

fn key(replica: &ReplicaView) -> ReplicaKey {
    ReplicaKey { id: replica.id, directory: replica.directory }
}
