//! Controls and awaits a broker's retention and compaction, using only the protocol.
//!
//! Two brokers can be compared only while neither changes its logs. Retention reaches a fixed point, which must be the
//! same for both. Compaction has no single correct result, so it is paused outside of histories.

use super::admin::{BROKER, EARLIEST, LATEST, TOPIC};
use super::client::{Client, Partition};
use super::producer::Producer;
use super::{Result, wait_for};
use record::{Builder, Template};
use types::Timestamp;

/// Topics whose records expire at once. Kafka applies retention to the second one in its cleaner thread.
const CANARIES: [(&str, &str); 2] = [("canary-retention", "delete"), ("canary-cleaner", "compact,delete")];
const COMPACTION_LAG: &str = "log.cleaner.min.compaction.lag.ms";

pub fn create_canaries(client: &mut Client) -> Result<()> {
    CANARIES.into_iter().try_for_each(|(name, policy)| {
        let replicas = client.layout.nodes().map(|node| vec![node]).collect();
        let configs = [("cleanup.policy", policy), ("retention.ms", "1000"), ("file.delete.delay.ms", "0")];
        client.create_topic(&name.into(), replicas, &configs)
    })
}

pub fn set_compaction(client: &mut Client, is_enabled: bool) -> Result<()> {
    client.configure(BROKER, "", &[(COMPACTION_LAG, is_enabled.then_some("0"))])?;
    if is_enabled {
        return Ok(());
    }
    // Kafka 4.3 starts with the dynamic configuration of its last snapshot, even if the log has deleted it since. A large
    // record triggers a new snapshot in the layouts that take any.
    let padding = (0..1500).map(|partition| format!("{partition}:9")).collect::<Vec<_>>().join(",");
    [Some(padding.as_str()), None].into_iter().try_for_each(|value| {
        client.configure(TOPIC, CANARIES[0].0, &[("leader.replication.throttled.replicas", value)])
    })
}

/// Waits until a full pass of retention and of the cleaner changes no replica's size.
pub fn wait_until_idle(client: &mut Client) -> Result<()> {
    wait_for("retention and compaction to finish", || {
        let before = client.replicas()?;
        // One expiry may come from a pass that was already under way.
        expire_canaries(client)?;
        expire_canaries(client)?;
        Ok((client.replicas()? == before).then_some(()))
    })
}

fn expire_canaries(client: &mut Client) -> Result<()> {
    let on_node = |node: i32| CANARIES.map(|(name, _)| Partition { topic: name.into(), index: node - 1 });
    let partitions: Vec<Partition> = client.layout.nodes().flat_map(on_node).collect();
    for partition in &partitions {
        let mut batch = Builder::new(Template::default());
        batch.append(Timestamp(1_600_000_000_000), Some(b"key"), Some(b"expired"), &[]);
        Producer::default().produce(client, partition, batch)?;
    }
    partitions.iter().try_for_each(|partition| {
        let end = client.list_offset(partition, LATEST)?.offset;
        let what = format!("retention to empty {partition}");
        wait_for(&what, || Ok((client.list_offset(partition, EARLIEST)?.offset == end).then_some(())))
    })
}
