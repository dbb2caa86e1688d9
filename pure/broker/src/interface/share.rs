//! The operations, outcomes and timers of share partitions.

#[derive(Debug)]
pub enum Op {}

#[derive(Debug)]
pub enum Reply<F> {
    Fetched(F),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Timer {}
