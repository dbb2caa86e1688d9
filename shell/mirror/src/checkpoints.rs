//! What a link remembers about each partition, stored as the committed offsets of the group `__vltava_mirror.LINK`.
//!
//! They are thereby replicated, compacted, backed up and deleted with their topic. A missing checkpoint only makes the link
//! more cautious: the position of the copy is always the log end offset.

use crate::groups::Position;
use crate::peer::Peer;
use crate::status::Evidence;
use crate::{Link, Name, Result};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use types::{Offset, Text};

const GROUP_PREFIX: &str = "__vltava_mirror.";

/// The JSON in the metadata of a committed offset.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Checkpoint {
    pub topic_id: String,
    pub stored_at_ms: i64,
    /// The log end offset here, to which the evidence refers.
    pub end: i64,
    pub evidence: Evidence,
    pub source_end: Option<i64>,
    /// The source's high watermark at the last safe point, and that point's time.
    pub safe: Option<(i64, i64)>,
    /// Where the copy ended at the promotion.
    pub final_end: Option<i64>,
    /// The last stable offset at that time. The source may have committed the transactions that were aborted here.
    pub final_stable: Option<i64>,
    /// The link has had its own retention at some time, so this copy may lack records that the source keeps.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub had_own_retention: bool,
}

pub(crate) type Checkpoints = BTreeMap<Name, Checkpoint>;

pub(crate) fn is_group(id: &str) -> bool {
    id.starts_with(GROUP_PREFIX)
}

fn group_id(link: &str) -> Text {
    format!("{GROUP_PREFIX}{link}").into()
}

pub(crate) async fn load(local: &Peer, link: &str) -> Result<Checkpoints> {
    let positions = local.positions(&local.find_group(&group_id(link), false).await?, None).await?;
    let image = local.host.image();
    let current = |(name, position): (Name, Position)| {
        let checkpoint: Checkpoint = serde_json::from_str(&position.metadata).ok()?;
        // An earlier link of this name, or an earlier topic, may have left it.
        let topic = image.mirrored_topic(&name.0).filter(|topic| topic.id.to_string() == checkpoint.topic_id)?;
        (checkpoint.final_end.is_none() || !topic.phase.is_copying()).then_some((name, checkpoint))
    };
    Ok(positions.into_iter().filter_map(current).collect())
}

pub(crate) async fn store(local: &Peer, link: &Link, checkpoints: &Checkpoints) -> Result<()> {
    if checkpoints.is_empty() {
        return Ok(());
    }
    let position = |it: &Checkpoint| Position {
        offset: Offset(it.end),
        metadata: serde_json::to_string(it).expect("it has no map").into(),
    };
    let positions = checkpoints.iter().map(|(name, it)| (name.clone(), position(it))).collect();
    let stored = local.commit(link, &local.find_group(&group_id(&link.name), false).await?, positions).await;
    stored.map_err(|error| error.context("cannot store the link's checkpoints"))
}
