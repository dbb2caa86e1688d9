//! Finds and downloads remote records. A lookup never blocks: it starts the missing request, and is retried afterwards.
//!
//! Records are downloaded in chunks of 4 MiB, up to 32 ahead of a consumer, and stream to the disk.

use crate::backoff::Backoff;
use crate::cache::{Document, charge};
use crate::context::{Context, ProblemKind};
use crate::coverage::Coverage;
use crate::job::{JobClass, Outcome};
use crate::manifest::{covering, read_segments};
use crate::view::Loader;
use crate::{Error, ErrorKind, Extent, Index, ObjectId, Result};
use log::{ChunkWriter, Dated, Disk, Log};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::{Offset, Timestamp};

/// The maximum number of chunks that are requested ahead of a reader, and that a shard prefetches at once.
const PREFETCH_CHUNKS_MAX: usize = 32;
/// The maximum number of concurrent downloads per shard.
const DOWNLOADS_MAX: usize = 64;
const DOWNLOAD_RETRY_MS: u64 = 20;
const FAILURES_MAX: usize = 64;

/// Why a lookup has no result yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wait {
    Pending,
    /// An object is missing or corrupt, and the message names it. The request is still retried.
    Failed(String),
}

pub(crate) type Lookup<T> = Result<T, Wait>;

/// A page or index, or one chunk of a segment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Request {
    id: ObjectId,
    chunk: Option<usize>,
    /// The shard's download slot that it occupies.
    pub slot: Option<usize>,
}

type RequestKey = (ObjectId, Option<usize>);

#[derive(Default)]
struct Failure {
    backoff: Backoff,
    /// Set once a missing or corrupt object cannot be explained by an outdated manifest.
    damage: Option<String>,
}

#[derive(Default)]
pub(crate) struct Reader {
    pub loader: Loader,
    pub coverage: Coverage,
    in_flight: BTreeSet<RequestKey>,
    failures: BTreeMap<RequestKey, Failure>,
    /// The offset of the last read, from which prefetching continues as indexes arrive.
    position: Option<Offset>,
}

impl Reader {
    /// Succeeds if the chunk of a remote offset is cached. Either way it prefetches the following ones.
    pub fn read(&mut self, context: &mut Context<'_>, log: &Log, offset: Offset) -> Lookup<()> {
        let cached = self.chunk(context, log, offset);
        self.position = Some(offset);
        self.prefetch(context, log);
        cached
    }

    pub fn prefetch(&mut self, context: &mut Context<'_>, log: &Log) {
        let Some(mut offset) = self.position.take().filter(|offset| log.is_remote(*offset)) else { return };
        let (storage, now, cache_bytes) = (context.storage.clone(), context.now.at, context.tuning.cache_bytes);
        let mut budget = context.shared.chunks.prefetch_bytes(&storage, now, context.partition, cache_bytes);
        // Only a reader that has come from the previous chunk is likely to continue for long.
        let is_sequential =
            log.cached_chunk(offset).is_ok_and(|it| log.cached_chunk(it.offsets().start.plus(-1)).is_ok());
        let (position, chunks) = (offset, if is_sequential { PREFETCH_CHUNKS_MAX } else { 2 });
        for _ in 0..=chunks {
            let Some((end, bytes)) = self.prefetch_one(context, log, position, offset, budget) else { return };
            (offset, budget) = (end, budget.saturating_sub(bytes));
        }
    }

    /// Returns the next offset to consider, and the bytes up to it.
    fn prefetch_one(
        &mut self,
        context: &mut Context<'_>,
        log: &Log,
        position: Offset,
        offset: Offset,
        budget: u64,
    ) -> Option<(Offset, u64)> {
        if !log.is_remote(offset) || budget < u64::from(context.storage.layout.chunk_bytes) {
            return None;
        }
        if let Ok(chunk) = log.cached_chunk(offset) {
            context.shared.chunks.touch(context.shared.now.at, context.partition, chunk.offsets().start);
            return Some((chunk.offsets().end, charge(&context.storage, chunk.size_bytes().into())));
        }
        let before = self.position.replace(position);
        let segment = self.segment_at(context, offset).ok()?;
        let Ok(index) = self.index(context, &segment) else {
            return Some((segment.end, charge(&context.storage, segment.bytes)));
        };
        if context.downloads.len() >= PREFETCH_CHUNKS_MAX {
            return None;
        }
        self.position = before;
        let number = index.chunk_at(offset);
        let _ = self.download(context, log, &segment, &index, number);
        let summary = index.chunks[number].summary;
        Some((summary.end, charge(&context.storage, summary.bytes.into())))
    }

