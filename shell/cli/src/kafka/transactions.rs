//! `kafka-transactions`: lists, describes and aborts transactions.
//!
//! Unlike in Kafka's tool, `abort` refuses a producer that has no open transaction in the partition.

use crate::commands::transaction::{age_ms, hanging_among, known, producers};
use terminal::error::{CliError, all_done};
use terminal::kafka::arguments::Rule::*;
use terminal::kafka::arguments::{Arguments, Syntax, Tool, whole_match};
use terminal::kafka::connection::admin;
use terminal::kafka::output::{joined, row, tabbed};
use terminal::output::{name, write_out};
use terminal::session::Session;
use vltava_client::{ActiveProducer, NodeId, PartitionIndex, Text, TopicPartition};

pub const TOOL: Tool = Tool {
    name: "kafka-transactions",
    about: "List, describe and abort transactions",
    syntax: Syntax::Argparse,
    actions: "list describe describe-producers abort find-hanging forceTerminateTransaction",
    options: "duration-filter= transactional-id-pattern= transactional-id= transactionalId= broker-id= topic= partition= \
        start-offset= producer-id= producer-epoch= coordinator-epoch= max-transaction-timeout= version|v",
    rules: &[
        Needs("duration-filter transactional-id-pattern", "list"),
        Needs("transactional-id", "describe"),
        Needs("transactionalId", "forceTerminateTransaction"),
        Needs("broker-id", "describe-producers find-hanging"),
        Needs("topic", "describe-producers find-hanging abort"),
        Needs("partition", "topic"),
        Needs("start-offset producer-id producer-epoch coordinator-epoch", "abort"),
        Needs("abort", "start-offset producer-id"),
        Needs("max-transaction-timeout", "find-hanging"),
        Needs("find-hanging", "broker-id topic"),
    ],
    run: |given| admin(given, run),
};

async fn run(given: &Arguments, session: &Session) -> Result<(), CliError> {
    match given.action() {
        "list" => list(given, session).await,
        "describe" => describe(given, session).await,
        "describe-producers" => describe_producers(given, session).await,
        "abort" => abort(given, session).await,
        "find-hanging" => find(given, session).await,
        _ => {
            let id = given.need("transactionalId")?;
            session.request(format!("terminating the transaction of `{id}`"), session.client.fence_producer(id)).await
        }
    }
}

async fn coordinator(session: &Session, id: &str) -> Result<NodeId, CliError> {
    session.request(format!("finding the coordinator of `{id}`"), session.client.transaction_coordinator(id)).await
}

async fn list(given: &Arguments, session: &Session) -> Result<(), CliError> {
    let longer_than_ms = given.number::<i64>("duration-filter")?.filter(|ms| *ms >= 0);
    let pattern =
        given.one("transactional-id-pattern").filter(|pattern| !pattern.is_empty()).map(whole_match).transpose()?;
    let mut listed =
        session.request("listing transactions", session.client.transactions(Vec::new(), longer_than_ms)).await?;
    listed.retain(|one| pattern.as_ref().is_none_or(|pattern| pattern.is_match(&one.id)));
    operations::coordinators::check(session, operations::names::TRANSACTION_STATE, &listed).await?;
    let mut rows = Vec::new();
    for one in listed {
        let node = coordinator(session, &one.id).await?;
        rows.push(vec![one.id, node.to_string(), one.producer_id.to_string(), one.state]);
    }
    write_out(tabbed("TransactionalId Coordinator ProducerId TransactionState", rows))
}

async fn describe(given: &Arguments, session: &Session) -> Result<(), CliError> {
    let id = given.need("transactional-id")?;
    let missing = || CliError::missing(format!("transactional id `{id}` does not exist"));
    let state = known(session, id).await?.ok_or_else(missing)?;
    let node = coordinator(session, id).await?;
    let [started, age] = [state.started_at.map(|at| at.0), state.started_at.map(age_ms)].map(or_none);
    let producer = row([&node, &id, &state.producer_id, &state.producer_epoch]);
    let partitions = joined(state.partitions.iter().map(name), ",");
    let transaction = row([&state.state, &state.timeout_ms, &started, &age, &partitions]);
    let titles = "CoordinatorId TransactionalId ProducerId ProducerEpoch TransactionState TransactionTimeoutMs \
                  CurrentTransactionStartTimeMs TransactionDurationMs TopicPartitions";
    write_out(tabbed(titles, vec![[producer, transaction].concat()]))
}

