//! Writes rejected and exhausted records to the group's dead-letter topic (KIP-1191), one batch at a time.
//!
//! A record stays in the state "archiving" until its dead letter is committed. Every failure is retried, also one that
//! needs an operator, so a dead letter may be written twice but is never lost.
//!
//! The default topic is the exception, because nobody has chosen to stall the queue for it. Records that wait for it barely
//! count towards the record lock limit. If they reach it all the same during a lasting failure, they are archived and reported.
//!
//! After a leader change, the first fetch resumes the work. The broker writes with its own permissions, which is why
//! a topic that a group names must opt in, have the configured prefix, and not start with `__`.

use super::dead_letter_batch::{DeadLetterBatch, Letter, Source};
use super::fetch::is_aborted;
use super::hosted::Hosted;
use super::partition::Tally;
use super::{Event, HostedId, Shares};
use crate::context::Context;
use crate::replicas::Replicas;
use crate::replicas::read_ranges;
use metadata::Refused;
use metadata::config::TopicConfig;
use metadata::controller::NewTopic;
use metadata::dead_letters::{OPT_IN, new_topic};
use record::{Codec, Header};
use replica::{Isolation, Read, Replica};
use std::collections::VecDeque;
use std::ops::ControlFlow;
use types::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use types::{ErrorCode, Instant, Offset, PartitionIndex, Text, TopicPartition};

const PREFIX: &str = "errors.deadletterqueue.topic.name.prefix";
const AUTO_CREATE: &str = "errors.deadletterqueue.auto.create.topics.enable";

const RETRY_MS_MIN: u64 = 50;
const RETRY_MS_MAX: u64 = 5_000;
/// How long the default topic may stall a partition: longer than a leader election takes.
const STALL_MS_MAX: u64 = 30_000;
/// Limits on the work for one batch of dead letters.
const LETTERS_MAX: usize = 1_000;
const SOURCE_BATCHES_MAX: usize = 16;
const BATCH_BYTES_MAX: usize = 64 << 20;

#[derive(Default)]
pub(super) struct DeadLetters {
    in_flight: Option<InFlight>,
    retry_at: Option<Instant>,
    /// Since when writes fail, and the last reason.
    pub failing: Option<(Instant, String)>,
    /// Below the size of a batch that the target has rejected as too large.
    bytes_max: Option<usize>,
}

#[derive(Default)]
struct InFlight {
    /// The offsets that are archived on success. Empty while the topic is created.
    offsets: Vec<Offset>,
    letters: u64,
    bytes: usize,
    /// The records that should have been copied, but were too large or already deleted.
    uncopied: Tally,
}

enum Target {
    Partition { partition: TopicPartition, bytes_max: usize },
    Missing(NewTopic),
}

/// In ascending order of offsets.
type Pending = VecDeque<Letter>;

impl DeadLetters {
    pub fn retry_at(&self) -> Option<Instant> {
        self.retry_at
    }

    pub fn retry_now(&mut self) {
        self.retry_at = None;
    }

    /// The pause grows with the duration of the failure.
    fn fail(&mut self, now: Instant, reason: String) {
        let since = self.failing.as_ref().map_or(now, |(since, _)| *since);
        self.retry_at = Some(now.plus_ms(now.ms_since(since).clamp(RETRY_MS_MIN, RETRY_MS_MAX)));
        self.failing = Some((since, reason));
    }
}

impl Hosted {
    pub fn next_dead_letters(&mut self, context: &Context, replica: &mut Replica) -> Option<Event> {
        let (state, letters) = (self.state.as_mut()?, &mut self.dead_letters);
        let is_paused = letters.retry_at.is_some_and(|at| at > context.now.at);
        if letters.in_flight.is_some() || is_paused || self.cache.is_warming() {
            return None;
        }
        state.undeliverable().next()?;
        let Some(topic) = state.config().dead_letter_topic.clone() else {
            // The operator has turned dead letters off.
            *letters = DeadLetters::default();
            state.discard_undeliverable();
            return None;
        };
        let is_default = state.config().is_dead_letter_topic_default;
        let has_lasted = |(since, _): &(Instant, String)| context.now.at.ms_since(*since) >= STALL_MS_MAX;
        if is_default && letters.failing.as_ref().is_some_and(has_lasted) && state.is_clogged() {
            // The next letters are tried at least once, and get as much time.
            *letters = DeadLetters::default();
            state.discard_undeliverable();
            return None;
        }
        let target = match is_default {
            true => default_target(context, &topic, self.key.partition),
            false => target(context, &topic, self.key.partition.partition),
        };
        let event = target.and_then(|target| match target {
            Target::Partition { partition, bytes_max } => self.build_batch(context, replica, partition, bytes_max),
            Target::Missing(topic) => {
                self.dead_letters.in_flight = Some(InFlight::default());
                Ok(Some(Event::CreateTopic(topic)))
            }
        });
        event.unwrap_or_else(|reason| {
            self.dead_letters.fail(context.now.at, reason);
            None
        })
    }

