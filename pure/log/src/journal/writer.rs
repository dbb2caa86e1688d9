//! Writes frames to the journal's two files in turn, and tracks which segments each file protects.

use crate::disk::dyn_disk::{DynDisk, DynFile};
use crate::disk::{Disk, DiskError, DiskFile, DiskResult, ErrorKind, Open};
use crate::journal::frame::{BLOCK_BYTES, FRAME_BYTES_MAX, Frame};
use crate::journal::marker::Marker;
use crate::journal::{Entry, FILES, Refusal};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(super) struct Writer {
    files: [File; 2],
    frame: Frame,
    /// The directories of the logs whose replay has failed. While there are any, the files stay as they are.
    unreplayed: BTreeSet<Arc<str>>,
    /// A job that will retire the full files has not begun yet. After a failure, that is the periodic one.
    is_retirement_requested: bool,
    /// How many files have become full since `end_period`.
    filled: u32,
    is_closed: bool,
}

#[derive(Default)]
struct File {
    state: State,
    /// The segments that its entries are for.
    segments: BTreeSet<Marker>,
}

#[derive(Default)]
enum State {
    /// It is missing, or may be overwritten.
    #[default]
    Unused,
    Active {
        file: DynFile,
        position: usize,
        length: usize,
    },
    Full,
    /// A job is syncing its segments.
    Retiring,
}

impl Writer {
    /// `segments` are those that the last run has left in each file.
    pub(super) fn new(segments: [BTreeSet<Marker>; 2], unreplayed: BTreeSet<Arc<str>>) -> Writer {
        let file = |segments: BTreeSet<Marker>| File {
            state: if segments.is_empty() { State::Unused } else { State::Full },
            segments,
        };
        let (files, frame) = (segments.map(file), Frame::default());
        Writer { files, frame, unreplayed, is_retirement_requested: false, filled: 0, is_closed: false }
    }

    pub(super) fn awaits_replay(&self, folder: &str) -> bool {
        self.unreplayed.contains(folder)
    }

    pub(super) fn replayed(&mut self, folder: &str) {
        self.unreplayed.remove(folder);
    }

    /// No recovery will complete their replay.
    pub(super) fn forget_deleted_logs(&mut self, disk: &DynDisk) {
        self.unreplayed.retain(|folder| !disk.list(folder).is_err_and(|error| error.kind == ErrorKind::NotFound));
    }

    fn is_usable(&self) -> bool {
        !self.is_closed && self.unreplayed.is_empty()
    }

