//! Deterministic simulation of brokers and clients in one thread, from one seed.
//!
//! Provides the clock, network, scheduler, faults, workloads and invariants. The brokers and clients are the real code,
//! observed only through their inputs and outputs.

pub mod actor;
mod actors;
mod broker;
mod clock;
mod cluster;
mod groups;
mod host;
mod journal_faults;
mod kerberos;
mod ledger;
mod mirroring;
mod mix;
pub mod network;
pub mod node;
mod oracle;
pub mod regressions;
mod replicas;
pub mod reseed;
mod runner;
mod scenario;
mod schedule;
mod schemas;
pub mod search;
mod tiered;
mod trace;
pub mod world;
pub mod zookeeper;

#[cfg(test)]
mod echo;
#[cfg(test)]
mod relay;

pub use mirroring::Paths as MirrorPaths;
pub use mix::{Coverage, Mix, Overlaps, Part};
pub use oracle::Counts;
pub use runner::{Failed, Run, Seed, attempt};
pub use scenario::{Kind, Outcome};
pub use trace::omit_messages;
