//! Decides which positions of the source's groups to commit here.

use super::snapshot::Snapshot;
use super::{Statuses, Supervisor, title};
use crate::groups::{self, Group, Position, Positions};
use crate::{Error, Name, Phase, Result};
use coordinator::restore::resume_at;
use futures_util::FutureExt;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use types::{ErrorCode, Offset, Text};

const RENEWAL_MS: u64 = 600_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    /// The snapshot is not reached. Where a group has no position here, it gets the start of the log.
    Seed,
    Changes,
    /// Also commits the positions that are equal.
    All,
    /// Only finds the conflicts.
    DryRun,
}

impl Supervisor {
    /// Returns the conflicts: the groups that keep other positions than the source's.
    pub(super) async fn copy_groups(
        &self,
        snapshot: &Snapshot,
        statuses: &Statuses,
        mode: Mode,
    ) -> Result<Vec<String>> {
        let logs = BTreeMap::from_iter(snapshot.partitions.iter().map(|(name, source)| {
            let start = statuses.get(name).map_or(Offset::ZERO, |status| self.start_of(name, status));
            (name.clone(), start.min(source.end)..source.end)
        }));
        let earlier = self.findings.borrow().groups.clone();
        let steps = snapshot.groups.iter().filter_map(|(id, (group, positions))| {
            let earlier = earlier.get(id).map(|(_, positions)| positions);
            let is_known = earlier.is_some_and(|earlier| positions.keys().all(|name| earlier.contains_key(name)));
            (mode != Mode::Seed || !is_known)
                .then(|| self.copy_group(group, (positions, earlier), &logs, mode).boxed_local())
        });
        Ok(groups::each(steps).await?.into_iter().flatten().collect())
    }

    async fn copy_group(
        &self,
        Group { id, is_share, .. }: &Group,
        (source, earlier): (&Positions, Option<&Positions>),
        logs: &BTreeMap<Name, Range<Offset>>,
        mode: Mode,
    ) -> Result<Option<String>> {
        let group = self.local.find_group(id, *is_share).await?;
        let here = self.local.positions(&group, false).await?;
        let (mut commits, mut ahead, mut differs) = (Positions::new(), None, false);
        for (name, position, log) in source.iter().filter_map(|(name, it)| Some((name, it, logs.get(name)?))) {
            let wanted = resumed(Some(position).filter(|_| mode != Mode::Seed), log);
            let has_moved = earlier.and_then(|it| it.get(name)).is_some_and(|it| it.offset != position.offset);
            match here.get(name) {
                Some(_) if mode == Mode::Seed => {}
                // Its consumers may have moved to this cluster, and would repeat all their work since.
                Some(here) if here.offset > wanted.offset && !has_moved => ahead = Some(name),
                Some(here) if *here == wanted && mode != Mode::All => {}
                here => {
                    differs |= here != Some(&wanted);
                    commits.insert(name.clone(), wanted);
                }
            }
        }
        let is_active = match mode {
            Mode::DryRun => differs && self.local.has_members(&group).await.unwrap_or(false),
            Mode::Seed | Mode::Changes | Mode::All => match self.local.commit(&self.link, &group, commits).await {
                Err(error) if is_in_use(&error) => differs,
                Err(error)
                    if [ErrorCode::OFFSET_METADATA_TOO_LARGE, ErrorCode::INVALID_GROUP_ID].contains(&error.code) =>
                {
                    return Ok(Some(format!("cannot copy the offsets of group {id:?}: {error}")));
                }
                committed => committed
                    .map(|()| false)
                    .map_err(|it| it.context(format!("cannot copy the offsets of group {id:?}")))?,
            },
        };
        let conflict = ahead.map(|name| format!("is further in {} here than in the source", title(name)));
        Ok(conflict.or(is_active.then(|| "is in use here".to_owned())).map(|conflict| {
            format!(
                "group {id:?} {conflict}, so its offsets are not copied. If its consumers have moved here, run `vltava mirror alter \
                 {} --exclude-groups`; otherwise stop them here and delete the group here",
                self.link.name
            )
        }))
    }

    /// Commits the copied offsets and the checkpoints again, so that they do not expire while the source is idle or the link is stuck.
    pub(super) async fn renew_offsets(&mut self) -> Result<()> {
        let (now, topics) = (self.host.now().at, self.topics(Phase::is_read_only));
        if self.renewed_at.is_some_and(|at| now.ms_since(at) < RENEWAL_MS) {
            return Ok(());
        }
        if !topics.is_empty() {
            self.recommit(&|here| here.clone().into_iter().filter(|((topic, _), _)| topics.contains(topic)).collect())
                .await?;
        }
        if !self.topics(|_| true).is_empty() {
            self.checkpoints = None;
            let stored =
                self.checkpoints().await?.iter().map(|(name, it)| (name.clone(), it.topic_id.clone())).collect();
            self.update_checkpoints(stored, &|_, _| ()).await?;
        }
        self.renewed_at = Some(now);
        Ok(())
    }

    /// Before a failover completes, gives each group a position within every partition of the topics that it reads.
    pub(super) async fn settle_groups(&self, logs: &BTreeMap<Name, Range<Offset>>) -> Result<()> {
        self.recommit(&|here| {
            let topics = BTreeSet::from_iter(here.keys().map(|(topic, _)| topic));
            let read = logs.iter().filter(|((topic, _), _)| topics.contains(topic));
            read.map(|(name, log)| (name.clone(), resumed(here.get(name), log))).collect()
        })
        .await
    }

    /// Commits what `derive` makes of the positions of each group here that has no members.
    async fn recommit(&self, derive: &dyn Fn(&Positions) -> Positions) -> Result<()> {
        let commit = async |group: Group| {
            let here = self.local.positions(&group, false).await?;
            let mut commits = derive(&here);
            // An equal commit renews the retention of an offset, but would discard a share group's acknowledgements.
            commits.retain(|name, position| !group.is_share || here.get(name) != Some(position));
            self.local
                .commit(&self.link, &group, commits)
                .await
                .or_else(|error| if is_in_use(&error) { Ok(()) } else { Err(error) })
        };
        groups::each(self.local_groups().await?.into_values().map(|group| commit(group).boxed_local())).await.map(drop)
    }
}

fn resumed(safe: Option<&Position>, log: &Range<Offset>) -> Position {
    Position {
        offset: resume_at(safe.map(|it| it.offset), log).1,
        metadata: safe.map_or(Text::default(), |it| it.metadata.clone()),
    }
}

/// Whether the group has members, or is of another type.
fn is_in_use(error: &Error) -> bool {
    use ErrorCode as Code;
    [Code::UNKNOWN_MEMBER_ID, Code::NON_EMPTY_GROUP, Code::REBALANCE_IN_PROGRESS, Code::GROUP_ID_NOT_FOUND]
        .contains(&error.code)
}
