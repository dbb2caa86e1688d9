//! Decides which positions of the source's groups to commit here.
//!
//! Deletions are copied too, and offsets do not expire while the link exists. Share groups get their settings and start
//! offsets, but not their later acknowledgements. Until its first safe point, a group is at the start of each log.
//!
//! A group is left alone while it has members here, or while it is further here and does not move in the source. That
//! is reported, and refuses a promotion. So does an offset that only this cluster has, if its group never had members
//! here.

use super::snapshot::Snapshot;
use super::{Statuses, Supervisor, title};
use crate::groups::{self, Group, Position, Positions};
use crate::{Error, Name, Result};
use client::Target;
use client::admin::{
    AlterConfigs, ConfigChange, ConfigEntry, ConfigResource, ConfigSource, DeleteOffsets, DescribeConfigs,
};
use coordinator::restore::resume_at;
use futures_util::FutureExt;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use types::{ErrorCode, Offset, Text};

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
            let start = self.copy_start(name, statuses);
            (name.clone(), start.min(source.end)..source.end)
        }));
        let earlier = self.findings.borrow().groups.clone().unwrap_or_default();
        let steps = snapshot.groups.iter().map(|(id, (group, positions))| {
            let earlier = earlier.get(id).map(|(_, positions)| positions);
            self.copy_group(group, positions, earlier, snapshot, &logs, mode).boxed_local()
        });
        Ok(groups::each(steps).await?.into_iter().flatten().collect())
    }

    async fn copy_group(
        &self,
        Group { id, is_share, .. }: &Group,
        source: &Positions,
        earlier: Option<&Positions>,
        snapshot: &Snapshot,
        logs: &BTreeMap<Name, Range<Offset>>,
        mode: Mode,
    ) -> Result<Option<String>> {
        let group = self.local.find_group(id, *is_share).await?;
        let here = self.local.positions(&group, None).await?;
        let (mut commits, mut ahead, mut differs) = (Positions::new(), None, false);
        for (name, position, log) in source.iter().filter_map(|(name, it)| Some((name, it, logs.get(name)?))) {
            let wanted = resumed((mode != Mode::Seed).then_some(position), log);
            let has_moved = earlier.and_then(|it| it.get(name)).is_some_and(|it| it.offset != position.offset);
            match here.get(name) {
                Some(_) if mode == Mode::Seed => {}
                // Its consumers may have moved to this cluster, and would repeat all their work since.
                Some(here) if here.offset > wanted.offset.max(snapshot.partitions[name].start) && !has_moved => {
                    ahead = Some(name)
                }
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
        if *is_share
            && mode != Mode::DryRun
            && let Err(error) = self.copy_settings(id).await
        {
            return Ok(Some(format!("cannot copy the settings of share group {id:?}: {error}")));
        }
        let conflict = ahead.map(|name| format!("is further in {} here than in the source", title(name)));
        Ok(conflict.or(is_active.then(|| "is in use here".to_owned())).map(|conflict| {
            format!(
                "group {id:?} {conflict}, so its offsets are not copied. After a trial here or a reset in the source, stop it and \
                 delete the group here. If its consumers have moved here, run `vltava mirror alter {} --exclude-groups GROUP`",
                self.link.name
            )
        }))
    }

    /// Without its `share.isolation.level`, a share group could receive aborted records.
    async fn copy_settings(&self, id: &Text) -> Result<()> {
        let resource = ConfigResource::Group(id.clone());
        let source = self.source.request(Target::Any, DescribeConfigs(resource.clone())).await?;
        let here = self.local.request(Target::Any, DescribeConfigs(resource.clone())).await?;
        let change = |here: &ConfigEntry| {
            // A value that equals the default here is set too, because a share group's defaults depend on its age and topics.
            let is_missing = |it: &ConfigEntry| here.source != ConfigSource::Group || it.value != here.value;
            let source =
                source.iter().find(|it| it.name == here.name && it.source == ConfigSource::Group && is_missing(it))?;
            Some((here.name.as_str().into(), ConfigChange::Set(source.value.as_deref()?.into())))
        };
        let changes = Vec::from_iter(here.iter().filter_map(change));
        if changes.is_empty() {
            return Ok(());
        }
        self.local.request(Target::Any, AlterConfigs { resource, changes, validate_only: false }).await
    }

    /// Deletes the copied positions that the source has deleted since the last safe point, for example to process a topic again.
    pub(super) async fn delete_offsets(&self, snapshot: &Snapshot) -> Result<()> {
        let earlier = self.findings.borrow().groups.clone().unwrap_or_default();
        for (id, (_, copied)) in
            earlier.iter().filter(|(id, (it, _))| !it.is_share && groups::is_selected(&self.link.spec, id))
        {
            let mut partitions =
                Vec::from_iter(copied.keys().filter(|name| snapshot.lacks_position(id, name)).cloned());
            if partitions.is_empty() {
                continue;
            }
            let group = self.local.find_group(id, false).await?;
            let here = self.local.positions(&group, None).await?;
            partitions.retain(|name| {
                here.get(name).is_some_and(|it| it.offset <= copied[name].offset.max(snapshot.partitions[name].start))
            });
            // A group that is in use here keeps them.
            match self
                .local
                .request(Target::Node(group.coordinator), DeleteOffsets { group: id.clone(), partitions })
                .await
            {
                Err(error) if !is_in_use(&error) => return Err(error),
                Ok(_) | Err(_) => {}
            }
        }
        Ok(())
    }

    /// The groups whose deletion in the source may have been missed.
    pub(super) async fn orphans(&self, snapshot: &Snapshot) -> Result<Vec<String>> {
        let orphan = async |group: Group| {
            let here = self.local.positions(&group, None).await?;
            Ok(here.keys().find(|name| snapshot.lacks_position(&group.id, name)).map(|name| {
                format!(
                    "group {:?} has an offset in {} here, but none in the source: delete the group here, or exclude it",
                    group.id,
                    title(name)
                )
            }))
        };
        let here = self.local.local_groups(&self.link.spec).await?;
        let simple = here.into_values().filter(|it| it.is_simple && !it.is_share);
        Ok(groups::each(simple.map(|group| orphan(group).boxed_local())).await?.into_iter().flatten().collect())
    }

    /// Before a failover completes, gives each group a position within every partition of the topics that it reads.
    pub(super) async fn settle_groups(&self, logs: &BTreeMap<Name, Range<Offset>>) -> Result<()> {
        let commit = async |group: Group| {
            let here = self.local.positions(&group, None).await?;
            let topics = BTreeSet::from_iter(here.keys().map(|(topic, _)| topic));
            let read = logs.iter().filter(|((topic, _), _)| topics.contains(topic));
            let mut commits =
                Positions::from_iter(read.map(|(name, log)| (name.clone(), resumed(here.get(name), log))));
            // An equal commit renews the retention of an offset, but would discard a share group's acknowledgements.
            commits.retain(|name, position| !group.is_share || here.get(name) != Some(position));
            self.local
                .commit(&self.link, &group, commits)
                .await
                .or_else(|error| if is_in_use(&error) { Ok(()) } else { Err(error) })
        };
        let here = self.local.local_groups(&self.link.spec).await?;
        groups::each(here.into_values().map(|group| commit(group).boxed_local())).await.map(drop)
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