    /// The entries are durable if it succeeds.
    pub(super) fn write<'a>(
        &mut self,
        disk: &DynDisk,
        entries: impl Iterator<Item = &'a Entry>,
    ) -> Result<(), Refusal> {
        if !self.is_usable() {
            return Err(Refusal::Unavailable);
        }
        let frame_bytes_max = FRAME_BYTES_MAX.min(file_bytes(disk));
        let mut markers = Vec::new();
        self.frame.clear();
        for Entry { marker, file, bytes } in entries {
            if self.frame.length_with(marker, bytes.len()) > frame_bytes_max {
                self.write_frame(disk, &mut markers)?;
            }
            if file.read_at(bytes.start.into(), self.frame.push(marker, bytes.clone()))? < bytes.len() {
                return Err(Refusal::Unavailable);
            }
            markers.push(marker);
        }
        self.write_frame(disk, &mut markers)
    }

    fn write_frame(&mut self, disk: &DynDisk, markers: &mut Vec<&Marker>) -> Result<(), Refusal> {
        if self.frame.is_empty() {
            return Ok(());
        }
        let frame_bytes = self.frame.padded_length();
        let at = self.file_with_space(disk, frame_bytes)?;
        let File { state: State::Active { file, position, length }, segments } = &mut self.files[at] else {
            unreachable!("it was just activated")
        };
        // Zeros ahead of the frame let the next ones overwrite.
        let end = match *position + frame_bytes {
            end if end <= *length => end,
            end => end.max((2 * end).min(*position + FRAME_BYTES_MAX).min(file_bytes(disk))),
        };
        file.write_durably(*position as u64, self.frame.finish(end - *position))?;
        (*position, *length) = (*position + frame_bytes, end.max(*length));
        self.frame.clear();
        for marker in markers.drain(..) {
            if !segments.contains(marker) {
                segments.insert(marker.clone());
            }
        }
        Ok(())
    }

    /// The index of the active file, which changes if that lacks the space.
    fn file_with_space(&mut self, disk: &DynDisk, bytes: usize) -> Result<usize, Refusal> {
        for (at, file) in self.files.iter_mut().enumerate() {
            match file.state {
                State::Active { position, .. } if position + bytes <= file_bytes(disk) => return Ok(at),
                State::Active { .. } => (file.state, self.filled) = (State::Full, self.filled.saturating_add(1)),
                State::Unused | State::Full | State::Retiring => {}
            }
        }
        let unused = self.files.iter().position(|file| matches!(file.state, State::Unused));
        types::mark!("journal-is-full", unused.is_none() && self.filled > 0);
        let at = unused.ok_or(Refusal::Unavailable)?;
        let file = disk.open(FILES[at], Open::Create)?;
        // Even a file that exists may be from a run that was killed before this sync.
        disk.sync_folder("")?;
        let length = usize::try_from(file.length()?).unwrap_or(usize::MAX) / BLOCK_BYTES * BLOCK_BYTES;
        self.files[at].state = State::Active { file, position: 0, length };
        Ok(at)
    }

    /// Whether the caller must start a job that retires the full files.
    pub(super) fn request_retirement(&mut self) -> bool {
        let is_needed = self.is_usable() && self.files.iter().any(|file| matches!(file.state, State::Full));
        is_needed && !std::mem::replace(&mut self.is_retirement_requested, true)
    }

    /// Ends the use of the active file, and returns true, unless both files were overwritten since the last call.
    pub(super) fn end_period(&mut self) -> bool {
        if std::mem::take(&mut self.filled) >= 2 {
            return false;
        }
        for file in self.files.iter_mut().filter(|file| matches!(file.state, State::Active { .. })) {
            file.state = State::Full;
        }
        self.frame = Frame::default();
        true
    }

    /// The segments to sync, by the index of their file. `end_retirement` must follow.
    pub(super) fn begin_retirement(&mut self) -> BTreeMap<usize, BTreeSet<Marker>> {
        self.is_retirement_requested = false;
        let is_usable = self.is_usable();
        let full = self.files.iter_mut().enumerate().filter(|(_, file)| is_usable && matches!(file.state, State::Full));
        let begin = |(at, file): (usize, &mut File)| {
            file.state = State::Retiring;
            (at, file.segments.clone())
        };
        full.map(begin).collect()
    }

    pub(super) fn end_retirement(&mut self, files: impl Iterator<Item = usize>, is_synced: bool) {
        for at in files {
            match is_synced {
                true => self.files[at] = File::default(),
                false => (self.files[at].state, self.is_retirement_requested) = (State::Full, true),
            }
        }
    }

    /// Returns whether a file is left.
    pub(super) fn delete_unused(&mut self, disk: &DynDisk) -> DiskResult<bool> {
        let is_unused = |file: &File| matches!(file.state, State::Unused);
        if self.is_usable() {
            FILES
                .iter()
                .zip(&self.files)
                .filter(|(_, file)| is_unused(file))
                .try_for_each(|(name, _)| disk.remove(name))?;
        }
        Ok(!self.is_usable() || !self.files.iter().all(is_unused))
    }

    /// Refuses all further commits. Returns the segments that must be synced before the files are deleted.
    pub(super) fn close(&mut self, disk: &DynDisk) -> DiskResult<BTreeSet<Marker>> {
        self.is_closed = true;
        if let Some(folder) = self.unreplayed.first() {
            let message = format!("the journal has records that could not be written to {}", disk.describe(folder));
            return Err(DiskError { kind: ErrorKind::Failed, message });
        }
        Ok(self.files.iter().flat_map(|file| &file.segments).cloned().collect())
    }
}

fn file_bytes(disk: &DynDisk) -> usize {
    disk.journal_file_bytes() as usize / BLOCK_BYTES * BLOCK_BYTES
}

impl From<DiskError> for Refusal {
    fn from(error: DiskError) -> Refusal {
        Refusal::Failed(error)
    }
}
