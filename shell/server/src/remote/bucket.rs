//! Implements `remote::Bucket` with the `object_store` crate. Job threads block on the requests, and further threads drive their
//! connections.
//!
//! A completed write must be visible to every later read and listing. Conditional writes and multipart uploads are not
//! needed. Uploads to S3 carry a SHA-256 checksum, which Object Lock requires.

use super::Location;
use super::errors::{cause, classify, is_archived, is_beyond_end, is_bucket_missing};
use super::versions::Versioning;
use broker::remote::{Bucket, Error, ErrorKind, Result};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{GetOptions, GetResult, GetResultPayload, ObjectStore, ObjectStoreExt};
use std::ops::{ControlFlow, Range};
use std::os::unix::fs::FileExt;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::oneshot;

/// A staging file of the directory back end that is this old belongs to a process that has died.
const STAGING_AGE_MAX: Duration = Duration::from_secs(3600);
const FILE_PIECE_BYTES: usize = 256 << 10;
/// TLS limits one network thread to about a gigabyte per second, which a broker with more cores can exceed.
const CORES_PER_NETWORK_THREAD: usize = 8;

fn runtime(cores: usize) -> std::io::Result<Runtime> {
    let mut builder = Builder::new_multi_thread();
    builder
        .worker_threads(cores.div_ceil(CORES_PER_NETWORK_THREAD))
        .on_thread_start(crate::platform::lower_thread_priority);
    builder.enable_all().thread_name("bucket-io").build()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    Put,
    Get,
    List,
    Delete,
}

impl Operation {
    pub const ALL: [Operation; 4] = [Operation::Put, Operation::Get, Operation::List, Operation::Delete];

    pub fn name(self) -> &'static str {
        ["put", "get", "list", "delete"][self as usize]
    }
}

/// The library's own retries and the further pages of a listing are not counted.
#[derive(Debug, Default)]
pub(crate) struct Totals {
    pub requests: AtomicU64,
    pub errors: AtomicU64,
    pub bytes: AtomicU64,
}

pub(crate) struct ObjectBucket {
    /// Built by the first request that can, so that an unreadable key file is an outage and does not prevent a start.
    store: OnceLock<Box<dyn ObjectStore>>,
    pub location: Location,
    pub(super) runtime: Handle,
    pub(super) versioning: Versioning,
    totals: [Totals; 4],
    /// Dropping it ends the runtime's threads.
    _stop: oneshot::Sender<()>,
}

impl ObjectBucket {
    /// Sends no request yet.
    pub fn open(location: Location) -> std::result::Result<ObjectBucket, String> {
        let failed = |error| format!("cannot start the thread of remote storage: {error}");
        let runtime = runtime(crate::platform::cores()).map_err(failed)?;
        let (handle, (stop, stopped)) = (runtime.handle().clone(), oneshot::channel::<()>());
        // This thread only drops the runtime, which blocks.
        let run = move || drop(runtime.block_on(stopped));
        std::thread::Builder::new().name("bucket".to_owned()).spawn(run).map_err(failed)?;
        location.directory().into_iter().for_each(crate::storage::disk::modes::follow_shared_bucket);
        let store = if location.directory().is_some() { location.connect()?.into() } else { OnceLock::new() };
        Ok(ObjectBucket {
            store,
            location,
            runtime: handle,
            versioning: Versioning::default(),
            totals: Default::default(),
            _stop: stop,
        })
    }

    fn store(&self) -> object_store::Result<&dyn ObjectStore> {
        if let Some(store) = self.store.get() {
            return Ok(store.as_ref());
        }
        let unusable = |why: String| object_store::Error::Generic { store: "client", source: why.into() };
        let store = self.location.connect().map_err(unusable)?;
        Ok(self.store.get_or_init(|| store).as_ref())
    }

    pub fn totals(&self, operation: Operation) -> &Totals {
        &self.totals[operation as usize]
    }

    pub(super) fn path(&self, key: &str) -> object_store::Result<Path> {
        Ok(Path::parse(format!("{}/{key}", self.location.prefix))?)
    }