    /// The first remote record whose timestamp is `timestamp` or later.
    pub fn offset_for_timestamp(
        &mut self,
        context: &mut Context<'_>,
        log: &Log,
        timestamp: Timestamp,
    ) -> Lookup<Option<Dated>> {
        let mut offset = log.start_offset();
        while log.is_remote(offset) {
            let extent = self.extent_at(context, offset)?;
            let segment = if extent.max_timestamp < timestamp { extent } else { self.segment_at(context, offset)? };
            if segment.max_timestamp < timestamp {
                offset = segment.end;
                continue;
            }
            let index = self.index(context, &segment)?;
            let summary = index.chunks[index.chunk_at(offset)].summary;
            if summary.max_timestamp >= timestamp {
                self.chunk(context, log, offset)?;
                let found = log.remote_offset_for_timestamp(offset, timestamp);
                if let Some(found) = found.map_err(|error| Wait::Failed(error.to_string()))? {
                    return Ok(Some(found));
                }
            }
            offset = summary.end;
        }
        Ok(None)
    }

    fn chunk(&mut self, context: &mut Context<'_>, log: &Log, offset: Offset) -> Lookup<()> {
        if let Ok(chunk) = log.cached_chunk(offset) {
            context.shared.chunks.touch(context.shared.now.at, context.partition, chunk.offsets().start);
            return Ok(());
        }
        let segment = self.segment_at(context, offset)?;
        let index = self.index(context, &segment)?;
        Err(self.download(context, log, &segment, &index, index.chunk_at(offset)))
    }

    fn extent_at(&mut self, context: &mut Context<'_>, offset: Offset) -> Lookup<Extent> {
        let view = self.loader.view.as_ref();
        if let Some(extent) = view.and_then(|view| covering(&view.manifest.extents, offset)) {
            return Ok(extent);
        }
        self.loader.request(context);
        let conflict = context.problems.get(&(ProblemKind::Conflict, context.partition));
        let cause = conflict.map(|problem| &problem.message).or(self.loader.damage.as_ref());
        Err(cause.cloned().map_or(Wait::Pending, Wait::Failed))
    }

    pub fn segment_at(&mut self, context: &mut Context<'_>, offset: Offset) -> Lookup<Extent> {
        match self.extent_at(context, offset)? {
            page if page.is_page() => {
                Ok(covering(&self.page(context, &page)?, offset).expect("a page covers its offsets"))
            }
            segment => Ok(segment),
        }
    }

    pub fn page(&mut self, context: &mut Context<'_>, page: &Extent) -> Lookup<Arc<Vec<Extent>>> {
        match self.document(context, page)? {
            Document::Page(segments) => Ok(segments),
            Document::Index(_) => Err(mismatch(context, page)),
        }
    }

    pub fn index(&mut self, context: &mut Context<'_>, segment: &Extent) -> Lookup<Arc<Index>> {
        match self.document(context, segment)? {
            Document::Index(index) => Ok(index),
            Document::Page(_) => Err(mismatch(context, segment)),
        }
    }

    fn document(&mut self, context: &mut Context<'_>, extent: &Extent) -> Lookup<Document> {
        if let Some(document) = context.shared.documents.get(context.partition, extent.id) {
            return Ok(document);
        }
        let key = (extent.id, None);
        if self.may_request(context, key) {
            self.in_flight.insert(key);
            let (keys, extent) = (context.keys.clone(), *extent);
            context.start(JobClass::Control, move |bucket| {
                let document = match extent.is_page() {
                    true => read_segments(bucket, &keys, &extent).map(|segments| Document::Page(segments.into())),
                    false => Index::read(bucket, &keys, &extent).map(|index| Document::Index(index.into())),
                };
                Outcome::Fetched(Request { id: extent.id, chunk: None, slot: None }, document)
            });
        }
        Err(self.wait_for(key))
    }

