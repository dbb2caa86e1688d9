//! Stores a log's arrivals in `vltava_arrivals`, which Kafka and earlier releases ignore, and recovers them.
//!
//! The file has the lines `copied TIME` and `arrival OFFSET TIME`, and last `crc32c HEX` of all before it. Readers ignore
//! other lines.
//!
//! A sync job writes it, so it covers the records below the recovery point. Above it, a crash may have come first, and the
//! modification time of a segment stands in. No other modification time is used, because a copy of the directory changes them.
//!
//! A full disk must still sync and shut down, so a failed write does not hold the recovery point back. Each tick retries it, and
//! until then an empty marker, which needs no data block, makes recovery use the modification times of all segments.

use crate::arrivals::precision_ms;
use crate::disk::dyn_disk::DynDisk;
use crate::disk::{Disk, DiskError, DiskFile, ErrorKind, Open};
use crate::error::Error;
use crate::log::Log;
use crate::names;
use crate::segment::leftovers::Contents;
use crate::state::arrivals::{Arrival, Arrivals};
use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::Arc;
use types::{Offset, Timestamp};

const BYTES_MAX: usize = 64 << 10;

/// The modification times of the unsynced segments by base offset, from before recovery has cut off a torn write.
pub(crate) type LastWrites = BTreeMap<Offset, Timestamp>;

/// The contents of the file, for a sync job to write.
pub(crate) struct Unwritten {
    directory: Arc<str>,
    text: String,
    version: u32,
    /// The marker may exist.
    has_failed: bool,
}

impl Unwritten {
    /// Returns the version, once it is durable.
    pub(crate) fn write(&self, disk: &DynDisk) -> Result<u32, DiskError> {
        let path = |name: &str| format!("{}/{name}", self.directory);
        let result = disk.write_small(&path(names::ARRIVALS), self.text.as_bytes(), true);
        let marker = path(names::UNWRITTEN_ARRIVALS);
        if result.is_err() {
            // If this fails too, only the retry is left.
            let _ = disk.open(&marker, Open::Create).and_then(|_| disk.sync_folder(&self.directory));
        } else if self.has_failed {
            // A marker that stays can only prolong retention.
            let _ = disk.remove(&marker);
        }
        result.map(|()| self.version)
    }
}

impl Log {
    pub(crate) fn unwritten_arrivals(&self) -> Option<Unwritten> {
        let state = self.arrival_state();
        self.has_unwritten_arrivals().then(|| Unwritten {
            directory: self.identity.folder.clone(),
            text: encode(state.copied_until, state.table.steps()),
            version: state.version,
            has_failed: state.has_failed,
        })
    }

    fn has_unwritten_arrivals(&self) -> bool {
        let state = self.arrival_state();
        state.written != Some(state.version) && self.durability.has_directory()
    }

    pub(crate) fn needs_arrivals_retry(&self) -> bool {
        self.arrival_state().has_failed && self.has_unwritten_arrivals()
    }

    /// The next tick makes a sync due. Doing that here would repeat it without a pause while the disk is full.
    pub(crate) fn arrivals_failed(&mut self) {
        self.arrival_state_mut().has_failed = true;
    }

    pub(crate) fn arrivals_written(&mut self, version: u32) {
        let state = self.arrival_state_mut();
        state.written = Some(version);
        state.has_failed = false;
        if version != self.arrival_state().version {
            self.durability.sealed_changed();
        }
    }

    /// Loads the file if it exists. It may lack the records from `uncertain_from` on.
    pub(crate) fn load_arrivals(
        &mut self,
        now: Timestamp,
        contents: &Contents,
        mut uncertain_from: Offset,
        last_writes: &LastWrites,
        notes: &mut Vec<String>,
    ) -> Result<(), Error> {
        if contents.has_unwritten_arrivals {
            let path = self.disk.describe(&self.path_of(names::ARRIVALS));
            notes.push(format!(
                "{path} could not be written; old records are retained from their segments' last change on"
            ));
            uncertain_from = Offset::ZERO;
            self.arrivals_failed();
            self.arrivals_changed();
        }
        if contents.has_arrivals {
            let path = self.path_of(names::ARRIVALS);
            let bytes = match self.disk.read_small(&path, BYTES_MAX) {
                Err(error) if error.kind == ErrorKind::TooManyFiles => return Err(error.into()),
                read => read.unwrap_or_default(),
            };
            if let Some((copied_until, steps)) = decode(&bytes) {
                self.arrival_state_mut().copied_until = copied_until;
                // The last step goes on without a write, so its end is unknown.
                self.arrivals.get_or_insert_default().table.raise(&steps, Offset::ZERO..self.end);
            } else {
                let path = self.disk.describe(&path);
                notes.push(format!("{path} is damaged; old records are retained from their segments' last change on"));
                uncertain_from = Offset::ZERO;
                self.arrivals_changed();
            }
        }
        if self.expires_by_time() { self.estimate_arrivals(now, uncertain_from, last_writes) } else { Ok(()) }
    }

    fn estimate_arrivals(&mut self, now: Timestamp, from: Offset, last_writes: &LastWrites) -> Result<(), Error> {
        let (precision_ms, known_until) = (precision_ms(&self.config), self.arrival_state().known_until());
        for at in self.segment_of(from)..self.segments.len() {
            let segment = &self.segments[at];
            let offsets = segment.base.max(from)..self.segment_end(at);
            let is_unexplained = |written: Timestamp| {
                written > known_until && written.0.saturating_sub(segment.max_timestamp.0) > precision_ms
            };
            if offsets.is_empty() || segment.bytes == 0 || segment.damage.is_some() || !is_unexplained(now) {
                continue;
            }
            let modified = match last_writes.get(&segment.base) {
                Some(time) => Some(*time),
                None => Self::partition_dir(&self.disk, &self.identity)
                    .open(segment.base, names::LOG, Open::Read)?
                    .modified(),
            };
            if let Some(written) = modified.map(|time| time.min(now)).filter(|time| is_unexplained(*time)) {
                self.raise_arrivals(&[(offsets.start, written)], offsets);
            }
        }
        Ok(())
    }
}

fn encode(copied_until: Timestamp, steps: &[Arrival]) -> String {
    let mut text = format!("copied {}\n", copied_until.0);
    for (offset, time) in steps {
        writeln!(text, "arrival {offset} {}", time.0).expect("a string takes everything");
    }
    let checksum = checksum_line(&text);
    text + &checksum
}

fn checksum_line(body: &str) -> String {
    format!("crc32c {:08x}\n", record::crc32c(body.as_bytes()))
}

fn decode(bytes: &[u8]) -> Option<(Timestamp, Vec<Arrival>)> {
    let text = std::str::from_utf8(bytes).ok()?;
    let (body, checksum) = text.split_at(text.rfind("crc32c ")?);
    if checksum != checksum_line(body) {
        return None;
    }
    let (mut copied_until, mut steps) = (Timestamp::NONE, Vec::new());
    for line in body.lines() {
        match Vec::from_iter(line.split(' '))[..] {
            ["copied", time, ..] => copied_until = Timestamp(time.parse().ok()?),
            ["arrival", offset, time, ..] => steps.push((Offset(offset.parse().ok()?), Timestamp(time.parse().ok()?))),
            _ => {}
        }
    }
    (steps.len() <= Arrivals::STEPS_MAX).then_some((copied_until, steps))
}
