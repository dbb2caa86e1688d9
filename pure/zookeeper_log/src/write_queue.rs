//! The active controller's pending writes, and their ZooKeeper transactions. Each one checks the controller epoch.

use crate::mirror_queue::MirrorQueue;
use crate::operation::Change;
use crate::position::Position;
use crate::purpose::Purpose;
use crate::znodes::{
    Batch, EPOCH, End, POINTER, Pointer, after, batch_part_path, batch_path, encoded_bytes, in_parts,
    snapshot_part_path,
};
use bytes::Bytes;
use quorum::{AppendError, Voter};
use std::collections::VecDeque;
use types::{Instant, LeaderEpoch, NodeId, Offset};

/// The maximum size of the queue. Further appends are rejected.
const QUEUED_BYTES_MAX: usize = 64 << 20;

#[derive(Default)]
pub(crate) struct WriteQueue {
    pub epoch: LeaderEpoch,
    /// The version of the epoch znode, which changes when another controller is elected.
    fence: i32,
    /// The offset of the next record.
    pub end: Offset,
    /// The appends that are not in flight yet. Each is atomic.
    queue: VecDeque<Vec<Bytes>>,
    pub queued_bytes: usize,
    /// The batch in flight.
    pub batch: Option<(Offset, Batch, Vec<Bytes>)>,
    pub snapshot: Option<(Pointer, Vec<Bytes>)>,
    pub newest: Option<Pointer>,
    /// The number of batches since the last snapshot.
    pub batches: usize,
    pub node_bytes: usize,
    pub migration: Option<Migration>,
    pub mirror: MirrorQueue,
}

/// The progress of a migration to KRaft.
pub(crate) enum Migration {
    /// Looking up the candidate voters.
    Gathering {
        candidates: Vec<NodeId>,
        wanted: usize,
        voters: Vec<Voter>,
    },
    Retry {
        at: Instant,
    },
    /// No more appends are accepted.
    Closed(Vec<Voter>),
}

impl WriteQueue {
    pub fn new(epoch: LeaderEpoch, fence: i32, end: Offset, newest: Option<Pointer>, node_bytes: usize) -> WriteQueue {
        WriteQueue { epoch, fence, end, newest, node_bytes, ..WriteQueue::default() }
    }

    pub fn queue(&mut self, records: &[Bytes]) -> Result<(), AppendError> {
        if self.is_closed() {
            return Err(AppendError::NotLeader);
        }
        let bytes = encoded_bytes(records);
        if self.queued_bytes + bytes > QUEUED_BYTES_MAX {
            let message = "too many metadata changes are waiting for ZooKeeper; check its latency and try again";
            return Err(AppendError::Refused(message.to_owned()));
        }
        self.queued_bytes += bytes;
        self.end = after(self.end, records.len());
        self.queue.push_back(records.to_vec());
        Ok(())
    }

    pub fn is_idle(&self) -> bool {
        self.batch.is_none() && self.queue.is_empty()
    }

    /// Takes as much of the queue as fits one znode.
    pub fn next_batch(&mut self, base: Offset) -> Option<usize> {
        if self.batch.is_some() {
            return None;
        }
        let mut records = self.queue.pop_front()?;
        while let Some(next) = self.queue.front()
            && encoded_bytes(&records) + encoded_bytes(next) <= self.node_bytes
        {
            records.extend(self.queue.pop_front().expect("the queue is not empty"));
        }
        let parts =
            if encoded_bytes(&records) > self.node_bytes { in_parts(&records, self.node_bytes) } else { Vec::new() };
        let count = parts.len();
        self.batch = Some((base, Batch { epoch: self.epoch, parts: count, records }, parts));
        Some(count)
    }

    pub fn operation(&self, purpose: &Purpose, position: Option<&Position>) -> Option<Vec<Change>> {
        let create = |path: String, data: Bytes| Change::Create { path, data, is_ephemeral: false };
        let changes = match purpose {
            Purpose::WriteBatchPart(part) => {
                let (base, batch, parts) = self.batch.as_ref()?;
                vec![create(batch_part_path(*base, batch.epoch, *part), parts[*part].clone())]
            }
            Purpose::WriteBatch => {
                let (base, batch, _) = self.batch.as_ref()?;
                vec![create(batch_path(*base), batch.znode())]
            }
            Purpose::WriteSnapshotPart(part) => {
                let (pointer, parts) = self.snapshot.as_ref()?;
                vec![create(snapshot_part_path(pointer.id, *part), parts[*part].clone())]
            }
            Purpose::WritePointer => {
                let data = self.snapshot.as_ref()?.0.encode();
                vec![Change::Set { path: POINTER.to_owned(), data, version: None }]
            }
            Purpose::WriteEnd => vec![create(batch_path(self.end), self.end_node()?.encode())],
            Purpose::Sweep(paths) => paths.iter().map(|path| Change::Delete { path: path.clone() }).collect(),
            Purpose::MirrorWrite => self.mirror.next_changes(),
            _ => return None,
        };
        let check = Change::Check { path: EPOCH.to_owned(), version: self.fence };
        let required = self.prerequisites(purpose, position).into_iter().map(|path| Change::Check { path, version: 0 });
        Some(std::iter::once(check).chain(changes).chain(required).collect())
    }

    /// The znodes that a write builds on. A restored ZooKeeper may lack them although the session and the epoch are still valid.
    fn prerequisites(&self, purpose: &Purpose, position: Option<&Position>) -> Vec<String> {
        let previous = position.map(|position| position.path.clone());
        match (purpose, &self.batch, &self.snapshot) {
            (Purpose::WriteBatch, Some((base, batch, _)), _) => {
                (0..batch.parts).map(|part| batch_part_path(*base, batch.epoch, part)).chain(previous).collect()
            }
            (Purpose::WritePointer, _, Some((pointer, _))) => {
                (0..pointer.parts).map(|part| snapshot_part_path(pointer.id, part)).collect()
            }
            (Purpose::WriteEnd, ..) => Vec::from_iter(previous),
            _ => Vec::new(),
        }
    }

    pub fn is_closed(&self) -> bool {
        matches!(self.migration, Some(Migration::Closed(_)))
    }

    /// The end marker, once the voters are known.
    fn end_node(&self) -> Option<End> {
        let Some(Migration::Closed(voters)) = &self.migration else { return None };
        Some(End { epoch: self.epoch, voters: voters.clone() })
    }
}
