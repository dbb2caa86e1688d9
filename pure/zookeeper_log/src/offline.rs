//! Reads the metadata log from a dump of the znodes of a stopped cluster, and detects whether Kafka has run since.

use crate::mirror_queue::MirrorChange;
use crate::operation::Change;
use crate::znodes::{
    Batch, EPOCH, End, LOG, MARK, POINTER, Pointer, after, batch_part_path, batch_path, epoch_of_batch, is_batch,
    snapshot_part_path,
};
use bytes::Bytes;
use std::collections::BTreeMap;
use types::codec::DecodeError;
use types::{LeaderEpoch, Offset};

/// Znode data by path, relative to the cluster's chroot.
pub type Tree = BTreeMap<String, Vec<u8>>;

/// The direct children of a znode, by name.
pub(crate) fn below<'a>(
    tree: &'a Tree,
    parent: &str,
) -> impl DoubleEndedIterator<Item = (&'a str, &'a [u8])> + use<'a> {
    let (prefix, end) = (format!("{parent}/"), format!("{parent}0"));
    let within = tree.range(prefix.clone()..end);
    let named = within.map(move |(path, data)| (&path[prefix.len()..], data.as_slice()));
    named.filter(|(name, _)| !name.contains('/'))
}

fn epoch(tree: &Tree, path: &str) -> Option<i32> {
    std::str::from_utf8(tree.get(path)?).ok()?.trim().parse().ok()
}

/// The epoch of the last controller, whether Kafka or Vltava.
#[must_use]
pub fn last_epoch(tree: &Tree) -> LeaderEpoch {
    LeaderEpoch(epoch(tree, EPOCH).unwrap_or(0))
}

/// Whether Kafka has run the cluster since Vltava did: the last elected controller was Kafka's.
#[must_use]
pub fn is_overtaken(tree: &Tree) -> bool {
    // Brokers of an older release do not write `MARK`. While they run beside newer ones, their batches show their
    // epochs.
    let written = below(tree, LOG).rfind(|(name, _)| is_batch(name)).and_then(|(_, data)| epoch_of_batch(data));
    let ours = epoch(tree, MARK).map(|marked| marked.max(written.map_or(0, |epoch| epoch.0)));
    epoch(tree, EPOCH).zip(ours).is_some_and(|(last, ours)| ours < last)
}

/// All records of the latest state; empty if the log has moved to KRaft or never began.
pub fn read_at_rest(tree: &Tree) -> Result<Vec<Bytes>, DecodeError> {
    let node = |path: String| Bytes::from(tree.get(&path).cloned().unwrap_or_default());
    let (mut offset, mut records) = (Offset::ZERO, Vec::new());
    if let Some(Pointer { id, parts, .. }) = tree.get(POINTER).and_then(|data| Pointer::decode(data)) {
        let parts: Vec<Bytes> = (0..parts).map(|part| node(snapshot_part_path(id, part))).collect();
        (offset, records) = (id.end_offset, crate::znodes::from_parts(&parts)?);
    }
    while let Some(data) = tree.get(&batch_path(offset)) {
        let data = Bytes::from(data.clone());
        if End::decode(&data).is_some() {
            return Ok(Vec::new());
        }
        let mut batch = Batch::decode(data)?;
        if batch.parts > 0 {
            let parts: Vec<Bytes> =
                (0..batch.parts).map(|part| node(batch_part_path(offset, batch.epoch, part))).collect();
            batch.records = crate::znodes::from_parts(&parts)?;
        }
        offset = after(offset, batch.records.len());
        records.append(&mut batch.records);
    }
    Ok(records)
}

