//! The uniform assignor: balances the number of partitions per member, and otherwise leaves partitions where they are.

use super::{Input, Owners, Subscribers};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use types::Uuid;

/// Bounds the time spent on unequal subscriptions, where each pass can enable further moves.
const BALANCE_PASSES_MAX: usize = 16;

pub(super) fn assign(input: &Input, owners: &mut Owners) {
    let mut loads = keep_previous(input, owners);
    if input.subscriptions.iter().all(|topics| topics.len() == input.topics.len()) {
        assign_homogeneous(owners, &loads);
    } else {
        assign_heterogeneous(&Subscribers::new(input), owners, &mut loads);
    }
}

/// Returns the number of partitions that each member keeps.
fn keep_previous(input: &Input, owners: &mut Owners) -> Vec<usize> {
    let topics: BTreeMap<Uuid, usize> = input.topics.iter().zip(0..).map(|(topic, index)| (topic.id, index)).collect();
    let mut loads = vec![0; input.members.len()];
    for (index, member) in input.members.iter().enumerate() {
        let subscription = &input.subscriptions[member.subscription];
        for partition in member.previous {
            let topic = topics.get(&partition.topic).filter(|topic| subscription.binary_search(topic).is_ok());
            let position = usize::try_from(partition.partition.0).ok();
            if let Some(owner @ None) = topic.zip(position).and_then(|(topic, at)| owners[*topic].get_mut(at)) {
                *owner = Some(index);
                loads[index] += 1;
            }
        }
    }
    loads
}

/// All members subscribe to all topics, so each has a quota.
fn assign_homogeneous(owners: &mut Owners, loads: &[usize]) {
    let total: usize = owners.iter().map(Vec::len).sum();
    let Some(minimum) = total.checked_div(loads.len()) else { return };
    let mut quotas = vec![minimum; loads.len()];
    // The remainder goes first to members that already have more, which saves a move each.
    let (above, rest): (Vec<usize>, Vec<usize>) = (0..loads.len()).partition(|member| loads[*member] > minimum);
    above.iter().chain(rest.iter().rev()).take(total % loads.len()).for_each(|member| quotas[*member] += 1);

    let mut unassigned = Vec::new();
    for owner in owners.iter_mut().flatten() {
        match owner.filter(|member| quotas[*member] > 0) {
            Some(member) => quotas[member] -= 1,
            None => unassigned.push(owner),
        }
    }
    let vacancies = quotas.iter().enumerate().flat_map(|(member, quota)| std::iter::repeat_n(member, *quota));
    unassigned.into_iter().zip(vacancies).for_each(|(owner, member)| *owner = Some(member));
}

fn assign_heterogeneous(subscribers: &Subscribers, owners: &mut Owners, loads: &mut [usize]) {
    // Topics with the most partitions per subscriber leave the least choice, so they go first.
    let mut topics: Vec<usize> = (0..owners.len()).collect();
    topics.sort_by_cached_key(|topic| {
        let count = subscribers.count(*topic);
        (Reverse((owners[*topic].len() << 20) / count), count)
    });
    for topic in &topics {
        let unassigned = owners[*topic].iter().filter(|owner| owner.is_none()).count();
        let mut receivers = Receivers::new(subscribers.of(*topic), loads, unassigned);
        for owner in owners[*topic].iter_mut().filter(|owner| owner.is_none()) {
            *owner = Some(receivers.give(loads));
        }
    }
    for _ in 0..BALANCE_PASSES_MAX {
        let moved = topics.iter().map(|topic| balance(subscribers, *topic, &mut owners[*topic], loads));
        if moved.sum::<usize>() == 0 {
            return;
        }
    }
}

/// Moves partitions of one topic from its most loaded owners to its least loaded subscribers. Returns their number.
fn balance(subscribers: &Subscribers, topic: usize, owners: &mut [Option<usize>], loads: &mut [usize]) -> usize {
    let least = subscribers.of(topic).map(|member| loads[member]).min().unwrap_or(0);
    let mut movable: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    for (partition, owner) in owners.iter().enumerate() {
        if let Some(member) = owner.filter(|member| loads[*member] > least + 1) {
            movable.entry(member).or_default().push(partition);
        }
    }
    let mut donors: BinaryHeap<(usize, usize)> = movable.keys().map(|member| (loads[*member], *member)).collect();
    let mut receivers = Receivers::new(subscribers.of(topic), loads, movable.values().map(Vec::len).sum());
    let mut moved = 0;
    while let Some((_, donor)) = donors.pop()
        && loads[donor] > receivers.least_load() + 1
    {
        if let Some(partition) = movable.get_mut(&donor).and_then(Vec::pop) {
            loads[donor] -= 1;
            owners[partition] = Some(receivers.give(loads));
            donors.push((loads[donor], donor));
            moved += 1;
        }
    }
    moved
}

/// The least loaded subscribers of a topic, as a heap of load and member.
struct Receivers(BinaryHeap<Reverse<(usize, usize)>>);

impl Receivers {
    /// Keeps only as many members as there are partitions to give.
    fn new(members: impl Iterator<Item = usize>, loads: &[usize], partitions: usize) -> Receivers {
        let mut least: BinaryHeap<(usize, usize)> = BinaryHeap::new();
        if partitions > 0 {
            members.map(|member| (loads[member], member)).for_each(|entry| {
                if least.len() < partitions {
                    least.push(entry);
                } else if let Some(mut most) = least.peek_mut().filter(|most| entry < **most) {
                    *most = entry;
                }
            });
        }
        Receivers(least.into_iter().map(Reverse).collect())
    }

    fn least_load(&self) -> usize {
        self.0.peek().map_or(0, |Reverse((load, _))| *load)
    }

    /// Counts one more partition for the least loaded member, and returns that member.
    fn give(&mut self, loads: &mut [usize]) -> usize {
        let mut first = self.0.peek_mut().expect("every topic has a subscriber");
        let Reverse((_, member)) = *first;
        loads[member] += 1;
        *first = Reverse((loads[member], member));
        member
    }
}
