//! An idempotent producer's connection to one broker. Each request carries one batch, with `acks=all`.

use super::cluster::{Cluster, retry};
use super::ledger::Ledger;
use super::schedule::Send;
use crate::Result;
use crate::batch::{Batch, NewBatch, ProducerId};
use crate::connection::Connection;
use crate::wire::{INIT_PRODUCER_ID, LIST_OFFSETS, PRODUCE, Reader, TopicId};
use std::collections::{HashMap, VecDeque};
use std::time::Instant;

/// The limit of an idempotent producer.
const IN_FLIGHT_MAX: usize = 5;
const REQUEST_TIMEOUT_MS: i32 = 30_000;

pub struct Producer {
    pub connection: Connection,
    topic: TopicId,
    id: ProducerId,
    sequences: HashMap<usize, i32>,
    /// The numbers of the batches.
    in_flight: VecDeque<u64>,
    /// The partitions and bytes of the batches that wait for a free slot.
    queued: VecDeque<(usize, Vec<u8>)>,
}

impl Producer {
    /// Returns a connection to each broker, all with the same new producer id.
    pub fn connect(cluster: &Cluster) -> Result<Vec<Producer>> {
        let connections = (0..cluster.brokers.len()).map(|broker| cluster.connect(broker));
        let mut connections = connections.collect::<Result<Vec<_>>>()?;
        for connection in &mut connections {
            // An empty request, so that the handshake is over before the measurement.
            connection.call(LIST_OFFSETS, |request| _ = request.i32(-1).i8(0).length(0).no_tags())?;
        }
        let id = retry(|| init_producer_id(&mut connections[0]))?;
        let producer = |connection| Producer {
            connection,
            topic: cluster.topic_id,
            id,
            sequences: HashMap::new(),
            in_flight: VecDeque::new(),
            queued: VecDeque::new(),
        };
        Ok(connections.into_iter().map(producer).collect())
    }

    pub fn send(&mut self, start: Instant, send: &Send, ledger: &mut Ledger) -> Result<()> {
        let sequence = self.sequences.entry(send.partition).or_default();
        let mut bytes = Vec::new();
        NewBatch { producer: self.id, sequence: *sequence, records: send.records, number: ledger.next_number() }
            .encode(&mut bytes)?;
        *sequence += i32::from(send.records);
        ledger.on_sent(start + send.due, send.partition, Batch(&bytes))?;
        self.queued.push_back((send.partition, bytes));
        self.send_queued()
    }

    pub fn on_readable(&mut self, buffer: &mut [u8], ledger: &mut Ledger) -> Result<()> {
        if !self.connection.receive(buffer)? {
            return Err("the broker closed a producer's connection".into());
        }
        while let Some(mut response) = self.connection.next_response()? {
            let number = self.in_flight.pop_front().ok_or("received a response without a request")?;
            let (_topics, _partitions) = (response.length()?, response.skip(16)?.length()?);
            ledger.on_acknowledged(Instant::now(), number, response.skip(4)?.success("Produce")?.i64()?)?;
        }
        self.send_queued()
    }

    fn send_queued(&mut self) -> Result<()> {
        while self.in_flight.len() < IN_FLIGHT_MAX
            && let Some((partition, bytes)) = self.queued.pop_front()
        {
            self.in_flight.push_back(Batch(&bytes).number()?);
            self.connection.request(PRODUCE, |request| {
                request.null().i16(-1).i32(REQUEST_TIMEOUT_MS).length(1).raw(&self.topic);
                request.length(1).index(partition).bytes(&bytes).no_tags().no_tags().no_tags();
            });
        }
        self.connection.flush()
    }
}

fn init_producer_id(connection: &mut Connection) -> Result<ProducerId> {
    let response = connection.call(INIT_PRODUCER_ID, |request| _ = request.null().i32(-1).i64(-1).i16(-1).no_tags())?;
    let mut response = Reader(&response);
    Ok(ProducerId { id: response.skip(4)?.success("InitProducerId")?.i64()?, epoch: response.i16()? })
}
