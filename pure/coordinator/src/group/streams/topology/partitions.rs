//! Derives the partition counts of repartition and changelog topics from those of the source topics.

use super::configured::Problem;
use super::inputs;
use crate::generated::streams_group_topology_value::{CopartitionGroup, Subtopology};
use std::collections::{BTreeMap, BTreeSet};
use types::Text;

/// Returns the partition count of an existing topic.
pub type Existing<'a> = &'a dyn Fn(&str) -> Option<i32>;

pub(super) struct PartitionCounts<'a> {
    existing: Existing<'a>,
    /// What each internal topic should have.
    derived: BTreeMap<&'a Text, i32>,
}

impl<'a> PartitionCounts<'a> {
    /// All source topics must exist.
    pub fn derive(subtopologies: &'a [Subtopology], existing: Existing<'a>) -> Result<Self, Problem> {
        let subtopologies = in_kafkas_order(subtopologies);
        let repartition_topics = || subtopologies.iter().flat_map(|subtopology| &subtopology.repartition_source_topics);
        let fixed: BTreeMap<&Text, i32> =
            repartition_topics().filter(|it| it.partitions != 0).map(|it| (&it.name, it.partitions)).collect();
        let mut counts = PartitionCounts { existing, derived: fixed.clone() };
        counts.propagate(&subtopologies)?;
        let names: BTreeSet<&Text> = repartition_topics().map(|topic| &topic.name).collect();
        if !names.iter().all(|name| counts.derived.contains_key(name)) {
            return Err(underivable("no subtopology writes to one of them."));
        }
        let fixed = Fixed { counts: fixed.keys().filter_map(|name| counts.of(name)).collect(), topics: fixed };
        for subtopology in &subtopologies {
            for group in &subtopology.copartition_groups {
                counts.copartition(&topics_in(subtopology, group), &names, &fixed)?;
            }
        }
        for subtopology in &subtopologies {
            let tasks = counts.tasks(subtopology);
            counts.derived.extend(subtopology.state_changelog_topics.iter().map(|topic| (&topic.name, tasks)));
        }
        Ok(counts)
    }

    pub fn derived(&self, topic: &Text) -> Option<i32> {
        self.derived.get(topic).copied()
    }

    pub fn tasks(&self, subtopology: &Subtopology) -> i32 {
        inputs(subtopology).filter_map(|topic| self.of(topic)).max().unwrap_or(0)
    }

    fn of(&self, topic: &Text) -> Option<i32> {
        (self.existing)(topic).or_else(|| self.derived(topic))
    }

