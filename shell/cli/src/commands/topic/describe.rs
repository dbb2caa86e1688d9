//! `vltava topic describe`: shows partitions, offsets, sizes and configuration.

use super::{known_offsets, topic_partition};
use crate::commands::config::{shown, source};
use clap::Args;
use operations::health::{Moves, may_be_moving, moves, replication_factor};
use operations::text::ids;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use terminal::error::CliError;
use terminal::session::{Session, all};
use terminal::table::{Table, size};
use vltava_client::{
    ConfigEntry, ConfigResource, ConfigSource, NodeId, Offset, OffsetSpec, Partition, PartitionIndex, ReplicaSize,
    Topic as Known, TopicPartition,
};

/// Show partitions, leaders, ISRs, sizes and configuration overrides.
#[derive(Debug, Args)]
#[command(
    after_help = "START is the earliest offset and END is the offset after the last record. SIZE is the total of \
all replicas.

Examples:
  vltava topic describe rivers
  vltava topic describe rivers lakes --all-configs --json"
)]
pub struct Describe {
    /// Topic names
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// Show all settings and their sources, including defaults
    #[arg(long)]
    all_configs: bool,
}

impl Describe {
    pub async fn run(&self, session: &Session) -> Result<(), CliError> {
        for (index, name) in self.topics.iter().enumerate() {
            if index > 0 {
                session.print_text("\n")?;
            }
            self.describe(session, name).await?;
        }
        Ok(())
    }

    async fn describe(&self, session: &Session, name: &str) -> Result<(), CliError> {
        let topic = session.topic(name).await?;
        let doing = || session.context(format!("describing topic `{name}`"));
        let configs = session.client.configs(ConfigResource::Topic(topic.name.clone())).await.map_err(doing())?;
        let configs = configs.into_iter().filter(|config| self.all_configs || config.source == ConfigSource::Topic);
        let configs: Vec<ConfigEntry> = configs.collect();
        // A broker may be down, so show whatever is available.
        let (starts, ends, sizes, link) = tokio::join!(
            known_offsets(session, &topic, OffsetSpec::Earliest),
            known_offsets(session, &topic, OffsetSpec::Latest),
            replica_sizes(session, &topic),
            mirror_link(session, name, &configs),
        );
        let moves = if may_be_moving(&topic) { moves(session).await } else { Moves::new() };
        let factor = topic.partitions.first().map_or(0, |first| replication_factor(&topic.name, first, &moves));
        let detail = Detail { topic: &topic, factor, configs: &configs, starts, ends, sizes: &sizes, link };
        session.print(|| detail.json(), || detail.text(self.all_configs))
    }
}

/// The link of a read-only mirror. A link always sets `cleanup.policy`, so most other topics need no request.
async fn mirror_link(session: &Session, topic: &str, configs: &[ConfigEntry]) -> Option<String> {
    configs.iter().find(|config| config.name == "cleanup.policy" && config.source == ConfigSource::Topic)?;
    operations::mirror::read_only_topics(&session.client).await.remove(topic)
}

/// The replica sizes from the brokers that respond in time.
async fn replica_sizes(session: &Session, topic: &Known) -> Vec<(NodeId, ReplicaSize)> {
    let holders: BTreeSet<NodeId> = topic.partitions.iter().flat_map(|known| known.replicas.iter().copied()).collect();
    let partitions: Vec<TopicPartition> = topic.partitions.iter().map(|known| topic_partition(topic, known)).collect();
    let requests =
        holders.iter().map(|node| session.with_short_timeout(session.client.log_dirs(*node, Some(partitions.clone()))));
    let responses = holders.iter().zip(all(requests).await);
    let sizes = responses.flat_map(|(node, dirs)| {
        let replicas = dirs.unwrap_or_default().into_iter().flat_map(|dir| dir.replicas);
        replicas.filter(|replica| !replica.is_future).map(|replica| (*node, replica))
    });
    sizes.collect()
}

/// Everything that is shown about a topic.
struct Detail<'a> {
    topic: &'a Known,
    factor: usize,
    configs: &'a [ConfigEntry],
    starts: BTreeMap<TopicPartition, Option<Offset>>,
    ends: BTreeMap<TopicPartition, Option<Offset>>,
    sizes: &'a [(NodeId, ReplicaSize)],
    link: Option<String>,
}

impl Detail<'_> {
    fn size_of(&self, partition: PartitionIndex) -> Option<u64> {
        let replicas = self.sizes.iter().filter(|(_, replica)| replica.partition.1 == partition);
        replicas.map(|(_, replica)| replica.size_bytes).reduce(u64::saturating_add)
    }

    fn offsets(&self, partition: &Partition) -> (Option<i64>, Option<i64>) {
        let at = |offsets: &BTreeMap<TopicPartition, Option<Offset>>| {
            offsets.get(&topic_partition(self.topic, partition)).copied().flatten().map(|offset| offset.0)
        };
        (at(&self.starts), at(&self.ends))
    }

    fn partitions(&self) -> Table {
        let columns = ">partition, >leader, replicas, isr, >start_offset=START, >end_offset=END, #size_bytes";
        let mut table = Table::new(columns);
        for known in &self.topic.partitions {
            let (start, end) = self.offsets(known);
            let (leader, bytes) = (known.leader.map(|node| node.0), self.size_of(known.index));
            table.row(json!([known.index.0, leader, ids(&known.replicas), ids(&known.isr), start, end, bytes]));
        }
        table
    }

    fn json(&self) -> Value {
        let config = |config: &ConfigEntry| {
            json!({ "name": config.name, "value": config.value, "source": source(config.source),
                "sensitive": config.sensitive })
        };
        let mut json = json!({
            "topic": self.topic.name.as_str(),
            "id": self.topic.id.to_string(),
            "internal": self.topic.is_internal,
            "replication_factor": self.factor,
            "configs": self.configs.iter().map(config).collect::<Value>(),
            "partitions": self.partitions().json(),
        });
        self.link.iter().for_each(|link| json["mirror_link"] = json!(link));
        json
    }

    fn text(&self, with_sources: bool) -> String {
        let total = self.sizes.iter().map(|(_, replica)| replica.size_bytes).fold(0, u64::saturating_add);
        let mut text = format!(
            "topic     {}\nid        {}\nreplicas  {}\nsize      {}\n",
            self.topic.name,
            self.topic.id,
            self.factor,
            size(total)
        );
        text.extend(self.link.iter().map(|link| format!("mirror    read-only until `vltava mirror promote {link}`\n")));
        let mut label = "configs ";
        for config in self.configs {
            let value = shown(config);
            let from = if with_sources { format!("  ({})", source(config.source)) } else { String::new() };
            // Writing to a string cannot fail.
            let _ = writeln!(text, "{label}  {}={value}{from}", config.name);
            label = "        ";
        }
        if self.configs.is_empty() {
            text.push_str("configs   no overrides\n");
        }
        format!("{text}\n{}", self.partitions())
    }
}
