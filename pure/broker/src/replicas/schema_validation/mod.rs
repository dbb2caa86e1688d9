//! Validates produced records against the schema registry, for the topics that ask for it.
//!
//! This is the first stage of a produce operation, before backpressure and transaction verification. Each batch passes it
//! once and in its producer's order. One that does not match the shard's snapshot waits for a refresh that starts after
//! its arrival, and is rejected only by that result. One that takes long is validated in slices.
//!
//! The id or GUID comes from the header `__value_schema_id` or `__key_schema_id` if the record has one, and otherwise
//! from its first bytes. A record's validity does not depend on the others in its batch. The retry of a batch that an
//! idempotent producer has already stored succeeds, even if its schema was deleted in between.
//!
//! A batch waits at most 5 seconds, or half of its request's timeout, and the producer's later batches wait behind it.
//! Producers without idempotence share one queue for each partition. A deleted version stops passing after about 5
//! seconds, and at most about 10. While the registry cannot be read, the broker logs a warning, and continues to accept
//! the schemas that it knew.
//!
//! `INVALID_RECORD` lists the index and reason of up to 1,000 records. A batch gets `MESSAGE_TOO_LARGE` if it
//! decompresses to more than 64 MiB, or if its JSON takes more than 2.2 billion steps. Its records then pass in smaller
//! batches.
//!
//! DescribeConfigs lists the settings of validation only where they are set.

mod batch;
mod refreshes;
mod retries;
mod slices;

use crate::context::{Context, Deadline};
use crate::interface::operation::{Acknowledge, Claim, Outcome, PartitionOp, ReplyTo};
use crate::interface::schemas::{Rules, Snapshot, Validator};
use crate::replicas::Replicas;
use crate::replicas::held_memory::{Held, HeldMemory};
use batch::{Finding, Progress, Slice};
use bytes::Bytes;
use metadata::config::{Resource, ResourceKind};
use metadata::{Delta, Image, TopicChange};
use record::{Header, Inspected, Rejected};
use refreshes::{Evidence, Refreshes};
use retries::Retries;
use slices::Slices;
use std::collections::{BTreeMap, VecDeque};
use std::task::Poll::{self, Pending, Ready};
use types::{ErrorCode, Instant, ProducerId, Text, TopicId, TopicPartition};

const WAIT_MAX_MS: u64 = 5_000;
/// For each shard, even if the request memory is unlimited.
const HELD_BYTES_MAX: u64 = 64 << 20;

type QueueKey = (TopicPartition, ProducerId);

#[derive(Default)]
pub(crate) struct SchemaValidation {
    /// `None` if this broker has no registry.
    pub validator: Option<Box<dyn Validator>>,
    /// The batch that is being passed on. An append that follows at once need not decompress and read it again.
    pub inspected: Option<Inspected>,
    /// The validated topics.
    topics: BTreeMap<TopicId, (Text, Result<Rules, String>)>,
    /// No queue is empty. The producers without an id share one for each partition.
    queues: BTreeMap<QueueKey, VecDeque<Append>>,
    /// No later than the first `Append::until`.
    expires_at: Option<Instant>,
    refreshes: Refreshes,
    retries: Retries,
    slices: Slices,
}

struct Append {
    partition: TopicPartition,
    header: Header,
    records: Bytes,
    acknowledge: Option<Acknowledge>,
    claim: Claim,
    to: ReplyTo,
    /// The first refresh that starts after its arrival.
    refresh: u64,
    /// Never later than that of the appends behind it.
    until: Instant,
    /// Set while it waits for its next slice, and so not for a refresh.
    progress: Option<Progress>,
}

impl Append {
    fn key(&self) -> QueueKey {
        (self.partition, self.header.producer_id)
    }
}

enum Verdict {
    Pass(Option<Inspected>),
    /// Its sequence numbers were used, so the log finds the duplicate or rejects it. It cannot be appended.
    Repeated,
    Reject(Rejected),
    /// The producer must send it again, for this reason.
    Retry(String),
}

impl SchemaValidation {
    pub fn load(&mut self, image: &Image) {
        self.topics.clear();
        image.configured().for_each(|(resource, _)| self.configure(image, resource));
    }

    pub fn apply(&mut self, image: &Image, delta: &Delta) {
        for (id, change) in &delta.topics {
            match (change, image.topic(*id)) {
                (TopicChange::Created, Some(topic)) => self.configure(image, &Resource::topic(topic.name.clone())),
                (TopicChange::Deleted(_), _) => drop(self.topics.remove(id)),
                (TopicChange::Created | TopicChange::Changed(_), _) => {}
            }
        }
        delta.configs.iter().for_each(|resource| self.configure(image, resource));
    }

