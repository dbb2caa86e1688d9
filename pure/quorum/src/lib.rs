//! The KRaft metadata quorum: pull-based Raft (KIP-595) with snapshots (KIP-630), dynamic voters (KIP-853) and
//! pre-votes (KIP-996).
//!
//! `Quorum` is the state machine of one node: `handle` takes events and `take_outputs` returns actions. It owns the log
//! `__cluster_metadata-0`, the file `quorum-state` and the disk space reserved for them. It does not interpret the
//! controller's records or encode wire messages.
//!
//! `election` and `leader` explain the protocol. Besides Kafka's files, the quorum keeps these:
//!
//! | File | Content | Module |
//! |---|---|---|
//! | `.vltava_committed` | The log's committed and synced offsets | `committed` |
//! | `.vltava_acknowledged` | How far each node has synced the committed log | `acknowledged` |
//! | `.vltava_peers` | The addresses of the other voters | `peers` |
//! | `vltava_repairing/`, `before-repair-OFFSET/` | A damaged log, during and after its repair | `damage` |
//! | `../.vltava_catching_up` | Empty. The node has joined on an empty disk, and may not vote yet | `quorum` |
//! | `../.vltava_reserve` | 512 KiB that are released when the disk is full | `reserved_space` |

mod acknowledged;
mod committed;
mod config;
mod control;
mod damage;
mod election;
mod follower;
mod interface;
mod leader;
mod lineage;
mod message;
mod offline;
mod older_copy;
mod peers;
mod quorum;
mod relocation;
mod repair;
mod reserved_space;
mod role;
mod salvage;
mod scrub;
mod snapshot;
mod snapshotting;
mod state_file;
mod storage;
mod view;
mod voter_changes;
mod voters;

pub use config::Config;
pub use damage::{REPAIRING, begin_repair};
pub use interface::{AppendError, Input, Output, Peer};
pub use message::{
    AddVoter, BeginQuorumEpoch, Call, ChangeResponse, EndQuorumEpoch, Endpoint, EpochEnd, EpochResponse, Fetch,
    FetchResponse, FetchSnapshot, FetchSnapshotResponse, LeaderView, RemoveVoter, ReplicaKey, Request, Response,
    SnapshotId, UpdateVoter, Vote, VoteResponse,
};
pub use offline::{Stored, begin_at, begin_with, read_at_rest, read_stored, remove};
pub use older_copy::ProgressReport;
pub use quorum::{CATCHING_UP, Quorum};
pub use repair::{force_voter, recorded_listener, rename_listener, voter_ids};
pub use salvage::{Salvage, SalvageConfig};
pub use scrub::{Scrub, Scrubbed};
pub use snapshot::{SnapshotWriter, WrittenSnapshot, snapshot_records};
pub use storage::Entry;
pub use view::{Description, Metrics, ReplicaView};
pub use voters::{DEFAULT_LISTENER, Voter, VoterSet};
