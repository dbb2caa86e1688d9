//! The result of a change, read from the response that the client receives. Error messages are left out, because they can
//! quote a secret.

use super::{Request, acl_fields, entity, fields};
use crate::interface::audit::{Field, Fields};
use crate::interface::rpc::decode_response;
use bytes::Bytes;
use types::codec::Reader;
use wire::{EnvelopeRequest, Response, ResponseHeader};

/// One result for each entry, named by the given field.
macro_rules! each {
    ($entries:expr, $name:ident) => {
        $entries.iter().map(|entry| fields![name: &entry.$name, error: entry.error_code]).collect()
    };
    ($topics:expr, $name:ident, $partitions:ident, $index:ident) => {
        $topics
            .iter()
            .flat_map(|topic| topic.$partitions.iter().map(move |entry| (topic, entry)))
            .map(|(topic, entry)| fields![name: &topic.$name, partition: entry.$index, error: entry.error_code])
            .collect()
    };
}

pub(super) fn describe(request: &Request, frame: &Bytes) -> Vec<Fields> {
    let Some(response) = decode(request, frame) else { return Vec::new() };
    let whole = |error: types::ErrorCode| vec![fields![error: error]];
    match response {
        Response::CreateTopics(response) => each!(response.topics, name),
        Response::DeleteTopics(response) => each!(response.responses, name),
        Response::CreatePartitions(response) => each!(response.results, name),
        Response::DeleteGroups(response) => each!(response.results, group_id),
        Response::DeleteTransactionalIds(response) => each!(response.results, transactional_id),
        Response::AlterUserScramCredentials(response) => each!(response.results, user),
        Response::AlterConfigs(response) => each!(response.responses, resource_name),
        Response::IncrementalAlterConfigs(response) => each!(response.responses, resource_name),
        Response::DeleteRecords(response) => each!(response.topics, name, partitions, partition_index),
        Response::AlterReplicaLogDirs(response) => each!(response.results, topic_name, partitions, partition_index),
        Response::OffsetDelete(response) if !response.error_code.is_ok() => whole(response.error_code),
        Response::OffsetDelete(response) => each!(response.topics, name, partitions, partition_index),
        Response::AlterShareGroupOffsets(response) if !response.error_code.is_ok() => whole(response.error_code),
        Response::AlterShareGroupOffsets(response) => {
            each!(response.responses, topic_name, partitions, partition_index)
        }
        Response::DeleteShareGroupOffsets(response) if !response.error_code.is_ok() => whole(response.error_code),
        Response::DeleteShareGroupOffsets(response) => each!(response.responses, topic_name),
        Response::ElectLeaders(response) if !response.error_code.is_ok() => whole(response.error_code),
        Response::ElectLeaders(response) => {
            each!(response.replica_election_results, topic, partition_result, partition_id)
        }
        Response::AlterPartitionReassignments(response) if !response.error_code.is_ok() => whole(response.error_code),
        Response::AlterPartitionReassignments(response) => each!(response.responses, name, partitions, partition_index),
        Response::UpdateFeatures(response) if response.results.is_empty() => whole(response.error_code),
        Response::UpdateFeatures(response) => each!(response.results, feature),
        Response::UnregisterController(response) => whole(response.error_code),
        Response::UnregisterBroker(response) => whole(response.error_code),
        Response::AlterMaintenance(response) if response.reasons.is_empty() => whole(response.error_code),
        Response::AlterMaintenance(_) => whole(types::ErrorCode::OPERATION_NOT_ATTEMPTED),
        Response::AlterMirror(response) => whole(response.error_code),
        Response::AddRaftVoter(response) => whole(response.error_code),
        Response::RemoveRaftVoter(response) => whole(response.error_code),
        Response::CreateAcls(response) => response.results.iter().flat_map(|acl| whole(acl.error_code)).collect(),
        Response::DeleteAcls(response) => {
            let failed = response.filter_results.iter().map(|filter| filter.error_code).filter(|error| !error.is_ok());
            let deleted = response.filter_results.iter().flat_map(|filter| &filter.matching_acls).map(|acl| {
                let binding = acl_fields!(acl: resource_type, resource_name, pattern_type, principal, host);
                [binding, fields![error: acl.error_code]].concat()
            });
            deleted.chain(failed.flat_map(whole)).collect()
        }
        Response::AlterClientQuotas(response) => {
            let results = response.entries.iter().map(|entry| {
                let name = entity(entry.entity.iter().map(|part| (&part.entity_type, &part.entity_name)));
                fields![name: &name, error: entry.error_code]
            });
            results.collect()
        }
        Response::CreateDelegationToken(token) => {
            vec![fields![name: &token.token_id, owner: &token.principal_name, error: token.error_code]]
        }
        Response::RenewDelegationToken(token) => {
            vec![fields![expiry_ms: token.expiry_timestamp_ms, error: token.error_code]]
        }
        Response::ExpireDelegationToken(token) => {
            vec![fields![expiry_ms: token.expiry_timestamp_ms, error: token.error_code]]
        }
        _ => Vec::new(),
    }
}

fn decode(request: &Request, frame: &Bytes) -> Option<Response> {
    let mut message = frame.slice(wire::LENGTH_BYTES..);
    if let Some(envelope) = &request.envelope {
        message = decode_response::<EnvelopeRequest>(message, envelope.version).ok()?.response_data?;
    }
    let mut reader = Reader::new(message);
    ResponseHeader::decode(&mut reader, request.key.response_header_version(request.version)).ok()?;
    Response::decode(request.key, &mut reader, request.version).ok()
}
