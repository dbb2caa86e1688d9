//! DescribeCluster 0 to 2.
//!
//! 1 asks for brokers or controllers (KIP-919), 2 includes fenced brokers (KIP-1073). Unlike Kafka's, a controller listener
//! lists the brokers too: older releases read the cluster id from that response.

use super::authorization::Caller;
use super::{Request, Shard, Step, reached};
use crate::api::endpoints::Reachable;
use ::metadata::acl::Operation;
use ::metadata::{MetadataVersion, RegisterControllerRecord};
use types::{ErrorCode, Text};
use wire::describe_cluster_response::DescribeClusterBroker;
use wire::{DescribeClusterRequest, DescribeClusterResponse};

const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

pub(crate) fn start(shard: &mut Shard, request: Request, body: DescribeClusterRequest) -> Step {
    if body.endpoint_type == CONTROLLERS && shard.is_controller_endpoint(request.slot.connection) {
        return request.reply(&describe_controllers(shard, &request, &body));
    }
    if request.version >= 1 && body.endpoint_type != BROKERS {
        return request.reply(&match body.endpoint_type {
            CONTROLLERS => failure(
                ErrorCode::MISMATCHED_ENDPOINT_TYPE,
                "the request is for endpoint type CONTROLLER, but this is a BROKER endpoint",
            ),
            _ => failure(
                ErrorCode::UNSUPPORTED_ENDPOINT_TYPE,
                "unsupported endpoint type: expected 1 (brokers) or 2 (controllers)",
            ),
        });
    }
    let broker = |broker: Reachable| reached!(broker, DescribeClusterBroker { broker_id });
    let reachable = shard.reachable_brokers(request.slot.connection);
    let controller = shard.controller_among(&reachable);
    let mut brokers: Vec<_> = reachable.into_iter().map(broker).collect();
    if body.include_fenced_brokers {
        let fenced =
            shard.context.image.brokers().filter(|known| !brokers.iter().any(|listed| listed.broker_id == known.id.0));
        let connection = request.slot.connection;
        let fenced = fenced.filter_map(|known| {
            Some(DescribeClusterBroker { is_fenced: known.fenced, ..broker(shard.reached_by(connection, known)?) })
        });
        let fenced: Vec<DescribeClusterBroker> = fenced.collect();
        brokers.extend(fenced);
    }
    request.reply(&DescribeClusterResponse {
        endpoint_type: BROKERS,
        cluster_id: shard.context.node.cluster_id.clone(),
        controller_id: controller.0,
        brokers,
        cluster_authorized_operations: authorized_operations(shard, &request, &body),
        ..Default::default()
    })
}

/// The registered controllers, from which an admin client with `bootstrap.controllers` picks the nodes to send requests to.
fn describe_controllers(shard: &Shard, request: &Request, body: &DescribeClusterRequest) -> DescribeClusterResponse {
    let image = &shard.context.image;
    if let Err(code) = Caller::of(shard, request).may_on_cluster(shard, Operation::Alter) {
        return failure(code, "describing the controllers requires the Alter operation on the cluster");
    }
    if image.metadata_version() < MetadataVersion::CONTROLLER_REGISTRATION {
        return failure(ErrorCode::UNSUPPORTED_VERSION, "describing the controllers requires metadata.version 3.7-IV0");
    }
    let listener = shard.context.settings.get(setting!("controller.listener.names")).first();
    let node = |controller: &RegisterControllerRecord| {
        let mut endpoints = controller.end_points.iter();
        let named = endpoints.find(|endpoint| listener.is_some_and(|name| name.eq_ignore_ascii_case(&endpoint.name)));
        let endpoint = named.or(controller.end_points.first())?;
        Some(DescribeClusterBroker {
            broker_id: controller.controller_id,
            host: endpoint.host.clone(),
            port: i32::from(endpoint.port),
            rack: None,
            ..Default::default()
        })
    };
    let controllers: Vec<DescribeClusterBroker> = image.controllers().filter_map(node).collect();
    let active = shard.membership.controller().filter(|id| controllers.iter().any(|node| node.broker_id == id.0));
    DescribeClusterResponse {
        endpoint_type: CONTROLLERS,
        cluster_id: shard.context.node.cluster_id.clone(),
        controller_id: active.map_or(-1, |id| id.0),
        brokers: controllers,
        cluster_authorized_operations: authorized_operations(shard, request, body),
        ..Default::default()
    }
}

fn failure(error_code: ErrorCode, message: &'static str) -> DescribeClusterResponse {
    DescribeClusterResponse { error_code, error_message: Some(Text::from_static(message)), ..Default::default() }
}

fn authorized_operations(shard: &Shard, request: &Request, body: &DescribeClusterRequest) -> i32 {
    match body.include_cluster_authorized_operations {
        true => Caller::of(shard, request).operations_on_cluster(shard),
        false => i32::MIN,
    }
}
