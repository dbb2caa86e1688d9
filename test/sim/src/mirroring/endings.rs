//! The operator: creates the link, lets it run, and ends it by a planned promotion, a failover or a reversal.

use super::link::{Link, delete_topic};
use super::logs::{Content, Log};
use super::lost_history::{self, Loss};
use super::monitors::{self, PROBE};
use super::observer::{Attempt, Observer, require};
use super::site::Site;
use super::workload::{self, COMPACTED, EXACTLY_ONCE, GROUPS, Guarantee, INPUT, OUTPUT, TOPICS, TRIMMED, Writer};
use super::{LINK, Path, Run, Tasks, failback, pick};
use client::TopicPartition;
use mirror::requests::{Action, Query};
use mirror::status::{FailoverPlan, PartitionLoss};
use mirror::{Phase, Promotion};
use std::collections::BTreeMap;
use std::rc::Rc;
use types::{Rng, Text};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    Promoted(Promotion),
    /// A planned promotion, and a link in the other direction that is promoted too.
    Reversal,
    /// The same after a failover.
    Failback,
    Lost(Loss),
}

/// Where the copy of each partition has ended.
pub type Ends = BTreeMap<TopicPartition, i64>;

impl Ending {
    pub fn draw(rng: &mut Rng) -> Ending {
        match rng.below(10) {
            0..3 => Ending::Promoted(Promotion::Planned),
            3 => Ending::Promoted(Promotion::Failover),
            4 | 5 => Ending::Failback,
            6 => Ending::Reversal,
            _ => Ending::Lost(pick(rng, &Loss::ALL)),
        }
    }
}

pub async fn operate(run: Rc<Run>, [east, west]: [Rc<Site>; 2], ending: Ending) {
    let (run, source) = (&run, Observer::new(&run.runtime, &east));
    let clients = write_history(run, &source).await;
    if let Ending::Lost(loss) = ending
        && loss != Loss::EarlyDeletion
    {
        workload::create_topic(run, &source, loss.topic()).await;
    }
    let link = Link::create(run, [&east, &west], false).await;
    match ending {
        Ending::Promoted(promotion) => drop(migrate(&link, clients, promotion, &Ends::new()).await),
        Ending::Reversal => reverse(&link, migrate(&link, clients, Promotion::Planned, &Ends::new()).await).await,
        Ending::Failback => fail_back(&link, migrate(&link, clients, Promotion::Failover, &Ends::new()).await).await,
        Ending::Lost(loss) => {
            let monitors = mirror(&link).await;
            clients.stop(run).await;
            lost_history::run(link, loss).await;
            monitors.stop(run).await;
        }
    }
    run.step.set(None);
}

async fn write_history(run: &Rc<Run>, source: &Observer) -> Tasks {
    if source.site.is_old {
        run.reach(Path::OldSource);
    }
    run.until("form the source", async || require(source.site.is_replicated(), "a broker is missing")).await;
    for topic in TOPICS {
        workload::create_topic(run, source, topic).await;
    }
    let clients = workload::start(run, &source.site, None);
    run.runtime.sleep_up_to(5_000).await;
    run.until("delete a prefix", async || monitors::trim(run, source, source).await).await;
    clients
}

/// Lets the link run under faults while the source changes. Returns its monitors.
async fn mirror(link: &Link) -> Tasks {
    let (run, monitors) = (&link.run, monitors::start(link));
    let for_ms = 500 + run.runtime.below(12_000);
    inject_faults(link, for_ms);
    let (trimmer, own) = (Tasks::default(), link.sibling());
    trimmer.repeat(run, 1_000, async move |run, _| match run.runtime.one_in(5) {
        true => monitors::trim(run, &own.source, &own.destination).await,
        false => Ok(()),
    });
    for _ in 0..2 {
        run.runtime.sleep(for_ms / 2).await;
        match run.runtime.below(6) {
            0..3 => workload::grow(run, &link.source).await,
            3 => {
                link.alter("pause the link", Action::Pause).await;
                run.runtime.sleep_up_to(2_000).await;
                link.alter("resume the link", Action::Resume).await;
            }
            _ => {}
        }
    }
    link.await_topics(&TOPICS).await;
    trimmer.stop(run).await;
    monitors
}

pub fn inject_faults(link: &Link, for_ms: u64) {
    [&link.source, &link.destination].iter().for_each(|it| link.run.inject_faults(&it.site, for_ms));
}

