//! Decides which requests go to the active controller, and queues them while there is none. An election is normally
//! shorter than a client's timeout.
//!
//! A request travels in an Envelope, with its client's principal, and is sent to the successor if the controller
//! changes.

use crate::context::{Context, Deadline};
use crate::interface::rpc::Attempt;
use crate::requests::{Request, SlotId};
use bytes::Bytes;
use metadata::capability::{self, Capability};
use metadata::{Broker, Image, MetadataVersion};
use std::collections::BTreeMap;
use types::codec::{DecodeError, Reader};
use types::{Instant, NodeId};
use wire::ApiKey;

/// How long a request waits for a controller before it fails.
pub(crate) const CONTROLLER_WAIT_MS: u64 = 15_000;
/// The retry interval.
const RETRY_MS: u64 = 50;

/// A request for the controller.
pub(crate) struct Forwarding {
    pub slot: SlotId,
    pub frame: Bytes,
    pub until: Instant,
    pub attempt: Attempt,
    pub remainder: Option<Remainder>,
}

/// Where a node that is not the active controller handles a request for it.
pub(crate) enum Route {
    Local,
    /// The whole request, or what this node has not handled itself.
    Controller(Option<Remainder>),
}

/// The controller's part of a request. Neither its frame nor the controller's response has a length prefix.
pub(crate) struct Remainder {
    pub frame: Bytes,
    /// Adds the local results to that response, and returns a whole frame.
    pub merge: Box<dyn FnOnce(Bytes) -> Result<Bytes, DecodeError> + Send>,
}

impl Remainder {
    /// A request in a version that Kafka 4 removed, converted to the oldest that every controller serves: it may run Kafka 4
    /// or an earlier release of Vltava. The fields that this adds have the old behavior as their defaults.
    pub fn of_legacy(request: &Request, mut body: Reader) -> Option<Remainder> {
        if !request.is_legacy() {
            return None;
        }
        let &Request { key, version, correlation_id, .. } = request;
        let (message, current) = (wire::Request::decode(key, &mut body, version).ok()?, *key.versions().start());
        let frame = wire::encode_request(correlation_id, request.client_id.as_ref(), current, &message);
        let merge = move |forwarded| {
            let mut reader = Reader::new(forwarded);
            wire::ResponseHeader::decode(&mut reader, key.response_header_version(current))?;
            let response = wire::Response::decode(key, &mut reader, current)?;
            Ok(wire::encode_response(correlation_id, version, &response).buffer.freeze())
        };
        Some(Remainder { frame: frame.slice(wire::LENGTH_BYTES..), merge: Box::new(merge) })
    }
}

/// The requests that wait to be forwarded.
#[derive(Default)]
pub(crate) struct Forwardings {
    /// Those that wait for a controller, or for the first broker.
    waiting: Vec<Forwarding>,
    /// DeleteTopics requests that wait for uploads.
    pub held_deletions: BTreeMap<SlotId, Bytes>,
}

impl Forwardings {
    pub fn try_later(&mut self, context: &mut Context, forwarding: Forwarding) {
        if self.waiting.is_empty() {
            context.set_timer(context.now.at.plus_ms(RETRY_MS), Deadline::Forward);
        }
        self.waiting.push(forwarding);
    }

    pub fn take(&mut self) -> Vec<Forwarding> {
        std::mem::take(&mut self.waiting)
    }
}

/// Whether only the active controller can handle this API.
pub(crate) fn is_for_controller(key: ApiKey) -> bool {
    matches!(
        key,
        ApiKey::CreateTopics
            | ApiKey::DeleteTopics
            | ApiKey::CreatePartitions
            | ApiKey::CreateAcls
            | ApiKey::DeleteAcls
            | ApiKey::AlterUserScramCredentials
            | ApiKey::AlterClientQuotas
            | ApiKey::CreateDelegationToken
            | ApiKey::RenewDelegationToken
            | ApiKey::ExpireDelegationToken
            | ApiKey::AlterConfigs
            | ApiKey::IncrementalAlterConfigs
            | ApiKey::ElectLeaders
            | ApiKey::PlanElections
            | ApiKey::DescribePlan
            | ApiKey::AlterMaintenance
            | ApiKey::AlterMirror
            | ApiKey::AlterPartitionReassignments
            | ApiKey::ListPartitionReassignments
            | ApiKey::UpdateFeatures
            | ApiKey::UnregisterBroker
            | ApiKey::UnregisterController
            | ApiKey::DescribeQuorum
            | ApiKey::AddRaftVoter
            | ApiKey::RemoveRaftVoter
    )
}

/// Whether this broker is fenced and no other is alive, as while a cluster starts. The controller then refuses to place replicas,
/// with an error that clients do not retry. Kafka's clients never see it, because a starting broker accepts no connection.
pub(crate) fn awaits_first_broker(context: &Context) -> bool {
    context.image.broker(context.node.id).is_some_and(|broker| broker.fenced)
        && !context.image.brokers().any(Broker::is_alive)
}

/// Whether a request for the controller must wait, even on the controller itself. `frame` is the request without its length.
pub(crate) fn is_premature(context: &Context, frame: &[u8]) -> bool {
    matches!(key_of(frame), Some(ApiKey::CreateTopics | ApiKey::CreatePartitions)) && awaits_first_broker(context)
}

fn key_of(frame: &[u8]) -> Option<ApiKey> {
    ApiKey::from_number(i16::from_be_bytes(*frame.first_chunk()?))
}

/// Forwarded APIs whose latest version is missing in older Kafka controllers: the first release that has it, and the
/// highest version before that.
const NEWER_VERSIONS: &[(ApiKey, MetadataVersion, i16)] = &[
    (ApiKey::UpdateFeatures, MetadataVersion::KAFKA_4_0, 1),
    (ApiKey::AlterPartitionReassignments, MetadataVersion::KAFKA_4_1, 0),
    (ApiKey::AddRaftVoter, MetadataVersion::KAFKA_4_2, 0),
];

/// The highest version of an API to advertise to clients. Requests are forwarded unchanged, so the controller must support it.
pub(crate) fn version_max(image: &Image, controller: Option<NodeId>, key: ApiKey, served_max: i16) -> i16 {
    let Some((_, since, older_max)) = NEWER_VERSIONS.iter().find(|(newer, ..)| *newer == key) else {
        return served_max;
    };
    if image.oldest_kafka(controller).is_some_and(|kafka| kafka.is_before(*since)) { *older_max } else { served_max }
}

/// What the cluster must be able to do before this request is forwarded.
pub(crate) fn required_by(frame: &[u8]) -> Option<Capability> {
    match key_of(frame)? {
        ApiKey::AlterUserScramCredentials => Some(capability::SCRAM_USERS),
        ApiKey::PlanElections => Some(capability::REPLICA_REPAIR),
        ApiKey::DescribePlan => Some(capability::BALANCER),
        ApiKey::AlterMaintenance => Some(capability::MAINTENANCE),
        ApiKey::AlterMirror => Some(capability::MIRRORING),
        ApiKey::UnregisterController => Some(capability::CONTROLLER_UNREGISTRATION),
        ApiKey::CreateDelegationToken | ApiKey::RenewDelegationToken | ApiKey::ExpireDelegationToken => {
            Some(capability::DELEGATION_TOKENS)
        }
        _ => None,
    }
}
