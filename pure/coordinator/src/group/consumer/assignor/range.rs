//! The range assignor: splits each topic into consecutive ranges, in the order of the members.

use super::{Input, Owners, Subscribers};

pub(super) fn assign(input: &Input, owners: &mut Owners) {
    let subscribers = Subscribers::new(input);
    for (topic, owners) in owners.iter_mut().enumerate() {
        let (partitions, count) = (owners.len(), subscribers.count(topic));
        // Only the first members can receive anything.
        let mut members: Vec<usize> =
            subscribers.lists(topic).flat_map(|list| list.iter().take(partitions)).copied().collect();
        members.sort_unstable();
        let mut remaining = owners.iter_mut();
        for (position, member) in members.into_iter().enumerate() {
            let quota = partitions / count + usize::from(position < partitions % count);
            remaining.by_ref().take(quota).for_each(|owner| *owner = Some(member));
        }
    }
}
