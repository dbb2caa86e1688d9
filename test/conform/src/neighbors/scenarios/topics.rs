//! Offenders that create partitions until the broker refuses, and the check that it can still restart.

use super::super::connection::{Connection, batch, now};
use super::super::offenders::{Context, RETRY_PAUSE};
use super::requests::{read, within};
use crate::drills::{Outcome, ensure};
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use tokio::time::sleep;
use types::{ErrorCode, Text};
use vltava_client::{Bytes, Client};
use wire::create_topics_request::CreatableTopic;
use wire::metadata_request::MetadataRequestTopic;
use wire::{CreateTopicsRequest, MetadataRequest};

const TOPICS_PER_REQUEST: usize = 1000;
const AUTO_CREATION_WAIT: Duration = Duration::from_secs(3);
const AUTO_CREATION_PAUSE: Duration = Duration::from_millis(50);
const OPEN_MAX: Duration = Duration::from_secs(120);

/// After a refusal it continues with smaller topics, so that the broker restarts with nearly as much as it accepts.
pub async fn huge(context: Context) -> Outcome {
    let mut connection = prepare(&context).await?;
    for partitions in [1, 10, 100].map(|divisor| context.partitions() / divisor) {
        for number in 0..usize::MAX {
            let topic = format!("{}-{partitions}-{number}", context.name);
            if !create(&context, &mut connection, &topic, partitions).await? {
                break;
            }
            context.tally.add("partitions", partitions.try_into()?);
            read_when_open(context.site.target.kafka, &topic, partitions - 1).await?;
        }
    }
    Ok(())
}

pub async fn auto_create(context: Context) -> Outcome {
    let mut connection = prepare(&context).await?;
    for first in (0..context.size).step_by(TOPICS_PER_REQUEST) {
        let name = |number| Text::from(format!("{}-{number}", context.name));
        let (mut missing, mut progress) =
            (Vec::from_iter((first..first + TOPICS_PER_REQUEST).map(name)), Instant::now());
        while let Some(topic) = missing.first() {
            // Metadata may report a refused topic like one that is still being created. CreateTopics tells them apart.
            if progress.elapsed() > AUTO_CREATION_WAIT && !create(&context, &mut connection, topic, 1).await? {
                return Ok(());
            }
            let count = missing.len();
            missing = request_metadata(&mut connection, missing).await?;
            if missing.len() < count {
                context.tally.add("topics", (count - missing.len()) as u64);
                progress = Instant::now();
            } else {
                sleep(AUTO_CREATION_PAUSE).await;
            }
        }
    }
    Ok(())
}

/// Returns the topics that do not exist yet.
async fn request_metadata(connection: &mut Connection, names: Vec<Text>) -> Outcome<Vec<Text>> {
    let topics = names.into_iter().map(|name| MetadataRequestTopic { name: Some(name), ..<_>::default() }).collect();
    let request = MetadataRequest { topics: Some(topics), allow_auto_topic_creation: true, ..<_>::default() };
    let topics = connection.call(&request).await?.topics;
    Ok(topics.into_iter().filter(|topic| !topic.error_code.is_ok()).filter_map(|topic| topic.name).collect())
}

/// Writes the record that [`check_restart`] reads.
async fn prepare(context: &Context) -> Outcome<Connection> {
    context.create_topic(1, 1, &[]).await?;
    context.fill(1, [batch(now(), 100)]).await?;
    context.connect().await
}

/// Returns false if the broker refuses. A timeout is an error, because the topic may still appear.
async fn create(context: &Context, connection: &mut Connection, name: &str, num_partitions: i32) -> Outcome<bool> {
    let topics = vec![CreatableTopic { name: name.into(), num_partitions, replication_factor: 1, ..<_>::default() }];
    let response = connection.call(&CreateTopicsRequest { topics, timeout_ms: 60_000, ..<_>::default() }).await?;
    match response.topics.first().ok_or("the response has no topic")?.error_code {
        ErrorCode::NONE | ErrorCode::TOPIC_ALREADY_EXISTS => Ok(true),
        code @ (ErrorCode::REQUEST_TIMED_OUT | ErrorCode::NOT_CONTROLLER) => {
            Err(format!("CreateTopics: {code}").into())
        }
        code => {
            context.tally.add_codes([code]);
            Ok(false)
        }
    }
}

/// The broker must serve the record from before the flood, and let an operator delete a topic.
pub async fn check_restart(address: SocketAddr, topic: &str) -> Outcome {
    ensure(!read_when_open(address, topic, 0).await?.is_empty(), "a record is lost")?;
    Ok(Client::connect(&address.to_string()).await?.delete_topic(topic).await?)
}

async fn read_when_open(address: SocketAddr, topic: &str, partition: i32) -> Outcome<Bytes> {
    let attempts = async {
        loop {
            match async { read(&mut Connection::open(address, topic).await?, topic, partition, 0).await }.await {
                Ok(batches) => return Ok(batches),
                Err(_) => sleep(RETRY_PAUSE).await,
            }
        }
    };
    within(OPEN_MAX, &format!("opening {topic}"), attempts).await
}
