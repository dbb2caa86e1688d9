//! The clients of one round: idempotent producers, transfers in transactions, and offset commits.
//!
//! The idempotent producers and one payer survive the cut and retry their last request, which must not duplicate it. The
//! other payer and the committer end with the cut, because a retried commit would hide the loss of the previous one.

use super::round::{SharedRound, Transfer};
use crate::drills::ledger::{Position, Status};
use crate::drills::{Outcome, ensure};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use types::Rng;
use vltava_client::{
    Client, DeliveryFuture, GroupMetadata, NewTopic, Offset, Options, PartitionIndex, Producer, ProducerOptions,
    ProducerRecord, TopicPartition,
};

/// The topics of the idempotent producers and of the transfers.
pub const TOPICS: [&str; 2] = ["rivers", "payments"];
pub const PARTITIONS: i32 = 4;
pub const GROUP: &str = "readers";
pub const PAYERS: [&str; 2] = ["surviving-payer", "crashing-payer"];
const SMALL_BYTES: (u64, u64) = (0, 1000);
const LARGE_BYTES: (u64, u64) = (200_000, 700_000);
/// Bounds the volume of large batches, which have no linger time.
const LARGE_PAUSE: Duration = Duration::from_millis(20);
const FINISH_MAX: Duration = Duration::from_secs(30);

/// The partition whose offset the groups commit.
pub fn committed_partition() -> TopicPartition {
    (TOPICS[0].into(), PartitionIndex(0))
}

/// A client with default options, except that it retries sooner and creates no topics implicitly.
pub async fn connect(bootstrap: &str) -> Outcome<Client> {
    let options = Options {
        bootstrap: vltava_client::addresses(bootstrap)?,
        retry_backoff_ms: (10, 50),
        reconnect_backoff_ms: (10, 50),
        allow_auto_create_topics: false,
        ..Options::default()
    };
    Ok(Client::with_options(options).await?)
}

pub struct Load {
    /// Writes to a new topic on request.
    creator: Worker,
    is_cut: watch::Sender<bool>,
    /// Closed once each worker has had an acknowledgement, or has failed.
    starting: mpsc::Receiver<()>,
    surviving: JoinSet<Outcome>,
    crashing: JoinSet<Outcome>,
}

impl Load {
    pub async fn start(bootstrap: &str, round: SharedRound, has_large_batches: bool, rng: &mut Rng) -> Outcome<Load> {
        let ((is_cut, cut), (started, starting)) = (watch::channel(false), mpsc::channel(1));
        let mut worker = |client: &Client| Worker {
            client: client.clone(),
            round: round.clone(),
            rng: Rng::new(rng.next_u64()),
            is_cut: cut.clone(),
            starting: Some(started.clone()),
        };
        let (client, mut surviving, mut crashing) = (connect(bootstrap).await?, JoinSet::new(), JoinSet::new());
        surviving.spawn(worker(&client).produce(SMALL_BYTES));
        surviving.spawn(worker(&client).produce(if has_large_batches { LARGE_BYTES } else { SMALL_BYTES }));
        surviving.spawn(worker(&client).pay(PAYERS[0], false));
        crashing.spawn(worker(&client).pay(PAYERS[1], true));
        // An admin client retries until its last handle is dropped.
        crashing.spawn(worker(&connect(bootstrap).await?).commit());
        Ok(Load { creator: Worker { starting: None, ..worker(&client) }, is_cut, starting, surviving, crashing })
    }

    pub async fn wait_for_progress(&mut self) -> Outcome {
        self.starting.recv().await;
        let failed = self.surviving.try_join_next().or_else(|| self.crashing.try_join_next());
        failed.unwrap_or(Ok(Ok(())))?.map_err(|error| format!("a client failed before the cut: {error}").into())
    }

    /// Creates a topic, and returns as soon as its first record is acknowledged.
    pub async fn write_to_new_topic(&mut self) -> Outcome {
        let worker = &mut self.creator;
        let name = format!("new-{}", worker.round.lock().index);
        worker.client.try_create_topic(NewTopic { name: name.as_str().into(), ..NewTopic::default() }, false).await?;
        let producer = worker.client.producer(ProducerOptions { drop_timeout_ms: 0, ..ProducerOptions::default() });
        let sent = worker.send(&producer, (&name, 0), SMALL_BYTES, Status::Unknown).await?;
        worker.acknowledge([sent.stored().await?]);
        Ok(())
    }

    /// Ends the clients that do not survive the cut. The others start no further operation.
    pub async fn interrupt(&mut self) -> Outcome {
        self.is_cut.send_replace(true);
        join(&mut self.crashing).await
    }

    /// Waits for the operations that the cut has delayed.
    pub async fn finish(mut self) -> Outcome {
        let joined = tokio::time::timeout(FINISH_MAX, join(&mut self.surviving)).await;
        joined.map_err(|_| format!("a producer has no response {FINISH_MAX:?} after the restart"))?
    }
}

async fn join(tasks: &mut JoinSet<Outcome>) -> Outcome {
    while let Some(outcome) = tasks.join_next().await {
        outcome?.map_err(|error| format!("a client failed: {error}"))?;
    }
    Ok(())
}

struct Worker {
    client: Client,
    round: SharedRound,
    rng: Rng,
    is_cut: watch::Receiver<bool>,
    /// Dropped at the first acknowledgement.
    starting: Option<mpsc::Sender<()>>,
}

