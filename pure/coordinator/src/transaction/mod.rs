//! The transaction coordinator for one partition of `__transaction_state`. It tracks the producer, partitions and
//! outcome of each transactional id, and `machine.rs` describes how the broker drives it.
//!
//! A transaction writes to several partitions, and must commit in all of them or in none, even if its producer or this
//! coordinator fails halfway. Each partition learns the outcome from a *marker* in its log, which cannot be undone. So
//! the outcome is first committed to the coordinator's own log, and only then are the markers written. Whichever
//! coordinator replays that record writes the same markers, until every partition has one.
//!
//! # Example
//!
//! | Event | Record | Once it is committed |
//! |---|---|---|
//! | The producer adds `a-0` and `b-0` | `Ongoing` | Their leaders accept the producer's records. |
//! | It requests the commit | `PrepareCommit` | It gets its response, and the markers are sent. |
//! | The coordinator fails after the marker of `a-0` | | Its successor sends both markers again. |
//! | Both markers are written | `CompleteCommit` | The next transaction may begin. |
//!
//! Between the last two records, a request for the same transactional id waits for up to five seconds or fails with
//! `CONCURRENT_TRANSACTIONS`. Otherwise a late marker could end the next transaction. A transaction that times out, or
//! whose id a new producer initializes, is aborted in the same way, with a higher epoch that fences the old producer.
//!
//! A deposed coordinator may have stale state, and producers act on being told that they committed or are fenced. So
//! each such reply waits until a record is committed, even one that changes nothing. The producer is therefore
//! redirected, whereas a Kafka coordinator that has just been replaced can refuse a commit with `INVALID_TXN_STATE`.

mod admin;
pub mod command;
mod completion;
mod config;
mod connections;
mod expiry;
mod records;
mod requests;
mod state;
#[cfg(test)]
mod tests;

pub use crate::machine::{Corrupt, Note, Producer, Record, Token};
pub use admin::Counts;
pub use command::{Command, NamedPartition, Reply};
pub use config::Config;
pub use connections::{ConnectionId, SavedConnections};
pub use state::State;

use crate::holdings::{Growth, Holdings};
use crate::machine::{self, Machine};
use state::Metadata;
use std::collections::{BTreeMap, BTreeSet};
use types::{ErrorCode, Instant, LeaderEpoch, Now, ProducerId, Text, Timestamp};

/// The delay before a failed append is retried.
const RETRY_MS: u64 = 100;
/// A transactional id with its slot in the map and its client's name.
const ID_BYTES: usize = 2 * size_of::<Transaction>() + 192;
/// The first node of a transaction's set of partitions, and each partition.
const OPEN_BYTES: usize = 640;
const PARTITION_BYTES: usize = 128;

pub type Decision = machine::Decision<Coordinator>;

/// A continuation that runs after a commit or after markers are written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// A state change of this transactional id is committed.
    Stored(Text),
    /// The markers of this producer's transaction are in all its partitions.
    Marked(Text, Producer),
}

/// A request to write transaction markers, retried until each partition has one or is deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MarkerRequest {
    pub id: Text,
    pub producer: Producer,
    pub commit: bool,
    pub coordinator_epoch: LeaderEpoch,
    /// The transaction's records have an older producer epoch than the markers.
    pub bumped_epoch: bool,
    pub partitions: BTreeSet<NamedPartition>,
}

/// An in-memory change to revert if the decision's records cannot be appended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Undo {
    Changed(Text),
    /// No client retries this, so the coordinator does.
    Completed(Text),
}

struct Transaction {
    metadata: Metadata,
    /// The pending state, whose record is being appended.
    next: Option<Metadata>,
    /// The number of records that are not committed yet.
    uncommitted: usize,
    /// The requests that wait for a change to commit, oldest first.
    waiting: Vec<Waiting>,
    /// The newest connection on which the current producer epoch has added partitions; see `connections`.
    newest_connection: ConnectionId,
    /// The producer's client id and address, for diagnostics.
    client: Text,
    /// The start time of the open transaction, and when a scan first saw it.
    seen_open: Option<(Timestamp, Instant)>,
}

