//! The well-behaved application. It produces at a steady rate with `acks=all`, consumes in a group, and restarts both clients
//! every few seconds. It has its own thread, so that the offenders' work in this process does not delay it.

use crate::drills::{Outcome, ensure};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;
use tokio::time::sleep;
use vltava_client::{Client, Consumer, ConsumerConfig, NewTopic, NodeId};
use vltava_client::{PartitionIndex, Producer, ProducerConfig, ProducerRecord};

const PARTITIONS: i32 = 3;
const RESTART_INTERVAL: Duration = Duration::from_secs(3);
/// How long it may take to start, and to catch up at the end.
const SETTLE_MAX: Duration = Duration::from_secs(30);

/// Partition and offset.
type Position = (i32, i64);

struct Sent {
    at: Instant,
    acknowledged: Option<(Duration, Position)>,
    has_failed: bool,
    /// A restarted consumer may read a position again. Only a second position is a duplicate.
    read: BTreeSet<Position>,
    read_after: Option<Duration>,
}

#[derive(Default)]
struct History {
    /// Each record's value is its index here.
    records: Vec<Sent>,
    errors: BTreeMap<String, u64>,
    is_stopping: bool,
}

#[derive(Clone, Default)]
pub struct Results {
    /// Until the acknowledgement.
    pub p99: Duration,
    pub max: Duration,
    /// Until the consumer had the record, including its restarts.
    pub read_max: Duration,
    pub unacknowledged: usize,
    /// Acknowledged, but not read at that position.
    pub lost: usize,
    pub duplicated: usize,
    pub errors: BTreeMap<String, u64>,
}

pub struct Neighbor {
    clients: Clients,
    /// The records before it only warm up the clients.
    first: usize,
    /// The clients run until this is dropped.
    _guard: oneshot::Sender<()>,
}

impl Neighbor {
    /// Returns when a record of each partition has arrived. The brokers take turns as leaders.
    pub async fn start(admin: &Client, bootstrap: String, interval: Duration) -> Outcome<Neighbor> {
        let topic = format!("neighbor-{}", super::connection::now().0);
        let brokers = i32::try_from(bootstrap.split(',').count())?;
        let replicas = |first| (0..brokers).map(|at| NodeId((first + at) % brokers + 1)).collect();
        let assignment = (0..PARTITIONS).map(replicas).collect();
        let configs = vec![("min.insync.replicas".into(), brokers.min(2).to_string().into())];
        admin.create_topic(NewTopic { name: topic.as_str().into(), assignment, configs, ..<_>::default() }).await?;
        let clients = Clients { bootstrap, topic, interval, history: Arc::default() };
        let (runtime, (guard, dropped)) = (super::runtime()?, oneshot::channel());
        runtime.spawn(clients.clone().repeat(Clients::produce));
        runtime.spawn(clients.clone().repeat(Clients::consume));
        std::thread::spawn(move || runtime.block_on(dropped).unwrap_or_default());
        let is_warm = |history: &History| {
            let read = history.records.iter().flat_map(|record| &record.read);
            BTreeSet::from_iter(read.map(|position| position.0)).into_iter().eq(0..PARTITIONS)
        };
        let has_started = clients.wait_until(is_warm).await;
        ensure(has_started, format!("the neighbor does not start: {:?}", clients.history().errors))?;
        let first = clients.history().records.len();
        Ok(Neighbor { clients, first, _guard: guard })
    }

    /// Stops producing and waits for the records in flight. Returns how many of them have not arrived.
    pub async fn catch_up(&self) -> usize {
        self.clients.history().is_stopping = true;
        let is_done = |sent: &Sent| sent.has_failed || sent.acknowledged.is_some() && !sent.read.is_empty();
        self.clients.wait_until(|history| history.records.iter().all(is_done)).await;
        self.clients.history().records.iter().filter(|sent| !is_done(sent)).count()
    }

    /// Call it when the offenders have stopped, so that a record that was only held up does not count as lost.
    pub async fn finish(self) -> Results {
        self.catch_up().await;
        let history = self.clients.history();
        Results { errors: history.errors.clone(), ..judge(&history.records[self.first..]) }
    }
}

fn judge(records: &[Sent]) -> Results {
    let latency = |sent: &Sent| sent.acknowledged.map_or_else(|| sent.at.elapsed(), |(latency, _)| latency);
    let mut latencies = Vec::from_iter(records.iter().map(latency));
    latencies.sort();
    let count = |matches: fn(&Sent) -> bool| records.iter().filter(|sent| matches(sent)).count();
    Results {
        p99: latencies.get(latencies.len() * 99 / 100).copied().unwrap_or_default(),
        max: latencies.last().copied().unwrap_or_default(),
        read_max: records.iter().filter_map(|sent| sent.read_after).max().unwrap_or_default(),
        unacknowledged: count(|sent| sent.acknowledged.is_none()),
        lost: count(|sent| sent.acknowledged.is_some_and(|(_, position)| !sent.read.contains(&position))),
        duplicated: count(|sent| sent.read.len() > 1),
        errors: BTreeMap::new(),
    }
}