/// Moves the clients to the destination. Its records below `own` are not from this link.
async fn migrate(link: &Link, clients: Tasks, promotion: Promotion, own: &Ends) -> Ends {
    let (run, destination, monitors) = (&link.run, &link.destination, mirror(link).await);
    let ends = match promotion {
        Promotion::Planned => promote(link, clients).await,
        Promotion::Failover => fail_over(link, clients).await,
    };
    monitors.stop(run).await;
    run.acknowledged.borrow_mut().clear();
    let clients = workload::start(run, &destination.site, None);
    run.inject_faults(&destination.site, run.runtime.below(1_500));
    run.runtime.sleep(1_500).await;
    clients.stop(run).await;
    for (name, end) in &ends {
        let log = run.until("end all transactions", async || settled_log(destination, name).await).await;
        // A failover can end the copy before it has reached what the source had when the link began.
        check_new_records(run, &log, own.get(name).map_or(0, |own| *own.min(end))..*end);
    }
    finish_applications(run, destination).await;
    ends
}

async fn promote(link: &Link, mut clients: Tasks) -> Ends {
    let run = &link.run;
    if run.runtime.one_in(2) {
        expect_refusal(link).await;
    }
    if run.runtime.one_in(3) {
        let topic = run.runtime.pick(&[TRIMMED, COMPACTED]);
        clients.stop(run).await;
        clients = workload::start(run, &link.source.site, Some(topic));
        inject_faults(link, run.runtime.below(4_000));
        run.until("promote one topic", async || attempt_promotion(link, &[topic.into()]).await).await;
        run.reach(Path::SinglePromotion);
    }
    clients.stop(run).await;
    inject_faults(link, run.runtime.below(8_000));
    run.until("promote", async || attempt_promotion(link, &[]).await).await;
    run.reach(Path::Promotion);
    check_exact(link).await
}

/// The source has no faults meanwhile: producers that are stalled for the quiet period look like stopped ones.
async fn expect_refusal(link: &Link) {
    let (run, site, steady) = (&link.run, &link.source.site, Tasks::default());
    run.heal(site).await;
    let name = run.runtime.pick(&site.partitions(run.runtime.pick(&TOPICS)));
    let topics = Vec::from_iter(run.runtime.one_in(2).then(|| name.0.clone()));
    let writer = run.until("start a producer", async || Writer::start(run, site, Guarantee::Idempotent).await).await;
    run.until("write", async || writer.write(&name, 1).await).await;
    steady.repeat(run, 300, async move |_, _| writer.write(&name, 1).await);
    run.inject_faults(&link.destination.site, run.runtime.below(2_000));
    let refusal = attempt_promotion(link, &topics).await.expect_err("a topic was promoted while its source is written");
    assert!(!refusal.is_empty(), "a promotion was refused without a reason");
    run.reach(Path::Refusal);
    steady.stop(run).await;
}

/// Fails with the reason of the refusal.
async fn attempt_promotion(link: &Link, topics: &[Text]) -> Attempt<()> {
    let site = &link.destination.site;
    link.alter("request a promotion", Action::Promote(topics.to_vec())).await;
    await_phases(link, &|it| it == Phase::Mirroring || !it.is_read_only()).await;
    let selected = if topics.is_empty() { site.topics() } else { topics.to_vec() };
    let is_promoted = selected.iter().all(|it| site.phase(it) == Some(Phase::Promoted(Promotion::Planned)));
    require(is_promoted, &site.image().link(LINK).expect("it was created").refusal)
}

async fn await_phases(link: &Link, is_final: &dyn Fn(Phase) -> bool) {
    let attempt = async || {
        let phases = link.destination.site.phases();
        require(phases.iter().copied().all(is_final), format!("{phases:?}"))
    };
    link.run.until("complete the promotion", attempt).await;
}

