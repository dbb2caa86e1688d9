//! Loads, verifies and writes the state of a share partition through the share coordinator.
//!
//! One command is in flight per partition, so the acknowledgements that arrive meanwhile share the next write.

use super::hosted::Hosted;
use super::partition::SharePartition;
use super::{HostedId, Shares, leader, lineage};
use crate::context::Context;
use crate::interface::Level;
use crate::interface::operation::{Outcome, ReplyTo};
use crate::replicas::Replicas;
use coordinator::share_state::{Command, Extension, Failure, Op, Reply, State, UNINITIALIZED_OFFSET};
use metadata::Refused;
use metadata::config::{OffsetReset, ShareDelivery};
use replica::{Isolation, OffsetSpec, Replica};
use std::ops::Range;
use types::{ErrorCode, Instant, LeaderEpoch, Offset, Timestamp, TopicPartition};

/// The pause after a failed command. Fetches get a fatal error for as long.
const RETRY_MS: u64 = 100;

#[derive(Default)]
pub(super) struct Storage {
    state_epoch: i32,
    /// What the loaded state says about its group.
    pub has_safe_defaults: bool,
    /// The offsets whose stored state the next write discards, because the log has lost their records.
    rewind: Option<Range<Offset>>,
    in_flight: Option<InFlight>,
    needs_verification: bool,
    /// The acknowledgements that the next write confirms.
    unwritten: Vec<ReplyTo>,
    retry_at: Option<Instant>,
    load_failure: Option<Refused>,
    /// Since when commands fail, and the last error.
    pub failing: Option<(Instant, ErrorCode)>,
}

enum InFlight {
    Read,
    Verification,
    Write(Vec<ReplyTo>),
}

impl Storage {
    pub fn confirm_with_next_write(&mut self, to: ReplyTo) {
        self.unwritten.push(to);
    }

    /// The group's offsets may have been reset while a session of a former member kept the partition in memory. Members
    /// that join after a reset have new sessions, so each new session has the state epoch checked before it gets records.
    pub fn require_verification(&mut self) {
        self.needs_verification = true;
    }

    pub fn is_verifying(&self) -> bool {
        self.needs_verification || matches!(self.in_flight, Some(InFlight::Verification))
    }

    pub fn is_busy(&self) -> bool {
        self.in_flight.is_some()
    }

    pub fn load_failure(&self) -> Option<&Refused> {
        self.load_failure.as_ref()
    }

    pub fn retry_at(&self) -> Option<Instant> {
        self.retry_at
    }

    pub fn fail_all(&mut self, context: &mut Context, why: &Refused) {
        if let Some(InFlight::Write(writing)) = self.in_flight.take() {
            fail(context, writing, why);
        }
        fail(context, std::mem::take(&mut self.unwritten), why);
    }

    fn retry_later(&mut self, now: Instant, code: ErrorCode) {
        self.retry_at = Some(now.plus_ms(RETRY_MS));
        self.failing = Some((self.failing.map_or(now, |(since, _)| since), code));
    }
}

impl Hosted {
    pub fn read_config(&self, context: &Context) -> ShareDelivery {
        let (group, has_safe_defaults) = (&self.key.group, self.storage.has_safe_defaults);
        ShareDelivery::of(&context.image, &context.settings.values, group, has_safe_defaults, self.key.partition.topic)
    }

