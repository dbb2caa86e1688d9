//! Runs the two passes of a compaction in steps of limited I/O, so that the caller can throttle it without blocking a thread.

use crate::cleaner::key_map::KeyMap;
use crate::cleaner::memory::CleanMemory;
use crate::cleaner::{CleanJob, Map, Output, Source, Transactions};
use crate::disk::Disk;
use crate::disk::dyn_disk::DynDisk;
use crate::error::Error;
use crate::segment::batches::BatchReader;
use crate::segment::list::Digest;
use crate::state::cleaning::{Cleaned, Group};
use record::Header;
use std::ops::{ControlFlow, Range};
use types::Offset;

/// The size of each read, unless a batch is larger.
const READ_BYTES: u64 = 256 << 10;

/// A compaction between two steps.
pub struct Compaction {
    pub(crate) job: CleanJob,
    /// `None` before the first step.
    pass: Option<Pass>,
    map_bytes: usize,
    pub(crate) is_cancelled: bool,
}

/// The state after a step.
pub enum CleanProgress {
    Suspended(Box<Compaction>),
    /// For `JobDone::Cleaned`.
    Finished(Result<Cleaned, Error>),
}

enum Pass {
    Mapping(Box<Mapping>),
    Rewriting(Box<Rewriting>),
}

struct Mapping {
    cursor: Cursor,
    map: Map,
    transactions: Transactions,
}

struct Rewriting {
    cursor: Cursor,
    map: Map,
    transactions: Transactions,
    output: Option<Output>,
    groups: Vec<Group>,
}

/// The next batch to read.
struct Cursor {
    /// An index into the job's sources.
    source: usize,
    position: u32,
    /// The rest of the source's offsets. `None` until it is begun.
    left: Option<Range<Offset>>,
    digest: Digest,
}

/// The bytes that a step has read and written.
struct Io {
    bytes: u64,
    bytes_max: u64,
}

/// What has ended when reading stops.
enum End {
    Source,
    Pass,
    Step,
}

impl Cursor {
    fn at(source: usize) -> Cursor {
        Cursor { source, position: 0, left: None, digest: Digest::default() }
    }
}

impl Compaction {
    /// Its key map may take `Config::cleaner_dedupe_buffer_bytes`.
    #[must_use]
    pub fn new(job: CleanJob) -> Box<Compaction> {
        let (wanted, bytes_max) = (job.memory(), job.config.cleaner_dedupe_buffer_bytes);
        let map_bytes = wanted.map_bytes.min(usize::try_from(bytes_max).unwrap_or(usize::MAX));
        Compaction::with_memory(job, CleanMemory { map_bytes })
    }

    #[must_use]
    pub fn with_memory(job: CleanJob, memory: CleanMemory) -> Box<Compaction> {
        Box::new(Compaction { job, pass: None, map_bytes: memory.map_bytes, is_cancelled: false })
    }

    /// The log directory that it accesses.
    #[must_use]
    pub fn disk(&self) -> &DynDisk {
        &self.job.disk
    }

    /// Continues up to the batch with which it has read and written `bytes_max`. Also returns those bytes.
    #[must_use]
    pub fn step(mut self: Box<Self>, bytes_max: u64) -> (CleanProgress, u64) {
        let mut io = Io { bytes: 0, bytes_max: bytes_max.max(1) };
        let result = if self.is_cancelled { Ok(Some(Cleaned::default())) } else { self.advance(&mut io) };
        if self.is_cancelled || result.is_err() {
            self.pass = None;
            self.job.remove_output();
        }
        (result.transpose().map_or(CleanProgress::Suspended(self), CleanProgress::Finished), io.bytes)
    }

    fn advance(&mut self, io: &mut Io) -> Result<Option<Cleaned>, Error> {
        let job = &self.job;
        let mut pass = self.pass.take().map_or_else(|| job.start_mapping(self.map_bytes).map(Pass::Mapping), Ok)?;
        loop {
            pass = match pass {
                Pass::Mapping(mut mapping) => match job.map(&mut mapping, io)? {
                    End::Step => Pass::Mapping(mapping),
                    End::Source | End::Pass => Pass::Rewriting(job.start_rewriting(mapping.map)?),
                },
                Pass::Rewriting(mut rewriting) => match job.rewrite(&mut rewriting, io)? {
                    End::Step => Pass::Rewriting(rewriting),
                    End::Source | End::Pass => return job.finish(*rewriting, io).map(Some),
                },
            };
            if io.bytes >= io.bytes_max {
                self.pass = Some(pass);
                return Ok(None);
            }
        }
    }
}

impl CleanJob {
    pub(crate) fn run(self) -> Result<Cleaned, Error> {
        match Compaction::new(self).step(u64::MAX).0 {
            CleanProgress::Finished(result) => result,
            CleanProgress::Suspended(_) => unreachable!("no log has that many bytes"),
        }
    }

