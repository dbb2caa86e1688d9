//! InitializeShareGroupState, ReadShareGroupState, WriteShareGroupState, DeleteShareGroupState, ReadShareGroupStateSummary.

use super::{Disk, Request, Shard, Step};

pub(crate) fn start_initialize<D: Disk>(
    _: &mut Shard<D>,
    request: Request,
    _: wire::InitializeShareGroupStateRequest,
) -> Step<D> {
    Step::Close(format!("{:?} is not supported", request.key))
}

pub(crate) fn start_read<D: Disk>(_: &mut Shard<D>, request: Request, _: wire::ReadShareGroupStateRequest) -> Step<D> {
    Step::Close(format!("{:?} is not supported", request.key))
}

pub(crate) fn start_write<D: Disk>(
    _: &mut Shard<D>,
    request: Request,
    _: wire::WriteShareGroupStateRequest,
) -> Step<D> {
    Step::Close(format!("{:?} is not supported", request.key))
}

pub(crate) fn start_delete<D: Disk>(
    _: &mut Shard<D>,
    request: Request,
    _: wire::DeleteShareGroupStateRequest,
) -> Step<D> {
    Step::Close(format!("{:?} is not supported", request.key))
}

pub(crate) fn start_read_summary<D: Disk>(
    _: &mut Shard<D>,
    request: Request,
    _: wire::ReadShareGroupStateSummaryRequest,
) -> Step<D> {
    Step::Close(format!("{:?} is not supported", request.key))
}
