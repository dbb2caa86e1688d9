//! One sample of the counters behind the live charts. The browser keeps the history, so an idle console samples nothing.

use super::lookup;
use crate::call::Call;
use crate::reply::{Outcome, Reply};
use operations::session::all;
use serde_json::{Value, json};
use std::time::Instant;
use vltava_client::{Broker, OffsetSpec};

pub async fn sample(call: &Call) -> Outcome {
    let metadata = lookup::metadata(call).await?;
    let round_trips = all(metadata.brokers.iter().map(|broker| round_trip(call, broker))).await;
    let topics = metadata.topics.iter().filter(|topic| !topic.is_internal);
    let (ends, local) = tokio::join!(lookup::offsets(call, topics, OffsetSpec::Latest), local(call, &metadata.brokers));
    Ok(Reply::Json(json!({
        "time": call.client().wall().0,
        "partitions": ends.len(),
        "end_offset_sum": ends.values().copied().fold(0, i64::saturating_add),
        "round_trips": round_trips,
        "local": local,
    })))
}

async fn round_trip(call: &Call, broker: &Broker) -> Value {
    let measure = async || {
        let started = Instant::now();
        call.with_short_timeout(call.client().broker_features(broker.node))
            .await
            .ok()
            .map(|_| started.elapsed().as_secs_f64() * 1000.0)
    };
    // The first request may include connecting and authenticating.
    let ms = if measure().await.is_some() { measure().await } else { None };
    json!({ "broker": broker.node.0, "ms": ms })
}

async fn local(call: &Call, brokers: &[Broker]) -> Option<Value> {
    let node = call.console.options.node.as_ref()?;
    let own: Vec<Broker> = brokers.iter().filter(|broker| broker.node.0 == node.id()).cloned().collect();
    // The broker answers this only for those who may describe the cluster.
    lookup::log_dirs(call, &own, Some(Vec::new())).await.first_key_value()?;
    let traffic = node.traffic().await?;
    let buckets: Value =
        traffic.produce_latency.iter().map(|(bound, count)| json!({ "below_us": bound, "count": count })).collect();
    Some(
        json!({ "broker": node.id(), "bytes_in": traffic.bytes_in, "bytes_out": traffic.bytes_out, "produce_latency": buckets }),
    )
}
