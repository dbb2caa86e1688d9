//! Manifests: the topics, ACLs, quotas, users, schemas and defaults of a cluster, declared in YAML.
//!
//! [`load`] reads a [`Manifest`], and a [`Cluster`] is read into a snapshot. A [`Plan`] is a pure function of the two. Nothing
//! is stored between runs, so an interrupted plan is completed by the next one.

mod cluster;
mod files;
mod model;
mod parse;
mod plan;
mod render;
mod selection;
mod settings;
mod snapshot;
mod units;
mod yaml;

pub use cluster::{Cluster, Export};
pub use files::load;
pub use model::Manifest;
pub use parse::parse;
pub use plan::{Options, Plan};
pub use render::render;
pub use selection::{Allowance, Risk, Section, Selector};
pub use snapshot::Caller;
