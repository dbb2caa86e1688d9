//! Finds and removes the records that only this cluster has, so that a reversed link can continue its topics after a
//! failover.
//!
//! This cluster was the original, and the link's source is its former mirror. That mirror took over with an incomplete
//! copy, and has used the next offsets for new records. A mirror must have its source's records at the same offsets, so
//! this cluster has to give up its own, although they are committed. They are removed only after a client has saved
//! them, and only if they are still the ones that it saved.
//!
//! # Example
//!
//! The source had copied offsets 0 to 99 when it took over, and has written its own records from 100 on. This cluster
//! has other records at 100 to 104.
//!
//! 1. The link adopts the topic, which makes it read-only, but leaves it stopped.
//! 2. `plan_set_aside` finds the *cut*, up to which both logs are shown to be equal: here 100.
//! 3. A client saves the five records, and calls `set_aside`, which plans again and compares.
//! 4. The groups here are rewound, because their output may be among those records.
//! 5. The controller stores the cut, and elects the partition's leader again, uncleanly. Every replica whose last epoch
//!    is older than that election truncates itself to 100, even if it is down now and returns later.
//! 6. The link copies from 100 on.
//!
//! If a transaction began at 98 and had its marker at 102, the cut reopens it. The client then saves the records from
//! 98 on, and the bucket's segments from there on are replaced. The rest of that transaction is copied under
//! its original producer id, so that the source's marker ends it.
//!
//! Where a cut would not leave equal logs, as in a compacted topic, the whole topic is copied again instead
//! (`obstacle_to_cut`).
//!
//! # Effects
//!
//! - The link's groups return to the start of each log until the first safe point, so one that the source has not
//!   copied must be excluded or deleted. Other groups move back to the truncation, and must have no offsets in a
//!   recreated topic.
//! - Objects in the bucket with removed records are deleted after the grace period. In a tiered topic, their other
//!   records are first written to new objects, while the partition has no leader. Otherwise they are uploaded again.
//! - A schema version that only this cluster has keeps its id. It is soft-deleted, or moves to the subject
//!   `SUBJECT.set-aside-ID` if the source has used its number again.
//! - Retention is off until the records are saved, unless the link has its own.
//!
//! These topics cannot be truncated safely. They are recreated with the same replicas and settings, and copied in full:
//!
//! - A compacted topic with diverged records, because compaction may have removed older values in their favor, or one
//!   whose outage exceeds half of `delete.retention.ms`.
//! - A topic that has already deleted some of its diverged records, as Kafka Streams does.
//! - A tiered topic that has diverged before the end of the source's copy, as after a power loss, one whose records
//!   were deleted up to the middle of a batch, or one of which the source has copied more than it has recorded.
//!
//! A link with its own retention saves all records of such a topic. If the source lacks the oldest ones, it stops
//! instead, until the topic is exported and deleted here.

use super::{Supervisor, reversal, title};
use crate::copier::batches::is_same_batch;
use crate::groups::{self, Group, Position, Positions};
use crate::peer::{EARLIEST, Peer, Route, Topology, records_of};
use crate::requests::{Action, Query};
use crate::status::{DivergedPartition, DivergedTopic, LogOffsets, PromotedTopic};
use crate::{Name, Result, Spec};
use client::Target;
use futures_util::FutureExt;
use metadata::config::Overrides;
use metadata::mirror::Cut;
use metadata::remote_storage::is_tiered;
use record::{Batches, Header};
use std::collections::{BTreeMap, BTreeSet};
use types::{LeaderEpoch, Offset, PartitionIndex, Text, TopicId};

const SCAN_BYTES: i32 = 4 << 20;
const SCANS_MAX: usize = 32;

