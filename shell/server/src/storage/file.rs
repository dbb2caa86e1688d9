//! Implements `log::DiskFile` with positional reads and writes on a local file.

use crate::platform;
use crate::platform::descriptors::Descriptor;
use crate::storage::disk::disk_error;
use crate::storage::disk_latency::{Call, DiskLatency};
use crate::storage::write_back::PacedFile;
use broker::log::{DiskFile, DiskResult, DynFile};
use broker::types::Timestamp;
use rustix::io::{Errno, pread, pwritev};
use std::fs::File;
use std::io::{self, IoSlice};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

/// The most buffers in one vectored write (`IOV_MAX` on Linux and macOS).
const PIECES_PER_CALL_MAX: usize = 1024;
/// The distance between page cache probes: the kernel's readahead size.
const PROBE_BYTES: usize = 128 << 10;
/// The size of each read that loads a range into the page cache.
const WARM_BYTES: usize = 256 << 10;

/// Clones share the open file, which is closed with the last of them.
#[derive(Clone, Debug)]
pub struct LocalFile {
    inner: Arc<Inner>,
}

/// Identifies the content of an open file within this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    pub file: usize,
    changes: u64,
}

#[derive(Debug)]
struct Inner {
    number: usize,
    /// Completed writes and truncations, including those that failed.
    changes: AtomicU64,
    paced: Arc<PacedFile>,
    path: PathBuf,
    in_doubt: AtomicBool,
    latency: Arc<DiskLatency>,
    /// The bytes written since the last sync.
    unsynced: AtomicU64,
    /// The same file for `write_durably`, if the file system has direct I/O.
    direct: OnceLock<Option<File>>,
    _descriptor: Descriptor,
}

impl LocalFile {
    /// Borrows the file behind a handle from the broker, without allocating.
    pub(crate) fn of(file: &DynFile) -> &LocalFile {
        file.downcast_ref().expect("the server boots the broker with local disks only")
    }

    pub(crate) fn new(paced: Arc<PacedFile>, path: PathBuf, latency: Arc<DiskLatency>) -> LocalFile {
        static OPENED: AtomicUsize = AtomicUsize::new(0);
        let inner = Inner {
            number: OPENED.fetch_add(1, Relaxed),
            changes: AtomicU64::new(0),
            paced,
            path,
            in_doubt: AtomicBool::new(false),
            latency,
            unsynced: AtomicU64::new(0),
            direct: OnceLock::new(),
            _descriptor: Descriptor::by_file(),
        };
        LocalFile { inner: Arc::new(inner) }
    }

    pub(crate) fn version(&self) -> Version {
        Version { file: self.inner.number, changes: self.inner.changes.load(Relaxed) }
    }

    /// The open file itself, for sending ranges of it to a socket.
    pub(crate) fn raw(&self) -> &File {
        &self.inner.paced.file
    }

    pub(crate) fn latency(&self) -> &DiskLatency {
        &self.inner.latency
    }

    fn on<T>(&self, what: &str, result: io::Result<T>) -> DiskResult<T> {
        result.map_err(|error| disk_error(what, &self.inner.path, &error))
    }