/// The changes, in order, that apply `updates` to `tree`.
#[must_use]
pub fn differences(updates: Vec<MirrorChange>, tree: &Tree) -> Vec<Change> {
    let mut changes = Vec::new();
    let mut remove = |path: &str| {
        let within = tree.range(format!("{path}/")..format!("{path}0"));
        changes.extend(within.rev().map(|(path, _)| Change::Delete { path: path.clone() }));
        changes.extend(tree.get(path).map(|_| Change::Delete { path: path.to_owned() }));
    };
    let mut puts = Vec::new();
    for update in updates {
        match update {
            MirrorChange::Put { path, data } => match tree.get(&path) {
                Some(current) if *current == data => {}
                Some(_) => puts.push(Change::Set { path, data, version: None }),
                None => puts.push(Change::Create { path, data, is_ephemeral: false }),
            },
            MirrorChange::Remove { path } => remove(&path),
            MirrorChange::Keep { folder: parent, names } => {
                let obsolete = below(tree, &parent).filter(|(name, _)| !names.contains(*name));
                obsolete.for_each(|(name, _)| remove(&format!("{parent}/{name}")));
            }
        }
    }
    changes.extend(puts);
    changes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::znodes::{NODE_BYTES_MAX, begin_with, in_parts};
    use quorum::{Endpoint, Voter};
    use types::{NodeId, Text, Uuid};

    fn tree(nodes: &[(&str, &str)]) -> Tree {
        nodes.iter().map(|(path, data)| ((*path).to_owned(), data.as_bytes().to_vec())).collect()
    }

    fn batch(tree: &mut Tree, base: i64, epoch: i32, records: &[&'static str], part_bytes: usize) {
        let epoch = LeaderEpoch(epoch);
        let records: Vec<Bytes> = records.iter().map(|record| Bytes::from_static(record.as_bytes())).collect();
        let parts = if part_bytes < NODE_BYTES_MAX { in_parts(&records, part_bytes) } else { Vec::new() };
        let inline = if parts.is_empty() { records } else { Vec::new() };
        let batch = Batch { epoch, parts: parts.len(), records: inline };
        tree.insert(batch_path(Offset(base)), batch.encode().to_vec());
        for (part, data) in parts.into_iter().enumerate() {
            tree.insert(batch_part_path(Offset(base), epoch, part), data.to_vec());
        }
    }

    #[test]
    fn the_log_is_read_from_its_snapshot_to_its_end() {
        let first = [Bytes::from_static(b"a"), Bytes::from_static(b"b")];
        let mut tree: Tree = begin_with(&first).into_iter().map(|(path, data)| (path, data.to_vec())).collect();
        batch(&mut tree, 2, 4, &["c", "d"], NODE_BYTES_MAX);
        batch(&mut tree, 4, 5, &["eeeeee"], 3);
        // Records after a gap were never committed.
        batch(&mut tree, 9, 5, &["z"], NODE_BYTES_MAX);
        assert_eq!(read_at_rest(&tree).map(|all| all.concat()), Ok(b"abcdeeeeee".to_vec()));
        let endpoint = Endpoint { host: Text::from_static("localhost"), port: 1 };
        let voters = vec![Voter { id: NodeId(1), directory: Uuid::ZERO, endpoint }];
        tree.insert(batch_path(Offset(5)), End { epoch: LeaderEpoch(5), voters }.encode().to_vec());
        assert_eq!(read_at_rest(&tree), Ok(Vec::new()), "it has gone on elsewhere");
    }

    #[test]
    fn an_election_by_kafka_is_detected() {
        let check = |epoch: &str, mark: &str, written: i32| {
            let mut tree = tree(&[(EPOCH, epoch), (MARK, mark)]);
            batch(&mut tree, 7, written, &["a"], NODE_BYTES_MAX);
            is_overtaken(&tree)
        };
        assert!(!check("7", "7", 6), "nothing was written since our election");
        assert!(check("8", "7", 7));
        assert!(!check("8", "7", 8), "a broker of an older program was elected last");
        assert!(!check("8", "", 7), "there were only such brokers");
        assert!(!is_overtaken(&tree(&[(EPOCH, "8")])));
    }

    #[test]
    fn znodes_are_deleted_bottom_up_and_created_top_down() {
        let tree = tree(&[("/t", ""), ("/t/a", "1"), ("/t/a/b", ""), ("/t/a-b", ""), ("/t/c", "3"), ("/u", "")]);
        let put = |path: &str, data: &'static str| MirrorChange::Put { path: path.to_owned(), data: Bytes::from(data) };
        let kept = MirrorChange::Keep { folder: "/t".to_owned(), names: ["c".to_owned()].into() };
        let changes =
            differences(vec![kept, put("/t/c", "4"), put("/u", ""), put("/t/d", ""), put("/t/d/e", "")], &tree);
        let reported: Vec<String> =
            changes.iter().map(|change| format!("{change:?} ")[..6].to_owned() + change.path()).collect();
        assert_eq!(
            reported,
            ["Delete/t/a/b", "Delete/t/a", "Delete/t/a-b", "Set { /t/c", "Create/t/d", "Create/t/d/e"]
        );
    }
}
