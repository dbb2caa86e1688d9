//! The damage that a single node detects neither at startup nor in a read: that takes another replica or a scrubber.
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

const BOTH: &[&str] = &["clean", "killed"];

const LIST: &[Entry] = &[
    // A flipped bit in a base offset, which no CRC covers.
    Entry { stops: &["killed"], targets: &["orders-0/last.log"], damages: &["flip-7"], class: Class::Stalled },
    // All files of the first segment. Retention may have removed them after the last checkpoint.
    Entry {
        stops: &["killed"],
        targets: &["events-0/first-segment", "orders-0/first-segment"],
        damages: &["missing"],
        class: Class::LostRecords,
    },
    // A consistent older copy of the only voter's metadata.
    Entry { stops: BOTH, targets: &["__cluster_metadata-0"], damages: &["older0"], class: Class::LostRecords },
    // The batch that a killed node wrote after its last checkpoint. Its loss looks like a write that never completed.
    Entry {
        stops: &["killed"],
        targets: &["events-0/last.log"],
        damages: &["cut-byte", "cut-entry", "flip-last"],
        class: Class::LostTail,
    },
];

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
