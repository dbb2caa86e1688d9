//! Inspection and repair of a stopped node.

pub mod inspect;
pub(crate) mod quorum_recovery;
pub mod restore;
pub mod startup_plan;
