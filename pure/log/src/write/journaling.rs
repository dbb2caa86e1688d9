//! A log's side of the [`journal`](crate::journal): which of its bytes may be committed there, and when they no longer may.

use crate::disk::Disk;
use crate::error::Error;
use crate::journal::marker::Marker;
use crate::journal::{self, Entry};
use crate::log::Log;
use crate::state::durability::Enrollment;
use types::Offset;

/// What is durable once an [`Entry`] is committed.
#[derive(Clone, Copy, Debug)]
pub struct Receipt {
    enrollment: Enrollment,
    end: Offset,
}

impl Log {
    /// Whether the journal can take everything that is not durable. Otherwise the log needs a sync of its own.
    #[must_use]
    pub fn fits_journal(&self) -> bool {
        let active = self.active_ref();
        self.durability.enrollment().is_some_and(|it| {
            it.base == active.base
                && active.file.is_some()
                && (1..=journal::entry_bytes_max(&self.disk)).contains(&active.bytes.saturating_sub(it.position))
        })
    }

    /// The bytes that are not durable, if they fit the journal.
    pub fn journal_entry(&mut self) -> Option<(Entry, Receipt)> {
        let enrollment = self.durability.enrollment().filter(|_| self.fits_journal())?;
        self.entry(enrollment, self.active_ref().bytes, self.end)
    }

    /// Whether the journal should learn that a sync has made more of the segment durable.
    #[must_use]
    pub fn has_unrecorded_sync(&self) -> bool {
        self.durability.has_unrecorded_sync() && !self.is_leaving_journal() && self.active_ref().file.is_some()
    }

    /// The entry without bytes that tells it.
    pub fn sync_entry(&mut self) -> Option<(Entry, Receipt)> {
        let enrollment = self.durability.enrollment().filter(|_| self.has_unrecorded_sync())?;
        self.entry(enrollment, enrollment.position, self.durable_offset())
    }

    /// From the durable position up to `position`, where the offset `end` begins.
    fn entry(&mut self, enrollment: Enrollment, position: u32, end: Offset) -> Option<(Entry, Receipt)> {
        let (file, reached) = (self.active_ref().file.clone()?, Enrollment { position, ..enrollment });
        self.durability.record(reached);
        let entry = Entry { marker: self.marker(enrollment), file, bytes: enrollment.position..position };
        Some((entry, Receipt { enrollment: reached, end }))
    }

    /// The entry of this receipt was committed. No effect if the log has left the journal since.
    pub fn journaled(&mut self, receipt: Receipt) {
        self.durability.journaled(receipt.enrollment, receipt.end);
    }

    /// Must precede any change of the bytes that the journal may have.
    pub(crate) fn leave_journal(&mut self) -> Result<(), Error> {
        if let Some(enrollment) = self.durability.enrollment() {
            types::mark!("truncation-leaves-journal");
            self.marker(enrollment).remove(&self.disk)?;
            self.durability.set_enrollment(None);
        }
        Ok(())
    }

    /// At a shutdown. The marker may return after a power loss, which is harmless because the segment is synced.
    pub(crate) fn remove_marker_if_synced(&mut self) -> Result<(), Error> {
        if let Some(enrollment) = self.durability.enrollment().filter(|_| self.synced_offset() >= self.end) {
            self.disk.remove(&self.marker(enrollment).path())?;
            self.durability.set_enrollment(None);
        }
        Ok(())
    }

    /// A script that frees space may delete every `*.deleted` file. The next sync then creates another marker.
    pub(crate) fn check_marker(&mut self) -> Result<(), Error> {
        match self.durability.enrollment() {
            Some(enrollment) if !self.disk.exists(&self.marker(enrollment).path()) && !self.is_leaving_journal() => {
                self.leave_journal()
            }
            Some(_) | None => Ok(()),
        }
    }

    /// The segment with the marker is sealed, so a sync is removing that, or soon will.
    fn is_leaving_journal(&self) -> bool {
        self.durability.enrollment().is_some_and(|it| it.base != self.active_ref().base)
    }

    pub(crate) fn marker(&self, enrollment: Enrollment) -> Marker {
        Marker { token: enrollment.token, base: enrollment.base, folder: self.identity.folder.clone() }
    }
}
