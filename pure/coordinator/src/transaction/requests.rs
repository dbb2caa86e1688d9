//! Dispatches commands, and handles InitProducerId, AddPartitionsToTxn, transaction verification and EndTxn.

use super::command::{AddPartitions, Command, EPOCH_MAX, End, Init, NamedPartition, Reply};
use super::state::{InitError, Metadata, State};
use super::{Coordinator, Decision, Timer, Transaction, Waiting, records};
use crate::machine::{Producer, Token};
use types::{ErrorCode, Now, ProducerId, Text};

/// How long a request waits for the previous transaction to complete before it fails with CONCURRENT_TRANSACTIONS.
const WAIT_MS: u64 = 5_000;
/// The most requests that may wait for one transactional id.
const WAITING_MAX: usize = 32;

impl Coordinator {
    pub(super) fn decide_on(&mut self, now: Now, token: Token, command: Command, out: &mut Decision) {
        let id = match &command {
            Command::Init(Init { id, .. })
            | Command::AddPartitions(AddPartitions { id, .. })
            | Command::Verify(AddPartitions { id, .. })
            | Command::End(End { id, .. })
            | Command::Describe { id } => id.clone(),
            Command::List(list) => return out.replies.push((token, Reply::List(self.list(now, list)))),
            Command::Find { prefix } => return out.replies.push((token, Reply::Find(Ok(self.find(prefix))))),
            Command::Delete(delete) => return self.delete(now, token, delete, out),
        };
        if id.is_empty() {
            return out.now_replies.push((token, command.refuse(ErrorCode::INVALID_REQUEST)));
        }
        if self.must_wait(&id, &command) {
            return self.wait(now, token, &id, command, out);
        }
        match &command {
            Command::Init(init) => self.init(now, token, init, out),
            Command::AddPartitions(add) => self.add_partitions(now, token, add, out),
            Command::Verify(verify) => out.replies.push((token, Reply::Verify(self.verify(verify)))),
            Command::End(end) => self.end(now, token, end, out),
            Command::Describe { .. } => out.replies.push((token, Reply::Describe(self.describe(&id)))),
            Command::List(_) | Command::Find { .. } | Command::Delete(_) => unreachable!("it was handled above"),
        }
    }

    /// Whether a state change or the completion of a transaction is still in progress for this transactional id.
    fn must_wait(&self, id: &Text, command: &Command) -> bool {
        let is_busy = |known: &Transaction| known.uncommitted > 0 || known.metadata.state.is_decided();
        // A change within the open transaction cannot remove these partitions, and the reply waits for its commit anyway.
        let is_verified = |Transaction { metadata, .. }: &Transaction| {
            matches!(command, Command::Verify(it) if it.partitions.is_subset(&metadata.partitions))
                && metadata.state == State::Ongoing
        };
        let known = self.transactions.get(id).filter(|_| !matches!(command, Command::Describe { .. }));
        known.is_some_and(|known| is_busy(known) && !is_verified(known))
    }

    fn wait(&mut self, now: Now, token: Token, id: &Text, command: Command, out: &mut Decision) {
        let is_patient = match &command {
            Command::AddPartitions(add) | Command::Verify(add) => add.is_patient,
            _ => true,
        };
        let known = self.transactions.get_mut(id).expect("the awaited request exists");
        if !is_patient || known.waiting.len() >= WAITING_MAX {
            return out.now_replies.push((token, command.refuse(ErrorCode::CONCURRENT_TRANSACTIONS)));
        }
        let until = now.at.plus_ms(WAIT_MS);
        known.waiting.push(Waiting { token, command, until });
        self.timers.insert((until, Timer::WaitExpired(id.clone(), token)));
    }

