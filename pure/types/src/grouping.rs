//! Groups values by a key.

use std::collections::BTreeMap;

/// Collects the values of each key, in the order in which they come.
pub fn group_by<K: Ord, V>(entries: impl IntoIterator<Item = (K, V)>) -> BTreeMap<K, Vec<V>> {
    let mut groups = BTreeMap::<K, Vec<V>>::new();
    entries.into_iter().for_each(|(key, value)| groups.entry(key).or_default().push(value));
    groups
}
