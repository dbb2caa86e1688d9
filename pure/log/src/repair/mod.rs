//! Finds damage in a log's files, and replaces it with another replica's records.
//!
//! # Problem
//!
//! Copying a damaged replica again from its leader is slow, and gives up records that only this replica may have: the leader can
//! be damaged too, somewhere else. So a repair fetches only the damaged offsets, from any replica or from the bucket. But the same
//! offsets of another replica can hold other records, if its history has diverged or it has compacted them differently.
//!
//! # Invariant
//!
//! A hole is filled only with batches that are shown to be this log's own (`hole`): their checksums match, the source has the same
//! batches on both sides or got them from the same leader, and compaction cannot have made a difference. Whatever is replaced or
//! removed is quarantined first. Each step leaves files that the next survey understands, so a crash needs no marker.
//!
//! # Steps
//!
//! | Step | Runs on | Result |
//! |---|---|---|
//! | [`Scrub`] | An open log | An error that closes the log. Recovery and reads find damage too |
//! | [`Action::Survey`] | The closed log | Its holes, each with the intact batch behind it, its [`Anchor`] |
//! | [`Salvage`] | Another replica, open or not | The intact batches that it has for a hole |
//! | [`Action::Patch`] | The closed log | The hole is filled in place |
//! | [`Action::Finish`] | The closed log | It can be opened: without its damaged tail, empty, or without what the operator gave up |
//!
//! The broker's `replicas::repair::plan` chooses the steps and the sources. A replica is copied again, from a leader that has passed a
//! scrub, if:
//!
//! - The replicas have compacted the damaged records differently, or the damaged offsets are unknown.
//! - The damage returns within ten minutes of each of two repairs that changed nothing.
//! - An earlier repair has removed over 4 MiB from the head of the damaged segment.
//! - It has the segments of another log, or is an older copy that lacks tombstones which the leader has removed.
//! - Its last batch has a later leader epoch than the leader's next one.
//!
//! # Example
//!
//! Replica A has a flipped bit in the batch of offsets 20 to 29, and B one in that of 50 to 59. There is no third copy.
//!
//! ```text
//! A   | 0..20 | damaged | 30..50 | 50..60  | 60..70 |
//! B   | 0..20 | 20..30  | 30..50 | damaged | 60..70 |
//! ```
//!
//! A's survey finds the hole 20..30, with the batch at 30 as its anchor. B returns its batch at 20, and its own batch at 30 has the
//! anchor's epoch and checksum, so both logs have the same history up to there. A writes the batch over the damaged bytes. B gets
//! 50..60 from A in the same way, and no record is lost. Had B compacted 20..30, its bytes would not have the size of the hole,
//! and A would refuse them: they could lack a tombstone that A needs. A is then copied again, once it has a leader that has passed
//! a scrub.

mod filler;
mod hole;
mod neighbors;
mod offset_gap;
mod rewrite;
mod salvage;
mod scrub;
mod sizes;
mod stored_epochs;
mod survey;

pub use crate::segment::fingerprints::Anchor;
pub use hole::Patch;
pub use neighbors::Neighbors;
pub use rewrite::Ending;
pub use salvage::{Salvage, Salvaged, Wanted};
pub use scrub::{Progress, Scrub, ScrubCursor, Scrubbed};
pub use survey::Survey;

use crate::error::Error;
use crate::recovery::Recovery;
use crate::recovery::summary::Evidence;
use crate::segment::list::SegmentList;
use types::LeaderEpoch;

/// A step in the repair of a closed log.
pub struct Step {
    /// What the log would be recovered with.
    pub recovery: Recovery,
    pub evidence: Evidence,
    /// The list that belongs to the summary in `evidence`.
    pub fingerprints: SegmentList,
    pub action: Action,
}

#[derive(Debug)]
pub enum Action {
    /// Reads the whole log.
    Survey,
    /// Writes records that [`Survey::accept`] has verified.
    Patch(Survey, Patch),
    /// Removes the remaining damage, so that the log can be opened.
    Finish(Survey, Ending),
}

/// The state of the files after a step, and messages for the operator.
#[derive(Debug)]
pub struct Stepped {
    pub survey: Survey,
    pub notes: Vec<String>,
}

impl Step {
    /// `epoch` is the partition's current leader epoch. A batch with a higher one is damaged.
    pub fn run(self, epoch: Option<LeaderEpoch>) -> Result<Stepped, Error> {
        let mut notes = Vec::new();
        let survey = match self.action {
            Action::Survey => Survey::take(&self.recovery, self.evidence, &self.fingerprints, epoch, &mut notes)?,
            Action::Patch(survey, patch) => {
                rewrite::patch(&self.recovery, self.evidence, &self.fingerprints, survey, &patch, &mut notes)?
            }
            Action::Finish(survey, ending) => {
                rewrite::finish(&self.recovery, self.evidence, &self.fingerprints, survey, ending, &mut notes)?
            }
        };
        Ok(Stepped { survey, notes })
    }
}
