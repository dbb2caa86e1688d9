//! Sends the requests of repairs to other brokers and the reports of logs to the controller, and routes their results.

use crate::interface::job::JobFor;
use crate::interface::operation::{Outcome, ShardOp};
use crate::interface::repair::{PeerRequest, PeerRequestKind, PeerResponse, RepairDone, ScrubRequest, ScrubState};
use crate::interface::rpc::{Rpc, RpcChannel};
use crate::shard::Shard;
use log::repair::{Anchor, Neighbors, Salvaged, Wanted};
use types::{ErrorCode, LeaderEpoch, Offset, Text, TopicPartition};
use wire::scrub_replicas_request::ScrubbedTopic;
use wire::{Call, ReadReplicaRequest, ReadReplicaResponse, ScrubReplicasRequest, ScrubReplicasResponse};

pub(super) const TIMEOUT_MS: u64 = 10_000;

impl Shard {
    pub(super) fn drive_repairs(&mut self) {
        if let Some(command) = self.replicas.next_log_reports(&mut self.context) {
            self.run_internal(ShardOp::controller(command), |shard, outcome| {
                shard.replicas.logs_reported(&mut shard.context, outcome);
            });
        }
        for request in self.replicas.drive_repairs(&mut self.context).into_iter().chain(self.replication.take_scrubs())
        {
            let topic = self.context.image.topic(request.partition.topic).map(|topic| topic.name.clone());
            match &request.kind {
                PeerRequestKind::Read(wanted) => {
                    let anchor = wanted.anchor;
                    self.send_to_peer(&request, &read(request.partition, wanted), move |it| salvaged(it, anchor));
                }
                PeerRequestKind::Scrub(wanted) => {
                    self.send_to_peer(&request, &scrub(topic.unwrap_or_default(), request.partition, *wanted), |it| {
                        scrubbed(&it)
                    });
                }
            }
        }
    }

    fn send_to_peer<C: Call>(
        &mut self,
        &PeerRequest { to, partition, id, .. }: &PeerRequest,
        request: &C,
        convert: impl FnOnce(C::Response) -> PeerResponse + Send + 'static,
    ) {
        let respond = move |shard: &mut Shard, response: PeerResponse| {
            id.into_iter().for_each(|id| shard.replicas.on_peer_response(&mut shard.context, partition, id, &response));
        };
        let Some(to) = &self.context.broker_address(to) else { return respond(self, PeerResponse::Failed) };
        let rpc = Rpc { to, channel: RpcChannel::Repair, version: 0, request, timeout_ms: TIMEOUT_MS };
        self.send_rpc(&rpc, move |shard, result| respond(shard, result.map_or(PeerResponse::Failed, convert)));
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
                self.replicas.repair_stepped(&mut self.context, (*partition, *id), stepped);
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
            (JobFor::Stray, RepairDone::EndRead(end)) => self.replicas.stray_was_read(&mut self.context, end),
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

pub(super) fn scrub(name: Text, partition: TopicPartition, request: ScrubRequest) -> ScrubReplicasRequest {
    ScrubReplicasRequest {
        max_age_ms: i64::try_from(request.max_age_ms).unwrap_or(i64::MAX),
        start_offset: request.from.0,
        topics: vec![ScrubbedTopic { name, partitions: vec![partition.partition.0], ..Default::default() }],
        ..Default::default()
    }
}

pub(super) fn scrubbed(response: &ScrubReplicasResponse) -> PeerResponse {
    let result = response.topics.first().and_then(|topic| topic.partitions.first()).filter(|it| it.error_code.is_ok());
    let states = [ScrubState::Running, ScrubState::Intact, ScrubState::Repaired];
    let state = result.and_then(|result| states.into_iter().find(|state| *state as i8 == result.state));
    state.map_or(PeerResponse::Failed, PeerResponse::Scrub)
}
