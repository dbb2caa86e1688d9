//! The quorum's APIs: Vote 0 to 2, BeginQuorumEpoch and EndQuorumEpoch 0 and 1, Fetch of the metadata log,
//! FetchSnapshot 0 and 1, AddRaftVoter 0 and 1, RemoveRaftVoter 0, UpdateRaftVoter 0. Shard 0 handles them all.

use super::{Outcome, Request, Shard, ShardOp, Step};
use crate::raft::Rpc;

pub(crate) fn start<Q>(shard: &mut Shard, request: Request, body: Q) -> Step
where
    Q: Rpc + Send + 'static,
{
    let Some(call) = body.call() else {
        return Step::Close(format!("a {} request that does not name the metadata log", request.key));
    };
    let cluster_id = body.cluster_id();
    shard.health.foreign_cluster.check(&mut shard.context, cluster_id.as_ref());
    let shard_op = ShardOp::Quorum(Box::new(quorum::Request { cluster_id, call }));
    Step::one(shard_op, move |_, outcome| match outcome {
        Outcome::Quorum(response) => request.reply(&body.to_wire(*response)),
        // Only while the node stops.
        other => Step::Close(format!("the metadata quorum is unavailable: {}", other.into_failure().0)),
    })
}
