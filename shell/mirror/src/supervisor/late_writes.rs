//! Nothing fences the source after a promotion, so the records that only it has are reported until the link is paused or removed.

use super::{Subject, Supervisor, title};
use crate::peer::{EARLIEST, LATEST, Topology, partitions_of};
use crate::requests::Query;
use crate::status::{LinkStatus, TopicStatus};
use crate::{Error, Result, Spec};
use client::Target;
use std::collections::BTreeSet;
use types::{ErrorCode, PartitionIndex, Text};

impl Supervisor {
    pub(super) async fn watch_source(&mut self) {
        let promoted = self.topics(|phase| !phase.is_read_only());
        if promoted.is_empty() || self.link.is_paused {
            let note = "the link is paused, so it does not check the source for further records";
            self.note(Subject::LateWrites, (!promoted.is_empty()).then(|| note.to_owned()));
            return self.report(Subject::LateWrites, Vec::new());
        }
        match self.late_writes(promoted).await {
            Ok(late) => {
                let note = "the source has no further records in the promoted topics";
                self.note(Subject::LateWrites, late.is_empty().then(|| note.to_owned()));
                self.report(Subject::LateWrites, late);
            }
            // The source may be gone for good, so this is no problem.
            Err(error) => {
                self.note(Subject::LateWrites, [format!("cannot check the source for further records: {error}")])
            }
        }
    }

    async fn late_writes(&mut self, promoted: BTreeSet<Text>) -> Result<Vec<String>> {
        let (topology, image, mut all) = (self.watched_topics(promoted).await?, self.host.image(), Vec::new());
        for topic in topology.topics.values().filter(|it| it.error != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) {
            Error::check(topic.error, None).map_err(|error| error.context(&topic.name))?;
            for name in partitions_of(topic) {
                all.push((name.clone(), topology.route(&name).map_err(|error| error.context(title(&name)))?));
            }
        }
        let (starts, ends) =
            (self.source_offsets(&all, EARLIEST, false).await?, self.source_offsets(&all, LATEST, false).await?);
        let (checkpoints, mut late) = (self.checkpoints().await?, Vec::new());
        for (((name, _), start), end) in all.iter().zip(starts).zip(ends).filter(|((_, start), end)| start < end) {
            let entry = image.mirrored_topic(&name.0).filter(|it| !topology.is_recreated(&name.0, it.source_id));
            let copy =
                |index| checkpoints.get(&(name.0.clone(), index)).and_then(|it| it.final_stable.zip(it.final_end));
            let (state, first) = match (entry, copy(name.1)) {
                (Some(entry), _) if image.topic(entry.id).is_none() => continue,
                (Some(_), Some((_, copied))) if copied == end.0 => continue,
                (Some(_), Some((stable, copied))) if copied < end.0 => ("is promoted, but", stable),
                (Some(_), Some(_)) => ("is shorter in the source than its copy, so possibly", 0),
                (Some(_), None) if copy(PartitionIndex(0)).is_none() => {
                    return Err(format!("the checkpoint of {} is missing", title(name)).into());
                }
                (Some(_) | None, _) => ("was created after the copy ended, so", 0),
            };
            let offsets = format!("its offsets {} to {}", first.max(start.0), end.plus(-1));
            let has_aborts = entry.and(copy(name.1)).is_some_and(|(stable, copied)| stable < copied);
            let overlap = if has_aborts { ", except any that are committed here between the aborted ones" } else { "" };
            late.push((&name.0, format!("{} {state} {offsets} exist only in the source{overlap}", title(name))));
        }
        let reversed = if late.is_empty() { Vec::new() } else { self.reversed_topics().await? };
        let reversed = BTreeSet::from_iter(reversed.into_iter().filter(|it| !it.is_diverged).map(|it| it.name));
        Ok(late
            .into_iter()
            .filter(|(topic, _)| !reversed.contains(topic.as_str()))
            .map(|(_, message)| message)
            .collect())
    }

    /// The promoted topics and, once the link copies no new topics, those too.
    async fn watched_topics(&self, promoted: BTreeSet<Text>) -> Result<Topology> {
        // By name, because a listing omits the topics that the link may not describe.
        let mut topology = self.source.topology(Some(promoted.into_iter().collect()), false).await?;
        let image = self.host.image();
        if !image.is_link_open(&self.link.name) {
            let all = self.source.topology(None, false).await?.topics.into_iter();
            let is_new = |name: &Text| self.link.spec.selects_topic(name) && image.mirrored_topic(name).is_none();
            topology.topics.extend(all.filter(|(name, it)| !it.is_internal && is_new(name)));
        }
        Ok(topology)
    }

    /// The source needs this link's checkpoints to find its diverged records in these topics.
    pub(crate) async fn failing_back(&self) -> Result<Vec<String>> {
        let promoted = self.topics(|phase| !phase.is_read_only());
        let reversed = if promoted.is_empty() { Vec::new() } else { self.reversed_topics().await? };
        Ok(reversed.into_iter().filter(|it| it.is_diverged && promoted.contains(&*it.name)).map(|it| it.name).collect())
    }

    /// The topics that the source copies from this cluster. Only Vltava responds.
    async fn reversed_topics(&self) -> Result<Vec<TopicStatus>> {
        let links = self.source.request(Target::Any, Query::Local { link: None }.expecting::<Vec<LinkStatus>>()).await;
        let cluster_id = self.local.topology(Some(Vec::new()), false).await?.cluster_id;
        let is_from_here = |link: &LinkStatus| Spec::parse(&link.settings).is_ok_and(|it| cluster_id == *it.cluster_id);
        Ok(links.into_iter().flatten().filter(is_from_here).flat_map(|it| it.topics).collect())
    }
}
