//! Queues updates of Kafka's znodes, compares them with the current data and batches the resulting writes.

use crate::operation::{Change, Node};
use crate::purpose::Purpose;
use crate::znodes::{NODE_BYTES_MAX, ZNODE_BYTES_MAX};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The maximum number of znodes that are read or changed at once. Their data must also fit one request.
const ZNODES_PER_ROUND_MAX: usize = 200;
/// Skipped znodes that are remembered for the operator.
const SKIPPED_MAX: usize = 1_000;

/// A change to the znodes that mirror the metadata in Kafka's layout.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MirrorChange {
    Put {
        path: String,
        data: Bytes,
    },
    /// Removes a znode recursively.
    Remove {
        path: String,
    },
    /// Removes all children of the parent znode `folder` except `names`.
    Keep {
        folder: String,
        names: BTreeSet<String>,
    },
}

impl MirrorChange {
    fn path(&self) -> &str {
        match self {
            MirrorChange::Put { path, .. } | MirrorChange::Remove { path } => path,
            MirrorChange::Keep { folder, .. } => folder,
        }
    }

    fn is_put(&self) -> bool {
        matches!(self, MirrorChange::Put { .. })
    }

    fn bytes(&self) -> usize {
        self.path().len() + if let MirrorChange::Put { data, .. } = self { data.len() } else { 0 }
    }

    /// The read that precedes the update.
    fn read_request(&self) -> Purpose {
        match self {
            MirrorChange::Put { path, .. } => Purpose::MirrorRead(path.clone()),
            MirrorChange::Remove { path } => Purpose::MirrorList(path.clone()),
            MirrorChange::Keep { folder, .. } => Purpose::MirrorList(folder.clone()),
        }
    }
}

#[derive(Default)]
pub(crate) struct MirrorQueue {
    pub waiting: VecDeque<MirrorChange>,
    /// The updates being read, by path. Either all are puts, or none.
    pub reading: BTreeMap<String, MirrorChange>,
    /// The resulting changes, by path: either creates and sets, or deletes.
    pub changes: BTreeMap<String, Change>,
    /// ZooKeeper has denied one of `changes`: they are written one by one to find it.
    is_isolating: bool,
    /// Znodes that could not be written, with the reason. They must not hold up the others.
    pub skipped: BTreeMap<String, String>,
}

impl MirrorQueue {
    /// Whether all queued updates are written.
    pub fn is_done(&self) -> bool {
        self.waiting.is_empty() && self.reading.is_empty() && self.changes.is_empty()
    }

    /// Whether the changes are deletes.
    fn removes(&self) -> bool {
        matches!(self.changes.values().next(), Some(Change::Delete { .. }))
    }

    /// Starts the next reads, keeping only the last update of each path. Empty if changes must be written first.
    pub fn next_reads(&mut self) -> Vec<Purpose> {
        let mut bytes = 0;
        while let Some(next) = self.waiting.front() {
            bytes += next.bytes();
            let fits = match self.reading.values().next() {
                // A subtree is listed completely before it is deleted.
                None => self.changes.is_empty() || self.removes() && !next.is_put(),
                Some(other) => {
                    other.is_put() == next.is_put()
                        && self.reading.len() < ZNODES_PER_ROUND_MAX
                        && bytes <= NODE_BYTES_MAX
                }
            };
            if !fits {
                break;
            }
            self.skipped.remove(next.path());
            self.reading.extend(self.waiting.pop_front().map(|next| (next.path().to_owned(), next)));
        }
        self.reading.values().map(MirrorChange::read_request).collect()
    }

    /// Compares a znode's current data with its update.
    pub fn compare(&mut self, path: &str, node: Option<&Node>) {
        let Some(MirrorChange::Put { path, data }) = self.reading.remove(path) else { return };
        let change = match node {
            Some(node) if node.data == data => return,
            // ZooKeeper would close the connection without an error, on every retry.
            _ if path.len() + data.len() > ZNODE_BYTES_MAX => {
                return self.skip(path, format!("{} bytes exceed the default jute.maxbuffer", data.len()));
            }
            Some(_) => Change::Set { path: path.clone(), data, version: None },
            None => Change::Create { path: path.clone(), data, is_ephemeral: false },
        };
        self.changes.insert(path, change);
    }

    fn skip(&mut self, path: String, reason: String) {
        if self.skipped.len() < SKIPPED_MAX {
            self.skipped.insert(path, reason);
        }
    }

    pub fn denied(&mut self, purpose: &Purpose, reason: String) {
        if let Purpose::MirrorRead(path) | Purpose::MirrorList(path) = purpose {
            self.reading.remove(path);
            self.skip(path.clone(), reason);
        } else if let [only] = self.next_changes().as_slice() {
            self.skip(only.path().to_owned(), reason);
            self.complete_changes(None);
        } else {
            self.is_isolating = true;
        }
    }

    /// Handles the children of a znode that is removed, or that keeps only some of them.
    pub fn sweep(&mut self, path: &str, mut names: Vec<String>) {
        match self.reading.remove(path) {
            Some(MirrorChange::Remove { path }) => drop(self.changes.insert(path.clone(), Change::Delete { path })),
            Some(MirrorChange::Keep { names: kept, .. }) => names.retain(|name| !kept.contains(name)),
            Some(MirrorChange::Put { .. }) | None => return,
        }
        names.iter().for_each(|name| self.waiting.push_front(MirrorChange::Remove { path: format!("{path}/{name}") }));
    }

    /// The next transaction. A znode is created before its children and deleted after them.
    pub fn next_changes(&self) -> Vec<Change> {
        let count = if self.is_isolating { 1 } else { ZNODES_PER_ROUND_MAX };
        let mut bytes = 0;
        let fits = |change: &&Change| {
            let is_first = bytes == 0;
            bytes += change.path().len() + change.bytes();
            is_first || bytes <= NODE_BYTES_MAX
        };
        match self.removes() {
            true => self.changes.values().rev().take(count).take_while(fits).cloned().collect(),
            false => self.changes.values().take(count).take_while(fits).cloned().collect(),
        }
    }

    /// Completes the next changes. If one was rejected, only that one is dropped: it is either applied already, or the
    /// next controller corrects it.
    pub fn complete_changes(&mut self, refused: Option<usize>) {
        let done = self.next_changes();
        let done = refused.map_or(&done[..], |at| done.get(at..=at).unwrap_or_default());
        done.iter().for_each(|change| drop(self.changes.remove(change.path())));
        self.is_isolating &= !self.changes.is_empty();
    }
}
