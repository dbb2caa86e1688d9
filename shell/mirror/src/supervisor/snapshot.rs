//! Reads the source's group offsets and then its high watermarks. See `safe_point` for why that order matters.

use super::{Subject, Supervisor, title};
use crate::groups::{self, Group, Positions};
use crate::peer::{EARLIEST, LATEST, Route, partitions_of};
use crate::status::summary;
use crate::{Error, Name, Result};
use futures_util::FutureExt;
use metadata::names::CONSUMER_OFFSETS;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use types::{ErrorCode, Offset, Text, Timestamp};

pub(super) type Groups = BTreeMap<Text, (Group, Positions)>;

pub(super) struct Snapshot {
    pub at: Timestamp,
    /// Only with their positions in the partitions below.
    pub groups: Rc<Groups>,
    pub partitions: BTreeMap<Name, SourcePartition>,
    /// It cannot become a safe point if a selected topic has no mirror, because applications may write to that topic.
    pub completeness: Result<()>,
}

#[derive(Clone, Copy)]
pub(super) struct SourcePartition {
    pub route: Route,
    pub start: Offset,
    pub end: Offset,
    /// The records below were deleted before the snapshot. A new leader of the source may still have some of them.
    pub deleted_to: Offset,
}

impl Snapshot {
    fn new(at: Timestamp, mut groups: Groups, partitions: BTreeMap<Name, SourcePartition>) -> Snapshot {
        groups.retain(|_, (_, positions)| {
            positions.retain(|name, _| partitions.contains_key(name));
            !positions.is_empty()
        });
        Snapshot { at, groups: Rc::new(groups), partitions, completeness: Ok(()) }
    }

    pub fn restricted_to(&self, topics: &BTreeSet<Text>) -> Snapshot {
        let mut partitions = self.partitions.clone();
        partitions.retain(|(topic, _), _| topics.contains(topic));
        Snapshot::new(self.at, (*self.groups).clone(), partitions)
    }

    pub fn routes(&self) -> Vec<(Name, Route)> {
        self.partitions.iter().map(|(name, it)| (name.clone(), it.route)).collect()
    }

    pub fn starts(&self) -> BTreeMap<Name, Offset> {
        self.partitions.iter().map(|(name, it)| (name.clone(), it.start)).collect()
    }

    /// Whether the source has the partition, but the group has no position in it.
    pub fn lacks_position(&self, group: &Text, name: &Name) -> bool {
        self.partitions.contains_key(name)
            && self.groups.get(group).is_none_or(|(_, positions)| !positions.contains_key(name))
    }
}

impl Supervisor {
    /// A final snapshot needs every source broker, and fails while a transaction commits offsets in the topics being promoted.
    pub(super) async fn snapshot(&mut self, promoted: Option<&BTreeSet<Text>>) -> Result<Snapshot> {
        let at = self.host.now().wall;
        // New topics are copied even if the groups cannot be read.
        let groups = self.source_groups(promoted).await;
        let (topology, failures) = self.sync_topics(promoted.is_some()).await?;
        let completeness = if failures.is_empty() { Ok(()) } else { Err(Error::from(summary(&failures))) };
        if promoted.is_some() {
            completeness.clone()?;
        }
        let groups = groups.map_err(|error| error.context("in the source"))?;
        let names = topology.topics.values().flat_map(partitions_of);
        let route = |name: Name| Ok((name.clone(), topology.route(&name).map_err(|error| in_source(&name, error))?));
        let all = names.map(route).collect::<Result<Vec<_>>>()?;
        let (starts, ends) =
            (self.source_offsets(&all, EARLIEST, false).await?, self.source_offsets(&all, LATEST, false).await?);
        let partitions = all.into_iter().zip(starts.into_iter().zip(ends));
        let partitions = BTreeMap::from_iter(partitions.map(|((name, route), (start, end))| {
            let deleted_to = start.max(Offset(self.skipped.borrow().get(&name).copied().unwrap_or(0)));
            (name, SourcePartition { route, start, end, deleted_to })
        }));
        Ok(Snapshot { completeness, ..Snapshot::new(at, groups, partitions) })
    }

    pub(super) async fn copy_schemas(&self) -> Result<()> {
        crate::schemas::copy(&*self.host, &self.link.spec).await
    }

    pub(super) async fn source_offsets(
        &self,
        all: &[(Name, Route)],
        timestamp: i64,
        is_committed: bool,
    ) -> Result<Vec<Offset>> {
        let offsets = self.source.list_offsets(all, timestamp, is_committed).await;
        all.iter().zip(offsets).map(|((name, _), offset)| offset.map_err(|error| in_source(name, error))).collect()
    }

    async fn source_groups(&self, promoted: Option<&BTreeSet<Text>>) -> Result<Groups> {
        let (source, is_final) = (&self.source, promoted.is_some());
        // Without the permission, each request for the topic is an error in the source's log.
        let topology =
            source.topology(Some(Vec::from_iter(is_final.then(|| CONSUMER_OFFSETS.into()))), is_final).await?;
        if topology.topics.values().flat_map(|topic| &topic.partitions).any(|it| it.leader.is_none()) {
            return Err("a group coordinator is unavailable".to_owned().into());
        }
        let listed = source.list_groups(topology.brokers.into_iter().collect(), &self.link.spec).await?;
        // No broker lists a group while it moves to another coordinator, so only its coordinator can tell that it is gone.
        let earlier = self.findings.borrow().groups.clone().unwrap_or_default();
        let mut unlisted = if is_final { self.local.local_groups(&self.link.spec).await? } else { BTreeMap::new() };
        unlisted.extend(earlier.iter().map(|(id, (group, _))| (id.clone(), group.clone())));
        unlisted.retain(|id, it| {
            !listed.contains_key(id)
                && groups::is_selected(&self.link.spec, id)
                && (!it.is_share || earlier.contains_key(id))
        });
        let read = async |group: Group, is_listed: bool| {
            let id = group.id.clone();
            let read = async {
                let group = if is_listed { group } else { source.find_group(&id, group.is_share).await? };
                source.positions(&group, promoted).await.map(|positions| (group, positions))
            };
            match read.await {
                Err(error) if error.code != ErrorCode::GROUP_AUTHORIZATION_FAILED => Err(error),
                read => Ok((id, read.ok(), is_listed)),
            }
        };
        let all = listed.into_values().map(|it| (it, true)).chain(unlisted.into_values().map(|it| (it, false)));
        let (mut groups, mut denied) = (Groups::new(), Vec::new());
        for (id, read, is_listed) in
            groups::each(all.map(|(group, is_listed)| read(group, is_listed).boxed_local())).await?
        {
            if read.is_none() && (is_listed || earlier.contains_key(&id)) {
                denied.push(format!(
                    "the link may not describe group {id:?}: allow that in the source, or exclude the group"
                ));
            }
            groups.extend(read.or_else(|| earlier.get(&id).cloned()).map(|it| (id, it)));
        }
        if is_final && !denied.is_empty() {
            return Err(summary(&denied).into());
        }
        self.report(Subject::DeniedGroups, denied);
        Ok(groups)
    }
}

fn in_source(name: &Name, error: Error) -> Error {
    error.context(format!("{} in the source", title(name)))
}
