//! The load of a drill: an idempotent producer, a transactional producer that aborts every other transaction, and offset commits.

use super::Outcome;
use super::ledger::{Ledger, Position, Status};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use tokio::sync::oneshot;
use vltava_client::{AdminConfig, Client, Offset, PartitionIndex, Producer, ProducerOptions, ProducerRecord};

pub const TOPICS: [&str; 2] = ["rivers", "payments"];
pub const PARTITIONS: i32 = 3;
pub const GROUP: &str = "readers";
pub const TRANSACTIONAL_ID: &str = "payer";
const PAUSE: Duration = Duration::from_millis(150);

#[derive(Default)]
pub struct Load {
    ledger: SharedLedger,
    /// The thread runs the clients until the sender is dropped.
    thread: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl Load {
    pub fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock()
    }

    pub fn is_running(&self) -> bool {
        self.thread.is_some()
    }

    /// The clients get a runtime of their own, because a dropped producer keeps retrying as long as its runtime lives.
    pub fn start(&mut self, config: AdminConfig, has_transactions: bool) -> Outcome {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let client = runtime.block_on(Client::new(config))?;
        for role in [Role::Produce, Role::Transact, Role::Commit] {
            runtime.spawn(Worker { client: client.clone(), ledger: self.ledger.clone(), role, has_transactions }.run());
        }
        let (guard, dropped) = oneshot::channel();
        self.thread = Some((guard, thread::spawn(move || runtime.block_on(dropped).unwrap_or_default())));
        Ok(())
    }

    /// Ends the clients as a crash would, possibly inside a transaction.
    pub fn stop(&mut self) {
        if let Some((guard, thread)) = self.thread.take() {
            drop(guard);
            thread.join().expect("the thread only waits");
        }
    }
}

#[derive(Clone, Default)]
struct SharedLedger(Arc<Mutex<Ledger>>);

impl SharedLedger {
    fn lock(&self) -> MutexGuard<'_, Ledger> {
        self.0.lock().expect("no holder of the ledger panics")
    }
}

#[derive(Clone, Copy, Debug)]
enum Role {
    Produce,
    Transact,
    Commit,
}

struct Worker {
    client: Client,
    ledger: SharedLedger,
    role: Role,
    has_transactions: bool,
}

impl Worker {
    async fn run(self) {
        loop {
            let outcome = match self.role {
                Role::Produce => self.produce(TOPICS[0]).await,
                Role::Transact if self.has_transactions => self.transact().await,
                Role::Transact => self.produce(TOPICS[1]).await,
                Role::Commit => self.commit().await,
            };
            if let Err(error) = outcome {
                self.ledger.lock().errors.push(format!("{:?}: {error}", self.role));
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn produce(&self, topic: &str) -> Outcome {
        let producer = self.client.producer(crashing());
        loop {
            self.send(&producer, topic, false).await?;
            self.end_round().await;
        }
    }

    async fn transact(&self) -> Outcome {
        let options = ProducerOptions { transactional_id: Some(TRANSACTIONAL_ID.into()), ..crashing() };
        let producer = self.client.producer(options);
        producer.init_transactions().await?;
        loop {
            producer.begin_transaction()?;
            self.send(&producer, TOPICS[1], true).await?;
            tokio::time::sleep(PAUSE).await;
            producer.abort_transaction().await?;

            producer.begin_transaction()?;
            let stored = self.send(&producer, TOPICS[1], true).await?;
            for (number, _) in &stored {
                self.ledger.lock().records[*number] = Status::Unknown;
            }
            producer.commit_transaction().await?;
            for (number, position) in stored {
                self.ledger.lock().records[number] = Status::Acknowledged(position);
            }
            self.end_round().await;
        }
    }

    async fn commit(&self) -> Outcome {
        loop {
            self.ledger.lock().offset_sent += 1;
            let offset = self.ledger.lock().offset_sent;
            let offsets = BTreeMap::from([((TOPICS[0].into(), PartitionIndex(0)), Offset(offset))]);
            self.client.alter_offsets(GROUP, offsets).await?;
            self.ledger.lock().offset_acknowledged = offset;
            self.end_round().await;
        }
    }

    /// Sends one record to each partition and waits for the responses.
    async fn send(&self, producer: &Producer, topic: &str, in_transaction: bool) -> Outcome<Vec<(usize, Position)>> {
        let mut pending = Vec::new();
        for partition in 0..PARTITIONS {
            let number = {
                let mut ledger = self.ledger.lock();
                ledger.records.push(if in_transaction { Status::Uncommitted } else { Status::Unknown });
                ledger.records.len() - 1
            };
            let record = ProducerRecord {
                topic: topic.into(),
                partition: Some(PartitionIndex(partition)),
                value: Some(format!("{number:0200}").into()),
                ..ProducerRecord::default()
            };
            pending.push((number, partition, producer.send(record).await?));
        }
        let mut stored = Vec::new();
        for (number, partition, response) in pending {
            let offset = response.await?.offset.ok_or("an acknowledgement has no offset")?;
            let position = (topic.to_owned(), partition, offset.0);
            if !in_transaction {
                self.ledger.lock().records[number] = Status::Acknowledged(position.clone());
            }
            stored.push((number, position));
        }
        Ok(stored)
    }

    async fn end_round(&self) {
        self.ledger.lock().rounds[self.role as usize] += 1;
        tokio::time::sleep(PAUSE).await;
    }
}

/// A producer that neither flushes nor aborts when it is dropped.
fn crashing() -> ProducerOptions {
    ProducerOptions { drop_timeout_ms: 0, ..ProducerOptions::default() }
}
