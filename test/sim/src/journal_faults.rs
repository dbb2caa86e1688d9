//! The faults of a log directory's journal, none of which may lose a record. It also fills up by itself, because its files have 32 KiB,
//! and its jobs are delayed and frozen like all others.

use crate::node::Crash;
use log::journal::FILES;
use log::{Disk, ErrorKind, Fault, MemoryDisk, Operation};
use types::Rng;

/// The files that an earlier crash has left, by the index of their disk.
#[derive(Default)]
pub struct JournalFaults(Vec<(usize, &'static str, Vec<u8>)>);

impl JournalFaults {
    /// After a crash, some writes of the next run may be torn and fail. After a clean stop, an old journal may return.
    pub(crate) fn between_runs(&mut self, disks: &[MemoryDisk], crash: Crash, rng: &mut Rng) {
        let files = disks.iter().enumerate().flat_map(|(at, disk)| FILES.map(|name| (at, name, disk.exists(name))));
        let files = Vec::from_iter(files.filter(|(.., exists)| *exists));
        if files.is_empty() && crash == Crash::Stopped {
            for (at, name, bytes) in self.0.drain(..) {
                types::mark!("journal-of-earlier-run-returns");
                // The disk may be full or failing.
                drop(disks[at].write_small(name, &bytes, true));
            }
        }
        for (at, name, _) in files {
            if rng.one_in(3) {
                self.0.retain(|old| (old.0, old.1) != (at, name));
                self.0.extend(disks[at].read_small(name, usize::MAX).map(|bytes| (at, name, bytes)));
            }
            if rng.one_in(8) {
                let [after, times] = [30, 10].map(|limit| u32::try_from(rng.below(limit)).expect("small"));
                let (kind, torn_bytes) = (ErrorKind::Failed, usize::try_from(rng.below(600)).expect("small"));
                let (operation, path) = (Operation::Write, name.to_owned());
                disks[at].inject(Fault { operation, path, kind, after, times: times + 1, torn_bytes });
            }
        }
    }
}
