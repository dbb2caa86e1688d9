//! `kafka-topics`: creates, lists, describes, alters and deletes topics.

use crate::commands::topic::{assignment, internal::confirm_loss};
use std::collections::BTreeMap;
use terminal::error::CliError;
use terminal::kafka::arguments::Rule::*;
use terminal::kafka::arguments::{Arguments, Syntax, Tool, topic_filter};
use terminal::kafka::connection::admin;
use terminal::kafka::output::{joined, say};
use terminal::notice;
use terminal::output::write_out;
use terminal::session::Session;
use terminal::table::printable;
use vltava_client::{
    ConfigEntry, ConfigResource, ConfigSource, ErrorCode, NewTopic, NodeId, Partition, Reassignment, Text, Topic,
    TopicPartition, Uuid,
};

const FILTERS: &str =
    "under-replicated-partitions unavailable-partitions under-min-isr-partitions at-min-isr-partitions";
const FAILED: &str = "Error while executing topic command ";

pub const TOOL: Tool = Tool {
    name: "kafka-topics",
    about: "Create, list, describe, alter and delete topics",
    syntax: Syntax::Jopt,
    actions: "create list describe delete alter",
    options: "topic= topic-id= partitions= replication-factor= replica-assignment= config+ delete-config+ if-exists \
        if-not-exists exclude-internal under-replicated-partitions unavailable-partitions under-min-isr-partitions \
        at-min-isr-partitions topics-with-overrides partition-size-limit-per-response=",
    rules: &[
        Needs("create alter delete", "topic"),
        Needs("config replication-factor if-not-exists", "create"),
        Needs("alter", "partitions"),
        Needs("partitions replica-assignment", "create alter"),
        Needs(FILTERS, "describe"),
        Needs("topics-with-overrides", "describe"),
        Excludes("topics-with-overrides", FILTERS),
        Needs("if-exists", "alter delete describe"),
        Needs("if-exists", "topic topic-id"),
        Needs("exclude-internal", "list describe"),
    ],
    run: |given| admin(given, run),
};

async fn run(given: &Arguments, session: &Session) -> Result<(), CliError> {
    if given.has("delete-config") {
        notice!("warning: --delete-config has no effect since Kafka 4.0: use kafka-configs --alter --delete-config");
    }
    let action = given.action();
    if action == "create" {
        return create(given, session).await;
    }
    let topics = select(given, session).await?;
    if action == "list" {
        return write_out(joined(topics.iter().map(|topic| &topic.name), "\n") + "\n");
    }
    if action == "describe" {
        // Listing reassignments needs a controller and a permission that describing topics does not.
        let moving = session.with_short_timeout(session.client.reassignments()).await.unwrap_or_default();
        for topic in &topics {
            write_out(describe(given, session, topic, &moving).await?)?;
        }
        return Ok(());
    }
    if action == "delete" {
        confirm_loss(session, topics.iter().map(|topic| topic.name.as_str()).collect(), "deleting it", false).await?;
    }
    // A failure for one topic does not stop the others, as in Kafka's single request.
    let mut result = Ok(());
    for topic in &topics {
        result = result.and(match action {
            "delete" => session.request(FAILED, session.client.delete_topic(topic.name.clone())).await,
            _ => grow(given, session, topic).await,
        });
    }
    result
}

async fn select(given: &Arguments, session: &Session) -> Result<Vec<Topic>, CliError> {
    let id = given.one("topic-id").filter(|id| *id != Uuid::ZERO.to_string());
    let name = given.one("topic").filter(|_| id.is_none() || !given.has("describe"));
    let filter = topic_filter(name.unwrap_or(".*"))?;
    let mut topics = session.request("listing topics", session.client.overview()).await?.topics;
    topics.retain(|topic| {
        let is_named = filter.is_match(&topic.name) && id.is_none_or(|id| topic.id.to_string() == id);
        is_named && topic.error.is_ok() && !(topic.is_internal && given.has("exclude-internal"))
    });
    match id.map(|id| ("TopicId", id)).or(name.map(|name| ("Topic", name))) {
        Some((kind, name))
            if topics.is_empty() && !name.is_empty() && !given.has("if-exists") && !given.has("list") =>
        {
            Err(CliError::missing(format!("{FAILED}: {kind} '{name}' does not exist as expected")))
        }
        _ => Ok(topics),
    }
}

fn replica_assignment(given: &Arguments) -> Result<Vec<Vec<NodeId>>, CliError> {
    let Some(text) = given.one("replica-assignment").filter(|text| !text.is_empty()) else { return Ok(Vec::new()) };
    let replicas = assignment(text.trim_end_matches(','));
    Ok(replicas.map_err(|why| given.usage(format!("--replica-assignment: {why}")))?.to_vec())
}