async fn check_exact(link: &Link) -> Ends {
    let (Link { run, source, destination, .. }, mut ends) = (link, Ends::new());
    assert_eq!(destination.site.topics(), source.site.topics(), "the topics differ after a planned promotion");
    for topic in source.site.topics() {
        assert_eq!(destination.site.partitions(&topic), source.site.partitions(&topic), "the partitions differ");
        for name in source.site.partitions(&topic) {
            let (original, copy) = link.logs(&name).await;
            let end = copied_end(&original, &copy);
            assert!(end == original.end && copy.stable >= end, "{copy} was promoted, but the source has {original}");
            assert!(
                copy.all.range(end..).all(|(_, it)| it.label() == PROBE),
                "a planned promotion has added to {copy}"
            );
            link.compare(&original, &copy, end);
            ends.insert(name, end);
        }
    }
    for group in GROUPS {
        let both = async || Ok((destination.positions(group).await?, source.positions(group).await?));
        let (here, there) = run.until("read the group offsets", both).await;
        assert_eq!(here, there, "the offsets of group {group} differ after a planned promotion");
    }
    ends
}

/// The end of a promoted copy without the probes and the abort markers that were appended here.
fn copied_end(original: &Log, copy: &Log) -> i64 {
    let is_local = |offset: &i64| match copy.all.get(offset) {
        Some(it) => it.label() == PROBE || it.content == Content::Abort,
        None => false,
    } && copy.all.get(offset) != original.all.get(offset);
    (original.start..copy.end).rev().take_while(is_local).last().unwrap_or(copy.end)
}

async fn fail_over(link: &Link, clients: Tasks) -> Ends {
    let Link { run, source, destination, .. } = link;
    inject_faults(link, run.runtime.below(8_000));
    run.runtime.sleep_up_to(2_000).await;
    run.is_severed.set(true);
    if !run.runtime.one_in(3) {
        run.held_down.replace(source.site.processes.clone());
    }
    if run.runtime.one_in(4) {
        link.alter("request a promotion", Action::Promote(Vec::new())).await;
    }
    let query = Query::PlanFailover { link: LINK.to_owned(), topics: Vec::new() };
    let plan: FailoverPlan =
        run.until("plan the failover", async || destination.request(query.clone().expecting()).await).await;
    run.say(format!("{plan:?}"));
    while destination.site.phases().into_iter().any(Phase::is_copying) {
        link.alter("request a failover", Action::Failover(Vec::new())).await;
    }
    await_phases(link, &|it| it == Phase::Promoted(Promotion::Failover)).await;
    run.reach(Path::Failover);
    // The source returns, so that the checks can read it.
    run.inject_faults(&source.site, 0);
    run.held_down.take();
    run.is_severed.set(run.runtime.one_in(2));
    clients.stop(run).await;
    let mut ends = Ends::new();
    for name in destination.site.topics().iter().flat_map(|topic| destination.site.partitions(topic)) {
        let copy = run.until("end the mirrored transactions", async || settled_log(destination, &name).await).await;
        let original = run.until("read the source", async || settled_log(source, &name).await).await;
        let loss = plan.partitions.iter().find(|it| name.0 == *it.topic && it.partition == name.1.0);
        ends.insert(name, check_failed_over(link, &original, copy, loss));
    }
    ends
}

pub async fn settled_log(observer: &Observer, name: &TopicPartition) -> Attempt<Log> {
    let log = observer.log(name).await?;
    require(log.stable == log.end, format!("{log} has an open transaction")).map(|()| log)
}

/// Returns where the copy has ended.
fn check_failed_over(link: &Link, original: &Log, mut copy: Log, loss: Option<&PartitionLoss>) -> i64 {
    let (run, end) = (&link.run, copied_end(original, &copy));
    let aborted = copy.producers(end..copy.end);
    // The source may have committed the transactions that were open at the end of the copy. All others have the same outcome.
    let (mut open, mut expected) = (aborted.clone(), original.clone());
    for (offset, entry) in copy.all.range(..end).rev() {
        if !matches!(entry.content, Content::Record { .. }) {
            open.remove(&entry.producer);
        } else if open.contains(&entry.producer) {
            assert!(
                loss.and_then(|it| it.safe_offset) <= Some(*offset),
                "offset {offset} of {copy} was aborted despite {loss:?}"
            );
            expected.committed.remove(offset);
        }
    }
    if copy.is_compacted() && !aborted.is_empty() {
        // The cleaner may have removed those records here, also between the two reads of the copy.
        expected.committed.retain(|offset, _| copy.all.contains_key(offset) || copy.committed.contains_key(offset));
        copy.stable = copy.stable.min(end - 1);
    }
    link.check_schemas(&copy);
    link.compare(&expected, &copy, end);
    (end < original.end).then(|| run.reach(Path::LostRecords));
    (!aborted.is_empty()).then(|| run.reach(Path::AbortedByFailover));
    let Some(loss) = loss else { return end };
    let holds = loss.safe_offset <= Some(end)
        && loss.log.is_none_or(|it| it.end <= end)
        && loss.source_end <= Some(original.end);
    assert!(holds, "the copy of {original} has ended at {end}, but the dry run said {loss:?}");
    for it in run.acknowledged.borrow().iter().filter(|it| it.name == copy.name && it.offset >= end.max(original.start))
    {
        let is_announced = Some(it.at.0) >= loss.complete_at_ms;
        assert!(
            is_announced,
            "offset {} was acknowledged at {} and is lost, but the dry run said {loss:?}",
            it.offset, it.at
        );
    }
    end
}

