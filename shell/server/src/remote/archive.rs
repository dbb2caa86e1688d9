//! Remembers the objects that a listing has shown in a storage class that may not be readable. The library drops that field.

use serde::Deserialize;
use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Mutex, PoisonError};

/// Beyond this, every object counts as cold.
const KEYS_MAX: usize = 4 << 20;
/// Only a read shows whether such an object has a restored copy, or which tier of Intelligent-Tiering it is in.
const COLD_CLASSES: [&str; 4] = ["GLACIER", "DEEP_ARCHIVE", "INTELLIGENT_TIERING", "Archive"];

#[derive(Debug, Default)]
pub(super) struct ColdObjects {
    hasher: RandomState,
    hashes: Mutex<HashSet<u64>>,
}

/// Of S3 or Azure.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Listing {
    contents: Vec<Object>,
    blobs: Blobs,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Blobs {
    blob: Vec<Object>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Object {
    #[serde(alias = "Name")]
    key: String,
    storage_class: String,
    properties: Properties,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Properties {
    access_tier: String,
}

impl ColdObjects {
    /// The library reports a malformed listing.
    pub fn note_listing(&self, document: &[u8]) {
        let listing: Listing = quick_xml::de::from_reader(document).unwrap_or_default();
        let is_cold = |it: &&Object| {
            COLD_CLASSES.iter().any(|class| *class == it.storage_class || *class == it.properties.access_tier)
        };
        let cold = listing.contents.iter().chain(&listing.blobs.blob).filter(is_cold);
        let mut hashes = self.hashes.lock().unwrap_or_else(PoisonError::into_inner);
        if hashes.len() < KEYS_MAX {
            hashes.extend(cold.map(|it| self.hasher.hash_one(it.key.as_str())));
        }
    }

    pub fn may_contain(&self, path: &str) -> bool {
        let hashes = self.hashes.lock().unwrap_or_else(PoisonError::into_inner);
        hashes.len() >= KEYS_MAX || hashes.contains(&self.hasher.hash_one(path))
    }
}
