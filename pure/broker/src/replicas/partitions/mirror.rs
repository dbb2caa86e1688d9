//! The conditional append through which a mirror link writes, and what keeps other writers out of its topics.

use crate::context::Context;
use crate::interface::operation::{MirrorAppend, MirroredLog, Outcome, ReplyTo};
use crate::replicas::Replicas;
use record::Batches;
use replica::{Appended, Replica};
use std::task::Poll::{self, Ready};
use types::memory::Pool;
use types::{ErrorCode, LeaderEpoch, ProducerId, Timestamp, TopicPartition};

/// The link ends further transactions with its next request.
const LISTED_TRANSACTIONS_MAX: usize = 1_000;

impl Replicas {
    pub(super) fn append_mirrored(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        MirrorAppend { leader_epoch, is_closing, records, arrivals, acknowledge }: MirrorAppend,
        to: ReplyTo,
    ) -> Poll<Outcome> {
        let Some(replica) = self.table.peek(partition) else { return super::not_leader() };
        if let Some(fenced) = fence(context, partition, replica, leader_epoch, is_closing) {
            return Ready(fenced);
        }
        if records.is_empty() {
            return describe(replica, is_rewound(context, partition));
        }
        if !is_closing && let Some(why) = self.mirror_obstacle(context, partition, &records) {
            return Ready(Outcome::refused(ErrorCode::THROTTLING_QUOTA_EXCEEDED, why));
        }
        let Some(replica) = self.table.leader(partition) else { return super::not_leader() };
        let appended = replica.append_placed(context.now, &records, &arrivals);
        let high_watermark = replica.high_watermark();
        self.producer_memory.refresh(partition, Some(replica));
        self.touch(partition);
        let appended = match appended {
            Ok(appended) => appended,
            Err(rejected) => {
                self.note_refused(context, partition, &rejected);
                return Ready(Outcome::refused(rejected.code, rejected.message));
            }
        };
        self.space.note_accepted(context);
        let counts = Batches::new(&records).flatten().map(|(header, _)| u64::from(header.record_count.unsigned_abs()));
        context.metrics.appended(partition.topic, counts.sum(), records.len() as u64);
        if appended.end_offset <= high_watermark {
            return Ready(Outcome::Produced(appended));
        }
        self.acknowledge_later(context, partition, appended, acknowledge, to)
    }

    /// Removes the records that a failback has set aside, unless this replica has already done so.
    pub(in crate::replicas) fn apply_cut(&mut self, context: &mut Context, partition: TopicPartition) {
        let Some((epoch, cut)) = context.image.mirror_cut(partition) else { return };
        if self.table.replica(partition).is_some_and(|replica| replica.rewind(context.now, epoch, cut.offset)) {
            self.producer_memory.refresh(partition, self.table.peek(partition));
            self.forget_remote(partition);
            context.checkpoint_soon();
            self.note_offline(context, partition);
        }
    }

    /// Why the copy must wait. It yields before this cluster's own producers would be refused.
    fn mirror_obstacle(&mut self, context: &Context, partition: TopicPartition, records: &[u8]) -> Option<String> {
        let (log, directory) = (self.table.log(partition)?, self.table.hosted(partition)?.directory());
        if self.space.lacks_headroom(context, &self.directories, directory) {
            return Some(format!("log directory {} is nearly full", self.directories[directory].path));
        }
        // An upload stops at an open transaction, whose marker may be among these records.
        let is_stable = log.first_unstable_offset().is_none_or(|first| first >= log.first_segment_end());
        if log.config().remote.uploads && is_stable && log.awaits_upload(context.now.wall) {
            return Some("older segments are still being uploaded to the bucket".to_owned());
        }
        let mut headers = Batches::new(records).flatten().map(|(header, _)| header);
        let lacks_memory = context.node.memory.is_nearly_full(Pool::Producers)
            && headers.any(|header| header.has_producer() && log.producer(header.producer_id).is_none());
        lacks_memory.then(|| format!("the memory for producer ids is nearly full: raise {}", types::memory::SETTING))
    }
}

/// Once a leader has accepted a closing request, it accepts no copied records.
fn fence(
    context: &Context,
    partition: TopicPartition,
    replica: &Replica,
    leader_epoch: LeaderEpoch,
    is_closing: bool,
) -> Option<Outcome> {
    if replica.leader_epoch() != leader_epoch {
        return Some(Outcome::refused(ErrorCode::FENCED_LEADER_EPOCH, "the partition's leader has changed"));
    }
    let phase = context.image.mirror_of(partition.topic).map(|(_, topic)| topic.phase);
    let is_expected = phase.is_some_and(|phase| phase.is_copying() != is_closing);
    (!is_expected).then(|| Outcome::refused(ErrorCode::INVALID_UPDATE_VERSION, "the topic is in another phase"))
}

/// Whether it is a mirror whose cut may have reopened transactions of this cluster's producers. Only the link ends those.
fn is_rewound(context: &Context, partition: TopicPartition) -> bool {
    context.image.mirror_cut(partition).is_some() && context.image.read_only_mirror(partition.topic).is_some()
}

fn describe(replica: &Replica, is_rewound: bool) -> Poll<Outcome> {
    let Some(log) = replica.log() else { return super::not_leader() };
    let producers = log.oldest_transaction().into_iter().flat_map(|_| log.producers());
    let open =
        producers.filter(|(id, it)| it.transaction_start.is_some() && (is_rewound || record::is_copied_producer(*id)));
    Ready(Outcome::Mirrored(Box::new(MirroredLog {
        offsets: log.start_offset()..log.end_offset(),
        last_stable_offset: replica.last_stable_offset(),
        high_watermark: replica.high_watermark(),
        open_transactions: open.map(|(id, it)| (id, it.epoch)).take(LISTED_TRANSACTIONS_MAX).collect(),
    })))
}

/// The error of a write to a topic that is not promoted.
pub(super) fn refuse_write(context: &Context, partition: TopicPartition) -> Option<Outcome> {
    let (topic, mirror) = context.image.read_only_mirror(partition.topic)?;
    Some(Outcome::refused(ErrorCode::POLICY_VIOLATION, mirror.read_only_message(&topic.name)))
}

/// A transaction may have added a mirror's partition before its records were refused. Its marker would take an offset of the
/// source, so it is acknowledged without being written.
pub(super) fn skip_marker(
    context: &Context,
    partition: TopicPartition,
    replica: &Replica,
    producer: ProducerId,
) -> Option<Outcome> {
    let (refused, log) = (refuse_write(context, partition)?, replica.log()?);
    if record::is_copied_producer(producer) {
        return Some(refused);
    }
    // Unless the transaction is from before the topic became the mirror of a reversed link.
    let is_open = log.producer(producer).is_some_and(|it| it.transaction_start.is_some());
    (!is_open || is_rewound(context, partition)).then(|| {
        Outcome::Produced(Appended {
            base_offset: log.end_offset(),
            end_offset: log.end_offset(),
            log_append_time: Timestamp::NONE,
            log_start_offset: log.start_offset(),
            duplicate: true,
        })
    })
}
