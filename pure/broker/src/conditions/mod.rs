//! Finds sick brokers, so that the controller can demote them. `metadata::condition` has what follows from that.
//!
//! | Step | Where | Module |
//! |---|---|---|
//! | Sample who is being waited for | Every shard | `sampler` |
//! | Sum that up over a window, and report it | Shard 0 | `reporter` |
//! | Probe the listeners of other brokers | Shard 0 | `probes` |
//! | Compare the brokers | The active controller | `judgement` |
//! | Demote a broker, and let it return | The active controller | `supervisor` |
//!
//! The samples come from the replication that runs anyway, so a sound cluster sends no reports.

mod health;
mod judgement;
mod probes;
mod reporter;
mod sampler;
mod supervisor;

pub(crate) use health::{describe, health_issues};
pub(crate) use probes::Probes;
pub(crate) use reporter::Reporter;
pub(crate) use sampler::Sampler;
pub(crate) use supervisor::{Supervisor, has_completed_maintenance};

/// The time between two samples of a busy shard.
const TICK_MS: u64 = crate::interface::TICK_US / 1000;
/// The time over which delays add up.
const WINDOW_MS: u64 = 10_000;
