//! The resources that a manifest declares. `None` leaves a value to the cluster.

use crate::selection::Section;
use operations::schemas::Definition;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use vltava_client::{Acl, Text};

pub type Settings = BTreeMap<Text, Text>;
/// The name for each entity type of a quota. `None` is the default entity.
pub type Entity = BTreeMap<Text, Option<Text>>;
pub type Limits = BTreeMap<Text, f64>;

/// The key in a manifest and Kafka's name of each entity type.
pub const ENTITY_TYPES: [(&str, &str); 3] = [("user", "user"), ("client_id", "client-id"), ("ip", "ip")];
pub const DEFAULT_ITERATIONS: i32 = 4096;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Manifest {
    pub(crate) defaults: Settings,
    pub(crate) topics: BTreeMap<Text, Topic>,
    pub(crate) users: BTreeMap<Text, User>,
    pub(crate) acls: BTreeSet<Acl>,
    pub(crate) quotas: BTreeMap<Entity, Limits>,
    /// The level of subjects without their own.
    pub(crate) compatibility: Option<String>,
    pub(crate) schemas: BTreeMap<Text, Subject>,
    /// The sections that are present, even if empty.
    pub(crate) sections: BTreeSet<Section>,
    /// The files without an end marker, which may be truncated.
    pub(crate) unterminated: Vec<PathBuf>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topic {
    pub partitions: Option<i32>,
    pub replication_factor: Option<i16>,
    pub config: Settings,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    pub password: Secret,
    pub mechanisms: BTreeSet<Text>,
    pub iterations: Option<i32>,
}

/// Where a secret is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Secret {
    Variable(Text),
    File(PathBuf),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subject {
    pub compatibility: Option<String>,
    pub mode: Option<String>,
    /// Oldest first.
    pub versions: Vec<SchemaVersion>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchemaVersion {
    pub definition: Definition,
    pub pinned: Option<Registration>,
}

/// Records refer to a schema by its id, and other schemas by its version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Registration {
    pub id: i32,
    pub version: i32,
}

impl Manifest {
    /// Whether it or its pruning concerns the schema registry.
    pub fn needs_registry(&self, options: &crate::Options) -> bool {
        !self.schemas.is_empty() || self.compatibility.is_some() || options.prunes_any(Section::Schemas)
    }
}

/// As `user=alice,client_id=*`.
pub fn entity_label(entity: &Entity) -> String {
    let part = |(key, kind): &(&str, &str)| Some(format!("{key}={}", entity.get(*kind)?.as_deref().unwrap_or("*")));
    Vec::from_iter(ENTITY_TYPES.iter().filter_map(part)).join(",")
}
