//! The `log_dirs` of a reassignment: moves between the log directories of one broker.

use crate::cluster_snapshot::ClusterSnapshot;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use terminal::error::CliError;
use terminal::kafka::output::{joined, say};
use terminal::output::name;
use terminal::session::Session;
use vltava_client::{ErrorCode, NodeId, TopicPartition};

const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The log directory of each replica.
pub type Placement = BTreeMap<(NodeId, TopicPartition), String>;

#[derive(Default)]
pub struct Directories {
    pub current: Placement,
    future: Placement,
}

impl Directories {
    /// Describes the log directories of those of `brokers` that are live.
    pub async fn describe(
        session: &Session,
        snapshot: &ClusterSnapshot,
        brokers: impl Iterator<Item = &NodeId>,
    ) -> Result<Directories, CliError> {
        let mut found = Directories::default();
        for node in &brokers.copied().collect::<BTreeSet<_>>() & &snapshot.live_brokers() {
            let doing = format!("describing the log directories of broker {node}");
            for directory in session.request(doing, session.client.log_dirs(node, None)).await? {
                for replica in directory.replicas {
                    let placement = if replica.is_future { &mut found.future } else { &mut found.current };
                    placement.insert((node, replica.partition), directory.path.clone());
                }
            }
        }
        Ok(found)
    }

    /// The moves that cancel the running moves among `targets`.
    pub fn undo(&self, targets: &Placement) -> Placement {
        let running = targets.keys().filter(|replica| self.future.contains_key(replica));
        running.filter_map(|replica| Some((replica.clone(), self.current.get(replica)?.clone()))).collect()
    }

    pub fn status(&self, targets: &Placement) -> String {
        let lines = targets.iter().map(|(replica, target)| {
            let (node, name) = (replica.0, name(&replica.1));
            let partition = format!("Partition {name} on broker {node}");
            // Kafka's exact text: scripts parse this output.
            match (self.current.get(replica), self.future.get(replica)) {
                (None, _) => format!(
                    "Partition {name} is not found in any live log dir on broker {node}. There is likely an offline log \
                     directory on the broker."
                ),
                (_, Some(to)) if to == target => format!("Reassignment of replica {name}-{node} is still in progress."),
                (_, Some(to)) => format!("{partition} is being moved to log dir {to} instead of {target}."),
                (Some(at), None) if at == target => format!("Reassignment of replica {name}-{node} completed successfully."),
                (Some(at), None) => format!("{partition} is not being moved from log dir {at} to {target}."),
            }
        });
        joined(lines, "\n")
    }
}

/// Retries while a broker has not created a replica yet.
pub async fn start_moves(session: &Session, mut pending: Placement, timeout: Duration) -> Result<(), CliError> {
    let started = Instant::now();
    loop {
        for node in pending.keys().map(|(node, _)| *node).collect::<BTreeSet<_>>() {
            let own = pending.iter().filter(|((holder, _), _)| *holder == node);
            let request = session
                .client
                .alter_log_dirs(node, own.map(|((_, partition), path)| (partition.clone(), path.clone())).collect());
            for (partition, result) in session.request(format!("moving replicas on broker {node}"), request).await? {
                let name = name(&partition);
                match result {
                    Err(why) if why.code == ErrorCode::REPLICA_NOT_AVAILABLE => {}
                    Err(why) => return Err(CliError::failed(format!("Failed to alter dir for {name}-{node}: {why}"))),
                    Ok(()) => {
                        let path = pending.remove(&(node, partition)).unwrap_or_default();
                        // Kafka's exact text: scripts parse this output.
                        say(format!(
                            "Successfully started moving log directory to {path} for replica {name} with broker {node} "
                        ))?;
                    }
                }
            }
        }
        if pending.is_empty() {
            return Ok(());
        }
        if started.elapsed() >= timeout {
            let names = joined(pending.keys().map(|(node, partition)| format!("{}-{node}", name(partition))), ",");
            return Err(CliError::failed(format!(
                "Timed out before log directory moves could be started for: {names}"
            )));
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}
