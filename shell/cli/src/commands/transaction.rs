//! `vltava transaction`: lists, describes and aborts transactions, and finds hanging ones.

use clap::Args;
use operations::names::OPEN_TRANSACTION_STATES as OPEN;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use terminal::error::{CliError, suggestion};
use terminal::output::{name, some};
use terminal::selectors::{PartitionSelector, selected_partitions, span};
use terminal::session::{DryRun, Session};
use terminal::table::{Table, fields};
use vltava_client::{
    ActiveProducer, ErrorCode, ListedTransaction, PartitionIndex, Text, Timestamp, TopicPartition, TransactionState,
};

actions! {
    /// Inspect and abort transactions, and delete unused ids.
    Transaction {
        List(List),
        Describe(Describe),
        Abort(Abort),
        Delete(super::transaction_deletion::Delete),
        FindHanging(FindHanging),
    }
}

/// List open transactions with their age, client and partitions.
#[derive(Debug, Args)]
struct List {
    /// Include transactional ids without an open transaction
    #[arg(long)]
    all: bool,
    /// Only transactions open for longer than this, such as 30s or 5m
    #[arg(long, value_name = "SPAN", value_parser = span)]
    longer_than: Option<i64>,
}

/// Show the state of transactional ids.
#[derive(Debug, Args)]
struct Describe {
    /// Transactional ids
    #[arg(required = true, value_name = "TRANSACTIONAL_ID")]
    ids: Vec<String>,
}

/// Abort a transaction and fence its producer.
#[derive(Debug, Args)]
#[command(after_help = "To abort a hanging transaction, use the partition and producer id from `find-hanging`:
  vltava transaction abort --partition payments:3 --producer 4001")]
struct Abort {
    /// The transactional id
    #[arg(required_unless_present = "partition", conflicts_with = "partition", value_name = "TRANSACTIONAL_ID")]
    id: Option<String>,
    /// The partition of a hanging transaction
    #[arg(long, value_name = "TOPIC:PARTITION", requires = "producer")]
    partition: Option<PartitionSelector>,
    /// The producer id of the hanging transaction
    #[arg(long, value_name = "PRODUCER_ID", requires = "partition")]
    producer: Option<i64>,
    #[command(flatten)]
    mode: DryRun,
}

/// Find transactions that no coordinator tracks, which block read_committed consumers indefinitely.
#[derive(Debug, Args)]
struct FindHanging {
    /// Topics or partitions, such as rivers or rivers:0,4-6 [default: all]
    #[arg(value_name = "TOPIC[:PARTITIONS]")]
    scopes: Vec<PartitionSelector>,
    /// Only transactions whose producer has been idle for this long
    #[arg(long, value_name = "SPAN", default_value = "20m", value_parser = span)]
    longer_than: i64,
}

pub fn age_ms(since: Timestamp) -> i64 {
    jiff::Timestamp::now().as_millisecond().saturating_sub(since.0).max(0)
}

/// Formats a duration, such as `4m 10s` or `700ms`.
pub fn format_duration(ms: i64) -> String {
    let seconds = ms / 1000;
    let (days, hours, minutes) = (seconds / 86_400, seconds / 3600 % 24, seconds / 60 % 60);
    match seconds {
        0 => format!("{ms}ms"),
        1..60 => format!("{seconds}s"),
        60..3600 => format!("{minutes}m {}s", seconds % 60),
        3600..86_400 => format!("{hours}h {minutes}m"),
        _ => format!("{days}d {hours}h"),
    }
}

fn partition_names(partitions: &[TopicPartition]) -> Vec<String> {
    partitions.iter().map(name).collect()
}

/// Describes a transactional id. None if it is unknown, for example because it expired after it was listed.
pub async fn known(session: &Session, id: &str) -> Result<Option<TransactionState>, CliError> {
    match session.client.transaction(id).await {
        Err(error) if error.code() == Some(ErrorCode::TRANSACTIONAL_ID_NOT_FOUND) => Ok(None),
        done => Ok(Some(done.map_err(session.context(format!("describing transactional id `{id}`")))?)),
    }
}

/// As `known`. The error for an unknown id suggests a similar one.
async fn existing(session: &Session, id: &str) -> Result<TransactionState, CliError> {
    if let Some(known) = known(session, id).await? {
        return Ok(known);
    }
    let listed = session.request("listing transactions", session.client.transactions(Vec::new(), None)).await?;
    let hint = suggestion(id, listed.iter().map(|listed| listed.id.as_str()), "see `vltava transaction list --all`");
    Err(CliError::missing(format!("transactional id `{id}` does not exist: {hint}")))
}