impl Transaction {
    fn new(metadata: Metadata) -> Transaction {
        Transaction {
            metadata,
            next: None,
            uncommitted: 0,
            waiting: Vec::new(),
            newest_connection: ConnectionId::default(),
            client: Text::default(),
            seen_open: None,
        }
    }

    /// Applies a state change whose record was appended.
    fn apply(&mut self, next: Metadata) {
        if next.producer != self.metadata.producer {
            self.newest_connection = ConnectionId::default();
        }
        self.metadata = next;
    }
}

struct Waiting {
    token: Token,
    command: Command,
    /// When the request fails with CONCURRENT_TRANSACTIONS.
    until: Instant,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    /// The scan for timed-out transactions.
    TimedOut,
    /// The scan for expired transactional ids.
    Expired,
    /// Retries appending a transaction's completion.
    Complete(Text),
    /// A waiting request has timed out.
    WaitExpired(Text, Token),
}

#[derive(Default)]
pub struct Coordinator {
    config: Config,
    transactions: BTreeMap<Text, Transaction>,
    /// The ids whose transaction has begun and not completed.
    open: BTreeSet<Text>,
    /// The last id that the scan for expired ones has visited, while it is running.
    expiry_cursor: Option<Text>,
    holdings: Holdings,
    timers: BTreeSet<(Instant, Timer)>,
    epoch: LeaderEpoch,
    /// Empty once the log has been replayed.
    saved_connections: SavedConnections,
}

impl Coordinator {
    #[must_use]
    pub fn new(config: Config) -> Coordinator {
        Coordinator { config, ..Coordinator::default() }
    }

    /// Applies to later decisions.
    pub fn configure(&mut self, config: Config) {
        self.config = config;
    }

    /// The time in the PrepareCommit or PrepareAbort record of a transaction that awaits its markers.
    #[must_use]
    pub fn decided_at(&self, id: &Text) -> Option<Timestamp> {
        let metadata = &self.transactions.get(id)?.metadata;
        metadata.state.is_decided().then_some(metadata.updated_at)
    }

    /// Updates the indexes after the record of an id was replayed.
    fn index(&mut self, id: &Text) {
        let mut known = self.transactions.get_mut(id);
        let state = known.as_ref().map(|known| known.metadata.state);
        if let Some(known) = known.as_mut().filter(|_| state != Some(State::Ongoing)) {
            known.seen_open = None;
        }
        let is_open = state.is_some_and(|state| state == State::Ongoing || state.is_decided());
        let bytes = known.map(|known| ID_BYTES + 2 * id.len() + known.metadata.partitions.len() * PARTITION_BYTES);
        self.holdings.set(id, bytes.map(|bytes| bytes + if is_open { OPEN_BYTES } else { 0 }));
        if !is_open {
            self.open.remove(id);
        } else if !self.open.contains(id) {
            self.open.insert(id.detached());
        }
    }

    /// Writes the record of a state change, which takes effect on replay.
    fn change(&mut self, out: &mut Decision, id: &Text, next: Metadata) {
        out.records.push(records::record(id, &next, self.config.version > 0));
        out.next.push(Next::Stored(id.clone()));
        out.undo.push(Undo::Changed(id.clone()));
        let transaction = self.transactions.get_mut(id).expect("the caller has found it");
        transaction.next = Some(next);
        transaction.uncommitted += 1;
    }
}

impl Machine for Coordinator {
    const KIND: &'static str = "transactional id";

    type Command = Command;
    type Reply = Reply;
    type Undo = Undo;
    type Next = Next;
    type Wish = MarkerRequest;

    fn next_wake(&self) -> Option<Instant> {
        self.timers.first().map(|(at, _)| *at)
    }