impl Supervisor {
    /// Those of the named topics that wait for their records to be set aside.
    pub(crate) async fn plan_set_aside(&self, named: &[String]) -> Result<Vec<DivergedTopic>> {
        let (image, mut topics) = (self.host.image(), self.selection(named)?);
        topics.retain(|name| image.mirrored_topic(name).is_some_and(|it| image.is_diverged(it)));
        if topics.is_empty() {
            return Ok(Vec::new());
        }
        let copies = reversal::copies(&self.source, &self.local).await?;
        let topology = self.source.topology(Some(topics.iter().cloned().collect()), false).await?;
        let mut plans = Vec::new();
        for (name, entry) in image.link_topics(&self.link.name).filter(|(name, _)| topics.contains(*name)) {
            let copy =
                reversal::copy_of(&copies, name, entry.id).filter(|_| !topology.is_recreated(name, entry.source_id));
            let copy = copy.ok_or(format!(
                "topic {name}: the source no longer has the topic or the link that copied it from here. Export its records, and \
                 delete it here to copy it again"
            ))?;
            plans.push(self.plan_topic(name, entry.id, copy, &topology, image.topic_overrides(name)).await?);
        }
        Ok(plans)
    }

    async fn plan_topic(
        &self,
        topic: &Text,
        id: TopicId,
        copy: &PromotedTopic,
        topology: &Topology,
        configs: &Overrides,
    ) -> Result<DivergedTopic> {
        let (logs, failures) = self.describe(&BTreeSet::from([topic.clone()]), false).await;
        if let Some((name, why)) = failures.first_key_value() {
            return Err(format!("{}: {why}", title(name)).into());
        }
        let (mut partitions, mut is_split, mut is_longer) = (Vec::new(), false, false);
        for (name, (route, log)) in &logs {
            let LogOffsets { start, stable, end } = log.offsets;
            if stable < end {
                let advice = "wait for its timeout, or see `vltava transaction list`";
                return Err(format!("{} has an open transaction here: {advice}", title(name)).into());
            }
            let index = usize::try_from(name.1.0).unwrap_or(usize::MAX);
            let (copied, known) = (copy.ends.get(index).copied().unwrap_or(0), copy.partitions.get(index).copied());
            let epoch = known.and_then(|it| it.last_epoch).map(LeaderEpoch);
            let cut = self.common_end(name, *route, topology, start..copied.min(end), epoch).await?;
            // The source has aborted the transactions that were open when its copy ended, and they may be committed here.
            let first = if cut < end { known.map_or(cut, |it| it.stable.min(cut)).max(start) } else { end };
            is_split = is_split
                || is_tiered(configs)
                    && (1..=cut).contains(&start)
                    && cut < end
                    && first_batch(&self.local, name, *route, start).await?.base_offset.0 < start;
            if is_tiered(configs) && first < cut {
                is_longer |= self.has_copied_more(name, *route, topology.route(name)?, cut).await?;
            }
            partitions.push(DivergedPartition { partition: name.1.0, start, first, cut, end, copied });
        }
        let outage_ms = copy.complete_at_ms.map_or(i64::MAX, |at| self.host.now().wall.0 - at);
        types::mark!("failback-log-starts-within-batch", is_split);
        // The bucket may give up whole segments, so the copy may have to continue at the log's start. It appends only whole batches.
        let split = is_split.then_some("it is tiered, and its log starts within a batch");
        // The bucket will list the reopened transactions as aborted.
        let longer =
            is_longer.then_some("it is tiered, and the source may have committed a transaction that the cut reopens");
        let copied_again = obstacle_to_cut(&partitions, configs, outage_ms).or(split).or(longer).map(str::to_owned);
        if let Some(why) = copied_again.as_ref().filter(|_| self.link.spec.keeps_history()) {
            for it in partitions.iter().filter(|it| it.start < it.cut) {
                let name = (topic.clone(), PartitionIndex(it.partition));
                if self.source_offsets(&[(name.clone(), topology.route(&name)?)], EARLIEST, false).await?[0].0
                    > it.start
                {
                    let advice = "but the source lacks its oldest records. Export it, and delete it here";
                    return Err(format!("topic {topic} must be copied again, because {why}, {advice}").into());
                }
            }
            // The source's retention may delete them before they are copied.
            partitions.iter_mut().for_each(|it| it.first = it.start);
        }
        Ok(DivergedTopic { name: topic.to_string(), id: id.to_string(), partitions, copied_again })
    }

