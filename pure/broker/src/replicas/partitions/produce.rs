//! Appends produced records and transaction markers on the leader, and delays the acknowledgement as `acks` requires.

use crate::context::delayed::{Wait, Waiting};
use crate::context::{Context, Deadline};
use crate::interface::operation::{Acknowledge, Claim, Marker, Outcome, PartitionOp, ReplyTo};
use crate::replicas::{Event, Replicas};
use bytes::Bytes;
use coordinator::machine::Producer;
use log::Admission;
use metadata::names::CONSUMER_OFFSETS;
use record::{EndTransaction, Header};
use replica::{Acks, Appended, Origin, Replica};
use std::task::Poll::{self, Pending, Ready};
use types::{ErrorCode, Instant, ProducerId, TopicPartition};

impl Replicas {
    pub(in crate::replicas) fn produce(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        records: Bytes,
        acknowledge: Option<Acknowledge>,
        to: ReplyTo,
    ) -> Poll<Outcome> {
        if let Some(refused) = super::mirror::refuse_write(context, partition) {
            return Ready(refused);
        }
        let (now, bytes) = (context.now, records.len());
        let Some(replica) = self.table.leader(partition) else { return super::not_leader() };
        let all = acknowledge.is_some_and(|acknowledge| acknowledge.all);
        let acks = if all { Acks::All } else { Acks::Leader };
        let inspected = self.schemas.inspected.as_ref();
        let producer_count = |replica: &Replica| replica.log().map(log::Log::producer_count);
        let producers = producer_count(replica);
        let application = acknowledge.map(|acknowledge| acknowledge.application).unwrap_or_default();
        let admitted = self.producer_memory.admit(context, partition, application, replica, &records);
        let append = |room| Ok((replica.append_inspected(now, records, inspected, Origin::Client, acks)?, room));
        let (appended, room) = match admitted.and_then(append) {
            Ok(stored) => stored,
            Err(rejected) => {
                if replica.is_checking_leadership() {
                    self.work.followed.insert(partition);
                }
                context.metrics.append_refused(partition.topic, rejected.code);
                self.note_refused(context, partition, &rejected);
                self.touch(partition);
                let silent = [ErrorCode::MESSAGE_TOO_LARGE, ErrorCode::CORRUPT_MESSAGE, ErrorCode::KAFKA_STORAGE_ERROR];
                let log = self.table.leader(partition).and_then(|replica| replica.log());
                let log_start_offset =
                    log.filter(|_| !silent.contains(&rejected.code)).map(log::Log::durable_start_offset);
                return Ready(Outcome::Rejected { rejected, log_start_offset });
            }
        };
        if producer_count(replica) != producers {
            self.producer_memory.refresh(partition, Some(replica));
            self.producer_memory.take(room);
            context.metrics.producer_began(partition.topic);
        }
        let committed = appended.end_offset <= replica.high_watermark();
        // acks=1 covers only the leader's copy, which must be synced if `flush.messages=1`.
        let syncs = replica.log().is_some_and(|log| log.config().flush_messages == Some(1));
        self.space.note_accepted(context);
        let records = u64::try_from(appended.end_offset.minus(appended.base_offset)).unwrap_or(0);
        context.metrics.appended(partition.topic, records, bytes as u64);
        self.touch(partition);
        let Some(acknowledge) = acknowledge.filter(|ack| !committed && (ack.all || syncs)) else {
            return Ready(Outcome::Produced(appended));
        };
        self.acknowledge_later(context, partition, appended, acknowledge, to)
    }

    /// Delays the response until the records are committed or synced, as requested.
    pub(super) fn acknowledge_later(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        appended: Appended,
        Acknowledge { all, by: deadline, .. }: Acknowledge,
        to: ReplyTo,
    ) -> Poll<Outcome> {
        let waiter = context.next_id();
        let Some(replica) = self.table.leader(partition) else { return super::not_leader() };
        match all {
            true => replica.wait_committed(appended.end_offset, waiter),
            false => replica.wait_stored(appended.end_offset, waiter),
        }
        context.waits.insert(waiter, Waiting { to, wait: Wait::Produce { partition, appended, deadline } });
        context.set_timer(deadline, Deadline::Waiter(waiter));
        Pending
    }

