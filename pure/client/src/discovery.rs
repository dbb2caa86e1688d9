//! How a client finds the nodes behind its bootstrap servers.

use crate::admin::ApiError;
use types::ErrorCode;
use wire::describe_cluster_response::DescribeClusterBroker;
use wire::metadata_response::MetadataResponseBroker;
use wire::{DescribeClusterRequest, DescribeClusterResponse, MetadataResponse, Request};

/// The endpoint type of controllers in DescribeCluster.
pub(crate) const CONTROLLER_ENDPOINTS: i8 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Discovery {
    /// The brokers, with Metadata.
    Brokers,
    /// The controllers, with DescribeCluster (KIP-919). Becomes `Brokers` if the bootstrap server lists none: it is a
    /// broker, or a controller of an earlier Vltava release.
    Controllers,
    /// None: every request goes to the first bootstrap server.
    Direct,
}

pub(crate) fn controllers_request() -> Request {
    DescribeClusterRequest { endpoint_type: CONTROLLER_ENDPOINTS, ..Default::default() }.into()
}

/// The controllers in the place of brokers, or `None` if the responding node lists no controllers.
pub(crate) fn controllers(response: &DescribeClusterResponse) -> Result<Option<MetadataResponse>, ApiError> {
    // Controllers do not register below `metadata.version` 3.7-IV0.
    let unlisted =
        [ErrorCode::MISMATCHED_ENDPOINT_TYPE, ErrorCode::UNSUPPORTED_ENDPOINT_TYPE, ErrorCode::UNSUPPORTED_VERSION];
    if unlisted.contains(&response.error_code) {
        return Ok(None);
    }
    ApiError::check(response.error_code, response.error_message.as_ref())?;
    let node = |controller: &DescribeClusterBroker| MetadataResponseBroker {
        node_id: controller.broker_id,
        host: controller.host.clone(),
        port: controller.port,
        ..Default::default()
    };
    Ok((!response.brokers.is_empty()).then(|| MetadataResponse {
        brokers: response.brokers.iter().map(node).collect(),
        cluster_id: Some(response.cluster_id.detached()),
        controller_id: response.controller_id,
        ..Default::default()
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn controllers_replace_brokers_unless_none_is_listed() {
        let listed = |error_code, ids: &[i32]| {
            let controller = |&broker_id: &i32| DescribeClusterBroker { broker_id, port: 9093, ..Default::default() };
            let brokers = ids.iter().map(controller).collect();
            let response = DescribeClusterResponse { error_code, brokers, controller_id: 8, ..Default::default() };
            let found = controllers(&response).map_err(|refused| refused.code)?;
            Ok(found.map(|found| (found.controller_id, found.brokers.iter().map(|node| node.node_id).collect())))
        };
        assert_eq!(listed(ErrorCode::NONE, &[7, 8]), Ok(Some((8, vec![7, 8]))));
        assert_eq!(listed(ErrorCode::NONE, &[]), Ok(None));
        assert_eq!(listed(ErrorCode::MISMATCHED_ENDPOINT_TYPE, &[]), Ok(None));
        assert_eq!(listed(ErrorCode::CLUSTER_AUTHORIZATION_FAILED, &[]), Err(ErrorCode::CLUSTER_AUTHORIZATION_FAILED));
    }
}