impl List {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        let states = if self.all { Vec::new() } else { OPEN.map(Text::from_static).to_vec() };
        let request = session.client.transactions(states, self.longer_than);
        let listed = session.request("listing transactions", request).await?;
        operations::coordinators::check(session, operations::names::TRANSACTION_STATE, &listed).await?;
        let columns = "transactional_id, state, >producer=PRODUCER, -age_ms, +AGE, client, +PARTITIONS, -partitions";
        let mut table = Table::new(columns);
        for ListedTransaction { id, producer_id, state } in listed {
            let is_open = OPEN.contains(&state.as_str());
            let more = if is_open { known(session, &id).await? } else { None };
            let age = more.as_ref().and_then(|more| more.started_at).map(age_ms);
            let client = more.as_ref().and_then(|more| more.client.clone());
            let partitions = more.map(|more| partition_names(&more.partitions)).unwrap_or_default();
            let shown = some(partitions.iter().cloned());
            table.row(json!([id, state, producer_id, age, age.map(format_duration), client, shown, partitions]));
        }
        session.show(&table, if self.all { "no transactional ids found" } else { "no open transactions found" })
    }
}

impl Describe {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        for (index, id) in self.ids.iter().enumerate() {
            let known = existing(session, id).await?;
            let age = known.started_at.filter(|_| OPEN.contains(&known.state.as_str())).map(age_ms);
            let json = || {
                json!({
                    "transactional_id": known.id, "state": known.state, "producer_id": known.producer_id,
                    "producer_epoch": known.producer_epoch, "client": known.client, "timeout_ms": known.timeout_ms,
                    "age_ms": age, "partitions": partition_names(&known.partitions),
                })
            };
            let text = || {
                let mut lines = vec![
                    ("transaction", known.id.clone()),
                    ("state", known.state.clone()),
                    ("client", known.client.clone().unwrap_or_else(|| "not reported by the coordinator".to_owned())),
                    ("producer", format!("{}, epoch {}", known.producer_id, known.producer_epoch)),
                    ("timeout", format_duration(known.timeout_ms.into())),
                ];
                lines.extend(age.map(|age| ("open for", format_duration(age))));
                lines.extend(
                    (!known.partitions.is_empty())
                        .then(|| ("partitions", partition_names(&known.partitions).join(" "))),
                );
                let gap = if index > 0 { "\n" } else { "" };
                format!("{gap}{}", fields(13, &lines))
            };
            session.print(json, text)?;
        }
        Ok(())
    }
}

impl Abort {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        if let (Some(scope), Some(producer)) = (&self.partition, self.producer) {
            return self.abort_in(session, scope, producer).await;
        }
        let id = self.id.as_deref().unwrap_or_default();
        // Fencing an unknown id would create it.
        let known = existing(session, id).await?;
        if !OPEN.contains(&known.state.as_str()) {
            let json = json!({ "transactional_id": id, "aborted": false });
            return session.print(|| json, || format!("{id} has no open transaction\n"));
        }
        if !self.mode.dry_run {
            session.request(format!("aborting the transaction of `{id}`"), session.client.fence_producer(id)).await?;
        }
        let of = known.client.map_or(String::new(), |client| format!(" (client {client})"));
        let what = format!("the transaction of {id}{of}");
        session.report_change(self.mode, ["abort", "aborted"], &what, json!({ "transactional_id": id }))
    }

    async fn abort_in(&self, session: &Session, scope: &PartitionSelector, id: i64) -> Result<(), CliError> {
        let [partition] = &scope.selected_partitions(session).await?[..] else {
            return Err(CliError::usage("--partition must select exactly one partition: TOPIC:PARTITION".to_owned()));
        };
        let (producers, partition_name) = (producers(session, vec![partition.clone()]).await?, name(partition));
        let found = producers.into_iter().map(|(_, producer)| producer);
        let found = found.filter(|producer| producer.transaction_start.is_some()).find(|producer| producer.id == id);
        let Some(producer) = found else {
            return Err(CliError::missing(format!("producer {id} has no transaction open in {partition_name}")));
        };
        let what = format!("the transaction of producer {id} in {partition_name}");
        if !self.mode.dry_run {
            session
                .request(format!("aborting {what}"), session.client.abort_transaction(partition.clone(), &producer))
                .await?;
        }
        let json = json!({ "producer_id": id, "partition": partition_name });
        session.report_change(self.mode, ["abort", "aborted"], &what, json)
    }
}

