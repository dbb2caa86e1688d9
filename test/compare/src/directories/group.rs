//! A classic consumer group with at most one member, whose membership outlives the broker it joined on.

use super::client::{Client, Partition, Target};
use super::layout::CLIENT_TIMEOUT_MS;
use super::{Result, wait_for};
use crate::random::Dice;
use bytes::Bytes;
use types::{ErrorCode, Text};
use wire::join_group_request::JoinGroupRequestProtocol;
use wire::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::sync_group_request::SyncGroupRequestAssignment;
use wire::{
    DeleteGroupsRequest, HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, OffsetCommitRequest, SyncGroupRequest,
};

/// Version 0 of the consumer protocol with no topics and no user data: valid as a subscription and as an assignment.
const NO_TOPICS: Bytes = Bytes::from_static(&[0, 0, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff]);

#[derive(Clone)]
pub struct Group {
    pub id: Text,
    /// Member id and generation.
    member: Option<(Text, i32)>,
}

impl Group {
    pub fn new(id: Text) -> Group {
        Group { id, member: None }
    }

    pub fn step(&mut self, client: &mut Client, dice: &mut Dice, partition: &Partition) -> Result<()> {
        let (to, group_id) = (Target::Group(&self.id), self.id.clone());
        match (dice.range(0, 7), self.member.clone()) {
            (0 | 1, None) => self.join(client)?,
            (0, Some((member_id, _))) => {
                client.attempt(to, 2, &message!(LeaveGroupRequest { group_id, member_id }))?;
                self.member = None;
            }
            (2, None) => {
                // The group may not exist yet.
                return client
                    .attempt(to, 2, &message!(DeleteGroupsRequest { groups_names: vec![group_id] }))
                    .map(drop);
            }
            _ => {}
        }
        self.commit(client, dice, partition)
    }

    pub fn commit(&self, client: &mut Client, dice: &mut Dice, partition: &Partition) -> Result<()> {
        let (member_id, generation_id_or_member_epoch) = self.member.clone().unwrap_or((Text::default(), -1));
        let (committed_offset, committed_leader_epoch) = (dice.range(0, 1000), dice.pick(&[-1, 0, 3]));
        let metadata = dice.pick(&[None, Some(""), Some("checkpoint")]);
        // No commit may look like the start of an added partition, which `differences.txt` excuses.
        let metadata = if committed_leader_epoch < 0 { Some("checkpoint") } else { metadata };
        let partitions = vec![message!(OffsetCommitRequestPartition {
            partition_index: partition.index,
            committed_offset,
            committed_leader_epoch,
            committed_metadata: metadata.map(Text::from),
        })];
        let topics = vec![message!(OffsetCommitRequestTopic { name: partition.topic.clone(), partitions })];
        let group_id = self.id.clone();
        let request = message!(OffsetCommitRequest { group_id, generation_id_or_member_epoch, member_id, topics });
        client.call(Target::Group(&self.id), 8, &request).map(drop)
    }

    /// Joins as a static member, so that a retry replaces the earlier attempt's member.
    fn join(&mut self, client: &mut Client) -> Result<()> {
        let (to, instance) = (Target::Group(&self.id), Some(Text::from("instance")));
        let join = message!(JoinGroupRequest {
            group_id: self.id.clone(),
            session_timeout_ms: CLIENT_TIMEOUT_MS,
            rebalance_timeout_ms: 60_000,
            group_instance_id: instance.clone(),
            protocol_type: "consumer".into(),
            protocols: vec![message!(JoinGroupRequestProtocol { name: "range".into(), metadata: NO_TOPICS })],
        });
        let member = wait_for(&format!("{} to become stable", self.id), || {
            let joined = client.call(to, 5, &join)?;
            let own =
                message!(SyncGroupRequestAssignment { member_id: joined.member_id.clone(), assignment: NO_TOPICS });
            let sync = message!(SyncGroupRequest {
                group_id: self.id.clone(),
                generation_id: joined.generation_id,
                member_id: joined.member_id.clone(),
                group_instance_id: instance.clone(),
                assignments: vec![own],
            });
            Ok(client.attempt(to, 3, &sync)?.error_code.is_ok().then_some((joined.member_id, joined.generation_id)))
        })?;
        self.member = Some(member);
        Ok(())
    }

    pub fn heartbeat(&self, client: &mut Client) -> Result<Option<ErrorCode>> {
        let Some((member_id, generation_id)) = self.member.clone() else { return Ok(None) };
        let request = message!(HeartbeatRequest { group_id: self.id.clone(), generation_id, member_id });
        Ok(Some(client.attempt(Target::Group(&self.id), 4, &request)?.error_code))
    }
}
