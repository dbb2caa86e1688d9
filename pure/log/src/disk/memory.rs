//! An in-memory log directory for tests and the simulator. It deterministically simulates power loss, torn writes, a
//! full disk, I/O errors and bit rot.
//!
//! Directory entries behave as on a journaling file system: changes become durable in order, syncing a directory
//! persists its entries, and syncing a file does not persist its name.

use crate::disk::{Disk, DiskError, DiskFile, DiskResult, ErrorKind, Open, Space};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::Sender;
use std::sync::{Arc, MutexGuard, Weak};
use types::{Rng, Timestamp, Uuid};

const PAGE_BYTES: usize = 4096;
const SECTOR_BYTES: usize = 512;

#[expect(clippy::disallowed_types, reason = "clones of a disk are used by jobs on other threads; tests only")]
type Shared = Arc<std::sync::Mutex<State>>;

/// The kind of disk operation that a fault applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operation {
    Open,
    Read,
    Write,
    Sync,
    Rename,
    Remove,
    /// Any other change: creating or syncing a directory, truncating, preallocating, or replacing a small file.
    Change,
}

/// An error to return from operations on paths that contain `path`.
#[derive(Clone, Debug)]
pub struct Fault {
    pub operation: Operation,
    /// "" matches every path.
    pub path: String,
    pub kind: ErrorKind,
    /// How many matching operations succeed first.
    pub after: u32,
    /// How many matching operations fail after that.
    pub times: u32,
    /// How many bytes a failing write still writes.
    pub torn_bytes: usize,
}

/// How often each operation ran.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub opens: u64,
    pub writes: u64,
    pub reads: u64,
    pub syncs: u64,
    pub folder_syncs: u64,
    pub renames: u64,
    pub removes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Name {
    File(u64),
    Directory,
}

/// A change of directory entries: what each path refers to afterwards, or `None` if it was removed.
type NameChange = Vec<(String, Option<Name>)>;

#[derive(Clone, Debug, Default)]
struct Content {
    /// Shared with copies of the disk until either side writes, as is `durable`.
    live: Arc<Vec<u8>>,
    durable: Arc<Vec<u8>>,
    dirty: BTreeSet<usize>,
    cold: bool,
    modified: Option<Timestamp>,
    /// Alive while a handle is open.
    open: Weak<()>,
}

#[derive(Clone, Debug)]
struct State {
    names: BTreeMap<String, Name>,
    durable_names: BTreeMap<String, Name>,
    /// The changes that are not durable yet.
    pending: Vec<NameChange>,
    files: BTreeMap<u64, Content>,
    next_file: u64,
    /// A sweep visits every file, so it waits for as many changes.
    unswept_changes: usize,
    boot: u64,
    now: Option<Timestamp>,
    capacity_bytes: u64,
    open_files_max: usize,
    is_congested: bool,
    has_write_backlog: bool,
    faults: Vec<Fault>,
    counts: Counts,
    warmed_bytes: u64,
    rng: Rng,
    recorder: Option<Recorder>,
}

/// The destination of [`MemoryDisk::record`].
#[derive(Clone, Debug)]
struct Recorder {
    root: &'static str,
    snapshots: Sender<(String, MemoryDisk)>,
}

/// An in-memory log directory with fault injection. Clones share the same files.
#[derive(Clone, Debug)]
pub struct MemoryDisk {
    shared: Shared,
    root: &'static str,
}

/// An open file of a `MemoryDisk`.
#[derive(Clone, Debug)]
pub struct MemoryFile {
    shared: Shared,
    id: u64,
    path: Arc<str>,
    _open: Arc<()>,
}

fn error(kind: ErrorKind, path: &str, reason: &str) -> DiskError {
    DiskError { kind, message: format!("/memory/{path}: {reason}") }
}

fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(directory, _)| directory)
}

fn index(position: u64) -> usize {
    usize::try_from(position).expect("a file in memory is smaller than memory")
}

fn lock(shared: &Shared) -> MutexGuard<'_, State> {
    shared.lock().expect("no test panics while it holds the disk")
}

