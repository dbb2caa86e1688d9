//! Checks the deliveries and acknowledgements of share groups against each other and against the logs.
//!
//! Locks are not durable: a new leader knows none, and a deposed leader can still deliver records from its stale state.
//! An acknowledgement also succeeds without effect if its record is already complete. Each check allows for this.

use super::logs::{POLL_MS, SourceLogs, SourceRecord, StoredState, Visibility};
use super::{History, label};
use crate::oracle::Oracle;
use client::TopicPartition;
use std::collections::BTreeMap;
use types::{Instant, LeaderEpoch, NodeId, Text};

/// The configs of a share group.
#[derive(Clone, Copy, Debug)]
pub struct SharePlan {
    pub delay_ms: u64,
    pub lock_ms: u64,
    pub delivery_limit: i16,
    pub read_committed: bool,
    /// The first and the longest retry back-off.
    pub backoff_ms: (u64, u64),
    pub has_dead_letters: bool,
    pub copies_records: bool,
    /// The start, the isolation level, the first back-off and the dead letters are left to the defaults.
    pub uses_defaults: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum AckType {
    Gap = 0,
    Accept = 1,
    Release = 2,
    Reject = 3,
    Renew = 4,
}

/// One acquisition of one offset.
#[derive(Debug)]
pub struct Delivery {
    pub member: Text,
    pub node: NodeId,
    /// From [`ShareHistory::open_session`].
    pub session: usize,
    pub count: i16,
    pub requested_at: Instant,
    pub received_at: Instant,
    /// `None` if the response had no data record at this offset.
    pub value: Option<Option<Vec<u8>>>,
    /// The lock lasts at least until then, provided that its session and its leader do.
    pub locked_until: Instant,
    /// The acknowledgement that ends the lock, and when it was sent.
    pub ack: Option<(AckType, Instant)>,
    pub confirmed_at: Option<Instant>,
}

#[derive(Debug, Default)]
pub struct PartitionHistory {
    /// By offset, in the order of their responses.
    pub deliveries: BTreeMap<i64, Vec<Delivery>>,
    /// Fetches without a usable response. Each may have used one delivery attempt of any record.
    pub lost_fetches: usize,
    pub(super) stored: StoredState,
    /// When the dead letter of an offset was first seen on as many disks as a committed record must be.
    pub(super) dead_letter_at: BTreeMap<i64, Instant>,
}

#[derive(Debug)]
pub struct ShareHistory {
    pub plan: SharePlan,
    pub partitions: BTreeMap<TopicPartition, PartitionHistory>,
    /// For each session, when the last request that it accepted was sent.
    sessions: Vec<Instant>,
}

/// The least time that passes in the world while `ms` pass on the fastest clock of a broker.
fn at_least_ms(ms: u64) -> u64 {
    ms * 9 / 10
}

impl ShareHistory {
    pub fn new(plan: SharePlan) -> ShareHistory {
        ShareHistory { plan, partitions: BTreeMap::new(), sessions: Vec::new() }
    }

    pub fn partition(&mut self, topic_partition: &TopicPartition) -> &mut PartitionHistory {
        self.partitions.entry(topic_partition.clone()).or_default()
    }

    pub fn delivery(&mut self, topic_partition: &TopicPartition, offset: i64, index: usize) -> &mut Delivery {
        &mut self.partition(topic_partition).deliveries.get_mut(&offset).expect("the offset was delivered")[index]
    }

    pub fn open_session(&mut self) -> usize {
        self.sessions.push(Instant(0));
        self.sessions.len() - 1
    }

    pub fn session_accepted(&mut self, session: usize, sent_at: Instant) {
        self.sessions[session] = sent_at;
    }

    /// A job's last delivery shares its response with no other, which could make it fail.
    fn check_responses(&self, id: &Text) {
        let (mut responses, limit) = (BTreeMap::<_, Vec<&Delivery>>::new(), self.plan.delivery_limit);
        for delivery in self.partitions.values().flat_map(|partition| partition.deliveries.values()).flatten() {
            responses
                .entry((delivery.session, delivery.requested_at, delivery.received_at))
                .or_default()
                .push(delivery);
        }
        let shared = responses.values().filter(|all| all.len() > 1 && limit > 2);
        let last = shared.flatten().find(|delivery| delivery.count == limit);
        assert!(last.is_none(), "a last delivery in {id} is not alone: {last:?}");
    }

    /// Until when a lock lasts that was acquired or renewed by a request of this time.
    pub fn lock_end(&self, sent_at: Instant) -> Instant {
        sent_at.plus_ms(at_least_ms(self.plan.lock_ms))
    }
}

/// Everything that is known of one offset in one group.
struct Subject<'a> {
    name: String,
    offset: i64,
    group: &'a ShareHistory,
    partition: &'a PartitionHistory,
    deliveries: &'a [Delivery],
}

impl History {
    /// The number of deliveries.
    pub fn delivered(&self) -> u64 {
        let partitions = self.shares.values().flat_map(|share| share.partitions.values());
        partitions.flat_map(|partition| partition.deliveries.values()).map(|all| all.len() as u64).sum()
    }

