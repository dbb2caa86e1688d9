//! The client's access to a schema registry, the search for a cluster's own, and a codec that converts keys and values to
//! and from JSON.
//!
//! A front end makes a [`Transport`], usually an [`HttpTransport`] from [`Settings`], and from that a [`RegistryClient`] and a
//! [`Codec`]. Text from a registry is returned as it is, and is untrusted.

mod codec;
pub mod diff;
mod discovery;
mod error;

pub use codec::{Codec, Decoded, Encoder, SchemaChoice};
pub use discovery::{PORT_OFFSET, configured_addresses, discover, discover_or};
pub use error::During;
pub use schema::frame::{SchemaId, parse_uuid};
pub use schema::{Format, Schema, limits};
pub use vltava_client::schema_registry::rest::*;
pub use vltava_client::serial::Part;

#[cfg(test)]
mod tests;
