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

const BOTH: &[&str] = &["clean", "killed"];
const FLIPS: &[&str] = &["flip-middle", "flip-last"];

const LIST: &[Entry] = &[
    // A flipped bit inside a batch of a closed segment, which startup does not read. Clients reject the batch by its CRC.
    Entry {
        stops: BOTH,
        targets: &["orders-0/first.log", "orders-0/middle.log", "table-0/first.log"],
        damages: FLIPS,
        class: Class::CorruptBatch,
    },
    Entry { stops: BOTH, targets: &["table-0/middle.log"], damages: &["flip-last"], class: Class::CorruptBatch },
    Entry {
        stops: &["clean"],
        targets: &["events-0/first.log", "events-0/middle.log"],
        damages: FLIPS,
        class: Class::CorruptBatch,
    },
    // After a clean shutdown, startup reads only the headers of the active segment.
    Entry {
        stops: &["clean"],
        targets: &["events-0/last.log", "orders-0/last.log"],
        damages: FLIPS,
        class: Class::CorruptBatch,
    },
    Entry { stops: &["clean"], targets: &["table-0/last.log"], damages: &["flip-last"], class: Class::CorruptBatch },
    // A flipped bit in a base offset, which no CRC covers.
    Entry {
        stops: BOTH,
        targets: &["table-0/middle.log", "table-0/last.log"],
        damages: &["flip-middle"],
        class: Class::LostRecords,
    },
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
