//! Loads a coordinator by replaying its partition when this broker becomes the leader, and unloads it afterwards.

use crate::context::Context;
use crate::coordinators::host::{Host, Hosted, HostedCoordinator, State, end_offset};
use crate::interface::job::{Job, JobFor};
use crate::interface::{Level, LogFields};
use crate::replicas::Replicas;
use bytes::Bytes;
use record::{Batches, EndTransaction};
use replica::{Isolation, Read};
use types::{Offset, PartitionIndex, TopicPartition};

/// The size of one read while loading. It is replayed in one turn, and all coordinators of a broker may load at once.
const LOAD_BYTES: u32 = 256 << 10;

impl<M: HostedCoordinator> Host<M> {
    /// Starts loading the coordinator of a partition that this shard now leads.
    pub(crate) fn host(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        partition: TopicPartition,
        machine: M,
    ) {
        let Some(replica) = replicas.leader(partition) else {
            return;
        };
        let state = State::Loading(replica.log().map_or(Offset::ZERO, log::Log::start_offset));
        self.generation += 1;
        self.unloaded.remove(&partition.partition);
        let memory = context.node.memory.lease(M::POOL);
        self.hosted.insert(partition.partition, Hosted { machine, memory, state, generation: self.generation });
        self.load(context, replicas, partition);
    }

    /// This shard no longer leads the partition.
    pub(crate) fn unhost(&mut self, context: &mut Context, partition: PartitionIndex) {
        self.unloaded.remove(&partition);
        if let Some(mut hosted) = self.hosted.remove(&partition) {
            let replies = hosted.machine.unloaded();
            self.send_replies(context, replies);
        }
    }

    /// Unloads all coordinators if their topic was deleted.
    pub(crate) fn unhost_deleted(&mut self, context: &mut Context) {
        if context.image.topic_by_name(M::TOPIC).is_none() {
            let all: Vec<PartitionIndex> = self.hosted.keys().chain(self.unloaded.keys()).copied().collect();
            all.into_iter().for_each(|partition| self.unhost(context, partition));
        }
    }

    /// Starts the next read of a loading coordinator, or activates it at the end of the log.
    pub(crate) fn load(&mut self, context: &mut Context, replicas: &mut Replicas, partition: TopicPartition) {
        let index = partition.partition;
        let (Some(hosted), Some(replica)) = (self.hosted.get_mut(&index), replicas.leader(partition)) else {
            return;
        };
        hosted.charge();
        let State::Loading(offset) = hosted.state else {
            return;
        };
        // Without its log it would have no offsets, and its consumers would fall back to `auto.offset.reset`.
        let Some(end) = end_offset(replica) else {
            return self.fail_loading(context, partition, "its log is offline");
        };
        if offset >= end {
            let leader_epoch = replica.leader_epoch();
            if !replicas.prepare_append(context, partition) {
                return;
            }
            hosted.state = State::Active;
            let decision = hosted.machine.loaded(context.now, leader_epoch);
            return self.carry_out(context, replicas, index, decision);
        }
        if self.reads.contains_key(&partition) {
            // An earlier generation's read is still running. Loading resumes when it completes.
            return;
        }
        let read = Read {
            offset,
            max_bytes: LOAD_BYTES,
            min_one_batch: true,
            isolation: Isolation::LogEnd,
            ..Read::default()
        };
        match replica.read(context.now, &read) {
            Ok(slice) if slice.length() > 0 => match replica.check_base_offset(offset, &slice.pieces[0]) {
                Ok(()) => {
                    self.reads.insert(partition, hosted.generation);
                    context.start_job(JobFor::Load { topic: M::TOPIC, partition }, Job::Read(slice.pieces));
                }
                Err(error) => self.fail_loading(context, partition, &error.to_string()),
            },
            Ok(_) => {
                // Compaction removed everything between here and an empty active segment.
                hosted.state = State::Loading(end);
                self.load(context, replicas, partition);
            }
            Err(error) => self.fail_loading(context, partition, &error.to_string()),
        }
    }