fn check_new_records(run: &Run, log: &Log, mirrored: std::ops::Range<i64>) {
    let (old, acknowledged) = (log.producers(mirrored.clone()), run.acknowledged.borrow());
    for it in acknowledged.iter().filter(|it| it.name == log.name) {
        let stored = log.all.get(&it.offset);
        let is_stored =
            it.offset >= mirrored.end && stored.map_or(log.is_compacted(), |entry| entry.label() == it.label);
        assert!(is_stored, "record {} was acknowledged at {} of {log}, which has {stored:?}", it.label, it.offset);
        assert!(
            stored.is_none_or(|it| !old.contains(&it.producer)),
            "a new producer of {log} has a mirrored id: {stored:?}"
        );
    }
}

/// Every committed input has its result: exactly one of the transactional application, unless there was a failover.
async fn finish_applications(run: &Rc<Run>, observer: &Observer) {
    let settled = async |topic| {
        let mut logs = Vec::new();
        for name in observer.site.partitions(topic) {
            logs.push(run.until("end all transactions", async || settled_log(observer, &name).await).await);
        }
        logs
    };
    let inputs = settled(INPUT).await;
    for group in GROUPS {
        let attempt = async || {
            workload::process(run, observer, group, &|| true).await?;
            let positions = observer.positions(group).await?;
            let is_read =
                |log: &Log| log.committed.range(positions.get(&log.name).map_or(0, |it| it.0)..).next().is_none();
            require(inputs.iter().all(is_read), "it has more input")
        };
        run.until("finish an application", attempt).await;
    }
    settled(OUTPUT).await;
    let results = run.until("read the results", async || monitors::results(observer).await).await;
    for (input, offset) in inputs.iter().flat_map(|log| log.committed.keys().map(move |offset| (log, *offset))) {
        for group in GROUPS {
            let count = results.get(&workload::result_label(group, &input.name, offset)).copied().unwrap_or(0);
            let may_repeat = group != EXACTLY_ONCE || run.counts.get().mirror.has(Path::Failover);
            assert!(
                count == 1 || count > 1 && may_repeat,
                "{group} has {count} results for offset {offset} of {input}"
            );
        }
    }
}

async fn fail_back(old: &Link, mut ends: Ends) {
    let (run, [east, west]) = (&old.run, [&old.source, &old.destination]);
    // What the standby never got would differ in the end.
    for topic in east.site.topics().iter().filter(|it| east.site.partitions(it) != west.site.partitions(it)) {
        run.heal(&east.site).await;
        delete_topic(run, east, topic).await;
        ends.retain(|name, _| name.0 != *topic);
    }
    let link = failback::reverse(old, &mut ends).await;
    let clients = workload::start(run, &west.site, None);
    migrate(&link, clients, run.runtime.pick(&[Promotion::Planned, Promotion::Failover]), &ends).await;
    run.reach(Path::Failback);
}

async fn reverse(Link { run, source, destination, .. }: &Link, mut ends: Ends) {
    if run.runtime.one_in(2) {
        // Its new copy has the producers of both clusters under the same ids, as in a chain of mirrors.
        let topic = run.runtime.pick(&[TRIMMED, COMPACTED]);
        run.heal(&source.site).await;
        delete_topic(run, source, topic).await;
        ends.retain(|name, _| name.0 != topic);
        run.reach(Path::Chain);
    }
    let clients = workload::start(run, &destination.site, None);
    let link = Link::create(run, [&destination.site, &source.site], true).await;
    migrate(&link, clients, run.runtime.pick(&[Promotion::Planned, Promotion::Failover]), &ends).await;
    run.reach(Path::Reversal);
}
