//! Decides whether compaction explains the records that are absent from the leader's log.
//!
//! A gap alone proves nothing, because a lost segment leaves one too. The cleaner removes a record only if it is
//! aborted, has no key, is followed by a committed record with its key, or is an expired tombstone. So a key may be
//! absent altogether if its last record in the replica is a tombstone older than `delete.retention.ms`.

use super::inconclusive;
use super::leader::Leader;
use super::record::{Record, decode};
use super::report::{Report, Source};
use std::collections::HashMap;
use terminal::error::CliError;
use vltava_client::Offset;

/// The memory for the keys of absent records.
const KEYS_BYTES_MAX: usize = 1 << 30;
const ENTRY_BYTES: usize = 96;

#[derive(Clone, Copy)]
struct Absent {
    offset: Offset,
    source: Source,
    is_expired_tombstone: bool,
}

/// A transaction whose marker has not been read yet.
#[derive(Default)]
struct Transaction {
    absent: Vec<(Vec<u8>, Absent)>,
    /// Whether the leader has any of its records, and so needs the marker.
    is_served: bool,
}

#[derive(Default)]
pub struct Compaction {
    /// The last absent record of each key.
    keys: HashMap<Vec<u8>, Absent>,
    /// By producer id.
    transactions: HashMap<i64, Transaction>,
    bytes: usize,
    /// The records that are already explained.
    removed: u64,
}

impl Compaction {
    /// Notes that the leader has a record of this producer's open transaction.
    pub fn note_served(&mut self, producer: i64) {
        self.transactions.entry(producer).or_default().is_served = true;
    }

    /// Notes a record that the leader does not have, other than a marker.
    pub fn note_absent(&mut self, record: Record, source: Source, is_expired_tombstone: bool) -> Result<(), CliError> {
        let Some(key) = record.key else {
            self.removed += 1;
            return Ok(());
        };
        self.bytes += key.len() + ENTRY_BYTES;
        let absent = Absent { offset: record.offset, source, is_expired_tombstone };
        match record.transaction {
            Some(producer) => self.transactions.entry(producer).or_default().absent.push((key, absent)),
            None => self.insert(key, absent),
        }
        if self.bytes > KEYS_BYTES_MAX { Err(inconclusive("the leader lacks too many keys to check")) } else { Ok(()) }
    }

    /// Returns whether the leader needs the marker.
    pub fn end_transaction(&mut self, producer: i64, is_committed: bool) -> bool {
        let transaction = self.transactions.remove(&producer).unwrap_or_default();
        for (key, absent) in transaction.absent {
            if is_committed { self.insert(key, absent) } else { self.explain(key.len()) }
        }
        transaction.is_served
    }

    /// Treats the open transactions as committed, where their markers may be lost.
    pub fn assume_committed(&mut self) {
        let open: Vec<_> = self.transactions.values_mut().flat_map(|open| std::mem::take(&mut open.absent)).collect();
        open.into_iter().for_each(|(key, absent)| self.insert(key, absent));
    }

    fn insert(&mut self, key: Vec<u8>, absent: Absent) {
        let Some(known) = self.keys.get_mut(&key) else {
            self.keys.insert(key, absent);
            return;
        };
        if absent.offset > known.offset {
            *known = absent;
        }
        self.explain(key.len());
    }

    fn explain(&mut self, key_bytes: usize) {
        self.bytes -= key_bytes + ENTRY_BYTES;
        self.removed += 1;
    }

    /// Reports each absent record as compacted or missing.
    pub async fn finish(mut self, leader: &mut Leader<'_>, report: &mut Report) -> Result<(), CliError> {
        self.end_open_transactions(leader).await?;
        self.assume_committed();
        let latest = self.latest_offsets(leader).await?;
        for (key, absent) in &self.keys {
            report.source = absent.source;
            // Without its tombstone, an earlier record of the key would be visible again.
            match latest.get(key.as_slice()).map_or(absent.is_expired_tombstone, |latest| *latest > absent.offset) {
                true => report.compacted += 1,
                false => report.add_missing(absent.offset),
            }
        }
        report.compacted += self.removed;
        Ok(())
    }

    /// Takes the outcome of the transactions that were open when the replica stopped from the leader's markers.
    async fn end_open_transactions(&mut self, leader: &mut Leader<'_>) -> Result<(), CliError> {
        let last_absent = |(producer, open): (&i64, &Transaction)| Some((*producer, open.absent.last()?.1.offset));
        let mut open: HashMap<i64, Offset> = self.transactions.iter().filter_map(last_absent).collect();
        let mut next = open.values().copied().min().unwrap_or_default();
        while !open.is_empty()
            && let Some((header, batch)) = leader.batch(next).await?
        {
            next = header.next_offset();
            let producer = header.producer_id.0;
            if header.attributes.is_control() && open.get(&producer).is_some_and(|last| *last < header.base_offset) {
                open.remove(&producer);
                let is_aborted =
                    decode(&header, &batch)?.iter().any(|it| it.marker.as_ref().is_some_and(|it| !it.commit));
                self.end_transaction(producer, !is_aborted);
            }
        }
        Ok(())
    }

    /// The offset of the leader's last committed record for each of the keys.
    async fn latest_offsets(&self, leader: &mut Leader<'_>) -> Result<HashMap<&[u8], Offset>, CliError> {
        let (mut latest, mut open) = (HashMap::new(), HashMap::<i64, HashMap<&[u8], Offset>>::new());
        let (start, mut next) = (leader.log_start_offset, leader.log_start_offset);
        while !self.keys.is_empty()
            && let Some((header, batch)) = leader.batch(next).await?
        {
            next = header.next_offset();
            for record in decode(&header, &batch)?.into_iter().filter(|record| record.offset >= start) {
                let key = record.key.and_then(|key| self.keys.get_key_value(&key));
                let found = key.map(|(key, _)| (key.as_slice(), record.offset));
                match (record.transaction, record.marker) {
                    (None, _) => latest.extend(found),
                    (Some(producer), None) => open.entry(producer).or_default().extend(found),
                    (Some(producer), Some(marker)) => {
                        for (key, offset) in open.remove(&producer).filter(|_| marker.commit).unwrap_or_default() {
                            let known = latest.entry(key).or_insert(offset);
                            *known = offset.max(*known);
                        }
                    }
                }
            }
        }
        Ok(latest)
    }
}
