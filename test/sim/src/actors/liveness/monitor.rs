//! Polls one node's health and metadata.

use super::{SharedObservations, direct_client};
use crate::actors::SharedOracle;
use crate::host::Host;
use client::{Admin, Target};
use std::collections::BTreeMap;
use types::{Instant, LeaderEpoch, NodeId, Now, PartitionIndex};
use wire::{DescribeHealthRequest, MetadataRequest, MetadataResponse, Request, Response};

const TIMEOUT_MS: u64 = 1000;

pub struct Monitor {
    host: Host<Admin>,
    node: NodeId,
    oracle: SharedOracle,
    observations: SharedObservations,
    /// The send times of the requests in flight, by id.
    in_flight: BTreeMap<u64, Instant>,
    next_act: Instant,
}

impl Monitor {
    #[must_use]
    pub fn new(node: NodeId, host: &str, oracle: SharedOracle, observations: SharedObservations) -> Monitor {
        let host = Host::new(direct_client(host, TIMEOUT_MS));
        Monitor { host, node, oracle, observations, in_flight: BTreeMap::new(), next_act: Instant(0) }
    }

    fn act(&mut self, now: Now) {
        self.next_act = now.at.plus_ms(self.observations.borrow().pace_ms);
        if !self.in_flight.is_empty() {
            return;
        }
        let all = MetadataRequest { topics: None, allow_auto_topic_creation: false, ..Default::default() };
        let requests: [Request; 2] = [all.into(), DescribeHealthRequest::default().into()];
        for request in requests {
            self.in_flight.insert(self.host.engine.send_once(now.at, Target::Any, request, TIMEOUT_MS), now.at);
        }
    }

    fn handle_responses(&mut self) {
        while let Some((number, result)) = self.host.engine.poll() {
            let Some(sent_at) = self.in_flight.remove(&number) else { continue };
            match result {
                Ok(Response::Metadata(response)) => {
                    self.note_leaders(&response);
                    self.observations.borrow_mut().metadata.insert(self.node, (sent_at, response));
                }
                Ok(Response::DescribeHealth(response)) if response.error_code.is_ok() => {
                    self.observations.borrow_mut().health.insert(self.node, (sent_at, response.issues));
                }
                _ => {}
            }
        }
    }

    fn note_leaders(&self, response: &MetadataResponse) {
        let mut oracle = self.oracle.borrow_mut();
        for topic in &response.topics {
            for partition in topic.partitions.iter().filter(|partition| partition.leader_id >= 0) {
                let name = topic.name.clone().unwrap_or_default();
                let (epoch, leader) = (LeaderEpoch(partition.leader_epoch), NodeId(partition.leader_id));
                oracle.led(topic.topic_id, &(name, PartitionIndex(partition.partition_index)), epoch, leader);
            }
        }
    }
}

admin_actor!(Monitor);
