//! The checks that run throughout a link's life.

use super::link::Link;
use super::logs::Log;
use super::observer::{Attempt, BROKER_TIMEOUT_MS, Observer, Positions};
use super::workload::{EXPIRING, FRAGILE, GROUPS, INPUT, OUTPUT, PURGED, TOPICS, TRIMMED, result_label};
use super::{Path, Run, Tasks};
use client::TopicPartition;
use client::admin::{ElectLeaders, OffsetSpec, ProduceBatch};
use mirror::Phase;
use mirror::status::PartitionState;
use record::{Builder, Template};
use std::collections::BTreeMap;

/// The label of the records that test whether a topic is read-only.
pub const PROBE: &str = "probe";

pub fn start(link: &Link) -> Tasks {
    let (tasks, run) = (Tasks::default(), &link.run);
    let (own, mut earlier) = (link.sibling(), BTreeMap::new());
    tasks.repeat(run, 800, async move |_, _| check_copy(&own, &mut earlier).await);
    for group in GROUPS {
        let (own, mut checked) = (link.sibling(), Positions::new());
        tasks.repeat(run, 400, async move |_, _| check_group(&own, group, &mut checked).await);
    }
    let own = link.sibling();
    tasks.repeat(run, 600, async move |run, _| match run.runtime.below(10) {
        0 | 1 => check_stops(&own).await,
        2 => elect(run, run.runtime.pick(&[&own.source, &own.destination])).await,
        _ => probe(&own).await,
    });
    tasks
}

/// Deletes a prefix in the source that ends at any offset up to the end of a log, also within a batch or a transaction.
pub async fn trim(run: &Run, source: &Observer, bound: &Observer) -> Attempt<()> {
    let name = run.runtime.pick(&source.site.partitions(TRIMMED));
    let end = bound.offset(&name, OffsetSpec::Latest).await?;
    let before = (end - run.runtime.below(8).cast_signed()).max(0);
    run.trimmed.borrow_mut().entry(name.clone()).and_modify(|it| *it = before.max(*it)).or_insert(before);
    source.delete_records(&name, before).await
}

/// Compares a random partition with its own past, and with the source.
async fn check_copy(link: &Link, earlier: &mut BTreeMap<TopicPartition, Log>) -> Attempt<()> {
    let (runtime, site) = (&link.run.runtime, &link.source.site);
    let name = runtime.pick(&site.partitions(&runtime.pick(&site.topics())));
    let copy = link.destination.log(&name).await?;
    link.check_schemas(&copy);
    if let Some(earlier) = earlier.insert(name.clone(), copy.clone()).filter(|it| it.topic_id == copy.topic_id) {
        assert!(copy.end >= earlier.end, "the copy {earlier} was truncated to {copy}");
        copy.check_against(&earlier, 0..earlier.end);
    }
    // `lost_history` checks these.
    if ![FRAGILE, EXPIRING, PURGED].contains(&name.0.as_str())
        && link.destination.site.phase(&name.0).is_some_and(Phase::is_copying)
    {
        link.compare(&link.source.log(&name).await?, &copy, copy.end);
    }
    Ok(())
}

/// An application that moved here now would skip no work.
async fn check_group(link: &Link, group: &str, checked: &mut Positions) -> Attempt<()> {
    let positions = link.destination.positions(group).await?;
    if positions == *checked {
        return Ok(());
    }
    let results = results(&link.destination).await?;
    for (name, (position, _)) in positions.iter().filter(|(name, _)| name.0 == INPUT) {
        let input = link.destination.log(name).await?;
        assert!(*position <= input.stable, "group {group} is at {position}, beyond the copy {input}");
        for (offset, _) in input.committed.range(..*position) {
            let has_result = results.contains_key(&result_label(group, name, *offset));
            assert!(
                has_result,
                "group {group} is at {position} of {input}, but the result for {offset} is not committed here"
            );
            link.run.reach(Path::SafePoint);
        }
    }
    *checked = positions;
    Ok(())
}

/// How often each label is committed in the applications' output.
pub async fn results(observer: &Observer) -> Attempt<BTreeMap<String, usize>> {
    let mut results = BTreeMap::new();
    for name in observer.site.partitions(OUTPUT) {
        for entry in observer.log(&name).await?.committed.values() {
            *results.entry(entry.label().to_owned()).or_default() += 1;
        }
    }
    Ok(results)
}

async fn check_stops(link: &Link) -> Attempt<()> {
    let status = link.status().await?;
    link.run.say(format!("{:?}", status.supervisor));
    for it in status.partitions.iter().filter(|it| it.problem.is_some()) {
        link.run.say(format!("{it:?}"));
        let may_stop = [FRAGILE, EXPIRING].contains(&it.topic.as_str());
        assert!(it.state != PartitionState::Stopped || may_stop, "a partition is stopped without cause: {it:?}");
    }
    Ok(())
}

async fn elect(run: &Run, observer: &Observer) -> Attempt<()> {
    if run.runtime.now().at < observer.site.faults_until.get() {
        observer.request(ElectLeaders { unclean: false, partitions: None, timeout_ms: BROKER_TIMEOUT_MS }).await?;
    }
    Ok(())
}

/// A probe may arrive after the promotion, and then follows the copied records.
async fn probe(Link { run, destination, spec, .. }: &Link) -> Attempt<()> {
    let topic = run.runtime.pick(&TOPICS);
    let is_read_only = || destination.site.phase(topic).is_some_and(Phase::is_read_only);
    let partitions = destination.site.partitions(topic);
    if !is_read_only() || partitions.is_empty() {
        return Ok(());
    }
    let partition = run.runtime.pick(&partitions);
    if spec.is_reverse {
        // The topic was writable, and its leader may not know better until it has copied a record.
        let end = destination.offset(&partition, OffsetSpec::Latest).await?;
        if !run
            .acknowledged
            .borrow()
            .iter()
            .any(|it| it.site != destination.site.id && it.name == partition && it.offset < end)
        {
            return Ok(());
        }
    }
    let (route, mut batch, text) =
        (destination.route(&partition)?, Builder::new(Template::default()), Some(PROBE.as_bytes()));
    // The key is unique, so that compaction keeps it.
    batch.append(
        run.runtime.now().wall,
        Some(run.runtime.now().at.0.to_string().as_bytes()),
        text,
        &[(b"label", text)],
    );
    let produce =
        ProduceBatch { partition, topic_id: route.topic_id, batch: batch.finish(), timeout_ms: BROKER_TIMEOUT_MS };
    match destination.request_at(route.leader, produce).await {
        Ok(()) => assert!(!is_read_only(), "the mirror {topic} has accepted a write"),
        Err(why) if why.contains("read-only") => run.reach(Path::RefusedWrite),
        Err(why) => return Err(why),
    }
    Ok(())
}
