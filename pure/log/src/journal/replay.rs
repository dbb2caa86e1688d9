//! Writes the journal's entries back to their segments after a crash.
//!
//! It syncs nothing. The entries stay in the journal until each log's recovery has synced its segment and removed the marker, so another
//! crash only repeats the replay.

use crate::disk::dyn_disk::{DynDisk, DynFile};
use crate::disk::{Disk, DiskError, DiskFile, DiskResult, ErrorKind, Open, if_exists};
use crate::journal::FILES;
use crate::journal::durable_end::DurableEnd;
use crate::journal::frame::{self, BLOCK_BYTES, FRAME_BYTES_MAX};
use crate::journal::marker::{self, Marker};
use crate::names;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// What a replay has done.
#[derive(Debug, Default)]
pub struct Replayed {
    /// The segments that lacked something, and the size of those entries.
    pub segments: usize,
    pub bytes: u64,
    /// By the directory of the log.
    pub failed: BTreeMap<Arc<str>, DiskError>,
}

/// An index of the intact entries.
#[derive(Default)]
pub(super) struct Contents {
    files: [Option<DynFile>; 2],
    entries: BTreeMap<Marker, Vec<Place>>,
}

/// Where the bytes of an entry belong, and where the journal has them.
#[derive(Clone, Copy)]
struct Place {
    position: u32,
    length: u32,
    file: u8,
    at: u32,
}

impl Contents {
    pub(super) fn read(disk: &DynDisk) -> DiskResult<Contents> {
        let mut contents = Contents::default();
        for (index, name) in (0..).zip(FILES).filter(|(_, name)| disk.exists(name)) {
            let file = disk.open(name, Open::Read)?;
            contents.scan(index, &file)?;
            contents.files[usize::from(index)] = Some(file);
        }
        contents.entries.values_mut().for_each(|places| places.sort_by_key(|place| place.position));
        Ok(contents)
    }

    /// Tries every block, so that a torn or damaged frame hides no other.
    fn scan(&mut self, index: u8, file: &DynFile) -> DiskResult<()> {
        let length = u32::try_from(file.length()?).unwrap_or(u32::MAX) as usize;
        let (mut window, mut start) = (vec![0; length.min(4 * FRAME_BYTES_MAX)], 0);
        while start < length {
            let size = window.len().min(length - start);
            let read = file.read_at(start as u64, &mut window[..size])?;
            // A frame that begins later may end beyond the window.
            let end = if start + size == length { size } else { size - FRAME_BYTES_MAX };
            let mut at = 0;
            while at < end {
                let (frame_bytes, entries) = window[..read].get(at..).and_then(frame::parse).unwrap_or((1, Vec::new()));
                for entry in entries {
                    let [at, length] = [start + at + entry.bytes.start, entry.bytes.len()]
                        .map(|it| u32::try_from(it).expect("it is within the length"));
                    let place = Place { position: entry.position, length, file: index, at };
                    self.entries.entry(entry.marker).or_default().push(place);
                }
                at += frame_bytes.next_multiple_of(BLOCK_BYTES);
            }
            start += at;
        }
        Ok(())
    }

    pub(super) fn last_token(&self) -> Option<u64> {
        self.entries.last_key_value().map(|(marker, _)| marker.token)
    }

    /// The segments that each file has entries for.
    pub(super) fn segments(&self) -> [BTreeSet<Marker>; 2] {
        [0, 1].map(|file| {
            let own = self.entries.iter().filter(|(_, places)| places.iter().any(|place| place.file == file));
            own.map(|(marker, _)| marker.clone()).collect()
        })
    }

    /// Replays the logs whose directory `is_wanted`.
    pub(super) fn replay(&self, disk: &DynDisk, is_wanted: impl Fn(&str) -> bool) -> Replayed {
        let mut replayed = Replayed::default();
        for (marker, places) in self.entries.iter().filter(|(marker, _)| is_wanted(&marker.folder)) {
            match self.restore(disk, marker, places) {
                Ok(0) => {}
                Ok(bytes) => (replayed.segments, replayed.bytes) = (replayed.segments + 1, replayed.bytes + bytes),
                Err(error) => drop(replayed.failed.insert(marker.folder.clone(), error)),
            }
        }
        replayed
    }

    /// Returns the size of the entries that the segment lacked.
    fn restore(&self, disk: &DynDisk, marker: &Marker, places: &[Place]) -> DiskResult<u64> {
        if !marker::is_present(disk, marker)? {
            types::mark!("journal-entries-without-marker");
            return Ok(0);
        }
        // Retention may have deleted it.
        let Some(segment) = if_exists(disk.open(&marker.segment_path(), Open::Write))? else { return Ok(0) };
        let (mut length, mut lacked) = (segment.length()?, 0);
        let (mut wanted, mut found) = (Vec::new(), Vec::new());
        let position = places.iter().map(|place| place.position + place.length).max().unwrap_or(0);
        match disk.open(&DurableEnd { base: marker.base, position }.path(&marker.folder), Open::Create) {
            // The log must be readable on a full disk.
            Err(error) if error.kind == ErrorKind::Full => {}
            created => drop(created?),
        }
        for place in places.iter().filter(|place| place.length > 0) {
            let position = u64::from(place.position);
            // Damage has taken the bytes before it. Without the index, recovery reads the segment and finds the hole.
            if position > length {
                disk.remove(&names::path(&marker.folder, marker.base, names::INDEX))?;
            }
            wanted.resize(place.length as usize, 0);
            found.resize(wanted.len(), 0);
            let file = self.files[usize::from(place.file)].as_ref().expect("its entries were read");
            if file.read_at(place.at.into(), &mut wanted)? < wanted.len() {
                break;
            }
            if segment.read_at(position, &mut found)? < found.len() || found != wanted {
                types::mark!("journal-restores-segment");
                lacked += u64::from(place.length);
            }
            // After a failed write-back, the page cache has bytes that the disk lacks and that no sync would write.
            segment.write_at(position, &[&wanted])?;
            length = length.max(position + u64::from(place.length));
        }
        Ok(lacked)
    }
}
