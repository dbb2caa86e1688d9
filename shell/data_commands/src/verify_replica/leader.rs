//! Reads the committed batches of a partition's leader, in one leader epoch.

use super::directory::ReplicaDirectory;
use super::inconclusive;
use super::record::{Record, decode};
use std::time::Instant;
use terminal::error::CliError;
use terminal::output::name;
use terminal::session::Session;
use vltava_client::batches::{Batches, FetchBatches, Header, Invalid, crc_matches};
use vltava_client::{Bytes, ErrorCode, LeaderEpoch, NodeId, Offset, OffsetSpec, TopicId, TopicPartition};

pub struct Leader<'a> {
    session: &'a Session,
    pub partition: TopicPartition,
    topic_id: TopicId,
    pub node: NodeId,
    epoch: LeaderEpoch,
    pub log_start_offset: Offset,
    pub high_watermark: Offset,
    /// The offset that `current` was looked up for. The leader has nothing between it and that batch.
    position: Offset,
    current: Option<(Header, Bytes)>,
    /// The records of `current`, once they are needed.
    records: Option<Vec<Record>>,
    /// The rest of the last fetch response.
    fetched: Bytes,
}

impl<'a> Leader<'a> {
    pub async fn find(session: &'a Session, replica: &ReplicaDirectory) -> Result<Leader<'a>, CliError> {
        let (partition, title) = (replica.partition.clone(), name(&replica.partition));
        let topic = session.topic(partition.0.as_str()).await?;
        let known = topic.partition(partition.1);
        let known = known.ok_or_else(|| CliError::missing(format!("partition {title} does not exist")))?;
        if replica.topic_id.is_some_and(|id| id != topic.id) {
            return Err(inconclusive(format!("it belongs to another topic named `{}`, with another id", topic.name)));
        }
        let node = known.leader.ok_or_else(|| inconclusive(format!("{title} has no leader")))?;
        if replica.node == Some(node) {
            return Err(inconclusive(format!("its own broker, {node}, leads {title}, and must be stopped first")));
        }
        let offset = async |at| {
            let request = session.client.list_offsets([partition.clone()], at);
            let offsets = session.request(format!("listing the offsets of {title}"), request).await?;
            offsets.into_values().flatten().next().ok_or_else(|| inconclusive("the leader reports no offsets"))
        };
        let (log_start_offset, high_watermark) =
            (offset(OffsetSpec::Earliest).await?, offset(OffsetSpec::Latest).await?);
        Ok(Leader {
            session,
            partition,
            topic_id: topic.id,
            node,
            epoch: known.leader_epoch,
            log_start_offset,
            high_watermark,
            position: Offset::ZERO,
            current: None,
            records: None,
            fetched: Bytes::new(),
        })
    }

    /// The batch that holds `offset`, or else the next one. `None` outside the leader's log.
    pub async fn batch(&mut self, offset: Offset) -> Result<Option<(Header, Bytes)>, CliError> {
        if !(self.log_start_offset..self.high_watermark).contains(&offset) {
            return Ok(None);
        }
        if offset < self.position {
            (self.current, self.fetched) = (None, Bytes::new());
        }
        if self.current.as_ref().is_none_or(|(header, _)| header.last_offset() < offset) {
            (self.current, self.records, self.position) = (Some(self.advance(offset).await?), None, offset);
        }
        Ok(self.current.clone())
    }

    pub async fn record(&mut self, offset: Offset) -> Result<Option<&Record>, CliError> {
        let Some((header, batch)) = self.batch(offset).await? else { return Ok(None) };
        if self.records.is_none() {
            self.records = Some(decode(&header, &batch)?);
        }
        let records = self.records.as_deref().unwrap_or_default();
        Ok(records.binary_search_by_key(&offset, |record| record.offset).ok().map(|index| &records[index]))
    }

    async fn advance(&mut self, offset: Offset) -> Result<(Header, Bytes), CliError> {
        let (node, deadline) = (self.node, Instant::now() + self.session.stall_limit());
        loop {
            match Batches::new(&self.fetched).next().map(|batch| batch.map(|(header, _)| header)) {
                Some(Ok(header)) => {
                    let batch = self.fetched.split_to(header.size_bytes());
                    if header.last_offset() >= offset {
                        let is_intact = crc_matches(&batch) && header.last_offset().0 < i64::MAX;
                        return if is_intact { Ok((header, batch)) } else { Err(self.damaged(offset)) };
                    }
                }
                None | Some(Err(Invalid::Truncated { .. })) if Instant::now() >= deadline => {
                    return Err(inconclusive(format!("the leader, broker {node}, returns nothing at offset {offset}")));
                }
                None | Some(Err(Invalid::Truncated { .. })) => self.fetched = self.fetch(offset).await?,
                Some(Err(_)) => return Err(self.damaged(offset)),
            }
        }
    }

    async fn fetch(&self, offset: Offset) -> Result<Bytes, CliError> {
        let doing = format!("fetching offset {offset} of {} from broker {}", name(&self.partition), self.node);
        let request = FetchBatches {
            partition: self.partition.clone(),
            topic_id: self.topic_id,
            leader_epoch: self.epoch,
            offset,
        };
        let fetch = async {
            match self.session.client.fetch_batches(self.node, request).await {
                // The leader has verified its batch.
                Err(error)
                    if matches!(error.code(), Some(ErrorCode::KAFKA_STORAGE_ERROR | ErrorCode::CORRUPT_MESSAGE)) =>
                {
                    Ok(None)
                }
                fetched => fetched.map(Some),
            }
        };
        self.session.request(doing, fetch).await?.ok_or_else(|| self.damaged(offset))
    }

    fn damaged(&self, offset: Offset) -> CliError {
        inconclusive(format!("the log of the leader, broker {}, is damaged at offset {offset}", self.node))
    }
}