    fn download(
        &mut self,
        context: &mut Context<'_>,
        log: &Log,
        segment: &Extent,
        index: &Index,
        number: usize,
    ) -> Wait {
        let (key, location) = ((segment.id, Some(number)), index.chunks[number]);
        if !self.may_request(context, key) {
            return self.wait_for(key);
        }
        let (now, rate) = (context.now.at, context.tuning.download_bytes_per_second);
        let slot =
            (0..DOWNLOADS_MAX).find(|slot| !context.downloads.contains(slot)).ok_or(now.plus_ms(DOWNLOAD_RETRY_MS));
        let admit = |slot| context.storage.downloads.admit(now, location.summary.bytes.into(), rate).map(|()| slot);
        match slot.and_then(admit) {
            Err(at) => context.wake_at(at),
            Ok(slot) => {
                self.in_flight.insert(key);
                context.downloads.insert(slot);
                let offsets = index.offsets(segment, number);
                let aborted =
                    index.aborted.iter().filter(|range| range.overlaps(offsets.start, offsets.end)).copied().collect();
                let (object, disk) = (context.keys.part(segment, location.part), log.disk().preferred());
                // A file that a crash leaves is reused by the next download in its slot.
                let (name, request) =
                    (format!("{}{slot}", context.file_prefix), Request { id: key.0, chunk: key.1, slot: Some(slot) });
                context.start(JobClass::Download, move |bucket| {
                    let chunk = disk.temporary_file(&name).map_err(Error::local).and_then(|file| {
                        let mut writer = ChunkWriter::new(file);
                        location.read(bucket, &object, &mut |piece| writer.append(piece).map_err(Error::local))?;
                        Ok(writer.finish(offsets, aborted))
                    });
                    Outcome::Downloaded(request, chunk)
                });
            }
        }
        self.wait_for(key)
    }

    fn may_request(&mut self, context: &mut Context<'_>, key: RequestKey) -> bool {
        !self.in_flight.contains(&key)
            && self.failures.get(&key).is_none_or(|failure| context.is_due(failure.backoff.until))
    }

    fn wait_for(&self, key: RequestKey) -> Wait {
        self.failures.get(&key).and_then(|failure| failure.damage.clone()).map_or(Wait::Pending, Wait::Failed)
    }

    /// Ignores the results of the running requests, which are for objects of a replaced manifest.
    pub fn abandon_requests(&mut self) {
        self.in_flight.clear();
    }

    /// Ends a request, and returns its result if it succeeded.
    pub fn finish<T>(
        &mut self,
        context: &mut Context<'_>,
        request: Request,
        result: Result<T>,
    ) -> Option<(ObjectId, T)> {
        let key = (request.id, request.chunk);
        if !self.in_flight.remove(&key) {
            return None;
        }
        let error = match result {
            Ok(value) => {
                context.resolve(ProblemKind::Download);
                if self.failures.remove(&key).is_some()
                    && self.failures.values().all(|failure| failure.damage.is_none())
                {
                    context.resolve(ProblemKind::Damage);
                }
                return Some((request.id, value));
            }
            Err(error) => error,
        };
        if self.failures.len() >= FAILURES_MAX && !self.failures.contains_key(&key) {
            self.failures.pop_first();
        }
        let failure = self.failures.entry(key).or_default();
        context.delay(&mut failure.backoff);
        match error.kind {
            ErrorKind::Conflict | ErrorKind::Denied | ErrorKind::Unavailable => {
                context.report(ProblemKind::Download, error.message)
            }
            // The leader may have deleted it since the manifest was read.
            ErrorKind::NotFound if failure.backoff.attempts == 1 => self.loader.reload(context),
            ErrorKind::NotFound | ErrorKind::Corrupt => {
                failure.damage = Some(error.message.clone());
                context.report(ProblemKind::Damage, error.message);
                self.loader.request(context);
            }
        }
        None
    }
}

fn mismatch(context: &Context<'_>, extent: &Extent) -> Wait {
    Wait::Failed(
        Error::corrupt(&*context.storage.bucket, &context.keys.document(extent), "its id is used twice").message,
    )
}
