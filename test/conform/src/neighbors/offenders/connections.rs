//! Offenders that hold connections and request buffers.

use super::super::connection::{Connection, batch, frame, now, produce, produce_codes};
use super::context::Context;
use crate::drills::Outcome;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::sleep;
use vltava_client::Bytes;
use wire::{ApiVersionsRequest, ProduceRequest};

const MEGABYTE: usize = 1_000_000;
const LARGE_PARTITIONS: i32 = 32;
const CHURN_CLIENTS: usize = 8;

fn request(context: &Context, megabytes: i32) -> Bytes {
    let batch = batch(now(), MEGABYTE);
    frame(context.name, &produce(context.name, (0..megabytes).map(|partition| (partition, batch.clone()))))
}

/// Stops in the middle of a request.
pub async fn freeze(context: Context) -> Outcome {
    let start = request(&context, 1).slice(..MEGABYTE / 10 * 9);
    let client = async |context: Context, start: Bytes| {
        let mut stream = context.socket(context.site.target.kafka).await?;
        stream.write_all(&start).await?;
        stream.read_u8().await?;
        context.tally.add("answers to a partial request", 1);
        Ok(())
    };
    context.clients(context.size, move |context, _| client(context, start.clone())).await
}

/// Sends the start of a request, and then a byte a second.
pub async fn trickle(context: Context) -> Outcome {
    let request = request(&context, 1);
    let client = async |context: Context, request: Bytes| {
        let (mut stream, (start, rest)) = (context.socket(context.site.target.kafka).await?, request.split_at(100_000));
        stream.write_all(start).await?;
        for byte in rest {
            sleep(Duration::from_secs(1)).await;
            stream.write_u8(*byte).await?;
        }
        Ok(())
    };
    context.clients(context.size, move |context, _| client(context, request.clone())).await
}

pub async fn idle(context: Context) -> Outcome {
    let client = async |context: Context, number| {
        let connection = greet(&context, number).await?;
        connection.closed().await;
        Err("the broker closed it".into())
    };
    context.clients(context.size, client).await
}

/// Each connection sends one request with a new client id.
pub async fn churn(context: Context) -> Outcome {
    let client = async |context: Context, first| {
        for number in (first..context.size).step_by(CHURN_CLIENTS) {
            if greet(&context, number).await.is_err() {
                context.tally.add("closed", 1);
            }
        }
        Ok(())
    };
    context.clients(CHURN_CLIENTS, client).await
}

async fn greet(context: &Context, number: usize) -> Outcome<Connection> {
    let client_id = format!("{}-{}-{number:0100}", context.name, context.size);
    let mut connection = Connection::open(context.site.target.kafka, &client_id).await?;
    context.tally.add_codes([connection.call(&ApiVersionsRequest::default()).await?.error_code]);
    Ok(connection)
}

pub async fn prepare_large(context: Context) -> Outcome {
    context.create_topic(LARGE_PARTITIONS, 3, &[]).await
}

/// Sends all requests at once, each on its own connection.
pub async fn large(context: Context) -> Outcome {
    let request = request(&context, LARGE_PARTITIONS);
    let client = async |context: Context, request: Bytes| {
        let response = context.connect().await?.call_encoded::<ProduceRequest>(&request).await?;
        context.tally.add_codes([produce_codes(&response).find(|code| !code.is_ok()).unwrap_or_default()]);
        Ok(())
    };
    context.clients(context.size, move |context, _| client(context, request.clone())).await
}