    pub(super) fn give_up_waiting(&mut self, id: &Text, token: Token, out: &mut Decision) {
        let Some(known) = self.transactions.get_mut(id) else { return };
        if let Some(at) = known.waiting.iter().position(|waiting| waiting.token == token) {
            let waiting = known.waiting.remove(at);
            out.now_replies.push((token, waiting.command.refuse(ErrorCode::CONCURRENT_TRANSACTIONS)));
        }
    }

    /// Handles InitProducerId, from a new producer or one recovering from an error. An open transaction is aborted
    /// first.
    fn init(&mut self, now: Now, token: Token, init: &Init, out: &mut Decision) {
        let mut refuse = |error| out.now_replies.push((token, Reply::Init(Err(error))));
        if init.timeout_ms <= 0 || init.timeout_ms > self.config.timeout_max_ms {
            return refuse(ErrorCode::INVALID_TRANSACTION_TIMEOUT);
        }
        let known = self.transactions.get(&init.id).map(|known| known.metadata.clone());
        let fenced = (token, Reply::Init(Err(ErrorCode::PRODUCER_FENCED)));
        if let (Some(expected), Some(known)) = (init.expected, &known)
            && !known.may_be(expected)
        {
            out.replies.push(fenced);
            return self.confirm_leadership(out, &init.id);
        }
        if let Some(open) = known.as_ref().filter(|known| known.state == State::Ongoing) {
            if init.expected.is_some_and(|expected| expected.epoch != open.producer.epoch) {
                out.replies.push(fenced);
                return self.confirm_leadership(out, &init.id);
            }
            let aborted = if init.expected.is_some() { open.renewed(now.wall) } else { open.fenced(now.wall) };
            self.change(out, &init.id, aborted);
            return self.wait(now, token, &init.id, Command::Init(init.clone()), out);
        }
        let first = match (known, init.fresh) {
            (Some(known), _) => known,
            (None, Some(fresh)) => Metadata::new(fresh, now.wall),
            (None, None) => return out.now_replies.push((token, Reply::WantsProducerId)),
        };
        match first.initialized(init.timeout_ms, init.expected, init.fresh, now.wall) {
            Ok(next) => {
                let new = || Transaction::new(first);
                let id = init.id.detached();
                self.transactions.entry(id.clone()).or_insert_with(new).client = init.client.detached();
                out.replies.push((token, Reply::Init(Ok(next.producer))));
                self.change(out, &id, next);
            }
            Err(InitError::WantsProducerId) => out.now_replies.push((token, Reply::WantsProducerId)),
            Err(InitError::Refused(error)) => {
                out.replies.push((token, Reply::Init(Err(error))));
                self.confirm_leadership(out, &init.id);
            }
        }
    }

    /// The metadata of the transactional id, if this producer id and epoch are current.
    fn of(&self, id: &Text, producer: Producer) -> Result<&Metadata, ErrorCode> {
        let known = self.transactions.get(id).map(|known| &known.metadata);
        let known = known.filter(|known| known.producer.id == producer.id);
        match known.ok_or(ErrorCode::INVALID_PRODUCER_ID_MAPPING)? {
            known if known.producer.epoch == producer.epoch => Ok(known),
            _ => Err(ErrorCode::PRODUCER_FENCED),
        }
    }

    fn add_partitions(&mut self, now: Now, token: Token, add: &AddPartitions, out: &mut Decision) {
        let known = match self.of(&add.id, add.producer) {
            Ok(known) => known,
            Err(error) => {
                out.replies.push((token, Reply::AddPartitions(error)));
                return self.confirm_leadership(out, &add.id);
            }
        };
        if known.state != State::Ongoing || !add.partitions.is_subset(&known.partitions) {
            let partitions = add.partitions.iter().map(|(topic, index)| (topic.detached(), *index)).collect();
            let next = known.with_partitions(&partitions, add.bumps_epoch, now.wall);
            self.change(out, &add.id, next);
        } else {
            self.confirm_leadership(out, &add.id);
        }
        if let (Some(known), Some(connection)) = (self.transactions.get_mut(&add.id), add.connection) {
            known.note_connection(connection);
        }
        out.replies.push((token, Reply::AddPartitions(ErrorCode::NONE)));
    }