async fn create(given: &Arguments, session: &Session) -> Result<(), CliError> {
    let name = given.need("topic")?;
    if given.has("replica-assignment") && (given.has("partitions") || given.has("replication-factor")) {
        return Err(given.usage("--replica-assignment cannot be used with --partitions or --replication-factor"));
    }
    let mut configs = BTreeMap::new();
    for pair in given.all("config") {
        let (key, value) =
            pair.split_once('=').ok_or_else(|| given.usage(format!("--config {pair} is not KEY=VALUE")))?;
        configs.insert(Text::from(key.trim()), Text::from(value.trim()));
    }
    let topic = NewTopic {
        name: Text::from(name),
        partitions: given.positive("partitions")?,
        replication_factor: given.positive("replication-factor")?,
        configs: configs.into_iter().collect(),
        assignment: replica_assignment(given)?,
    };
    if name.contains(['.', '_']) {
        // Kafka's exact text: scripts parse this output.
        say(
            "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') could collide. \
             To avoid issues it is best to use either, but not both.",
        )?;
    }
    match session.client.create_topic(topic).await {
        Err(error) if error.code() == Some(ErrorCode::TOPIC_ALREADY_EXISTS) && given.has("if-not-exists") => Ok(()),
        Err(error) => Err(session.context(FAILED)(error)),
        Ok(()) => say(format!("Created topic {name}.")),
    }
}

async fn grow(given: &Arguments, session: &Session, topic: &Topic) -> Result<(), CliError> {
    let (name, total, replicas) = (topic.name.clone(), given.need_number("partitions")?, replica_assignment(given)?);
    if replicas.is_empty() {
        return session.request(FAILED, session.client.create_partitions(name, total, false)).await;
    }
    // The list covers the existing partitions too, which stay where they are.
    let added = replicas.get(topic.partitions.len()..).unwrap_or_default();
    session.request(FAILED, session.client.create_partitions_on(name, total, added)).await
}

async fn describe(
    given: &Arguments,
    session: &Session,
    topic: &Topic,
    moving: &BTreeMap<TopicPartition, Reassignment>,
) -> Result<String, CliError> {
    let name = &topic.name;
    let configs = session.client.configs(ConfigResource::Topic(name.clone()));
    let mut configs = session.request(format!("describing topic `{name}`"), configs).await?;
    let min_isr = ConfigEntry::value_of(&configs, "min.insync.replicas").and_then(|it| it.parse().ok()).unwrap_or(1);
    configs.retain(|config| config.source != ConfigSource::Default);
    let reassignment = |partition: &Partition| moving.get(&(name.clone(), partition.index));
    let factor = |partition: &Partition| operations::health::replication_factor(name, partition, moving);
    let matches = |partition: &Partition, filter| match filter {
        "under-replicated-partitions" => partition.isr.len() < factor(partition),
        "unavailable-partitions" => partition.leader.is_none(),
        "under-min-isr-partitions" => partition.leader.is_none() || partition.isr.len() < min_isr,
        _ => partition.isr.len() == min_isr,
    };
    let (is_filtered, is_summary) = (given.among(FILTERS).count() > 0, given.has("topics-with-overrides"));
    let mut text = String::new();
    if !(is_filtered || is_summary && configs.is_empty()) {
        let pairs =
            configs.iter().map(|config| format!("{}={}", config.name, config.value.as_deref().unwrap_or("null")));
        text = format!(
            "Topic: {name}\tTopicId: {}\tPartitionCount: {}\tReplicationFactor: {}\tConfigs: {}\n",
            topic.id,
            topic.partitions.len(),
            topic.partitions.first().map_or(0, factor),
            printable(&joined(pairs, ","))
        );
    }
    if is_summary {
        return Ok(text);
    }
    let eligible = match given.positive("partition-size-limit-per-response")? {
        Some(page) => session.client.eligible_in_pages(name.clone(), page).await.unwrap_or_default(),
        None => session.client.eligible(name.clone()).await.unwrap_or_default(),
    };
    for partition in &topic.partitions {
        if !is_filtered || given.among(FILTERS).any(|filter| matches(partition, filter)) {
            let elr = eligible.iter().find(|(index, ..)| *index == partition.index);
            let (elr, last) = elr.map_or(("N/A".to_owned(), "N/A".to_owned()), |(_, elr, last)| (ids(elr), ids(last)));
            let state = partition_state(partition, reassignment(partition));
            text.push_str(&format!("\tTopic: {name}\t{state}\tElr: {elr}\tLastKnownElr: {last}\n"));
        }
    }
    Ok(text)
}

fn partition_state(partition: &Partition, moving: Option<&Reassignment>) -> String {
    let leader = partition.leader.map_or("none".to_owned(), |node| node.to_string());
    let (replicas, isr) = (ids(&partition.replicas), ids(&partition.isr));
    let moving = moving.map_or(String::new(), |moving| {
        format!("\tAdding Replicas: {}\tRemoving Replicas: {}", ids(&moving.adding), ids(&moving.removing))
    });
    format!("Partition: {}\tLeader: {leader}\tReplicas: {replicas}\tIsr: {isr}{moving}", partition.index)
}

pub fn ids(nodes: &[NodeId]) -> String {
    joined(nodes, ",")
}
