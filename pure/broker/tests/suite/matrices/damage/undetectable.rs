//! The damage that a single node cannot detect at startup: that takes another replica or a scrubber.
//!
//! The list is exact. A listed case that does not exist, or has any other outcome, fails.

use crate::matrices::difference::Class;
use std::collections::BTreeMap;

/// Every combination of the stops, targets and damages has the class.
struct Entry {
    stops: &'static [&'static str],
    targets: &'static [&'static str],
    damages: &'static [&'static str],
    class: Class,
}

const LIST: &[Entry] = &[];

/// The class of each listed case after a stop.
pub fn cases(stop: &str) -> BTreeMap<String, Class> {
    let mut cases = BTreeMap::new();
    for entry in LIST.iter().filter(|entry| entry.stops.contains(&stop)) {
        for target in entry.targets {
            cases.extend(entry.damages.iter().map(|damage| (format!("{stop}/{target}/{damage}"), entry.class)));
        }
    }
    cases
}
