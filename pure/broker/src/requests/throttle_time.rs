//! Reads and updates `throttle_time_ms` in a response that is already encoded.

use crate::interface::Frame;
use bytes::{Bytes, BytesMut};
use wire::{ApiKey, LENGTH_BYTES};

/// The first version whose response begins with the field. `None` if it is elsewhere or absent.
fn first_version(key: ApiKey) -> Option<i16> {
    use ApiKey::*;
    match key {
        DeleteTopics | DescribeGroups | FindCoordinator | Heartbeat | LeaveGroup | ListGroups | SyncGroup => Some(1),
        CreateTopics | JoinGroup | ListOffsets | OffsetForLeaderEpoch => Some(2),
        Metadata | OffsetCommit | OffsetFetch => Some(3),
        Produce
        | ApiVersions
        | SaslHandshake
        | SaslAuthenticate
        | OffsetDelete
        | DescribeQuorum
        | Envelope
        | WriteTxnMarkers
        | CreateDelegationToken
        | RenewDelegationToken
        | ExpireDelegationToken
        | DescribeDelegationToken
        | Vote
        | BeginQuorumEpoch
        | EndQuorumEpoch => None,
        _ => key.is_kafka().then_some(0),
    }
}

/// Locates the field in responses of this key and version.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ThrottleTimeField {
    pub key: ApiKey,
    pub version: i16,
    /// The response is inside an Envelope response.
    pub is_enveloped: bool,
}

impl ThrottleTimeField {
    fn place(self, head: &[u8]) -> Option<usize> {
        let tags = usize::from(self.key.response_header_version(self.version) > 0);
        if self.key == ApiKey::Produce {
            // The field comes last, before the tagged fields, which are usually empty.
            let ends = tags == 0 || head.last() == Some(&0);
            return head.len().checked_sub(4 + tags).filter(|_| ends);
        }
        first_version(self.key).filter(|first| self.version >= *first)?;
        // The Envelope response has a header with tagged fields, and then the inner response's length.
        let envelope = LENGTH_BYTES + 5;
        let lengths = head.get(envelope..)?.iter().take_while(|byte| **byte & 0x80 != 0).count() + 1;
        let start = if self.is_enveloped { envelope + lengths } else { LENGTH_BYTES };
        Some(start + 4 + tags)
    }

    pub fn wait_ms(self, head: &[u8]) -> i32 {
        let field = self.place(head).and_then(|at| head.get(at..at + 4)?.try_into().ok());
        field.map_or(0, i32::from_be_bytes)
    }

    /// Sets the field, unless it is already higher.
    pub fn raise_to(self, frame: &mut Frame, wait_ms: i32) {
        let Some(at) = self.place(&frame.head).filter(|at| at + 4 <= frame.head.len()) else { return };
        if wait_ms > self.wait_ms(&frame.head) {
            let mut head = BytesMut::from(&frame.head[..]);
            head[at..at + 4].copy_from_slice(&wait_ms.to_be_bytes());
            frame.head = Bytes::from(head);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use wire::{Body, EnvelopeResponse};

    fn check(body: &dyn Body, expected: i32) {
        let name = format!("{}Response", body.key());
        let message = wire::sample::MESSAGES.iter().find(|it| it.name == name).expect("it is in the schema");
        for version in message.versions.clone() {
            let field = ThrottleTimeField { key: body.key(), version, is_enveloped: false };
            let mut frame = Frame::of(wire::encode_response(7, version, body).buffer.freeze());
            let first = first_version(body.key()).is_none_or(|first| version >= first);
            let expected = if first { expected } else { 0 };
            assert_eq!(field.wait_ms(&frame.head), expected, "{} {version}", body.key());
            field.raise_to(&mut frame, 5);
            assert_eq!(field.wait_ms(&frame.head), expected, "a lower value changes nothing");
            field.raise_to(&mut frame, 1 << 20);
            assert_eq!(field.wait_ms(&frame.head), if expected > 0 { 1 << 20 } else { 0 });
        }
    }

    #[test]
    fn the_throttle_time_is_found_in_every_response() {
        macro_rules! each {
            ($($response:ident)*) => {
                $(check(&wire::$response { throttle_time_ms: 1234, ..Default::default() }, 1234);)*
            };
        }
        each!(ProduceResponse FetchResponse ListOffsetsResponse MetadataResponse OffsetCommitResponse);
        each!(OffsetFetchResponse FindCoordinatorResponse JoinGroupResponse HeartbeatResponse LeaveGroupResponse);
        each!(SyncGroupResponse DescribeGroupsResponse ListGroupsResponse CreateTopicsResponse DeleteTopicsResponse);
        each!(DeleteRecordsResponse InitProducerIdResponse AddPartitionsToTxnResponse AddOffsetsToTxnResponse);
        each!(EndTxnResponse TxnOffsetCommitResponse OffsetForLeaderEpochResponse DescribeAclsResponse);
        each!(CreateAclsResponse DeleteAclsResponse DescribeConfigsResponse AlterConfigsResponse);
        each!(AlterReplicaLogDirsResponse DescribeLogDirsResponse CreatePartitionsResponse DeleteGroupsResponse);
        each!(IncrementalAlterConfigsResponse DescribeClientQuotasResponse AlterClientQuotasResponse);
        each!(DescribeUserScramCredentialsResponse AlterUserScramCredentialsResponse DescribeClusterResponse);
        each!(DescribeProducersResponse DescribeTransactionsResponse ListTransactionsResponse ElectLeadersResponse);
        each!(AlterPartitionReassignmentsResponse ListPartitionReassignmentsResponse UpdateFeaturesResponse);
        each!(UnregisterBrokerResponse AddRaftVoterResponse RemoveRaftVoterResponse ConsumerGroupHeartbeatResponse);
        each!(GetTelemetrySubscriptionsResponse PushTelemetryResponse ListConfigResourcesResponse);
        each!(DescribeTopicPartitionsResponse ShareGroupHeartbeatResponse StreamsGroupHeartbeatResponse);
        each!(StreamsGroupTopologyDescriptionUpdateResponse UnregisterControllerResponse);
    }

    #[test]
    fn the_responses_of_private_apis_stay_unchanged() {
        check(&wire::DescribeHealthResponse::default(), 0);
        check(&wire::AlterMaintenanceResponse::default(), 0);
    }

    #[test]
    fn the_throttle_time_is_found_inside_an_envelope() {
        let inner = wire::CreateTopicsResponse { throttle_time_ms: 77, ..Default::default() };
        let inner = wire::encode_response(7, 7, &inner).buffer.freeze().slice(LENGTH_BYTES..);
        let envelope = EnvelopeResponse { response_data: Some(inner), ..Default::default() };
        let head = wire::encode_response(8, 0, &envelope).buffer.freeze();
        assert_eq!(ThrottleTimeField { key: ApiKey::CreateTopics, version: 7, is_enveloped: true }.wait_ms(&head), 77);
    }
}
