//! GetTelemetrySubscriptions 0 and PushTelemetry 0: clients' own metrics (KIP-714).
//!
//! A push is checked against the client's subscription, decoded, and kept for `/metrics`.

use super::{Request, Shard, Step};
use crate::requests::client_metrics::{self, Push};
use ::metadata::telemetry::{Client, Subscription, Subscriptions};
use bytes::Bytes;
use record::{Codec, Invalid};
use types::{ErrorCode, Uuid};
use wire::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse, PushTelemetryRequest, PushTelemetryResponse,
};

/// zstd, lz4, gzip and snappy, in order of preference, by their codes in record batches.
const COMPRESSION_TYPES: [i8; 4] = [4, 3, 1, 2];

pub(crate) fn start_subscriptions(shard: &mut Shard, request: Request, body: GetTelemetrySubscriptionsRequest) -> Step {
    let instance =
        if body.client_instance_id.is_zero() { Uuid::random(&mut shard.context.rng) } else { body.client_instance_id };
    let subscription = subscription(shard, &client(shard, &request, instance));
    request.reply(&GetTelemetrySubscriptionsResponse {
        client_instance_id: instance,
        subscription_id: subscription.id,
        accepted_compression_types: COMPRESSION_TYPES.to_vec(),
        push_interval_ms: subscription.push_interval_ms,
        telemetry_max_bytes: shard.context.settings.telemetry_max_bytes(),
        // Prometheus wants totals, and they stay correct when a push is lost or goes to another broker.
        delta_temporality: false,
        requested_metrics: subscription.metrics,
        ..Default::default()
    })
}

pub(crate) fn start_push(shard: &mut Shard, request: Request, body: PushTelemetryRequest) -> Step {
    let error_code = push(shard, &request, &body).err().unwrap_or(ErrorCode::NONE);
    request.reply_counted(shard, error_code, &PushTelemetryResponse { error_code, ..Default::default() })
}

fn push(shard: &mut Shard, request: &Request, body: &PushTelemetryRequest) -> Result<(), ErrorCode> {
    if body.client_instance_id.is_zero() {
        return Err(ErrorCode::INVALID_REQUEST);
    }
    let client = client(shard, request, body.client_instance_id);
    let subscription = subscription(shard, &client);
    if subscription.id != body.subscription_id {
        return Err(ErrorCode::UNKNOWN_SUBSCRIPTION_ID);
    }
    let data = decompress(body, usize::try_from(shard.context.settings.telemetry_max_bytes()).unwrap_or(0))?;
    let decoded = client_metrics::decode(&data, &subscription.metrics).map_err(|_| ErrorCode::INVALID_RECORD)?;
    shard.context.metrics.telemetry_bytes += body.metrics.len() as u64;
    let principal = shard.connections.peer(request.slot.connection).map_or("", |peer| &peer.requester.principal);
    let interval_ms = if body.terminating { 0 } else { subscription.push_interval_ms.unsigned_abs().into() };
    shard.client_metrics.store(shard.context.now.at, Push { client: &client, principal, interval_ms }, decoded);
    Ok(())
}

/// As in Kafka, the limit applies before and after decompression.
fn decompress(body: &PushTelemetryRequest, bytes_max: usize) -> Result<Bytes, ErrorCode> {
    let codec = Codec::from_id(body.compression_type.into()).map_err(|_| ErrorCode::UNSUPPORTED_COMPRESSION_TYPE)?;
    if body.metrics.len() > bytes_max {
        return Err(ErrorCode::TELEMETRY_TOO_LARGE);
    }
    if codec == Codec::None || body.metrics.is_empty() {
        return Ok(body.metrics.clone());
    }
    match record::decompress(codec, &body.metrics, bytes_max) {
        Ok(data) => Ok(data.into()),
        Err(Invalid::TooLarge { .. }) => Err(ErrorCode::TELEMETRY_TOO_LARGE),
        Err(_) => Err(ErrorCode::INVALID_RECORD),
    }
}

fn client(shard: &Shard, request: &Request, instance_id: Uuid) -> Client {
    let mut client =
        Client { instance_id, client_id: request.client_id.clone().unwrap_or_default(), ..Client::default() };
    if let Some(peer) = shard.connections.peer(request.slot.connection) {
        client.software_name = peer.software_name.clone();
        client.software_version = peer.software_version.clone();
        client.source_address = peer.address.ip().to_canonical().to_string();
        client.source_port = peer.address.port();
    }
    client
}

fn subscription(shard: &Shard, client: &Client) -> Subscription {
    // Few clients send these requests, and rarely, so recompiling the patterns is cheaper than keeping a cache current.
    Subscriptions::new(&shard.context.image).of(client)
}
