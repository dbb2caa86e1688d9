//! Reads one partition in every way that depends on a file: segments, the three indexes, leader epochs and producers.

use super::Result;
use super::admin::{EARLIEST, LATEST, MAX_TIMESTAMP};
use super::client::{Client, Partition, Target, errors};
use super::view::View;
use record::{Batches, Header};
use std::collections::BTreeSet;
use wire::describe_producers_request::TopicRequest;
use wire::describe_producers_response::ProducerState;
use wire::fetch_request::{FetchPartition, FetchTopic};
use wire::fetch_response::PartitionData;
use wire::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use wire::{DescribeProducersRequest, FetchRequest, FetchResponse, OffsetForLeaderEpochRequest, Records};

/// Offset and timestamp lookups per partition.
const LOOKUPS: u8 = 6;

#[derive(Clone, Copy)]
struct Mode {
    isolation_level: i8,
    max_bytes: i32,
}

const UNCOMMITTED: Mode = Mode { isolation_level: 0, max_bytes: 1 << 20 };
/// Small, so that fetches begin and end inside transactions.
const COMMITTED: Mode = Mode { isolation_level: 1, max_bytes: 1500 };
const FIRST_BATCH: Mode = Mode { isolation_level: 0, max_bytes: 1 };

pub fn everything(client: &mut Client, view: &mut View, partition: &Partition) -> Result<()> {
    let (start, end) = (client.list_offset(partition, EARLIEST)?.offset, client.list_offset(partition, LATEST)?.offset);
    let mut headers: Vec<Header> = Vec::new();
    loop {
        let offset = headers.last().map_or(start, |last| last.next_offset().0);
        let (_, batches) = fetch(client, partition, offset, UNCOMMITTED)?;
        if batches.is_empty() {
            break;
        }
        headers.extend(batches);
    }
    let records: i32 = headers.iter().map(|header| header.record_count).sum();
    view.add(format!("log {partition} (start, end, records)"), (start, end, records));
    for header in &headers {
        // The checksum, which `fetch` verified, covers the records and the rest of the header.
        let name = format!("log {partition} batch {:06} (last offset, leader epoch, CRC)", header.base_offset.0);
        view.add(name, (header.last_offset().0, header.leader_epoch.0, header.crc));
    }
    committed(client, view, partition)?;
    let inside = (1..i64::from(LOOKUPS)).map(|step| start + (end - start) * step / i64::from(LOOKUPS));
    for offset in inside.chain([(start - 1).max(0)]).collect::<BTreeSet<_>>() {
        let (data, batches) = fetch(client, partition, offset, FIRST_BATCH)?;
        let first = batches.first().map(|header| header.base_offset.0);
        view.add(format!("log {partition} fetch at {offset}"), (data.error_code, first));
    }
    timestamps(client, view, partition, &headers)?;
    leader_epochs(client, view, partition, &headers)?;
    producers(client, view, partition, &headers)
}

/// What a `read_committed` consumer receives. Brokers may list different aborted transactions with the same effect.
pub fn committed(client: &mut Client, view: &mut View, partition: &Partition) -> Result<()> {
    let mut offset = client.list_offset(partition, EARLIEST)?.offset;
    loop {
        let (data, batches) = fetch(client, partition, offset, COMMITTED)?;
        let Some(last) = batches.last() else {
            // Any last stable offset up to the log start offset means that nothing can be read.
            let last_stable = data.last_stable_offset.max(data.log_start_offset);
            let bounds = (data.error_code, data.log_start_offset, last_stable, data.high_watermark);
            view.add(format!("log {partition} bounds (error, start, last stable, high watermark)"), bounds);
            return Ok(());
        };
        offset = last.next_offset().0;
        let mut aborted = data.aborted_transactions.unwrap_or_default();
        for header in batches.iter().filter(|header| header.attributes.is_transactional() && header.record_count > 0) {
            let covers = |producer, first| producer == header.producer_id.0 && first <= header.last_offset().0;
            if header.attributes.is_control() {
                aborted.retain(|one| !covers(one.producer_id, one.first_offset));
            } else {
                let is_aborted = aborted.iter().any(|one| covers(one.producer_id, one.first_offset));
                view.add(format!("log {partition} batch {:06} is aborted", header.base_offset.0), is_aborted);
            }
        }
    }
}

/// The response and the headers of its complete batches.
fn fetch(client: &mut Client, partition: &Partition, offset: i64, mode: Mode) -> Result<(PartitionData, Vec<Header>)> {
    let Mode { isolation_level, max_bytes } = mode;
    let one =
        message!(FetchPartition { partition: partition.index, fetch_offset: offset, partition_max_bytes: max_bytes });
    let topics = vec![message!(FetchTopic { topic: partition.topic.clone(), partitions: vec![one] })];
    let request = message!(FetchRequest { replica_id: -1, session_epoch: -1, isolation_level, max_bytes, topics });
    let without_records = |response: &FetchResponse| {
        errors(&message!(PartitionData { error_code: response.responses[0].partitions[0].error_code }))
    };
    let mut response = client.attempt_with(Target::Leader(partition), 12, &request, without_records)?;
    let data = response.responses.remove(0).partitions.remove(0);
    let mut headers = Vec::new();
    if let Some(Records::Bytes(bytes)) = &data.records {
        for (header, batch) in Batches::new(bytes).map_while(std::result::Result::ok) {
            if !record::crc_matches(batch) || header.last_offset().0 < offset {
                return Err(format!(
                    "a fetch of {partition} at {offset} returned a corrupt or earlier batch: {header:?}"
                ));
            }
            headers.push(header);
        }
    }
    Ok((data, headers))
}

