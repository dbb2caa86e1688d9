//! A cache whose keys come from clients, bounded in entries and in bytes. It starts again empty when it is full.

use std::hash::Hash;
use types::HashMap;
use types::limits::{CACHED_AUTHORIZATIONS_MAX, CACHED_NAME_BYTES_MAX};

#[derive(Debug)]
pub(crate) struct Cache<K, V> {
    entries: HashMap<K, V>,
    name_bytes: usize,
}

impl<K, V> Default for Cache<K, V> {
    fn default() -> Self {
        Cache { entries: HashMap::default(), name_bytes: 0 }
    }
}

impl<K: Eq + Hash, V: Copy> Cache<K, V> {
    pub fn get(&self, key: &K) -> Option<V> {
        self.entries.get(key).copied()
    }

    /// `name_bytes` is the heap memory that the key keeps alive.
    pub fn insert(&mut self, key: K, value: V, name_bytes: usize) {
        if self.entries.len() >= CACHED_AUTHORIZATIONS_MAX || self.name_bytes + name_bytes > CACHED_NAME_BYTES_MAX {
            self.clear();
        }
        self.name_bytes += name_bytes;
        self.entries.insert(key, value);
    }

    pub fn clear(&mut self) {
        self.entries.clear();
        self.name_bytes = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_names_fill_it_sooner() {
        let mut cache = Cache::default();
        for key in 0..10_000 {
            cache.insert(key, (), 30_000);
            assert!(cache.get(&key).is_some() && cache.entries.len() * 30_000 <= CACHED_NAME_BYTES_MAX);
        }
    }
}
