//! A web service that produces each `POST /KEY` as a record, and responds once it is stored.
//!
//! `cargo run -p vltava-client --example web_service -- 127.0.0.1:9092 orders 127.0.0.1:8080`, then
//! `curl -d '2 coffees' 127.0.0.1:8080/customer-17`

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::{Router, routing};
use tokio::signal::unix::{SignalKind, signal};
use vltava_client::{Bytes, Producer, ProducerConfig, ProducerRecord, Text, TrySendError};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().collect();
    let [_, bootstrap, topic, address] = &args[..] else {
        return Err("usage: web_service BROKER TOPIC ADDRESS".into());
    };
    let producer = Producer::new(ProducerConfig::from_map([("bootstrap.servers", bootstrap)])?)?;
    let listener = tokio::net::TcpListener::bind(address).await?;
    let mut terminate = signal(SignalKind::terminate())?;
    let shutdown = async move {
        tokio::select! { _ = tokio::signal::ctrl_c() => {}, _ = terminate.recv() => {} }
    };
    axum::serve(listener, service(producer.clone(), topic)).with_graceful_shutdown(shutdown).await?;
    producer.close().await;
    Ok(())
}

pub fn service(producer: Producer, topic: &str) -> Router {
    Router::new().route("/{key}", routing::post(produce)).with_state((producer, topic.into()))
}

async fn produce(
    State((producer, topic)): State<(Producer, Text)>,
    Path(key): Path<String>,
    body: Bytes,
) -> (StatusCode, String) {
    let stored = match producer.try_send(ProducerRecord::new(topic, body).key(key)) {
        Ok(delivery) => delivery.await,
        // Shed load instead of letting requests pile up.
        Err(TrySendError::Full(_)) => return (StatusCode::SERVICE_UNAVAILABLE, "try again later\n".to_owned()),
        Err(TrySendError::Failed(undelivered)) => Err(undelivered.error),
    };
    match stored {
        Ok(stored) => (StatusCode::CREATED, format!("stored in partition {}\n", stored.partition)),
        Err(error) => (StatusCode::BAD_GATEWAY, format!("{error}\n")),
    }
}
