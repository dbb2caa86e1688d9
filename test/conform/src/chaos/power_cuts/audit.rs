//! Reads a cluster after its restart, and compares it with what the rounds have sent.

use super::load::{self, GROUP, PARTITIONS, PAYERS, TOPICS, committed_partition};
use super::round::SharedRound;
use crate::drills::ledger::Position;
use crate::drills::{Outcome, ensure};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use vltava_client::{
    Client, Consumer, ConsumerOptions, GroupOptions, NewTopic, Offset, OffsetSpec, PartitionIndex, TopicPartition,
};

const IN_SYNC_MAX: Duration = Duration::from_secs(60);
/// How long the high watermarks and the transaction markers may lag once all replicas are in sync.
const SETTLE_MAX: Duration = Duration::from_secs(15);

type Offsets = BTreeMap<TopicPartition, Offset>;

pub struct Audit {
    bootstrap: String,
    nodes: usize,
    rounds: Vec<SharedRound>,
    /// For each round, the end offsets before it.
    starts: Vec<Offsets>,
    ends: Offsets,
}

impl Audit {
    pub fn new(bootstrap: String, nodes: usize) -> Audit {
        Audit { bootstrap, nodes, rounds: Vec::new(), starts: Vec::new(), ends: Offsets::new() }
    }

    pub async fn create_topics(&self) -> Outcome {
        self.wait_in_sync().await?;
        let client = load::connect(&self.bootstrap).await?;
        for name in TOPICS {
            let topic = NewTopic { name: name.into(), partitions: Some(PARTITIONS), ..NewTopic::default() };
            client.create_topic(topic).await?;
        }
        // These create the coordinators' topics, which would otherwise prolong the first round.
        client.coordinator(GROUP).await?;
        client.fence_producer(PAYERS[0]).await?;
        self.wait_in_sync().await
    }

    pub fn next_round(&mut self) -> SharedRound {
        let round = self.rounds.last().map(|last| SharedRound::new(last.lock().next())).unwrap_or_default();
        self.rounds.push(round.clone());
        self.starts.push(self.ends.clone());
        round
    }

    /// Waits until every node serves clients and reports all replicas in sync, so that the next cut is the only fault.
    pub async fn wait_in_sync(&self) -> Outcome {
        let start = Instant::now();
        while let Err(error) = self.check_in_sync().await {
            ensure(start.elapsed() < IN_SYNC_MAX, format!("the cluster did not recover: {error}"))?;
            tokio::time::sleep((start.elapsed() / 16).max(Duration::from_millis(40))).await;
        }
        Ok(())
    }

    async fn check_in_sync(&self) -> Outcome {
        for address in self.bootstrap.split(',') {
            let client = load::connect(address).await?;
            let overview = client.overview().await?;
            ensure(overview.brokers.len() == self.nodes, "a broker is fenced")?;
            for topic in &overview.topics {
                let mut partitions = topic.partitions.iter();
                if let Some(it) = partitions.find(|it| it.leader.is_none() || it.isr.len() < it.replicas.len()) {
                    return Err(format!("{} is not in sync: {it:?}", topic.name).into());
                }
            }
        }
        Ok(())
    }

    /// Verifies the last round, and the one before it, whose records the previous recovery has handled.
    pub async fn verify_recent(&mut self) -> Outcome<String> {
        self.verify(self.rounds.len().saturating_sub(2)).await?;
        Ok(summary(&self.rounds[self.rounds.len() - 1..]))
    }

    pub async fn verify_all(&mut self) -> Outcome<String> {
        self.verify(0).await?;
        Ok(summary(&self.rounds))
    }