impl State {
    fn copy(&self) -> State {
        let mut copy = State { recorder: None, ..self.clone() };
        copy.files.values_mut().for_each(|content| content.open = Weak::new());
        copy
    }

    /// Sends a snapshot to the recorder, if there is one. Follows every step after which a crash is possible.
    fn record(&mut self, operation: &str, path: &str) {
        let Some(Recorder { root, snapshots }) = &self.recorder else { return };
        if snapshots.send((format!("{operation} {root}/{path}"), MemoryDisk::with_state(self.copy(), root))).is_err() {
            self.recorder = None;
        }
    }

    fn fault(&mut self, operation: Operation, path: &str) -> Result<(), (DiskError, usize)> {
        let Some(at) = self.faults.iter().position(|f| f.operation == operation && path.contains(f.path.as_str()))
        else {
            return Ok(());
        };
        let fault = &mut self.faults[at];
        if fault.after > 0 {
            fault.after -= 1;
            return Ok(());
        }
        let out = (error(fault.kind, path, "injected fault"), fault.torn_bytes);
        fault.times -= 1;
        if fault.times == 0 {
            self.faults.remove(at);
        }
        Err(out)
    }

    fn check(&mut self, operation: Operation, path: &str) -> DiskResult<()> {
        self.fault(operation, path).map_err(|(error, _)| error)
    }

    fn used_bytes(&self) -> u64 {
        // Removed files do not count, although a power loss may restore them.
        let named = self.names.values().filter_map(|name| match name {
            Name::File(id) => self.files.get(id),
            Name::Directory => None,
        });
        named.map(|content| content.live.len() as u64).sum()
    }

    fn free_bytes(&self) -> u64 {
        // Counting visits every file.
        if self.capacity_bytes == u64::MAX { u64::MAX } else { self.capacity_bytes.saturating_sub(self.used_bytes()) }
    }

    fn change(&mut self, after: NameChange) {
        apply(&mut self.names, &after);
        self.pending.push(after);
        self.unswept_changes += 1;
        if self.unswept_changes > self.files.len() {
            self.sweep();
        }
    }

    /// Drops the content of files that have neither a name nor an open handle.
    fn sweep(&mut self) {
        self.unswept_changes = 0;
        let mut reachable: BTreeSet<u64> = BTreeSet::new();
        let pending = self.pending.iter().flat_map(|change| change.iter().filter_map(|(_, name)| name.as_ref()));
        for name in self.names.values().chain(self.durable_names.values()).chain(pending) {
            if let Name::File(id) = name {
                reachable.insert(*id);
            }
        }
        self.files.retain(|id, content| reachable.contains(id) || content.open.strong_count() > 0);
    }

    fn file(&mut self, id: u64) -> &mut Content {
        self.files.entry(id).or_default()
    }

    fn create(&mut self, path: &str) -> DiskResult<u64> {
        let directory = parent(path);
        if !directory.is_empty() && self.names.get(directory) != Some(&Name::Directory) {
            return Err(error(ErrorKind::NotFound, path, "No such file or directory"));
        }
        let id = self.next_file;
        self.next_file += 1;
        self.files.insert(id, Content::default());
        self.change(vec![(path.to_owned(), Some(Name::File(id)))]);
        self.record("create", path);
        Ok(id)
    }

    fn sync_folder(&mut self, directory: &str) {
        let (mut kept, mut durable, mut newer) = (Vec::new(), Vec::new(), BTreeSet::new());
        // Earlier changes inside a renamed or removed directory go with it. Otherwise its old files would appear in the next
        // directory of that name.
        let mut removed = BTreeSet::new();
        for mut change in std::mem::take(&mut self.pending).into_iter().rev() {
            if change.iter().any(|(path, _)| parent(path) == directory || removed.contains(parent(path))) {
                types::mark!(
                    "unsynced-change-in-renamed-directory",
                    change.iter().all(|(path, _)| parent(path) != directory)
                );
                removed.extend(change.iter().filter(|(_, name)| name.is_none()).map(|(path, _)| path.clone()));
                newer.extend(change.iter().map(|(path, _)| path.clone()));
                durable.push(change);
            } else {
                // A later sync must not restore the previous target of a name.
                change.retain(|(path, _)| !newer.contains(path));
                kept.push(change);
            }
        }
        durable.iter().rev().for_each(|change| apply(&mut self.durable_names, change));
        self.pending = kept.into_iter().rev().collect();
        self.record("sync directory", directory);
    }