    pub fn next_state_command(&mut self, context: &Context, replica: &Replica) -> Option<Command> {
        let now = context.now.at;
        if self.state.is_none() && self.is_unused(now) {
            return None;
        }
        let (storage, leader_epoch) = (&mut self.storage, self.leader_epoch);
        if storage.in_flight.is_some() || storage.load_failure.is_some() || storage.retry_at.is_some_and(|at| at > now)
        {
            return None;
        }
        let end = self.state.as_ref().map(SharePartition::in_flight_end);
        let (in_flight, op) = match self.state.as_mut().map(SharePartition::begin_write) {
            None => (InFlight::Read, Op::Read { leader_epoch }),
            Some(Some(changes)) => {
                let lineage = end.filter(|_| context.image.has_safe_queues()).and_then(|end| lineage::of(replica, end));
                let rewind_to = storage.rewind.as_ref().map(|lost| lost.start);
                let state = State {
                    state_epoch: storage.state_epoch,
                    leader_epoch,
                    start_offset: changes.start_offset,
                    delivery_complete_count: changes.delivery_complete_count,
                    batches: changes.batches,
                    extension: Extension { lineage, rewind_to, ..Extension::default() },
                };
                (InFlight::Write(std::mem::take(&mut storage.unwritten)), Op::Write(state))
            }
            Some(None) if storage.needs_verification => (InFlight::Verification, Op::Summarize),
            Some(None) => return None,
        };
        storage.needs_verification &= matches!(in_flight, InFlight::Write(_));
        (storage.in_flight, storage.retry_at) = (Some(in_flight), None);
        Some(Command { key: self.key.clone(), op })
    }

    /// An error means that the state in memory is outdated.
    fn state_replied(&mut self, context: &mut Context, replicas: &mut Replicas, reply: Reply) -> Result<(), Refused> {
        let since = leader(replicas, self.key.partition)?.leader_since().unwrap_or(context.now.at);
        let in_flight = self.storage.in_flight.take().expect("each command has one reply");
        match &reply {
            Ok(_) => self.storage.failing = None,
            Err(failure) => self.storage.retry_later(context.now.at, failure.code),
        }
        let fatal = reply.as_ref().err().and_then(fatal_error);
        match (in_flight, &mut self.state) {
            (InFlight::Write(acknowledgements), Some(state)) => {
                state.end_write(reply.is_ok());
                if reply.is_ok() {
                    context.done.extend(acknowledgements.into_iter().map(|to| (to, Outcome::Changed)));
                } else {
                    let message = "the share coordinator has not confirmed the acknowledgements";
                    let unavailable = Refused::new(ErrorCode::COORDINATOR_NOT_AVAILABLE, message);
                    fail(context, acknowledgements, fatal.as_ref().unwrap_or(&unavailable));
                }
                if let Some(fatal) = fatal {
                    // Loading again at once could fail in the same way forever.
                    self.storage.fail_all(context, &fatal);
                    (self.state, self.storage.load_failure) = (None, Some(fatal));
                }
                Ok(())
            }
            (InFlight::Verification, Some(state)) => {
                let own = (self.storage.state_epoch, state.start_offset());
                match reply {
                    // Another start offset in the same epoch: the group was deleted and created again.
                    Ok(Some(stored)) if (stored.state_epoch, stored.start_offset) != own => {
                        return Err(Refused::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, "the group's offsets were reset"));
                    }
                    Ok(_) => {}
                    Err(_) => self.storage.require_verification(),
                }
                fatal.map_or(Ok(()), Err)
            }
            (InFlight::Read, _) | (_, None) => {
                self.storage.load_failure = fatal;
                if let Ok(Some(stored)) = reply {
                    self.load(context, replicas, since, stored);
                }
                Ok(())
            }
        }
    }

    /// `since` is the beginning of this leader's term.
    fn load(&mut self, context: &Context, replicas: &mut Replicas, since: Instant, mut stored: State) {
        self.storage.state_epoch = stored.state_epoch;
        self.storage.has_safe_defaults = stored.extension.has_safe_defaults;
        let (config, earlier) = (self.read_config(context), self.earlier.take());
        self.storage.rewind = lost_offsets(context, replicas, self.key.partition, &stored);
        if stored.start_offset > UNINITIALIZED_OFFSET {
            if let Some(lost) = &self.storage.rewind {
                stored.truncate(lost.start);
            }
            // A record was released before this term, or its back-off has passed, or `earlier` has it.
            let mut state = SharePartition::load(config, since, stored.start_offset, &stored.batches);
            earlier.iter().for_each(|earlier| state.resume_back_offs(earlier));
            if self.storage.rewind.is_some() {
                state.require_write();
            }
            self.state = Some(state);
            return;
        }
        match reset_offset(context, replicas, self.key.partition, config.offset_reset) {
            Ok(start_offset) => self.state = Some(SharePartition::new(config, start_offset)),
            Err(code) => self.storage.retry_later(context.now.at, code),
        }
    }
}

