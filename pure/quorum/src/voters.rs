//! The voter set and its history in the log.

use crate::message::{Endpoint, ReplicaKey};
use std::collections::BTreeMap;
use types::{NodeId, Offset, Text, Uuid};

/// The controller listener name if none is configured or recorded.
pub const DEFAULT_LISTENER: Text = Text::from_static("CONTROLLER");

/// One voter. A zero directory id matches any disk of the node, until the first leader learns the real one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voter {
    pub id: NodeId,
    pub directory: Uuid,
    pub endpoint: Endpoint,
}

impl Voter {
    #[must_use]
    pub fn key(&self) -> ReplicaKey {
        ReplicaKey { id: self.id, directory: self.directory }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VoterSet {
    voters: BTreeMap<NodeId, Voter>,
    listener: Text,
}

impl Default for VoterSet {
    fn default() -> VoterSet {
        VoterSet::new([])
    }
}

impl VoterSet {
    #[must_use]
    pub fn new(voters: impl IntoIterator<Item = Voter>) -> VoterSet {
        VoterSet { voters: voters.into_iter().map(|voter| (voter.id, voter)).collect(), listener: DEFAULT_LISTENER }
    }

    /// The listener name of the voters' endpoints. Kafka looks them up by `controller.listener.names`.
    #[must_use]
    pub fn listener(&self) -> &Text {
        &self.listener
    }

    /// The same voters under another listener name, if one is given.
    #[must_use]
    pub fn named(self, listener: Option<&Text>) -> VoterSet {
        VoterSet { listener: listener.cloned().unwrap_or(self.listener), voters: self.voters }
    }

    pub fn iter(&self) -> impl Iterator<Item = &Voter> {
        self.voters.values()
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.voters.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.voters.is_empty()
    }

    #[must_use]
    pub fn majority(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    #[must_use]
    pub fn get(&self, id: NodeId) -> Option<&Voter> {
        self.voters.get(&id)
    }

    /// Whether this node and directory id are a voter: the same node with a new disk has lost its votes.
    #[must_use]
    pub fn contains(&self, key: ReplicaKey) -> bool {
        self.get(key.id).is_some_and(|voter| voter.directory.is_zero() || voter.directory == key.directory)
    }

    /// The set with this voter added, replacing any with the same id.
    #[must_use]
    pub fn with(&self, voter: Voter) -> VoterSet {
        let mut voters = self.voters.clone();
        voters.insert(voter.id, voter);
        VoterSet { voters, listener: self.listener.clone() }
    }

    #[must_use]
    pub fn without(&self, id: NodeId) -> VoterSet {
        let mut voters = self.voters.clone();
        voters.remove(&id);
        VoterSet { voters, listener: self.listener.clone() }
    }
}

/// The voter sets of the log in order. The newest takes effect as soon as it is appended, committed or not.
#[derive(Clone, Debug)]
pub(crate) struct History {
    /// The snapshot's voter set, or the configured one if the log never had any.
    base: VoterSet,
    changes: Vec<(Offset, VoterSet)>,
}

impl History {
    pub fn new(base: VoterSet) -> History {
        History { base, changes: Vec::new() }
    }

    pub fn latest(&self) -> &VoterSet {
        self.changes.last().map_or(&self.base, |(_, voters)| voters)
    }

    /// The offset of the newest set, if the log has one.
    pub fn latest_offset(&self) -> Option<Offset> {
        self.changes.last().map(|(offset, _)| *offset)
    }

    /// The set in effect below `end`.
    pub fn below(&self, end: Offset) -> &VoterSet {
        self.changes.iter().rfind(|(offset, _)| *offset < end).map_or(&self.base, |(_, voters)| voters)
    }

    /// Whether the log has a voter set below `end`.
    pub fn changed_below(&self, end: Offset) -> bool {
        self.changes.first().is_some_and(|(offset, _)| *offset < end)
    }

    pub fn push(&mut self, offset: Offset, voters: VoterSet) {
        self.changes.push((offset, voters));
    }

    /// Drops the sets from `end` on, after a log truncation.
    pub fn truncate(&mut self, end: Offset) {
        self.changes.retain(|(offset, _)| *offset < end);
    }

    /// Folds the sets below `end` into the base, after a snapshot.
    pub fn fold(&mut self, end: Offset) {
        self.base = self.below(end).clone();
        self.changes.retain(|(offset, _)| *offset >= end);
    }
}