    fn lose_power(&mut self) {
        self.sweep();
        self.boot += 1;
        let keep = index(self.rng.below(self.pending.len() as u64 + 1));
        for change in std::mem::take(&mut self.pending).into_iter().take(keep) {
            apply(&mut self.durable_names, &change);
        }
        // A file is lost with its directory.
        let directories: BTreeSet<String> = self
            .durable_names
            .iter()
            .filter(|(_, name)| **name == Name::Directory)
            .map(|(path, _)| path.clone())
            .collect();
        self.durable_names.retain(|path, _| parent(path).is_empty() || directories.contains(parent(path)));
        self.names = self.durable_names.clone();
        for content in self.files.values_mut() {
            content.lose_power(&mut self.rng);
        }
        self.sweep();
    }
}

fn apply(names: &mut BTreeMap<String, Name>, after: &[(String, Option<Name>)]) {
    for (path, name) in after {
        match name {
            Some(name) => drop(names.insert(path.clone(), *name)),
            None => drop(names.remove(path)),
        }
    }
}

impl Content {
    fn write(&mut self, position: usize, bytes: &[u8]) {
        if bytes.is_empty() {
            return;
        }
        let end = position + bytes.len();
        let live = Arc::make_mut(&mut self.live);
        if live.len() < end {
            live.resize(end, 0);
        }
        live[position..end].copy_from_slice(bytes);
        self.dirty.extend(position / PAGE_BYTES..=(end - 1) / PAGE_BYTES);
    }

    fn truncate(&mut self, length: usize) {
        if length < self.live.len() {
            self.dirty.extend(length / PAGE_BYTES..=(self.live.len() - 1) / PAGE_BYTES);
        } else if length > self.live.len() {
            self.dirty.extend(self.live.len() / PAGE_BYTES..=(length - 1) / PAGE_BYTES);
        }
        Arc::make_mut(&mut self.live).resize(length, 0);
    }

    fn sync(&mut self) {
        let durable = Arc::make_mut(&mut self.durable);
        durable.resize(self.live.len(), 0);
        for page in std::mem::take(&mut self.dirty) {
            let start = (page * PAGE_BYTES).min(self.live.len());
            let end = (start + PAGE_BYTES).min(self.live.len());
            durable[start..end].copy_from_slice(&self.live[start..end]);
        }
    }

    /// Each unsynced page keeps its old or new content, or is torn at a sector boundary. The length is the old or the
    /// new one.
    fn lose_power(&mut self, rng: &mut Rng) {
        self.cold = true;
        if self.dirty.is_empty() {
            self.live = self.durable.clone();
            return;
        }
        let mut after = self.durable.to_vec();
        let length = if rng.one_in(2) { self.durable.len() } else { self.live.len() };
        after.resize(length, 0);
        for page in std::mem::take(&mut self.dirty) {
            let start = page * PAGE_BYTES;
            let take = match rng.below(3) {
                0 => 0,
                1 => PAGE_BYTES,
                _ => index(rng.below((PAGE_BYTES / SECTOR_BYTES) as u64 + 1)) * SECTOR_BYTES,
            };
            let end = (start + take).min(length).min(self.live.len());
            if start < end {
                after[start..end].copy_from_slice(&self.live[start..end]);
            }
        }
        self.durable = Arc::new(after);
        self.live = self.durable.clone();
    }
}

impl MemoryDisk {
    #[must_use]
    pub fn new(seed: u64) -> MemoryDisk {
        let state = State {
            names: BTreeMap::new(),
            durable_names: BTreeMap::new(),
            pending: Vec::new(),
            files: BTreeMap::new(),
            next_file: 0,
            unswept_changes: 0,
            boot: 1,
            now: None,
            capacity_bytes: u64::MAX,
            open_files_max: usize::MAX,
            is_congested: false,
            has_write_backlog: false,
            faults: Vec::new(),
            counts: Counts::default(),
            warmed_bytes: 0,
            rng: Rng::new(seed),
            recorder: None,
        };
        MemoryDisk::with_state(state, "/memory")
    }

