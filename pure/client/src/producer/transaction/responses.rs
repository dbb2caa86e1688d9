//! Applies coordinator responses to the transaction, and decides which errors to retry.

use super::{Context, Ending, Phase, Step, Transaction, TransactionError};
use crate::admin::coordinator;
use crate::cluster::{Call, Failure, Outcome};
use crate::error_codes::is_transient;
use crate::producer::Identity;
use types::{ErrorCode, ProducerEpoch, ProducerId};
use wire::Response;

/// The backoff while the coordinator completes the previous transaction.
const CONCURRENT_WAIT_MS: u64 = 20;

impl Transaction {
    /// Handles a response. Returns whether it is to this transaction's request.
    pub fn on_response(&mut self, context: Context<'_>, call: Call, result: &Outcome) -> bool {
        let Some((_, step)) = self.in_flight.take_if(|(pending, _)| *pending == call) else { return false };
        let (code, message) = match result {
            Ok(response) => match read(response, step) {
                (ErrorCode::NONE, _) => {
                    self.failed = 0;
                    self.done(context, step, response);
                    return true;
                }
                problem => problem,
            },
            Err(Failure::Unsupported) => match self.phase {
                // Before Kafka 2.5 a producer keeps its epoch, and reuses the unused sequence numbers.
                Phase::Renewing(ended) if !self.is_in_doubt => {
                    let (ProducerId(id), ProducerEpoch(epoch)) = context.identity.pair();
                    context.identity.become_known(id, epoch);
                    self.phase = Phase::Ready(Some(ended));
                    return true;
                }
                Phase::Renewing(_) => {
                    let message = "a record's outcome is unknown, and recovering from that requires Kafka 2.5 or newer";
                    (ErrorCode::UNSUPPORTED_VERSION, Some(message.to_owned()))
                }
                _ => {
                    let message = "the broker does not support this version of the transaction protocol".to_owned();
                    (ErrorCode::UNSUPPORTED_VERSION, Some(message))
                }
            },
            Err(_) => (ErrorCode::COORDINATOR_NOT_AVAILABLE, None),
        };
        self.on_error(context, step, code, message);
        true
    }

    /// Applies a successful response.
    fn done(&mut self, context: Context<'_>, step: Step, response: &Response) {
        match (step, response) {
            (Step::FindCoordinator | Step::FindGroup, found) => self.found(context, step, found),
            (Step::Identify, Response::InitProducerId(response)) => {
                context.identity.become_known(response.producer_id, response.producer_epoch);
                self.is_in_doubt = false;
                self.phase = match self.phase {
                    Phase::Initializing => Phase::Ready(None),
                    Phase::Renewing(ended) => Phase::Ready(Some(ended)),
                    Phase::New | Phase::Ready(_) | Phase::Open | Phase::Ending(_) => return,
                };
                self.is_v2 = context.cluster.transaction_version() >= 2;
            }
            (Step::AddPartitions, _) => {
                self.is_confirmed = true;
                self.added.append(&mut self.adding);
            }
            (Step::AddOffsets, _) => {
                self.is_confirmed = true;
                self.offsets.front_mut().into_iter().for_each(|front| front.is_added = true);
            }
            (Step::CommitOffsets, _) => {
                let done = self.offsets.pop_front();
                self.sent_offsets.extend(done.map(|done| (done.number, Ok(()))));
            }
            (Step::End(_), Response::EndTxn(response)) => {
                if self.is_v2 && response.producer_id >= 0 {
                    context.identity.become_known(response.producer_id, response.producer_epoch);
                }
                self.ended(context.identity);
            }
            // `read` rejects any other response.
            (Step::Identify | Step::End(_), _) => {}
        }
    }

    fn found(&mut self, context: Context<'_>, step: Step, response: &Response) {
        let Response::FindCoordinator(response) = response else { return };
        let Ok(node) = coordinator(response) else { return };
        if !context.cluster.has_broker(node) {
            context.cluster.refresh_soon(context.now);
            return self.back_off(context, ErrorCode::COORDINATOR_NOT_AVAILABLE);
        }
        match (step, self.offsets.front()) {
            (Step::FindGroup, front) => {
                self.group_coordinator = front.map(|offsets| (offsets.group.group_id.clone(), node));
            }
            _ => self.coordinator = Some(node),
        }
    }

    pub(super) fn ended(&mut self, identity: &Identity) {
        let Phase::Ending(ending) = self.phase else { return };
        let is_spent = matches!(identity, Identity::Spent(..));
        self.phase = if is_spent { Phase::Renewing(ending) } else { Phase::Ready(Some(ending)) };
        for offsets in std::mem::take(&mut self.offsets) {
            self.sent_offsets.push_back((offsets.number, Err(TransactionError::aborted())));
        }
        self.added.clear();
        self.pending.clear();
        self.adding.clear();
        (self.is_started, self.is_confirmed) = (false, false);
        self.error = None;
    }

