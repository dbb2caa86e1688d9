//! Replaces a damaged segment with the copy that the operator has put beside it, once the segment list confirms that copy.
//! Overwriting the segment with an older backup would lose the records that were appended since.

use crate::recovery::tail;
use crate::repair::walk;
use crate::{Disk, DiskFile, Error, Log, Open, Reason, SegmentList, Span, names};
use types::{Now, Offset};

impl<D: Disk> Log<D> {
    /// Returns a line for the operator.
    pub(crate) fn restore_segment(&mut self, now: Now, base: Offset, list: &SegmentList) -> Result<String, Error> {
        let [path, backup] =
            [names::LOG, names::RESTORE].map(|suffix| names::path(&self.identity.folder, base, suffix));
        let length = |file: &D::File| Ok::<_, Error>(u32::try_from(file.length()?).unwrap_or(u32::MAX));
        let copy = self.disk.open(&backup, Open::Write)?;
        let damaged = self.disk.exists(&path).then(|| self.disk.open(&path, Open::Read)).transpose()?;
        let (copied, found) = (length(&copy)?, damaged.as_ref().map_or(Ok(0), length)?);
        damaged.iter().try_for_each(|damaged| tail::copy(damaged, copied..found, &copy, copied))?;
        copy.sync()?;
        let bytes = copied.max(found);
        let is_confirmed = list.get(base).is_some_and(|listed| {
            let fits = |size| size == bytes || size < bytes && list.0.last() == Some(listed);
            listed.bytes.is_none_or(fits) && walk::holds(&copy, bytes, listed.digest)
        });
        if !is_confirmed {
            copy.truncate(copied.into())?;
            let why = "it lacks the damaged records, or is from before a compaction or from another log";
            return Ok(format!("ignored {}: {why}", self.disk.describe(&backup)));
        }
        let permit = self.authorize(now, Span::From(base), Reason::Repair)?;
        // The replacement is verified, and the old bytes may be unreadable.
        damaged.iter().for_each(|damaged| drop(self.quarantine_tail(damaged, 0..found, base, &permit)));
        self.disk.rename(&backup, &path)?;
        self.disk.sync_folder(&self.identity.folder)?;
        Ok(format!("restored {} from its backup", self.disk.describe(&path)))
    }
}