    /// Checks what members saw. `healed_at` is a time from which there is no deposed leader.
    pub fn check_deliveries(&self, oracle: &Oracle, healed_at: Instant) {
        for (id, group) in &self.shares {
            group.check_responses(id);
            for (topic_partition, partition) in &group.partitions {
                let leader =
                    |epoch| oracle.leader(self.topic_id(&topic_partition.0), topic_partition.1, LeaderEpoch(epoch));
                let may_be_deposed = |late: &Delivery, confirmed_at: Instant| {
                    let mut earlier = partition.stored.leader_epochs.iter();
                    let led = |(epoch, seen_at): (&i32, &Instant)| {
                        *seen_at <= confirmed_at.plus_ms(POLL_MS) && leader(*epoch).is_none_or(|one| one == late.node)
                    };
                    late.requested_at < healed_at && earlier.any(led)
                };
                for offset in partition.deliveries.keys() {
                    let subject = Subject::new(id, group, topic_partition, *offset);
                    subject.check_locks();
                    if let Some((_, seen_at)) =
                        self.log_ends.get(topic_partition).and_then(|ends| ends.range(offset + 1..).next())
                    {
                        subject.check_delay(*seen_at);
                    }
                    if *offset >= self.deleted(topic_partition) {
                        subject.check_confirmations(may_be_deposed);
                    }
                }
            }
        }
    }

    /// Checks the outcome of each record that is still in its log.
    pub fn check_outcomes(&self, logs: &SourceLogs) {
        for (id, group) in &self.shares {
            for (topic_partition, records) in
                logs.records.iter().filter(|(topic_partition, _)| group.partitions.contains_key(*topic_partition))
            {
                for (offset, record) in records.range(self.deleted(topic_partition)..) {
                    let subject = Subject::new(id, group, topic_partition, *offset);
                    let is_own = |letter: &&super::logs::DeadLetter| {
                        letter.offset == *offset && letter.topic_partition == *topic_partition && letter.group == *id
                    };
                    let letters: Vec<_> = logs.dead_letters.iter().filter(is_own).map(|one| &one.value).collect();
                    subject.check_contents(record, &letters);
                    subject.check_outcome(record, !letters.is_empty());
                }
            }
        }
    }

    /// The first record of each share partition that the stored state does not have as acknowledged or archived.
    pub fn incomplete(&self, logs: &SourceLogs) -> Vec<String> {
        let mut problems = Vec::new();
        for id in self.shares.keys() {
            for (topic_partition, records) in &logs.records {
                let stored = logs.stored.get(&(id.clone(), topic_partition.clone()));
                let is_open = |offset: &i64| stored.is_none_or(|stored| !stored.completed_at.contains_key(offset));
                if let Some(offset) =
                    records.range(self.deleted(topic_partition)..).map(|(offset, _)| *offset).find(is_open)
                {
                    problems.push(format!("offset {offset} of {} in {id}", label(topic_partition)));
                }
            }
        }
        problems
    }

    fn deleted(&self, topic_partition: &TopicPartition) -> i64 {
        self.deleted_before.get(topic_partition).copied().unwrap_or(0)
    }
}

