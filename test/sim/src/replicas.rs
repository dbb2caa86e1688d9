//! Checks the replicas' logs on disk at the end of a run.

use crate::oracle::{Id, Nature};
use client::TopicPartition;
use log::MemoryDisk;
use record::{Batches, Record, records};
use std::collections::BTreeMap;
use std::hash::Hasher;
use types::{FixedHasher, Offset, PartitionIndex, Text};

/// The largest decompressed batch in a simulation.
const BATCH_BYTES_MAX: usize = 1 << 20;

/// The record at one offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stored {
    /// The hash of the record or, without compaction, of its whole batch, which is identical on every replica.
    pub hash: u64,
    /// The id that the workload assigned, if any.
    pub id: Option<Id>,
}

/// A broker's records by partition, for the topics that have a [`Nature`].
pub type Holdings = BTreeMap<TopicPartition, BTreeMap<Offset, Stored>>;

pub fn holdings(disks: &[MemoryDisk], nature: impl Fn(&Text) -> Option<Nature>) -> Holdings {
    let mut holdings = Holdings::new();
    let mut places = BTreeMap::new();
    for (number, (path, bytes)) in
        disks.iter().enumerate().flat_map(|(at, disk)| disk.files().into_iter().map(move |file| (at, file)))
    {
        let Some((directory, file)) = path.split_once('/') else { continue };
        let Some((topic, index)) = directory.rsplit_once('-') else { continue };
        let (Ok(index), true) = (index.parse(), file.ends_with(".log")) else { continue };
        let topic_partition = (Text::from(topic), PartitionIndex(index));
        let Some(nature) = nature(&topic_partition.0) else { continue };
        let place = *places.entry(topic_partition.clone()).or_insert(number);
        assert_eq!(place, number, "{directory} is in two directories of a broker");
        let stored = holdings.entry(topic_partition).or_default();
        for batch in Batches::new(&bytes) {
            let (header, batch) = batch.unwrap_or_else(|error| panic!("{path} holds something else: {error:?}"));
            if header.attributes.is_control() {
                continue;
            }
            let all_bytes = (!nature.compacted).then(|| hash_of(batch));
            let mut all = records(batch, BATCH_BYTES_MAX).unwrap_or_else(|error| panic!("{path}: {error:?}"));
            while let Some(record) = all.next_record().unwrap_or_else(|error| panic!("{path}: {error:?}")) {
                stored.insert(
                    record.offset,
                    Stored { hash: all_bytes.unwrap_or_else(|| hash(&record)), id: id(&record) },
                );
            }
        }
    }
    holdings
}

fn hash(record: &Record) -> u64 {
    hash_of(format!("{:?} {:?}", record.key, record.value).as_bytes())
}

fn hash_of(bytes: &[u8]) -> u64 {
    let mut hasher = FixedHasher::default();
    hasher.write(bytes);
    hasher.finish()
}

/// The id is in the value, or in a header for a tombstone.
fn id(record: &Record) -> Option<Id> {
    let header = || record.headers.clone().find(|(name, _)| *name == b"id").and_then(|(_, value)| value);
    let bytes = record.value.map_or_else(header, Some)?;
    bytes.first_chunk::<8>().map(|bytes| Id(u64::from_be_bytes(*bytes)))
}