#[derive(Clone)]
struct Clients {
    bootstrap: String,
    /// Also the group id.
    topic: String,
    interval: Duration,
    history: Arc<Mutex<History>>,
}

impl Clients {
    async fn repeat<F: Future<Output = Outcome>>(self, client: fn(Clients) -> F) {
        loop {
            if let Err(error) = client(self.clone()).await {
                self.count_error(&error);
                sleep(Duration::from_millis(100)).await;
            }
        }
    }

    /// It does not wait for acknowledgements, so that a stall counts for every record that it delays.
    async fn produce(self) -> Outcome {
        let options = [("bootstrap.servers", self.bootstrap.as_str()), ("client.id", "neighbor"), ("linger.ms", "0")];
        let (producer, start) = (Arc::new(Producer::new(ProducerConfig::from_map(options)?)?), Instant::now());
        while start.elapsed() < RESTART_INTERVAL {
            if !self.history().is_stopping {
                tokio::spawn(self.clone().send(Arc::clone(&producer)));
            }
            sleep(self.interval).await;
        }
        Ok(())
    }

    async fn send(self, producer: Arc<Producer>) {
        let at = Instant::now();
        let number = {
            let records = &mut self.history().records;
            records.push(Sent { at, acknowledged: None, has_failed: false, read: BTreeSet::new(), read_after: None });
            records.len() - 1
        };
        let partition = i32::try_from(number).expect("there are few records") % PARTITIONS;
        let record = ProducerRecord {
            topic: self.topic.as_str().into(),
            partition: Some(PartitionIndex(partition)),
            value: Some(format!("{number:0100}").into()),
            ..ProducerRecord::default()
        };
        match async { producer.send(record).await?.await }.await {
            Ok(stored) => {
                let position = stored.offset.map(|offset| (at.elapsed(), (partition, offset.0)));
                self.history().records[number].acknowledged = position;
            }
            Err(error) => {
                self.history().records[number].has_failed = true;
                self.count_error(&error);
            }
        }
    }

    async fn consume(self) -> Outcome {
        let consumer = Consumer::new(ConsumerConfig::from_map([
            ("bootstrap.servers", self.bootstrap.as_str()),
            ("client.id", "neighbor"),
            ("group.id", &self.topic),
            ("auto.offset.reset", "earliest"),
            ("enable.auto.commit", "false"),
        ])?)?;
        let outcome = self.read(&consumer).await;
        // It commits nothing, and a member that fails to leave expires.
        let _ = consumer.close().await;
        outcome
    }

    /// The interval starts with the first record, so that a slow join still makes progress.
    async fn read(&self, consumer: &Consumer) -> Outcome {
        consumer.subscribe_to([self.topic.as_str()]).await?;
        let mut start = None::<Instant>;
        while start.is_none_or(|start| start.elapsed() < RESTART_INTERVAL) {
            for (partition, record) in consumer.poll(Duration::from_millis(200)).await?.iter() {
                start.get_or_insert_with(Instant::now);
                let number: usize = str::from_utf8(record.value.as_deref().unwrap_or_default())?.parse()?;
                let mut history = self.history();
                let sent = history.records.get_mut(number).ok_or("a record was never sent")?;
                sent.read.insert((partition.1.0, record.offset.0));
                sent.read_after.get_or_insert(sent.at.elapsed());
            }
        }
        Ok(consumer.commit_sync().await?)
    }

    async fn wait_until(&self, holds: impl Fn(&History) -> bool) -> bool {
        let start = Instant::now();
        while !holds(&self.history()) && start.elapsed() < SETTLE_MAX {
            sleep(Duration::from_millis(50)).await;
        }
        holds(&self.history())
    }

    fn count_error(&self, error: &dyn std::fmt::Display) {
        *self.history().errors.entry(error.to_string()).or_default() += 1;
    }

    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().expect("no holder of the history panics")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_must_be_acknowledged_and_read_at_that_offset_only() {
        let check = |offset: Option<i64>, read: &[i64]| {
            let acknowledged = offset.map(|offset| (Duration::ZERO, (0, offset)));
            let read = read.iter().map(|offset| (0, *offset)).collect();
            let results =
                judge(&[Sent { at: Instant::now(), acknowledged, has_failed: false, read, read_after: None }]);
            (results.unacknowledged, results.lost, results.duplicated)
        };
        assert_eq!(check(Some(5), &[5, 5]), (0, 0, 0));
        assert_eq!(check(None, &[5]), (1, 0, 0));
        assert_eq!(check(Some(5), &[]), (0, 1, 0));
        assert_eq!(check(Some(5), &[6]), (0, 1, 0));
        assert_eq!(check(Some(5), &[5, 6]), (0, 0, 1));
    }
}