    fn start_mapping(&self, map_bytes: usize) -> Result<Box<Mapping>, Error> {
        let first = self.first_dirty_source();
        Ok(Box::new(Mapping {
            cursor: Cursor::at(first),
            map: Map { latest: KeyMap::new(map_bytes), end: self.first_dirty },
            transactions: self.transactions(self.sources.get(first).map_or(self.end, |source| source.base))?,
        }))
    }

    /// Maps each key to its latest offset, until the dirty range or the memory is exhausted.
    fn map(&self, mapping: &mut Mapping, io: &mut Io) -> Result<End, Error> {
        let Mapping { cursor, map, transactions } = mapping;
        while let Some(source) = self.sources.get(cursor.source) {
            let end = self.sources.get(cursor.source + 1).map_or(self.end, |next| next.base);
            let ended = self.read(source, end, cursor, io, |header, batch| {
                if header.attributes.is_control() {
                    transactions.marker(header, batch);
                } else if !transactions.data(header) && !self.map_keys(&mut map.latest, header, batch)? {
                    return Ok(ControlFlow::Break(()));
                }
                map.end = map.end.max(header.next_offset());
                Ok(ControlFlow::Continue(0))
            })?;
            match ended {
                End::Source => map.end = map.end.max(end),
                End::Pass | End::Step => return Ok(ended),
            }
        }
        Ok(End::Pass)
    }

    fn start_rewriting(&self, map: Map) -> Result<Box<Rewriting>, Error> {
        let transactions = self.transactions(Offset::ZERO)?;
        Ok(Box::new(Rewriting { cursor: Cursor::at(0), map, transactions, output: None, groups: Vec::new() }))
    }

    /// Cleans the mapped sources, as many into one segment as fit.
    fn rewrite(&self, rewriting: &mut Rewriting, io: &mut Io) -> Result<End, Error> {
        let Rewriting { cursor, map, transactions, output, groups } = rewriting;
        let sources = &self.sources[..self.sources.partition_point(|source| source.base < map.end)];
        while let Some(source) = sources.get(cursor.source) {
            let end = sources.get(cursor.source + 1).map_or(self.end, |next| next.base);
            let is_new = cursor.left.is_none();
            if let Some(full) = output.take_if(|output| is_new && !output.fits(self, source, end)) {
                io.bytes += u64::from(full.segment.bytes);
                groups.push(full.finish(self)?);
            }
            let output = match output {
                Some(output) => output,
                None => output.insert(Output::create(self, source.base)?),
            };
            if is_new {
                output.add_source(source);
            }
            let ended = self.read(source, end, cursor, io, |header, batch| {
                let before = output.segment.bytes;
                output.dropped = self.clean_batch(header, batch, map, transactions, output)?;
                Ok(ControlFlow::Continue(output.segment.bytes - before))
            })?;
            match ended {
                End::Source => {}
                End::Pass | End::Step => return Ok(ended),
            }
        }
        Ok(End::Pass)
    }

    fn finish(&self, mut rewriting: Rewriting, io: &mut Io) -> Result<Cleaned, Error> {
        if let Some(output) = rewriting.output {
            io.bytes += u64::from(output.segment.bytes);
            rewriting.groups.push(output.finish(self)?);
            self.disk.sync_folder(&self.identity.folder)?;
        }
        let (cleaned_to, purged_to) = (rewriting.map.end, rewriting.transactions.purged_to);
        Ok(Cleaned { groups: rewriting.groups, cleaned_to, purged_to, goal: self.end })
    }

    /// Visits the batches of a source from the cursor on, and advances it. `visit` returns the bytes that it has written.
    fn read(
        &self,
        source: &Source,
        end: Offset,
        cursor: &mut Cursor,
        io: &mut Io,
        mut visit: impl FnMut(&Header, &[u8]) -> Result<ControlFlow<(), u32>, Error>,
    ) -> Result<End, Error> {
        let file = self.open(source.base)?;
        let mut reader = BatchReader::resume(&file, cursor.position..source.bytes, io.bytes_max.min(READ_BYTES));
        let left = cursor.left.get_or_insert(source.base..end);
        while io.bytes < io.bytes_max {
            let Some((header, batch)) = self.next(&mut reader, source, left, &mut cursor.digest)? else {
                *cursor = Cursor::at(cursor.source + 1);
                return Ok(End::Source);
            };
            io.bytes += batch.len() as u64;
            match visit(&header, batch)? {
                ControlFlow::Continue(written) => io.bytes += u64::from(written),
                ControlFlow::Break(()) => return Ok(End::Pass),
            }
        }
        cursor.position = reader.position();
        Ok(End::Step)
    }
}
