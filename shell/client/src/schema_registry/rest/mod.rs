//! A client of Confluent's schema registry API. Shared with Vltava's tools; not part of this crate's stable API.
//!
//! A [`RegistryClient`] needs a [`Transport`], usually an [`HttpTransport`] from [`Settings`]. Only `Settings` can move
//! between threads. Text from a registry is returned as it is, and is untrusted.

mod authorization;
mod cache;
mod client;
mod error;
mod http;
mod model;
mod references;
mod settings;
mod tls;
mod transport;

pub use authorization::header as authorization_header;
pub use cache::{CACHE_BYTES_MAX, Cache, ENTRY_BYTES};
pub use client::{RegistryClient, percent_encoded};
pub use error::Error;
pub use http::HttpTransport;
pub use model::{
    COMPATIBILITY_LEVELS, Definition, Found, MODES, Reference, Setting, SubjectVersion, Verdict, Version, VersionName,
};
pub use references::in_context_of;
pub use settings::{Properties, Settings, URL_PROPERTY, is_registry_property, parse_url};
pub use transport::{LocalFuture, Request, Response, Transport, TransportError};

#[cfg(test)]
mod tests;
