//! The final safe point of a planned promotion, which is exact if the source does not change around it.

use super::group_copy::Mode;
use super::safe_point::{Candidate, Delay};
use super::snapshot::Snapshot;
use super::{RETRY_MS, Statuses, Subject, Supervisor, title};
use crate::peer::{EARLIEST, LATEST};
use crate::requests::Action;
use crate::status::{Redelivery, summary};
use crate::verify::samples;
use crate::{Error, Name, Phase, Result};
use client::Target;
use client::admin::ListShareOffsets;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use types::{Instant, Offset, Text};

/// How long a promotion waits for the copy to catch up, and retries failed requests.
const PATIENCE_MS: u64 = 30_000;
/// A dry run must end within the timeout of its query.
const DRY_RUN_MS_MAX: u64 = 10_000;

enum Obstacle {
    Objections(Vec<String>),
    /// Another attempt may succeed.
    Failed(Error),
}

impl From<Error> for Obstacle {
    fn from(error: Error) -> Obstacle {
        Obstacle::Failed(error)
    }
}

type Outcome<T> = std::result::Result<T, Obstacle>;

impl Supervisor {
    /// Moves the topics out of `Phase::Finishing`, forwards or back.
    pub(super) async fn finish(&mut self) -> Result<()> {
        let deadline = self.host.now().at.plus_ms(PATIENCE_MS);
        let action = loop {
            match self.make_final_point(deadline).await {
                Ok(topics) => break Action::Advance(topics.into_iter().collect()),
                Err(Obstacle::Objections(objections)) => break Action::Refuse(summary(&objections)),
                Err(Obstacle::Failed(error)) if self.host.now().at >= deadline => break Action::Refuse(error.message),
                Err(Obstacle::Failed(_)) => self.host.sleep(RETRY_MS).await,
            }
        };
        self.local.alter(&self.link, action).await.map(drop)
    }

    pub(crate) async fn plan_promotion(&mut self, named: &[String]) -> Result<Vec<String>> {
        self.selection(named)?;
        if self.link.is_paused || !self.host.image().is_link_open(&self.link.name) {
            return Ok(Vec::from_iter(self.link.is_paused.then(|| "the link is paused".to_owned())));
        }
        let (deadline, quiet_ms) =
            (self.host.now().at.plus_ms(DRY_RUN_MS_MAX), self.link.spec.quiet_ms.min(DRY_RUN_MS_MAX));
        match self.quiet_snapshot(&|it| it.selection(named).unwrap_or_default(), deadline, quiet_ms).await {
            Ok((_, snapshot, statuses)) => self.group_objections(&snapshot, &statuses, Mode::DryRun).await,
            Err(Obstacle::Objections(objections)) => Ok(objections),
            Err(Obstacle::Failed(error)) => Ok(vec![error.message]),
        }
    }

    async fn make_final_point(&mut self, deadline: Instant) -> Outcome<BTreeSet<Text>> {
        let finishing = |it: &Supervisor| it.topics(|phase| phase == Phase::Finishing);
        let (topics, snapshot, statuses) = self.quiet_snapshot(&finishing, deadline, self.link.spec.quiet_ms).await?;
        self.delete_offsets(&snapshot).await?;
        refuse_if_any(self.group_objections(&snapshot, &statuses, Mode::All).await?)?;
        self.copy_acls().await?;
        self.store_progress(&statuses, Some(&snapshot)).await?;
        self.raise_starts(&statuses, &snapshot.starts()).await?;
        let ends = self.source_offsets(&snapshot.routes(), LATEST, false).await?;
        let moved = snapshot.partitions.iter().zip(ends).filter(|((_, it), end)| it.end != *end);
        refuse_if_any(moved.map(|((name, _), _)| written(name)).collect())?;
        [Subject::SafePoint, Subject::Acls].into_iter().for_each(|it| self.report(it, Vec::new()));
        Ok(topics)
    }

