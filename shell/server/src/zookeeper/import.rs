//! Reads a cluster's znodes from ZooKeeper without modifying them.

use crate::config::ZooKeeper;
use crate::runtime::executor;
use crate::zookeeper::session;
use broker::zookeeper::{IMPORTED_PATHS, Tree};
use std::time::Duration;
use zookeeper_client::{Client, Error};

pub const CONNECT_MAX: Duration = Duration::from_secs(10);
/// The number of znodes that are requested concurrently.
const AT_ONCE: usize = 500;

/// The part of the tree that describes a cluster.
pub fn read(at: &ZooKeeper) -> Result<Tree, String> {
    read_roots(at, &IMPORTED_PATHS, CONNECT_MAX)
}

/// The znodes at and below `roots`.
pub fn read_roots(at: &ZooKeeper, roots: &[&str], connect_max: Duration) -> Result<Tree, String> {
    let describe = |why: String| format!("ZooKeeper at {}: {why}", at.servers);
    executor::block_on(async {
        let client = session::open(at, connect_max).await.map_err(|error| describe(error.explain(at)))?;
        read_below(&client, &at.path, roots).await.map_err(|error| describe(session::explain(at, &error)))
    })
}

/// The znodes at and below `roots`, by their paths relative to `prefix`.
pub async fn read_below(client: &Client, prefix: &str, roots: &[&str]) -> Result<Tree, Error> {
    // This server may lag behind the leader of its ensemble.
    client.sync("/").await?;
    let mut tree = Tree::new();
    let mut left: Vec<String> = roots.iter().map(|path| (*path).to_owned()).collect();
    while !left.is_empty() {
        let paths = left.split_off(left.len().saturating_sub(AT_ONCE));
        // All requests are sent before the first response is awaited.
        let requests = Vec::from_iter(paths.iter().map(|path| {
            let full = format!("{prefix}{path}");
            (client.get_data(&full), client.get_children(&full))
        }));
        for (path, (data, children)) in paths.iter().zip(requests) {
            match (data.await, children.await) {
                // The znode was never created, or has been deleted.
                (Err(Error::NoNode), _) | (_, Err(Error::NoNode)) => {}
                (Err(error), _) | (_, Err(error)) => return Err(error),
                (Ok((data, _)), Ok((children, _))) => {
                    left.extend(children.iter().map(|name| format!("{path}/{name}")));
                    tree.insert(path.clone(), data);
                }
            }
        }
    }
    Ok(tree)
}
