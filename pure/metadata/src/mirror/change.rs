//! Requests to the controller that change a link.

use super::{Cut, Phase, Spec};
use crate::acl::Acl;
use crate::config::Overrides;
use types::{PartitionIndex, Text, Timestamp, TopicId, TopicPartition};

#[derive(Clone, Debug)]
pub struct Change {
    pub link: Text,
    /// The change is refused if the link has another epoch.
    pub epoch: Option<i64>,
    pub action: Action,
    pub validate_only: bool,
}

/// In the actions that take topic names, an empty list means all topics of the link.
#[derive(Clone, Debug)]
pub enum Action {
    Create(Spec),
    Alter(Spec),
    Pause,
    Resume,
    /// Starts a planned promotion.
    Promote(Vec<Text>),
    Failover(Vec<Text>),
    Remove,
    /// Creates these topics, or adds their new partitions and settings. Only brokers request this and the following actions.
    SyncTopics {
        topics: Vec<SourceTopic>,
        /// For adopted topics, when they last equalled the source.
        now: Timestamp,
    },
    /// As `SyncTopics`, for adopted topics that may have records which the source lacks. They stay stopped until `Rewind` or `Recreate`.
    AdoptDiverged {
        topics: Vec<SourceTopic>,
        since: Timestamp,
    },
    Rewind {
        topic: TopicId,
        cuts: Vec<(PartitionIndex, Cut)>,
    },
    Recreate {
        topic: TopicId,
        now: Timestamp,
    },
    /// Makes these the ACLs that the link has copied.
    SyncAcls(Vec<Acl>),
    /// Completes the current phase of a promotion.
    Advance(Vec<Text>),
    /// Cancels the planned promotion, for this reason.
    Refuse(String),
    Stop {
        partition: TopicPartition,
        reason: String,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceTopic {
    pub name: Text,
    pub id: TopicId,
    pub partitions: i32,
    pub replication_factor: i16,
    /// The values of all settings that the link controls, and the `min.insync.replicas` for a new topic.
    pub configs: Overrides,
    /// The existing topic of this name becomes the mirror, because the source's topic is a promoted copy of it.
    pub adopts: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Altered {
    pub epoch: i64,
    /// The topics or ACLs that could not be copied, and why.
    pub failures: Vec<(Text, String)>,
}

impl Action {
    #[must_use]
    pub fn is_for_operators(&self) -> bool {
        use Action::*;
        matches!(self, Create(_) | Alter(_) | Pause | Resume | Promote(_) | Failover(_) | Remove)
    }

    /// The phase to which this action moves a topic.
    pub(crate) fn next_phase(&self, phase: Phase) -> Option<Phase> {
        use super::Promotion::{Failover, Planned};
        match (self, phase) {
            (Action::Promote(_), Phase::Mirroring) => Some(Phase::Finishing),
            (Action::Refuse(_), Phase::Finishing) => Some(Phase::Mirroring),
            (Action::Failover(_), Phase::Mirroring | Phase::Finishing) => Some(Phase::Stopping(Failover)),
            (Action::Advance(_), Phase::Finishing) => Some(Phase::Stopping(Planned)),
            (Action::Advance(_), Phase::Stopping(promotion)) => Some(Phase::Promoted(promotion)),
            _ => None,
        }
    }
}
