//! DescribeShareGroupOffsets 0 to 1, AlterShareGroupOffsets 0 and DeleteShareGroupOffsets 0 (KIP-932).

mod alter;
mod delete;
mod describe;

pub(crate) use alter::start as start_alter;
pub(crate) use delete::start as start_delete;
pub(crate) use describe::start as start_describe;
