//! The parts of a log's state. None of them does I/O.

pub(crate) mod arrivals;
pub(crate) mod cleaning;
pub(crate) mod deletions;
pub(crate) mod durability;
pub(crate) mod gate;
pub(crate) mod open_files;
pub(crate) mod producer_schedule;
pub(crate) mod remote;
pub(crate) mod tail_cache;
pub(crate) mod verification;