    #[expect(clippy::disallowed_types, reason = "see `Shared`")]
    fn with_state(state: State, root: &'static str) -> MemoryDisk {
        MemoryDisk { shared: Arc::new(std::sync::Mutex::new(state)), root }
    }

    /// Returns an independent disk in the same state, including what is not synced yet. `seed` decides what a power loss
    /// keeps of that.
    #[must_use]
    pub fn deep_copy(&self, seed: u64) -> MemoryDisk {
        MemoryDisk::with_state(State { rng: Rng::new(seed), ..lock(&self.shared).copy() }, self.root)
    }

    /// After every successful change or sync, sends its description and a deep copy of the disk, until the receiver is
    /// dropped. Each step of `write_small` and `remove_folder` counts. Disks that share a channel keep their order.
    pub fn record(&self, snapshots: Sender<(String, MemoryDisk)>) {
        lock(&self.shared).recorder = Some(Recorder { root: self.root, snapshots });
    }

    /// Sets the root path shown in messages, to distinguish several disks.
    #[must_use]
    pub fn named(self, root: &'static str) -> MemoryDisk {
        MemoryDisk { root, ..self }
    }

    /// Simulates a power loss: unsynced data is randomly kept, lost or torn. Drop all open files first.
    pub fn lose_power(&self) {
        lock(&self.shared).lose_power();
    }

    /// Sets the capacity. A write that exceeds it is partially applied and fails with `ErrorKind::Full`.
    pub fn set_capacity_bytes(&self, bytes: u64) {
        lock(&self.shared).capacity_bytes = bytes;
    }

    /// Sets the open file limit that `files_too_many` reports against.
    pub fn set_open_files_max(&self, count: usize) {
        lock(&self.shared).open_files_max = count;
    }

    /// The modification time of the files that are written from now on. Until the first call, they have none.
    pub fn set_time(&self, now: Timestamp) {
        lock(&self.shared).now = Some(now);
    }

    pub fn set_write_backlog(&self, has_write_backlog: bool) {
        lock(&self.shared).has_write_backlog = has_write_backlog;
    }

    pub fn set_congested(&self, is_congested: bool) {
        lock(&self.shared).is_congested = is_congested;
    }

    #[must_use]
    pub fn open_files(&self) -> usize {
        lock(&self.shared).files.values().filter(|content| content.open.strong_count() > 0).count()
    }

    pub fn inject(&self, fault: Fault) {
        lock(&self.shared).faults.push(fault);
    }

    pub fn clear_faults(&self) {
        lock(&self.shared).faults.clear();
    }

    /// Flips bits of one byte, in the cache and on the disk.
    pub fn rot(&self, path: &str, position: u64, bits: u8) {
        let mut state = lock(&self.shared);
        if let Some(Name::File(id)) = state.names.get(path).copied() {
            let content = state.file(id);
            for bytes in [&mut content.live, &mut content.durable] {
                if let Some(byte) = Arc::make_mut(bytes).get_mut(index(position)) {
                    *byte ^= bits;
                }
            }
        }
    }

    /// Evicts all files from the simulated page cache.
    pub fn evict(&self) {
        lock(&self.shared).files.values_mut().for_each(|content| content.cold = true);
    }

    #[must_use]
    pub fn counts(&self) -> Counts {
        lock(&self.shared).counts
    }

    /// The bytes that were loaded into the simulated page cache.
    #[must_use]
    pub fn warmed_bytes(&self) -> u64 {
        lock(&self.shared).warmed_bytes
    }

    /// All files with their bytes, sorted by path.
    #[must_use]
    pub fn files(&self) -> Vec<(String, Vec<u8>)> {
        let state = lock(&self.shared);
        let mut out = Vec::new();
        for (path, name) in &state.names {
            if let Name::File(id) = name {
                out.push((path.clone(), state.files.get(id).map(|content| content.live.to_vec()).unwrap_or_default()));
            }
        }
        out
    }
}

impl Disk for MemoryDisk {
    type File = MemoryFile;

