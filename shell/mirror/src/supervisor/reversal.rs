//! Reverses a link between Vltava clusters: the former source keeps its records, and continues as the mirror.
//!
//! It needs the link that promoted the topics. If that link ever had its own retention, or a start time before which
//! records remain here, the reversed one needs its own retention too. That is a minimum: a topic with a longer one here
//! keeps it until `vltava topic alter` lowers it. It cannot be unset, and `vltava mirror remove` does not delete such a
//! link's topics.

use crate::peer::{EARLIEST, LATEST, Peer, Route, local_routes, partitions_of};
use crate::requests::Query;
use crate::status::{PromotedPartition, PromotedTopic};
use crate::{Error, Name, Phase, Promotion, Result, Spec, checkpoints};
use client::Target;
use std::collections::BTreeMap;
use types::{ErrorCode, Text, Timestamp, TopicId};

/// How an existing topic becomes a mirror.
pub(crate) struct Adoption {
    /// Why it may have records or group offsets that the source lacks.
    pub divergence: Option<&'static str>,
    /// When both sides were last equal.
    pub since: Option<Timestamp>,
    /// The groups whose offsets the source has copied from here are those of the first patterns, without the second.
    pub groups: [Vec<String>; 2],
}

/// The topics that this cluster has taken over from another.
pub(crate) async fn promoted(local: &Peer, cluster_id: &str, with_failovers: bool) -> Result<Vec<PromotedTopic>> {
    let (image, mut promoted) = (local.host.image(), Vec::new());
    for link in image.links().filter(|link| link.spec.cluster_id == cluster_id) {
        let checkpoints = checkpoints::load(local, &link.name).await?;
        for (name, topic) in image.link_topics(&link.name).filter(|(_, it)| !it.phase.is_read_only()) {
            let ended = local_routes(&image, name)
                .map_while(|(name, _)| checkpoints.get(&name).filter(|it| it.final_end.is_some()));
            let ended = Vec::from_iter(ended);
            let partitions = ended.iter().map(|it| PromotedPartition {
                stable: it.final_stable.unwrap_or(0),
                last_epoch: it.evidence.epoch_end.map(|(epoch, _)| epoch).filter(|epoch| *epoch >= 0),
            });
            promoted.push(PromotedTopic {
                name: name.to_string(),
                source_id: topic.source_id.to_string(),
                ends: ended.iter().filter_map(|it| it.final_end).collect(),
                partitions: partitions.collect(),
                start_time_ms: link.spec.start_time.map(|time| time.0),
                has_own_retention: link.spec.has_own_retention() || ended.iter().any(|it| it.had_own_retention),
                groups: link.spec.groups.iter().map(str::to_owned).collect(),
                excluded_groups: link.spec.excluded_groups.iter().map(str::to_owned).collect(),
                is_failover: topic.phase == Phase::Promoted(Promotion::Failover),
                complete_at_ms: ended.iter().map(|it| it.evidence.complete_at_ms.unwrap_or(topic.since.0)).min(),
            });
        }
    }
    promoted.retain(|it| with_failovers || !it.is_failover);
    Ok(promoted)
}

/// The topics that the source has taken over from this cluster.
pub(super) async fn copies(source: &Peer, local: &Peer) -> Result<Vec<PromotedTopic>> {
    let cluster_id = local.overview(Target::Any, Some(Vec::new())).await?.cluster_id.unwrap_or_default().to_string();
    let query = Query::Promoted { cluster_id, with_failovers: true };
    source.request(Target::Any, query.expecting()).await.map_err(|error| match error.code {
        ErrorCode::UNSUPPORTED_VERSION => Error::new(error.code, "only a link between Vltava clusters can be reversed"),
        _ => error.context("cannot read the source's links"),
    })
}

pub(super) fn copy_of<'a>(copies: &'a [PromotedTopic], name: &str, id: TopicId) -> Option<&'a PromotedTopic> {
    copies.iter().find(|it| it.name == name && it.source_id == id.to_string() && !it.ends.is_empty())
}

/// Compares each of these existing topics with what the source has copied from here.
pub(crate) async fn check(
    source: &Peer,
    local: &Peer,
    spec: &Spec,
    topics: &[Text],
) -> Result<BTreeMap<Text, Result<Adoption>>> {
    if topics.is_empty() {
        return Ok(BTreeMap::new());
    }
    types::mark!("reversal-checked");
    let (here, copies) = (local.topology(Some(topics.to_vec()), false).await?, copies(source, local).await?);
    let mut results = BTreeMap::new();
    for topic in here.topics.values() {
        let routes = partitions_of(topic).map(|name| here.route(&name).map(|route| (name, route)));
        let all = routes.collect::<Result<Vec<_>>>()?;
        let ends = local.list_offsets(&all, LATEST, false).await.into_iter();
        let mut ends = ends.map(|end| Ok(end?.0)).collect::<Result<Vec<_>>>()?;
        let copy = copy_of(&copies, &topic.name, topic.id);
        if let Some(copy) = copy.filter(|_| !spec.has_own_retention())
            && has_more_history(local, &all, copy).await?
        {
            let why = "the source's copy has a start time or its own retention, so following it may delete records that only this \
                       cluster has: give the link its own retention with --topic-config retention.ms=MS. Longer ones are kept";
            results.insert(topic.name.clone(), Err(why.to_owned().into()));
            continue;
        }
        // A partition that only the source has is empty here.
        ends.resize(ends.len().max(copy.map_or(0, |it| it.ends.len())), 0);
        let adoption = copy.map(|copy| Adoption {
            divergence: match copy.is_failover {
                true => Some("it was promoted by a failover, so it may have records here that the source lacks"),
                false => (copy.ends != ends).then_some("it was written here after its promotion"),
            },
            groups: [copy.groups.clone(), copy.excluded_groups.clone()],
            since: copy.complete_at_ms.map(Timestamp),
        });
        let why = "the source has no link that has promoted it from here, or has recreated it. If it is still a mirror there, \
                   promote it. Otherwise export it and delete it here";
        results.insert(topic.name.clone(), adoption.ok_or(why.to_owned().into()));
    }
    Ok(results)
}

async fn has_more_history(local: &Peer, partitions: &[(Name, Route)], copy: &PromotedTopic) -> Result<bool> {
    let Some(time) = copy.start_time_ms.filter(|_| !copy.has_own_retention) else { return Ok(copy.has_own_retention) };
    let offsets = async |at| local.list_offsets(partitions, at, false).await.into_iter().collect::<Result<Vec<_>>>();
    let (starts, ends, firsts) = (offsets(EARLIEST).await?, offsets(LATEST).await?, offsets(time).await?);
    Ok(starts.into_iter().zip(ends).zip(firsts).any(|((start, end), first)| start < end && first != start))
}