    /// Copies the groups in this mode, and returns those whose offsets here would not be the source's.
    async fn group_objections(&self, snapshot: &Snapshot, statuses: &Statuses, mode: Mode) -> Result<Vec<String>> {
        Ok([self.copy_groups(snapshot, statuses, mode).await?, self.orphans(snapshot).await?].concat())
    }

    /// A snapshot of the selected topics that the copy has reached, and that has not changed for `quiet_ms`.
    async fn quiet_snapshot(
        &mut self,
        select: &dyn Fn(&Supervisor) -> BTreeSet<Text>,
        deadline: Instant,
        quiet_ms: u64,
    ) -> Outcome<(BTreeSet<Text>, Snapshot, Statuses)> {
        // Earlier skips then do not overtake the snapshot.
        self.statuses().await;
        let whole = Rc::new(self.snapshot(Some(&select(self))).await?);
        let quiet_until = self.host.now().at.plus_ms(quiet_ms);
        let first = whole.restricted_to(&select(self));
        refuse_if_any(self.activity(&first).await?)?;
        // Also the other topics, which may have the output of these.
        let (mut statuses, delay) = self.await_copy(&mut Candidate::new(whole, Default::default()), deadline).await;
        match delay {
            Some(Delay::Waiting(why)) => refuse_if_any(vec![format!("the mirror has not caught up with {why}")])?,
            Some(Delay::Overtaken(why)) => return Err(Error::from(why).into()),
            None => {}
        }
        self.refresh_starts(&select(self), &mut statuses).await?;
        self.compare_samples(&first, &statuses).await?;
        self.host.sleep_until(quiet_until).await;
        let second = self.snapshot(Some(&select(self))).await?;
        let topics = select(self);
        let second = second.restricted_to(&topics);
        let (mut objections, unread) = (changes(&first, &second), self.unread(&second, &statuses));
        objections.extend(self.activity(&second).await?);
        // With equal retention, the clusters differ only in when they delete expired records.
        if !unread.is_empty() && self.may_lack_history().await? {
            let advice = "because of the link's start time or retention: let it read them, or exclude it";
            objections.extend(unread.iter().map(|it| format!("{it}, {advice}")));
        }
        refuse_if_any(objections)?;
        self.findings.borrow_mut().unread = (!unread.is_empty()).then(|| summary(&unread));
        self.copy_schemas().await?;
        Ok((topics, second, statuses))
    }

    /// Whether the link's settings, now or earlier, leave out records that the source keeps.
    pub(super) async fn may_lack_history(&mut self) -> Result<bool> {
        let is_set = self.link.spec.start_time.is_some() || self.link.spec.has_own_retention();
        Ok(is_set || self.checkpoints().await?.values().any(|it| it.had_own_retention))
    }

    /// The copier learns a log's start only when it appends, so it misses retention in an idle partition.
    async fn refresh_starts(&self, topics: &BTreeSet<Text>, statuses: &mut Statuses) -> Result<()> {
        let (led, _) = self.partitions(topics);
        for ((name, _), start) in led.iter().zip(self.local.list_offsets(&led, EARLIEST, false).await) {
            if let Some(log) = statuses.get_mut(name).and_then(|it| it.log.as_mut()) {
                log.start = log.start.max(start.map_err(|error| error.context(title(name)))?.0);
            }
        }
        Ok(())
    }

    /// Equal offsets do not show that the records are equal.
    async fn compare_samples(&self, snapshot: &Snapshot, statuses: &Statuses) -> Outcome<()> {
        let logs = snapshot.partitions.iter().map(|(name, source)| {
            (name.clone(), self.copy_start(name, statuses).max(source.deleted_to).0..source.end.0)
        });
        let (differences, check) = samples::check(&self.host, &self.link, &logs.collect()).await?;
        self.findings.borrow_mut().sample_check = Some(check);
        let advice = "run `vltava mirror verify`, and delete the topic here to copy it again";
        refuse_if_any(differences.into_iter().map(|difference| format!("{difference}: {advice}")).collect())
    }