/// Marks values of logs whose beginning was deleted. `differences.txt` accepts some differences only for those.
fn deletion_note(client: &mut Client, partition: &Partition) -> Result<&'static str> {
    Ok(if client.list_offset(partition, EARLIEST)?.offset > 0 { " after deletion" } else { "" })
}

fn timestamps(client: &mut Client, view: &mut View, partition: &Partition, headers: &[Header]) -> Result<()> {
    let start = client.list_offset(partition, EARLIEST)?.offset;
    let sample = headers.iter().rev().step_by(headers.len() / usize::from(LOOKUPS) + 1);
    for timestamp in sample.map(|header| header.max_timestamp.0).chain([0, MAX_TIMESTAMP]).filter(|at| *at != LATEST) {
        let mut found = client.list_offset(partition, timestamp)?;
        if timestamp == MAX_TIMESTAMP && found.offset < start {
            // If that record is deleted, Kafka still returns its offset, and Vltava none.
            (found.offset, found.timestamp, found.leader_epoch) = (-1, -1, -1);
        }
        // Kafka's lookup can miss records, so the result is also checked against the fetched batches. In a partly
        // deleted batch, the matching record may be gone.
        let with_records = || headers.iter().filter(|header| header.record_count > 0);
        let whole = with_records().filter(|header| header.base_offset.0 >= start);
        let latest = whole.map(|header| header.max_timestamp.0).max().unwrap_or(0);
        let wanted = if timestamp == MAX_TIMESTAMP { latest } else { timestamp };
        let contains = |header: &Header| (header.base_offset.0..=header.last_offset().0).contains(&found.offset);
        let mut matching = with_records().filter(|header| header.max_timestamp.0 >= wanted);
        let first = matching.find(|header| header.base_offset.0 >= start || contains(header));
        let is_right_batch = first.map_or(found.offset < 0, |header| contains(header) && found.offset >= start);
        let name =
            format!("log {partition} lookup of time {timestamp} (error, offset, time, leader epoch, right batch)");
        view.add(name, (found.error_code, found.offset, found.timestamp, found.leader_epoch, is_right_batch));
    }
    Ok(())
}

/// Only epochs that have records: each restart adds epochs without any.
fn leader_epochs(client: &mut Client, view: &mut View, partition: &Partition, headers: &[Header]) -> Result<()> {
    for leader_epoch in headers.iter().map(|header| header.leader_epoch.0).collect::<BTreeSet<_>>() {
        let partitions = vec![message!(OffsetForLeaderPartition { partition: partition.index, leader_epoch })];
        let topics = vec![message!(OffsetForLeaderTopic { topic: partition.topic.clone(), partitions })];
        let request = message!(OffsetForLeaderEpochRequest { replica_id: -1, topics });
        let response = client.attempt(Target::Leader(partition), 4, &request)?;
        let found = &response.topics[0].partitions[0];
        // Where an epoch ends inside a compacted gap, Vltava reports the end of the gap. The same records precede both.
        let next = headers.iter().find(|header| found.end_offset >= 0 && header.next_offset().0 > found.end_offset);
        let end = next.map_or(found.end_offset, |header| header.base_offset.0.max(found.end_offset));
        let name = format!("log {partition} leader epoch {leader_epoch} (error, epoch, end)");
        view.add(name, (found.error_code, found.leader_epoch, end));
    }
    Ok(())
}

fn producers(client: &mut Client, view: &mut View, partition: &Partition, headers: &[Header]) -> Result<()> {
    let note = deletion_note(client, partition)?;
    for one in active_producers(client, partition)? {
        let name =
            format!("producers {partition} {} (epoch, sequence, time, coordinator, open at){note}", one.producer_id);
        let open_at = one.current_txn_start_offset;
        // Compaction can remove the newest record of the producer's last batch. Either broker then reports that record's
        // time if it loaded a snapshot, and the time of what is left if it replayed the segment.
        let last = headers.iter().rfind(|header| header.producer_id.0 == one.producer_id);
        let compacted = last.filter(|last| i64::from(last.record_count) < last.next_offset().0 - last.base_offset.0);
        let time = compacted.map_or(one.last_timestamp, |last| one.last_timestamp.min(last.max_timestamp.0));
        view.add(name, (one.producer_epoch, one.last_sequence, time, one.coordinator_epoch, open_at));
    }
    Ok(())
}

pub fn active_producers(client: &mut Client, partition: &Partition) -> Result<Vec<ProducerState>> {
    let topics =
        vec![message!(TopicRequest { name: partition.topic.clone(), partition_indexes: vec![partition.index] })];
    let response = client.attempt(Target::Leader(partition), 0, &message!(DescribeProducersRequest { topics }))?;
    Ok(response.topics[0].partitions[0].active_producers.clone())
}
