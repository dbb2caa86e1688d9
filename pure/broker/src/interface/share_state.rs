//! The operations and timers of the share coordinator.

use coordinator::share_state::Command;
use types::{NodeId, PartitionIndex, TopicPartition};

#[derive(Debug)]
pub enum Op {
    /// For the coordinator of a partition of `__share_group_state` on this node.
    Local { partition: PartitionIndex, command: Command },
    /// For the coordinator of the command's key on whichever node, with retries.
    Call(Command),
    /// The high watermarks of partitions that another node leads.
    EndOffsets { leader: NodeId, partitions: Vec<TopicPartition> },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Timer {
    /// Snapshots and pruning.
    Coordinators,
    /// Logs that are pruned once they are flushed.
    Prune,
    /// Calls whose back-off ends.
    Retry,
}
