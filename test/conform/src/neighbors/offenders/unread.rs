//! Offenders that request large responses and read them slowly or never. They share a topic with many partitions.

use super::super::connection::{batch, fetch, frame, now};
use super::context::Context;
use crate::drills::{Outcome, ensure};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::sleep;
use vltava_client::Bytes;
use wire::{FetchRequest, MetadataRequest};

const TOPIC: &str = "wide";
const PARTITIONS: i32 = 1000;
const PARTITION_BYTES: usize = 7000;
const SLOW_BYTES_PER_SECOND: usize = 16 << 10;
const SESSION_CLIENTS: usize = 10;

pub async fn prepare(context: Context) -> Outcome {
    if context.site.admin.overview().await?.topics.iter().any(|topic| topic.name == TOPIC) {
        return Ok(());
    }
    let context = Context { name: TOPIC, ..context };
    context.create_topic(PARTITIONS, 3, &[]).await?;
    context.fill(PARTITIONS, [batch(now(), PARTITION_BYTES)]).await
}

pub async fn fetches(context: Context) -> Outcome {
    let request = frame(context.name, &fetch(TOPIC, PARTITIONS, 0));
    stall(&context, context.site.target.kafka, vec![request]).await
}

pub async fn metadata(context: Context) -> Outcome {
    let request = frame(context.name, &MetadataRequest { topics: None, ..<_>::default() });
    stall(&context, context.site.target.kafka, vec![request.repeat(100).into()]).await
}

/// Requests the metrics and a page of the console, or never finishes the head of its request.
pub async fn pages(context: Context) -> Outcome {
    let address = context.site.target.http;
    let head = |path: &str| format!("GET {path} HTTP/1.1\r\nhost: {address}\r\n");
    let repeated = |path: &str| (head(path) + "\r\n").repeat(20);
    let requests = [repeated("/metrics"), repeated(&format!("/api/v1/topic?topic={TOPIC}")), head("/metrics")];
    stall(&context, address, requests.map(Bytes::from).to_vec()).await
}

/// Each connection sends one of `requests`. Every other one reads slowly, and the rest never read.
async fn stall(context: &Context, address: SocketAddr, requests: Vec<Bytes>) -> Outcome {
    let client = move |context: Context, request: Bytes, reads: bool| async move {
        let mut stream = context.socket(address).await?;
        stream.write_all(&request).await?;
        let mut buffer = vec![0; if reads { SLOW_BYTES_PER_SECOND } else { 0 }];
        loop {
            sleep(Duration::from_secs(1)).await;
            ensure(stream.take_error()?.is_none(), "the broker reset it")?;
            ensure(!reads || stream.read(&mut buffer).await? > 0, "the broker closed it")?;
        }
    };
    let request = move |number: usize| requests[number % requests.len()].clone();
    context.clients(context.size, move |context, number| client(context, request(number), number % 2 == 0)).await
}

/// Opens fetch sessions of all partitions, and never uses or closes them.
pub async fn sessions(context: Context) -> Outcome {
    let request = frame(context.name, &FetchRequest { session_epoch: 0, ..fetch(TOPIC, PARTITIONS, 1) });
    let client = async |context: Context, request: Bytes| {
        let mut connection = context.connect().await?;
        for _ in 0..context.size / SESSION_CLIENTS {
            let response = connection.call_encoded::<FetchRequest>(&request).await?;
            if response.error_code.is_ok() && response.session_id == 0 {
                context.tally.add("served without a session", 1);
            } else {
                context.tally.add_codes([response.error_code]);
            }
        }
        Ok(())
    };
    context.clients(SESSION_CLIENTS, move |context, _| client(context, request.clone())).await
}
