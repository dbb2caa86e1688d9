//! Wire-level members of consumer, share and streams groups that behave like Kafka's clients, and their operator.

mod classic;
mod connection;
mod heartbeat;
mod idle_group;
mod member;
mod operator;
mod share_consumer;

pub use idle_group::IdleGroup;
pub use member::{Member, MemberPlan};
pub use operator::GroupOperator;

use crate::groups::Assignment;
use std::collections::BTreeMap;
use types::{PartitionIndex, Rng, Text};

fn pick<T: Copy>(rng: &mut Rng, from: &[T]) -> T {
    from[usize::try_from(rng.below(from.len() as u64)).expect("few")]
}

/// An assignment as requests list it.
fn by_name(assignment: &Assignment) -> BTreeMap<Text, Vec<i32>> {
    let mut lists: BTreeMap<Text, Vec<i32>> = BTreeMap::new();
    assignment.iter().for_each(|(name, index)| lists.entry(name.clone()).or_default().push(index.0));
    lists
}

/// The inverse of [`by_name`].
fn flatten<'a>(lists: impl IntoIterator<Item = (&'a Text, &'a Vec<i32>)>) -> Assignment {
    let topic_partitions =
        |(name, indexes): (&'a Text, &'a Vec<i32>)| indexes.iter().map(|at| (name.clone(), PartitionIndex(*at)));
    lists.into_iter().flat_map(topic_partitions).collect()
}
