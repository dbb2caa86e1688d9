//! Upper estimates of the heap memory of a parsed schema's parts.

use std::collections::{BTreeMap, BTreeSet};

/// The allocator's header and rounding.
const ALLOCATION_BYTES: usize = 24;

pub fn text(text: &str) -> usize {
    // A string that was built by appending may have twice its length.
    ALLOCATION_BYTES + 2 * text.len()
}

/// Without what the items own.
pub fn list<T>(items: &Vec<T>) -> usize {
    if items.capacity() == 0 { 0 } else { ALLOCATION_BYTES + items.capacity() * size_of::<T>() }
}

/// A B-tree's node has room for 11 entries, and is at least half full unless it is the root.
pub fn tree<T>(entries: usize) -> usize {
    entries.div_ceil(5) * (ALLOCATION_BYTES + 32 + 11 * size_of::<T>())
}

/// With the keys, but without what the values own.
pub fn map<T>(map: &BTreeMap<String, T>) -> usize {
    tree::<(String, T)>(map.len()) + map.keys().map(|key| text(key)).sum::<usize>()
}

pub fn set(set: &BTreeSet<String>) -> usize {
    tree::<String>(set.len()) + set.iter().map(|key| text(key)).sum::<usize>()
}

pub fn flaws(flaws: &Vec<crate::Flaw>) -> usize {
    list(flaws) + flaws.iter().map(|flaw| text(&flaw.cause.0) + flaw.position.as_deref().map_or(0, text)).sum::<usize>()
}
