//! DescribeShareGroupOffsets, AlterShareGroupOffsets, DeleteShareGroupOffsets.

use super::{Disk, Request, Shard, Step};

pub(crate) fn start_describe<D: Disk>(
    _: &mut Shard<D>,
    request: Request,
    _: wire::DescribeShareGroupOffsetsRequest,
) -> Step<D> {
    Step::Close(format!("{:?} is not supported", request.key))
}

pub(crate) fn start_alter<D: Disk>(
    _: &mut Shard<D>,
    request: Request,
    _: wire::AlterShareGroupOffsetsRequest,
) -> Step<D> {
    Step::Close(format!("{:?} is not supported", request.key))
}

pub(crate) fn start_delete<D: Disk>(
    _: &mut Shard<D>,
    request: Request,
    _: wire::DeleteShareGroupOffsetsRequest,
) -> Step<D> {
    Step::Close(format!("{:?} is not supported", request.key))
}