    fn on_error(&mut self, context: Context<'_>, step: Step, code: ErrorCode, message: Option<String>) {
        self.pending.append(&mut self.adding);
        match code {
            // The request that should have started the transaction got no response, and has not taken effect. It may
            // still arrive, so the next transaction needs a new epoch.
            ErrorCode::INVALID_TXN_STATE if step == Step::End(Ending::Abort) && !self.is_v2 && !self.is_confirmed => {
                types::mark!("abort-of-unconfirmed-transaction");
                let (id, epoch) = context.identity.pair();
                *context.identity = Identity::Spent(id, epoch);
                self.ended(context.identity);
            }
            // The coordinator aborted it after its timeout. It accepts an abort and returns the next epoch.
            ErrorCode::INVALID_TXN_STATE if step == Step::End(Ending::Commit) && self.is_v2 => {
                let reason =
                    format!("the coordinator aborted the transaction (transaction.timeout.ms={})", self.timeout_ms);
                self.fail(code, Some(reason), true);
            }
            ErrorCode::NOT_COORDINATOR
            | ErrorCode::COORDINATOR_NOT_AVAILABLE
            | ErrorCode::REQUEST_TIMED_OUT
            | ErrorCode::NETWORK_EXCEPTION => {
                match step {
                    Step::CommitOffsets | Step::FindGroup => self.group_coordinator = None,
                    _ => self.coordinator = None,
                }
                self.back_off(context, code);
            }
            _ if is_transient(code) || code == ErrorCode::OPERATION_NOT_ATTEMPTED => self.back_off(context, code),
            // Older coordinators have no separate code for fencing.
            ErrorCode::INVALID_PRODUCER_EPOCH => self.fail(ErrorCode::PRODUCER_FENCED, message, false),
            ErrorCode::TRANSACTION_ABORTABLE
            | ErrorCode::TOPIC_AUTHORIZATION_FAILED
            | ErrorCode::GROUP_AUTHORIZATION_FAILED
            | ErrorCode::FENCED_INSTANCE_ID
            | ErrorCode::UNKNOWN_MEMBER_ID
            | ErrorCode::ILLEGAL_GENERATION
            | ErrorCode::STALE_MEMBER_EPOCH
            | ErrorCode::OFFSET_METADATA_TOO_LARGE
            | ErrorCode::UNKNOWN_PRODUCER_ID => {
                let is_open = matches!(self.phase, Phase::Open | Phase::Ending(Ending::Commit));
                self.fail(code, message, is_open);
            }
            ErrorCode::INVALID_TXN_STATE | ErrorCode::UNSUPPORTED_FOR_MESSAGE_FORMAT => self.fail(code, message, false),
            // An abort undoes whatever these requests did. After a failed EndTxn, the outcome is unknown.
            _ => {
                let may_abort =
                    matches!(step, Step::AddPartitions | Step::AddOffsets | Step::FindGroup | Step::CommitOffsets);
                self.fail(code, message, may_abort);
            }
        }
    }

    fn back_off(&mut self, context: Context<'_>, code: ErrorCode) {
        let wait_ms = context.cluster.backoff_ms(self.failed);
        // This resolves quickly, and affects every transaction that closely follows another.
        let is_brief = code == ErrorCode::CONCURRENT_TRANSACTIONS;
        self.not_before = context.now.plus_ms(if is_brief { wait_ms.min(CONCURRENT_WAIT_MS) } else { wait_ms });
        self.failed += 1;
    }
}

/// The error in a response, if any.
fn read(response: &Response, step: Step) -> (ErrorCode, Option<String>) {
    let first = |codes: &mut dyn Iterator<Item = ErrorCode>| {
        // OPERATION_NOT_ATTEMPTED only results from another partition's error, so prefer that.
        codes.filter(|code| !code.is_ok()).min_by_key(|code| *code == ErrorCode::OPERATION_NOT_ATTEMPTED)
    };
    let code = match (step, response) {
        (Step::FindCoordinator | Step::FindGroup, Response::FindCoordinator(response)) => {
            return match coordinator(response) {
                Ok(_) => (ErrorCode::NONE, None),
                Err(refused) => (refused.code, refused.message),
            };
        }
        (Step::Identify, Response::InitProducerId(response)) => response.error_code,
        (Step::AddPartitions, Response::AddPartitionsToTxn(response)) => {
            let topics = response.results_by_topic_v3_and_below.iter();
            let mut codes =
                topics.flat_map(|topic| &topic.results_by_partition).map(|one| ErrorCode(one.partition_error_code));
            first(&mut codes).unwrap_or_default()
        }
        (Step::AddOffsets, Response::AddOffsetsToTxn(response)) => response.error_code,
        (Step::CommitOffsets, Response::TxnOffsetCommit(response)) => {
            let mut codes = response.topics.iter().flat_map(|topic| &topic.partitions).map(|one| one.error_code);
            first(&mut codes).unwrap_or_default()
        }
        (Step::End(_), Response::EndTxn(response)) => response.error_code,
        _ => ErrorCode::UNKNOWN_SERVER_ERROR,
    };
    (code, None)
}
