//! Finds the batches of a replica on disk, and damages them.

use crate::drills::Outcome;
use crate::drills::cluster::Deployment;
use std::fs::{self, File};
use std::ops::RangeInclusive;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

const HEADER_BYTES: usize = 61;

#[derive(Clone, Copy, Debug)]
pub enum Field {
    /// Not covered by the CRC, like `Length` and `LeaderEpoch`.
    BaseOffset,
    Length,
    LeaderEpoch,
    Records,
}

pub struct Batch {
    pub offsets: RangeInclusive<u64>,
    segment: PathBuf,
    position: u64,
}

impl Batch {
    /// The batches of a node's replica of partition 0, which must be intact.
    pub fn all(cluster: &Deployment, id: u16, topic: &str) -> Outcome<Vec<Batch>> {
        Batch::in_directory(cluster, &format!("data/{id}/{topic}-0"))
    }

    pub fn in_directory(cluster: &Deployment, directory: &str) -> Outcome<Vec<Batch>> {
        let mut batches = Vec::new();
        for name in cluster.run(&format!("ls {directory}/*.log"))?.lines() {
            let segment = cluster.site.directory.join(name);
            let (bytes, mut position) = (fs::read(&segment)?, 0);
            while let Some(header) = bytes.get(position..position + HEADER_BYTES) {
                let base_offset = u64::from_be_bytes(header[..8].try_into()?);
                let last_offset = base_offset + u64::from(u32::from_be_bytes(header[23..27].try_into()?));
                let (offsets, segment) = (base_offset..=last_offset, segment.clone());
                batches.push(Batch { offsets, segment, position: position.try_into()? });
                position += 12 + usize::try_from(u32::from_be_bytes(header[8..12].try_into()?))?;
            }
        }
        Ok(batches)
    }

    pub fn containing(cluster: &Deployment, id: u16, topic: &str, offset: u64) -> Outcome<Batch> {
        let found = Batch::all(cluster, id, topic)?.into_iter().find(|batch| batch.offsets.contains(&offset));
        Ok(found.ok_or_else(|| format!("{topic}-0 on node {id} has no offset {offset}"))?)
    }

    pub fn flip_bit(&self, field: Field) -> Outcome {
        let position = self.position
            + match field {
                Field::BaseOffset => 6,
                Field::Length => 11,
                Field::LeaderEpoch => 15,
                Field::Records => 64,
            };
        let (file, mut byte) = (File::options().read(true).write(true).open(&self.segment)?, [0]);
        file.read_exact_at(&mut byte, position)?;
        Ok(file.write_all_at(&[byte[0] ^ 4], position)?)
    }

    /// Removes this batch and the rest of its segment.
    pub fn truncate(&self) -> Outcome {
        Ok(File::options().write(true).open(&self.segment)?.set_len(self.position)?)
    }
}