impl Worker {
    async fn produce(mut self, bytes: (u64, u64)) -> Outcome {
        let producer = self.client.producer(ProducerOptions { drop_timeout_ms: 0, ..ProducerOptions::default() });
        while !*self.is_cut.borrow() {
            let mut pending = Vec::new();
            for _ in 0..if bytes == LARGE_BYTES { 1 } else { 1 + self.rng.below(8) } {
                let partition = self.partition();
                pending.push(self.send(&producer, (TOPICS[0], partition), bytes, Status::Unknown).await?);
            }
            for sent in pending {
                self.acknowledge([sent.stored().await?]);
            }
            if bytes == LARGE_BYTES {
                tokio::time::sleep(LARGE_PAUSE).await;
            }
        }
        Ok(())
    }

    async fn pay(mut self, payer: &'static str, crashes: bool) -> Outcome {
        let options =
            ProducerOptions { transactional_id: Some(payer.into()), drop_timeout_ms: 0, ..ProducerOptions::default() };
        let (producer, is_cut) = (self.client.producer(options), self.is_cut.clone());
        let transfers = async {
            producer.init_transactions().await?;
            while !*self.is_cut.borrow() {
                self.transfer(&producer, payer).await?;
            }
            Ok(())
        };
        let outcome = if crashes { until_cut(is_cut, transfers).await } else { transfers.await };
        // A producer that is only dropped keeps retrying.
        let _ = producer.close_within(Duration::ZERO).await;
        outcome
    }

    async fn transfer(&mut self, producer: &Producer, payer: &'static str) -> Outcome {
        producer.begin_transaction()?;
        let from = self.partition();
        let debit = self.send(producer, (TOPICS[1], from), SMALL_BYTES, Status::Uncommitted).await?;
        let credit =
            self.send(producer, (TOPICS[1], (from + 1) % PARTITIONS), SMALL_BYTES, Status::Uncommitted).await?;
        let offset = {
            let mut round = self.round.lock();
            let offset = i64::try_from(round.index * 1_000_000 + debit.number)?;
            round.transfers.push(Transfer { debit: debit.number, credit: credit.number, payer, offset });
            offset
        };
        let group = GroupMetadata::without_member(payer.into());
        let offsets = BTreeMap::from([(committed_partition(), Offset(offset).into())]);
        producer.send_offsets_to_transaction(offsets, group).await?;
        let stored = [debit.stored().await?, credit.stored().await?];
        if self.rng.one_in(6) {
            return Ok(producer.abort_transaction().await?);
        }
        for (number, _) in &stored {
            self.round.lock().ledger.records[*number] = Status::Unknown;
        }
        producer.commit_transaction().await?;
        self.acknowledge(stored);
        Ok(())
    }

    async fn commit(mut self) -> Outcome {
        let is_cut = self.is_cut.clone();
        let commits = async {
            while !*self.is_cut.borrow() {
                self.round.lock().ledger.offset_sent += 1;
                let offset = self.round.lock().ledger.offset_sent;
                self.client.alter_offsets(GROUP, BTreeMap::from([(committed_partition(), Offset(offset))])).await?;
                self.round.lock().ledger.offset_acknowledged = offset;
                self.starting = None;
            }
            Ok(())
        };
        until_cut(is_cut, commits).await
    }

    fn partition(&mut self) -> i32 {
        i32::try_from(self.rng.below(PARTITIONS.cast_unsigned().into())).expect("below the partition count")
    }

    /// Enters a record in the ledger with `status`, and sends it, padded to a random size within `bytes`.
    async fn send(
        &mut self,
        producer: &Producer,
        (topic, partition): (&str, i32),
        bytes: (u64, u64),
        status: Status,
    ) -> Outcome<Sent> {
        let (index, number) = {
            let mut round = self.round.lock();
            round.ledger.records.push(status);
            (round.index, round.ledger.records.len() - 1)
        };
        let padding = b"x".repeat((bytes.0 + self.rng.below(bytes.1 - bytes.0)).try_into()?);
        let record = ProducerRecord {
            topic: topic.into(),
            partition: Some(PartitionIndex(partition)),
            value: Some([format!("{index} {number} ").as_bytes(), &padding].concat().into()),
            ..ProducerRecord::default()
        };
        Ok(Sent { number, topic: topic.to_owned(), partition, response: producer.send(record).await? })
    }

    fn acknowledge(&mut self, records: impl IntoIterator<Item = (usize, Position)>) {
        self.starting = None;
        for (number, position) in records {
            self.round.lock().ledger.records[number] = Status::Acknowledged(position);
        }
    }
}

/// Abandons `work` at the cut, but first lets it record a response that has already arrived.
async fn until_cut(mut is_cut: watch::Receiver<bool>, work: impl Future<Output = Outcome>) -> Outcome {
    tokio::select! {
        biased;
        outcome = work => outcome,
        _ = is_cut.wait_for(|is_cut| *is_cut) => Ok(()),
    }
}

struct Sent {
    number: usize,
    topic: String,
    partition: i32,
    response: DeliveryFuture,
}

impl Sent {
    async fn stored(self) -> Outcome<(usize, Position)> {
        let offset = self.response.await?.offset.ok_or("an acknowledgement has no offset")?;
        Ok((self.number, (self.topic, self.partition, offset.0)))
    }
}

/// The index of a record's round, and its number in that round's ledger.
pub fn parse_value(value: &[u8]) -> Outcome<(usize, usize)> {
    let fields = Vec::from_iter(value.splitn(3, |byte| *byte == b' '));
    ensure(fields.len() == 3, "a record has a value that no client sent")?;
    Ok((str::from_utf8(fields[0])?.parse()?, str::from_utf8(fields[1])?.parse()?))
}
