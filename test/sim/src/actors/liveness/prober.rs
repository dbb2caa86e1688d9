//! Writes to each partition of a topic with `acks=all`, at the newest leader that any node has named.
//!
//! It never waits for a previous leader, so a pause is the cluster's own and includes no client timeout.

use super::{SharedObservations, direct_client};
use crate::actor::{Actor, ActorInput, ActorOutput};
use crate::actors::SharedOracle;
use crate::host::Host;
use crate::oracle::{Id, Sent};
use client::admin::{AdminRequest, ProduceBatch};
use client::{Admin, Failure, Target, TopicPartition};
use record::{Builder, Template};
use std::collections::BTreeMap;
use types::{Instant, NodeId, Now, Offset, PartitionIndex, Text, TopicId};
use wire::Response;

/// The default `request.timeout.ms`. A congested directory lets a request with a short one pass early.
const TIMEOUT_MS: u16 = 30_000;

pub struct Prober {
    /// Its key in `Oracle::open`.
    number: usize,
    topic: Text,
    hosts: BTreeMap<NodeId, Host<Admin>>,
    oracle: SharedOracle,
    observations: SharedObservations,
    /// By node and request id.
    in_flight: BTreeMap<(NodeId, u64), Attempt>,
    next_act: Instant,
}

struct Attempt {
    partition: TopicPartition,
    id: Id,
    sent_at: Instant,
}

impl Prober {
    /// It writes while the oracle's `is_probing` is set.
    #[must_use]
    pub fn new(
        number: usize,
        topic: Text,
        nodes: impl Iterator<Item = (NodeId, String)>,
        oracle: SharedOracle,
        observations: SharedObservations,
    ) -> Prober {
        let connect = |(place, (node, host)): (u64, (NodeId, String))| {
            (node, Host::beside(direct_client(&host, TIMEOUT_MS.into()), place))
        };
        let hosts = (0..).zip(nodes).map(connect).collect();
        Prober { number, topic, hosts, oracle, observations, in_flight: BTreeMap::new(), next_act: Instant(0) }
    }

    fn act(&mut self, now: Now) {
        self.next_act = now.at.plus_ms(self.observations.borrow().pace_ms);
        self.observations.borrow_mut().next_probe = self.next_act;
        if self.oracle.borrow().is_probing {
            let count = self.oracle.borrow().partitions[&self.topic];
            (0..count).for_each(|index| self.write(now, (self.topic.clone(), PartitionIndex(index))));
        }
    }

    fn write(&mut self, now: Now, partition: TopicPartition) {
        let (mut oracle, mut observations) = (self.oracle.borrow_mut(), self.observations.borrow_mut());
        let service = observations.partitions.entry(partition.clone()).or_default();
        service.waiting_since.get_or_insert(now.at);
        let Some((_, leader)) = oracle.led_by.get(&partition).copied() else { return };
        if self.in_flight.iter().any(|((node, _), attempt)| *node == leader && attempt.partition == partition) {
            return;
        }
        let id = oracle.send(Sent { topic: self.topic.clone(), key: None, is_tombstone: false, once: true });
        let mut builder = Builder::new(Template::default());
        builder.append(now.wall, None, Some(&id.0.to_be_bytes()), &[]);
        let (batch, timeout_ms) = (builder.finish(), TIMEOUT_MS.into());
        let request = ProduceBatch { partition: partition.clone(), topic_id: TopicId::default(), batch, timeout_ms };
        let admin = &mut self.hosts.get_mut(&leader).expect("a node leads").engine;
        let number = admin.send_once(now.at, Target::Any, request.request(), TIMEOUT_MS.into());
        self.in_flight.insert((leader, number), Attempt { partition, id, sent_at: now.at });
        if !service.attempt.starts_with(&format!("{leader}:")) {
            service.attempt = format!("{leader}: no response");
        }
    }

    fn finish(&self, now: Now, node: NodeId, attempt: Attempt, result: Result<Response, Failure>) {
        let (mut oracle, mut observations) = (self.oracle.borrow_mut(), self.observations.borrow_mut());
        let service = observations.partitions.entry(attempt.partition.clone()).or_default();
        match offset_of(result) {
            Ok(offset) => {
                oracle.acknowledged(now.wall, &attempt.partition, Some(offset), attempt.id, true);
                service.written = service.written.max(Some((attempt.sent_at, offset)));
                service.waiting_since = None;
                service.attempt.clear();
            }
            Err(reason) => {
                oracle.counts.failed += 1;
                service.attempt = format!("{node}: {reason}");
            }
        }
    }
}

fn offset_of(result: Result<Response, Failure>) -> Result<Offset, String> {
    let Ok(Response::Produce(response)) = result else { return Err(format!("{result:?}")) };
    let partition = &response.responses[0].partition_responses[0];
    match partition.error_code.is_ok() {
        true => Ok(Offset(partition.base_offset)),
        false => Err(format!("{} {}", partition.error_code, partition.error_message.clone().unwrap_or_default())),
    }
}

impl Actor for Prober {
    fn handle(&mut self, now: Now, input: ActorInput, out: &mut Vec<ActorOutput>) {
        let mut results = Vec::new();
        for (node, host) in &mut self.hosts {
            host.input(now, input.clone());
            results.extend(std::iter::from_fn(|| host.engine.poll()).map(|(number, result)| (*node, number, result)));
        }
        for (node, number, result) in results {
            let attempt = self.in_flight.remove(&(node, number)).expect("a request has one result");
            self.finish(now, node, attempt, result);
        }
        if now.at >= self.next_act {
            self.act(now);
        }
        self.oracle.borrow_mut().open.insert(self.number, self.in_flight.len());
        self.hosts.values_mut().for_each(|host| host.output(out));
    }

    fn next_wake(&self) -> Option<Instant> {
        self.hosts.values().filter_map(|host| host.engine.next_wake()).chain([self.next_act]).min()
    }
}
