//! Divides the file descriptor limit between log files, connections and short-lived files.
//!
//! A log file is closed after a sync, which itself opens files. Without a reserve for those, a process at its limit
//! could never close a file again. One request can also open files faster than syncs close them, so appends wait while
//! the last descriptors are in use.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// The most descriptors reserved for short-lived files, listeners, locks and event loops.
const MOMENTARY_MAX: usize = 1024;
/// The most descriptors reserved for connections that are not open yet.
const FOR_CONNECTIONS_MAX: usize = 1024;

static FILES: AtomicUsize = AtomicUsize::new(0);
static CONNECTIONS: AtomicUsize = AtomicUsize::new(0);
static SHARES: LazyLock<Shares> = LazyLock::new(|| {
    let limit = getrlimit(Resource::Nofile).current.and_then(|limit| usize::try_from(limit).ok());
    Shares::of(limit.unwrap_or(usize::MAX))
});

/// Counts one descriptor as in use until it is dropped.
#[derive(Debug)]
pub(crate) struct Descriptor(&'static AtomicUsize);

impl Descriptor {
    fn new(of: &'static AtomicUsize) -> Descriptor {
        of.fetch_add(1, Relaxed);
        Descriptor(of)
    }

    pub fn by_file() -> Descriptor {
        Descriptor::new(&FILES)
    }

    pub fn by_connection() -> Descriptor {
        Descriptor::new(&CONNECTIONS)
    }
}

impl Drop for Descriptor {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

/// A lower open file limit causes a warning.
const OPEN_FILES_MIN: u64 = 4096;

/// Raises the soft limit on file descriptors to the hard limit.
pub(crate) fn raise_limit() {
    let limit = getrlimit(Resource::Nofile);
    // macOS grants no more than this if it reports an unlimited hard limit.
    let modest = limit.current.map(|current| current.max(10_240));
    let raise = |current| setrlimit(Resource::Nofile, Rlimit { current, maximum: limit.maximum });
    if limit.current != limit.maximum && raise(limit.maximum).is_err() && raise(modest).is_err() {
        tracing::debug!("cannot raise the open file limit above {:?}", limit.current);
    }
    if let Some(count) = getrlimit(Resource::Nofile).current.filter(|count| *count < OPEN_FILES_MIN) {
        tracing::warn!(
            "the open file limit is only {count}, so log files may be reopened often and new connections delayed; \
             raise it to at least {OPEN_FILES_MIN} (ulimit -n, or LimitNOFILE in systemd)"
        );
    }
}

/// How many log files should be closed.
pub(crate) fn files_too_many() -> usize {
    SHARES.files_too_many(FILES.load(Relaxed), CONNECTIONS.load(Relaxed))
}

/// Whether appends must wait until log files have been closed.
pub(crate) fn awaits_closing() -> bool {
    SHARES.awaits_closing(FILES.load(Relaxed), CONNECTIONS.load(Relaxed))
}

/// Whether another file or connection may be opened.
pub(crate) fn has_room() -> bool {
    FILES.load(Relaxed) + CONNECTIONS.load(Relaxed) < SHARES.both
}

#[derive(Debug, PartialEq, Eq)]
struct Shares {
    /// The limit for files and connections together.
    both: usize,
    for_connections: usize,
    /// The minimum for files, however many connections there are.
    for_files: usize,
}

impl Shares {
    fn of(limit: usize) -> Shares {
        let both = limit - (limit / 4).min(MOMENTARY_MAX);
        Shares { both, for_connections: (both / 2).min(FOR_CONNECTIONS_MAX), for_files: both / 8 }
    }

    /// Goes an eighth below the limit, so that not every newly opened file closes another. Always leaves descriptors
    /// for some more connections.
    fn files_too_many(&self, files: usize, connections: usize) -> usize {
        let for_connections = self.for_connections.max(connections + (self.both / 8).min(FOR_CONNECTIONS_MAX));
        let files_max = self.both.saturating_sub(for_connections).max(self.for_files);
        if files <= files_max { 0 } else { files - files_max + files_max / 8 }
    }

    /// The margin is for the appends that other shards have already begun, and for index files. Waiting is pointless if
    /// no file is going to be closed.
    fn awaits_closing(&self, files: usize, connections: usize) -> bool {
        let margin = (self.both / 8).min(FOR_CONNECTIONS_MAX) * 3 / 4;
        files + connections >= self.both - margin && self.files_too_many(files, connections) > 0
    }
}

#[cfg(test)]
mod tests {
    use super::Shares;

    #[test]
    fn files_yield_descriptors_to_connections_but_keep_a_minimum() {
        let shares = Shares::of(400);
        assert_eq!(shares, Shares { both: 300, for_connections: 150, for_files: 37 });
        let left = |files, connections| files - shares.files_too_many(files, connections);
        assert_eq!((left(150, 0), left(151, 0), left(262, 150)), (150, 132, 99));
        assert_eq!((left(150, 180), left(120, 180), left(150, 290)), (73, 73, 33));
        let many = Shares::of(1 << 20);
        assert_eq!(many.files_too_many(1_000_000, 5), 0);
    }

    #[test]
    fn appends_wait_before_the_last_descriptors_unless_no_file_will_be_closed() {
        let waits = |files, connections| Shares::of(400).awaits_closing(files, connections);
        assert_eq!([waits(262, 10), waits(263, 10), waits(92, 180), waits(93, 180)], [false, true, false, true]);
        assert!(!waits(30, 270));
    }
}
