//! A replica: an append-only file and, on the leader, the batches that a fetcher still needs.

use crate::Result;
use crate::batch::Batch;
use std::collections::VecDeque;
use std::fs::File;
use std::io::Write;
use std::path::Path;

pub const REPLICAS: usize = 3;

pub struct Partition {
    file: File,
    pub end_offset: i64,
    pub high_watermark: i64,
    /// The fetch offset of each follower, by node index.
    pub replica_offsets: [i64; REPLICAS],
    /// Base offsets and bytes. Fetches are served from here, so the file is never read.
    tail: VecDeque<(i64, Vec<u8>)>,
    /// The end offsets of unacknowledged batches, and the tokens of their producers.
    pub waiters: VecDeque<(i64, usize)>,
}

impl Partition {
    pub fn create(path: &Path) -> Result<Partition> {
        Ok(Partition {
            file: File::create(path).map_err(|error| format!("failed to create {}: {error}", path.display()))?,
            end_offset: 0,
            high_watermark: 0,
            replica_offsets: [0; REPLICAS],
            tail: VecDeque::new(),
            waiters: VecDeque::new(),
        })
    }

    /// Assigns the offset, and validates nothing.
    pub fn append_as_leader(&mut self, batch: Batch<'_>) -> Result<()> {
        let records = batch.records()?;
        let mut bytes = batch.0.to_vec();
        bytes[..8].copy_from_slice(&self.end_offset.to_be_bytes());
        self.file.write_all(&bytes)?;
        self.tail.push_back((self.end_offset, bytes));
        self.end_offset += records;
        Ok(())
    }

    pub fn append_as_follower(&mut self, records: &[u8]) -> Result<()> {
        Ok(self.file.write_all(records)?)
    }

    pub fn read(&self, offsets: std::ops::Range<i64>) -> impl Iterator<Item = &[u8]> + Clone {
        self.tail.iter().filter(move |(base, _)| offsets.contains(base)).map(|(_, bytes)| bytes.as_slice())
    }

    pub fn release_below(&mut self, offset: i64) {
        while self.tail.pop_front_if(|(base, _)| *base < offset).is_some() {}
    }
}
