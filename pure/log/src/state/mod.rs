//! The parts of a log's state. Each has private fields and does no I/O.

mod cleaning;
mod deletions;
mod durability;
pub(crate) mod on_demand;
mod open_files;
mod producer_schedule;
mod tail_cache;
mod verification;

pub(crate) use cleaning::Cleaning;
pub(crate) use deletions::Deletions;
pub(crate) use durability::Durability;
pub use durability::Generation;
pub(crate) use open_files::OpenFiles;
pub(crate) use producer_schedule::{Frozen, ProducerSchedule};
pub(crate) use tail_cache::TailCache;
pub(crate) use verification::Verification;
