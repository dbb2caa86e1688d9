//! The final safe point of a planned promotion, which is exact if the source does not change around it.

use super::group_copy::Mode;
use super::safe_point::Candidate;
use super::snapshot::Snapshot;
use super::{RETRY_MS, Statuses, Subject, Supervisor, title};
use crate::peer::{LATEST, Route};
use crate::requests::Action;
use crate::status::summary;
use crate::{Error, Name, Phase, Result};
use std::collections::BTreeSet;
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
            Ok((_, snapshot, statuses)) => {
                Ok([self.copy_groups(&snapshot, &statuses, Mode::DryRun).await?, self.orphans(&snapshot).await?]
                    .concat())
            }
            Err(Obstacle::Objections(objections)) => Ok(objections),
            Err(Obstacle::Failed(error)) => Ok(vec![error.message]),
        }
    }

    async fn make_final_point(&mut self, deadline: Instant) -> Outcome<BTreeSet<Text>> {
        let finishing = |it: &Supervisor| it.topics(|phase| phase == Phase::Finishing);
        let (topics, snapshot, statuses) = self.quiet_snapshot(&finishing, deadline, self.link.spec.quiet_ms).await?;
        self.delete_offsets(&snapshot).await?;
        object([self.copy_groups(&snapshot, &statuses, Mode::All).await?, self.orphans(&snapshot).await?].concat())?;
        self.copy_acls().await?;
        self.store_progress(&statuses, Some(&snapshot)).await?;
        self.raise_starts(&statuses, &snapshot.partitions.iter().map(|(name, it)| (name.clone(), it.start)).collect())
            .await?;
        let ends = self.source_offsets(&routes(&snapshot), LATEST, false).await?;
        object(
            snapshot
                .partitions
                .iter()
                .zip(ends)
                .filter(|((_, it), end)| it.end != *end)
                .map(|((name, _), _)| written(name))
                .collect(),
        )?;
        [Subject::SafePoint, Subject::Acls].into_iter().for_each(|it| self.report(it, Vec::new()));
        Ok(topics)
    }

    /// A snapshot of the selected topics that the copy has reached, and that has not changed for `quiet_ms`.
    async fn quiet_snapshot(
        &mut self,
        select: &dyn Fn(&Supervisor) -> BTreeSet<Text>,
        deadline: Instant,
        quiet_ms: u64,
    ) -> Outcome<(BTreeSet<Text>, Snapshot, Statuses)> {
        let whole = Rc::new(self.snapshot(Some(&select(self))).await?);
        let quiet_until = self.host.now().at.plus_ms(quiet_ms);
        let first = restrict(&whole, &select(self));
        object(self.activity(&first).await?)?;
        // Also the other topics, which may have the output of these.
        let (statuses, delayed_by) = self.await_copy(&mut Candidate::new(whole, Default::default()), deadline).await;
        object(Vec::from_iter(delayed_by.map(|why| format!("the mirror has not caught up with {why}"))))?;
        self.host.sleep_until(quiet_until).await;
        let second = self.snapshot(Some(&select(self))).await?;
        let topics = select(self);
        let second = restrict(&second, &topics);
        object([changes(&first, &second), self.activity(&second).await?, self.uncopied(&second, &statuses)].concat())?;
        self.copy_schemas().await?;
        Ok((topics, second, statuses))
    }

    /// The source's open transactions and running consumers.
    async fn activity(&self, snapshot: &Snapshot) -> Result<Vec<String>> {
        let stable = self.source_offsets(&routes(snapshot), LATEST, true).await?;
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

    /// The groups that have yet to read records from before the link's start time.
    fn uncopied(&self, snapshot: &Snapshot, statuses: &Statuses) -> Vec<String> {
        let is_missing = |name: &Name, offset: Offset| {
            let start = statuses.get(name).map(|it| self.start_of(name, it).max(Offset(it.first_offset.unwrap_or(0))));
            self.link.spec.start_time.is_some() && Some(offset.max(snapshot.partitions[name].start)) < start
        };
        let behind = snapshot.groups.iter().filter_map(|(id, (_, positions))| {
            Some((id, positions.iter().find(|(name, it)| is_missing(name, it.offset))?.0))
        });
        behind
            .map(|(id, name)| {
                format!(
                    "group {id:?} has not read the records of {} before the link's start time: let it, or exclude it",
                    title(name)
                )
            })
            .collect()
    }
}

fn object(objections: Vec<String>) -> Outcome<()> {
    if objections.is_empty() { Ok(()) } else { Err(Obstacle::Objections(objections)) }
}

fn written(name: &Name) -> String {
    format!("{} is still being written in the source: stop its producers", title(name))
}

fn routes(snapshot: &Snapshot) -> Vec<(Name, Route)> {
    snapshot.partitions.iter().map(|(name, it)| (name.clone(), it.route)).collect()
}

fn restrict(snapshot: &Snapshot, topics: &BTreeSet<Text>) -> Snapshot {
    let (mut groups, mut partitions) = ((*snapshot.groups).clone(), snapshot.partitions.clone());
    partitions.retain(|(topic, _), _| topics.contains(topic));
    groups.retain(|_, (_, positions)| {
        positions.retain(|(topic, _), _| topics.contains(topic));
        !positions.is_empty()
    });
    Snapshot { at: snapshot.at, groups: Rc::new(groups), partitions, completeness: Ok(()) }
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
