//! One partition replica: its log, role, ISR, high watermark and delayed operations.
//!
//! All offset comparisons between replicas happen here, on the owning shard's thread. Independent of requests,
//! connections and topic names.
//!
//! Implements truncation by leader epoch (KIP-101, KIP-279, KIP-320), monotonic offsets after an election (KIP-207),
//! fetching from followers (KIP-392), ISR changes through the controller with broker epochs (KIP-497, KIP-903), and no
//! commits below `min.insync.replicas` (KIP-966).

mod append;
mod follower;
mod isr_shrink_expand;
mod lag;
mod leader;
mod offsets;
mod read;
mod remote;
mod replica;
mod role;
mod sync;
mod view;
mod waiters;

#[cfg(test)]
mod tests;

pub use crate::append::{Acks, Appended, Origin};
pub use crate::follower::{Divergence, FetchPosition, Fetched, OutOfRange};
pub use crate::isr_shrink_expand::{IsrProposal, IsrState};
pub use crate::lag::Lag;
pub use crate::offsets::{ListedOffset, OffsetSpec};
pub use crate::read::{Fetcher, Isolation, Read, Slice};
pub use crate::replica::{CheckpointOffsets, Completeness, Failure, Offline, Replica};
pub use crate::role::{Following, Leadership};
pub use crate::view::ReplicaView;
pub use crate::waiters::Fired;