impl<'a> Subject<'a> {
    fn new(id: &Text, group: &'a ShareHistory, topic_partition: &TopicPartition, offset: i64) -> Subject<'a> {
        let partition = &group.partitions[topic_partition];
        let deliveries = partition.deliveries.get(&offset).map_or(&[][..], Vec::as_slice);
        Subject {
            name: format!("offset {offset} of {} in {id}", label(topic_partition)),
            offset,
            group,
            partition,
            deliveries,
        }
    }

    /// Every delivery with each one that was received later.
    fn pairs(&self) -> impl Iterator<Item = (&Delivery, &Delivery)> {
        let all = self.deliveries;
        all.iter().enumerate().flat_map(move |(at, first)| all[at + 1..].iter().map(move |second| (first, second)))
    }

    /// No leader delivers a record before its delay has passed. It was written after the poll before `seen_at`.
    fn check_delay(&self, seen_at: Instant) {
        let delay_ms = self.group.plan.delay_ms;
        let Some(first) = self.deliveries.first().filter(|_| delay_ms > 0) else { return };
        let is_due = first.received_at.plus_ms(POLL_MS) >= seen_at.plus_ms(at_least_ms(delay_ms));
        assert!(is_due, "{}, written at {} us, skips its delay: {}", self.name, seen_at.0, first.describe());
    }

    /// A record is never locked twice under one leader.
    fn check_locks(&self) {
        for (first, second) in self.pairs().filter(|(first, second)| first.node == second.node) {
            let moment = second.received_at;
            let is_locked = |delivery: &Delivery| {
                moment < delivery.locked_until
                    && delivery.ack.is_none_or(|(_, sent_at)| sent_at >= moment)
                    && self.group.sessions[delivery.session] >= moment
            };
            let period = first.requested_at.min(second.requested_at)..=moment.plus_ms(POLL_MS);
            let has_new_leader = self.partition.stored.leader_epochs.values().any(|seen_at| period.contains(seen_at));
            assert!(
                has_new_leader || !is_locked(first) || !is_locked(second),
                "{} is locked by two members: {} and {}",
                self.name,
                first.describe(),
                second.describe()
            );
        }
    }

    /// A confirmed acknowledgement is never undone: an accepted or rejected record is not delivered again, and a released
    /// one only with a higher count, after its back-off.
    fn check_confirmations(&self, may_be_deposed: impl Fn(&Delivery, Instant) -> bool) {
        let (backoff_ms, backoff_max_ms) = self.group.plan.backoff_ms;
        for (first, second) in self.pairs() {
            let (Some((ack, sent_at)), Some(confirmed_at)) = (first.ack, first.confirmed_at) else { continue };
            if second.requested_at < confirmed_at || second.node != first.node && may_be_deposed(second, confirmed_at) {
                continue;
            }
            let both = || format!("{}, then {}", first.describe(), second.describe());
            let is_kept = ack == AckType::Release && second.count > first.count;
            assert!(is_kept, "a confirmed acknowledgement of {} is undone: {}", self.name, both());
            let wait_ms = at_least_ms((backoff_ms << (first.count - 1)).min(backoff_max_ms));
            assert!(second.received_at >= sent_at.plus_ms(wait_ms), "{} skips its back-off: {}", self.name, both());
        }
    }

    fn check_contents(&self, record: &SourceRecord, dead_letters: &[&Option<Vec<u8>>]) {
        let (name, plan) = (&self.name, self.group.plan);
        for delivery in self.deliveries {
            let is_counted = (1..=plan.delivery_limit).contains(&delivery.count);
            assert!(is_counted, "{name} exceeds the limit of {}: {}", plan.delivery_limit, delivery.describe());
            match (&delivery.value, self.is_hidden(record)) {
                (None, true) => {}
                (Some(_), true) => panic!("{name} is {:?} but delivered: {}", record.visibility, delivery.describe()),
                (value, false) => {
                    let is_equal = value.as_ref() == Some(&record.value);
                    assert!(is_equal, "{name} is acquired without its record: {}", delivery.describe());
                }
            }
        }
        let expected =
            if plan.copies_records && record.visibility == Visibility::Committed { &record.value } else { &None };
        assert!(dead_letters.iter().all(|value| *value == expected), "a dead letter of {name} has the wrong value");
    }

    /// A record is complete only after it was accepted, or was rejected or exhausted and has its dead letter.
    fn check_outcome(&self, record: &SourceRecord, has_dead_letter: bool) {
        let (name, plan) = (&self.name, self.group.plan);
        let Some(completed_at) = self.partition.stored.completed_at.get(&self.offset).copied() else { return };
        let was_sent_by = |wanted, time| {
            let mut acks = self.deliveries.iter().filter_map(|delivery| delivery.ack);
            acks.any(|(ack, sent_at)| ack == wanted && sent_at <= time)
        };
        let was_sent = |wanted| was_sent_by(wanted, completed_at);
        let attempts_max = self.deliveries.len() + self.partition.lost_fetches;
        let may_be_exhausted = i16::try_from(attempts_max).map_or(true, |most| most >= plan.delivery_limit);
        let is_undeliverable = was_sent(AckType::Reject) || may_be_exhausted;
        let all = || self.deliveries.iter().map(Delivery::describe).collect::<Vec<_>>();
        // The first completion may not have been committed, and the record rejected after a later delivery.
        let letter_at = self.partition.dead_letter_at.get(&self.offset);
        let has_cause = is_undeliverable || letter_at.is_some_and(|at| was_sent_by(AckType::Reject, *at));
        assert!(!has_dead_letter || has_cause, "{name} has a dead letter without cause: {:?}", all());
        if was_sent(AckType::Accept) || self.is_hidden(record) {
            return;
        }
        assert!(is_undeliverable, "{name} is complete at {} us without cause: {:?}", completed_at.0, all());
        if plan.has_dead_letters {
            assert!(
                has_dead_letter && letter_at.is_some_and(|at| *at <= completed_at),
                "{name} is archived at {} us, before its dead letter is committed (seen at {letter_at:?}): {:?}",
                completed_at.0,
                all()
            );
        }
    }

    fn is_hidden(&self, record: &SourceRecord) -> bool {
        self.group.plan.read_committed && record.visibility != Visibility::Committed
    }
}

impl Delivery {
    fn describe(&self) -> String {
        let Delivery { member, node, count, requested_at, received_at, .. } = self;
        let mut text =
            format!("delivery {count} to {member} by node {node} ({}..{} us)", requested_at.0, received_at.0);
        text.extend(self.ack.map(|(ack, sent_at)| format!(", {ack:?} sent at {}", sent_at.0)));
        text.extend(self.confirmed_at.map(|at| format!(", confirmed at {}", at.0)));
        text
    }
}
