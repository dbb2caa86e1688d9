//! Files that are no longer part of the log and wait to be unlinked by a job.

use std::collections::VecDeque;
use types::Instant;

#[derive(Debug, Default)]
pub(crate) struct Deletions {
    /// Renamed segment files, from which a response may still be sending until the instant.
    delayed: VecDeque<(Instant, Vec<String>)>,
    /// Files that neither a reader nor recovery needs.
    obsolete: Vec<String>,
}

impl Deletions {
    pub(crate) fn delay(&mut self, due: Instant, paths: Vec<String>) {
        self.delayed.push_back((due, paths));
    }

    pub(crate) fn add_obsolete(&mut self, path: String) {
        self.obsolete.push(path);
    }

    pub(crate) fn next_due(&self, now: Instant) -> Option<Instant> {
        if self.obsolete.is_empty() { self.delayed.front().map(|(due, _)| *due) } else { Some(now) }
    }

    pub(crate) fn take_obsolete(&mut self) -> Vec<String> {
        std::mem::take(&mut self.obsolete)
    }

    /// The next group of files whose delay has passed.
    pub(crate) fn take_due(&mut self, now: Instant) -> Option<Vec<String>> {
        self.delayed.pop_front_if(|(due, _)| *due <= now).map(|(_, paths)| paths)
    }
}
