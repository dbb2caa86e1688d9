//! Appends changes with a compare-and-swap, so that any node may write and no id is issued twice.
//!
//! All nodes share one producer id. A node reads the topic, decides, and appends a batch with the sequence that follows
//! the last one it has read. The leader appends each sequence once, so the batch is stored only if no other node has written
//! since. Otherwise the node reads and decides again. A batch that loses never enters the log, where other registries would apply it.
//!
//! A node finds its own batch in the log by the nonce in the batch's last record, a checkpoint. Transactions would
//! fence writers too, but Confluent's registry reads aborted records.
//!
//! If the leader has forgotten the producer (`producer.id.expiration.ms`), a NOOP starts a random sequence. A batch
//! that is delayed for that long after its node read the topic is not fenced.

use super::topic::Leader;
use super::{Connection, Failure, OWN_HEADER, REQUEST_TIMEOUT_MS, RETRY_TIME, Snapshot, Store};
use crate::api::error::{STORE_ERROR, TOO_LARGE};
use crate::api::{ApiError, Decision};
use crate::records::NOOP_KEY;
use std::time::Duration;
use tokio::time::Instant;
use vltava_client::batches::{Builder, DescribeProducers, ProduceBatch, ProducerEpoch, ProducerId, Sequence, Template};
use vltava_client::{Error, ErrorCode, Offset, Timestamp};

/// Far above the ids that a cluster allocates, which count up from zero.
pub const PRODUCER_ID: ProducerId = ProducerId(0x5F73_6368_656D_6173);
/// A sequence that is ahead of the leader's by less than this was written after the leader was asked.
const SEQUENCE_LEAD_MAX: i32 = 1 << 20;
/// How often a sequence that the leader knows may be missing from the log before a NOOP renews it. At first it is
/// probably another node's batch that is not yet committed.
const WAITS_MAX: u32 = 20;
const WAIT: Duration = Duration::from_millis(5);

/// A batch that was sent. Until the log has its sequence, it may still be appended.
struct Attempt {
    decision: Decision,
    last_foreign_offset: Option<Offset>,
}

impl Store {
    /// Stores the changes that `decide` makes of the latest snapshot. If that fails, they may still be stored.
    pub async fn write(
        &self,
        decide: impl AsyncFn(&Snapshot) -> Result<Decision, ApiError>,
    ) -> Result<Decision, ApiError> {
        let turn = tokio::time::timeout(RETRY_TIME, self.writer.lock()).await;
        let _turn = turn.map_err(|_| self.unavailable("earlier changes are still waiting for it"))?;
        let (mut attempts, deadline) = (Vec::new(), Instant::now() + RETRY_TIME);
        let write = async || {
            while Instant::now() < deadline {
                if let Some(decision) = self.attempt(&decide, &mut attempts).await? {
                    return Ok(decision);
                }
            }
            Err(Failure::Temporary("other nodes keep changing it".to_owned()))
        };
        self.retry(write).await
    }

    /// `None` means that there is progress, and another attempt is due at once.
    async fn attempt(
        &self,
        decide: &impl AsyncFn(&Snapshot) -> Result<Decision, ApiError>,
        attempts: &mut Vec<Attempt>,
    ) -> Result<Option<Decision>, Failure> {
        let Some(leader) = self.leader().await? else { return self.create_topic().await.map(|()| None) };
        let (snapshot, sequence) = self.read_with_sequence(&leader).await?;
        if let Some(decision) = self.take_stored(&snapshot, attempts).await? {
            return Ok(Some(decision));
        }
        if let Some(why) = self.obstacle(&leader, &snapshot).await? {
            return Err(ApiError::not_permitted(format!("This registry is read-only, because {why}")).into());
        }
        let Some(sequence) = sequence else { return Ok(None) };
        let mut decision = decide(&snapshot).await?;
        if decision.changes.is_empty() {
            return Ok(Some(decision));
        }
        decision.checkpoint.nonce = random()?;
        let batch = self.batch(Some(sequence), &decision.records(&snapshot.catalog)).await;
        // The leader forgets an idle producer after `producer.id.expiration.ms`, and then accepts any sequence.
        if snapshot.read_at.elapsed() > RETRY_TIME {
            return Err(Failure::Temporary("deciding the change took too long".to_owned()));
        }
        attempts.push(Attempt { decision, last_foreign_offset: snapshot.foreign.last_offset });
        // A success may be that of another node's batch with the same sequence, so only the log tells.
        self.append(&leader, batch).await?;
        self.take_stored(&self.read_once().await?, attempts).await
    }

