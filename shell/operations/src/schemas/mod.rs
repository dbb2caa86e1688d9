//! A client of Confluent's schema registry API, and a codec that converts keys and values to and from JSON with it.
//!
//! A front end makes a [`Transport`], usually an [`HttpTransport`] from [`Settings`], and from that a [`RegistryClient`] and a
//! [`Codec`]. Only `Settings` can move between threads. Text from a registry is returned as it is, and is untrusted.

mod authorization;
mod cache;
mod client;
mod codec;
pub mod diff;
mod discovery;
mod error;
mod http;
mod model;
mod references;
mod settings;
mod tls;
mod transport;

pub use authorization::header as authorization_header;
pub use client::{RegistryClient, percent_encoded};
pub use codec::{Codec, Decoded, Encoder, Part, SchemaChoice};
pub use discovery::{PORT_OFFSET, configured_addresses, discover, discover_or};
pub use error::Error;
pub use http::HttpTransport;
pub use model::{
    COMPATIBILITY_LEVELS, Definition, Found, MODES, Reference, Setting, SubjectVersion, Verdict, Version, VersionName,
};
pub use references::in_context_of;
pub use schema::frame::{SchemaId, parse_uuid};
pub use schema::{Format, Schema, limits};
pub use settings::{Settings, URL_PROPERTY, is_registry_property};
pub use transport::{LocalFuture, Request, Response, Transport, TransportError};

#[cfg(test)]
mod tests;
