//! A group that commits once, and then checks where it would start in each partition while its topic grows.

use super::pick;
use crate::groups::{SharedHistory, TOPICS};
use crate::host::Host;
use client::{Admin, Options, Target};
use types::{Instant, NodeId, Now, Rng, Text};
use wire::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use wire::{OffsetCommitRequest, OffsetFetchRequest, OffsetFetchResponse, Request, Response};

const GROUP: Text = Text::from_static("idle");
const TOPIC: Text = Text::from_static(TOPICS[0]);
const COMMITTED_OFFSET: i64 = 1;
/// Longer than a coordinator waits for a partition that it does not know yet.
const TIMEOUT_MS: u64 = 8000;

pub struct IdleGroup {
    host: Host<Admin>,
    history: SharedHistory,
    rng: Rng,
    nodes: Vec<NodeId>,
    /// The partitions that the topic was created with.
    initial_partitions: i32,
    /// Once the commit is confirmed: the first partition that cannot have existed then.
    first_added: Option<i32>,
    is_waiting: bool,
    next_act: Instant,
}

impl IdleGroup {
    pub fn new(options: Options, history: SharedHistory, nodes: Vec<NodeId>, initial_partitions: i32) -> IdleGroup {
        IdleGroup {
            rng: Rng::new(!options.seed),
            host: Host::new(Admin::new(options)),
            history,
            nodes,
            initial_partitions,
            first_added: None,
            is_waiting: false,
            next_act: Instant(0),
        }
    }

    /// Asks any broker, so also deposed coordinators.
    fn act(&mut self, now: Now) {
        self.next_act = now.at.plus_ms(20 + self.rng.below(200));
        if std::mem::replace(&mut self.is_waiting, true) {
            return;
        }
        let (topic_id, partitions) = self.history.borrow().topics[&TOPIC];
        let request: Request = if self.first_added.is_none() {
            let partition = OffsetCommitRequestPartition { committed_offset: COMMITTED_OFFSET, ..Default::default() };
            let partitions = vec![partition];
            let topics = vec![OffsetCommitRequestTopic { name: TOPIC, topic_id, partitions, ..Default::default() }];
            OffsetCommitRequest { group_id: GROUP, topics, ..Default::default() }.into()
        } else {
            let partition_indexes = Vec::from_iter(0..partitions);
            let topic = OffsetFetchRequestTopics { name: TOPIC, topic_id, partition_indexes, ..Default::default() };
            let group = OffsetFetchRequestGroup { group_id: GROUP, topics: Some(vec![topic]), ..Default::default() };
            OffsetFetchRequest { groups: vec![group], ..Default::default() }.into()
        };
        let node = pick(&mut self.rng, &self.nodes);
        self.host.engine.send_once(now.at, Target::Coordinator(node), request, TIMEOUT_MS);
    }

    fn handle_responses(&mut self) {
        while let Some((_, result)) = self.host.engine.poll() {
            self.is_waiting = false;
            match result {
                Ok(Response::OffsetCommit(response)) if response.topics[0].partitions[0].error_code.is_ok() => {
                    // The operator may have added one more partition than it knows of.
                    self.first_added = Some(self.history.borrow().topics[&TOPIC].1 + 1);
                }
                Ok(Response::OffsetFetch(response)) => self.check(&response),
                Ok(_) | Err(_) => {}
            }
        }
    }

    fn check(&self, response: &OffsetFetchResponse) {
        let group = response.groups.first().filter(|group| group.error_code.is_ok());
        let partitions = group.and_then(|group| group.topics.first()).map_or(&[][..], |topic| &topic.partitions);
        // A deposed coordinator may not have seen the commit.
        if !partitions.iter().any(|it| it.partition_index == 0 && it.committed_offset == COMMITTED_OFFSET) {
            return;
        }
        for partition in partitions.iter().filter(|it| it.error_code.is_ok()) {
            let (index, has_start) = (partition.partition_index, partition.committed_offset >= 0);
            if (1..self.initial_partitions).contains(&index) {
                assert!(!has_start, "a group replays {TOPIC}-{index}, which is older than it: {response:?}");
            } else if self.first_added.is_some_and(|first| index >= first) {
                assert!(has_start, "a group may skip the first records of the added {TOPIC}-{index}: {response:?}");
            }
        }
    }
}

admin_actor!(IdleGroup);