impl FindHanging {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        let partitions = if self.scopes.is_empty() {
            all_partitions(session).await?
        } else {
            selected_partitions(session, &self.scopes).await?
        };
        let mut table = Table::new(
            "partition, >producer_id=PRODUCER, >producer_epoch=EPOCH, >first_offset=BEGINS_AT, -age_ms, +LAST WRITE",
        );
        let hanging = hanging_among(session, producers(session, partitions).await?, self.longer_than).await?;
        for (partition, producer) in &hanging {
            let age = age_ms(producer.last_timestamp);
            let begin = producer.transaction_start.map(|offset| offset.0);
            table.row(json!([name(partition), producer.id, producer.epoch, begin, age, format_duration(age)]));
        }
        session.show(&table, "no hanging transactions found")?;
        if let Some(((topic, partition), producer)) = hanging.first() {
            let how = format!("vltava transaction abort --partition {topic}:{partition} --producer {}", producer.id);
            session.print_text(&format!("\nto abort the first one, run `{how}`\n"))?;
        }
        Ok(())
    }
}

/// All partitions of all topics that have a leader.
async fn all_partitions(session: &Session) -> Result<Vec<TopicPartition>, CliError> {
    let topics = session.request("listing topics", session.client.overview()).await?.topics;
    let all = topics.iter().flat_map(|topic| topic.partitions.iter().map(move |partition| (&topic.name, partition)));
    let led = all.filter(|(_, partition)| partition.leader.is_some());
    Ok(led.map(|(topic, partition)| (topic.clone(), partition.index)).collect())
}

/// The active producers of these partitions.
pub async fn producers(
    session: &Session,
    partitions: Vec<TopicPartition>,
) -> Result<Vec<(TopicPartition, ActiveProducer)>, CliError> {
    let results = session.request("describing producers", session.client.producers(partitions)).await?;
    let mut found = Vec::new();
    for (partition, producers) in results {
        let doing = format!("describing the producers of {}", name(&partition));
        let producers = producers.map_err(|refused| session.context(doing)(refused.into()))?;
        found.extend(producers.into_iter().map(|producer| (partition.clone(), producer)));
    }
    Ok(found)
}

/// The transactions of these producers that have been idle for `older_than_ms`, and that no coordinator tracks in that
/// partition.
pub async fn hanging_among(
    session: &Session,
    mut open: Vec<(TopicPartition, ActiveProducer)>,
    older_than_ms: i64,
) -> Result<Vec<(TopicPartition, ActiveProducer)>, CliError> {
    open.retain(|(_, producer)| {
        producer.transaction_start.is_some() && age_ms(producer.last_timestamp) >= older_than_ms
    });
    if open.is_empty() {
        return Ok(Vec::new());
    }
    // The source's coordinator ends a mirror's transactions.
    let mirrors = operations::mirror::read_only_topics(&session.client).await;
    open.retain(|((topic, _), _)| !mirrors.contains_key(topic.as_str()));
    let ids: BTreeSet<i64> = open.iter().map(|(_, producer)| producer.id).collect();
    let states = OPEN.map(Text::from_static).to_vec();
    let listed = session.request("listing transactions", session.client.transactions(states, None)).await?;
    // A transaction whose coordinator is offline is not listed, but may yet commit.
    operations::coordinators::require_all(session, operations::names::TRANSACTION_STATE).await?;
    let mut ended_later: BTreeMap<i64, BTreeSet<(Text, PartitionIndex)>> = BTreeMap::new();
    for one in listed.iter().filter(|one| ids.contains(&one.producer_id)) {
        let partitions = known(session, &one.id).await?.map(|known| known.partitions).unwrap_or_default();
        ended_later.entry(one.producer_id).or_default().extend(partitions);
    }
    open.retain(|(topic_partition, producer)| {
        !ended_later.get(&producer.id).is_some_and(|tracked| tracked.contains(topic_partition))
    });
    Ok(open)
}

#[cfg(test)]
mod tests {
    use super::format_duration;

    #[test]
    fn durations_use_the_two_largest_units() {
        let ages = [(700, "700ms"), (59_999, "59s"), (250_000, "4m 10s"), (7_260_000, "2h 1m"), (90_000_000, "1d 1h")];
        for (ms, text) in ages {
            assert_eq!(format_duration(ms), text);
        }
    }
}
