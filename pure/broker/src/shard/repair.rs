//! Sends the requests of repairs and stray checks to other brokers and the reports of logs to the controller, and routes
//! their results.

use crate::interface::job::JobFor;
use crate::interface::operation::{Outcome, ShardOp};
use crate::interface::repair::{PeerRequest, PeerRequestKind, PeerResponse, RepairDone, ScrubRequest, ScrubState};
use crate::interface::rpc::{Rpc, RpcChannel};
use crate::interface::strays::StrayRequest;
use crate::shard::Shard;
use log::repair::{Anchor, Neighbors, Salvaged, Wanted};
use types::{ErrorCode, LeaderEpoch, NodeId, Offset, TopicPartition};
use wire::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use wire::scrub_replicas_request::ScrubbedTopic;
use wire::{
    Call, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, ReadReplicaRequest, ReadReplicaResponse,
    ScrubReplicasRequest, ScrubReplicasResponse,
};

const TIMEOUT_MS: u64 = 10_000;

impl Shard {
    pub(super) fn drive_repairs(&mut self) {
        if let Some(command) = self.replicas.next_log_reports(&mut self.context) {
            self.run_internal(ShardOp::controller(command), |shard, outcome| {
                shard.replicas.logs_reported(&mut shard.context, outcome);
            });
        }
        let requests = self.replicas.drive_repairs(&mut self.context);
        for PeerRequest { to, partition, id, kind } in requests.into_iter().chain(self.replication.take_scrubs()) {
            let respond = move |shard: &mut Shard, response: Option<PeerResponse>| {
                let Some(id) = id else { return };
                let response = response.unwrap_or(PeerResponse::Failed);
                shard.replicas.on_peer_response(&mut shard.context, partition, id, &response);
            };
            match kind {
                PeerRequestKind::Read(wanted) => {
                    let (request, anchor) = (read(partition, &wanted), wanted.anchor);
                    self.send_to_peer(to, &request, 0, move |shard, response| {
                        respond(shard, response.map(|it| salvaged(it, anchor)));
                    });
                }
                PeerRequestKind::Scrub(request) => self.send_scrub(to, partition, request, move |shard, state| {
                    respond(shard, state.map(PeerResponse::Scrub));
                }),
            }
        }
    }

    pub(super) fn check_strays(&mut self) {
        match self.replicas.strays.check(&mut self.context, &self.replicas.directories) {
            None => {}
            Some(StrayRequest::EpochEnd { leader, partition, epoch, current_epoch }) => {
                let partitions = vec![OffsetForLeaderPartition {
                    partition: partition.partition.0,
                    current_leader_epoch: current_epoch.0,
                    leader_epoch: epoch.0,
                    ..Default::default()
                }];
                let topic = self.topic_name(partition.topic).unwrap_or_default();
                let topics = vec![OffsetForLeaderTopic { topic, partitions, ..Default::default() }];
                let request = OffsetForLeaderEpochRequest { topics, ..Default::default() };
                self.send_to_peer(leader, &request, 4, |shard, response| {
                    let end = response.as_ref().and_then(epoch_end);
                    shard.replicas.strays.epoch_ended(&mut shard.context, &shard.replicas.directories, end);
                });
            }
            Some(StrayRequest::Scrub { node, partition, request }) => {
                self.send_scrub(node, partition, request, |shard, state| {
                    shard.replicas.strays.scrubbed(&mut shard.context, state);
                });
            }
        }
    }

    /// `then` gets `None` if the request has failed, or the replica is damaged.
    fn send_scrub(
        &mut self,
        to: NodeId,
        partition: TopicPartition,
        request: ScrubRequest,
        then: impl FnOnce(&mut Shard, Option<ScrubState>) + Send + 'static,
    ) {
        let name = self.topic_name(partition.topic).unwrap_or_default();
        let request = ScrubReplicasRequest {
            max_age_ms: i64::try_from(request.max_age_ms).unwrap_or(i64::MAX),
            start_offset: request.from.0,
            topics: vec![ScrubbedTopic { name, partitions: vec![partition.partition.0], ..Default::default() }],
            ..Default::default()
        };
        self.send_to_peer(to, &request, 0, move |shard, response| then(shard, response.as_ref().and_then(scrubbed)));
    }

