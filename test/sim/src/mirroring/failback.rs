//! The former source returns after a failover, sets its diverged records aside, and continues as the mirror.

use super::Path;
use super::endings::{Ends, inject_faults, settled_log};
use super::link::Link;
use super::logs::{Content, Entry, Log};
use super::observer::require;
use crate::tiered::FaultyBucket;
use client::TopicPartition;
use mirror::requests::Query;
use mirror::status::DivergedTopic;
use std::collections::{BTreeMap, BTreeSet};
use types::{Offset, PartitionIndex, TopicId};

/// Returns the reversed link. `ends` become the offsets below which the former source keeps its own records.
pub async fn reverse(Link { run, source, destination, .. }: &Link, ends: &mut Ends) -> Link {
    run.is_severed.set(false);
    run.heal(&source.site).await;
    let mut originals = BTreeMap::new();
    for name in ends.keys() {
        originals.insert(name.clone(), run.until("read the source", async || settled_log(source, name).await).await);
    }
    let link = Link::create(run, [&destination.site, &source.site], true).await;
    inject_faults(&link, run.runtime.below(6_000));
    link.await_topics(&Vec::from_iter(ends.keys().map(|(topic, _)| topic.as_str()))).await;
    let (name, mut saved) = (super::LINK.to_owned(), BTreeMap::new());
    let is_diverged = || {
        let image = source.site.image();
        image.link_topics(&name).any(|(_, it)| image.is_diverged(it))
    };
    let attempt = async || {
        let plans: Vec<DivergedTopic> =
            source.request(Query::PlanSetAside { link: name.clone(), topics: Vec::new() }.expecting()).await?;
        if let Some((bucket, _)) = &source.site.bucket {
            plans
                .iter()
                .filter(|it| saved.get(&it.name) != Some(*it))
                .for_each(|plan| announce(bucket, plan, &originals));
        }
        saved.extend(plans.iter().map(|it| (it.name.clone(), it.clone())));
        source.request(Query::SetAside { link: name.clone(), saved: plans }.expecting::<()>()).await?;
        require(!is_diverged(), "a topic is still stopped")
    };
    run.until("set the diverged records aside", attempt).await;
    // Until then, a broker may still show the state before the cut.
    run.runtime.sleep_up_to(2_000).await;
    run.heal(&source.site).await;
    for plan in saved.values() {
        check(&link, plan, &originals, ends).await;
    }
    link
}

/// Tells the bucket's checks what the plan gives up.
fn announce(bucket: &FaultyBucket, plan: &DivergedTopic, originals: &BTreeMap<TopicPartition, Log>) {
    let (mut state, topic) = (bucket.state(), TopicId::parse(&plan.id).expect("it is an id"));
    state.deleted.extend(plan.copied_again.as_ref().map(|_| topic));
    for it in plan.partitions.iter().filter(|it| it.cut < it.end) {
        let end = Offset(if it.cut < it.copied { it.start } else { it.first });
        let partition = types::TopicPartition { topic, partition: PartitionIndex(it.partition) };
        state.rewinds.insert(partition, end);
        state.reopened.retain(|(other, _)| *other != partition);
        let original = originals.get(&(plan.name.as_str().into(), partition.partition));
        let mut ended = BTreeSet::new();
        for (offset, entry) in original.iter().flat_map(|log| log.all.range(it.first.min(it.cut)..it.cut).rev()) {
            if !matches!(entry.content, Content::Record { .. }) {
                ended.insert(entry.producer);
            } else if !ended.contains(&entry.producer) {
                state.reopened.insert((partition, Offset(*offset)));
            }
        }
    }
}

/// Every committed record is saved or in the other cluster, and no more is removed than has diverged.
async fn check(link: &Link, plan: &DivergedTopic, originals: &BTreeMap<TopicPartition, Log>, ends: &mut Ends) {
    link.run.say(format!("{plan:?}"));
    for it in &plan.partitions {
        let name: TopicPartition = (plan.name.as_str().into(), PartitionIndex(it.partition));
        let Some(original) = originals.get(&name) else { continue };
        let standby = link.run.until("read the source", async || link.source.log(&name).await).await;
        // An unconfirmed DeleteRecords can take effect at a later election.
        let deleted_to = link.run.trimmed.borrow().get(&name).map_or(0, |requested| it.start.min(*requested));
        let start = standby.start.max(deleted_to);
        for (offset, entry) in original.committed.range(..it.first).filter(|(offset, _)| **offset >= start) {
            let is_compacted = original.is_compacted() && *offset < ends[&name] && !standby.all.contains_key(offset);
            let is_kept = standby.committed.get(offset) == Some(entry) || is_compacted;
            assert!(is_kept, "offset {offset} of {original} is neither saved by {it:?} nor in {standby}");
        }
        assert!(it.end == original.end && it.cut <= ends[&name], "{it:?} does not fit {original}");
        let is_minimal = it.cut == it.copied && plan.copied_again.is_none();
        assert!(
            is_minimal || original.is_compacted() || plan.partitions.iter().any(|it| it.start > 0),
            "{plan:?} copies too much"
        );
        let is_uncuttable = plan.partitions.iter().filter(|it| it.cut < it.end).any(|it| {
            let first =
                originals.get(&(name.0.clone(), PartitionIndex(it.partition))).and_then(|log| log.all.get(&it.start));
            let is_split =
                link.destination.site.bucket.is_some() && first.is_some_and(|first| first.batch_offset < it.start);
            is_split || it.cut < it.start.max(it.copied)
        });
        assert!(
            plan.copied_again.is_none() || original.is_compacted() || is_uncuttable,
            "{plan:?} has no reason to recreate"
        );
        if let Some(first) =
            original.all.get(&it.first).filter(|_| it.first < it.cut && (it.first > it.start || it.start == 0))
        {
            let ends_it =
                |entry: &Entry| entry.producer == first.producer && !matches!(entry.content, Content::Record { .. });
            let marker = original.all.range(it.first..).find(|(_, entry)| ends_it(entry)).map(|(offset, _)| *offset);
            assert!(marker >= Some(it.cut), "{it:?} does not begin with a transaction that was open in {original}");
        }
        if it.cut < it.end {
            link.run.reach(match plan.copied_again {
                Some(_) => Path::CopiedAgain,
                None if it.first < it.cut => Path::ReopenedTransaction,
                None => Path::Cut,
            });
        }
        ends.insert(name, if plan.copied_again.is_some() { 0 } else { standby.end });
    }
}
