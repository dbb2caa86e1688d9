//! Frameworks that leave many transactional ids or groups behind with their default settings.

use super::super::connection::{Connection, batch, commit, commit_code, now, produce};
use super::super::http;
use super::super::offenders::{Context, RETRY_PAUSE};
use super::requests::{REQUEST_MAX, accepted, all, within, write};
use crate::drills::{Outcome, ensure};
use std::hash::{BuildHasher, RandomState};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use types::{ErrorCode, ProducerEpoch, ProducerId, Sequence, Text};
use vltava_client::batches::{Builder, Template};
use vltava_process::without_settings;
use wire::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use wire::{AddPartitionsToTxnRequest, Call, EndTxnRequest, FindCoordinatorRequest};
use wire::{InitProducerIdRequest, InitProducerIdResponse};

const CLIENTS: usize = 50;
/// The other checkpoints have no records, which keeps the run short.
const CHECKPOINTS_PER_TRANSACTION: usize = 10;
const SPARK_PARTITIONS: i32 = 50;
const SPARK_PREFIX: &str = "spark-kafka-source-";
/// Above Prometheus's default, because the page has more than a million series.
const SCRAPE_MAX: Duration = Duration::from_secs(120);

/// Each subtask of an exactly-once sink takes a new transactional id for each checkpoint.
pub async fn flink(context: Context) -> Outcome {
    context.create_topic(1, 1, &[]).await?;
    within(REQUEST_MAX, "FindCoordinator", create_transaction_log(&context)).await?;
    let subtask = async |context: Context, subtask: usize| {
        let mut connection = context.connect().await?;
        for checkpoint in 0..context.size / CLIENTS {
            let id = Text::from(format!("orders-enrichment-sink-{subtask}-{checkpoint}"));
            let transactional_id = Some(id.clone());
            let request = InitProducerIdRequest { transactional_id, transaction_timeout_ms: 900_000, ..<_>::default() };
            let producer = call(&mut connection, &request, |it| it.error_code).await?;
            context.tally.add("ids", 1);
            if checkpoint % CHECKPOINTS_PER_TRANSACTION == 0 {
                transact(&mut connection, context.name, id, &producer).await?;
                context.tally.add("transactions", 1);
            }
        }
        Ok(())
    };
    all((0..CLIENTS).map(|number| subtask(context.clone(), number))).await.map(drop)
}

async fn create_transaction_log(context: &Context) -> Outcome {
    let request = FindCoordinatorRequest { key_type: 1, coordinator_keys: vec![context.name.into()], ..<_>::default() };
    let mut connection = context.connect().await?;
    while !connection.call(&request).await?.coordinators.iter().any(|it| it.error_code.is_ok()) {
        sleep(RETRY_PAUSE).await;
    }
    Ok(())
}

async fn transact(connection: &mut Connection, topic: &str, id: Text, producer: &InitProducerIdResponse) -> Outcome {
    let InitProducerIdResponse { producer_id, producer_epoch, .. } = *producer;
    let add = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: id.clone(),
        v3_and_below_producer_id: producer_id,
        v3_and_below_producer_epoch: producer_epoch,
        v3_and_below_topics: vec![AddPartitionsToTxnTopic {
            name: topic.into(),
            partitions: vec![0],
            ..<_>::default()
        }],
        ..<_>::default()
    };
    call(connection, &add, |response| {
        let mut partitions = response.results_by_topic_v3_and_below.iter().flat_map(|it| &it.results_by_partition);
        partitions.next().map_or(ErrorCode::UNKNOWN_SERVER_ERROR, |it| ErrorCode(it.partition_error_code))
    })
    .await?;
    let mut batch = Builder::new(Template { transactional: true, ..Template::default() });
    batch.set_producer(ProducerId(producer_id), ProducerEpoch(producer_epoch), Sequence(0));
    batch.append(now(), None, Some(b"an order"), &[]);
    let mut request = produce(topic, [(0, batch.finish())]);
    request.transactional_id = Some(id.clone());
    write(connection, &request).await?;
    let end = EndTxnRequest { transactional_id: id, producer_id, producer_epoch, committed: true, ..<_>::default() };
    call(connection, &end, |it| it.error_code).await.map(drop)
}

/// Each query commits its offsets in a group with a random name. Then an operator inspects the broker.
pub async fn spark(context: Context) -> Outcome {
    context.create_topic(SPARK_PARTITIONS, 1, &[]).await?;
    context.fill(SPARK_PARTITIONS, [batch(now(), 100)]).await?;
    let driver = async |context: Context| {
        let (mut connection, random) = (context.connect().await?, RandomState::new());
        for query in 0..context.size / CLIENTS {
            let [high, low] = [0, 1].map(|half| random.hash_one((query, half)));
            let group = format!("{SPARK_PREFIX}{high:016x}-{low:016x}-{query:010}-driver-0");
            call(&mut connection, &commit(group.into(), context.name, SPARK_PARTITIONS), commit_code).await?;
            context.tally.add("groups", 1);
        }
        Ok(())
    };
    all((0..CLIENTS).map(|_| driver(context.clone()))).await?;
    let Some(binary) = &context.site.target.binary else { return Ok(()) };
    within(SCRAPE_MAX, "/metrics", scrape(&context)).await?;
    within(SCRAPE_MAX, "doctor --bundle", bundle(&context, binary)).await
}

async fn scrape(context: &Context) -> Outcome {
    let start = Instant::now();
    let (status, page) = http::request_without_timeout(context.site.target.http, "/metrics", None).await?;
    ensure(status == 200, format!("status {status}"))?;
    context.tally.add("ms for the scrape", start.elapsed().as_millis().try_into()?);
    context.tally.add("MB of metrics", page.len() as u64 / 1_000_000);
    let series = format!("vltava_group_committed_offset{{group=\"{SPARK_PREFIX}");
    let found = page.lines().filter(|line| line.starts_with(&series)).count();
    let expected = context.size * usize::try_from(SPARK_PARTITIONS)?;
    ensure(found == expected, format!("{found} of {expected} committed offsets"))
}

/// The exit status is not checked, because it reports the findings.
async fn bundle(context: &Context, binary: &Path) -> Outcome {
    let mut doctor = Command::new(binary);
    without_settings(&mut doctor).args(["doctor", "--json", "--bootstrap", &context.site.bootstrap, "--bundle"]);
    doctor.arg(context.site.target.data.with_extension("tar.gz"));
    let output = spawn_blocking(move || doctor.output()).await??;
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
    let (bundle, stderr) = (&report["bundle"], String::from_utf8_lossy(&output.stderr));
    ensure(bundle["nodes"][0] == context.site.target.id.0, format!("the broker is missing: {bundle} {stderr}"))?;
    context.tally.add("bundle", 1);
    Ok(())
}

/// Retries only while the coordinator is starting. `COORDINATOR_NOT_AVAILABLE` is how Vltava refuses new state.
async fn call<Q: Call>(
    connection: &mut Connection,
    request: &Q,
    code: impl Fn(&Q::Response) -> ErrorCode,
) -> Outcome<Q::Response> {
    let attempts = async {
        loop {
            let response = connection.call(request).await?;
            match code(&response) {
                ErrorCode::COORDINATOR_LOAD_IN_PROGRESS | ErrorCode::NOT_COORDINATOR => sleep(RETRY_PAUSE).await,
                code => return accepted(code).map(|()| response),
            }
        }
    };
    within(REQUEST_MAX, &format!("{:?}", Q::KEY), attempts).await
}
