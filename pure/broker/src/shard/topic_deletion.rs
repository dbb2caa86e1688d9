//! Holds a DeleteTopics request until the leaders have uploaded the records, so that the deletion can be undone.
//!
//! The broker that receives the request does this, because a dedicated controller has no connections to brokers.

use crate::interface::operation::{Outcome, PartitionOp, ShardOp};
use crate::interface::rpc::{Rpc, RpcChannel, UPLOAD_TAG, latest_offsets_request};
use crate::interface::{ConnId, Level};
use crate::requests::SlotId;
use crate::requests::forwarding::Route;
use crate::shard::Shard;
use crate::shard::internal_requests::INTERNAL;
use crate::shard::requests::{FinalUploads, Step};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::sync::Arc;
use types::{Instant, NodeId, TopicPartition, group_by};
use wire::ListOffsetsRequest;

const RETRY_MS: u64 = 200;
/// How long after the deadline a leader's response may arrive.
const RESPONSE_MS: u64 = 500;
/// The first with a timeout.
const LIST_OFFSETS_VERSION: i16 = 10;

/// Each outstanding call holds a reference, and the last one releases the request.
struct HeldRequest {
    slot: SlotId,
    until: Instant,
}

impl Shard {
    /// Whether this node is a broker, and objects outlive the deletion of their topic.
    pub(crate) fn can_undelete(&self) -> bool {
        let context = &self.context;
        context.image.has_used_bucket()
            && context.image.allows_remote_storage()
            && context.image.broker(context.node.id).is_some()
            && !context.is_bucket_read_only()
            && context.remote_tuning().grace_ms > 0
    }

    pub(super) fn upload_and_forward(&mut self, slot: SlotId, frame: Bytes, uploads: FinalUploads) {
        self.forwardings.held_deletions.insert(slot, frame);
        self.request_uploads(Arc::new(HeldRequest { slot, until: uploads.until }), uploads.partitions);
    }

    /// Ends the wait for a client that has given up. Later, the request could delete a topic that the client has created again.
    pub(super) fn release_deletions(&mut self, connection: ConnId) {
        let own = SlotId { connection, number: 0 }..=SlotId { connection, number: u64::MAX };
        for (slot, frame) in Vec::from_iter(self.forwardings.held_deletions.extract_if(own, |_, _| true)) {
            let text = "the client of a DeleteTopics request has disconnected during the last uploads, so the topics' newest \
                        records cannot be undeleted";
            self.context.log(Level::Warn, text.to_owned());
            self.forward_deletion(slot, frame);
        }
    }

    fn forward_deletion(&mut self, slot: SlotId, frame: Bytes) {
        let Ok((request, body)) = (self.api.open)(slot, frame.clone()) else {
            unreachable!("it was opened before it was held")
        };
        match (self.api.route)(self, &request, &body) {
            Route::Controller(remainder) => self.forward(slot, frame, remainder),
            Route::Local => match (self.api.start)(self, request, body) {
                Ok(step) => self.run(slot, step),
                Err(error) => {
                    self.drop_connection(slot.connection, Some(format!("malformed DeleteTopics request: {error}")))
                }
            },
        }
    }

    fn request_uploads(&mut self, held: Arc<HeldRequest>, partitions: Vec<TopicPartition>) {
        let with_leader = |partition| Some((self.context.image.partition(partition)?.leader, partition));
        for (leader, partitions) in group_by(partitions.into_iter().filter_map(with_leader)) {
            match leader {
                Some(leader) if leader == self.context.node.id => self.upload_here(held.clone(), partitions),
                Some(leader) => self.upload_on(leader, held.clone(), partitions),
                None => self.uploads_ended(held.clone(), partitions),
            }
        }
        self.uploads_ended(held, Vec::new());
    }

    fn upload_here(&mut self, held: Arc<HeldRequest>, partitions: Vec<TopicPartition>) {
        let upload =
            |&partition| ShardOp::Partition { partition, op: PartitionOp::Upload { end: None, until: held.until } };
        self.run_all_internal(partitions.iter().map(upload).collect(), move |shard, outcomes| {
            let failed = partitions.into_iter().zip(outcomes).filter(|(_, it)| !matches!(it, Outcome::Listed(_)));
            shard.uploads_ended(held, failed.map(|(partition, _)| partition).collect());
        });
    }

    fn upload_on(&mut self, leader: NodeId, held: Arc<HeldRequest>, mut partitions: Vec<TopicPartition>) {
        let Some(to) = &self.context.broker_address(leader) else { return self.uploads_ended(held, partitions) };
        let (image, wait_ms) = (self.context.image.clone(), held.until.ms_since(self.context.now.at));
        let request = &upload_request(&image, &partitions, wait_ms);
        let (channel, version, timeout_ms) = (RpcChannel::Uploads, LIST_OFFSETS_VERSION, wait_ms + RESPONSE_MS);
        self.send_rpc(&Rpc { to, channel, version, request, timeout_ms }, move |shard, response| {
            let mut uploaded = BTreeSet::new();
            for topic in response.iter().flat_map(|it| &it.topics) {
                let id = image.topic_by_name(&topic.name).map(|it| it.id);
                uploaded.extend(
                    topic.partitions.iter().filter(|it| it.error_code.is_ok()).map(|it| (id, it.partition_index)),
                );
            }
            partitions.retain(|it| !uploaded.contains(&(Some(it.topic), it.partition.0)));
            shard.uploads_ended(held, partitions);
        });
    }

    /// The `failed` partitions may have a new leader soon.
    fn uploads_ended(&mut self, held: Arc<HeldRequest>, failed: Vec<TopicPartition>) {
        let retry_at = self.context.now.at.plus_ms(RETRY_MS);
        if !failed.is_empty() && retry_at < held.until {
            let retry = Step::at(retry_at, move |shard| {
                shard.request_uploads(held, failed);
                Step::Silent
            });
            return self.run(INTERNAL, retry);
        }
        if !failed.is_empty() {
            let text = format!(
                "timed out uploading {} before their deletion, so their newest records cannot be undeleted",
                self.context.titles(&failed)
            );
            self.context.log(Level::Warn, text);
        }
        if let Some((slot, frame)) =
            Arc::into_inner(held).and_then(|it| self.forwardings.held_deletions.remove_entry(&it.slot))
        {
            self.forward_deletion(slot, frame);
        }
    }
}

fn upload_request(image: &metadata::Image, partitions: &[TopicPartition], wait_ms: u64) -> ListOffsetsRequest {
    let named = partitions.iter().filter_map(|it| Some((image.topic(it.topic)?.name.clone(), it.partition.0)));
    let mut request = latest_offsets_request(&Vec::from_iter(named));
    request.timeout_ms = wait_ms.try_into().unwrap_or(i32::MAX);
    request.unknown_tagged_fields.push(UPLOAD_TAG, Bytes::new());
    request
}
