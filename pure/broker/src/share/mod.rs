//! The share partitions and share sessions of one shard.

use log::Disk;
use std::marker::PhantomData;

pub(crate) struct Shares<D: Disk>(PhantomData<D>);

impl<D: Disk> Default for Shares<D> {
    fn default() -> Self {
        Shares(PhantomData)
    }
}
