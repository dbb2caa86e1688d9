//! The quorum's APIs: Vote 0 to 2, BeginQuorumEpoch and EndQuorumEpoch 0 and 1, Fetch of the metadata log,
//! FetchSnapshot 0 and 1, AddRaftVoter 0 and 1, RemoveRaftVoter 0, UpdateRaftVoter 0. Shard 0 handles them all.

use super::{Outcome, Request, Shard, ShardOp, Step};
use crate::raft::{Rpc, progress};
use quorum::Response;

pub(crate) fn start<Q>(shard: &mut Shard, request: Request, body: Q) -> Step
where
    Q: Rpc + Send + 'static,
{
    let Some(call) = body.call() else {
        return Step::Close(format!("a {} request that does not name the metadata log", request.key));
    };
    let cluster_id = body.cluster_id();
    shard.health.foreign_cluster.check(&mut shard.context, cluster_id.as_ref());
    let calls = [call].into_iter().chain(progress::find(body.tagged_fields()).map(|_| progress::READ));
    let shard_op = |call| ShardOp::Quorum(Box::new(quorum::Request { cluster_id: cluster_id.clone(), call }));
    Step::all(calls.map(shard_op).collect(), move |_, outcomes| {
        let mut outcomes = outcomes.into_iter();
        let mut response = match outcomes.next().expect("each operation has an outcome") {
            Outcome::Quorum(response) => body.to_wire(*response),
            // Only while the node stops, or for a candidate whose release is too old.
            other => return Step::Close(format!("the metadata quorum is unavailable: {}", other.into_failure().0)),
        };
        if let Some(Outcome::Quorum(read)) = outcomes.next()
            && let Response::FetchSnapshot(report) = *read
        {
            *Q::tagged_fields_of(&mut response) = progress::fields(Some(report.bytes));
        }
        request.reply(&response)
    })
}
