//! `kafka-log-dirs`: prints log directories and replica sizes as JSON.

use serde_json::json;
use std::collections::BTreeSet;
use terminal::error::CliError;
use terminal::kafka::arguments::{Arguments, Syntax, Tool};
use terminal::kafka::connection::admin;
use terminal::kafka::output::{joined, say};
use terminal::output::name;
use terminal::session::Session;
use vltava_client::{ErrorCode, LogDir, NodeId, ReplicaSize};

pub const TOOL: Tool = Tool {
    name: "kafka-log-dirs",
    about: "Describe log directories",
    syntax: Syntax::Jopt,
    actions: "describe",
    options: "topic-list= broker-list=",
    rules: &[],
    run: |given| admin(given, run),
};

async fn run(given: &Arguments, session: &Session) -> Result<(), CliError> {
    let overview = session.request("listing brokers", session.client.overview()).await?;
    let live: BTreeSet<i32> = overview.brokers.iter().map(|broker| broker.node.0).collect();
    let named = BTreeSet::from_iter(given.numbers("broker-list")?);
    if let Some(id) = named.difference(&live).next() {
        return Err(CliError::missing(format!(
            "--broker-list: broker {id} is not among the live brokers {}",
            joined(&live, ",")
        )));
    }
    let (ids, topics) = (if named.is_empty() { live } else { named }, given.list("topic-list"));
    say("Querying brokers for log directories information")?;
    let mut brokers = Vec::new();
    for id in &ids {
        let doing = format!("describing the log directories of broker {id}");
        let directories = session.request(doing, session.client.log_dirs(NodeId(*id), None)).await?;
        let directories = joined(directories.iter().map(|directory| to_json(directory, &topics)), ",");
        brokers.push(format!(r#"{{"broker":{id},"logDirs":[{directories}]}}"#));
    }
    say(format!("Received log directory information from brokers {}", joined(&ids, ",")))?;
    say(format!(r#"{{"brokers":[{}],"version":1}}"#, brokers.join(",")))
}

/// With the fields in Kafka's order, for scripts that use grep.
fn to_json(directory: &LogDir, topics: &[&str]) -> String {
    let replicas =
        directory.replicas.iter().filter(|one| topics.is_empty() || topics.contains(&one.partition.0.as_str()));
    let replicas = replicas.map(|ReplicaSize { partition: topic_partition, size_bytes, offset_lag, is_future }| {
        format!(
            r#"{{"partition":{},"size":{size_bytes},"offsetLag":{offset_lag},"isFuture":{is_future}}}"#,
            json!(name(topic_partition))
        )
    });
    let error = match directory.error {
        ErrorCode::KAFKA_STORAGE_ERROR => json!("org.apache.kafka.common.errors.KafkaStorageException"),
        code => json!((!code.is_ok()).then(|| code.to_string())),
    };
    format!(r#"{{"partitions":[{}],"error":{error},"logDir":{}}}"#, joined(replicas, ","), json!(directory.path))
}