    /// After an election, the source may have more of the copy than it has recorded, and with it a commit marker.
    async fn has_copied_more(&self, name: &Name, here: Route, source: Route, cut: i64) -> Result<bool> {
        match first_batch(&self.source, name, source, cut).await {
            // The link aborts the transactions whose markers the source has deleted.
            Err(error) if error.code == types::ErrorCode::OFFSET_OUT_OF_RANGE => Ok(false),
            copied => Ok(is_same_batch(&copied?, &first_batch(&self.local, name, here, cut).await?)),
        }
    }

    /// Up to where in `offsets` both sides are shown to be equal. This cluster may have lost copied records in a power loss, and
    /// reused their offsets, but not within the leader epoch in which they were copied.
    async fn common_end(
        &self,
        name: &Name,
        route: Route,
        topology: &Topology,
        offsets: std::ops::Range<i64>,
        epoch: Option<LeaderEpoch>,
    ) -> Result<i64> {
        let mut next = offsets.start;
        if let Some(epoch) = epoch {
            next = next.max(self.local.epoch_ends(&[(name.clone(), route)], &[epoch]).await.remove(0)?.0);
        }
        if next >= offsets.end {
            return Ok(offsets.end);
        }
        let source = topology.route(name).map_err(|error| error.context(format!("{} in the source", title(name))))?;
        if epoch.is_none() {
            // The copy began at this offset, seconds before it ended.
            next = next.max(self.source_offsets(&[(name.clone(), source)], EARLIEST, false).await?[0].0);
        }
        for _ in 0..SCANS_MAX {
            let from = next;
            if from < offsets.end {
                next = self.pass_equal(name, route, source, from).await?;
            }
            if next == from {
                break;
            }
        }
        Ok(next.min(offsets.end))
    }

    /// The end of the equal batches in one fetch from each side.
    async fn pass_equal(&self, name: &Name, here: Route, source: Route, from: i64) -> Result<i64> {
        let source = match self.source.fetch(name, source, Offset(from), SCAN_BYTES).await {
            Err(error) if error.code == types::ErrorCode::OFFSET_OUT_OF_RANGE => return Ok(from),
            fetched => fetched?,
        };
        let here = self.local.fetch(name, here, Offset(from), SCAN_BYTES).await?;
        let [here, source] = [&here, &source].map(|data| {
            let batches = Batches::new(records_of(data)).map_while(std::result::Result::ok);
            batches.map(|(header, batch)| record::copied_header(&header, batch, LeaderEpoch::NONE))
        });
        let equal = here.zip(source).take_while(|(one, other)| is_same_batch(one, other));
        Ok(equal.last().map_or(from, |(header, _)| header.next_offset().0))
    }

    /// Removes the diverged records, if they are the ones that the client has saved.
    pub(crate) async fn set_aside(&self, saved: &[DivergedTopic]) -> Result<()> {
        let plans = self.plan_set_aside(&Vec::from_iter(saved.iter().map(|it| it.name.clone()))).await?;
        if let Some(plan) = plans.iter().find(|plan| !saved.iter().any(|it| it.includes(plan))) {
            return Err(format!("topic {} has changed since its records were saved: try again", plan.name).into());
        }
        for node in Vec::from_iter(self.host.image().alive_brokers().map(|broker| broker.id)) {
            let confirmed = self.local.request(Target::Node(node), Query::CanRewind.expecting::<()>()).await;
            confirmed.map_err(|error| error.context(format!("broker {node} must respond, and be newer than 0.5.0")))?;
        }
        self.rewind_groups(&plans).await?;
        for plan in &plans {
            let topic = TopicId::parse(&plan.id).ok_or_else(crate::Error::unexpected)?;
            let cuts = plan.partitions.iter().filter(|it| it.cut < it.end).map(|it| {
                // Before the end of the copy, it is unknown which transactions the cut reopens.
                let stable = Offset(if it.cut < it.copied { it.start } else { it.first });
                (PartitionIndex(it.partition), Cut { stable, offset: Offset(it.cut), end: Offset(it.end) })
            });
            let action = match plan.copied_again {
                Some(_) => Action::Recreate { topic, now: self.host.now().wall },
                None => Action::Rewind { topic, cuts: cuts.collect() },
            };
            self.local
                .alter(&self.link, action)
                .await
                .map_err(|error| error.context(format!("topic {}", plan.name)))?;
            let line = format!("mirror link {}: removed the diverged records of {}", self.link.name, plan.name);
            self.host.log(false, &line);
        }
        Ok(())
    }

