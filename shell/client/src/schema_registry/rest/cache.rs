//! A map that evicts its oldest entries beyond a size in bytes.

use std::collections::{BTreeMap, VecDeque};

/// The estimated memory of the cached schemas and misses. It holds the largest schema that the limits allow.
pub const CACHE_BYTES_MAX: usize = schema::limits::PARSED_BYTES_MAX + (8 << 20);
/// The estimated memory of any entry.
pub const ENTRY_BYTES: usize = 4096;

pub struct Cache<K, V> {
    entries: BTreeMap<K, (V, usize)>,
    /// The keys, oldest first.
    order: VecDeque<K>,
    bytes: usize,
    bytes_max: usize,
}

impl<K: Ord + Clone, V> Cache<K, V> {
    pub fn new(bytes_max: usize) -> Cache<K, V> {
        Cache { entries: BTreeMap::new(), order: VecDeque::new(), bytes: 0, bytes_max }
    }

    pub fn get(&self, key: &K) -> Option<&V> {
        self.entries.get(key).map(|(value, _)| value)
    }

    pub fn insert(&mut self, key: K, value: V, bytes: usize) {
        self.bytes += bytes;
        match self.entries.insert(key.clone(), (value, bytes)) {
            Some((_, replaced)) => self.bytes -= replaced,
            None => self.order.push_back(key),
        }
        // An entry above the limit is kept alone, because it would otherwise be parsed again for every record.
        while self.bytes > self.bytes_max
            && self.order.len() > 1
            && let Some(oldest) = self.order.pop_front()
        {
            self.bytes -= self.entries.remove(&oldest).map_or(0, |(_, bytes)| bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn an_entry_above_the_limit_is_kept_until_the_next() {
        let mut cache = Cache::new(100);
        cache.insert(1, (), 500);
        assert!(cache.get(&1).is_some());
        cache.insert(2, (), 1);
        assert!(cache.get(&1).is_none() && cache.bytes == 1);
    }

    proptest! {
        #[test]
        fn the_size_is_bounded_and_a_new_entry_is_kept(inserts in prop::collection::vec((0_u8..20, 1_usize..100), 0..200)) {
            let mut cache = Cache::new(100);
            for (key, bytes) in inserts {
                let is_new = cache.get(&key).is_none();
                cache.insert(key, bytes, bytes);
                prop_assert!(!is_new || cache.get(&key) == Some(&bytes));
                prop_assert_eq!(cache.bytes, cache.entries.values().map(|(value, _)| value).sum::<usize>());
                prop_assert!(cache.bytes <= 100 && cache.order.len() == cache.entries.len());
            }
        }
    }
}
