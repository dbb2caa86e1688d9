//! Inspects a log that may have lost records, and replaces it with a snapshot. Works on a dump of the znodes.

use crate::offline::{Tree, below, last_epoch};
use crate::operation::Change;
use crate::position::{Position, parse_report};
use crate::znodes::{
    BROKERS, Batch, CONTROLLER, EPOCH, LOG, MARK, POINTER, Pointer, REQUIRED_ZNODES, after, batch_part_path,
    from_parts, is_batch, offset_of, snapshot_nodes, voter,
};
use bytes::Bytes;
use quorum::SnapshotId;
use std::collections::{BTreeMap, BTreeSet};
use types::{LeaderEpoch, NodeId, Offset};

/// The new snapshot lies this many offsets and epochs ahead, beyond what any broker that is down may have seen.
const OFFSET_MARGIN: usize = 1_000_000;
const EPOCH_MARGIN: i32 = 100;

/// The state of the log in ZooKeeper.
#[derive(Clone, Debug)]
pub struct LogState {
    /// The end of the last batch, including those behind a gap.
    pub end_offset: Offset,
    /// The first offset at which the batches after the snapshot are not contiguous.
    pub gap: Option<Offset>,
    /// The records of all readable batches after the snapshot.
    pub records: Vec<Bytes>,
    /// The brokers that wait for a repair, with their end offsets.
    pub suspended: BTreeMap<NodeId, Offset>,
    /// The brokers that have a session.
    pub registered: BTreeSet<NodeId>,
}

/// The writes of a repair. An interrupted repair can be planned and run again.
#[derive(Clone, Debug, Default)]
pub struct Rewrite {
    /// In order; without effect on brokers.
    pub prepare: Vec<Change>,
    /// One transaction, which fences the controller and switches to the new snapshot.
    pub commit: Vec<Change>,
    /// Deletes the old log; a znode that is already gone is no error.
    pub cleanup: Vec<Change>,
}

fn pointer(tree: &Tree) -> Option<Pointer> {
    Pointer::decode(tree.get(POINTER)?)
}

/// Whether the log includes everything up to a broker's position.
#[must_use]
pub fn contains(tree: &Tree, position: &Position) -> bool {
    let data = tree.get(&position.path);
    data.is_some_and(|data| position.matches(data)) || position.is_superseded(pointer(tree), data.is_some())
}

impl LogState {
    #[must_use]
    pub fn of(tree: &Tree) -> LogState {
        let start = pointer(tree).map_or(Offset::ZERO, |pointer| pointer.id.end_offset);
        let reports = below(tree, LOG).filter_map(|(name, _)| parse_report(name));
        let mut state = LogState {
            end_offset: start,
            gap: None,
            records: Vec::new(),
            suspended: reports.filter(|(_, end)| *end >= start).collect(),
            registered: below(tree, BROKERS).filter_map(|(name, _)| name.parse().ok().map(NodeId)).collect(),
        };
        for (name, data) in below(tree, LOG).filter(|(name, _)| is_batch(name)) {
            let Some(base) = offset_of(name).filter(|base| *base >= start) else { continue };
            if base != state.end_offset {
                state.gap.get_or_insert(base.min(state.end_offset));
            }
            let records = batch_records(tree, base, data).unwrap_or_default();
            state.end_offset = state.end_offset.max(after(base, records.len()));
            state.records.extend(records);
        }
        state
    }
}

fn batch_records(tree: &Tree, base: Offset, data: &[u8]) -> Option<Vec<Bytes>> {
    let batch = Batch::decode(Bytes::copy_from_slice(data)).ok()?;
    if batch.parts == 0 {
        return Some(batch.records);
    }
    let part = |part| tree.get(&batch_part_path(base, batch.epoch, part)).cloned().map(Bytes::from);
    from_parts(&(0..batch.parts).map(part).collect::<Option<Vec<_>>>()?).ok()
}

/// Creates a znode, or overwrites the one in `tree`.
#[must_use]
pub fn put(tree: &Tree, path: &str, data: Bytes) -> Change {
    match tree.contains_key(path) {
        true => Change::Set { path: path.to_owned(), data, version: None },
        false => Change::Create { path: path.to_owned(), data, is_ephemeral: false },
    }
}

/// Creates the znodes that brokers need in order to register and to report.
#[must_use]
pub fn missing_parents(tree: &Tree) -> Vec<Change> {
    let missing = REQUIRED_ZNODES.iter().filter(|(path, _)| !tree.contains_key(*path));
    missing.map(|(path, data)| put(tree, path, Bytes::from(*data))).collect()
}

/// Whether a broker of Apache Kafka is registered.
#[must_use]
pub fn has_kafka_broker(tree: &Tree) -> bool {
    below(tree, BROKERS).any(|(_, data)| voter(NodeId(0), data).is_none())
}

/// Replaces the log with a snapshot of `records` that lies beyond both its end and `position`.
#[must_use]
pub fn rewrite(tree: &Tree, records: &[Bytes], position: Option<&Position>) -> Rewrite {
    let (end, epoch) = position.map_or((Offset::ZERO, LeaderEpoch(0)), |known| (known.end_offset, known.epoch));
    let id = SnapshotId {
        end_offset: after(end.max(LogState::of(tree).end_offset), OFFSET_MARGIN),
        epoch: LeaderEpoch(epoch.max(last_epoch(tree)).0.saturating_add(EPOCH_MARGIN)),
    };
    let (parts, pointer) = snapshot_nodes(id, id.end_offset, records);
    let mut prepare = missing_parents(tree);
    prepare.extend(parts.into_iter().map(|(path, data)| put(tree, &path, data)));
    let set = |path: &str, data: Bytes| Change::Set { path: path.to_owned(), data, version: None };
    let epoch = Bytes::from(id.epoch.to_string());
    let mut commit = vec![set(EPOCH, epoch.clone()), set(MARK, epoch), set(POINTER, pointer)];
    commit.extend(tree.get(CONTROLLER).map(|_| Change::Delete { path: CONTROLLER.to_owned() }));
    let cleanup = below(tree, LOG).map(|(name, _)| Change::Delete { path: format!("{LOG}/{name}") }).collect();
    Rewrite { prepare, commit, cleanup }
}
