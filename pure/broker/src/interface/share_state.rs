//! The operations, outcomes and timers of the share coordinator.

#[derive(Debug)]
pub enum Op {}

#[derive(Debug)]
pub enum Reply {}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Timer {}
