//! Leader appends: validates and appends batches, then advances the high watermark.

use crate::Replica;
use bytes::Bytes;
use log::{Admission, Arrival, Config};
use record::{Batches, EndTransaction, Header, Rejected, Template, TimestampType};
use types::{ErrorCode, Now, Offset, ProducerEpoch, ProducerId, Timestamp};

pub use log::Origin;

/// How long a sequence gap gets a retriable error after a leader change, when the old leader may still owe the response
/// for the missing batch, or after batches were rejected. On OUT_OF_ORDER_SEQUENCE_NUMBER, librdkafka bumps its epoch
/// and resends stored batches. Equals the producer's default `request.timeout.ms`.
pub(crate) const SEQUENCE_GRACE_MS: u64 = 30_000;

/// The result of an append, for the produce response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    pub base_offset: Offset,
    /// The offset after the last record: committed when the high watermark reaches it.
    pub end_offset: Offset,
    /// Set if the topic uses `LogAppendTime`.
    pub log_append_time: Timestamp,
    pub log_start_offset: Offset,
    /// The batches were a producer's retry; nothing was written.
    pub duplicate: bool,
}

/// The replicas that must have the records before the producer gets its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// The leader, or none: acks=1 and acks=0.
    Leader,
    /// The whole ISR, which must have at least `min.insync.replicas` members: acks=all.
    All,
}

fn under_min_isr(size: usize, config: &Config) -> Rejected {
    let message = format!("the ISR size {size} is below min.insync.replicas={}", config.min_insync_replicas);
    Rejected::new(ErrorCode::NOT_ENOUGH_REPLICAS, message)
}

/// The default of `message.timestamp.after.max.ms`. The topic's own value would make the markers of a transaction differ.
const MARKER_AHEAD_MAX_MS: i64 = 3_600_000;

/// Falls back to the local clock if the decision's time is over an hour ahead, or older than half of
/// `producer.id.expiration.ms`. A producer's state, and with it the epoch that fences its predecessor, expires by the
/// timestamp of its last marker, and a future timestamp blocks retention.
fn marker_timestamp(config: &Config, now: Now, decided_at: Timestamp) -> Timestamp {
    let harmless_ages = -MARKER_AHEAD_MAX_MS..=(config.producer_id_expiration_ms / 2).cast_signed();
    let is_harmless = decided_at >= Timestamp(0) && harmless_ages.contains(&now.wall.0.saturating_sub(decided_at.0));
    if is_harmless { decided_at } else { now.wall }
}

impl Replica {
    /// Checks whether a client's batch may be appended to its producer's transaction. `None` unless this is the leader.
    pub fn admit(&mut self, header: &Header, verified: Option<u64>, guard: u64) -> Option<Admission> {
        self.leading().ok().map(|(log, _)| log.admit(header, verified, guard))
    }

    /// Notes that a new producer's first batch was refused for lack of memory, so that its later batches wait for the retry.
    pub fn refuse_new_producer(&mut self, now: Now, header: &Header) {
        if let Ok((log, leading)) = self.leading() {
            log.refuse_new_producer(header);
            // A flood of producers with one batch each must not hide the real gaps of the others.
            if header.base_sequence.0 != 0 {
                leading.sequence_grace_until = now.at.plus_ms(SEQUENCE_GRACE_MS);
            }
        }
    }

    /// Like `admit`, for records that a coordinator writes in a producer's transaction.
    pub fn admit_producer(
        &mut self,
        id: ProducerId,
        epoch: ProducerEpoch,
        verified: Option<u64>,
        guard: u64,
    ) -> Option<Admission> {
        self.leading().ok().map(|(log, _)| log.admit_producer(id, epoch, verified, guard))
    }

    /// Writes a transaction marker. `bumped` means that the transaction ran under the previous producer epoch, so
    /// records of this epoch belong to the next transaction.
    /// `decided_at`, the time of the coordinator's decision, becomes the marker's timestamp.
    pub fn end_transaction(
        &mut self,
        now: Now,
        id: ProducerId,
        epoch: ProducerEpoch,
        end: EndTransaction,
        decided_at: Timestamp,
        bumped: bool,
    ) -> Result<Appended, Rejected> {
        let (log, _) = self.leading().map_err(|failure| Rejected::new(failure.code, failure.message))?;
        if bumped && log.is_open(id, epoch) {
            let message = "stale transaction marker: its transaction has ended, and the next one is open".to_owned();
            return Err(Rejected::new(ErrorCode::INVALID_PRODUCER_EPOCH, message));
        }
        let template = Template { producer_id: id, producer_epoch: epoch, ..Template::default() };
        let timestamp = marker_timestamp(log.config(), now, decided_at);
        let appended = self.append(now, end.batch(template, timestamp), Origin::Coordinator, Acks::All)?;
        let ended = if bumped { ProducerEpoch(epoch.0 - 1) } else { epoch };
        if let Ok((log, _)) = self.leading() {
            log.cancel_verification(id, ended);
        }
        Ok(appended)
    }

