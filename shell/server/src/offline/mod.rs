//! Inspection and repair of a stopped node.

pub mod inspect;
pub(crate) mod properties;
pub(crate) mod quorum_recovery;
pub mod restore;
pub(crate) mod startup_plan;
