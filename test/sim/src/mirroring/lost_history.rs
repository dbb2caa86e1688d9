//! The source loses history that the mirror has or needs. That partition must stop if a safe point may depend on it, and
//! the others must continue.

use super::Path;
use super::link::{Link, delete_topic};
use super::observer::{BROKER_TIMEOUT_MS, require};
use super::workload::{self, DELETE_RETENTION_MS, EXPIRING, FRAGILE, Guarantee, PURGED, TOPICS, Writer};
use client::TopicPartition;
use client::admin::{ElectLeaders, OffsetSpec};
use mirror::requests::Action;
use mirror::status::PartitionState;
use mirror::{Patterns, Spec};
use types::{NodeId, PartitionIndex};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    UncleanElection,
    Recreation,
    /// Of records that a paused link has not copied.
    Deletion,
    /// The same before the partition's first safe point, as by the retention of a full topic.
    EarlyDeletion,
    /// The same in a topic of Kafka Streams.
    Purge,
    /// Of a tombstone that a paused link has not copied.
    Compaction,
}

impl Loss {
    pub const ALL: [Loss; 6] =
        [Loss::UncleanElection, Loss::Recreation, Loss::Deletion, Loss::EarlyDeletion, Loss::Purge, Loss::Compaction];

    pub fn topic(self) -> &'static str {
        match self {
            Loss::Compaction => EXPIRING,
            Loss::Purge => PURGED,
            Loss::UncleanElection | Loss::Recreation | Loss::Deletion | Loss::EarlyDeletion => FRAGILE,
        }
    }

    /// A part of the message that the operator must get.
    fn message(self) -> &'static str {
        match self {
            Loss::UncleanElection => "has lost records",
            Loss::Recreation => "recreated the topic",
            Loss::Deletion | Loss::EarlyDeletion | Loss::Purge => "before they were copied",
            Loss::Compaction => "delete.retention.ms",
        }
    }
}

pub async fn run(mut link: Link, loss: Loss) {
    let (run, name) = (&link.run.clone(), &(loss.topic().into(), PartitionIndex(0)));
    run.heal(&link.source.site).await;
    if loss == Loss::EarlyDeletion {
        // No safe point includes the new topic meanwhile.
        link.source.site.is_registry_down.set(true);
        workload::create_topic(run, &link.source, FRAGILE).await;
    }
    set(&link, name, Some("value")).await;
    link.catch_up(name).await;
    if matches!(loss, Loss::Deletion | Loss::Purge) {
        link.await_safe_point(name).await;
    }
    run.inject_faults(&link.destination.site, run.runtime.below(10_000));
    match loss {
        Loss::UncleanElection | Loss::Recreation => replace_history(&link, name, loss).await,
        Loss::Deletion | Loss::EarlyDeletion | Loss::Purge => outrun(&mut link, name, loss).await,
        Loss::Compaction => expire_tombstone(&link, name).await,
    }
    let mut continuing = Vec::from_iter(TOPICS.iter().flat_map(|topic| link.source.site.partitions(topic)));
    if loss == Loss::Deletion {
        let spec = Spec { gaps_allowed: Patterns::new([FRAGILE]).expect("it is valid"), ..link.spec.clone() };
        link.alter("allow gaps", Action::Alter(spec)).await;
        continuing.push(name.clone());
    } else if matches!(loss, Loss::EarlyDeletion | Loss::Purge) {
        continuing.push(name.clone());
    } else if loss != Loss::Compaction && run.runtime.one_in(2) {
        run.heal(&link.destination.site).await;
        delete_topic(run, &link.destination, FRAGILE).await;
        continuing.push(name.clone());
    }
    for name in &continuing {
        write(&link, name, 1).await;
    }
    for name in &continuing {
        link.catch_up(name).await;
        let (original, copy) = link.logs(name).await;
        link.compare(&original, &copy, copy.end);
    }
}

/// The new history may be shorter or longer than the copy, and its batches may end at the same offsets.
async fn replace_history(link: &Link, name: &TopicPartition, loss: Loss) {
    let Link { run, source, .. } = link;
    let [survivor, leader] = [NodeId(3), NodeId(2)];
    if loss == Loss::UncleanElection {
        run.held_down.replace(vec![source.site.process(survivor)]);
        run.runtime.sleep(10).await;
    }
    write(link, name, 1 + run.runtime.below(3)).await;
    link.catch_up(name).await;
    let (original, _) = link.logs(name).await;
    let is_paused = run.runtime.one_in(2);
    if is_paused {
        pause(link).await;
    }
    if loss == Loss::UncleanElection {
        run.held_down.replace(vec![source.site.process(leader)]);
        let elect = ElectLeaders { unclean: true, partitions: Some(vec![name.clone()]), timeout_ms: BROKER_TIMEOUT_MS };
        run.apply("elect uncleanly", source, elect, &|| source.route(name).is_ok_and(|it| it.leader == survivor)).await;
    } else {
        delete_topic(run, source, FRAGILE).await;
        // Without topic ids, a recreation between two fetches cannot be noticed.
        let is_noticed = async || {
            let mut all = link.status().await?.partitions.into_iter();
            require(
                all.any(|it| it.topic == FRAGILE && it.partition == 0 && it.evidence.is_deleted),
                "it is still copied",
            )
        };
        if source.site.is_old && !is_paused {
            run.until("notice the deletion", is_noticed).await;
        }
        workload::create_topic(run, source, FRAGILE).await;
    }
    write(link, name, 1 + run.runtime.below(8)).await;
    run.held_down.take();
    if is_paused {
        link.alter("resume the link", Action::Resume).await;
    }
    await_stop(link, name, loss, original.end).await;
    write(link, name, 8).await;
    run.inject_faults(&link.destination.site, 2_000);
    run.runtime.sleep_up_to(6_000).await;
    await_stop(link, name, loss, original.end).await;
    link.compare(&original, &link.logs(name).await.1, original.end);
    run.reach(if loss == Loss::Recreation { Path::Recreation } else { Path::Divergence });
}

