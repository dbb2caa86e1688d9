//! Requests that must succeed: a refusal, a timeout or a disconnection is an error.

use super::super::connection::{Connection, fetch, produce_codes};
use crate::drills::{Outcome, ensure};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::JoinSet;
use tokio::time::timeout;
use types::ErrorCode;
use vltava_client::Bytes;
use wire::{ProduceRequest, ProduceResponse, Records};

/// The default `request.timeout.ms`.
pub const REQUEST_MAX: Duration = Duration::from_secs(30);

/// Names `what` in the error.
pub async fn within<T>(limit: Duration, what: &str, work: impl Future<Output = Outcome<T>>) -> Outcome<T> {
    let outcome = timeout(limit, work).await.map_err(|_| format!("{what} took more than {limit:?}"))?;
    outcome.map_err(|error| format!("{what}: {error}").into())
}

/// Runs the clients concurrently, until the first failure.
pub async fn all<T: 'static>(
    clients: impl Iterator<Item = impl Future<Output = Outcome<T>> + 'static>,
) -> Outcome<Vec<T>> {
    let (mut tasks, mut results) = (JoinSet::new(), Vec::new());
    for client in clients {
        tasks.spawn_local(client);
    }
    while let Some(result) = tasks.join_next().await {
        results.push(result??);
    }
    Ok(results)
}

pub fn accepted(code: ErrorCode) -> Outcome {
    ensure(code.is_ok(), format!("refused with {code}"))
}

/// For a request with one batch.
pub fn written(response: &ProduceResponse) -> Outcome {
    accepted(produce_codes(response).next().ok_or("the response has no partition")?)
}

pub async fn write(
    connection: &mut Connection<impl AsyncRead + AsyncWrite + Unpin>,
    request: &ProduceRequest,
) -> Outcome {
    within(REQUEST_MAX, "Produce", async { written(&connection.call(request).await?) }).await
}

/// The batches from `offset` on. The last one may be truncated.
pub async fn read(connection: &mut Connection, topic: &str, partition: i32, offset: i64) -> Outcome<Bytes> {
    let mut request = fetch(topic, 1, offset);
    request.topics[0].partitions[0].partition = partition;
    let exchange = async {
        let response = connection.call(&request).await?;
        let mut partitions = response.responses.into_iter().flat_map(|topic| topic.partitions);
        let data = partitions.next().ok_or("the response has no partition")?;
        accepted(data.error_code)?;
        Ok(if let Some(Records::Bytes(bytes)) = data.records { bytes } else { Bytes::new() })
    };
    within(REQUEST_MAX, "Fetch", exchange).await
}