    fn build_batch(
        &mut self,
        context: &Context,
        replica: &mut Replica,
        target: TopicPartition,
        bytes_max: usize,
    ) -> Result<Option<Event>, String> {
        let Some(state) = &mut self.state else { return Ok(None) };
        let each = state.undeliverable().flat_map(|records| {
            (records.offsets.start.0..records.offsets.end.0).map(move |offset| Letter {
                offset: Offset(offset),
                deliveries: records.deliveries,
                cause: records.cause,
            })
        });
        let mut pending: Pending = each.take(LETTERS_MAX).collect();
        let mut offsets: Vec<Offset> = pending.iter().map(|letter| letter.offset).collect();
        let source = Source {
            group: self.key.group.clone(),
            topic: context.image.topic(self.key.partition.topic).map(|topic| topic.name.clone()).unwrap_or_default(),
            topic_id: self.key.partition.topic.to_string(),
            partition: self.key.partition.partition.to_string(),
        };
        let bytes_max = bytes_max.min(self.dead_letters.bytes_max.unwrap_or(BATCH_BYTES_MAX));
        let mut batch = DeadLetterBatch::new(source, context.now.wall, bytes_max);
        let log_start_offset = replica.log().map(log::Log::start_offset).unwrap_or_default();
        let copies_from = if state.config().dead_letter_copies_record { log_start_offset } else { Offset(i64::MAX) };
        let mut has_room = push_without_content(&mut batch, &mut pending, copies_from);
        for _ in 0..SOURCE_BATCHES_MAX {
            let Some(&Letter { offset, .. }) = pending.front().filter(|_| has_room) else { break };
            if offset >= replica.log().map(log::Log::end_offset).unwrap_or_default() {
                // An unclean leader election has lost the records.
                push_without_content(&mut batch, &mut pending, Offset(i64::MAX));
                break;
            }
            if offset >= replica.high_watermark() {
                return Err("the high watermark of the new leader has not reached the record yet".to_owned());
            }
            let is_stable = offset < replica.last_stable_offset();
            let isolation = if is_stable { Isolation::Committed } else { Isolation::HighWatermark };
            let read = Read { offset, max_bytes: 1, isolation, ..Read::default() };
            let mut slice = match replica.read(context.now, &read) {
                Ok(slice) => slice,
                Err(failure) if failure.code != ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE => {
                    return Err(format!("failed to read: {failure}"));
                }
                Err(_) if pending.len() == offsets.len() => return Ok(Some(self.cache.warm(self.key.partition, read))),
                Err(_) => break,
            };
            if pending.len() == offsets.len() {
                if let Some(warm) = self.cache.require(self.key.partition, read, &slice) {
                    return Ok(Some(warm));
                }
            } else if !slice.is_cached() {
                break;
            }
            for piece in &slice.pieces {
                let verified = replica.visit_headers(offset, piece, &mut |_, _| ControlFlow::Break(()));
                verified.map_err(|failure| format!("failed to read: {failure}"))?;
            }
            let stored = read_ranges(&slice.pieces).map_err(|error| format!("failed to read: {error}"))?;
            // A copy is not part of the transaction, so it would turn an aborted record into a committed one.
            let header = Header::parse(&stored).ok().filter(|header| header.attributes.is_transactional());
            has_room = match header {
                Some(_) if !is_stable && pending.len() < offsets.len() => break,
                Some(_) if !is_stable => return Err("it waits for the end of a transaction".to_owned()),
                Some(header) if is_aborted(&mut slice.aborted, &header) => {
                    push_without_content(&mut batch, &mut pending, header.next_offset())
                }
                Some(_) | None => push_records(&mut batch, &mut pending, &stored),
            };
        }
        offsets.truncate(offsets.len() - pending.len());
        let (letters, mut uncopied) = (batch.count(), batch.oversized);
        offsets
            .iter()
            .filter(|offset| **offset < log_start_offset)
            .for_each(|offset| uncopied.add(*offset..offset.next()));
        if !state.config().is_dead_letter_topic_default || !state.config().dead_letter_copies_record {
            uncopied = Tally::default();
        }
        let Some(records) = batch.finish() else {
            offsets.into_iter().for_each(|offset| state.finish_archiving(offset..offset.next()));
            return Ok(None);
        };
        self.dead_letters.in_flight = Some(InFlight { offsets, letters, bytes: records.len(), uncopied });
        Ok(Some(Event::Produce { partition: target, records }))
    }
}

