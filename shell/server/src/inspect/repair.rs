//! Repairs a ZooKeeper that has lost metadata. Only reads the broker's directories and takes no lock, so the broker may be running.

use crate::config::{Config, ZooKeeper};
use crate::{keeper, zookeeper};
use broker::takeover::repair::{self, LOCAL_COPY, ROOTS, Source, decode_local_copy};
use broker::types::NodeId;
use std::fs;
use std::path::Path;

pub use repair::Plan;

/// What a repair would do; None if none is needed.
pub fn plan(config: &Config) -> Result<Option<Plan>, String> {
    let (connect, source) = (connect(config)?, source(config)?);
    repair::plan(&zookeeper::read_roots(connect, &ROOTS, zookeeper::CONNECT_MAX)?, &source)
}

pub fn apply(config: &Config, plan: &Plan) -> Result<(), String> {
    keeper::rewrite(connect(config)?, &plan.rewrite)
}

fn connect(config: &Config) -> Result<&ZooKeeper, &'static str> {
    config.zookeeper.as_ref().ok_or("zookeeper.connect is not set: pass the broker's --config or --set options")
}

fn source(config: &Config) -> Result<Source, String> {
    let find = |name: &str| config.data_dirs.iter().map(|directory| directory.join(name)).find(|path| path.exists());
    let read = |path: &Path| fs::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()));
    if let Some(log) = find("__cluster_metadata-0") {
        return Err(format!("this broker's metadata is not in ZooKeeper, but in {}", log.display()));
    }
    let path =
        find("meta.properties").ok_or("the data directory has no meta.properties: check --data-dir or log.dirs")?;
    let properties = String::from_utf8_lossy(&read(&path)?).into_owned();
    let property = |name: &str| properties.lines().find_map(|line| line.trim().strip_prefix(name)?.strip_prefix('='));
    let node = property("broker.id").or_else(|| property("node.id")).and_then(|id| id.parse().ok());
    let (Some(node), Some(cluster_id)) = (node, property("cluster.id")) else {
        return Err(format!("{} lacks broker.id or cluster.id", path.display()));
    };
    let copy = find(LOCAL_COPY).map(|path| decode_local_copy(read(&path)?, &path.display().to_string())).transpose()?;
    Ok(Source { node: NodeId(node), cluster_id: cluster_id.to_owned(), copy })
}