    fn open(&self, path: &str, how: Open) -> DiskResult<MemoryFile> {
        let mut state = lock(&self.shared);
        state.check(Operation::Open, path)?;
        state.counts.opens += 1;
        let id = match (state.names.get(path).copied(), how) {
            (Some(Name::File(id)), _) => id,
            (Some(Name::Directory), _) => return Err(error(ErrorKind::Failed, path, "Is a directory")),
            (None, Open::Create) => state.create(path)?,
            (None, Open::Read | Open::Write) => {
                return Err(error(ErrorKind::NotFound, path, "No such file or directory"));
            }
        };
        let content = state.file(id);
        let open = content.open.upgrade().unwrap_or_default();
        content.open = Arc::downgrade(&open);
        Ok(MemoryFile { shared: self.shared.clone(), id, path: path.into(), _open: open })
    }

    fn list(&self, directory: &str) -> DiskResult<Vec<String>> {
        let state = lock(&self.shared);
        if !directory.is_empty() && state.names.get(directory) != Some(&Name::Directory) {
            return Err(error(ErrorKind::NotFound, directory, "No such file or directory"));
        }
        let prefix = if directory.is_empty() { String::new() } else { format!("{directory}/") };
        let below = state.names.range(prefix.clone()..).map_while(|(path, _)| path.strip_prefix(&prefix));
        Ok(below.filter(|name| !name.contains('/')).map(str::to_owned).collect())
    }

    fn exists(&self, path: &str) -> bool {
        lock(&self.shared).names.contains_key(path)
    }

    fn create_folder(&self, path: &str) -> DiskResult<()> {
        let mut state = lock(&self.shared);
        state.check(Operation::Change, path)?;
        for (at, _) in path.match_indices('/').chain([(path.len(), "")]) {
            let directory = &path[..at];
            match state.names.get(directory) {
                Some(Name::Directory) => {}
                Some(Name::File(_)) => return Err(error(ErrorKind::AlreadyExists, directory, "Not a directory")),
                None => {
                    state.change(vec![(directory.to_owned(), Some(Name::Directory))]);
                    state.record("create directory", directory);
                }
            }
        }
        Ok(())
    }

    fn rename(&self, from: &str, to: &str) -> DiskResult<()> {
        let mut state = lock(&self.shared);
        state.check(Operation::Rename, from)?;
        state.counts.renames += 1;
        let Some(name) = state.names.get(from).copied() else {
            return Err(error(ErrorKind::NotFound, from, "No such file or directory"));
        };
        let mut after = vec![(from.to_owned(), None), (to.to_owned(), Some(name))];
        let prefix = format!("{from}/");
        for (path, name) in state.names.range(prefix.clone()..).take_while(|(path, _)| path.starts_with(&prefix)) {
            after.push((path.clone(), None));
            after.push((format!("{to}/{}", &path[prefix.len()..]), Some(*name)));
        }
        state.change(after);
        state.record("rename to", to);
        Ok(())
    }

    fn remove(&self, path: &str) -> DiskResult<()> {
        let mut state = lock(&self.shared);
        state.check(Operation::Remove, path)?;
        state.counts.removes += 1;
        if state.names.contains_key(path) {
            state.change(vec![(path.to_owned(), None)]);
            state.record("remove", path);
        }
        Ok(())
    }

    fn remove_folder(&self, path: &str) -> DiskResult<()> {
        let mut state = lock(&self.shared);
        state.check(Operation::Remove, path)?;
        state.counts.removes += 1;
        let prefix = format!("{path}/");
        let inside: Vec<String> =
            state.names.keys().filter(|name| *name == path || name.starts_with(&prefix)).cloned().collect();
        for name in inside.into_iter().rev() {
            state.change(vec![(name.clone(), None)]);
            state.record("remove", &name);
        }
        Ok(())
    }

    fn sync_folder(&self, path: &str) -> DiskResult<()> {
        let mut state = lock(&self.shared);
        state.check(Operation::Change, path)?;
        state.counts.folder_syncs += 1;
        state.sync_folder(path);
        Ok(())
    }

