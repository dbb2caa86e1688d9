//! Reports the topics whose `vltava.leader.rack` cannot take effect.

use super::advice::Finding;
use operations::racks::LeaderRacks;
use terminal::output::some;
use terminal::session::Session;
use vltava_client::{ClusterDescription, Overview};

pub async fn examine(session: &Session, roster: &ClusterDescription, overview: &Overview) -> Option<Finding> {
    let racks = LeaderRacks::read(session, roster, overview).await;
    let unmet = Vec::from_iter(overview.topics.iter().filter_map(|topic| {
        let rack = racks.by_topic.get(&topic.name)?;
        let is_unmet = topic.partitions.iter().any(|partition| racks.replica(&topic.name, partition).is_none());
        is_unmet.then(|| format!("{} ({rack})", topic.name))
    }));
    (!unmet.is_empty()).then(|| {
        let what = format!("partitions have no replica in their vltava.leader.rack: {}", some(unmet.into_iter()));
        Finding::note("topics", what)
            .fix("compare the rack with `vltava broker list`, then run `vltava cluster balance`")
    })
}
