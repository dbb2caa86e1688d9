//! Where the processes of a streams group run, by the client tags of `streams.rack.aware.assignment.tags`.

use std::collections::BTreeMap;
use types::Text;

/// Processes are indexes.
pub(super) struct Locations {
    /// Each process's value of each tag, as a number.
    values: Vec<Vec<Option<usize>>>,
    /// How many values each tag has.
    value_counts: Vec<usize>,
    /// The processes, grouped by equal values.
    alike: Vec<Vec<usize>>,
}

impl Locations {
    /// Each process has an entry for every tag.
    pub fn new(processes: &[&[Option<&Text>]]) -> Locations {
        let mut numbers = vec![BTreeMap::new(); processes.first().map_or(0, |tags| tags.len())];
        let (mut values, mut alike) = (Vec::new(), BTreeMap::<_, Vec<usize>>::new());
        for (process, tags) in processes.iter().enumerate() {
            values.push(Vec::from_iter(tags.iter().zip(&mut numbers).map(|(value, numbers)| {
                let next = numbers.len();
                value.map(|value| *numbers.entry(value).or_insert(next))
            })));
            alike.entry(*tags).or_default().push(process);
        }
        Locations {
            values,
            value_counts: numbers.iter().map(BTreeMap::len).collect(),
            alike: alike.into_values().collect(),
        }
    }

    /// Selects the processes for a task's next copy: those without one that differ from its `holders` in the most tags.
    pub fn farthest_from(&self, holders: &[usize]) -> impl Fn(usize) -> bool {
        let attainable = (0..self.value_counts.len()).filter(|tag| self.has_unused_value(*tag, holders)).count();
        let mut best = 0;
        for process in self.alike.iter().filter_map(|alike| alike.iter().find(|it| !holders.contains(it))) {
            best = self.distance(*process, holders).max(best);
            if best == attainable {
                break;
            }
        }
        move |process| !holders.contains(&process) && self.distance(process, holders) == best
    }

    /// The number of tags in which it differs from all holders. A missing tag could have any value, so it does not count.
    fn distance(&self, process: usize, holders: &[usize]) -> usize {
        let values = self.values[process].iter().enumerate();
        values.filter(|(tag, value)| value.is_some_and(|value| self.is_unused((*tag, value), holders))).count()
    }

    fn has_unused_value(&self, tag: usize, holders: &[usize]) -> bool {
        (0..self.value_counts[tag]).any(|value| self.is_unused((tag, value), holders))
    }

    fn is_unused(&self, (tag, value): (usize, usize), holders: &[usize]) -> bool {
        holders.iter().all(|holder| self.values[*holder][tag] != Some(value))
    }
}