    fn verify(&self, verify: &AddPartitions) -> Result<Vec<(NamedPartition, ErrorCode)>, ErrorCode> {
        let known = self.of(&verify.id, verify.producer)?;
        let error = |place: &NamedPartition| match known.partitions.contains(place) {
            true => ErrorCode::NONE,
            false => ErrorCode::TRANSACTION_ABORTABLE,
        };
        Ok(verify.partitions.iter().map(|place| (place.clone(), error(place))).collect())
    }

    /// Handles EndTxn. A retry after a lost response gets the same response.
    fn end(&mut self, now: Now, token: Token, end: &End, out: &mut Decision) {
        if self.transactions.get_mut(&end.id).is_some_and(|known| !known.admit_end(end)) {
            return out.now_replies.push((token, Reply::ReplacedConnection));
        }
        let respond = |result| (token, Reply::End(result));
        match self.may_end(end) {
            Ok(()) => {}
            // A timeout used up the last epoch, and the timer had no producer id to continue with.
            Err(Ok(producer)) if end.bumps_epoch && !end.commit && producer.epoch > EPOCH_MAX => {
                let Some(next_id) = end.fresh else { return out.now_replies.push((token, Reply::WantsProducerId)) };
                let next = Metadata { next_id, ..self.transactions[&end.id].metadata.clone() }.completed(now.wall);
                out.replies.push(respond(Ok(next.producer)));
                return self.change(out, &end.id, next);
            }
            Err(response) => {
                out.replies.push(respond(response));
                return self.confirm_leadership(out, &end.id);
            }
        }
        let known = &self.transactions[&end.id].metadata;
        let next_id = match (end.bumps_epoch && known.is_exhausted(), end.fresh) {
            (true, None) => return out.now_replies.push((token, Reply::WantsProducerId)),
            (true, Some(fresh)) => fresh,
            (false, _) => ProducerId::NONE,
        };
        let next = known.decided(end.commit, end.bumps_epoch, next_id, now.wall);
        out.replies.push(respond(Ok(next.producer_after())));
        self.change(out, &end.id, next);
    }

    /// `Ok` if there is a transaction to end. Otherwise the error holds the response to send.
    fn may_end(&self, end: &End) -> Result<(), Result<Producer, ErrorCode>> {
        let Some(known) = self.transactions.get(&end.id).map(|known| &known.metadata) else {
            return Err(Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING));
        };
        let is_completed = matches!(known.state, State::CompleteCommit | State::CompleteAbort);
        let is_repeated = end.bumps_epoch && is_completed && known.is_repeated_end(end.producer);
        if let Err(error) = self.of(&end.id, end.producer)
            && !is_repeated
        {
            return Err(Err(error));
        }
        let was_committed = known.state == State::CompleteCommit;
        let ends = match known.state {
            State::Ongoing => true,
            State::CompleteCommit | State::CompleteAbort if is_repeated || !end.bumps_epoch => {
                let result = match was_committed == end.commit {
                    true => Ok(known.producer),
                    false => Err(ErrorCode::INVALID_TXN_STATE),
                };
                return Err(result);
            }
            // No transaction is open. With an epoch per transaction, an abort still bumps it: the producer may not know
            // the outcome of its requests.
            _ => end.bumps_epoch && !end.commit,
        };
        if ends { Ok(()) } else { Err(Err(ErrorCode::INVALID_TXN_STATE)) }
    }

    /// Rewrites the current state. Committing that record proves that this node is still the coordinator.
    fn confirm_leadership(&mut self, out: &mut Decision, id: &Text) {
        match self.transactions.get(id).map(|known| known.metadata.clone()) {
            Some(same) => self.change(out, id, same),
            None => out.records.push(records::tombstone(id)),
        }
    }
}
