//! The web console: embedded pages and the JSON API behind them.
//!
//! It is a Kafka client that acts as the signed-in user, so the cluster's ACLs, quotas and audit log apply to it. The
//! guards and the assets run on the HTTP server's thread. The API has its own thread, which starts with its first request.
//!
#![cfg_attr(doc, doc = include_str!("../API.md"))]

mod api;
mod assets;
mod audit;
mod call;
mod error;
mod front;
mod guard;
mod host_acls;
mod jobs;
mod options;
mod params;
mod proxies;
mod records;
mod reply;
mod report;
mod schemas;
mod sessions;
mod slots;
mod worker;

pub use front::{router, url};
pub use options::{
    Access, Cluster, HealthIssue, LocalAcls, LocalFuture, LocalNode, LocalRegistry, Options, Registry, Traffic,
};
pub use proxies::Proxies;
pub use sessions::random_token;

/// The parsers of untrusted input, for the fuzzer.
#[doc(hidden)]
pub mod parsers {
    pub use crate::records::cursor;
    pub use crate::records::json_field::JsonField;
    pub use http_guards::host::host_name;
}