    fn configure(&mut self, image: &Image, resource: &Resource) {
        let Some(topic) = image.topic_by_name(&resource.name).filter(|_| resource.kind == ResourceKind::Topic) else {
            return;
        };
        match image.overrides(resource).and_then(Rules::of) {
            Some(rules) => drop(self.topics.insert(topic.id, (topic.name.clone(), rules))),
            None => drop(self.topics.remove(&topic.id)),
        }
    }

    /// Whether the operation must take `validate_produce`. A verified batch has done so before its verification.
    pub(super) fn applies(&self, partition: TopicPartition, op: &PartitionOp) -> bool {
        (!self.queues.is_empty() || self.topics.contains_key(&partition.topic))
            && matches!(op, PartitionOp::Produce { claim: Claim::None | Claim::Unverified(_), .. })
    }
}

impl Replicas {
    /// As `submit`, for an operation that `SchemaValidation::applies` to.
    pub(super) fn validate_produce(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        op: PartitionOp,
        to: ReplyTo,
    ) -> Poll<Outcome> {
        let PartitionOp::Produce { records, acknowledge, claim } = op else { unreachable!("it applies to no other") };
        let Ok(header) = Header::parse(&records) else {
            // The append parses it in the same way, and reports the error.
            return self.submit_validated(context, partition, PartitionOp::Produce { records, acknowledge, claim }, to);
        };
        // Half of the request's timeout is left for replication.
        let left_ms = acknowledge.map_or(u64::MAX, |acknowledge| acknowledge.by.ms_since(context.now.at) / 2);
        let until = context.now.at.plus_ms(left_ms.min(WAIT_MAX_MS));
        let refresh = self.schemas.refreshes.next();
        let mut append = Append { partition, header, records, acknowledge, claim, to, refresh, until, progress: None };
        let is_behind = self.schemas.queues.contains_key(&append.key());
        let verdict = if is_behind { None } else { self.judge(context, &mut append) };
        if self.schemas.topics.contains_key(&partition.topic)
            && let Some(validator) = &self.schemas.validator
        {
            self.schemas.refreshes.note_use(context, &**validator, verdict.is_none());
        }
        match verdict {
            Some(verdict) => self.conclude(context, append, verdict),
            None => self.hold(context, append),
        }
    }

