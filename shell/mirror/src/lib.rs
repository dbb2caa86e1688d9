//! Mirror links: copies topics from any Kafka cluster with their offsets, and promotes them.
//!
//! A link keeps its state in three places. Its settings and each topic's phase are in the metadata
//! (`metadata::mirror`). The position of the copy is the log end offset. What it knows about the source is in
//! `checkpoints`.
//!
//! Each broker runs a [`Worker`]. Its `copier` fetches the partitions that the broker leads. One broker also runs each link's
//! `supervisor`, which follows the source's topics, copies group offsets at safe points and carries out promotions.
//!
//! The crate is deterministic: time, tasks and connections come from a [`Host`], which the binary and the simulator implement.
//!
//! A cluster has at most 32 links, of which one copies schemas. A link has 1 to 64 connections and 24,000 bytes of
//! options, and is bound to its source's cluster id, which must differ from this cluster's. The source needs Fetch 4,
//! ListOffsets 1, Metadata 2, OffsetFetch 2, ListGroups and DescribeConfigs.
//!
//! A topic is `mirroring`, then `finishing` while `promote` waits for the final safe point. A refusal or a pause
//! returns it to `mirroring`. In `promoting` or `failing-over`, copying has ended and open transactions are aborted,
//! for which each partition needs a leader here. It then is `promoted` or `failed-over`. Until then, producing,
//! deleting records, adding partitions and changing a copied setting fail with `POLICY_VIOLATION`.

pub mod check;
mod checkpoints;
mod copier;
mod error;
mod groups;
mod host;
mod peer;
pub mod requests;
mod schemas;
pub mod status;
mod supervisor;
pub mod verify;
mod worker;

pub use error::{Error, Result};
pub use futures_util::future::LocalBoxFuture;
pub use host::{Endpoint, Host, SchemaSummary, Transport};
pub use metadata::mirror::{Link, Patterns, Phase, Promotion, Source, Spec};
pub use schemas::{SchemaId, SchemaIds};
pub use supervisor::acls::acl_record;
pub use worker::Worker;

/// A topic's name and a partition's index.
type Name = client::TopicPartition;
