//! Chooses and builds the next request to the transaction or group coordinator.

use super::{
    ADD_PARTITIONS_MAX, COMMIT_OFFSETS_V1_MAX, Context, END_V1_MAX, Ending, Offsets, Phase, RENEW_MIN, Step,
    Transaction,
};
use crate::admin::{AdminRequest, FindCoordinator, FindTransactionCoordinator, by_topic, indexes_by_topic};
use crate::cluster::Target;
use crate::connection::{ANY_VERSION, Range};
use crate::producer::Identity;
use types::{Instant, ProducerEpoch, ProducerId};
use wire::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use wire::txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic};
use wire::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest, Request,
    TxnOffsetCommitRequest,
};

impl Transaction {
    /// Sends the next request, if any. A transaction that no broker knows of ends immediately.
    pub fn drive(&mut self, context: Context<'_>, is_quiet: bool) {
        if self.in_flight.is_some() || context.now < self.not_before {
            return;
        }
        let Some(step) = self.step(context.identity, is_quiet) else { return };
        if let (Step::End(_), false) = (step, self.is_started) {
            return self.ended(context.identity);
        }
        let (finder, found) = match (step, self.offsets.front()) {
            (Step::CommitOffsets, Some(front)) => {
                let known = self.group_coordinator.as_ref().filter(|(group, _)| *group == front.group.group_id);
                (Step::FindGroup, known.map(|(_, node)| *node))
            }
            _ => (Step::FindCoordinator, self.coordinator),
        };
        let (step, target) = found.map_or((finder, Target::Any), |node| (step, Target::Coordinator(node)));
        let (request, versions) = self.request(step, &context);
        self.is_started |= matches!(step, Step::AddPartitions | Step::AddOffsets | Step::CommitOffsets);
        if step == Step::AddPartitions {
            self.adding = std::mem::take(&mut self.pending);
        }
        self.in_flight = Some((context.cluster.call_in(context.now, target, request, versions), step));
    }

    fn request(&self, step: Step, context: &Context<'_>) -> (Request, Range) {
        let (ProducerId(producer_id), ProducerEpoch(producer_epoch)) = context.identity.pair();
        let transactional_id = self.id.clone();
        let group_id = self.offsets.front().map(|offsets| offsets.group.group_id.clone()).unwrap_or_default();
        let versions = |v1_max| if self.is_v2 { (v1_max + 1, i16::MAX) } else { (0, v1_max) };
        match step {
            Step::FindGroup => (FindCoordinator(group_id).request(), ANY_VERSION),
            // Version 0 supports only group coordinators.
            Step::FindCoordinator => (FindTransactionCoordinator(transactional_id).request(), (1, i16::MAX)),
            Step::Identify => {
                let request = InitProducerIdRequest {
                    transactional_id: Some(transactional_id),
                    transaction_timeout_ms: i32::try_from(self.timeout_ms).unwrap_or(i32::MAX),
                    producer_id,
                    producer_epoch,
                    ..Default::default()
                };
                (request.into(), (if producer_id < 0 { 0 } else { RENEW_MIN }, i16::MAX))
            }
            Step::AddPartitions => {
                let topic = |(name, partitions)| AddPartitionsToTxnTopic { name, partitions, ..Default::default() };
                let request = AddPartitionsToTxnRequest {
                    v3_and_below_transactional_id: transactional_id,
                    v3_and_below_producer_id: producer_id,
                    v3_and_below_producer_epoch: producer_epoch,
                    v3_and_below_topics: indexes_by_topic(&self.pending).map(topic).collect(),
                    ..Default::default()
                };
                (request.into(), (0, ADD_PARTITIONS_MAX))
            }
            Step::AddOffsets => {
                let rest = AddOffsetsToTxnRequest::default();
                let request =
                    AddOffsetsToTxnRequest { transactional_id, producer_id, producer_epoch, group_id, ..rest };
                (request.into(), ANY_VERSION)
            }
            Step::CommitOffsets => {
                let request =
                    TxnOffsetCommitRequest { transactional_id, producer_id, producer_epoch, ..self.commit(context) };
                (request.into(), versions(COMMIT_OFFSETS_V1_MAX))
            }
            Step::End(ending) => {
                let committed = ending == Ending::Commit;
                let rest = EndTxnRequest::default();
                let request = EndTxnRequest { transactional_id, producer_id, producer_epoch, committed, ..rest };
                (request.into(), versions(END_V1_MAX))
            }
        }
    }

    fn step(&self, identity: &Identity, is_quiet: bool) -> Option<Step> {
        let ending = match self.phase {
            _ if self.is_fatal() => return None,
            Phase::New | Phase::Ready(_) => return None,
            Phase::Initializing | Phase::Renewing(_) => return Some(Step::Identify),
            Phase::Open => None,
            Phase::Ending(ending) => Some(ending),
        };
        let is_sound = self.error.is_none() && ending != Some(Ending::Abort);
        if is_sound && !self.is_started && matches!(identity, Identity::Spent(..)) {
            return Some(Step::Identify);
        }
        if is_sound && !self.pending.is_empty() {
            return Some(Step::AddPartitions);
        }
        if let Some(front) = self.offsets.front().filter(|_| is_sound) {
            return Some(if self.is_v2 || front.is_added { Step::CommitOffsets } else { Step::AddOffsets });
        }
        let may_end = is_quiet && (is_sound || ending == Some(Ending::Abort));
        ending.filter(|_| may_end).map(Step::End)
    }

    /// The TxnOffsetCommit request for the first pending offsets.
    fn commit(&self, context: &Context<'_>) -> TxnOffsetCommitRequest {
        let Some(Offsets { group, offsets, .. }) = self.offsets.front() else { return Default::default() };
        let partitions = offsets.iter().map(|(topic_partition, committed)| {
            let partition = TxnOffsetCommitRequestPartition {
                partition_index: topic_partition.1.0,
                committed_offset: committed.offset.0,
                committed_leader_epoch: committed.epoch_of(topic_partition, context.cluster),
                committed_metadata: Some(committed.metadata.clone()),
                ..Default::default()
            };
            (&topic_partition.0, partition)
        });
        let topic = |(name, partitions)| TxnOffsetCommitRequestTopic { name, partitions, ..Default::default() };
        TxnOffsetCommitRequest {
            group_id: group.group_id.clone(),
            generation_id: group.generation,
            member_id: group.member_id.clone(),
            group_instance_id: group.instance_id.clone(),
            topics: by_topic(partitions).map(topic).collect(),
            ..Default::default()
        }
    }

    /// When the backoff before the next retry ends.
    pub fn next_wake(&self) -> Option<Instant> {
        (self.in_flight.is_none() && self.failed > 0).then_some(self.not_before)
    }
}
