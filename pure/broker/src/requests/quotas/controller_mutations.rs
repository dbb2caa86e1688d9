//! Enforces `controller_mutation_rate` on requests that create or delete partitions (KIP-599).

use crate::interface::Frame;
use crate::interface::operation::{ControllerOp, Outcome, ShardOp};
use crate::requests::SlotId;
use crate::requests::authorizer::Requester;
use crate::requests::calls::{Call, Step};
use crate::requests::quotas::{Client, Throttler};
use crate::requests::throttle_time::ThrottleTimeField;
use metadata::controller::{Command, NewTopic, Reply, TopicName};
use metadata::{Image, Refused};
use std::sync::Arc;
use types::ErrorCode;
use wire::{ApiKey, EnvelopeRequest};

const MUTATION_REFUSED: &str = "The throttling quota has been exceeded.";

/// A request that is subject to the mutation quota.
struct MutationRequest {
    client: Client,
    field: ThrottleTimeField,
}

impl MutationRequest {
    /// Whether the version supports THROTTLING_QUOTA_EXCEEDED. Older clients are only delayed.
    fn is_strict(&self) -> bool {
        let ThrottleTimeField { key, version, .. } = self.field;
        match key {
            ApiKey::CreateTopics => version >= 6,
            ApiKey::DeleteTopics => version >= 5,
            _ => version >= 3,
        }
    }
}

impl Throttler<'_> {
    /// Removes the topics that exceed the client's quota from a controller command (KIP-599).
    pub(crate) fn limit_mutations<S: 'static>(&mut self, slot: SlotId, mut call: Call<S>) -> Call<S> {
        let [ShardOp::Controller(shard_op)] = &mut call.shard_ops[..] else { return call };
        let ControllerOp::Decide(command) = &mut **shard_op else { return call };
        if self.context.image.quotas().is_empty() {
            return call;
        }
        let Some(mutation) = self.mutation(slot) else { return call };
        let (image, now, is_strict) = (self.context.image.clone(), self.context.now.at, mutation.is_strict());
        let default = u64::try_from(self.context.settings.get(setting!("num.partitions"))).unwrap_or(1);
        let mut wait_us = 0;
        let mut is_refused = |partitions: u64| {
            let wait = self.quotas.mutate(image.quotas(), now, &mutation.client, partitions, is_strict);
            wait_us = wait_us.max(wait);
            is_strict && wait > 0
        };
        let refused = match command {
            Command::CreateTopics { topics, .. } => {
                let is_refused = |topic: &mut NewTopic| {
                    image.topic_by_name(&topic.name).is_none() && is_refused(partitions_of(topic, default))
                };
                let refused = topics.extract_if(.., is_refused).map(|topic| (topic.name, Err(refusal())));
                Reply::CreateTopics(refused.collect())
            }
            Command::DeleteTopics { topics } => {
                let is_refused = |topic: &mut TopicName| count(&image, topic).is_some_and(&mut is_refused);
                let refused = topics.extract_if(.., is_refused).map(|topic| (topic, Err(refusal())));
                Reply::DeleteTopics(refused.collect())
            }
            Command::CreatePartitions { topics, .. } => {
                let refused = topics.extract_if(.., |topic| {
                    let current = image.topic_by_name(&topic.topic).map(|known| known.partitions.len() as u64);
                    let wanted = u64::try_from(topic.count).unwrap_or(0);
                    current.is_some_and(|current| wanted > current && is_refused(wanted - current))
                });
                Reply::CreatePartitions(refused.map(|topic| (topic.topic, Err(refusal()))).collect())
            }
            _ => return call,
        };
        let wait_ms = i32::try_from(wait_us.div_ceil(1000)).unwrap_or(i32::MAX);
        let then = call.then;
        call.then = Box::new(move |shard, mut outcomes| {
            if let Some(Outcome::Controller(reply)) = outcomes.first_mut() {
                add(reply, refused);
            }
            let mut step = then(shard, outcomes);
            if let Step::Reply(frame) = &mut step {
                mutation.field.raise_to(frame, wait_ms);
            }
            step
        });
        call
    }

    /// Mutes the client's connection for the throttle time in the controller's response.
    pub(crate) fn mute_for_response(&mut self, slot: SlotId, frame: Option<&Frame>) {
        if self.context.image.quotas().is_empty() {
            return;
        }
        let Some((frame, mutation)) = frame.zip(self.mutation(slot)) else { return };
        let wait_ms = u64::try_from(mutation.field.wait_ms(&frame.head)).unwrap_or(0);
        if wait_ms > 0 && !mutation.field.is_enveloped {
            self.context.metrics.throttled(mutation.field.key);
            self.connections.mute(self.context, slot.connection, wait_ms.saturating_mul(1000), false);
        }
    }

    /// The request in this slot if it creates or deletes partitions, whether it came directly or was forwarded.
    fn mutation(&self, slot: SlotId) -> Option<MutationRequest> {
        let kept = self.connections.kept(slot)?;
        let (mut request, mut body) = (self.read_header)(slot, kept.frame).ok()?;
        let mut requester = self.connections.peer(slot.connection)?.requester.clone();
        let is_enveloped = request.key == ApiKey::Envelope;
        if is_enveloped {
            let envelope = EnvelopeRequest::decode(&mut body, request.version).ok()?;
            requester = Arc::new(Requester::from_envelope(envelope.request_principal?, &envelope.client_host_address)?);
            request = (self.read_header)(slot, envelope.request_data).ok()?.0;
        }
        let changes = [ApiKey::CreateTopics, ApiKey::DeleteTopics, ApiKey::CreatePartitions];
        let field = ThrottleTimeField { key: request.key, version: request.version, is_enveloped };
        let client = Client { requester, id: request.client_id.unwrap_or_default() };
        changes.contains(&request.key).then_some(MutationRequest { client, field })
    }
}

fn refusal() -> Refused {
    Refused::new(ErrorCode::THROTTLING_QUOTA_EXCEEDED, MUTATION_REFUSED)
}

fn partitions_of(topic: &NewTopic, default: u64) -> u64 {
    match topic.assignments.len() as u64 {
        0 => u64::try_from(topic.partitions).unwrap_or(default),
        given => given,
    }
}

/// The partition count of a topic to delete. `None` if it does not exist.
fn count(image: &Image, topic: &TopicName) -> Option<u64> {
    let known = match &topic.name {
        Some(name) => image.topic_by_name(name),
        None => image.topic(topic.id),
    };
    known.map(|known| known.partitions.len() as u64)
}

/// Adds the results of the throttled topics to a reply.
fn add(reply: &mut Reply, more: Reply) {
    match (reply, more) {
        (Reply::CreateTopics(results), Reply::CreateTopics(more)) => results.extend(more),
        (Reply::DeleteTopics(results), Reply::DeleteTopics(more)) => results.extend(more),
        (Reply::CreatePartitions(results), Reply::CreatePartitions(more)) => results.extend(more),
        _ => {}
    }
}
