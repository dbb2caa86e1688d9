//! GetTelemetrySubscriptions 0 and PushTelemetry 0: clients' own metrics (KIP-714).
//!
//! What a client pushes is checked against its subscription and counted; nothing reads its contents yet.

use super::{Request, Shard, Step};
use ::metadata::telemetry::{Client, Subscription, Subscriptions};
use types::{ErrorCode, Uuid};
use wire::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse, PushTelemetryRequest, PushTelemetryResponse,
};

/// zstd, lz4, gzip and snappy, in order of preference, by their codes in record batches.
const COMPRESSION_TYPES: [i8; 4] = [4, 3, 1, 2];

pub(crate) fn start_subscriptions(shard: &mut Shard, request: Request, body: GetTelemetrySubscriptionsRequest) -> Step {
    let instance =
        if body.client_instance_id.is_zero() { Uuid::random(&mut shard.context.rng) } else { body.client_instance_id };
    let subscription = subscription(shard, &request, instance);
    request.reply(&GetTelemetrySubscriptionsResponse {
        client_instance_id: instance,
        subscription_id: subscription.id,
        accepted_compression_types: COMPRESSION_TYPES.to_vec(),
        push_interval_ms: subscription.push_interval_ms,
        telemetry_max_bytes: shard.context.settings.telemetry_max_bytes(),
        delta_temporality: true,
        requested_metrics: subscription.metrics,
        ..Default::default()
    })
}

pub(crate) fn start_push(shard: &mut Shard, request: Request, body: PushTelemetryRequest) -> Step {
    let max_bytes = usize::try_from(shard.context.settings.telemetry_max_bytes()).unwrap_or(0);
    let error_code = if body.client_instance_id.is_zero() {
        ErrorCode::INVALID_REQUEST
    } else if subscription(shard, &request, body.client_instance_id).id != body.subscription_id {
        ErrorCode::UNKNOWN_SUBSCRIPTION_ID
    } else if body.compression_type != 0 && !COMPRESSION_TYPES.contains(&body.compression_type) {
        ErrorCode::UNSUPPORTED_COMPRESSION_TYPE
    } else if body.metrics.len() > max_bytes {
        ErrorCode::TELEMETRY_TOO_LARGE
    } else {
        shard.context.metrics.telemetry_bytes += body.metrics.len() as u64;
        ErrorCode::NONE
    };
    shard.context.metrics.error(request.key, error_code);
    request.reply(&PushTelemetryResponse { error_code, ..Default::default() })
}

fn subscription(shard: &Shard, request: &Request, instance_id: Uuid) -> Subscription {
    let mut client =
        Client { instance_id, client_id: request.client_id.clone().unwrap_or_default(), ..Client::default() };
    if let Some(peer) = shard.connections.peer(request.slot.connection) {
        client.software_name = peer.software_name.clone();
        client.software_version = peer.software_version.clone();
        client.source_address = peer.address.ip().to_canonical().to_string();
        client.source_port = peer.address.port();
    }
    // Few clients send these requests, and rarely, so recompiling the patterns is cheaper than keeping a cache current.
    Subscriptions::new(&shard.context.image).of(&client)
}
