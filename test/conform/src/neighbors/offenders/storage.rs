//! Offenders that cause work on the disk: compaction, cold reads and deletion. Their topics have one replica, on the target.

use super::super::connection::{batch, fetch, now};
use super::context::Context;
use crate::drills::{Outcome, ensure};
use rustix::fs::{Advice, fadvise};
use std::fs::{self, File};
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::time::sleep;
use types::Timestamp;
use vltava_client::batches::{Builder, Header, Template};
use vltava_client::{Bytes, ConfigChange, ConfigResource};
use wire::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use wire::fetch_response::PartitionData;
use wire::{DeleteRecordsRequest, FetchRequest, Records};

const COMPACTED_PARTITIONS: i32 = 12;
const KEYS_PER_BATCH: usize = 50_000;
const COLD_FETCHES: u64 = 3;
const DELETIONS: i32 = 200;
const EXPIRING_PARTITIONS: i32 = 100;

/// The first batch has only the last key, so it is removed when a compaction has seen every key.
pub async fn prepare_keys(context: Context) -> Outcome {
    context.create_topic(COMPACTED_PARTITIONS, 1, &[("segment.ms", "600000")]).await?;
    let (count, past) = (context.size, Timestamp(now().0 - 3_600_000));
    let ranges = (0..count).step_by(KEYS_PER_BATCH).map(|first| first..count.min(first + KEYS_PER_BATCH));
    let batches = std::iter::once(count - 1..count).chain(ranges).map(|range| keys(range, past));
    // The later timestamp rolls the segment, because the active one is not compacted.
    context.fill(COMPACTED_PARTITIONS, batches.chain([keys(count..count + 1, now())])).await
}

fn keys(range: Range<usize>, timestamp: Timestamp) -> Bytes {
    let mut batch = Builder::new(Template::default());
    range.for_each(|key| batch.append(timestamp, Some(&key.to_be_bytes()), Some(b"v"), &[]));
    batch.finish()
}

pub async fn compact(context: Context) -> Outcome {
    let mut request = fetch(context.name, COMPACTED_PARTITIONS, 0);
    request.topics[0].partitions.iter_mut().for_each(|partition| partition.partition_max_bytes = 1000);
    let is_compacted = |partition: &PartitionData| match &partition.records {
        // A batch that exceeds the limit is returned only as the first of the response.
        Some(Records::Bytes(bytes)) if !bytes.is_empty() => {
            Header::parse(bytes).is_ok_and(|first| first.base_offset.0 > 0 || first.record_count == 0)
        }
        _ => partition.error_code.is_ok(),
    };
    configure_and_wait(&context, "cleanup.policy", "compact", &request, is_compacted).await
}

pub async fn prepare_cold(context: Context) -> Outcome {
    context.create_topic(context.partitions(), 1, &[("segment.ms", "600000")]).await?;
    // The last batch rolls the segment, because a broker takes the end of the active one to be in the page cache.
    let old = std::iter::repeat_n(batch(Timestamp(now().0 - 3_600_000), 62_500), 16);
    context.fill(context.partitions(), old.chain([batch(now(), 100)])).await?;
    evict(&context).await
}

/// Fetches 1 MB in all from partitions that are not in the page cache.
pub async fn fetch_cold(context: Context) -> Outcome {
    let request = FetchRequest { max_bytes: 1 << 20, ..fetch(context.name, context.partitions(), 0) };
    let (mut connection, usage) = (context.connect().await?, context.site.target.usage);
    for _ in 0..COLD_FETCHES {
        evict(&context).await?;
        let before = usage.disk_read_bytes();
        let response = connection.call(&request).await?;
        // Read-ahead continues after the response.
        sleep(Duration::from_millis(500)).await;
        let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        let bytes: usize = partitions.filter_map(|partition| partition.records.as_ref()).map(Records::len).sum();
        context.tally.add("fetches", 1);
        context.tally.add("KB in responses", bytes as u64 / 1000);
        context.tally.add("KB read from disk", usage.disk_read_bytes().saturating_sub(before) / 1000);
    }
    Ok(())
}