    /// Verifies a transaction with its coordinator before its first records are appended.
    pub(super) fn produce_in_transaction(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        records: Bytes,
        acknowledge: Option<Acknowledge>,
        to: ReplyTo,
        claim: Claim,
    ) -> Poll<Outcome> {
        // The append reports a malformed batch.
        let needs_verification = |header: &Header| header.attributes.is_transactional() && header.has_producer();
        let Some(header) = Header::parse(&records).ok().filter(needs_verification) else {
            return self.produce(context, partition, records, acknowledge, to);
        };
        let producer = Producer { id: header.producer_id, epoch: header.producer_epoch };
        let verified = if let Claim::Verified(question) = claim { Some(question) } else { None };
        if let Claim::Unverified(connection) = claim
            && self.verifications.is_open(partition, producer.id, connection)
        {
            return self.verifications.wait(partition, producer.id, (records, acknowledge, to));
        }
        let Some(replica) = self.table.leader(partition) else { return super::not_leader() };
        match replica.admit(&header, verified, context.next_id()) {
            Some(Admission::Ask(question)) => {
                if let Claim::Unverified(connection) = claim {
                    self.verifications.begin(context, partition, producer.id, connection);
                }
                Ready(Outcome::Unverified { question, producer, records })
            }
            Some(Admission::Late) => {
                let message = "a transaction ended during verification with the transaction coordinator; retry";
                Ready(Outcome::refused(ErrorCode::NOT_ENOUGH_REPLICAS, message))
            }
            Some(Admission::Granted) | None => self.produce(context, partition, records, acknowledge, to),
        }
    }

    /// Ends a verification and performs the requests that queued behind it.
    pub(super) fn end_verification(&mut self, context: &mut Context, partition: TopicPartition, producer: ProducerId) {
        let Some((connection, queued)) = self.verifications.end(partition, producer) else { return };
        let claim = Claim::Unverified(connection);
        let op = |(records, acknowledge, to)| (PartitionOp::Produce { records, acknowledge, claim }, to);
        self.perform_parked(context, partition, queued.into_iter().map(op).collect());
    }

    /// Ends a producer's transaction in this partition.
    pub(super) fn mark(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        marker: Marker,
        by: Instant,
        to: ReplyTo,
    ) -> Poll<Outcome> {
        let Marker { producer, commit, coordinator_epoch, bumped_epoch, decided_at, leader_epoch, .. } = marker;
        if !self.marker_attempts.admit(&self.table, partition, &marker) {
            return Ready(Outcome::Overtaken);
        }
        let Some(replica) = self.table.leader(partition) else { return super::not_leader() };
        if leader_epoch.is_some_and(|epoch| epoch < replica.leader_epoch()) {
            return super::not_leader();
        }
        if let Some(skipped) = super::mirror::skip_marker(context, partition, replica, producer.id) {
            return Ready(skipped);
        }
        let end = EndTransaction { commit, coordinator_epoch: coordinator_epoch.0 };
        let decided_at = decided_at.unwrap_or(context.now.wall);
        let appended =
            match replica.end_transaction(context.now, producer.id, producer.epoch, end, decided_at, bumped_epoch) {
                Ok(appended) => appended,
                Err(rejected) => {
                    self.note_refused(context, partition, &rejected);
                    self.touch(partition);
                    return Ready(Outcome::refused(rejected.code, rejected.message));
                }
            };
        let committed = appended.end_offset <= replica.high_watermark();
        self.touch(partition);
        if context.image.topic(partition.topic).is_some_and(|topic| *topic.name == *CONSUMER_OFFSETS) {
            self.events.push(Event::Marked { partition, producer: producer.id, commit });
        }
        if committed {
            return Ready(Outcome::Produced(appended));
        }
        self.acknowledge_later(context, partition, appended, Acknowledge::committed(by), to)
    }

    pub(super) fn note_refused(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        rejected: &record::Rejected,
    ) {
        let online = self.table.replica(partition).is_some_and(|replica| replica.offline_reason().is_none());
        if !online {
            return self.note_offline(context, partition);
        }
        if rejected.code == ErrorCode::KAFKA_STORAGE_ERROR {
            self.space.note_refused(context, &rejected.message);
        }
    }
}
