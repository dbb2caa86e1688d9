//! Replaces a damaged segment with the copy that the operator has put beside it, once the segment list confirms that copy.
//! Overwriting the segment with an older backup would lose the records that were appended since.

use crate::discard::{Reason, Span};
use crate::disk::dyn_disk::DynFile;
use crate::disk::{Disk, DiskFile, Open};
use crate::error::Error;
use crate::log::Log;
use crate::names;
use crate::segment::fingerprints::Head;
use crate::segment::leftovers::Contents;
use crate::segment::list::{Listed, SegmentList};
use crate::segment::{tail, walk};
use types::Now;

const TEMPORARY: &str = "tmp";

impl Log {
    pub(crate) fn restore_segments(
        &mut self,
        now: Now,
        list: &SegmentList,
        contents: &mut Contents,
        notes: &mut Vec<String>,
    ) {
        for base in std::mem::take(&mut contents.backups) {
            let end = contents.segments.iter().copied().find(|next| *next > base).unwrap_or(walk::reach(base));
            let expected = Listed { end, ..list.get(base).copied().unwrap_or(Listed::unknown(base, end)) };
            let is_sealed = list.0.last().is_some_and(|last| last.base > base);
            let backup = self.disk.describe(&names::path(&self.identity.folder, base, names::RESTORE));
            notes.push(match self.restore_segment(now, &expected, is_sealed) {
                Ok(true) => {
                    contents.include(base);
                    format!("restored a segment from {backup}")
                }
                Ok(false) => format!(
                    "ignored {backup}: it lacks the damaged records, or is from before a compaction or from another log"
                ),
                Err(error) => format!("ignored {backup}: {error}"),
            });
            // The next start removes it otherwise.
            drop(self.disk.remove(&names::path(&self.identity.folder, base, TEMPORARY)));
        }
    }

    /// Returns false if the backup is not confirmed.
    fn restore_segment(&mut self, now: Now, expected: &Listed, is_sealed: bool) -> Result<bool, Error> {
        let base = expected.base;
        let [path, backup, temporary] =
            [names::LOG, names::RESTORE, TEMPORARY].map(|suffix| names::path(&self.identity.folder, base, suffix));
        let length = |file: &DynFile| Ok::<_, Error>(u32::try_from(file.length()?).unwrap_or(u32::MAX));
        // The backup may be read-only, or a link to the original.
        let (source, copy) = (self.disk.open(&backup, Open::Read)?, self.disk.open(&temporary, Open::Create)?);
        let damaged = self.disk.exists(&path).then(|| self.disk.open(&path, Open::Read)).transpose()?;
        let (copied, found) = (length(&source)?, damaged.as_ref().map_or(Ok(0), length)?);
        tail::copy(&source, 0..copied, &copy, 0)?;
        damaged.iter().try_for_each(|damaged| tail::copy(damaged, copied..found, &copy, copied))?;
        copy.sync()?;
        let bytes = copied.max(found);
        let is_confirmed = expected.bytes.is_none_or(|size| size == bytes || size < bytes && !is_sealed)
            && !expected.head.contradicts(&Head::read(base, &copy, bytes)?)
            && walk::holds(&copy, bytes, base..expected.end, expected.digest);
        if !is_confirmed {
            return Ok(false);
        }
        let permit = self.authorize(now, Span::From(base), Reason::Repair)?;
        // The replacement is verified, and the old bytes may be unreadable.
        damaged.iter().for_each(|damaged| drop(self.quarantine_tail(damaged, 0..found, base, &permit)));
        self.disk.rename(&temporary, &path)?;
        self.disk.sync_folder(&self.identity.folder)?;
        self.disk.remove(&backup)?;
        Ok(true)
    }
}