    /// Replays a completed read.
    pub(crate) fn was_read(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        partition: TopicPartition,
        read: Result<Bytes, log::DiskError>,
    ) {
        let generation = self.hosted.get(&partition.partition).map(|hosted| hosted.generation);
        if self.reads.remove(&partition) != generation {
            // The result is from another position, and the log may have been truncated since.
            return self.load(context, replicas, partition);
        }
        let replayed = match read {
            Ok(bytes) => self.replay_loaded(partition.partition, &bytes),
            Err(error) => Err(error.to_string()),
        };
        match replayed {
            Ok(()) if self.unload_if_too_large(context, partition) => {}
            Ok(()) => self.load(context, replicas, partition),
            Err(reason) => {
                let log = replicas.get(partition).and_then(|replica| replica.log());
                let reason = match (log, self.hosted.get(&partition.partition).map(|hosted| &hosted.state)) {
                    (Some(log), Some(State::Loading(offset))) => format!("{}: {reason}", log.describe_segment(*offset)),
                    _ => reason,
                };
                self.fail_loading(context, partition, &reason);
                // If it finds damage, an intact replica takes over.
                replicas.scrub_again(context, partition);
            }
        }
    }

    /// Stops at the offset of a batch that it cannot replay.
    fn replay_loaded(&mut self, partition: PartitionIndex, bytes: &Bytes) -> Result<(), String> {
        let Some(hosted) = self.hosted.get_mut(&partition) else {
            return Ok(());
        };
        let State::Loading(from) = hosted.state else {
            return Ok(());
        };
        let mut next = from;
        // The last batch may be incomplete.
        let mut batches = Batches::new(bytes).map_while(Result::ok).peekable();
        while let Some((header, batch)) = batches.next() {
            // No checksum covers a base offset. `load` has verified that of the first batch, and only a successor confirms a gap.
            let is_first = next == from;
            if header.next_offset() <= next || !is_first && header.base_offset < next {
                return Err(format!("the base offset {} of a batch is out of order", header.base_offset));
            }
            if !is_first && header.base_offset > next && batches.peek().is_none() {
                break;
            }
            if !record::crc_matches(batch) {
                return Err(format!("the batch at offset {} has a wrong CRC", header.base_offset));
            }
            hosted.machine.begin_batch(header.base_offset);
            let (is_control, producer) = (header.attributes.is_control(), header.producer_id);
            let of = header.attributes.is_transactional().then_some(producer);
            let mut records = record::records(batch, types::limits::DECOMPRESSED_BATCH_BYTES_MAX)
                .map_err(|error| error.to_string())?;
            while let Some(record) = records.next_record().map_err(|error| error.to_string())? {
                if record.offset < from {
                    continue;
                }
                if is_control {
                    if let Some(marker) = EndTransaction::of(&record) {
                        hosted.machine.end_transaction(producer, marker.commit);
                    }
                    continue;
                }
                let Some(key) = record.key.map(Bytes::copy_from_slice) else {
                    return Err(format!("the record at offset {} has no key", record.offset));
                };
                let value = record.value.map(Bytes::copy_from_slice);
                hosted.machine.replay(of, &key, value.as_ref()).map_err(|error| error.to_string())?;
            }
            next = header.last_offset().next();
            hosted.state = State::Loading(next);
        }
        if next == from {
            return Err(format!("incomplete batch at offset {from}"));
        }
        Ok(())
    }

    fn fail_loading(&mut self, context: &mut Context, partition: TopicPartition, reason: &str) {
        let index = partition.partition;
        if let Some(hosted) = self.hosted.get_mut(&index) {
            hosted.state = State::Broken;
        }
        let about = LogFields::partition(M::TOPIC, index);
        context.log_about(
            about,
            Level::Error,
            format!("failed to load the coordinator of {}-{index}: {reason}", M::TOPIC),
        );
    }
}