    fn write_slices(&self, mut position: u64, mut slices: &mut [IoSlice<'_>]) -> io::Result<()> {
        self.inner.paced.check()?;
        // Empty buffers at the front would look like a write that makes no progress.
        IoSlice::advance_slices(&mut slices, 0);
        while !slices.is_empty() {
            let batch = &slices[..slices.len().min(PIECES_PER_CALL_MAX)];
            match pwritev(self.raw(), batch, position) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => {
                    position += written as u64;
                    IoSlice::advance_slices(&mut slices, written);
                }
                Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }
}

fn read_all(file: &File, position: u64, into: &mut [u8]) -> io::Result<usize> {
    let mut done = 0;
    while done < into.len() {
        match pread(file, &mut into[done..], position + done as u64) {
            Ok(0) => break,
            Ok(read) => done += read,
            Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(done)
}

impl DiskFile for LocalFile {
    fn write_at(&self, position: u64, pieces: &[&[u8]]) -> DiskResult<()> {
        let bytes = pieces.iter().map(|piece| piece.len() as u64).sum();
        self.inner.unsynced.fetch_add(bytes, Relaxed);
        let mut few = [IoSlice::new(&[]); 8];
        let result = if let Some(slots) = few.get_mut(..pieces.len()) {
            for (slot, piece) in slots.iter_mut().zip(pieces) {
                *slot = IoSlice::new(piece);
            }
            self.inner.latency.time(Call::Write, bytes, || self.write_slices(position, slots))
        } else {
            let mut many: Vec<IoSlice<'_>> = pieces.iter().map(|piece| IoSlice::new(piece)).collect();
            self.inner.latency.time(Call::Write, bytes, || self.write_slices(position, &mut many))
        };
        self.inner.paced.note_written(position..position + bytes);
        self.inner.changes.fetch_add(1, Relaxed);
        self.on("write", result)
    }

    fn write_durably(&self, position: u64, bytes: &[u8]) -> DiskResult<()> {
        let write = |direct: &File| self.inner.paced.check().and_then(|()| direct.write_all_at(bytes, position));
        let direct = self.inner.direct.get_or_init(|| platform::reopen_for_durable_writes(self.raw()));
        match direct.as_ref().map(|direct| self.inner.latency.time(Call::Sync, bytes.len() as u64, || write(direct))) {
            // The alignment may not be enough for direct I/O.
            Some(result) if !result.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::InvalidInput) => {
                self.on("write", result)
            }
            Some(_) | None => self.write_at(position, &[bytes]).and_then(|()| self.sync()),
        }
    }

    fn read_at(&self, position: u64, into: &mut [u8]) -> DiskResult<usize> {
        let result = self.inner.latency.time(Call::Read, into.len() as u64, || read_all(self.raw(), position, into));
        self.on("read", result)
    }

    fn read_uncached(&self, position: u64, into: &mut [u8]) -> DiskResult<usize> {
        match platform::read_direct(self.raw(), position, into) {
            Some(result) => self.on("read", result),
            None => self.read_at(position, into),
        }
    }

    fn is_cached(&self, position: u64, length: u64) -> bool {
        let Some(last) = position.checked_add(length).and_then(|end| end.checked_sub(1)) else { return true };
        if self.is_in_doubt() {
            return false;
        }
        (position..last).step_by(PROBE_BYTES).chain([last]).all(|at| platform::is_cached(self.raw(), at))
    }

    fn doubt(&self) {
        self.inner.in_doubt.store(true, Relaxed);
    }

    fn is_in_doubt(&self) -> bool {
        self.inner.in_doubt.load(Relaxed)
    }

    fn warm(&self, position: u64, length: u64) -> DiskResult<()> {
        let mut buffer = vec![0; WARM_BYTES.min(usize::try_from(length).unwrap_or(WARM_BYTES))];
        let end = position.saturating_add(length);
        let mut at = position;
        while at < end {
            let want = usize::try_from(end - at).unwrap_or(WARM_BYTES).min(buffer.len());
            match self.read_at(at, &mut buffer[..want])? {
                0 => break,
                read => at += read as u64,
            }
        }
        self.inner.in_doubt.store(false, Relaxed);
        Ok(())
    }

    fn length(&self) -> DiskResult<u64> {
        self.on("get the size of", self.raw().metadata().map(|metadata| metadata.len()))
    }

    fn modified(&self) -> Option<Timestamp> {
        let modified = self.raw().metadata().ok()?.modified().ok()?;
        i64::try_from(modified.duration_since(std::time::UNIX_EPOCH).ok()?.as_millis()).ok().map(Timestamp)
    }

    fn truncate(&self, length: u64) -> DiskResult<()> {
        let result = self.inner.paced.truncate(length);
        self.inner.changes.fetch_add(1, Relaxed);
        self.on("truncate", result)
    }

    fn preallocate(&self, length: u64) -> DiskResult<()> {
        self.on("reserve space for", platform::reserve(self.raw(), length))
    }

    fn sync(&self) -> DiskResult<()> {
        let bytes = self.inner.unsynced.swap(0, Relaxed);
        let result = self.inner.latency.time(Call::Sync, bytes, || self.inner.paced.sync());
        self.on("sync", result)
    }
}