    fn send_to_peer<C: Call>(
        &mut self,
        to: NodeId,
        request: &C,
        version: i16,
        then: impl FnOnce(&mut Shard, Option<C::Response>) + Send + 'static,
    ) {
        let Some(to) = &self.context.broker_address(to) else { return then(self, None) };
        let rpc = Rpc { to, channel: RpcChannel::Repair, version, request, timeout_ms: TIMEOUT_MS };
        self.send_rpc(&rpc, move |shard, result| then(shard, result.ok()));
    }

    pub(super) fn repair_job_done(&mut self, target: &JobFor, done: RepairDone) {
        match (target, done) {
            (JobFor::MetadataLog, RepairDone::MetadataScrubbed(done)) => {
                self.membership.metadata_scrubbed(&mut self.context, done)
            }
            (JobFor::Scrub(partition), RepairDone::Scrubbed(done)) => {
                self.replicas.scrubbed(&mut self.context, *partition, done)
            }
            (JobFor::Move { partition, id }, RepairDone::Scrubbed(done)) => {
                self.replicas.move_scrubbed(&mut self.context, *partition, *id, done)
            }
            (JobFor::Repair { partition, id }, RepairDone::Stepped(stepped)) => {
                self.replicas.repair_stepped(&mut self.context, *partition, *id, stepped);
            }
            (JobFor::Repair { partition, id }, RepairDone::Downloaded(result)) => {
                use remote::ErrorKind::{Conflict, Corrupt, Denied, NotFound, Unavailable};
                let response = match result.map_err(|error| error.kind) {
                    Ok(salvaged) => PeerResponse::Read(salvaged),
                    Err(NotFound | Corrupt | Conflict) => PeerResponse::Read(Default::default()),
                    Err(Denied | Unavailable) => PeerResponse::Failed,
                };
                self.replicas.on_peer_response(&mut self.context, *partition, *id, &response);
            }
            (JobFor::Salvage(to), RepairDone::Salvaged(result)) => {
                let failed = |error: log::Error| Outcome::refused(ErrorCode::KAFKA_STORAGE_ERROR, error.to_string());
                self.context
                    .done
                    .push((*to, result.map_or_else(failed, |salvaged| Outcome::Salvaged(Box::new(salvaged)))));
            }
            (JobFor::Stray, RepairDone::EndRead(end)) => {
                self.replicas.strays.was_read(&mut self.context, &self.replicas.directories, end)
            }
            (target, _) => unreachable!("a job for {target:?} ended as another kind"),
        }
    }
}

fn read(partition: TopicPartition, wanted: &Wanted) -> ReadReplicaRequest {
    ReadReplicaRequest {
        topic_id: partition.topic,
        partition_index: partition.partition.0,
        start_offset: wanted.offsets.start.0,
        end_offset: wanted.offsets.end.0,
        anchor_offset: wanted.anchor.0,
        ..Default::default()
    }
}

fn salvaged(response: ReadReplicaResponse, offset: Offset) -> PeerResponse {
    if !response.error_code.is_ok() {
        return PeerResponse::Failed;
    }
    let anchor = Anchor { offset, epoch: LeaderEpoch(response.anchor_epoch), crc: response.anchor_crc.cast_unsigned() };
    PeerResponse::Read(Salvaged {
        start_offset: Offset(response.log_start_offset),
        records: response.batches,
        is_whole: response.is_whole,
        anchor: response.has_anchor.then_some(anchor),
        neighbors: Neighbors {
            before: response.fingerprint_before.cast_unsigned(),
            after: response.fingerprint_after.cast_unsigned(),
        },
    })
}

fn scrubbed(response: &ScrubReplicasResponse) -> Option<ScrubState> {
    let result = response.topics.first()?.partitions.first().filter(|it| it.error_code.is_ok())?;
    let states = [ScrubState::Running, ScrubState::Intact, ScrubState::Repaired];
    states.into_iter().find(|state| *state as i8 == result.state)
}

fn epoch_end(response: &OffsetForLeaderEpochResponse) -> Option<(LeaderEpoch, Offset)> {
    let result = response.topics.first()?.partitions.first().filter(|it| it.error_code.is_ok())?;
    Some((LeaderEpoch(result.leader_epoch), Offset(result.end_offset)))
}