impl Shares {
    pub fn dead_letters_done(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        id: HostedId,
        result: Result<(), Refused>,
    ) {
        let Some(Hosted { state: Some(state), dead_letters, .. }) = self.hosted.get_mut(&id) else { return };
        let Some(sent) = dead_letters.in_flight.take() else { return };
        match result {
            Ok(()) if sent.offsets.is_empty() => dead_letters.fail(context.now.at, "the topic is being created".into()),
            Ok(()) => {
                *dead_letters = DeadLetters::default();
                self.counters.dead_letters += sent.letters;
                state.count_discarded(sent.uncopied);
                sent.offsets.into_iter().for_each(|offset| state.finish_archiving(offset..offset.next()));
            }
            Err(Refused { code, message }) => {
                if matches!(code, ErrorCode::MESSAGE_TOO_LARGE | ErrorCode::RECORD_LIST_TOO_LARGE) {
                    dead_letters.bytes_max = Some(sent.bytes / 2);
                }
                let reason = if message.is_empty() { code.to_string() } else { format!("{code}: {message}") };
                dead_letters.fail(context.now.at, reason);
            }
        }
        self.advance(context, replicas, id);
    }
}

/// The broker writes with its own permissions, so only a topic that has the prefix and has opted in is accepted.
fn target(context: &Context, name: &Text, source: PartitionIndex) -> Result<Target, String> {
    let settings = &context.settings.values;
    let prefix = settings.get(setting!(PREFIX)).map_or("", Text::as_str);
    if name.starts_with("__") {
        return Err("the name of a dead-letter topic cannot start with __".to_owned());
    }
    if !name.starts_with(prefix) {
        return Err(format!("its name does not start with {prefix:?} ({PREFIX})"));
    }
    let Some(topic) = context.image.topic_by_name(name) else {
        if !settings.get(setting!(AUTO_CREATE)) {
            return Err(format!("it does not exist; create it, or set {AUTO_CREATE}=true"));
        }
        let configs = [(OPT_IN, "true"), ("message.timestamp.type", "CreateTime")];
        return Ok(Target::Missing(NewTopic {
            name: name.clone(),
            partitions: -1,
            replication_factor: -1,
            assignments: Vec::new(),
            configs: configs.into_iter().map(|(name, value)| (name.into(), Some(value.into()))).collect(),
            living_only: false,
        }));
    };
    let overrides = context.image.topic_overrides(name);
    if !overrides.get(OPT_IN).is_some_and(|value| value.trim().eq_ignore_ascii_case("true")) {
        return Err(format!("it does not have {OPT_IN}=true"));
    }
    Ok(partition_of(context, topic, source))
}

/// The default topic need not opt in: a consumer that subscribed early may have created it.
fn default_target(context: &Context, name: &Text, source: TopicPartition) -> Result<Target, String> {
    let Some(topic) = context.image.topic_by_name(name) else {
        let source = context.image.topic(source.topic).ok_or("the source topic has been deleted")?;
        return Ok(Target::Missing(new_topic(&context.image, &context.settings.values, name, source)));
    };
    if context.image.topic_overrides(name).get(OPT_IN).is_some_and(|value| value.trim().eq_ignore_ascii_case("false")) {
        return Err(format!("it has {OPT_IN}=false"));
    }
    Ok(partition_of(context, topic, source.partition))
}

fn partition_of(context: &Context, topic: &metadata::Topic, source: PartitionIndex) -> Target {
    let config = TopicConfig::effective(&context.settings.values, context.image.topic_overrides(&topic.name));
    Target::Partition {
        partition: TopicPartition { topic: topic.id, partition: PartitionIndex(source.0 % topic.partition_count()) },
        bytes_max: usize::try_from(config.max_message_bytes).unwrap_or(0),
    }
}

/// Adds the letters of the offsets before `end`. Returns false if the batch is full.
fn push_without_content(batch: &mut DeadLetterBatch, pending: &mut Pending, end: Offset) -> bool {
    while let Some(&letter) = pending.front().filter(|letter| letter.offset < end) {
        if !batch.push(letter, None) {
            return false;
        }
        pending.pop_front();
    }
    true
}

/// Adds the letters of the offsets up to the end of one stored batch. A record that was compacted away or cannot be
/// parsed gets a letter without content, and a transaction marker gets none. Returns false if the batch is full.
fn push_records(batch: &mut DeadLetterBatch, pending: &mut Pending, stored: &[u8]) -> bool {
    let Ok(header) = Header::parse(stored) else { return push_without_content(batch, pending, Offset(i64::MAX)) };
    if header.attributes.is_control() {
        let has_room = push_without_content(batch, pending, header.base_offset);
        if has_room {
            pending.retain(|letter| letter.offset >= header.next_offset());
        }
        return has_room;
    }
    let codec = header.attributes.codec().unwrap_or(Codec::None);
    if let Ok(mut records) = record::records(stored, DECOMPRESSED_BATCH_BYTES_MAX) {
        while pending.front().is_some_and(|letter| letter.offset < header.next_offset())
            && let Ok(Some(record)) = records.next_record()
        {
            if !push_without_content(batch, pending, record.offset) {
                return false;
            }
            if let Some(&letter) = pending.front().filter(|letter| letter.offset == record.offset) {
                if !batch.push(letter, Some((&record, codec))) {
                    return false;
                }
                pending.pop_front();
            }
        }
    }
    push_without_content(batch, pending, header.next_offset())
}