    fn read_small(&self, path: &str, bytes_max: usize) -> DiskResult<Vec<u8>> {
        let mut state = lock(&self.shared);
        state.check(Operation::Read, path)?;
        let Some(Name::File(id)) = state.names.get(path).copied() else {
            return Err(error(ErrorKind::NotFound, path, "No such file or directory"));
        };
        let live = &state.file(id).live;
        if live.len() > bytes_max {
            return Err(error(ErrorKind::Failed, path, "the file is larger than expected"));
        }
        Ok(live.to_vec())
    }

    fn write_small(&self, path: &str, bytes: &[u8], durable: bool) -> DiskResult<()> {
        let mut state = lock(&self.shared);
        state.check(Operation::Change, path)?;
        if state.capacity_bytes < u64::MAX && state.used_bytes() + bytes.len() as u64 > state.capacity_bytes {
            return Err(error(ErrorKind::Full, path, "No space left on device"));
        }
        let temporary = format!("{path}.tmp");
        let id = match state.names.get(&temporary).copied() {
            Some(Name::File(id)) => id,
            Some(Name::Directory) | None => state.create(&temporary)?,
        };
        state.file(id).truncate(0);
        state.file(id).write(0, bytes);
        state.record("write", &temporary);
        if durable {
            state.file(id).sync();
            state.record("sync", &temporary);
        }
        state.change(vec![(temporary, None), (path.to_owned(), Some(Name::File(id)))]);
        state.record("rename to", path);
        if durable {
            state.sync_folder(parent(path));
        }
        Ok(())
    }

    fn boot_id(&self) -> Uuid {
        let boot = lock(&self.shared).boot;
        let mut bytes = [0; 16];
        bytes[8..].copy_from_slice(&boot.to_be_bytes());
        Uuid(bytes)
    }

    fn space(&self) -> DiskResult<Space> {
        let state = lock(&self.shared);
        let total_bytes = state.capacity_bytes.min(1 << 40);
        Ok(Space { total_bytes, usable_bytes: total_bytes.saturating_sub(state.used_bytes()) })
    }

    fn has_write_backlog(&self) -> bool {
        let state = lock(&self.shared);
        state.has_write_backlog || state.is_congested
    }

    fn is_congested(&self) -> bool {
        lock(&self.shared).is_congested
    }

    fn files_too_many(&self) -> usize {
        let open_files_max = lock(&self.shared).open_files_max;
        match open_files_max {
            usize::MAX => 0,
            most => self.open_files().saturating_sub(most),
        }
    }

    fn describe(&self, path: &str) -> String {
        format!("{}/{path}", self.root)
    }
}

impl DiskFile for MemoryFile {
    fn write_at(&self, position: u64, pieces: &[&[u8]]) -> DiskResult<()> {
        let mut state = lock(&self.shared);
        state.counts.writes += 1;
        let bytes = pieces.concat();
        assert!(!bytes.is_empty(), "a write of nothing to {}: systems differ in what they make of it", self.path);
        let at = index(position);
        if let Err((error, torn)) = state.fault(Operation::Write, &self.path) {
            state.file(self.id).write(at, &bytes[..torn.min(bytes.len())]);
            return Err(error);
        }
        let grows = (at + bytes.len()).saturating_sub(state.file(self.id).live.len()) as u64;
        let free_bytes = state.free_bytes();
        if grows > free_bytes {
            let fits = bytes.len() - index(grows - free_bytes);
            state.file(self.id).write(at, &bytes[..fits]);
            return Err(error(ErrorKind::Full, &self.path, "No space left on device"));
        }
        state.file(self.id).write(at, &bytes);
        state.file(self.id).modified = state.now;
        state.record("write", &self.path);
        Ok(())
    }

    fn read_at(&self, position: u64, into: &mut [u8]) -> DiskResult<usize> {
        let mut state = lock(&self.shared);
        state.check(Operation::Read, &self.path)?;
        state.counts.reads += 1;
        let file = state.file(self.id);
        let start = index(position).min(file.live.len());
        let count = into.len().min(file.live.len() - start);
        into[..count].copy_from_slice(&file.live[start..start + count]);
        file.cold = false;
        Ok(count)
    }

    fn is_cached(&self, _position: u64, _length: u64) -> bool {
        !lock(&self.shared).file(self.id).cold
    }

