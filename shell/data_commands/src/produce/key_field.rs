//! Takes a record's key from a field of its JSON value.

use serde_json::value::RawValue;
use std::collections::BTreeMap;
use terminal::output::some;
use terminal::table::printable;
use vltava_client::Bytes;

pub struct KeyField {
    /// A name, or names and array indexes separated by dots.
    pub path: String,
    /// Whether the key stays JSON, to be encoded with a schema.
    pub is_encoded: bool,
}

impl KeyField {
    /// A string loses its quotes, and a number keeps its digits as they are written.
    pub fn key(&self, value: &[u8]) -> Result<Bytes, String> {
        let problem = |why: &str| printable(&format!("--key-field {}: {why}", self.path));
        let json = find(value, &self.path).map_err(|why| problem(&why))?.get();
        match json.as_bytes() {
            b"null" | b"\"\"" => Err(problem("the field is null or empty")),
            [b'{' | b'[', ..] if !self.is_encoded => Err(problem("expected a string, number or boolean")),
            [b'"', ..] if !self.is_encoded => {
                serde_json::from_str::<String>(json).map(Bytes::from).map_err(|_| problem("invalid Unicode escape"))
            }
            bytes => Ok(Bytes::copy_from_slice(bytes)),
        }
    }
}

fn find<'a>(mut json: &'a [u8], mut path: &str) -> Result<&'a RawValue, String> {
    loop {
        let fields = fields(json).ok_or("expected a JSON object")?;
        // The name of a column may contain a dot.
        if let Some(found) = fields.get(path) {
            return Ok(found);
        }
        let inner = path.split_once('.').and_then(|(name, rest)| Some((fields.get(name)?.get().as_bytes(), rest)));
        (json, path) = inner.ok_or_else(|| format!("no such field among [{}]", some(fields.keys().cloned())))?;
    }
}

fn fields(json: &[u8]) -> Option<BTreeMap<String, &RawValue>> {
    serde_json::from_slice(json).ok().or_else(|| {
        let elements: Vec<&RawValue> = serde_json::from_slice(json).ok()?;
        Some(elements.into_iter().enumerate().map(|(index, element)| (index.to_string(), element)).collect())
    })
}