    /// Gives each repartition topic the largest known count among the inputs of the subtopology that writes it. Visits
    /// the subtopologies in repeated passes, each as soon as one of its inputs is known.
    fn propagate(&mut self, subtopologies: &[&'a Subtopology]) -> Result<(), Problem> {
        let mut readers: BTreeMap<&Text, Vec<usize>> = BTreeMap::new();
        for (index, subtopology) in subtopologies.iter().enumerate() {
            subtopology
                .repartition_source_topics
                .iter()
                .for_each(|it| readers.entry(&it.name).or_default().push(index));
        }
        let mut waiting: BTreeSet<usize> = (0..subtopologies.len()).collect();
        let mut ready: BTreeSet<usize> =
            waiting.extract_if(.., |at| self.widest_input(subtopologies[*at]).is_some()).collect();
        let mut position = 0;
        while let Some(index) = ready.range(position..).next().or(ready.first()).copied() {
            ready.remove(&index);
            position = index;
            let Some(count) = self.widest_input(subtopologies[index]) else { continue };
            for sink in &subtopologies[index].repartition_sink_topics {
                self.derived.entry(sink).or_insert(count);
                ready.extend(readers.remove(sink).into_iter().flatten().filter(|reader| waiting.remove(reader)));
            }
        }
        let mut sinks = waiting.iter().flat_map(|index| &subtopologies[*index].repartition_sink_topics);
        if !sinks.all(|sink| self.derived.contains_key(sink)) {
            return Err(underivable("the topology may have a cycle."));
        }
        Ok(())
    }

    fn widest_input(&self, subtopology: &Subtopology) -> Option<i32> {
        let sources = subtopology.source_topics.iter().filter_map(|topic| (self.existing)(topic));
        sources.chain(subtopology.repartition_source_topics.iter().filter_map(|topic| self.derived(&topic.name))).max()
    }

    /// Gives the repartition topics of a copartition group the count that its other topics dictate.
    fn copartition(
        &mut self,
        topics: &BTreeSet<&'a Text>,
        repartition_topics: &BTreeSet<&Text>,
        fixed: &Fixed,
    ) -> Result<(), Problem> {
        let counts = topics.iter().filter_map(|topic| Some((*topic, self.of(topic)?)));
        let (internal, external): (BTreeMap<_, _>, BTreeMap<_, _>) =
            counts.partition(|(topic, _)| repartition_topics.contains(topic));
        let Some(widest) = internal.values().chain(external.values()).max() else { return Ok(()) };
        let count = if !external.is_empty() {
            only(&external.values().copied().collect(), &external)?
        } else if !fixed.counts.is_empty() {
            // As in Kafka, this considers the fixed topics of the whole topology, not just those of this group.
            only(&fixed.counts, &internal)?
        } else {
            *widest
        };
        for (topic, partitions) in internal {
            if partitions != count && fixed.topics.contains_key(topic) {
                return Err(Problem::IncorrectlyPartitioned(format!(
                    "Repartition topic {topic} has {partitions} partitions, but its source topic has {count}."
                )));
            }
            self.derived.insert(topic, count);
        }
        Ok(())
    }
}

/// Repartition topics whose partition count the application has set.
struct Fixed<'a> {
    topics: BTreeMap<&'a Text, i32>,
    /// Their distinct actual counts.
    counts: BTreeSet<i32>,
}

fn only(counts: &BTreeSet<i32>, topics: &BTreeMap<&Text, i32>) -> Result<i32, Problem> {
    counts.first().copied().filter(|_| counts.len() == 1).ok_or_else(|| {
        let listed: Vec<String> = topics.iter().map(|(topic, count)| format!("{topic}={count}")).collect();
        let listed = listed.join(", ");
        Problem::IncorrectlyPartitioned(format!("Copartitioned topics differ in partition count: {listed}"))
    })
}

fn underivable(cause: &str) -> Problem {
    Problem::Invalid(format!("Cannot derive the partition counts of repartition topics: {cause}"))
}

fn topics_in<'a>(subtopology: &'a Subtopology, group: &CopartitionGroup) -> BTreeSet<&'a Text> {
    let index = |at: &i16| usize::try_from(*at).ok();
    let sources = group.source_topics.iter().filter_map(|at| subtopology.source_topics.get(index(at)?));
    let repartitioned =
        group.repartition_source_topics.iter().filter_map(|at| subtopology.repartition_source_topics.get(index(at)?));
    sources.chain(repartitioned.map(|topic| &topic.name)).collect()
}

/// The derived counts depend on the order of subtopologies, and must match the topics that Kafka has created or will
/// expect. Kafka iterates a `java.util.HashMap` of their ids.
fn in_kafkas_order(subtopologies: &[Subtopology]) -> Vec<&Subtopology> {
    let buckets = (subtopologies.len() * 4).div_ceil(3).next_power_of_two().max(16);
    let mut ordered: Vec<&Subtopology> = subtopologies.iter().collect();
    ordered.sort_by_cached_key(|subtopology| {
        let units = subtopology.subtopology_id.encode_utf16();
        let hash = units.fold(0_u32, |hash, unit| hash.wrapping_mul(31).wrapping_add(u32::from(unit)));
        (hash ^ hash >> 16) as usize % buckets
    });
    ordered
}
