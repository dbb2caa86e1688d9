//! Counts the elections and ISR changes between two points in time.

use super::brokers::Node;
use super::http;
use crate::drills::Outcome;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use types::{PartitionIndex, TopicId};
use vltava_client::Client;

const READ_MAX: Duration = Duration::from_secs(30);

pub struct Epochs {
    quorum: i32,
    leaders: BTreeMap<(TopicId, PartitionIndex), i32>,
    /// From the leaders' counters, because a replica may have left and returned since the last look.
    isr_changes: u64,
    out_of_sync: u64,
}

#[derive(Clone, Copy, Default)]
pub struct Changes {
    pub quorum_elections: i32,
    pub leader_elections: i32,
    pub isr_changes: u64,
}

impl Epochs {
    pub async fn read(client: &Client, nodes: &[Node]) -> Outcome<Epochs> {
        let start = Instant::now();
        loop {
            let epochs = tokio::time::timeout(2 * READ_MAX, Epochs::read_once(client, nodes)).await?;
            if epochs.is_ok() || start.elapsed() > READ_MAX {
                return epochs;
            }
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    }

    async fn read_once(client: &Client, nodes: &[Node]) -> Outcome<Epochs> {
        let quorum = client.quorum().await?.epoch.0;
        let mut epochs = Epochs { quorum, leaders: BTreeMap::new(), isr_changes: 0, out_of_sync: 0 };
        for topic in client.overview().await?.topics {
            for partition in topic.partitions {
                epochs.leaders.insert((topic.id, partition.index), partition.leader_epoch.0);
                epochs.out_of_sync += u64::from(partition.isr.len() < partition.replicas.len());
            }
        }
        for node in nodes {
            let (status, metrics) = http::request_without_timeout(node.http, "/metrics", None)
                .await
                .map_err(|error| format!("/metrics of broker {}: {error}", node.id))?;
            for name in ["\nvltava_isr_shrinks_total ", "\nvltava_isr_expands_total "] {
                let value = metrics.split_once(name).and_then(|(_, rest)| rest.lines().next()?.parse::<u64>().ok());
                epochs.isr_changes += value.ok_or(format!("/metrics ({status}) lacks {}", name.trim()))?;
            }
        }
        Ok(epochs)
    }

    pub fn since(&self, before: &Epochs) -> Changes {
        let elections = |(partition, epoch): (_, &i32)| (epoch - before.leaders.get(partition).unwrap_or(&0)).max(0);
        Changes {
            quorum_elections: self.quorum - before.quorum,
            leader_elections: self.leaders.iter().map(elections).sum(),
            // The controller removes a fenced broker without its leaders counting that.
            isr_changes: self.isr_changes.saturating_sub(before.isr_changes).max(self.out_of_sync),
        }
    }
}