    /// Appends batches that already have their offsets and this leader's epoch, if they continue the log without a gap.
    pub fn append_placed(&mut self, now: Now, records: &[u8], arrivals: &[Arrival]) -> Result<Appended, Rejected> {
        let epoch = self.leader_epoch;
        let (log, leading) = self.leading().map_err(|failure| Rejected::new(failure.code, failure.message))?;
        if leading.is_under_min_isr(log.config()) {
            return Err(under_min_isr(leading.isr.len(), log.config()));
        }
        let base_offset = log.end_offset();
        Batches::new(records).try_fold(base_offset, |next, batch| match batch?.0 {
            header if (header.base_offset, header.leader_epoch) == (next, epoch) => Ok(header.next_offset()),
            _ => Err(Rejected::new(ErrorCode::OFFSET_OUT_OF_RANGE, format!("expected offset {next} in epoch {epoch}"))),
        })?;
        leading.before_append(now.at, base_offset);
        let appended = log.append_as_is(now, records, arrivals);
        let (log_start_offset, end_offset) = (log.start_offset(), log.end_offset());
        self.track_disk_full(now.at, &appended);
        // A failure may leave the first batches.
        if end_offset > base_offset {
            self.unsynced_since.get_or_insert(now.at);
            self.waiters.grow();
            self.advance();
        }
        if let Err(error) = appended {
            if error.is_fatal() {
                self.go_offline_for(&error);
            }
            let failure = self.failure(error);
            return Err(Rejected::new(failure.code, failure.message));
        }
        Ok(Appended { base_offset, end_offset, log_append_time: Timestamp::NONE, log_start_offset, duplicate: false })
    }

    /// Appends a record set from a client or a coordinator. It is not copied before the write, unless the topic
    /// requires another codec.
    pub fn append(&mut self, now: Now, records: Bytes, origin: Origin, acks: Acks) -> Result<Appended, Rejected> {
        self.append_inspected(now, records, None, origin, acks)
    }

    /// As `append`, with [`record::validate_inspected`].
    pub fn append_inspected(
        &mut self,
        now: Now,
        records: Bytes,
        inspected: Option<&record::Inspected>,
        origin: Origin,
        acks: Acks,
    ) -> Result<Appended, Rejected> {
        let epoch = self.leader_epoch;
        let (log, leading) = self.leading().map_err(|failure| Rejected::new(failure.code, failure.message))?;
        if acks == Acks::All && leading.is_under_min_isr(log.config()) {
            log.refuse(Batches::new(&records).flatten().map(|(header, _)| header));
            leading.sequence_grace_until = now.at.plus_ms(SEQUENCE_GRACE_MS);
            return Err(under_min_isr(leading.isr.len(), log.config()));
        }
        let mut batches = record::validate_inspected(records, &log.config().rules(origin, now.wall), inspected)?;
        let is_log_append_time =
            log.config().timestamp_type == TimestampType::LogAppendTime && origin == Origin::Client;
        // With an unanswered ISR change, this leader may have been replaced by one that has the missing batches.
        let may_be_deposed = leading.proposal.is_some();
        let is_gap_retriable = now.at < leading.sequence_grace_until || may_be_deposed;
        leading.before_append(now.at, log.end_offset());
        let appended = log.append(now, &mut batches, epoch, origin);
        let log_start_offset = log.durable_start_offset();
        self.track_disk_full(now.at, &appended);
        let appended = match appended {
            Ok(appended) => appended,
            Err(error) => {
                if error.is_fatal() {
                    self.go_offline_for(&error);
                }
                let mut failure = self.failure(error);
                if failure.code == ErrorCode::NOT_ENOUGH_REPLICAS
                    && let Ok((_, leading)) = self.leading()
                {
                    leading.sequence_grace_until = now.at.plus_ms(SEQUENCE_GRACE_MS);
                }
                if failure.code == ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER
                    && origin == Origin::Client
                    && let Ok((_, leading)) = self.leading()
                    && (is_gap_retriable || !leading.is_log_end_authoritative(now.at))
                {
                    types::mark!(
                        "sequence-gap-during-isr-change",
                        may_be_deposed && now.at >= leading.sequence_grace_until
                    );
                    failure.code = ErrorCode::NOT_ENOUGH_REPLICAS;
                }
                return Err(Rejected::new(failure.code, failure.message));
            }
        };
        if !appended.duplicate {
            self.unsynced_since.get_or_insert(now.at);
            self.waiters.grow();
            self.advance();
        }
        Ok(Appended {
            base_offset: appended.base_offset,
            end_offset: appended.last_offset.next(),
            log_append_time: if is_log_append_time { appended.max_timestamp } else { Timestamp::NONE },
            log_start_offset,
            duplicate: appended.duplicate,
        })
    }
}