async fn evict(context: &Context) -> Outcome {
    let (data, topic, partitions) = (context.site.target.data.clone(), context.name, context.partitions());
    let evict_all =
        move || (0..partitions).try_for_each(|index| evict_segments(&data.join(format!("{topic}-{index}"))));
    tokio::task::spawn_blocking(evict_all).await?
}

fn evict_segments(directory: &Path) -> Outcome {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "log") {
            let file = File::open(path)?;
            // The kernel keeps dirty pages.
            file.sync_data()?;
            fadvise(&file, 0, None, Advice::DontNeed)?;
        }
    }
    Ok(())
}

pub async fn prepare_trimmed(context: Context) -> Outcome {
    context.create_topic(context.partitions(), 1, &[]).await?;
    context.fill(context.partitions(), [batch(now(), 100)]).await
}

/// Trims one partition with each request, as Kafka Streams does with its repartition topics.
pub async fn delete_records(context: Context) -> Outcome {
    let (mut connection, usage) = (context.connect().await?, context.site.target.usage);
    for partition_index in 0..DELETIONS {
        let partitions = vec![DeleteRecordsPartition { partition_index, offset: 1, ..<_>::default() }];
        let topics = vec![DeleteRecordsTopic { name: context.name.into(), partitions, ..<_>::default() }];
        let before = usage.disk_written_bytes();
        let response = connection.call(&DeleteRecordsRequest { topics, timeout_ms: 30_000, ..<_>::default() }).await?;
        context.tally.add_codes(response.topics.iter().flat_map(|topic| &topic.partitions).map(|it| it.error_code));
        context.tally.add("KiB written to disk", usage.disk_written_bytes().saturating_sub(before) >> 10);
    }
    Ok(())
}

/// Each batch is later than the last by more than `segment.ms`, and so starts a segment.
pub async fn prepare_segments(context: Context) -> Outcome {
    context.create_topic(EXPIRING_PARTITIONS, 1, &[("segment.ms", "1000")]).await?;
    let (count, end) = (segments_per_partition(&context), now().0 - 60_000);
    context.fill(EXPIRING_PARTITIONS, (0..count).rev().map(|age| batch(Timestamp(end - age * 2000), 100))).await?;
    let files = fs::read_dir(context.site.target.data.join(format!("{}-0", context.name)))?.flatten();
    let segments = files.filter(|file| file.path().extension().is_some_and(|extension| extension == "log")).count();
    ensure(i64::try_from(segments)? >= count, format!("a partition has {segments} segments instead of {count}"))
}

fn segments_per_partition(context: &Context) -> i64 {
    (context.partitions() / EXPIRING_PARTITIONS).into()
}

/// Expires all segments at once.
pub async fn expire(context: Context) -> Outcome {
    let end = segments_per_partition(&context);
    let request = fetch(context.name, EXPIRING_PARTITIONS, end);
    configure_and_wait(&context, "retention.ms", "1", &request, |partition| partition.log_start_offset == end).await?;
    // The files are deleted after log.segment.delete.delay.ms.
    sleep(Duration::from_secs(3)).await;
    Ok(())
}

/// Changes a config of the topic, and repeats a fetch until every partition shows the effect.
async fn configure_and_wait(
    context: &Context,
    name: &str,
    value: &str,
    request: &FetchRequest,
    is_done: impl Fn(&PartitionData) -> bool,
) -> Outcome {
    const DONE: &str = "partitions done";
    let changes = vec![(name.into(), ConfigChange::Set(value.into()))];
    context.site.admin.alter_configs(ConfigResource::Topic(context.name.into()), changes, false).await?;
    let (mut connection, start) = (context.connect().await?, Instant::now());
    while context.tally.get(DONE) < request.topics[0].partitions.len() as u64 {
        sleep(Duration::from_millis(500)).await;
        let response = connection.call(request).await?;
        let done = response.responses.iter().flat_map(|topic| &topic.partitions).filter(|it| is_done(it)).count();
        context.tally.add(DONE, (done as u64).saturating_sub(context.tally.get(DONE)));
    }
    context.tally.add("s in all", start.elapsed().as_secs());
    Ok(())
}