    /// The snapshot, and the sequence that continues it. Without one, the sequence had to be renewed.
    async fn read_with_sequence(&self, leader: &Leader) -> Result<(Snapshot, Option<Sequence>), Failure> {
        let client = self.client(Connection::Appends).await?;
        let producers = client.request_once(leader.node, &DescribeProducers(vec![leader.partition.clone()])).await?;
        let (_, producers) = producers
            .into_iter()
            .next()
            .ok_or_else(|| Failure::Temporary("its leader described no producers".to_owned()))?;
        let known = producers.map_err(Error::from)?.into_iter().find(|producer| producer.id == PRODUCER_ID.0);
        let known = known.map(|producer| Sequence(producer.last_sequence));
        for _ in 0..if known.is_some() { WAITS_MAX } else { 0 } {
            let snapshot = self.read_once().await?;
            let is_same_log = snapshot.leader.as_ref().is_some_and(|read| read.topic_id == leader.topic_id);
            let has_caught_up = |read: &Sequence| {
                known.is_some_and(|known| read.0.wrapping_sub(known.0) & i32::MAX < SEQUENCE_LEAD_MAX)
            };
            if let Some(read) = snapshot.last_sequence.filter(|read| is_same_log && has_caught_up(read)) {
                return Ok((snapshot, Some(read.plus(1))));
            }
            tokio::time::sleep(WAIT).await;
        }
        // A random start, so that no batch that was built for an earlier sequence can follow it.
        let start = Sequence(i32::try_from(random()? >> 34).expect("it has 30 bits"));
        self.append_noop(leader, Some(known.map_or(start, |known| known.plus(1)))).await?;
        Ok((self.read_once().await?, None))
    }

    /// The decision whose batch is in the log.
    async fn take_stored(&self, snapshot: &Snapshot, attempts: &mut Vec<Attempt>) -> Result<Option<Decision>, Failure> {
        let reader = self.reader.lock().await;
        let stored = attempts.iter().position(|attempt| reader.nonces.contains(&attempt.decision.checkpoint.nonce));
        let Some(attempt) = stored.map(|index| attempts.swap_remove(index)) else { return Ok(None) };
        if snapshot.foreign.last_offset > attempt.last_foreign_offset {
            let message = format!(
                "another registry wrote to the topic {} at the same time: check the result",
                self.options.topic
            );
            return Err(ApiError::new(STORE_ERROR, message).into());
        }
        Ok(Some(attempt.decision))
    }

    /// Without a sequence, it does not compete with changes.
    pub(super) async fn append_noop(&self, leader: &Leader, sequence: Option<Sequence>) -> Result<(), Failure> {
        self.append(leader, self.batch(sequence, &[(NOOP_KEY.to_vec(), None)]).await).await
    }

    async fn batch(&self, sequence: Option<Sequence>, records: &[(Vec<u8>, Option<String>)]) -> Builder {
        let (now, mut builder) = (Timestamp(self.now_ms().await), Builder::new(Template::default()));
        if let Some(sequence) = sequence {
            builder.set_producer(PRODUCER_ID, ProducerEpoch(0), sequence);
        }
        for (key, value) in records {
            builder.append(now, Some(key), value.as_deref().map(str::as_bytes), &[(OWN_HEADER, None)]);
        }
        builder
    }

    async fn append(&self, leader: &Leader, batch: Builder) -> Result<(), Failure> {
        let timeout_ms = i32::try_from(REQUEST_TIMEOUT_MS).expect("it is small");
        let request = ProduceBatch {
            partition: leader.partition.clone(),
            topic_id: leader.topic_id,
            batch: batch.finish(),
            timeout_ms,
        };
        let Err(error) = self.client(Connection::Appends).await?.request_once(leader.node, &request).await else {
            return Ok(());
        };
        match error.code() {
            Some(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER | ErrorCode::DUPLICATE_SEQUENCE_NUMBER) => Ok(()),
            Some(ErrorCode::MESSAGE_TOO_LARGE | ErrorCode::RECORD_LIST_TOO_LARGE) => {
                let message = format!("the change exceeds max.message.bytes of the topic {}", self.options.topic);
                Err(ApiError::new(TOO_LARGE, message).into())
            }
            Some(_) | None => Err(error.into()),
        }
    }
}

fn random() -> Result<u64, Failure> {
    getrandom::u64().map_err(|error| Failure::Temporary(format!("cannot get random numbers: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Compatibility, LocalFuture, Node, Options};
    use std::sync::Arc;
    use vltava_client::AdminConfig;
    use vltava_client::batches::Header;

    struct NodeAt(i64);

    impl Node for NodeAt {
        fn client_configs(&self) -> Result<Vec<AdminConfig>, Error> {
            Ok(Vec::new())
        }

        fn restored_at_ms(&self) -> LocalFuture<'_, Result<Option<i64>, String>> {
            Box::pin(async { Ok(None) })
        }

        fn cluster_time_ms(&self) -> LocalFuture<'_, Option<i64>> {
            Box::pin(async { Some(self.0) })
        }
    }

    #[test]
    fn records_have_the_time_of_the_cluster() {
        let default_compatibility = Compatibility::from_name("none").expect("it is a level");
        let options = Options { topic: String::new(), default_compatibility, node: Arc::new(NodeAt(7)) };
        let store = Store::new(Arc::new(options), tokio::sync::watch::channel(None).0);
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        let batch = runtime.block_on(store.batch(None, &[(NOOP_KEY.to_vec(), None)])).finish();
        assert_eq!(Header::parse(&batch).expect("it is valid").max_timestamp, Timestamp(7));
    }
}
