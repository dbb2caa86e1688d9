//! Obtains the producer id, and bumps its epoch after a gap in the sequence numbers.

use super::partition_queue::PartitionQueue;
use super::{Producer, SendError};
use crate::cluster::{Call, Failure, Outcome, Target};
use types::{ErrorCode, Now, ProducerEpoch, ProducerId};
use wire::{InitProducerIdRequest, Response};

/// The state of the producer id and epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Identity {
    /// Not idempotent.
    Disabled,
    /// A producer id must be requested.
    Wanted,
    Requested(Call),
    Known(ProducerId, ProducerEpoch),
    /// A sequence number was skipped. A new epoch begins once no batch has an unknown outcome.
    Spent(ProducerId, ProducerEpoch),
}

impl Identity {
    pub(super) fn become_known(&mut self, id: i64, epoch: i16) {
        *self = Identity::Known(ProducerId(id), ProducerEpoch(epoch));
    }

    /// The id and epoch to send in requests.
    pub(super) fn pair(self) -> (ProducerId, ProducerEpoch) {
        match self {
            Identity::Known(id, epoch) | Identity::Spent(id, epoch) => (id, epoch),
            Identity::Disabled | Identity::Wanted | Identity::Requested(_) => (ProducerId::NONE, ProducerEpoch::NONE),
        }
    }
}

impl<T: Default> Producer<T> {
    pub(super) fn drive_identity(&mut self, now: Now) {
        if self.transaction.is_some() {
            return;
        }
        if let Identity::Spent(id, ProducerEpoch(epoch)) = self.identity
            && self.topics.queues().all(PartitionQueue::is_certain)
        {
            self.topics.queues_mut().for_each(PartitionQueue::restart_sequence);
            // No other producer has this id, so the epoch can be bumped locally (KIP-360).
            let next = epoch.checked_add(1).map(|epoch| Identity::Known(id, ProducerEpoch(epoch)));
            self.identity = next.unwrap_or(Identity::Wanted);
        }
        if self.identity == Identity::Wanted && now.at >= self.identity_not_before {
            let transaction_timeout_ms = i32::MAX;
            let request =
                InitProducerIdRequest { transactional_id: None, transaction_timeout_ms, ..Default::default() };
            self.identity = Identity::Requested(self.cluster.call(now.at, Target::Any, request));
        }
    }

    /// Notes a skipped sequence number: all later batches need a new epoch.
    pub(super) fn spend_identity(&mut self) {
        if let Identity::Known(id, epoch) = self.identity {
            self.identity = Identity::Spent(id, epoch);
        }
    }

    pub(super) fn on_producer_id(&mut self, now: Now, result: &Outcome) {
        self.identity = Identity::Wanted;
        let refused = match result {
            Ok(Response::InitProducerId(response)) if response.error_code.is_ok() => {
                self.identity_failed = 0;
                return self.identity.become_known(response.producer_id, response.producer_epoch);
            }
            Ok(Response::InitProducerId(response)) => response.error_code,
            Err(Failure::Unsupported) => ErrorCode::UNSUPPORTED_VERSION,
            _ => ErrorCode::NETWORK_EXCEPTION,
        };
        // The next record retries, because the cause may have been fixed.
        self.identity_failed += 1;
        self.identity_not_before = now.at.plus_ms(self.cluster.backoff_ms(self.identity_failed));
        if matches!(refused, ErrorCode::CLUSTER_AUTHORIZATION_FAILED | ErrorCode::UNSUPPORTED_VERSION) {
            let message = "failed to obtain a producer id: grant this principal WRITE on a topic, or set enable.idempotence=false";
            self.fail_batches(
                PartitionQueue::take_all,
                &SendError::Refused { code: refused, message: Some(message.to_owned()) },
            );
        }
    }
}