fn topic_partition(given: &Arguments) -> Result<TopicPartition, CliError> {
    Ok((Text::from(given.need("topic")?), PartitionIndex(given.need_number("partition")?)))
}

/// Producer state on the replicas of `--broker-id`, or else on the leaders.
async fn producer_states(
    given: &Arguments,
    session: &Session,
    partitions: Vec<TopicPartition>,
) -> Result<Vec<(TopicPartition, ActiveProducer)>, CliError> {
    let Some(id) = given.number("broker-id")? else { return producers(session, partitions).await };
    let doing = format!("describing producers on broker {id}");
    let results =
        all_done(&doing, session.request(&doing, session.client.producers_on(NodeId(id), partitions)).await?)?;
    Ok(results
        .into_iter()
        .flat_map(|(partition, states)| states.into_iter().map(move |state| (partition.clone(), state)))
        .collect())
}

async fn describe_producers(given: &Arguments, session: &Session) -> Result<(), CliError> {
    let found = producer_states(given, session, vec![topic_partition(given)?]).await?;
    let cells = |(_, it): (TopicPartition, ActiveProducer)| {
        let start = or_none(it.transaction_start.map(|offset| offset.0));
        row([&it.id, &it.epoch, &it.coordinator_epoch, &it.last_sequence, &it.last_timestamp.0, &start])
    };
    let titles =
        "ProducerId ProducerEpoch LatestCoordinatorEpoch LastSequence LastTimestamp CurrentTransactionStartOffset";
    write_out(tabbed(titles, found.into_iter().map(cells).collect()))
}

/// Selects the transaction by its start offset or its producer id.
async fn abort(given: &Arguments, session: &Session) -> Result<(), CliError> {
    let partition = topic_partition(given)?;
    let (start, id) = (given.number::<i64>("start-offset")?, given.number::<i64>("producer-id")?);
    let is_selected = |producer: &ActiveProducer| {
        producer.transaction_start.is_some_and(|at| start.is_none_or(|start| at.0 == start))
            && id.is_none_or(|id| producer.id == id)
    };
    let found =
        producers(session, vec![partition.clone()]).await?.into_iter().map(|(_, producer)| producer).find(is_selected);
    let Some(mut producer) = found else {
        let place = name(&partition);
        return Err(CliError::missing(format!(
            "Could not find any open transactions of that kind on partition {place}"
        )));
    };
    producer.epoch = given.number("producer-epoch")?.unwrap_or(producer.epoch);
    producer.coordinator_epoch = given.number("coordinator-epoch")?.unwrap_or(producer.coordinator_epoch);
    session.request("aborting the transaction", session.client.abort_transaction(partition, &producer)).await
}

async fn find(given: &Arguments, session: &Session) -> Result<(), CliError> {
    let broker = given.number::<i32>("broker-id")?.map(NodeId);
    let topics = match given.one("topic") {
        Some(topic) => vec![session.topic(topic).await?],
        None => session.request("listing topics", session.client.overview()).await?.topics,
    };
    let mut partitions = Vec::new();
    for topic in &topics {
        let held =
            topic.partitions.iter().filter(|one| broker.map_or(one.leader.is_some(), |id| one.replicas.contains(&id)));
        partitions.extend(held.map(|one| (topic.name.clone(), one.index)));
    }
    if given.has("partition") {
        partitions = vec![topic_partition(given)?];
    }
    let minutes = given.number::<i64>("max-transaction-timeout")?.unwrap_or(15);
    let states = producer_states(given, session, partitions).await?;
    let hanging = hanging_among(session, states, minutes.saturating_mul(60_000)).await?;
    let cells = |((topic, index), it): (TopicPartition, ActiveProducer)| {
        let start = or_none(it.transaction_start.map(|offset| offset.0));
        let minutes = age_ms(it.last_timestamp) / 60_000;
        row([&topic, &index, &it.id, &it.epoch, &it.coordinator_epoch, &start, &it.last_timestamp.0, &minutes])
    };
    let titles = "Topic Partition ProducerId ProducerEpoch CoordinatorEpoch StartOffset LastTimestamp Duration(min)";
    write_out(tabbed(titles, hanging.into_iter().map(cells).collect()))
}

fn or_none(number: Option<i64>) -> String {
    number.map_or("None".to_owned(), |number| number.to_string())
}
