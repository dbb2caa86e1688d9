//! Finds damage in a log's files, and replaces it with another replica's records.
//!
//! Scrubbing verifies an open log. Everything else works on the files of a log that is closed or cannot be opened, except
//! [`Salvage`], which only reads and tolerates concurrent changes. Each step leaves files that the next survey understands,
//! so a crash needs no marker.

mod filler;
mod hole;
mod neighbors;
mod rewrite;
mod salvage;
mod scrub;
mod survey;
pub(crate) mod walk;

#[expect(deprecated, reason = "it stays exported for existing callers")]
pub use crate::compat::SegmentFingerprints;
pub use hole::{Anchor, Patch};
pub use neighbors::Neighbors;
pub use rewrite::Ending;
pub use salvage::{Salvage, Salvaged, Wanted};
pub use scrub::{Progress, Scrub, ScrubCursor, Scrubbed};
pub use survey::Survey;

use crate::{Disk, DynDisk, Error, Evidence, Recovery, SegmentList};

/// A step in the repair of a closed log.
pub struct Step<D: Disk = DynDisk> {
    /// What the log would be recovered with.
    pub recovery: Recovery<D>,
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

impl<D: Disk> Step<D> {
    pub fn run(self) -> Result<Stepped, Error> {
        let mut notes = Vec::new();
        let survey = match self.action {
            Action::Survey => Survey::take(&self.recovery, self.evidence, &self.fingerprints, &mut notes)?,
            Action::Patch(survey, patch) => rewrite::patch(&self.recovery, survey, &patch, &mut notes)?,
            Action::Finish(survey, ending) => {
                rewrite::finish((&self.recovery, self.evidence, &self.fingerprints), survey, ending, &mut notes)?
            }
        };
        Ok(Stepped { survey, notes })
    }
}