    /// A group's output may be among the removed records. So the link's groups start over until the first safe point, and the
    /// others continue at the cut.
    async fn rewind_groups(&self, plans: &[DivergedTopic]) -> Result<()> {
        let partitions =
            plans.iter().flat_map(|plan| plan.partitions.iter().map(|it| ((&*plan.name, it.partition), it)));
        let partitions = BTreeMap::from_iter(partitions);
        let rewind = async |group: Group| {
            if self.local.is_reading(&group, &|topic| plans.iter().any(|it| it.name == topic)).await? {
                return Err(format!(
                    "group {:?} has members here: stop them, and wait for their session timeout",
                    group.id
                )
                .into());
            }
            let (is_copied, mut commits) = (groups::is_selected(&self.link.spec, &group.id), Positions::new());
            for (name, position) in self.local.positions(&group, None).await? {
                if !is_copied && plans.iter().any(|it| name.0 == *it.name && it.copied_again.is_some()) {
                    let advice = "note them, and delete them with `vltava group delete-offsets`";
                    return Err(format!(
                        "group {:?} would lose its offsets in {}, which is copied again: {advice}",
                        group.id, name.0
                    )
                    .into());
                }
                let log = partitions.get(&(name.0.as_str(), name.1.0));
                let offset = log.map(|log| Offset(if is_copied { log.start.min(log.cut) } else { log.cut }));
                if let Some(offset) = offset.filter(|offset| *offset < position.offset) {
                    commits.insert(name.clone(), Position { offset, metadata: Text::default() });
                }
            }
            let committed = self.local.commit(&self.link, &group, commits).await;
            committed.map_err(|error| {
                error.context(format!("cannot rewind group {:?}, which must have no members here", group.id))
            })
        };
        let all = self.local.local_groups(&Spec::new(self.link.spec.source.clone())).await?;
        // A group whose coordinator is down is in no listing.
        let image = self.host.image();
        let offsets = image.topic_by_name(metadata::names::CONSUMER_OFFSETS);
        if offsets.iter().flat_map(|topic| &topic.partitions).any(|it| it.leader.is_none()) {
            return Err("a group coordinator is unavailable here".to_owned().into());
        }
        groups::each(all.into_values().map(|group| rewind(group).boxed_local())).await.map(drop)
    }
}

/// The header that a copy of the batch at `offset` has. An empty response proves nothing, because a download may be slow.
async fn first_batch(peer: &Peer, name: &Name, route: Route, offset: i64) -> Result<Header> {
    let data = peer.fetch(name, route, Offset(offset), 1).await?;
    let first = Batches::new(records_of(&data)).map_while(std::result::Result::ok).next();
    let (header, batch) =
        first.ok_or(format!("{} has returned no records at offset {offset}: try again", title(name)))?;
    Ok(record::copied_header(&header, batch, LeaderEpoch::NONE))
}

/// Why the records below the cuts cannot be continued.
fn obstacle_to_cut(partitions: &[DivergedPartition], configs: &Overrides, outage_ms: i64) -> Option<&'static str> {
    let diverged = || partitions.iter().filter(|it| it.cut < it.end);
    let delete_retention_ms = crate::copier::delete_retention_ms(configs);
    if delete_retention_ms.is_some() && diverged().next().is_some() {
        Some("compaction may have removed older records in favor of the diverged ones")
    } else if delete_retention_ms.is_some_and(|ms| outage_ms > ms / 2) {
        Some("the source may remove tombstones before they are copied")
    } else if diverged().any(|it| it.cut < it.start) {
        Some("its log starts within the diverged records")
    } else if is_tiered(configs) && diverged().any(|it| it.cut < it.copied) {
        Some("it is tiered, and may have lost records that the source has")
    } else {
        None
    }
}
