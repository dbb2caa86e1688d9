//! The latest offset of each key, within a fixed number of bytes.
//!
//! It stores whole keys, so that no collision can make a record look superseded. It has no allocation per key, so its size is
//! exact and it leaves no fragments behind.
//!
//! A full map takes about 19 bytes for each key, besides the key itself.

use std::hash::{DefaultHasher, Hasher};
use types::Offset;

/// An entry is its offset, the length of its key, and the key.
const HEAD_BYTES: usize = 12;
/// A tag and a position.
const SLOT_BYTES: usize = 5;
/// What a key needs besides its own bytes, in a table that has just doubled.
pub(super) const OVERHEAD_BYTES: usize = HEAD_BYTES + 3 * SLOT_BYTES;
/// Positions have 32 bits, and the first batch may exceed the limit.
const BYTES_MAX: usize = 1 << 30;
const FREE: u8 = 0;

/// A hash table with linear probing.
pub(super) struct KeyMap {
    entries: Vec<u8>,
    count: usize,
    /// By slot: `FREE`, or seven bits of the key's hash.
    tags: Vec<u8>,
    /// By slot: where its entry begins.
    positions: Vec<u32>,
    bytes_max: usize,
}

impl KeyMap {
    pub fn new(bytes_max: usize) -> KeyMap {
        let bytes_max = bytes_max.min(BYTES_MAX);
        // Growing would copy the entries. The pages that are never written take no memory.
        KeyMap { entries: Vec::with_capacity(bytes_max), count: 0, tags: vec![FREE], positions: vec![0], bytes_max }
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Whether this many new keys fit, with this size in total.
    pub fn has_room(&self, keys: usize, key_bytes: usize) -> bool {
        let slots = slots_for(self.count + keys).max(self.tags.len());
        self.entry_bytes_with(keys, key_bytes).saturating_add(slots.saturating_mul(SLOT_BYTES)) <= self.bytes_max
    }

    /// Prepares for inserting new keys. The map exceeds its limit only if it has no room for them.
    pub fn reserve(&mut self, keys: usize, key_bytes: usize) {
        let needed = slots_for(self.count + keys);
        if needed <= self.tags.len() {
            return;
        }
        let affordable = self.bytes_max.saturating_sub(self.entry_bytes_with(keys, key_bytes)) / SLOT_BYTES;
        // More slots than this would take the memory of the entries that could fill them.
        let entry_bytes = self.entries.len().checked_div(self.count).unwrap_or(HEAD_BYTES);
        let useful = self.bytes_max / (entry_bytes * 3 + SLOT_BYTES * 4) * 4;
        self.rebuild((2 * needed).min(affordable).min(useful).max(needed));
    }

    pub fn get(&self, key: &[u8]) -> Option<Offset> {
        let position = self.find(key).ok()?;
        Some(Offset(i64::from_ne_bytes(*self.entries[position..].first_chunk().expect("an entry has a head"))))
    }

    /// A new key must have been reserved.
    pub fn insert(&mut self, key: &[u8], offset: Offset) {
        match self.find(key) {
            Ok(position) => self.entries[position..position + 8].copy_from_slice(&offset.0.to_ne_bytes()),
            Err(free) => {
                self.count += 1;
                assert!(self.count < self.tags.len(), "a search needs a free slot to end");
                self.occupy(free, self.entries.len());
                let length = u32::try_from(key.len()).expect("a key is below 2 GiB");
                self.entries.extend_from_slice(&offset.0.to_ne_bytes());
                self.entries.extend_from_slice(&length.to_ne_bytes());
                self.entries.extend_from_slice(key);
            }
        }
    }

    fn entry_bytes_with(&self, keys: usize, key_bytes: usize) -> usize {
        self.entries.len().saturating_add(keys.saturating_mul(HEAD_BYTES)).saturating_add(key_bytes)
    }

    /// The position of the key's entry, or else the free slot and the tag for it.
    fn find(&self, key: &[u8]) -> Result<usize, (usize, u8)> {
        let mut hasher = DefaultHasher::new();
        hasher.write(key);
        let hash = hasher.finish();
        let tag = hash.to_le_bytes()[0] | 0x80;
        let scaled = (u128::from(hash) * self.tags.len() as u128) >> 64;
        let mut slot = usize::try_from(scaled).expect("it is below the number of slots");
        while self.tags[slot] != FREE {
            if self.tags[slot] == tag && self.key_at(self.positions[slot] as usize) == key {
                return Ok(self.positions[slot] as usize);
            }
            slot = if slot + 1 == self.tags.len() { 0 } else { slot + 1 };
        }
        Err((slot, tag))
    }

    fn key_at(&self, position: usize) -> &[u8] {
        let (length, rest) = self.entries[position + 8..].split_first_chunk().expect("an entry has a head");
        &rest[..u32::from_ne_bytes(*length) as usize]
    }

    fn occupy(&mut self, (slot, tag): (usize, u8), position: usize) {
        (self.tags[slot], self.positions[slot]) = (tag, u32::try_from(position).expect("the entries are below 4 GiB"));
    }

    fn rebuild(&mut self, slots: usize) {
        // The old table is freed first, so that the two never exist together.
        (self.tags, self.positions) = (Vec::new(), Vec::new());
        (self.tags, self.positions) = (vec![FREE; slots], vec![0; slots]);
        let mut position = 0;
        while position < self.entries.len() {
            let key = self.key_at(position);
            let (free, next) = (self.find(key).expect_err("keys are unique"), position + HEAD_BYTES + key.len());
            self.occupy(free, position);
            position = next;
        }
    }
}

/// A quarter of the slots stays free.
fn slots_for(keys: usize) -> usize {
    keys.saturating_add(keys / 3 + 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;
    use types::Rng;

    fn size_bytes(map: &KeyMap) -> usize {
        map.entries.len() + map.tags.capacity() + 4 * map.positions.capacity()
    }

    #[test]
    fn it_agrees_with_a_model_and_stays_within_its_limit() {
        for seed in 0..100 {
            let mut rng = Rng::new(seed);
            let mut below = |limit: u64| usize::try_from(rng.below(limit)).unwrap();
            let (bytes_max, mut model) = (100 + below(8000), BTreeMap::new());
            let mut map = KeyMap::new(bytes_max);
            for offset in (0..600).map(Offset) {
                let key = below(150).to_string().repeat(below(4)).into_bytes();
                if model.contains_key(&key) || map.has_room(1, key.len()) {
                    if !model.contains_key(&key) {
                        map.reserve(1, key.len());
                    }
                    map.insert(&key, offset);
                    model.insert(key.clone(), offset);
                }
                assert_eq!(map.get(&key), model.get(&key).copied(), "seed {seed}");
                assert!(size_bytes(&map) <= bytes_max, "seed {seed}");
            }
            assert!(model.iter().all(|(key, offset)| map.get(key) == Some(*offset)), "seed {seed}");
        }
    }

    #[test]
    fn a_key_of_eight_bytes_takes_less_than_twenty_eight() {
        let mut map = KeyMap::new(280_000);
        for key in 0..10_000_i64 {
            assert!(map.has_room(1, 8), "{key}");
            map.reserve(1, 8);
            map.insert(&key.to_be_bytes(), Offset(key));
        }
    }
}
