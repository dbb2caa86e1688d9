//! The only member of a consumer group: joins it, sends heartbeats and commits offsets, at the Java client's intervals.

use super::cluster::{Cluster, read_address, retry};
use crate::Result;
use crate::connection::Connection;
use crate::wire::{FIND_COORDINATOR, HEARTBEAT, JOIN_GROUP, OFFSET_COMMIT, Reader, SYNC_GROUP, Writer};
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

const HEARTBEAT_SECONDS: u64 = 3;
const COMMIT_SECONDS: u64 = 5;
const SESSION_TIMEOUT_MS: i32 = 45_000;
const REQUEST_TIMED_OUT: i16 = 7;
const COORDINATOR_NOT_AVAILABLE: i16 = 15;
const MEMBER_ID_REQUIRED: i16 = 79;

pub struct Member {
    coordinator: Connection,
    topic: String,
    group: String,
    id: Vec<u8>,
    generation: i32,
}

impl Member {
    pub fn join(cluster: &Cluster, group: &str) -> Result<Member> {
        let mut bootstrap = cluster.connect(0)?;
        retry(|| {
            let response = bootstrap.call(FIND_COORDINATOR, |request| _ = request.bytes(group).i8(0).no_tags())?;
            let mut response = Reader(&response);
            response.skip(4)?.success("FindCoordinator")?.bytes()?;
            let coordinator = Connection::connect(read_address(response.skip(4)?)?, &cluster.tls)?;
            let (topic, group) = (cluster.topic.clone(), group.to_owned());
            let mut member = Member { coordinator, topic, group, id: Vec::new(), generation: -1 };
            if member.join_group()? == MEMBER_ID_REQUIRED {
                member.join_group()?;
            }
            member.sync_group(cluster.leaders.len())?;
            Ok(member)
        })
    }

    fn join_group(&mut self) -> Result<i16> {
        let mut subscription = Vec::new();
        Writer(&mut subscription).i16(0).i32(1).i16(self.topic.len().try_into()?).raw(self.topic.as_bytes()).i32(-1);
        let response = self.coordinator.call(JOIN_GROUP, |request| {
            request.bytes(&self.group).i32(SESSION_TIMEOUT_MS).i32(SESSION_TIMEOUT_MS).bytes(&self.id).null();
            request.bytes("consumer").length(1).bytes("range").bytes(&subscription).no_tags().no_tags();
        })?;
        let mut response = Reader(&response);
        let code = response.skip(4)?.i16()?;
        self.generation = response.i32()?;
        let (_protocol, _leader) = (response.bytes()?, response.bytes()?);
        self.id = response.bytes()?.to_vec();
        if [0, MEMBER_ID_REQUIRED].contains(&code) {
            Ok(code)
        } else {
            Err(format!("JoinGroup failed with error code {code}").into())
        }
    }

    fn sync_group(&mut self, partitions: usize) -> Result<()> {
        let mut assignment = Vec::new();
        let mut writer = Writer(&mut assignment);
        writer.i16(0).i32(1).i16(self.topic.len().try_into()?).raw(self.topic.as_bytes()).index(partitions);
        (0..partitions).fold(&mut writer, Writer::index).i32(-1);
        let response = self.coordinator.call(SYNC_GROUP, |request| {
            request.bytes(&self.group).i32(self.generation).bytes(&self.id).null();
            request.length(1).bytes(&self.id).bytes(&assignment).no_tags().no_tags();
        })?;
        Reader(&response).skip(4)?.success("SyncGroup").map(drop)
    }

    /// Returns only if a request fails.
    pub fn run(mut self, positions: &[AtomicI64]) -> Result<()> {
        for second in 1.. {
            std::thread::sleep(Duration::from_secs(1));
            if second % HEARTBEAT_SECONDS == 0 {
                self.heartbeat()?;
            }
            if second % COMMIT_SECONDS == 0 {
                self.commit(positions)?;
            }
        }
        Ok(())
    }

    fn heartbeat(&mut self) -> Result<()> {
        let response = self.coordinator.call(HEARTBEAT, |request| {
            request.bytes(&self.group).i32(self.generation).bytes(&self.id).null().no_tags();
        })?;
        Reader(&response).skip(4)?.success("Heartbeat").map(drop)
    }

    fn commit(&mut self, positions: &[AtomicI64]) -> Result<()> {
        let response = self.coordinator.call(OFFSET_COMMIT, |request| {
            request.bytes(&self.group).i32(self.generation).bytes(&self.id).null();
            request.length(1).bytes(&self.topic).length(positions.len());
            for (partition, position) in positions.iter().enumerate() {
                request.index(partition).i64(position.load(Ordering::Relaxed)).i32(-1).bytes("").no_tags();
            }
            request.no_tags().no_tags();
        })?;
        let mut response = Reader(&response);
        let (_topics, _name) = (response.skip(4)?.length()?, response.bytes()?);
        for _ in 0..response.length()? {
            // As in the Java client, the next commit makes up for one that timed out.
            match response.skip(4)?.i16()? {
                0 | REQUEST_TIMED_OUT | COORDINATOR_NOT_AVAILABLE => response.tags()?,
                code => return Err(format!("OffsetCommit failed with error code {code}").into()),
            };
        }
        Ok(())
    }
}