    /// `None` while the append must wait for a refresh, or for its next slice.
    fn judge(&mut self, context: &Context, append: &mut Append) -> Option<Verdict> {
        let progress = append.progress.take().unwrap_or_default();
        let Append { partition, header, records, .. } = &*append;
        let SchemaValidation { validator, topics, refreshes, retries, .. } = &mut self.schemas;
        let Some((topic, rules)) = topics.get(&partition.topic) else { return Some(Verdict::Pass(None)) };
        let is_elected = context.image.partition(*partition).is_some_and(|it| it.leader == Some(context.node.id));
        if !is_elected {
            return Some(Verdict::Reject(Rejected::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, "")));
        }
        if retries.must_follow(context, *partition, header) {
            return Some(Verdict::Retry("an earlier batch of this producer must be sent again first".to_owned()));
        }
        let log = self.table.peek(*partition).filter(|replica| replica.is_leader()).and_then(|replica| replica.log());
        let evidence = refreshes.evidence(context, append.refresh, append.until);
        let refuse = |message: &str| Finding::Invalid(Rejected::new(ErrorCode::INVALID_RECORD, message));
        let finding = match (validator, rules) {
            (None, _) => refuse("the topic requires schema validation, but this broker has no schema registry"),
            (_, Err(problem)) => refuse(problem),
            (Some(validator), Ok(rules)) => {
                let bytes_max = log.map_or(usize::MAX, |log| log.config().max_message_bytes as usize);
                let (checker, is_current) = (validator.checker(topic, *rules), evidence == Evidence::Current);
                batch::check(records, bytes_max, Slice { checker, progress, is_current })
            }
        };
        match (finding, evidence, log) {
            (Finding::Valid(_) | Finding::Unfinished(_), Evidence::Outdated, _) => None,
            (Finding::Valid(inspected), ..) => Some(Verdict::Pass(Some(inspected))),
            (_, _, Some(log)) if retries::is_repeated(log, header) => Some(Verdict::Repeated),
            (Finding::Invalid(rejected), _, Some(_)) => Some(Verdict::Reject(rejected)),
            // Only the log can tell that it is no duplicate.
            (Finding::Invalid(_), _, None) => Some(Verdict::Retry("the partition is not ready".to_owned())),
            (Finding::Unconfirmed, Evidence::Unavailable, _) => Some(Verdict::Retry(refreshes.problem())),
            (Finding::Unconfirmed, ..) => None,
            (Finding::Unfinished(_), ..) if context.stopping => {
                Some(Verdict::Retry("the broker is stopping".to_owned()))
            }
            (Finding::Unfinished(progress), ..) => {
                append.progress = Some(progress);
                None
            }
        }
    }

    fn hold(&mut self, context: &mut Context, append: Append) -> Poll<Outcome> {
        if self.backpressure.held.bytes() >= HeldMemory::bytes_max(context).min(HELD_BYTES_MAX) {
            let reason = "too many requests are waiting for the schema registry".to_owned();
            return self.conclude(context, append, Verdict::Retry(reason));
        }
        self.backpressure.held.add(append.to, Held::of(&append.records, append.acknowledge));
        context.set_timer_by(&mut self.schemas.expires_at, append.until, Deadline::SchemaValidation);
        if append.progress.is_some() {
            self.schemas.slices.enqueue(context, append.key());
        }
        let queue = self.schemas.queues.entry(append.key()).or_default();
        for earlier in queue.iter_mut().rev().take_while(|earlier| earlier.until > append.until) {
            earlier.until = append.until;
        }
        queue.push_back(append);
        Pending
    }

    fn conclude(&mut self, context: &mut Context, append: Append, verdict: Verdict) -> Poll<Outcome> {
        let Append { partition, header, records, acknowledge, claim, to, .. } = append;
        match verdict {
            Verdict::Retry(_) => self.schemas.retries.expect(context, partition, &header),
            Verdict::Pass(_) | Verdict::Repeated | Verdict::Reject(_) => {
                self.schemas.retries.settle(partition, &header)
            }
        }
        let rejected = match verdict {
            Verdict::Pass(inspected) => {
                let op = PartitionOp::Produce { records, acknowledge, claim };
                self.schemas.inspected = inspected;
                let outcome = self.submit_validated(context, partition, op, to);
                self.schemas.inspected = None;
                return outcome;
            }
            // At once, because the producer's state could change while it waits in a later stage.
            Verdict::Repeated if matches!(self.table.admit(partition), Some(Ok(_))) => {
                return self.produce(context, partition, records, acknowledge, to);
            }
            Verdict::Repeated => Rejected::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, ""),
            Verdict::Reject(rejected) => rejected,
            Verdict::Retry(reason) => {
                Rejected::new(ErrorCode::NOT_ENOUGH_REPLICAS, format!("cannot validate the records now: {reason}"))
            }
        };
        context.metrics.append_refused(partition.topic, rejected.code);
        let log = self.table.log(partition);
        Ready(Outcome::Rejected { rejected, log_start_offset: log.map(log::Log::durable_start_offset) })
    }

    pub(crate) fn schemas_refreshed(&mut self, context: &mut Context, result: Result<Snapshot, String>) {
        let Some(validator) = &mut self.schemas.validator else { return };
        self.schemas.refreshes.end(context, result.map(|snapshot| validator.replace(snapshot)));
        self.release_validated(context, |first| first.progress.is_none());
        let next = self.schemas.refreshes.next();
        let is_awaited = self.schemas.queues.values().filter_map(VecDeque::back).any(|last| last.refresh >= next);
        if let Some(validator) = self.schemas.validator.as_ref().filter(|_| is_awaited) {
            self.schemas.refreshes.note_use(context, &**validator, true);
        }
    }

    /// Decides on the appends that have waited too long, or on all at shutdown.
    pub(crate) fn expire_validations(&mut self, context: &mut Context) {
        let (now, is_stopping) = (context.now.at, context.stopping);
        self.schemas.expires_at = None;
        self.release_validated(context, |first| is_stopping || first.progress.is_none() && first.until <= now);
    }

    pub(crate) fn resume_validation(&mut self, context: &mut Context) {
        if let Some(key) = self.schemas.slices.on_timer(context) {
            self.release_validated(context, |first| first.key() == key);
        }
    }

    fn release_validated(&mut self, context: &mut Context, is_due: impl Fn(&Append) -> bool) {
        for (key, mut queue) in std::mem::take(&mut self.schemas.queues) {
            self.apply_now(context, key.0);
            let is_due = queue.front().is_some_and(&is_due);
            while let Some(verdict) = queue.front_mut().filter(|_| is_due).and_then(|first| self.judge(context, first))
            {
                let append = queue.pop_front().expect("it was just judged");
                let to = append.to;
                self.backpressure.held.remove(to);
                let outcome = self.conclude(context, append, verdict);
                context.reply(to, outcome);
            }
            if let Some(first) = queue.front() {
                if first.progress.is_none() {
                    context.set_timer_by(&mut self.schemas.expires_at, first.until, Deadline::SchemaValidation);
                } else if is_due {
                    self.schemas.slices.enqueue(context, key);
                }
                self.schemas.queues.insert(key, queue);
            }
        }
    }
}
