//! Former names of public items.

use crate::{Disk, Log, SegmentList, names};
use types::{ProducerEpoch, ProducerId};

#[deprecated(note = "renamed to `DELETED_DIRECTORY_SUFFIX`")]
pub const DELETED_FOLDER: &str = names::DELETED_DIRECTORY_SUFFIX;

#[deprecated(note = "renamed to `SegmentList`")]
pub type SegmentFingerprints = SegmentList;

impl<D: Disk> Log<D> {
    #[deprecated(note = "renamed to `segment_list`")]
    #[must_use]
    pub fn segment_fingerprints(&self) -> SegmentList {
        self.segment_list()
    }

    #[deprecated(note = "renamed to `recall_directory`")]
    #[must_use]
    pub fn recall_folder(&self) -> String {
        self.recall_directory()
    }

    #[deprecated(note = "renamed to `cancel_verification`")]
    pub fn withdraw_question(&mut self, id: ProducerId, epoch: ProducerEpoch) {
        self.cancel_verification(id, epoch);
    }

    #[deprecated(note = "renamed to `cancel_verifications`")]
    pub fn withdraw_questions(&mut self) {
        self.cancel_verifications();
    }

    #[deprecated(note = "renamed to `close_files`")]
    pub fn rest(&mut self) {
        self.close_files();
    }

    #[deprecated(note = "renamed to `is_closing_files`")]
    #[must_use]
    pub fn is_resting(&self) -> bool {
        self.is_closing_files()
    }
}
