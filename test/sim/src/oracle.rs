//! Checks the invariants against every result that clients receive, and panics on a violation.
//!
//! Tracks record values, acknowledgements, high watermarks, group assignments and committed offsets. Never inspects a
//! broker.

use client::{ConsumedRecord, PartitionRecords, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hasher;
use types::{FixedHasher, Instant, LeaderEpoch, NodeId, Offset, PartitionIndex, Text, Timestamp, TopicId};

/// The unique number of a produced record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Id(pub u64);

/// How a topic's configuration may remove records.
#[derive(Clone, Copy, Debug, Default)]
pub struct Nature {
    /// Only the last record of a key must stay.
    pub compacted: bool,
    /// Retention or DeleteRecords may remove old records.
    pub trimmed: bool,
    pub has_retention: bool,
    /// Replicas may have only the newest records on disk.
    pub tiered: bool,
    /// The topic is deleted and recreated, so its records are not checked.
    pub fleeting: bool,
}

/// The guarantees that hold in this scenario. F1 and so on refer to pure/log/FAULT_MODEL.md.
#[derive(Clone, Copy, Debug)]
pub struct Promise {
    /// Records acknowledged with `acks=1` survive too, because a crash loses only the process (F2).
    pub leader_acks_last: bool,
    /// The high watermark in Fetch responses never decreases. A new leader may report a stale one (KIP-207); only
    /// ListOffsets waits until it has caught up (F10).
    pub high_watermark_lasts: bool,
    /// The log start offset in responses never decreases, unless a disk was full. A new leader may have a lower one (F11).
    pub log_start_lasts: bool,
    /// Duplicates are detected even after a producer's records are deleted. A replica that starts at its leader's log
    /// start offset knows only the producers of the remaining records, and may become leader (F9).
    pub producers_last: bool,
}

#[derive(Debug, Default)]
struct PartitionState {
    values: BTreeMap<Offset, Id>,
    /// The first and the last offset at which each record was seen.
    offsets: BTreeMap<Id, (Offset, Offset)>,
    acknowledged: BTreeMap<Offset, Id>,
    acknowledged_at: BTreeMap<Offset, Timestamp>,
    /// Each increase of the high watermark, and when it was observed.
    high_watermarks: Vec<(Instant, Offset)>,
    /// The same for the log start offset.
    log_starts: Vec<(Instant, Offset)>,
    keys: BTreeMap<Id, Option<Vec<u8>>>,
    /// The earlier offsets of duplicated records.
    repeated: BTreeMap<Offset, Id>,
    /// The highest log start offset that DeleteRecords has confirmed.
    deleted: Offset,
    /// The same while no disk was full.
    deleted_durably: Offset,
    /// The highest one that was requested.
    deletion_requested: Offset,
}

impl PartitionState {
    /// Whether a record may be stored at `from` or later. Without idempotence only an acknowledgement rules that out:
    /// until then, each attempt may have left an unobserved copy.
    fn may_be_at(&self, id: Id, sent: &Sent, from: Offset) -> bool {
        let is_settled = sent.once || self.acknowledged.values().any(|settled| *settled == id);
        self.offsets.get(&id).is_none_or(|(_, last)| *last >= from || !is_settled)
    }
}

#[derive(Debug, Default)]
struct GroupState {
    owners: BTreeMap<(i32, TopicPartition), usize>,
    /// By partition: each increase of the acknowledged committed offset, and when it was observed.
    committed: BTreeMap<TopicPartition, Vec<(Instant, Offset)>>,
    /// Commits without a response, which may still be applied (F16).
    in_doubt: BTreeMap<TopicPartition, BTreeSet<Offset>>,
}

/// A record that was passed to a producer.
#[derive(Clone, Debug)]
pub struct Sent {
    pub topic: Text,
    pub key: Option<Vec<u8>>,
    pub is_tombstone: bool,
    /// The producer is idempotent, so the record must be stored at most once.
    pub once: bool,
}

/// The id and key of each record of one partition.
type Remains = BTreeMap<Offset, (Id, Option<Vec<u8>>)>;

#[derive(Debug)]
pub struct Oracle {
    pub promise: Promise,
    /// Until then, a DeleteRecords may have succeeded on a full disk, without a checkpoint.
    full_until: Instant,
    /// The process whose disk was full, and its exit count when that began.
    pub first_full: Option<(usize, u64)>,
    /// It has restarted since, which can undo such a DeleteRecords (F11).
    pub has_full_disk_restarted: bool,
    /// A flipped bit may not have been found yet (F17).
    pub has_damage: bool,
    pub natures: BTreeMap<Text, Nature>,
    /// The minimum partition count of each topic.
    pub partitions: BTreeMap<Text, i32>,
    sent: BTreeMap<Id, Sent>,
    facts: BTreeMap<TopicPartition, PartitionState>,
    groups: BTreeMap<Text, GroupState>,
    /// The faults have ended, and the workloads start nothing new.
    pub is_healing: bool,
    /// The partitions whose election waits for a batch of which no intact copy is left. An unclean one would give that up.
    pub awaiting_repair: Vec<String>,
    /// The partitions for which the operator has tried to cancel a reassignment.
    pub cancelled: Vec<(Text, i32)>,
    /// Until then, a fault that outlasts or follows the healing may keep metadata changes from that running broker.
    pub metadata_blocked_until: BTreeMap<NodeId, Instant>,
    /// The number of records without a delivery result, by producer.
    pub open: BTreeMap<usize, usize>,
    /// The final start and end offsets of each partition.
    pub ends: BTreeMap<TopicPartition, (Offset, Offset)>,
    /// Set once the final read is complete: the value of `deletions` that its log start offsets reflect.
    pub audited_deletions: Option<u64>,
    /// How many times DeleteRecords has confirmed a higher log start offset.
    pub deletions: u64,
    /// The records that the final read returned.
    pub last: BTreeMap<TopicPartition, Remains>,
    /// The positions of each group member.
    pub group_positions: BTreeMap<(Text, usize), BTreeMap<TopicPartition, Offset>>,
    /// What each group reads.
    pub group_topics: BTreeMap<Text, Reading>,
    pub counts: Counts,
    /// The leader of each partition in each epoch. The next field has the quorum's.
    leaders: BTreeMap<(TopicId, PartitionIndex, LeaderEpoch), NodeId>,
    quorum_leaders: BTreeMap<LeaderEpoch, NodeId>,
    /// Each broker's last report on a subject: the request time and the problems found.
    pub views: BTreeMap<(NodeId, &'static str), (Instant, Vec<String>)>,
    /// The subjects on which each broker must report.
    pub subjects: Vec<&'static str>,
    pub excused: Option<Excused>,
    /// The broker that healing must replace.
    pub lost_broker: Option<NodeId>,
    /// By partition, as last seen before that broker was lost.
    pub replica_counts: BTreeMap<TopicPartition, usize>,
    /// The latest known leader epoch and leader of each partition.
    pub led_by: BTreeMap<TopicPartition, (LeaderEpoch, NodeId)>,
    /// By partition: the send time of the newest acknowledged probe record.
    pub taken: BTreeMap<TopicPartition, Instant>,
    /// The probes keep sending.
    pub is_probing: bool,
    /// The group members run without automatic commits, which would keep `__consumer_offsets` growing.
    pub pauses_commits: bool,
    /// How often a broker was seen to apply an acknowledged ACL, user or quota.
    pub security_changes_seen: usize,
}

/// A broker with a failed log directory. It must serve only the replicas in its other directories.
#[derive(Debug)]
pub struct Excused {
    pub node: NodeId,
    pub root: &'static str,
    pub served: BTreeSet<TopicPartition>,
}

impl Excused {
    /// Whether this replica need not be in sync.
    #[must_use]
    pub fn covers(&self, replica: i32, topic_partition: &TopicPartition) -> bool {
        self.node.0 == replica && !self.served.contains(topic_partition)
    }
}

/// A group reads every partition of all permanent topics. With static members it reads only the assigned ones: as in
/// Kafka, a static leader that was away while a topic was created or grew learns of it only at the next rebalance.
#[derive(Clone, Copy, Debug)]
pub struct Reading {
    pub has_statics: bool,
}

/// Activity counters, which show that a simulation makes progress.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub sent: u64,
    pub acknowledged: u64,
    pub failed: u64,
    pub consumed: u64,
    pub assigned: u64,
    pub committed: u64,
    pub admin: u64,
    pub dead_letters: u64,
    /// Records that compaction removed from `__consumer_offsets`, in a scenario with groups.
    pub compacted: u64,
    /// Records that were pruned from `__share_group_state`.
    pub pruned: u64,
    pub remote: crate::tiered::Paths,
    pub mirror: crate::mirroring::Paths,
}

impl Oracle {
    #[must_use]
    pub fn new(promise: Promise) -> Oracle {
        Oracle {
            promise,
            full_until: Instant(0),
            first_full: None,
            has_full_disk_restarted: false,
            has_damage: false,
            natures: BTreeMap::new(),
            partitions: BTreeMap::new(),
            sent: BTreeMap::new(),
            facts: BTreeMap::new(),
            groups: BTreeMap::new(),
            is_healing: false,
            awaiting_repair: Vec::new(),
            cancelled: Vec::new(),
            metadata_blocked_until: BTreeMap::new(),
            security_changes_seen: 0,
            open: BTreeMap::new(),
            ends: BTreeMap::new(),
            audited_deletions: None,
            deletions: 0,
            last: BTreeMap::new(),
            group_positions: BTreeMap::new(),
            group_topics: BTreeMap::new(),
            counts: Counts::default(),
            leaders: BTreeMap::new(),
            quorum_leaders: BTreeMap::new(),
            views: BTreeMap::new(),
            subjects: vec!["metadata", "groups"],
            excused: None,
            lost_broker: None,
            replica_counts: BTreeMap::new(),
            led_by: BTreeMap::new(),
            taken: BTreeMap::new(),
            is_probing: false,
            pauses_commits: false,
        }
    }

    /// A restored cluster has a new quorum, whose epochs may repeat those of its source.
    pub fn forget_cluster(&mut self) {
        self.views.clear();
        self.quorum_leaders.clear();
    }

    /// Records a partition's leader, which must be unique in its epoch.
    pub fn led(&mut self, topic: TopicId, topic_partition: &TopicPartition, epoch: LeaderEpoch, leader: NodeId) {
        let known = *self.leaders.entry((topic, topic_partition.1, epoch)).or_insert(leader);
        assert_eq!(known, leader, "{topic}-{} has two leaders in epoch {epoch}", topic_partition.1);
        let latest = self.led_by.entry(topic_partition.clone()).or_insert((epoch, leader));
        *latest = (epoch, leader).max(*latest);
    }

    /// The leader of a partition in an epoch, if any metadata response named it.
    #[must_use]
    pub fn leader(&self, topic: TopicId, partition: PartitionIndex, epoch: LeaderEpoch) -> Option<NodeId> {
        self.leaders.get(&(topic, partition, epoch)).copied()
    }

    /// Records the quorum's leader, which must be unique in its epoch.
    pub fn presided(&mut self, epoch: LeaderEpoch, leader: NodeId) {
        let known = *self.quorum_leaders.entry(epoch).or_insert(leader);
        assert_eq!(known, leader, "the quorum has two leaders in epoch {epoch}");
    }

    /// The problems in the brokers' reports requested after `since`. A missing report is a problem too.
    #[must_use]
    pub fn problems(&self, nodes: &[NodeId], since: Instant) -> Vec<String> {
        let mut problems = Vec::new();
        for node in nodes {
            for subject in &self.subjects {
                match self.views.get(&(*node, *subject)).filter(|(requested_at, _)| *requested_at >= since) {
                    Some((_, reported)) => {
                        problems.extend(reported.iter().map(|problem| format!("by {node}: {problem}")))
                    }
                    None => problems.push(format!("{node} does not report its {subject}")),
                }
            }
        }
        problems
    }

    /// Checks that a replica ends up with the committed records of a partition.
    pub fn holds(
        &mut self,
        replica: NodeId,
        log_start: Offset,
        topic_partition: &TopicPartition,
        records: &BTreeMap<Offset, Id>,
    ) {
        let nature = self.nature(&topic_partition.0);
        let (topic, partition) = (&topic_partition.0, topic_partition.1);
        let Some((start, end)) = self.ends.get(topic_partition).copied().filter(|_| !nature.fleeting) else { return };
        for (offset, id) in records.range(..end) {
            self.saw(topic_partition, *offset, *id);
        }
        if nature.compacted {
            let remains = records.iter().map(|(offset, id)| (*offset, (*id, self.sent[id].key.clone()))).collect();
            if let Some(facts) = self.facts.get(topic_partition).filter(|_| !nature.has_retention) {
                self.check_keys(topic_partition, facts, &remains, start);
            }
            return self.check_tombstones(replica, topic_partition, records);
        }
        let first = records.keys().next().copied().unwrap_or(end);
        // Retention goes on after the final read, and a deposed leader keeps a DeleteRecords that failed (F16).
        let requested = self.facts.get(topic_partition).map_or(start, |facts| facts.deletion_requested);
        let start =
            start.max(if nature.has_retention || nature.tiered { first } else { first.max(log_start).min(requested) });
        let count = i64::try_from(records.range(start..end).count()).expect("few");
        assert!(
            count == end.minus(start).max(0),
            "node {replica} lacks some of {topic}-{partition} from {start} to {end}"
        );
    }

    /// A replica that has a value must have the later records of its key too, or one that replaces them.
    fn check_tombstones(&self, replica: NodeId, topic_partition: &TopicPartition, records: &BTreeMap<Offset, Id>) {
        let Some(facts) = self.facts.get(topic_partition) else { return };
        let newest: BTreeMap<_, Offset> = records.iter().map(|(offset, id)| (&self.sent[id].key, *offset)).collect();
        let (topic, partition) = (&topic_partition.0, topic_partition.1);
        for (offset, id) in facts.acknowledged.range(..self.ends[topic_partition].1) {
            let kept =
                newest.get(&facts.keys[id]).filter(|kept| *kept < offset && !self.sent[&records[kept]].is_tombstone);
            assert!(
                kept.is_none(),
                "node {replica} has a value at {kept:?} of {topic}-{partition} that {offset} replaced"
            );
        }
    }

    fn nature(&self, topic: &Text) -> Nature {
        self.natures.get(topic).copied().unwrap_or(Nature { fleeting: true, ..Nature::default() })
    }

    /// Assigns an id to a record that is about to be sent.
    pub fn send(&mut self, sent: Sent) -> Id {
        let id = Id(self.sent.len() as u64 + 1);
        self.sent.insert(id, sent);
        self.counts.sent += 1;
        id
    }

    /// Records the value at an offset, which must never change.
    fn saw(&mut self, topic_partition: &TopicPartition, offset: Offset, id: Id) {
        let sent = self.sent.get(&id);
        let sent = sent.unwrap_or_else(|| {
            panic!("{}-{} has a record at {offset} that was never sent", topic_partition.0, topic_partition.1)
        });
        assert_eq!(
            sent.topic, topic_partition.0,
            "the record at {offset} of {}-{} was sent elsewhere",
            topic_partition.0, topic_partition.1
        );
        let may_repeat = self.nature(&topic_partition.0).trimmed && !self.promise.producers_last;
        let facts = self.facts.entry(topic_partition.clone()).or_default();
        let known = *facts.values.entry(offset).or_insert(id);
        assert_eq!(
            known, id,
            "{}-{} had {known:?} at {offset} and now has {id:?}",
            topic_partition.0, topic_partition.1
        );
        let (first, last) = facts.offsets.entry(id).or_insert((offset, offset));
        *last = offset.max(*last);
        let (first, once) = (*first, sent.once);
        types::mark!("tombstone-stored-twice", first != offset && sent.is_tombstone);
        if first != offset && once && may_repeat {
            facts.repeated.insert(first.min(offset), id);
        }
        assert!(
            first == offset || !once || may_repeat,
            "{}-{} has {id:?} at {first} and again at {offset}",
            topic_partition.0,
            topic_partition.1
        );
        facts.keys.entry(id).or_insert_with(|| sent.key.clone());
    }

    /// Records a producer's acknowledgement.
    pub fn acknowledged(
        &mut self,
        now: Timestamp,
        topic_partition: &TopicPartition,
        offset: Option<Offset>,
        id: Id,
        by_all: bool,
    ) {
        self.counts.acknowledged += 1;
        let Some(offset) = offset else { return };
        if self.nature(&topic_partition.0).fleeting || !by_all && !self.promise.leader_acks_last {
            return;
        }
        self.saw(topic_partition, offset, id);
        let facts = self.facts.entry(topic_partition.clone()).or_default();
        facts.acknowledged.insert(offset, id);
        facts.acknowledged_at.insert(offset, now);
    }

    /// Of the records from an offset on, the one that was acknowledged first.
    #[must_use]
    pub fn first_acknowledged_from(
        &self,
        topic_partition: &TopicPartition,
        from: Offset,
    ) -> Option<(Offset, Timestamp)> {
        let later = self.facts.get(topic_partition)?.acknowledged_at.range(from..);
        later.map(|(offset, at)| (*offset, *at)).min_by_key(|(_, at)| *at)
    }

    /// Checks the result of a poll. `from` is the consumer's previous position, if known.
    pub fn consumed(&mut self, now: Instant, from: Option<Offset>, consumed: &PartitionRecords) {
        let nature = self.nature(&consumed.spot.0);
        let first = consumed.records.first().map_or(consumed.position, |record| record.offset);
        // If old records are deleted, a consumer may be reset to the log start offset, which a new leader may lower again (F11).
        let from = from.filter(|from| !nature.trimmed && *from >= consumed.log_start_offset).unwrap_or(first);
        self.counts.consumed += consumed.records.len() as u64;
        if nature.fleeting {
            return;
        }
        let (topic, partition) = (&consumed.spot.0, consumed.spot.1);
        let mut next = from;
        for record in &consumed.records {
            let is_next = record.offset == next || nature.compacted && record.offset > next;
            assert!(is_next, "{topic}-{partition} read from {from}: {} follows {next}", record.offset);
            assert!(
                record.offset < consumed.high_watermark,
                "{topic}-{partition}: {} was read above the high watermark {}",
                record.offset,
                consumed.high_watermark
            );
            self.saw(&consumed.spot, record.offset, id_of(record));
            next = record.offset.next();
        }
        let lasts = self.promise.high_watermark_lasts;
        self.saw_high_watermark(now, &consumed.spot, consumed.high_watermark, consumed.asked_at, lasts);
        self.saw_log_start(now, &consumed.spot, consumed.log_start_offset, consumed.asked_at);
    }

    /// Checks a log start offset against those that any client had received before it was requested.
    pub fn saw_log_start(
        &mut self,
        now: Instant,
        topic_partition: &TopicPartition,
        seen: Offset,
        requested_at: Instant,
    ) {
        // Old versions of Fetch have none.
        if !self.promise.log_start_lasts || self.first_full.is_some() || seen == Offset::NONE {
            return;
        }
        let (topic, partition) = topic_partition;
        let history = &mut self.facts.entry(topic_partition.clone()).or_default().log_starts;
        let known = history.iter().rev().find(|(at, _)| *at < requested_at).map_or(Offset::ZERO, |(_, offset)| *offset);
        assert!(seen >= known, "{topic}-{partition}: the log start offset was {known} and is {seen}");
        if history.last().is_none_or(|(_, last)| *last < seen) {
            history.push((now, seen));
        }
    }

    fn saw_high_watermark(
        &mut self,
        now: Instant,
        topic_partition: &TopicPartition,
        seen: Offset,
        requested_at: Instant,
        is_known: bool,
    ) {
        let history = &mut self.facts.entry(topic_partition.clone()).or_default().high_watermarks;
        let known = history.iter().rev().find(|(at, _)| *at < requested_at).map_or(Offset::ZERO, |(_, offset)| *offset);
        assert!(
            seen >= known || !is_known,
            "{}-{}: the high watermark was {known} and is {seen}",
            topic_partition.0,
            topic_partition.1
        );
        if history.last().is_none_or(|(_, last)| *last < seen) {
            history.push((now, seen));
        }
    }

    /// Checks an end offset that was requested after all producers had finished.
    pub fn ended(&mut self, now: Instant, topic_partition: &TopicPartition, end: Offset, requested_at: Instant) {
        if self.nature(&topic_partition.0).fleeting {
            return;
        }
        let facts = self.facts.entry(topic_partition.clone()).or_default();
        let known = facts.acknowledged.keys().next_back().map_or(Offset::ZERO, |newest| newest.next());
        assert!(
            end >= known,
            "{}-{} was acknowledged up to {known} but reports the end offset {end}",
            topic_partition.0,
            topic_partition.1
        );
        self.saw_high_watermark(now, topic_partition, end, requested_at, true);
    }

    /// Records a member's assignment. A partition has one owner in each generation.
    pub fn assigned(&mut self, group: &Text, member: usize, generation: i32, all: &[TopicPartition]) {
        self.counts.assigned += 1;
        let facts = self.groups.entry(group.clone()).or_default();
        for topic_partition in all {
            let owner = *facts.owners.entry((generation, topic_partition.clone())).or_insert(member);
            let (topic, partition) = (&topic_partition.0, topic_partition.1);
            assert_eq!(owner, member, "{topic}-{partition} has two owners in generation {generation} of {group}");
        }
    }

    /// Records the outcome of an offset commit.
    pub fn committed(&mut self, now: Instant, group: &Text, offsets: &BTreeMap<TopicPartition, Offset>, fate: Fate) {
        let facts = self.groups.entry(group.clone()).or_default();
        for (topic_partition, offset) in offsets {
            match fate {
                Fate::Done => {
                    self.counts.committed += 1;
                    let history = facts.committed.entry(topic_partition.clone()).or_default();
                    if history.last().is_none_or(|(_, last)| *last < *offset) {
                        history.push((now, *offset));
                    }
                }
                Fate::Open => {
                    facts.in_doubt.entry(topic_partition.clone()).or_default().insert(*offset);
                }
            }
        }
    }

    /// Checks the committed offset that a member fetched.
    pub fn found(
        &mut self,
        group: &Text,
        topic_partition: &TopicPartition,
        committed: Option<Offset>,
        requested_at: Instant,
    ) {
        // If old records are deleted, a member may be reset to an earlier offset (F11) and commit it.
        if self.nature(&topic_partition.0).fleeting || self.nature(&topic_partition.0).trimmed {
            return;
        }
        let facts = self.groups.entry(group.clone()).or_default();
        let history = facts.committed.get(topic_partition).map_or(&[][..], Vec::as_slice);
        let known = history.iter().rev().find(|(at, _)| *at < requested_at).map(|(_, offset)| *offset);
        let is_late =
            committed.is_some_and(|at| facts.in_doubt.get(topic_partition).is_some_and(|open| open.contains(&at)));
        let (topic, partition) = (&topic_partition.0, topic_partition.1);
        assert!(
            committed >= known || is_late,
            "{group} had committed {known:?} of {topic}-{partition} and finds {committed:?}"
        );
    }

    /// A disk of `process`, which has this exit count, is full from now on. `None` if it has space again.
    pub fn set_full_disk(&mut self, now: Instant, process: Option<(usize, u64)>) {
        /// A response may still be on its way.
        const REQUEST_TIMEOUT_MS: u64 = 3000;
        self.first_full = self.first_full.or(process);
        self.full_until = process.map_or(self.full_until.min(now.plus_ms(REQUEST_TIMEOUT_MS)), |_| Instant(u64::MAX));
    }

    /// -1 stands for the high watermark at any later time.
    pub fn deleting(&mut self, topic_partition: TopicPartition, offset: Offset) {
        let facts = self.facts.entry(topic_partition).or_default();
        facts.deletion_requested =
            facts.deletion_requested.max(if offset == Offset::NONE { Offset(i64::MAX) } else { offset });
    }

    /// Records the log start offset that DeleteRecords returned.
    pub fn deleted(&mut self, now: Instant, topic_partition: TopicPartition, low: Offset) {
        let facts = self.facts.entry(topic_partition).or_default();
        self.deletions += u64::from(low > facts.deleted);
        facts.deleted = facts.deleted.max(low);
        if now >= self.full_until {
            facts.deleted_durably = facts.deleted_durably.max(low);
        }
    }

    pub fn is_audited(&self) -> bool {
        self.audited_deletions == Some(self.deletions)
    }

    /// Adds a record of the final read.
    pub fn remains(&mut self, topic_partition: &TopicPartition, record: &ConsumedRecord) {
        let key = record.key.as_ref().map(|key| key.to_vec());
        self.last.entry(topic_partition.clone()).or_default().insert(record.offset, (id_of(record), key));
    }

    /// Checks that the final read returned every record that must remain.
    pub fn check_end(&self) {
        for (topic_partition, facts) in &self.facts {
            let nature = self.nature(&topic_partition.0);
            if nature.fleeting {
                continue;
            }
            let (topic, partition) = (&topic_partition.0, topic_partition.1);
            let Some((start, end)) = self.ends.get(topic_partition).copied() else {
                // A partition created by a late request is not audited, and no workload has produced to it.
                assert!(facts.values.is_empty(), "{topic}-{partition} is gone");
                continue;
            };
            assert!(nature.has_retention || start <= facts.deletion_requested, "{topic}-{partition} begins at {start}");
            assert!(
                start >= if self.has_full_disk_restarted { facts.deleted_durably } else { facts.deleted },
                "{topic}-{partition} begins at {start}, but was deleted up to {}",
                facts.deleted
            );
            let repeated = facts.repeated.range(start.max(facts.deleted)..).next();
            assert!(repeated.is_none(), "{topic}-{partition} from {start} on has {repeated:?} and again later");
            let empty = BTreeMap::new();
            let last = self.last.get(topic_partition).unwrap_or(&empty);
            if nature.compacted {
                self.check_keys(topic_partition, facts, last, start);
                continue;
            }
            // During the final read, retention may delete old records and unacknowledged ones may be committed.
            let start =
                if nature.has_retention { last.keys().next().map_or(end, |first| start.max(*first)) } else { start };
            let end = last.keys().next_back().map_or(end, |newest| end.max(newest.next()));
            assert!(start <= end, "{topic}-{partition} begins at {start}, but ends at {end}");
            let missing = Vec::from_iter((start.0..end.0).filter(|offset| !last.contains_key(&Offset(*offset))));
            assert!(missing.is_empty(), "{topic}-{partition} lacks the offsets {missing:?} between {start} and {end}");
            for (offset, id) in facts.acknowledged.range(start..) {
                let there = last.get(offset).map(|(id, _)| *id);
                assert_eq!(there, Some(*id), "{topic}-{partition} lost the acknowledged record at {offset}");
            }
        }
    }

    /// For each key, the last acknowledged record or a later one must remain, unless a tombstone has removed them.
    fn check_keys(&self, topic_partition: &TopicPartition, facts: &PartitionState, last: &Remains, start: Offset) {
        let mut newest: BTreeMap<&Option<Vec<u8>>, Offset> = BTreeMap::new();
        for (offset, id) in facts.acknowledged.range(start..) {
            newest.insert(&facts.keys[id], *offset);
        }
        for (key, offset) in newest {
            let is_there = last.range(offset..).any(|(_, (_, there))| there == key);
            let is_elsewhere = |id: &Id| {
                self.facts.iter().any(|(other, facts)| other != topic_partition && facts.offsets.contains_key(id))
            };
            let may_delete_key = |(id, sent): (&Id, &Sent)| {
                sent.is_tombstone
                    && sent.topic == topic_partition.0
                    && sent.key == *key
                    && facts.may_be_at(*id, sent, offset)
                    && !is_elsewhere(id)
            };
            assert!(
                is_there || self.sent.iter().any(may_delete_key),
                "{}-{} lost the last record of a key, acknowledged at {offset}",
                topic_partition.0,
                topic_partition.1
            );
        }
    }

    /// The partitions that no member of a group has read to the end yet.
    #[must_use]
    pub fn unread(&self) -> Vec<(Text, TopicPartition)> {
        let mut unread = Vec::new();
        for (group, reading) in &self.group_topics {
            let owners = self.groups.get(group).map(|facts| &facts.owners);
            let last = owners.and_then(|owners| owners.keys().map(|(generation, _)| *generation).max()).unwrap_or(-1);
            let is_assigned = |topic_partition: &TopicPartition| {
                owners.is_some_and(|owners| owners.contains_key(&(last, topic_partition.clone())))
            };
            let is_read = |topic_partition: &TopicPartition| !reading.has_statics || is_assigned(topic_partition);
            for (topic_partition, (_, end)) in self.ends.iter().filter(|(topic_partition, _)| is_read(topic_partition))
            {
                let members = self.group_positions.iter().filter(|((of, _), _)| of == group);
                let furthest = members.filter_map(|(_, positions)| positions.get(topic_partition)).max();
                if furthest.is_none_or(|at| at < end) {
                    unread.push((group.clone(), topic_partition.clone()));
                }
            }
        }
        unread
    }

    /// A hash of the observed records and the counters.
    #[must_use]
    pub fn hash(&self) -> u64 {
        let mut hasher = FixedHasher::default();
        for (topic_partition, facts) in &self.facts {
            hasher.write(topic_partition.0.as_bytes());
            for (offset, id) in &facts.values {
                hasher.write_u64(offset.0.cast_unsigned());
                hasher.write_u64(id.0);
            }
        }
        hasher.write(format!("{:?}", self.counts).as_bytes());
        hasher.finish()
    }
}

/// The outcome of an offset commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Done,
    /// No response: it may be applied at any time.
    Open,
}

/// The number that a record carries in its value, or a tombstone in a header.
fn id_of(record: &ConsumedRecord) -> Id {
    let carrier = match &record.value {
        Some(value) => Some(value),
        None => record.headers.iter().find(|(name, _)| &**name == "id").and_then(|(_, value)| value.as_ref()),
    };
    let bytes = carrier.and_then(|bytes| bytes.first_chunk::<8>());
    Id(u64::from_be_bytes(*bytes.unwrap_or_else(|| panic!("the record at {} carries no number", record.offset))))
}
