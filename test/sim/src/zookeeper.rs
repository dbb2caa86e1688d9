//! A model of ZooKeeper: versioned and ephemeral znodes, sessions, one-shot watches and multi-operations.

use broker::zookeeper_log::{Change, Failure, LOG, MARK, Node, Operation, REQUIRED_ZNODES, Response, Tree};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone)]
struct Stored {
    node: Node,
    /// The session that owns an ephemeral znode.
    owner: Option<u64>,
}

/// A watch: the session to notify, and its token.
pub type Watch = (u64, u64);

/// The znodes and sessions at one moment.
pub struct Backup {
    nodes: BTreeMap<String, Stored>,
    sessions: BTreeSet<u64>,
}

pub struct Ensemble {
    nodes: BTreeMap<String, Stored>,
    sessions: BTreeSet<u64>,
    last_session: u64,
    watches: BTreeMap<String, BTreeSet<Watch>>,
    /// The session that has written to the log in each epoch, which must be unique.
    writers: BTreeMap<i32, u64>,
}

impl Default for Ensemble {
    fn default() -> Self {
        let znode = |(path, data): (&str, &'static str)| {
            let node = Node { data: Bytes::from_static(data.as_bytes()), version: 0 };
            (path.to_owned(), Stored { node, owner: None })
        };
        Ensemble {
            // Older releases did not mark their elections.
            nodes: REQUIRED_ZNODES.into_iter().filter(|(path, _)| *path != MARK).map(znode).collect(),
            sessions: BTreeSet::new(),
            last_session: 0,
            watches: BTreeMap::new(),
            writers: BTreeMap::new(),
        }
    }
}

impl Ensemble {
    /// The persistent znodes.
    pub fn tree(&self) -> Tree {
        let lasting = self.nodes.iter().filter(|(_, stored)| stored.owner.is_none());
        lasting.map(|(path, stored)| (path.clone(), stored.node.data.to_vec())).collect()
    }

    /// Including ephemeral znodes.
    pub fn tree_with_sessions(&self) -> Tree {
        self.nodes.iter().map(|(path, stored)| (path.clone(), stored.node.data.to_vec())).collect()
    }

    pub fn back_up(&self) -> Backup {
        Backup { nodes: self.nodes.clone(), sessions: self.sessions.clone() }
    }

    /// Restores a backup without firing watches, and returns its sessions.
    pub fn restore(&mut self, backup: Backup) -> BTreeSet<u64> {
        (self.nodes, self.sessions) = (backup.nodes, backup.sessions);
        self.sessions.clone()
    }

    pub fn open(&mut self) -> u64 {
        self.last_session += 1;
        self.sessions.insert(self.last_session);
        self.last_session
    }

    pub fn is_open(&self, session: u64) -> bool {
        self.sessions.contains(&session)
    }

    /// Expires a session, and returns the watches that fire.
    pub fn expire(&mut self, session: u64) -> Vec<Watch> {
        self.sessions.remove(&session);
        self.watches.values_mut().for_each(|watches| watches.retain(|(owner, _)| *owner != session));
        let gone: Vec<String> =
            self.nodes.extract_if(.., |_, stored| stored.owner == Some(session)).map(|(path, _)| path).collect();
        gone.iter().flat_map(|path| self.fire(path)).collect()
    }

    fn fire(&mut self, path: &str) -> BTreeSet<Watch> {
        self.watches.remove(path).unwrap_or_default()
    }

    /// Executes a request, and returns its result and the watches that fire.
    pub fn execute(
        &mut self,
        session: u64,
        token: u64,
        operation: &Operation,
    ) -> (Result<Response, Failure>, Vec<Watch>) {
        if !self.is_open(session) {
            return (Err(Failure::Expired), Vec::new());
        }
        let read = |nodes: &BTreeMap<String, Stored>, path: &str| {
            Ok(Response::Node(nodes.get(path).map(|at| at.node.clone())))
        };
        let response = match operation {
            Operation::Read { path } => read(&self.nodes, path),
            Operation::Watch { path } => {
                self.watches.entry(path.clone()).or_default().insert((session, token));
                read(&self.nodes, path)
            }
            Operation::List { path } => {
                let below = format!("{path}/");
                let names = self.nodes.keys().filter_map(|known| known.strip_prefix(&below));
                Ok(Response::Names(names.filter(|name| !name.contains('/')).map(str::to_owned).collect()))
            }
            Operation::Write(changes) => return self.write(session, changes),
        };
        (response, Vec::new())
    }

    fn write(&mut self, session: u64, changes: &[Change]) -> (Result<Response, Failure>, Vec<Watch>) {
        // No multi-operation here touches a znode twice, so each change can be checked against the current state.
        let fits = |change: &Change| match change {
            Change::Check { path, version } => self.nodes.get(path).is_some_and(|at| at.node.version == *version),
            Change::Create { path, .. } => !self.nodes.contains_key(path),
            Change::Set { path, version, .. } => {
                self.nodes.get(path).is_some_and(|at| version.is_none_or(|version| version == at.node.version))
            }
            Change::Delete { path } => self.nodes.contains_key(path),
        };
        if let Some(at) = changes.iter().position(|change| !fits(change)) {
            return (Err(Failure::Refused { at }), Vec::new());
        }
        let mut fired = Vec::new();
        for change in changes {
            match change {
                Change::Check { .. } => continue,
                Change::Create { path, data, is_ephemeral } => {
                    self.check_writer(session, path, data);
                    let node = Node { data: data.clone(), version: 0 };
                    self.nodes.insert(path.clone(), Stored { node, owner: is_ephemeral.then_some(session) });
                    fired.extend(self.fire(path));
                }
                Change::Set { path, data, .. } => {
                    let at = self.nodes.get_mut(path).expect("it fits");
                    at.node = Node { data: data.clone(), version: at.node.version + 1 };
                    fired.extend(self.fire(path));
                }
                Change::Delete { path } => {
                    self.nodes.remove(path);
                    fired.extend(self.fire(path));
                }
            }
        }
        (Ok(Response::Written), fired)
    }

    fn check_writer(&mut self, session: u64, path: &str, data: &[u8]) {
        let Some(epoch) = data.get(1..5).filter(|_| path.starts_with(LOG) && !path[LOG.len() + 1..].contains('-'))
        else {
            return;
        };
        let epoch = i32::from_be_bytes(epoch.try_into().expect("four bytes"));
        let newest = self.writers.last_key_value().map_or(0, |(epoch, _)| *epoch);
        assert!(epoch >= newest, "the controller of epoch {epoch} writes after that of {newest}");
        let writer = *self.writers.entry(epoch).or_insert(session);
        assert_eq!(writer, session, "two controllers write in epoch {epoch}");
    }
}