impl Shares {
    pub fn state_replied(&mut self, context: &mut Context, replicas: &mut Replicas, id: HostedId, reply: Reply) {
        let Some(hosted) = self.hosted.get_mut(&id) else { return };
        let is_written = reply.is_ok() && matches!(hosted.storage.in_flight, Some(InFlight::Write(_)));
        if let Some(lost) = hosted.storage.rewind.take_if(|_| is_written) {
            self.counters.rewound = self.counters.rewound.saturating_add(lost.end.minus(lost.start).unsigned_abs());
            let (group, source) = (&hosted.key.group, context.title(hosted.key.partition));
            let text = format!(
                "share group {group:?} was at offset {} of {source}, which has lost its records from offset {} on; the \
                 group receives the new records at those offsets",
                lost.end, lost.start
            );
            context.log_partition(hosted.key.partition, Level::Warn, text);
        }
        match hosted.state_replied(context, replicas, reply) {
            Ok(()) => self.advance(context, replicas, id),
            Err(refused) => self.evict(context, replicas, id, &refused),
        }
    }
}

/// The offsets that have state although the log has lost their records. Kafka's coordinator could not discard it.
fn lost_offsets(
    context: &Context,
    replicas: &mut Replicas,
    partition: TopicPartition,
    stored: &State,
) -> Option<Range<Offset>> {
    let replica = leader(replicas, partition).ok().filter(|_| context.image.has_safe_queues())?;
    let had_unclean_election = context.image.partition(partition)?.unclean_epoch != LeaderEpoch::NONE;
    lineage::divergence(replica, stored, had_unclean_election).map(|first| first..stored.end_offset())
}

fn reset_offset(
    context: &Context,
    replicas: &mut Replicas,
    partition: TopicPartition,
    reset: OffsetReset,
) -> Result<Offset, ErrorCode> {
    let (isolation, epoch) = (Isolation::HighWatermark, LeaderEpoch::NONE);
    let spec = match reset {
        OffsetReset::Earliest => OffsetSpec::Earliest,
        OffsetReset::Latest => OffsetSpec::Latest,
        OffsetReset::ByDuration { ms } => {
            let since = Timestamp(context.now.wall.0.saturating_sub(ms).max(0));
            let listed = replicas
                .offset_for_timestamp(context, partition, since, isolation, epoch)
                .map_err(|failure| failure.code)?;
            match listed.ok_or(ErrorCode::OFFSET_NOT_AVAILABLE)?.offset {
                Offset::NONE => OffsetSpec::Latest,
                offset => return Ok(offset),
            }
        }
    };
    let replica = leader(replicas, partition).map_err(|refused| refused.code)?;
    replica.list_offset(spec, isolation, epoch).map(|listed| listed.offset).map_err(|failure| failure.code)
}

/// The client's error for a failure that a retry cannot fix, with Kafka's mapping.
fn fatal_error(failure: &Failure) -> Option<Refused> {
    let code = match failure.code {
        ErrorCode::FENCED_LEADER_EPOCH | ErrorCode::FENCED_STATE_EPOCH => ErrorCode::NOT_LEADER_OR_FOLLOWER,
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::GROUP_ID_NOT_FOUND => failure.code,
        ErrorCode::INVALID_REQUEST => ErrorCode::UNKNOWN_SERVER_ERROR,
        _ => return None,
    };
    Some(Refused::new(code, failure.message.as_deref().unwrap_or_default()))
}

fn fail(context: &mut Context, acknowledgements: Vec<ReplyTo>, why: &Refused) {
    context.done.extend(acknowledgements.into_iter().map(|to| (to, Outcome::refused(why.code, why.message.clone()))));
}
