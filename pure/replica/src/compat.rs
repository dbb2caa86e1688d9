//! Former names of public items.

use crate::Replica;
use log::Disk;

impl<D: Disk> Replica<D> {
    #[deprecated(note = "renamed to `close_files`")]
    pub fn rest(&mut self) {
        self.close_files();
    }

    #[deprecated(note = "renamed to `is_checking_leadership`")]
    pub fn is_in_doubt(&self) -> bool {
        self.is_checking_leadership()
    }

    #[deprecated(note = "renamed to `segment_list`")]
    #[must_use]
    pub fn segment_fingerprints(&self) -> log::SegmentList {
        self.segment_list()
    }
}
