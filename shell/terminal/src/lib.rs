//! What the commands of `vltava` share: connection options, errors with exit codes, tables, progress bars and signals.

pub mod error;
pub mod guard;
pub mod java_options;
pub mod kafka;
pub mod output;
pub mod profile;
pub mod progress;
pub mod quick_build;
pub mod schema_registry;
pub mod selectors;
pub mod session;
pub mod signal;
pub mod table;
pub mod target;
