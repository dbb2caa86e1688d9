//! The actual state of a cluster, as far as a plan needs it.

use crate::model::{Entity, Limits, Registration, Settings};
use metadata::acl::Authorizer;
use metadata::mirror::{Source, Spec};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;
use vltava_client::{Acl, Text};

/// Who applies the manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Caller {
    Principal(Text),
    /// The broker derives the principal from a certificate, a token or a ticket.
    #[default]
    Unknown,
    /// A starting node, with its inter-broker identity.
    Node,
}

#[derive(Debug, Default)]
pub struct Snapshot {
    pub caller: Caller,
    pub defaults: Settings,
    pub topics: BTreeMap<Text, TopicState>,
    /// Whether ACLs may hide topics or their settings from the caller.
    pub is_partial: bool,
    pub registry_topic: Option<String>,
    /// The iterations of each mechanism.
    pub users: BTreeMap<Text, BTreeMap<Text, i32>>,
    pub acls: BTreeSet<Acl>,
    /// Without an authorizer, a broker does not list the ACLs that it may still store.
    pub hides_acls: bool,
    pub authorizer: Authorizer,
    /// `allow.everyone.if.no.acl.found` may have either value. `authorizer` assumes true.
    pub hides_allows_unnamed: bool,
    /// `super.users` may be set, but Kafka does not report its value, or the caller may not describe a broker.
    pub hides_super_users: bool,
    pub quotas: BTreeMap<Entity, Limits>,
    pub compatibility: Option<String>,
    pub subjects: BTreeMap<Text, SubjectState>,
    /// Whether ACLs may hide subjects from the caller.
    pub hides_subjects: bool,
    /// The settings that are set but that a manifest cannot hold, such as sensitive ones.
    pub omitted: Vec<String>,
}

#[derive(Debug, Default)]
pub struct TopicState {
    pub partitions: i32,
    pub replication_factor: i16,
    pub overrides: Settings,
    /// The guarded settings that it has from the brokers.
    pub inherited: Settings,
}

#[derive(Debug, Default)]
pub struct SubjectState {
    pub compatibility: Option<String>,
    pub mode: Option<String>,
    pub versions: Vec<i32>,
    /// The highest version, including soft-deleted ones, or 0.
    pub last_version: i32,
    /// Where the registry has each declared version.
    pub matches: Vec<Option<Registration>>,
}

impl Snapshot {
    /// Whether a topic belongs to the brokers, a registry or a managed service: those that a mirror link never copies.
    pub fn is_internal(&self, topic: &str) -> bool {
        static EVERYTHING: LazyLock<Spec> = LazyLock::new(|| Spec::new(Source::Address(String::new())));
        self.registry_topic.as_deref() == Some(topic) || topic.starts_with('_') && !EVERYTHING.selects_topic(topic)
    }
}

impl TopicState {
    pub fn effective(&self, name: &str) -> Option<&str> {
        self.overrides.get(name).or_else(|| self.inherited.get(name)).map(Text::as_str)
    }
}