    pub(super) fn key<'a>(&self, path: &'a Path) -> &'a str {
        let path: &str = path.as_ref();
        path.strip_prefix(self.location.prefix.as_ref()).unwrap_or(path).trim_start_matches('/')
    }

    fn request<T>(
        &self,
        operation: Operation,
        key: &str,
        request: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T> {
        self.totals(operation).requests.fetch_add(1, Relaxed);
        self.runtime.block_on(request).map_err(|error| {
            self.totals(operation).errors.fetch_add(1, Relaxed);
            let (cause, url) = (cause(&error), self.describe(key));
            match classify(&error) {
                _ if is_archived(&cause) => Error {
                    // A command names each such object, and `--force` continues without it. A broker must give nothing up.
                    kind: if self.location.retries.is_some() { ErrorKind::Corrupt } else { ErrorKind::Denied },
                    message: format!(
                        "{url} is archived, and cannot be read until it is restored to an online storage class"
                    ),
                },
                ErrorKind::NotFound if operation == Operation::Get => {
                    Error { kind: ErrorKind::NotFound, message: format!("{url} does not exist") }
                }
                kind if kind == ErrorKind::NotFound || is_bucket_missing(&cause) => {
                    Error { kind: ErrorKind::Denied, message: format!("the bucket of {url} does not exist: {cause}") }
                }
                kind => Error { kind, message: format!("failed to {} {url}: {cause}", operation.name()) },
            }
        })
    }

    /// Some servers ignore `after`.
    fn list_after(
        &self,
        directory: &str,
        after: Option<&str>,
        visit: &mut dyn FnMut(&str, u64) -> ControlFlow<()>,
    ) -> Result<()> {
        self.request(Operation::List, directory, async {
            let (store, prefix) = (self.store()?, self.path(directory)?);
            let mut objects = match after {
                Some(after) => store.list_with_offset(Some(&prefix), &self.path(after)?),
                None => store.list(Some(&prefix)),
            };
            while let Some(object) = objects.try_next().await? {
                if visit(self.key(&object.location), object.size).is_break() {
                    break;
                }
            }
            Ok(())
        })
    }

    /// The directory back end writes `NAME#N` and renames it, and hides such files from listings.
    fn remove_abandoned_uploads(&self, directory: &str) {
        let Some(entries) = self.location.directory().and_then(|root| std::fs::read_dir(root.join(directory)).ok())
        else {
            return;
        };
        for entry in entries.flatten() {
            let name = entry.file_name();
            let is_staged = name
                .to_str()
                .and_then(|name| name.rsplit_once('#'))
                .is_some_and(|(_, number)| number.parse::<u64>().is_ok());
            let age = || entry.metadata().ok()?.modified().ok()?.elapsed().ok();
            if is_staged && age().is_some_and(|age| age > STAGING_AGE_MAX) {
                // The next deletion tries again.
                let _ = std::fs::remove_file(entry.path());
            }
        }
    }
}

impl Bucket for ObjectBucket {
    fn put(&self, key: &str, bytes: Bytes) -> Result<()> {
        let length = bytes.len() as u64;
        self.request(Operation::Put, key, async { self.store()?.put(&self.path(key)?, bytes.into()).await })?;
        self.totals(Operation::Put).bytes.fetch_add(length, Relaxed);
        Ok(())
    }

    fn get(&self, key: &str, bytes_max: u64) -> Result<Bytes> {
        let bytes = self.request(Operation::Get, key, async {
            let object = self.store()?.get(&self.path(key)?).await?;
            if self.location.implies_versioning(object.meta.version.as_deref()) {
                self.versioning.is_enabled.store(true, Relaxed);
            }
            if object.meta.size > bytes_max { Ok(None) } else { object.bytes().await.map(Some) }
        })?;
        let too_large = || Error {
            kind: ErrorKind::Corrupt,
            message: format!("{} is corrupt: it exceeds {bytes_max} bytes", self.describe(key)),
        };
        let bytes = bytes.ok_or_else(too_large)?;
        self.totals(Operation::Get).bytes.fetch_add(bytes.len() as u64, Relaxed);
        Ok(bytes)
    }

    fn get_range(&self, key: &str, range: Range<u64>, visit: &mut dyn FnMut(&[u8]) -> Result<()>) -> Result<()> {
        // HTTP cannot express an empty range.
        if range.is_empty() {
            return Ok(());
        }
        let start = range.start;
        let mut visit = |piece: &[u8]| {
            self.totals(Operation::Get).bytes.fetch_add(piece.len() as u64, Relaxed);
            visit(piece)
        };
        self.request(Operation::Get, key, async {
            match self.store()?.get_opts(&self.path(key)?, GetOptions::new().with_range(Some(range))).await {
                Ok(object) => visit_body(object, &mut visit).await,
                // Each back end has its own error for a range beyond the end.
                Err(error @ object_store::Error::Generic { .. })
                    if is_beyond_end(&format!("{error} {}", cause(&error)), start) =>
                {
                    Ok(Ok(()))
                }
                Err(error) => Err(error),
            }
        })?
    }

