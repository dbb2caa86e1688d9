//! StreamsGroupHeartbeat.

use super::{Disk, Request, Shard, Step};

pub(crate) fn start<D: Disk>(_: &mut Shard<D>, request: Request, _: wire::StreamsGroupHeartbeatRequest) -> Step<D> {
    Step::Close(format!("{:?} is not supported", request.key))
}
