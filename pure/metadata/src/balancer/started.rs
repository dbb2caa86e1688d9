//! The moves and the handover of a vote that the controller has started. They are stored in the metadata, so that targets throttle
//! their moves, and so that the next controller can tell them from an operator's changes.

use super::{Mode, Move, Planned, Policy, Reason};
use crate::{Image, Record, cluster_state};
use std::collections::{BTreeMap, BTreeSet};
use types::{NodeId, PartitionIndex, Text, TopicPartition, Uuid};

const KEY: &str = "vltava.balancer.moves";
const VOTER_KEY: &str = "vltava.balancer.leaving.voter";
/// The most at a time, in the cluster and with one broker as their source, target or leader.
const LARGE_MOVES: Limits = Limits { total: 50, per_broker: 5 };
/// Their time goes to metadata changes, not to copying. Together with the large ones, they fit into one config value.
const SMALL_MOVES: Limits = Limits { total: 200, per_broker: 100 };
/// A move is small if a broker copies this many of them in a second.
const SMALL_PER_SECOND: u64 = 10;

struct Limits {
    total: usize,
    per_broker: usize,
}

/// The running moves of one size: their number, and each broker's number and bytes.
#[derive(Default)]
struct Lane {
    total: usize,
    brokers: BTreeMap<NodeId, (usize, u64)>,
}

impl Lane {
    fn has_room(&self, limits: &Limits, brokers: &BTreeSet<NodeId>, bytes_max: u64) -> bool {
        let mut used = brokers.iter().filter_map(|node| self.brokers.get(node));
        self.total < limits.total && used.all(|(count, bytes)| *count < limits.per_broker && *bytes <= bytes_max)
    }

    fn add(&mut self, brokers: BTreeSet<NodeId>, bytes: u64) {
        self.total += 1;
        for node in brokers {
            let used = self.brokers.entry(node).or_default();
            *used = (used.0 + 1, used.1.saturating_add(bytes));
        }
    }
}

/// Those that are still in progress.
#[must_use]
pub fn running(image: &Image) -> Vec<Move> {
    stored(image).filter(|step| is_running(image, step)).collect()
}

/// The voter that leaves once its successor votes. It is stored before the successor is added.
#[must_use]
pub fn leaving_voter(image: &Image) -> Option<NodeId> {
    cluster_state::get_long(image, VOTER_KEY)?.try_into().ok().map(NodeId)
}

/// `None` if it is stored already.
pub(crate) fn voter_record(image: &Image, leaving: Option<NodeId>) -> Option<Record> {
    (leaving_voter(image) != leaving).then(|| cluster_state::long_record(VOTER_KEY, leaving.map(|node| node.0.into())))
}

/// Takes the moves that may start beside the `running` ones out of the queue. Small ones do not wait for large ones: a broker
/// runs as many as it copies in a second.
pub fn admit(image: &Image, policy: &Policy, running: &[Move], queue: &mut Vec<Planned>) -> Vec<Planned> {
    // The leader sends the records.
    let leader = |step: &Move| image.partition(step.partition)?.leader;
    let brokers = |step: &Move| {
        let source = image.broker(step.from).filter(|it| !it.fenced).map(|it| it.id);
        BTreeSet::from_iter([Some(step.to), source, leader(step)].into_iter().flatten())
    };
    let bytes = |step: &Move| step.bytes.saturating_add(step.bytes_per_second);
    let is_small = |step: &Move| bytes(step) <= policy.bytes_per_second / SMALL_PER_SECOND;
    let mut lanes = <[Lane; 2]>::default();
    running.iter().for_each(|step| lanes[usize::from(is_small(step))].add(brokers(step), bytes(step)));
    let admitted = queue.extract_if(.., |Planned { step, .. }| {
        let (lane, brokers) = (&mut lanes[usize::from(is_small(step))], brokers(step));
        let may_start = policy.mode(step.reason) == Mode::On
            && match is_small(step) {
                true => lane.has_room(&SMALL_MOVES, &brokers, policy.bytes_per_second - bytes(step)),
                false => lane.has_room(&LARGE_MOVES, &brokers, u64::MAX),
            };
        if may_start {
            lane.add(brokers, bytes(step));
        }
        may_start
    });
    admitted.collect()
}

/// Whether a stored move has ended. An operator's next reassignment of its partition could be taken for it.
#[must_use]
pub fn has_ended(image: &Image) -> bool {
    stored(image).any(|step| !is_running(image, &step))
}

/// Whether a move may be cancelled: an original replica leads, and the new one does not count as a copy yet.
#[must_use]
pub fn may_cancel(image: &Image, step: &Move) -> bool {
    image.partition(step.partition).is_some_and(|state| state.leader.is_some() && !state.counts_on(step.to))
}

fn stored(image: &Image) -> impl Iterator<Item = Move> {
    cluster_state::get_text(image, KEY).into_iter().flat_map(|text| text.split(',')).filter_map(decode)
}

fn is_running(image: &Image, step: &Move) -> bool {
    image
        .partition(step.partition)
        .is_some_and(|it| it.adding_replicas == [step.to] && it.removing_replicas == [step.from])
}

/// `None` if these are stored already.
pub(crate) fn record(image: &Image, moves: &[Move]) -> Option<Record> {
    let text = Text::from(moves.iter().map(encode).collect::<Vec<_>>().join(","));
    let text = Some(text).filter(|text| !text.is_empty());
    (cluster_state::get_text(image, KEY) != text.as_ref()).then(|| cluster_state::text_record(KEY, text))
}

pub(super) fn encode(&Move { partition, from, to, reason, bytes, bytes_per_second }: &Move) -> String {
    format!("{}:{}:{from}:{to}:{}:{bytes}:{bytes_per_second}", partition.topic, partition.partition, reason.name())
}

/// Releases up to 0.5 stored some reasons in an eighth field. Further ones, which a later release may add, are ignored.
pub(super) fn decode(text: &str) -> Option<Move> {
    let mut fields = text.split(':');
    let topic = Uuid::parse(fields.next()?)?;
    let named = |name: &str| Reason::ALL.into_iter().find(|reason| reason.name() == name);
    let step = Move {
        partition: TopicPartition { topic, partition: PartitionIndex(fields.next()?.parse().ok()?) },
        from: NodeId(fields.next()?.parse().ok()?),
        to: NodeId(fields.next()?.parse().ok()?),
        reason: named(fields.next()?)?,
        bytes: fields.next()?.parse().ok()?,
        bytes_per_second: fields.next()?.parse().ok()?,
    };
    Some(Move { reason: fields.next().and_then(named).unwrap_or(step.reason), ..step })
}