    /// Only the start offsets of share groups can be read from the source, but their lag tells how many later records are finished.
    pub(crate) async fn redeliveries(&self, named: &[String]) -> Result<Vec<Redelivery>> {
        let topology = self.source.topology(Some(self.selection(named)?.into_iter().collect()), false).await?;
        let groups = self.source.list_groups(topology.brokers.iter().copied().collect(), &self.link.spec).await?;
        let all = Vec::from_iter(topology.topics.keys().flat_map(|topic| topology.routes(topic)));
        // Before the lags, so that a new record does not count as finished.
        let ends =
            BTreeMap::from_iter(all.iter().map(|(name, _)| name).zip(self.source_offsets(&all, LATEST, false).await?));
        let mut found = Vec::new();
        for group in groups.values().filter(|it| it.is_share) {
            for (name, state) in
                self.source.request(Target::Node(group.coordinator), ListShareOffsets(group.id.clone())).await?
            {
                let Some(end) = ends.get(&name) else { continue };
                let state = state?;
                let Some(start) = state.start_offset.filter(|start| start < end) else { continue };
                let (topic, records) = (name.0.to_string(), state.lag.map(|lag| end.minus(start) - lag));
                found.push(Redelivery {
                    group: group.id.to_string(),
                    topic,
                    partition: name.1.0,
                    start_offset: start.0,
                    records,
                });
            }
        }
        found.retain(|it| it.records.is_none_or(|records| records > 0));
        Ok(found)
    }

    /// The source's open transactions and running consumers.
    async fn activity(&self, snapshot: &Snapshot) -> Result<Vec<String>> {
        let stable = self.source_offsets(&snapshot.routes(), LATEST, true).await?;
        let open = snapshot.partitions.iter().zip(stable).filter(|((_, it), stable)| *stable < it.end);
        let mut objections = Vec::from_iter(open.map(|((name, _), at)| {
            format!(
                "{} has an open transaction at offset {at} in the source: stop its producer, and let it end",
                title(name)
            )
        }));
        for (id, (group, _)) in snapshot.groups.iter() {
            if self.source.has_members(group).await? {
                objections.push(format!(
                    "group {id:?} has members in the source: stop them, and wait for their session timeout"
                ));
            }
        }
        Ok(objections)
    }

    /// The groups that have yet to read records that only the source has.
    fn unread(&self, snapshot: &Snapshot, statuses: &Statuses) -> Vec<String> {
        let is_missing =
            |name: &Name, offset: Offset| offset.max(snapshot.partitions[name].start) < self.copy_start(name, statuses);
        let behind = snapshot.groups.iter().filter_map(|(id, (_, positions))| {
            Some((id, positions.iter().find(|(name, it)| is_missing(name, it.offset))?.0))
        });
        behind
            .map(|(id, name)| format!("group {id:?} has not read records of {} that only the source has", title(name)))
            .collect()
    }
}

fn refuse_if_any(objections: Vec<String>) -> Outcome<()> {
    if objections.is_empty() { Ok(()) } else { Err(Obstacle::Objections(objections)) }
}

fn written(name: &Name) -> String {
    format!("{} is still being written in the source: stop its producers", title(name))
}

fn changes(first: &Snapshot, second: &Snapshot) -> Vec<String> {
    let end = |of: &Snapshot, name: &Name| of.partitions.get(name).map(|it| it.end);
    let names = BTreeSet::from_iter(first.partitions.keys().chain(second.partitions.keys()));
    let ids = BTreeSet::from_iter(first.groups.keys().chain(second.groups.keys()));
    let moved =
        ids.into_iter().filter(|id| first.groups.get(*id).map(|it| &it.1) != second.groups.get(*id).map(|it| &it.1));
    let moved = moved.map(|id| format!("group {id:?} is still committing offsets in the source: stop its consumers"));
    names.into_iter().filter(|name| end(first, name) != end(second, name)).map(written).chain(moved).collect()
}
