//! Fixed responses to the requests that precede the load. The one topic always exists, under any name.

use super::TOPIC_ID;
use super::leader::Leader;
use super::partition::REPLICAS;
use crate::Result;
use crate::wire::{CREATE_TOPICS, INIT_PRODUCER_ID, LIST_OFFSETS, METADATA, Reader, Writer};

/// Not part of the Kafka protocol: the harness reads the number of fetch requests with it.
const FETCHES_KEY: i16 = -1;

pub fn response(leader: &Leader, key: i16, request: Reader<'_>) -> Result<Vec<u8>> {
    let mut body = Vec::new();
    let mut response = Writer(&mut body);
    let throttle_time_ms = 0;
    response.i32(throttle_time_ms);
    match key {
        FETCHES_KEY => _ = response.i64(leader.fetches),
        _ if key == CREATE_TOPICS.key => {
            response.length(1).bytes("").i16(0).null().i32(-1).i16(-1).null().no_tags().no_tags();
        }
        _ if key == INIT_PRODUCER_ID.key => _ = response.i16(0).i64(0).i16(0).no_tags(),
        _ if key == METADATA.key => metadata(leader, &mut response),
        _ if key == LIST_OFFSETS.key => list_offsets(leader, request, &mut response)?,
        _ => return Err(format!("the floor does not serve API key {key}; use `load --coordinate false`").into()),
    }
    Ok(body)
}

fn metadata(leader: &Leader, response: &mut Writer<'_>) {
    response.length(REPLICAS);
    for (node, address) in leader.brokers.iter().enumerate() {
        response.index(node).bytes(address.ip().to_string()).i32(address.port().into()).null().no_tags();
    }
    response.null().i32(0).length(1).i16(0).bytes("").raw(&TOPIC_ID).i8(0).length(leader.partitions.len());
    for partition in 0..leader.partitions.len() {
        response.i16(0).index(partition).index(partition % REPLICAS).i32(0);
        for _replicas_then_isr in 0..2 {
            (0..REPLICAS).fold(response.length(REPLICAS), Writer::index);
        }
        response.length(0).no_tags();
    }
    response.i32(0).no_tags().no_tags();
}

fn list_offsets(leader: &Leader, mut request: Reader<'_>, response: &mut Writer<'_>) -> Result<()> {
    let topics = request.skip(5)?.length()?;
    response.length(topics);
    for _ in 0..topics {
        let (name, partitions) = (request.bytes()?, request.length()?);
        response.bytes(name).length(partitions);
        for _ in 0..partitions {
            let index = request.index(leader.partitions.len())?;
            request.skip(12)?.tags()?;
            response.index(index).i16(0).i64(-1).i64(leader.partitions[index].high_watermark).i32(0).no_tags();
        }
        request.tags()?;
        response.no_tags();
    }
    response.no_tags();
    Ok(())
}