    /// Verifies the records of the rounds from `first` on, and the groups' offsets.
    async fn verify(&mut self, first: usize) -> Outcome {
        let Some(last) = self.rounds.last() else { return Ok(()) };
        let client = load::connect(&self.bootstrap).await?;
        // This ends an open transaction without waiting for its timeout.
        client.fence_producer(PAYERS[1]).await?;
        let consumer = client.consumer(ConsumerOptions { read_committed: true, ..ConsumerOptions::default() });
        let (ends, high_watermarks) = settle(&client, &consumer, &self.rounds[first..]).await?;
        let mut found = read(&consumer, &self.starts[first], &ends).await?;
        for (index, round) in self.rounds.iter().enumerate().skip(first) {
            let checked = round.lock().check(&found.remove(&index).unwrap_or_default());
            checked.map_err(|error| format!("of round {}, {error}", index + 1))?;
        }
        // The earlier rounds were complete before `starts`.
        ensure(found.is_empty(), format!("records of other rounds have appeared: {found:?}"))?;
        ensure(ends == high_watermarks, format!("a transaction hangs: {ends:?} of {high_watermarks:?} are stable"))?;
        let committed = committed_offset(&client, GROUP).await?.unwrap_or_default();
        last.lock().ledger.check_offset(committed)?;
        for payer in PAYERS {
            let committed = committed_offset(&client, payer).await?;
            last.lock().check_payer(payer, committed)?;
        }
        self.ends = ends;
        Ok(())
    }
}

/// Waits until no transaction is open and all acknowledged offsets are readable, but does not fail if that never happens.
/// Returns the last stable offsets and the high watermarks.
async fn settle(client: &Client, consumer: &Consumer, rounds: &[SharedRound]) -> Outcome<(Offsets, Offsets)> {
    let mut acknowledged = Offsets::new();
    for round in rounds {
        for (_, (topic, partition, offset)) in round.lock().ledger.acknowledged() {
            let highest = acknowledged.entry((topic.as_str().into(), PartitionIndex(*partition))).or_insert(Offset(0));
            *highest = Offset(*offset).max(*highest);
        }
    }
    let start = Instant::now();
    loop {
        let topics = client.overview().await?.topics.into_iter().filter(|topic| !topic.is_internal);
        let partitions = Vec::from_iter(
            topics.flat_map(|topic| Vec::from_iter(topic.partitions.iter().map(|it| (topic.name.clone(), it.index)))),
        );
        let latest = client.list_offsets(partitions.clone(), OffsetSpec::Latest).await?.into_iter();
        let high_watermarks: Offsets = latest.filter_map(|(partition, offset)| Some((partition, offset?))).collect();
        let ends = consumer.end_offsets(partitions).await?;
        let is_readable = acknowledged.iter().all(|(partition, offset)| ends.get(partition) > Some(offset));
        if (is_readable && ends == high_watermarks) || start.elapsed() > SETTLE_MAX {
            return Ok((ends, high_watermarks));
        }
        tokio::time::sleep((start.elapsed() / 16).max(Duration::from_millis(5))).await;
    }
}

/// The numbers and positions of the committed records between these offsets, by the index of their round.
async fn read(
    consumer: &Consumer,
    starts: &Offsets,
    ends: &Offsets,
) -> Outcome<BTreeMap<usize, Vec<(usize, Position)>>> {
    let start = |partition: &TopicPartition| starts.get(partition).copied().unwrap_or(Offset(0));
    let mut unread = Vec::from_iter(ends.iter().filter(|(partition, end)| start(partition) < **end));
    consumer.assign(unread.iter().map(|(partition, _)| ((*partition).clone(), Some(start(partition))))).await?;
    let mut found = BTreeMap::<_, Vec<_>>::new();
    while !unread.is_empty() {
        for ((topic, partition), record) in consumer.poll(Duration::from_millis(10)).await?.iter() {
            let (round, number) = load::parse_value(record.value.as_deref().unwrap_or_default())?;
            found.entry(round).or_default().push((number, (topic.to_string(), partition.0, record.offset.0)));
        }
        let positions = consumer.positions().await?;
        unread.retain(|(partition, end)| positions.get(*partition) < Some(*end));
    }
    Ok(found)
}

/// Unlike the admin client, a consumer waits for the markers of a transaction that has committed an offset.
async fn committed_offset(client: &Client, group: &str) -> Outcome<Option<i64>> {
    let group = Some(GroupOptions { id: group.into(), auto_commit_ms: None, ..GroupOptions::default() });
    let consumer = client.consumer(ConsumerOptions { group, ..ConsumerOptions::default() });
    Ok(consumer.committed([committed_partition()]).await?.into_values().next().map(|offset| offset.0))
}

fn summary(rounds: &[SharedRound]) -> String {
    let records: usize = rounds.iter().map(|round| round.lock().ledger.acknowledged().count()).sum();
    let transactions: usize = rounds.iter().map(|round| round.lock().committed_transfers()).sum();
    format!("{records} records and {transactions} transactions")
}
