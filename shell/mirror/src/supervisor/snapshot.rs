//! Reads the source's group offsets and then its high watermarks. See `safe_point` for why that order matters.

use super::{Supervisor, title};
use crate::groups::{self, Group, Positions};
use crate::peer::{EARLIEST, LATEST, Route};
use crate::{Error, Name, Result};
use futures_util::FutureExt;
use metadata::names::CONSUMER_OFFSETS;
use std::collections::BTreeMap;
use std::rc::Rc;
use types::{ErrorCode, Offset, Text, Timestamp};

pub(super) type Groups = BTreeMap<Text, (Group, Positions)>;

pub(super) struct Snapshot {
    pub at: Timestamp,
    /// Only with their positions in the partitions below.
    pub groups: Rc<Groups>,
    pub partitions: BTreeMap<Name, SourcePartition>,
}

#[derive(Clone, Copy)]
pub(super) struct SourcePartition {
    pub route: Route,
    pub start: Offset,
    pub end: Offset,
}

impl Supervisor {
    /// A final snapshot needs every source broker, and waits for transactions that commit offsets.
    pub(super) async fn snapshot(&mut self, is_final: bool) -> Result<Snapshot> {
        let at = self.host.now().wall;
        // New topics are copied even if the groups cannot be read.
        let groups = self.source_groups(is_final).await;
        let topology = self.sync_topics(is_final).await?;
        let mut groups = groups.map_err(|error| error.context("in the source"))?;
        let names =
            topology.topics.values().flat_map(|topic| topic.partitions.iter().map(|it| (topic.name.clone(), it.index)));
        let route = |name: Name| Ok((name.clone(), topology.route(&name).map_err(|error| in_source(&name, error))?));
        let all = names.map(route).collect::<Result<Vec<_>>>()?;
        let (starts, ends) =
            (self.source_offsets(&all, EARLIEST, false).await?, self.source_offsets(&all, LATEST, false).await?);
        let partitions = all.into_iter().zip(starts.into_iter().zip(ends));
        let partitions = BTreeMap::from_iter(
            partitions.map(|((name, route), (start, end))| (name, SourcePartition { route, start, end })),
        );
        groups.retain(|_, (_, positions)| {
            positions.retain(|name, _| partitions.contains_key(name));
            !positions.is_empty()
        });
        Ok(Snapshot { at, groups: Rc::new(groups), partitions })
    }

    /// Call it after `snapshot`: a schema is registered before the records that use it.
    pub(super) async fn copy_schemas(&self) -> Result<()> {
        if !self.link.spec.copies_schemas {
            return Ok(());
        }
        let copied = self.host.copy_schemas(&self.link.spec, false).await;
        let copied = copied.and_then(|it| it.ok_or("the source has no schema.registry.url".to_owned().into()));
        copied.map(drop).map_err(|error| error.context("cannot copy the schemas"))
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

    async fn source_groups(&self, is_final: bool) -> Result<Groups> {
        let source = &self.source;
        // Without the permission, each request for the topic is an error in the source's log.
        let topology =
            source.topology(Some(Vec::from_iter(is_final.then(|| CONSUMER_OFFSETS.into()))), is_final).await?;
        if topology.topics.values().flat_map(|topic| &topic.partitions).any(|it| it.leader.is_none()) {
            return Err("a group coordinator is unavailable".to_owned().into());
        }
        let mut listed = source.list_groups(topology.brokers.into_iter().collect(), &self.link.spec).await?;
        if is_final {
            // No broker lists a group while it moves to another coordinator.
            let mut unlisted = self.local_groups().await?;
            unlisted.retain(|id, _| !listed.contains_key(id));
            for (id, here) in unlisted.into_iter().filter(|(_, it)| !it.is_share) {
                match source.find_group(&id, here.is_share).await {
                    Err(error)
                        if error.code == ErrorCode::GROUP_AUTHORIZATION_FAILED
                            && !self.findings.borrow().groups.contains_key(&id) => {}
                    found => drop(listed.insert(id, found?)),
                }
            }
        }
        let positions =
            groups::each(listed.values().map(|group| source.positions(group, is_final).boxed_local())).await?;
        Ok(listed.into_iter().zip(positions).map(|((id, group), positions)| (id, (group, positions))).collect())
    }

    pub(super) async fn local_groups(&self) -> Result<BTreeMap<Text, Group>> {
        self.local
            .list_groups(self.host.image().alive_brokers().map(|broker| broker.id).collect(), &self.link.spec)
            .await
    }
}

fn in_source(name: &Name, error: Error) -> Error {
    error.context(format!("{} in the source", title(name)))
}