    fn list(&self, directory: &str, visit: &mut dyn FnMut(&str, u64) -> ControlFlow<()>) -> Result<()> {
        self.list_after(directory, None, visit)
    }

    fn list_range(&self, directory: &str, keys: Range<&str>, visit: &mut dyn FnMut(&str, u64)) -> Result<()> {
        let (after, stop) =
            if self.location.is_general_purpose() { listing_bounds(directory, &keys) } else { (None, None) };
        self.list_after(directory, after.as_deref(), &mut |key, size| {
            if keys.start <= key && key < keys.end {
                visit(key, size);
            }
            if stop.as_deref().is_some_and(|stop| key >= stop) {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        })
    }

    fn list_directories(&self, directory: &str) -> Result<Vec<String>> {
        let listed = self.request(Operation::List, directory, async {
            self.store()?.list_with_delimiter(Some(&self.path(directory)?)).await
        })?;
        Ok(listed.common_prefixes.iter().filter_map(|prefix| Some(prefix.filename()?.to_owned())).collect())
    }

    fn delete(&self, keys: &[String]) -> Result<()> {
        let Some(first) = keys.first() else { return Ok(()) };
        let mut directories: Vec<&str> = keys.iter().filter_map(|key| Some(key.rsplit_once('/')?.0)).collect();
        directories.dedup();
        directories.into_iter().for_each(|directory| self.remove_abandoned_uploads(directory));
        let paths: Vec<_> = keys.iter().map(|key| self.path(key)).collect();
        self.request(Operation::Delete, first, async {
            let mut deleted = self.store()?.delete_stream(stream::iter(paths).boxed());
            while let Some(result) = deleted.next().await {
                match result {
                    Ok(_) => {}
                    Err(error) if classify(&error) == ErrorKind::NotFound => {}
                    Err(error) => return Err(error),
                }
            }
            Ok(())
        })
    }

    fn may_be_archived(&self, key: &str) -> bool {
        self.location
            .retries
            .as_ref()
            .is_some_and(|it| self.path(key).is_ok_and(|path| it.cold.may_contain(path.as_ref())))
    }

    fn versions(&self) -> Option<&dyn broker::remote::versions::Versions> {
        if self.location.is_general_purpose() { Some(self) } else { None }
    }

    fn with_retries(&self) -> Option<Box<dyn Bucket>> {
        Some(Box::new(ObjectBucket::open(self.location.clone().with_retries()).ok()?))
    }

    fn describe(&self, key: &str) -> String {
        format!("{}/{key}", self.location.url)
    }
}

/// The key after which an ordered listing of `keys` can start, and the one at which it can stop. Stores with real directories,
/// such as Azure's hierarchical namespace, sort `/` before `-` and `.`, so the bounds are widened until they have none of these.
fn listing_bounds(directory: &str, keys: &Range<&str>) -> (Option<String>, Option<String>) {
    let prefix = if directory.is_empty() { String::new() } else { format!("{directory}/") };
    let after = keys.start.strip_prefix(&prefix).and_then(|name| {
        let stem = name.strip_suffix(|_: char| true)?.split(|letter| letter < '0').next()?;
        (!stem.is_empty()).then(|| format!("{prefix}{stem}"))
    });
    let stop = keys.end.strip_prefix(&prefix).map(|name| match name.split_once(|letter| letter < '0') {
        Some((stem, _)) => format!("{prefix}{stem}0"),
        None => keys.end.to_owned(),
    });
    (after, stop)
}

/// The inner result is that of `visit`.
async fn visit_body(object: GetResult, visit: &mut dyn FnMut(&[u8]) -> Result<()>) -> object_store::Result<Result<()>> {
    match object.payload {
        GetResultPayload::Stream(mut pieces) => {
            while let Some(piece) = pieces.try_next().await? {
                if let Err(error) = visit(&piece) {
                    return Ok(Err(error));
                }
            }
        }
        // The library's stream would pass every 8 KiB to another thread.
        GetResultPayload::File(file, _) => {
            let mut buffer = vec![0; FILE_PIECE_BYTES];
            for position in object.range.clone().step_by(FILE_PIECE_BYTES) {
                let length = usize::try_from(object.range.end - position).unwrap_or(usize::MAX).min(FILE_PIECE_BYTES);
                file.read_exact_at(&mut buffer[..length], position)
                    .map_err(|error| object_store::Error::Generic { store: "file", source: error.into() })?;
                if let Err(error) = visit(&buffer[..length]) {
                    return Ok(Err(error));
                }
            }
        }
    }
    Ok(Ok(()))
}
