//! ApiVersions 0 to 5: what this broker serves, and the finalised features.
//!
//! Version 3 is flexible and names the client's software (KIP-511); 4 fixes features with a minimum of 0 (KIP-1022); 5 may
//! name the cluster and the node that the client expects (KIP-1242).
//!
//! The response header is always version 0, and an unsupported version gets a version 0 response, so that a newer
//! client can negotiate.

use super::{BETWEEN_NODES, Request, SERVED, Shard, Step, sasl};
use crate::interface::ConnId;
use crate::interface::rpc::ECHO_TAG;
use crate::requests::forwarding::version_max;
use ::metadata::upgrade;
use bytes::Bytes;
use types::{ErrorCode, Text};
use wire::api_versions_response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use wire::{ApiKey, ApiVersionsRequest, ApiVersionsResponse};

const ECHOED_BYTES_MAX: usize = 16 << 10;
const NO_NODE: i32 = -1;
/// Kafka added these together with version 5. The tools of earlier releases would print them as `UNKNOWN`.
const SINCE_VERSION_5: [ApiKey; 2] = [ApiKey::StreamsGroupTopologyDescriptionUpdate, ApiKey::UnregisterController];

pub(crate) fn start(shard: &mut Shard, request: Request, body: ApiVersionsRequest) -> Step {
    if request.version >= 3 {
        if let Err(error_code) = validate(shard, request.slot.connection, &body) {
            return request.reply(&ApiVersionsResponse { error_code, ..Default::default() });
        }
        let (name, version) = (body.client_software_name.detached(), body.client_software_version.detached());
        shard.connections.name_software(request.slot.connection, name, version);
    }
    let mut unknown_tagged_fields = shard.exchange_clocks(&body.unknown_tagged_fields);
    wire::own_apis::respond(&body.unknown_tagged_fields, super::ON_REQUEST, &mut unknown_tagged_fields);
    if let Some(padding) = body.unknown_tagged_fields.get(ECHO_TAG) {
        unknown_tagged_fields.push(ECHO_TAG, padding.slice(..padding.len().min(ECHOED_BYTES_MAX)));
    }
    let (image, gate) = (&shard.context.image, Text::from_static(upgrade::FEATURE));
    let has_metadata = image.features().next().is_some();
    // Beside Kafka, no format is stored. Vltava's client then does not send the requests that need a native cluster.
    let format = image.is_native().then(|| (&gate, image.format()));
    // Kafka records this feature in the quorum's control records, which the image lacks.
    let kraft = Text::from_static("kraft.version");
    let is_implied = has_metadata && shard.membership.has_dynamic_quorum && image.feature(&kraft).is_none();
    let features = image.features().chain(is_implied.then_some((&kraft, 1))).chain(format);
    let response = ApiVersionsResponse {
        api_keys: advertised(shard, request.slot.connection, request.version),
        supported_features: upgrade::local_features(&shard.context.given)
            // A minimum of 0 confuses clients below version 4.
            .filter(|(_, min, _)| request.version >= 4 || *min > 0)
            .map(|(name, min, max)| SupportedFeatureKey {
                name,
                min_version: min,
                max_version: max,
                ..Default::default()
            })
            .collect(),
        // Java clients keep the features of the highest epoch that any node has reported.
        finalized_features_epoch: if has_metadata { image.offset } else { -1 },
        finalized_features: features
            .map(|(name, level)| FinalizedFeatureKey {
                name: name.clone(),
                max_version_level: level,
                min_version_level: level,
                ..Default::default()
            })
            .collect(),
        unknown_tagged_fields,
        ..Default::default()
    };
    request.reply(&response)
}

fn validate(shard: &mut Shard, connection: ConnId, body: &ApiVersionsRequest) -> Result<(), ErrorCode> {
    let has_software = is_software_name(&body.client_software_name) && is_software_name(&body.client_software_version);
    if !has_software || body.cluster_id.is_some() != (body.node_id != NO_NODE) {
        return Err(ErrorCode::INVALID_REQUEST);
    }
    let Some(cluster_id) = &body.cluster_id else { return Ok(()) };
    let is_expected = *cluster_id == shard.context.node.cluster_id && body.node_id == shard.context.node.id.0;
    // As in Kafka, neither a controller nor a connection that has yet to authenticate compares the ids.
    if is_expected || shard.is_controller_endpoint(connection) || sasl::awaits_handshake(shard, connection) {
        return Ok(());
    }
    Err(ErrorCode::REBOOTSTRAP_REQUIRED)
}

/// The response to an unsupported version.
pub(crate) fn unsupported(correlation_id: i32) -> Bytes {
    let response = ApiVersionsResponse {
        error_code: ErrorCode::UNSUPPORTED_VERSION,
        api_keys: SERVED.iter().copied().map(entry).collect(),
        ..Default::default()
    };
    wire::encode_response(correlation_id, 0, &response).buffer.freeze()
}

fn advertised(shard: &Shard, connection: ConnId, version: i16) -> Vec<ApiVersion> {
    // Kafka's nodes send only the requests that a listener advertises.
    if shard.is_controller_endpoint(connection) {
        return SERVED.iter().chain(BETWEEN_NODES).filter(|(key, ..)| key.is_kafka()).copied().map(entry).collect();
    }
    let (image, controller) = (&shard.context.image, shard.membership.controller());
    let listed = SERVED.iter().filter(|(key, ..)| version >= 5 || !SINCE_VERSION_5.contains(key));
    listed.map(|&(key, min, max)| entry((key, min, version_max(image, controller, key, max)))).collect()
}

fn entry((key, min_version, max_version): (ApiKey, i16, i16)) -> ApiVersion {
    ApiVersion { api_key: key.number(), min_version, max_version, ..Default::default() }
}

/// Letters, digits, dots and dashes, beginning and ending with a letter or digit (KIP-511).
fn is_software_name(name: &str) -> bool {
    let inner = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '.';
    name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.ends_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(inner)
}
