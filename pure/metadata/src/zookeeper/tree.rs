//! Lookups in a dump of znodes.

use serde_json::Value;
use std::collections::BTreeMap;

/// The data of each znode, by path.
pub type Tree = BTreeMap<String, Vec<u8>>;

/// The direct children of a path, with their names and data.
pub(super) fn children<'a>(tree: &'a Tree, path: &str) -> impl Iterator<Item = (&'a str, &'a [u8])> + use<'a> {
    let prefix = format!("{path}/");
    let following = tree.range(prefix.clone()..);
    let within = following.map_while(move |(node, data)| Some((node.strip_prefix(&prefix)?, data.as_slice())));
    within.filter(|(name, _)| !name.contains('/'))
}

pub(super) fn read_json(tree: &Tree, path: &str) -> Result<Value, String> {
    let data = tree.get(path).map_or(&[][..], Vec::as_slice);
    if data.is_empty() {
        return Ok(Value::Null);
    }
    serde_json::from_slice(data).map_err(|error| format!("invalid JSON in znode {path}: {error}"))
}