async fn outrun(link: &mut Link, name: &TopicPartition, loss: Loss) {
    let Link { run, source, .. } = &*link;
    pause(link).await;
    write(link, name, 3).await;
    let (original, copy) = link.logs(name).await;
    // Beyond the first batch, which a fetch at a start offset within it would still return.
    let before = run.runtime.pick(&Vec::from_iter(copy.end + 2..=original.end));
    run.trimmed.borrow_mut().insert(name.clone(), before);
    run.until("delete records", async || source.delete_records(name, before).await).await;
    link.alter("resume the link", Action::Resume).await;
    if loss == Loss::Deletion {
        await_stop(link, name, loss, copy.end).await;
        link.compare(&original, &link.logs(name).await.1, copy.end);
        run.reach(Path::Outrun);
        if run.runtime.one_in(4) {
            await_stall_report(link).await;
        }
    } else {
        link.catch_up(name).await;
        source.site.is_registry_down.set(false);
        link.await_safe_point(name).await;
        run.reach(if loss == Loss::Purge { Path::PurgedByStreams } else { Path::OutrunFirstCopy });
    }
    link.floors.insert(name.clone(), before);
}

async fn await_stall_report(link: &Link) {
    link.run.heal(&link.destination.site).await;
    link.run.runtime.sleep(50_000).await;
    let attempt = async || {
        link.run.runtime.sleep(2_000).await;
        let problems = link.status().await?.supervisor.unwrap_or_default().problems;
        require(
            problems.iter().any(|it| it.contains("safe points do not advance") && it.contains(FRAGILE)),
            format!("{problems:?}"),
        )
    };
    link.run.until("report the stalled safe points", attempt).await;
    link.run.reach(Path::ReportedStall);
}

async fn expire_tombstone(link: &Link, name: &TopicPartition) {
    pause(link).await;
    let (_, copy) = link.logs(name).await;
    set(link, name, None).await;
    let attempt = async || {
        link.run.runtime.sleep(DELETE_RETENTION_MS / 2).await;
        write(link, name, 1).await;
        require(!link.source.log(name).await?.all.contains_key(&copy.end), "the source still has it")
    };
    link.run.until("compact the tombstone away", attempt).await;
    link.alter("resume the link", Action::Resume).await;
    await_stop(link, name, Loss::Compaction, copy.end).await;
    link.run.reach(Path::ExpiredTombstones);
}

/// Waits until every broker has paused.
async fn pause(link: &Link) {
    link.alter("pause the link", Action::Pause).await;
    let attempt = async || {
        let status = link.status().await?;
        let is_applied = status.is_paused && status.applied_epoch == status.epoch && status.unreachable.is_empty();
        require(is_applied && link.destination.site.is_replicated(), "a broker may still be copying")
    };
    link.run.until("pause every broker", attempt).await;
}

async fn await_stop(link: &Link, name: &TopicPartition, loss: Loss, end: i64) {
    let attempt = async || {
        link.run.runtime.sleep(500).await;
        let status = link.status().await?.partitions.into_iter().find(|it| name.0 == *it.topic && it.partition == 0);
        let copied = link.destination.offset(name, OffsetSpec::Latest).await?;
        assert_eq!(copied, end, "the end of the copy has moved after the source's {loss:?}");
        let problem =
            status.as_ref().filter(|it| it.state == PartitionState::Stopped).and_then(|it| it.problem.as_ref());
        require(problem.is_some_and(|it| it.contains(loss.message())), format!("{loss:?}: {status:?}"))
    };
    link.run.until("stop the partition", attempt).await;
}

/// Writes batches of one or two records.
async fn write(Link { run, source, .. }: &Link, name: &TopicPartition, batches: u64) {
    let attempt = async || {
        let writer =
            Writer::start(run, &source.site, run.runtime.pick(&[Guarantee::Plain, Guarantee::Idempotent])).await?;
        for _ in 0..batches {
            writer.write(name, 1 + run.runtime.below(2)).await?;
        }
        Ok(())
    };
    run.until("write", attempt).await;
}

/// Sets or deletes a key that nothing else writes.
async fn set(Link { run, source, .. }: &Link, name: &TopicPartition, value: Option<&str>) {
    let attempt = async || {
        let writer = Writer::start(run, &source.site, Guarantee::Idempotent).await?;
        writer.send_entry(name, "single".to_owned(), value.map(str::to_owned), String::new()).await?;
        writer.flush().await
    };
    run.until("write", attempt).await;
}
