//! Reverses a link between Vltava clusters: the former source keeps its records, and continues as the mirror.

use crate::peer::{LATEST, Peer, local_routes};
use crate::requests::Query;
use crate::status::PromotedTopic;
use crate::{Error, Phase, Promotion, Result, checkpoints};
use client::Target;
use std::collections::BTreeMap;
use types::{ErrorCode, Text};

/// The topics that this cluster has taken over from another in a planned promotion.
pub(crate) async fn promoted(local: &Peer, cluster_id: &str) -> Result<Vec<PromotedTopic>> {
    let (image, mut promoted) = (local.host.image(), Vec::new());
    for link in image.links().filter(|link| link.spec.cluster_id == cluster_id) {
        let checkpoints = checkpoints::load(local, &link.name).await?;
        let topics = image.link_topics(&link.name).filter(|(_, it)| it.phase == Phase::Promoted(Promotion::Planned));
        promoted.extend(topics.map(|(name, topic)| PromotedTopic {
            name: name.to_string(),
            source_id: topic.source_id.to_string(),
            ends: local_routes(&image, name).map_while(|(name, _)| checkpoints.get(&name)?.final_end).collect(),
        }));
    }
    Ok(promoted)
}

/// Whether each of these existing topics is exactly what the source has copied from here.
pub(crate) async fn check(source: &Peer, local: &Peer, topics: &[Text]) -> Result<BTreeMap<Text, Result<()>>> {
    if topics.is_empty() {
        return Ok(BTreeMap::new());
    }
    types::mark!("reversal-checked");
    let here = local.topology(Some(topics.to_vec()), false).await?;
    let query = Query::Promoted { cluster_id: here.cluster_id.to_string() };
    let promoted: Vec<PromotedTopic> =
        source.request(Target::Any, query.expecting()).await.map_err(|error| match error.code {
            ErrorCode::UNSUPPORTED_VERSION => {
                Error::new(error.code, "only a link between Vltava clusters can be reversed")
            }
            _ => error.context("cannot read the source's links"),
        })?;
    let mut results = BTreeMap::new();
    for topic in here.topics.values() {
        let names = topic.partitions.iter().map(|it| (topic.name.clone(), it.index));
        let all = names.map(|name| here.route(&name).map(|route| (name, route))).collect::<Result<Vec<_>>>()?;
        let ends = local
            .list_offsets(&all, LATEST, false)
            .await
            .into_iter()
            .map(|end| Ok(end?.0))
            .collect::<Result<Vec<_>>>()?;
        let why = match promoted
            .iter()
            .find(|it| topic.name == *it.name && it.source_id == topic.id.to_string() && !it.ends.is_empty())
        {
            Some(copy) if copy.ends == ends => None,
            Some(_) => {
                Some("it was written here after its promotion: save those records and delete it here, or exclude it")
            }
            None => Some(
                "the source has no link that has promoted it from here as planned: promote it there first, unless it has failed over",
            ),
        };
        let result = why.map_or(Ok(()), |why| Err(why.to_owned().into()));
        results.insert(topic.name.clone(), result);
    }
    Ok(results)
}
