//! Reads and writes Kafka's ACL znodes: one per resource, grouped by resource type.

use super::tree::{Tree, children, read_json};
use crate::acl::{Acl, PatternType};
use crate::generated::{AccessControlEntryRecord, Record};
use serde_json::{Value, json};
use std::hash::Hasher;
use types::{FixedHasher, Rng, Text, Uuid};

/// Names in znodes, with their Kafka codes.
const RESOURCES: [(&str, i8); 6] =
    [("Topic", 2), ("Group", 3), ("Cluster", 4), ("TransactionalId", 5), ("DelegationToken", 6), ("User", 7)];
const OPERATIONS: [(&str, i8); 13] = [
    ("All", 2),
    ("Read", 3),
    ("Write", 4),
    ("Create", 5),
    ("Delete", 6),
    ("Alter", 7),
    ("Describe", 8),
    ("ClusterAction", 9),
    ("DescribeConfigs", 10),
    ("AlterConfigs", 11),
    ("IdempotentWrite", 12),
    ("CreateTokens", 13),
    ("DescribeTokens", 14),
];
const PERMISSIONS: [(&str, i8); 2] = [("Deny", 2), ("Allow", 3)];

const ROOTS: [(PatternType, &str); 2] =
    [(PatternType::Literal, "/kafka-acl"), (PatternType::Prefixed, "/kafka-acl-extended/prefixed")];

/// The parent znode of the ACLs with this resource type code and pattern type code.
#[must_use]
pub fn parent_znode(resource: i8, pattern: i8) -> Option<String> {
    let (_, root) = ROOTS.iter().find(|(known, _)| known.code() == pattern)?;
    let (name, _) = RESOURCES.iter().find(|(_, code)| *code == resource)?;
    Some(format!("{root}/{name}"))
}

/// Whether ZooKeeper allows a resource's name as the name of a znode.
#[must_use]
pub fn is_znode_name(name: &str) -> bool {
    let is_illegal = |c: char| c.is_control() || matches!(c, '/' | '\u{e000}'..='\u{f8ff}' | '\u{fff0}'..);
    !matches!(name, "" | "." | "..") && !name.contains(is_illegal)
}

/// The parent znodes of all ACLs.
pub fn parent_znodes() -> impl Iterator<Item = String> {
    ROOTS.iter().flat_map(|(_, root)| RESOURCES.iter().map(move |(name, _)| format!("{root}/{name}")))
}

/// A path's ancestors from the top down, followed by the path itself.
#[must_use]
pub fn with_ancestors(path: &str) -> Vec<String> {
    let ends = path.match_indices('/').map(|(at, _)| at).skip(1).chain([path.len()]);
    ends.map(|end| path[..end].to_owned()).collect()
}

/// An ACL's JSON entry in its resource's znode. `None` if Kafka before 4.0 does not know its operation or permission.
#[must_use]
pub fn entry(acl: &Acl) -> Option<Value> {
    let word =
        |known: &[(&'static str, i8)], code| known.iter().find(|(_, known)| *known == code).map(|(word, _)| *word);
    Some(json!({
        "principal": acl.principal.as_str(),
        "permissionType": word(&PERMISSIONS, acl.permission_type)?,
        "operation": word(&OPERATIONS, acl.operation)?,
        "host": acl.host.as_str(),
    }))
}

pub(super) fn import(tree: &Tree, records: &mut Vec<Record>) -> Result<(), String> {
    for (pattern, root) in ROOTS {
        for (kind, resource_type) in RESOURCES {
            for (name, _) in children(tree, &format!("{root}/{kind}")) {
                let path = format!("{root}/{kind}/{name}");
                for entry in read_json(tree, &path)?["acls"].as_array().into_iter().flatten() {
                    let code = |known: &[(&str, i8)], field: &str| {
                        let word = entry[field].as_str().unwrap_or_default();
                        let found = known.iter().find(|(name, _)| *name == word).map(|(_, code)| *code);
                        found.ok_or_else(|| format!("znode {path} has an ACL with the unknown {field} `{word}`"))
                    };
                    let text = |field: &str| Text::from(entry[field].as_str().unwrap_or_default());
                    // Every node that imports this tree must derive the same id.
                    let mut hasher = FixedHasher::default();
                    hasher.write(format!("{path} {entry}").as_bytes());
                    records.push(Record::AccessControlEntry(AccessControlEntryRecord {
                        id: Uuid::random(&mut Rng::new(hasher.finish())),
                        resource_type,
                        resource_name: Text::from(name),
                        pattern_type: pattern.code(),
                        principal: text("principal"),
                        host: text("host"),
                        operation: code(&OPERATIONS, "operation")?,
                        permission_type: code(&PERMISSIONS, "permissionType")?,
                        ..Default::default()
                    }));
                }
            }
        }
    }
    Ok(())
}
