//! ZooKeeper operations and their results.

use bytes::Bytes;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Returns `Response::Node`.
    Read { path: String },
    /// Like `Read`, and `Input::Changed` follows once when the znode is next created, changed or deleted.
    Watch { path: String },
    /// Returns `Response::Names`, which is empty if the znode does not exist.
    List { path: String },
    /// An atomic transaction. Returns `Response::Written`.
    Write(Vec<Change>),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Change {
    /// Changes nothing, but fails if the znode has another version.
    Check {
        path: String,
        version: i32,
    },
    /// An ephemeral znode is deleted when the session ends.
    Create {
        path: String,
        data: Bytes,
        is_ephemeral: bool,
    },
    /// Increments the version. `None` matches any version.
    Set {
        path: String,
        data: Bytes,
        version: Option<i32>,
    },
    Delete {
        path: String,
    },
}

impl Change {
    /// The size of the data to write.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match self {
            Change::Create { data, .. } | Change::Set { data, .. } => data.len(),
            Change::Check { .. } | Change::Delete { .. } => 0,
        }
    }

    #[must_use]
    pub fn path(&self) -> &str {
        match self {
            Change::Check { path, .. }
            | Change::Create { path, .. }
            | Change::Set { path, .. }
            | Change::Delete { path } => path,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// `None` if the znode does not exist.
    Node(Option<Node>),
    Names(Vec<String>),
    Written,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    pub data: Bytes,
    pub version: i32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The connection was lost, so a write may or may not have been applied.
    Lost,
    /// The session has expired; `Input::Expired` is also delivered.
    Expired,
    /// The change at this index conflicts with the current state. Nothing was changed.
    Refused { at: usize },
    /// A permanent error, such as missing authorization or an oversized request.
    Denied(String),
}
