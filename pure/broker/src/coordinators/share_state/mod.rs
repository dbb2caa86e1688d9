//! The share coordinators of one shard.

use log::Disk;
use std::marker::PhantomData;

pub(crate) struct ShareState<D: Disk>(PhantomData<D>);

impl<D: Disk> Default for ShareState<D> {
    fn default() -> Self {
        ShareState(PhantomData)
    }
}