    fn doubt(&self) {
        lock(&self.shared).file(self.id).cold = true;
    }

    fn is_in_doubt(&self) -> bool {
        !self.is_cached(0, 0)
    }

    fn warm(&self, _position: u64, length: u64) -> DiskResult<()> {
        let mut state = lock(&self.shared);
        state.check(Operation::Read, &self.path)?;
        state.file(self.id).cold = false;
        state.warmed_bytes += length;
        Ok(())
    }

    fn length(&self) -> DiskResult<u64> {
        Ok(lock(&self.shared).file(self.id).live.len() as u64)
    }

    fn modified(&self) -> Option<Timestamp> {
        lock(&self.shared).file(self.id).modified
    }

    fn truncate(&self, length: u64) -> DiskResult<()> {
        let mut state = lock(&self.shared);
        state.check(Operation::Change, &self.path)?;
        state.file(self.id).truncate(index(length));
        state.record("truncate", &self.path);
        Ok(())
    }

    fn preallocate(&self, length: u64) -> DiskResult<()> {
        let mut state = lock(&self.shared);
        state.check(Operation::Change, &self.path)?;
        let grows = length.saturating_sub(state.file(self.id).live.len() as u64);
        if grows > state.free_bytes() {
            return Err(error(ErrorKind::Full, &self.path, "No space left on device"));
        }
        Ok(())
    }

    fn sync(&self) -> DiskResult<()> {
        let mut state = lock(&self.shared);
        state.check(Operation::Sync, &self.path)?;
        state.counts.syncs += 1;
        state.file(self.id).sync();
        state.record("sync", &self.path);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::{Disk, DiskFile, MemoryDisk, Open};

    #[test]
    fn a_deep_copy_is_independent_and_can_lose_its_unsynced_data() {
        let disk = MemoryDisk::new(1);
        disk.write_small("a", b"old", true).unwrap();
        let file = disk.open("a", Open::Write).unwrap();
        file.write_at(0, &[b"new"]).unwrap();
        let copies: Vec<_> = (0..20).map(|seed| disk.deep_copy(seed)).collect();
        file.write_at(0, &[b"own"]).unwrap();
        file.sync().unwrap();
        assert!(copies.iter().all(|copy| copy.open_files() == 0 && copy.read_small("a", 3).unwrap() == b"new"));
        copies.iter().for_each(MemoryDisk::lose_power);
        let kept: std::collections::BTreeSet<_> = copies.iter().map(|copy| copy.read_small("a", 3).unwrap()).collect();
        assert_eq!(Vec::from_iter(kept), [b"new", b"old"]);
        assert_eq!(disk.read_small("a", 3).unwrap(), b"own");
    }

    #[test]
    fn a_recording_has_every_step_of_all_disks_in_order() {
        let (one, other) = (MemoryDisk::new(1).named("/one"), MemoryDisk::new(2).named("/other"));
        let (sender, snapshots) = std::sync::mpsc::channel();
        one.record(sender.clone());
        other.record(sender);
        one.create_folder("d").unwrap();
        other.write_small("a", b"x", true).unwrap();
        one.remove_folder("d").unwrap();
        let steps = snapshots.try_iter().map(|(step, disk)| format!("{step}: {}", disk.list("").unwrap().join(" ")));
        let expected = [
            "create directory /one/d: d",
            "create /other/a.tmp: a.tmp",
            "write /other/a.tmp: a.tmp",
            "sync /other/a.tmp: a.tmp",
            "rename to /other/a: a",
            "sync directory /other/: a",
            "remove /one/d: ",
        ];
        assert_eq!(steps.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn a_power_loss_puts_no_file_of_a_renamed_directory_into_its_successor() {
        for disk in (0..20).map(MemoryDisk::new) {
            disk.create_folder("a").unwrap();
            disk.write_small("a/old", b"x", true).unwrap();
            disk.remove("a/old").unwrap();
            disk.rename("a", "b").unwrap();
            disk.create_folder("a").unwrap();
            disk.sync_folder("").unwrap();
            disk.lose_power();
            assert_eq!(disk.list("a").unwrap(), [""; 0]);
        }
    }
}
