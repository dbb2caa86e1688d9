//! The `quorum-state` file: the current epoch, vote and leader in Kafka's JSON format (version 1, or version 0 with
//! voter ids in a static quorum).
//!
//! It is flushed before any message reveals its content, so that a node never votes twice in one epoch.

use crate::message::ReplicaKey;
use crate::storage::PARTITION_DIRECTORY;
use crate::voters::VoterSet;
use log::{Disk, DiskResult, DynDisk, ErrorKind};
use types::{LeaderEpoch, NodeId, Uuid};

pub(crate) const NAME: &str = "quorum-state";
const BYTES_MAX: usize = 64 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ElectionState {
    pub epoch: LeaderEpoch,
    pub voted: Option<ReplicaKey>,
    pub leader: Option<NodeId>,
}

impl ElectionState {
    pub const NEW: ElectionState = ElectionState { epoch: LeaderEpoch(0), voted: None, leader: None };

    fn encode(&self, static_voters: Option<&VoterSet>) -> String {
        let id = |node: Option<NodeId>| node.map_or(-1, |node| node.0);
        let (leader, epoch, voted) = (id(self.leader), self.epoch, id(self.voted.map(|voted| voted.id)));
        let election = format!(r#""leaderId":{leader},"leaderEpoch":{epoch},"votedId":{voted}"#);
        if let Some(voters) = static_voters {
            let voters = Vec::from_iter(voters.iter().map(|voter| format!(r#"{{"voterId":{}}}"#, voter.id))).join(",");
            return format!(
                r#"{{"clusterId":"",{election},"appliedOffset":0,"currentVoters":[{voters}],"data_version":0}}"#
            );
        }
        let directory = self.voted.map_or(Uuid::ZERO, |voted| voted.directory);
        format!(r#"{{{election},"votedDirectoryId":"{directory}","data_version":1}}"#)
    }

    fn decode(text: &str) -> Option<ElectionState> {
        let version: i32 = number(text, "data_version")?;
        if !(0..=1).contains(&version) {
            return None;
        }
        let node = |name| Some(Some(NodeId(number(text, name)?)).filter(|node| node.0 >= 0));
        let directory = match version {
            0 => Uuid::ZERO,
            _ => Uuid::parse(value(text, "votedDirectoryId")?.strip_prefix('"')?.get(..22)?)?,
        };
        Some(ElectionState {
            epoch: LeaderEpoch(number(text, "leaderEpoch")?),
            voted: node("votedId")?.map(|id| ReplicaKey { id, directory }),
            leader: node("leaderId")?,
        })
    }
}

/// The text after a key. The file is flat and has no duplicate keys.
fn value<'t>(text: &'t str, name: &str) -> Option<&'t str> {
    let (_, after) = text.split_once(&format!("\"{name}\""))?;
    Some(after.trim_start().strip_prefix(':')?.trim_start())
}

fn number(text: &str, name: &str) -> Option<i32> {
    let value = value(text, name)?;
    value[..value.find([',', '}'])?].trim().parse().ok()
}

fn path() -> String {
    format!("{PARTITION_DIRECTORY}/{NAME}")
}

pub(crate) fn load(disk: &DynDisk) -> Result<ElectionState, String> {
    match disk.read_small(&path(), BYTES_MAX) {
        Ok(bytes) => std::str::from_utf8(&bytes).ok().and_then(ElectionState::decode).ok_or_else(|| {
            format!(
                "{} is corrupt, so this node's last vote is unknown. If it is the only voter, delete the file. Otherwise \
                 restore it.",
                disk.describe(&path())
            )
        }),
        Err(error) if error.kind == ErrorKind::NotFound => Ok(ElectionState::NEW),
        Err(error) => Err(error.to_string()),
    }
}

pub(crate) fn is_corrupt(disk: &DynDisk) -> bool {
    let bytes = disk.read_small(&path(), BYTES_MAX);
    bytes.is_ok_and(|bytes| std::str::from_utf8(&bytes).ok().and_then(ElectionState::decode).is_none())
}

/// The voters of a static quorum when the file was written.
pub(crate) fn static_voters(disk: &DynDisk) -> Result<Vec<NodeId>, String> {
    let bytes = match disk.read_small(&path(), BYTES_MAX) {
        Err(error) if error.kind == ErrorKind::NotFound => Vec::new(),
        read => read.map_err(|error| error.to_string())?,
    };
    Ok(String::from_utf8_lossy(&bytes).split('{').filter_map(|entry| number(entry, "voterId")).map(NodeId).collect())
}

pub(crate) fn store(disk: &DynDisk, saved: &ElectionState, static_voters: Option<&VoterSet>) -> DiskResult<()> {
    disk.write_small(&path(), saved.encode(static_voters).as_bytes(), true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_uses_kafkas_format() {
        let voted = Some(ReplicaKey { id: NodeId(3), directory: Uuid([1; 16]) });
        let saved = ElectionState { epoch: LeaderEpoch(7), voted, leader: None };
        let text = saved.encode(None);
        assert_eq!(
            text,
            r#"{"leaderId":-1,"leaderEpoch":7,"votedId":3,"votedDirectoryId":"AQEBAQEBAQEBAQEBAQEBAQ","data_version":1}"#
        );
        assert_eq!(ElectionState::decode(&text), Some(saved));
        let old = r#"{"clusterId":"","leaderId":2,"leaderEpoch":5,"votedId":-1,"appliedOffset":0,"currentVoters":[{"voterId":1}],"data_version":0}"#;
        assert_eq!(
            ElectionState::decode(old),
            Some(ElectionState { epoch: LeaderEpoch(5), voted: None, leader: Some(NodeId(2)) })
        );
        assert_eq!(ElectionState::decode(&text[..40]), None);
    }
}
