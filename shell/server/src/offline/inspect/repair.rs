//! Repairs a ZooKeeper that has lost metadata. Only reads the broker's directories, so the broker may be running.

use crate::config::{Config, ZooKeeper};
use crate::zookeeper::{import, metadata_store};
use broker::LastUser;
use broker::takeover::last_user;
use broker::takeover::repair::{self, LOCAL_COPY, ROOTS, Source, decode_local_copy};
use broker::types::Offset;
use broker::zookeeper_log::repair::missing_parents;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

pub use repair::Plan;

/// How long a running broker may take to report, once its old session has timed out.
const REPORT_MAX: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// What a repair would do; None if none is needed.
pub fn plan(config: &Config) -> Result<Option<Plan>, String> {
    let (connect, source) = (connect(config)?, source(config)?);
    repair::plan(&import::read_roots(connect, &ROOTS, import::CONNECT_MAX)?, &source)
}

/// As `plan`, but if ZooKeeper has no log, first lets the running brokers report: they may have newer metadata than this one.
pub fn plan_with_reports(config: &Config) -> Result<Option<Plan>, String> {
    match plan(config)? {
        Some(plan) if plan.lacks_reports && plan.zookeeper_offset == Offset::ZERO => {}
        other => return Ok(other),
    }
    let connect = connect(config)?;
    metadata_store::change(connect, &missing_parents(&import::read_roots(connect, &ROOTS, import::CONNECT_MAX)?))?;
    let deadline = Instant::now() + connect.session_timeout + REPORT_MAX;
    loop {
        std::thread::sleep(POLL_INTERVAL);
        // A broker that has registered but not yet reported causes a transient error.
        let planned = plan(config);
        if matches!(planned, Ok(None | Some(Plan { lacks_reports: false, .. }))) || Instant::now() >= deadline {
            return planned;
        }
    }
}

pub fn apply(config: &Config, plan: &Plan) -> Result<(), String> {
    if plan.local_offset.is_none() {
        super::claim(&config.data_dirs)
            .map_err(|why| format!("cannot confirm that no broker is still running here: {why}"))?;
    }
    metadata_store::rewrite(connect(config)?, &plan.rewrite)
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
    let properties = config.data_dirs.iter().find_map(|directory| crate::read_meta_properties(directory).transpose());
    let properties = properties.ok_or("the data directory has no meta.properties: check --data-dir or log.dirs")??;
    // The directories of a running broker are locked, and have no clean shutdown marker.
    if super::claim(&config.data_dirs).and_then(|disks| last_user(&disks)) == Ok(LastUser::Kafka) {
        return Err("Apache Kafka was the last to run this broker: use `vltava takeover`".to_owned());
    }
    let (Some(node), Some(cluster_id)) = (properties.node_id(), properties.cluster_id()) else {
        return Err("meta.properties lacks broker.id or cluster.id".to_owned());
    };
    let copy = find(LOCAL_COPY).map(|path| decode_local_copy(read(&path)?, &path.display().to_string())).transpose()?;
    Ok(Source { node, cluster_id: cluster_id.to_owned(), copy })
}