    fn replay(
        &mut self,
        _of: Option<ProducerId>,
        key: &bytes::Bytes,
        value: Option<&bytes::Bytes>,
    ) -> Result<(), Corrupt> {
        let Some(id) = records::read_key(key)? else { return Ok(()) };
        if let Some(value) = value {
            match self.transactions.get_mut(&id).and_then(|known| Some((known.next.take()?, known))) {
                Some((next, known)) => known.apply(next),
                None => {
                    self.transactions.insert(id.clone(), Transaction::new(records::read_value(&id, value)?));
                }
            }
        } else {
            self.transactions.remove(&id);
        }
        self.index(&id);
        Ok(())
    }

    fn holdings(&self) -> Option<&Holdings> {
        Some(&self.holdings)
    }

    fn growth<'a>(&self, command: &'a Command) -> Option<Growth<'a>> {
        let Command::Init(init) = command else { return None };
        // Without a producer id, the command only asks for one and is repeated.
        (init.fresh.is_some() && !self.transactions.contains_key(&init.id)).then(|| Growth::Name(init.id.as_str()))
    }

    fn end_transaction(&mut self, _producer: ProducerId, _commit: bool) {}

    fn loaded(&mut self, now: Now, epoch: LeaderEpoch) -> Decision {
        self.epoch = epoch;
        self.apply_saved_connections();
        self.timers.insert((now.at.plus_ms(self.config.abort_interval_ms), Timer::TimedOut));
        self.timers.insert((now.at.plus_ms(self.config.expiration_interval_ms), Timer::Expired));
        let mut out = Decision::default();
        // The replayed outcomes may not be committed yet.
        for (id, known) in self.transactions.iter_mut().filter(|(_, known)| known.metadata.state.is_decided()) {
            known.uncommitted = 1;
            out.next.push(Next::Stored(id.clone()));
        }
        out
    }

    fn unloaded(&mut self) -> Vec<(Token, Reply)> {
        (self.open, self.holdings) = Default::default();
        let all = std::mem::take(&mut self.transactions).into_values().flat_map(|known| known.waiting);
        all.map(|waiting| (waiting.token, waiting.command.refuse(ErrorCode::NOT_COORDINATOR))).collect()
    }

    fn decide(&mut self, now: Now, token: Token, command: Command) -> Decision {
        let mut out = Decision::default();
        self.decide_on(now, token, command, &mut out);
        out
    }

    fn tick(&mut self, now: Now) -> Decision {
        let mut out = Decision::default();
        while out.records.is_empty()
            && let Some((at, _)) = self.timers.first()
            && *at <= now.at
            && let Some((_, timer)) = self.timers.pop_first()
        {
            match timer {
                Timer::TimedOut => self.abort_timed_out(now, &mut out),
                Timer::Expired => self.expire(now, &mut out),
                Timer::Complete(id) => self.complete(now, &id, &mut out),
                Timer::WaitExpired(id, token) => self.give_up_waiting(&id, token, &mut out),
            }
        }
        out
    }

    fn go_on(&mut self, now: Now, next: Next) -> Decision {
        let mut out = Decision::default();
        match next {
            Next::Stored(id) => self.stored(now, &id, &mut out),
            Next::Marked(id, producer) => {
                if self.transactions.get(&id).is_some_and(|known| known.metadata.producer == producer) {
                    self.complete(now, &id, &mut out);
                }
            }
        }
        out
    }

    fn failed(&mut self, now: Now, decision: Decision, append: ErrorCode) -> Decision {
        let mut out = Decision { now_replies: decision.now_replies, ..Decision::default() };
        let refused = decision.replies.into_iter().map(|(token, reply)| (token, reply.refused(append)));
        out.now_replies.extend(refused);
        for undo in decision.undo {
            match undo {
                Undo::Changed(id) => self.on_append_failed(&id, append, &mut out),
                Undo::Completed(id) => drop(self.timers.insert((now.at.plus_ms(RETRY_MS), Timer::Complete(id)))),
            }
        }
        out
    }

    fn refused(reply: Reply, append: ErrorCode) -> Reply {
        reply.refused(append)
    }
}
