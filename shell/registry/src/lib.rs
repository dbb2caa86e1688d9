//! A schema registry with Confluent's REST API, whose state is in the topic `_schemas`.
//!
//! `catalog` is the state, and `api` decides each request on a snapshot of it: a response, and the records that must be
//! stored first. `store` reads and writes the topic as a Kafka client, on a thread that starts with the first request.
//!
#![cfg_attr(doc, doc = include_str!("../API.md"))]

mod access;
mod api;
mod catalog;
mod compatibility;
pub mod front;
mod handle;
pub mod import;
mod memory;
mod options;
mod records;
mod store;
mod subject;
pub mod validation;
mod worker;

pub use access::{Action, AuditEvent, Caller, Resource};
pub use api::{BODY_BYTES_MAX, error_response};
pub use catalog::{Catalog, Stored};
pub use compatibility::Compatibility;
pub use handle::Registry;
pub use options::{History, LocalFuture, Node, Options};
pub use types::memory::Budget;
