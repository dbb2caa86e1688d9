//! Offenders that create state which outlives their connections. They do not retry what is refused.

use super::super::connection::{Connection, commit, commit_code, now, produce, produce_codes};
use super::super::http;
use super::context::{Context, RETRY_PAUSE};
use crate::drills::Outcome;
use tokio::time::sleep;
use types::{ErrorCode, ProducerEpoch, ProducerId, Sequence, Text};
use vltava_client::batches::{Builder, Template};
use wire::{Call, FindCoordinatorRequest, InitProducerIdRequest};

const PRODUCER_PARTITIONS: i32 = 24;
/// Far above the ids that the controller hands out.
const FIRST_PRODUCER_ID: i64 = 1 << 40;
const OFFSETS_PER_GROUP: i32 = 10;
const PIPELINED: usize = 50;
/// A broker serves the commits of a connection one by one.
const COORDINATOR_CLIENTS: usize = 50;
const REGISTRY_CLIENTS: usize = 4;
const KEYS_PER_LOOKUP: usize = 500;

pub async fn prepare_producers(context: Context) -> Outcome {
    // Each new segment writes a snapshot of the producers.
    context.create_topic(PRODUCER_PARTITIONS, 3, &[("internal.segment.bytes", "262144")]).await
}

/// Writes each record with a new producer id. It picks the ids itself, because an `InitProducerId` for each would take minutes.
pub async fn producers(context: Context) -> Outcome {
    let (mut connection, timestamp) = (context.connect().await?, now());
    let mut batches = (FIRST_PRODUCER_ID..).take(context.size).map(|id| {
        let mut batch = Builder::new(Template::default());
        batch.set_producer(ProducerId(id), ProducerEpoch(0), Sequence(0));
        batch.append(timestamp, None, Some(b"one record of an invocation"), &[]);
        batch.finish()
    });
    loop {
        let requests = (0..PIPELINED).map(|_| produce(context.name, (0..PRODUCER_PARTITIONS).zip(&mut batches)));
        let requests = Vec::from_iter(requests.filter(|request| !request.topic_data[0].partition_data.is_empty()));
        if requests.is_empty() {
            return Ok(());
        }
        if let Ok(responses) = connection.pipeline(&requests).await {
            context.tally.add_codes(responses.iter().flat_map(produce_codes));
        } else {
            context.tally.add("closed", 1);
            connection = context.connect().await?;
        }
    }
}

pub async fn prepare_groups(context: Context) -> Outcome {
    context.create_topic(OFFSETS_PER_GROUP, 3, &[]).await
}

/// Commits offsets in ever new groups.
pub async fn groups(context: Context) -> Outcome {
    let name = context.name;
    let request = move |group_id| commit(group_id, name, OFFSETS_PER_GROUP);
    let code = |response| commit_code(&response);
    context.clients(COORDINATOR_CLIENTS, move |context, client| coordinated(context, client, 0, request, code)).await
}

pub async fn transactional_ids(context: Context) -> Outcome {
    let request =
        |id| InitProducerIdRequest { transactional_id: Some(id), transaction_timeout_ms: 60_000, ..<_>::default() };
    context
        .clients(COORDINATOR_CLIENTS, move |context, client| {
            coordinated(context, client, 1, request, |it| it.error_code)
        })
        .await
}

/// Sends one request for each of this client's keys. It uses only keys that the target coordinates.
async fn coordinated<Q: Call>(
    context: Context,
    client: usize,
    key_type: i8,
    request: impl Fn(Text) -> Q,
    code: impl Fn(Q::Response) -> ErrorCode,
) -> Outcome {
    let mut connection = context.connect().await?;
    let start = now().0;
    let mut keys = (0_u64..).map(|number| Text::from(format!("{}-{start}-{client}-{number:020}", context.name)));
    let mut remaining = context.size / COORDINATOR_CLIENTS;
    while remaining > 0 {
        let coordinator_keys = keys.by_ref().take(KEYS_PER_LOOKUP).collect();
        let lookup = FindCoordinatorRequest { key_type, coordinator_keys, ..<_>::default() };
        let requests =
            Vec::from_iter(own_keys(&context, &mut connection, &lookup).await?.take(remaining).map(&request));
        remaining -= requests.len();
        for some in requests.chunks(PIPELINED) {
            context.tally.add_codes(connection.pipeline(some).await?.into_iter().map(&code));
        }
        // The first lookup creates the coordinator's topic.
        if requests.is_empty() {
            sleep(RETRY_PAUSE).await;
        }
    }
    Ok(())
}

async fn own_keys(
    context: &Context,
    connection: &mut Connection,
    lookup: &FindCoordinatorRequest,
) -> Outcome<impl Iterator<Item = Text> + use<>> {
    let (coordinators, target) = (connection.call(lookup).await?.coordinators, context.site.target.id.0);
    Ok(coordinators.into_iter().filter(move |it| it.error_code.is_ok() && it.node_id == target).map(|it| it.key))
}

/// Registers each schema under a new subject.
pub async fn schemas(context: Context) -> Outcome {
    let client = async |context: Context, first| {
        let doc = "x".repeat(100_000);
        for number in (first..context.size).step_by(REGISTRY_CLIENTS) {
            let schema = format!(r#"{{\"type\":\"record\",\"name\":\"R{number}\",\"doc\":\"{doc}\",\"fields\":[]}}"#);
            let (path, body) = (format!("/subjects/subject-{number}/versions"), format!(r#"{{"schema":"{schema}"}}"#));
            match http::request(context.site.target.registry, &path, Some(&body)).await {
                Ok((200, _)) => context.tally.add("accepted", 1),
                Ok((status, _)) => context.tally.add(format!("with status {status}"), 1),
                Err(_) => context.tally.add("unanswered", 1),
            }
        }
        Ok(())
    };
    context.clients(REGISTRY_CLIENTS, client).await
}
