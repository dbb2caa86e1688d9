//! Computes a partition's new leader, ISR and eligible leader replicas (KIP-966). Every partition change goes through
//! here.
//!
//! A new leader must have every committed record, but the controller does not see the logs. It therefore tracks two
//! sets of replicas that are known to have them all:
//!
//! - The *in-sync replicas* (ISR), because the leader commits a record only when all of them have it.
//! - The *eligible leader replicas* (ELR). A leader commits nothing while its ISR is smaller than
//!   `min.insync.replicas`, so a replica that leaves such an ISR misses nothing. It stays eligible until the ISR is
//!   large enough again.
//!
//! The leader is always in the ISR, and the ISR is a subset of the replicas. A replica that may have lost records, as
//! after a power loss, leaves both sets. A killed process loses nothing, and a clean shutdown has synced all records,
//! so their replicas stay eligible.
//!
//! # Elections
//!
//! If the leader fails and another in-sync replica is running, that one succeeds it in the same record. Otherwise the
//! partition becomes leaderless. The sets do not show what a disk has kept during a restart, so the brokers then report
//! their logs, and `log_comparison` chooses the winner.
//!
//! Logs are compared in a native cluster, if there are several replicas and none is on a Kafka broker. Elsewhere
//! the first running member of the ISR leads, or else of the ELR. If both sets are empty, the last known leader does,
//! which counts as an unclean election whatever `unclean.leader.election.enable` is.
//!
//! An *unclean* election chooses a replica that may lack committed records. The image keeps the epoch of the last one,
//! which allows replicas that return later to truncate them.
//!
//! Every change also applies the nodes' conditions: the fittest in-sync replica leads, and those that lag leave an ISR
//! that can spare them.
//!
//! # Example
//!
//! The replicas are 1, 2 and 3, and `min.insync.replicas` is 2.
//!
//! | Event | Leader | ISR | ELR | Explanation |
//! |---|---|---|---|---|
//! | Broker 1 is fenced | 2 | 2, 3 | | Commits continue, so 1 falls behind. |
//! | Broker 3 is killed | 2 | 2 | 3 | Commits stop, so 3 has them all. |
//! | Broker 2 loses power | None | | 2, 3 | The controller does not know the cause yet. |
//! | Broker 2 registers again | None | | 3 | It may lack records, so it must not lead on its own. |
//! | Broker 3 registers again | None | | 3 | Both report their logs, and the best one leads. |

use crate::config::{Settings, TopicConfig};
use crate::generated::{PartitionChangeRecord, Record};
use crate::image::{Broker, Image, LEADER_STAYS, Partition, Topic};
use crate::{GIVEN_UP, MISSING, MetadataVersion, racks};
use std::sync::Arc;
use types::{NodeId, PartitionIndex, TopicId};

/// The feature that keeps replicas eligible outside the ISR.
pub(super) const ELIGIBLE_REPLICAS: &str = "eligible.leader.replicas.version";

/// Whether the last follower of this partition stays eligible until the leader confirms that it runs; see
/// [`Change::leave_on_failure`].
pub(crate) fn confirms_sole_leader(image: &Image, partition: &Partition) -> bool {
    keeps_eligible(image) && image.compares_logs(partition)
}

pub(super) fn keeps_eligible(image: &Image) -> bool {
    image.feature(ELIGIBLE_REPLICAS).is_some_and(|level| level > 0)
}

/// The cluster state that partition changes are computed against.
pub(super) struct Rules<'a> {
    pub image: &'a Image,
    settings: &'a Settings,
    keeps_eligible: bool,
    has_comparisons: bool,
    /// Treated as fenced, regardless of the image.
    excluded: Option<NodeId>,
    /// Replaces this broker's registration in the image.
    replacement: Option<&'a Broker>,
}

/// The topic configs that affect elections.
#[derive(Clone, Copy)]
pub(super) struct TopicRules<'a> {
    pub id: TopicId,
    pub min_isr: usize,
    pub unclean: bool,
    pub leader_rack: Option<&'a str>,
}

impl<'a> Rules<'a> {
    pub fn new(image: &'a Image, settings: &'a Settings) -> Rules<'a> {
        let (keeps_eligible, has_comparisons) = (keeps_eligible(image), image.is_native());
        Rules { image, settings, keeps_eligible, has_comparisons, excluded: None, replacement: None }
    }

    /// See [`Image::compares_logs`].
    pub fn compares_logs(&self, partition: &Partition) -> bool {
        self.has_comparisons && self.image.can_compare(partition)
    }

    /// Whether the partition can do without an ISR and ELR: its logs are compared, or an operator decides on its only one.
    pub fn may_distrust(&self, partition: &Partition) -> bool {
        self.has_comparisons && (partition.replicas.len() == 1 || self.image.can_compare(partition))
    }

    /// Treats `node` as fenced.
    pub fn without(self, node: NodeId) -> Rules<'a> {
        Rules { excluded: Some(node), ..self }
    }

    /// Uses this registration instead of the image's.
    pub fn with(self, broker: &'a Broker) -> Rules<'a> {
        Rules { replacement: Some(broker), ..self }
    }

    pub fn topic(&self, topic: &Topic) -> TopicRules<'a> {
        let set = self.image.topic_overrides(&topic.name);
        TopicRules {
            id: topic.id,
            min_isr: usize::try_from(TopicConfig::min_insync_replicas(self.settings, set)).unwrap_or(1),
            unclean: TopicConfig::unclean_leader_election(self.settings, set),
            leader_rack: racks::leader_rack(set),
        }
    }

    pub fn change(&'a self, topic: &Topic, before: &'a Partition) -> Change<'a> {
        Change::new(self, self.topic(topic), before)
    }

    fn broker(&self, node: NodeId) -> Option<&Broker> {
        match self.replacement {
            Some(replacement) if replacement.id == node => Some(replacement),
            _ if self.excluded == Some(node) => None,
            _ => self.image.broker(node),
        }
    }

    pub fn is_alive(&self, node: NodeId) -> bool {
        self.broker(node).is_some_and(Broker::is_alive)
    }

    /// Whether it is alive, and the directory of its replica is not known to be lost.
    pub fn may_lead(&self, partition: &Partition, node: NodeId) -> bool {
        self.broker(node).is_some_and(|broker| broker.is_alive() && self.image.has_directory(broker, partition))
    }
}

/// The election strategy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Election {
    /// The default. Elects the fittest in-sync replica: among equals the current leader, then one in the topic's leader
    /// rack. Without one, it falls back to the ELR and the last known leader. Where logs are compared, it has no such
    /// fallback, and only `Winner` gives a leaderless partition a leader.
    Online,
    /// Elects [`Image::preferred_leader`] if it is in sync.
    Preferred,
    /// As `Online`, with the first live replica of the assignment, even an empty one, as the last fallback. Where logs
    /// are compared, it equals `Online`, and an unclean election is a `Winner`.
    Unclean,
    /// Elects a replica that the caller has chosen, usually by comparing logs. With `is_unclean`, it may lack committed
    /// records, so the ELR is cleared and the partition becomes `recovering`.
    Winner { node: NodeId, is_unclean: bool },
}

/// Builds a partition change: set the target state in `after`, then call `record`.
pub(super) struct Change<'a> {
    rules: &'a Rules<'a>,
    pub topic: TopicRules<'a>,
    pub before: &'a Partition,
    pub after: Partition,
    pub election: Election,
    /// Bumps the leader epoch even if the leader does not change.
    pub new_epoch: bool,
    /// Discards the change if it would make the partition leaderless.
    pub stays_led: bool,
    /// A replica that has just passed a scrub.
    pub scrubbed: Option<NodeId>,
    /// A replica that may have lost records.
    damaged: Option<NodeId>,
    /// A replica that may also have records again that it had truncated.
    older_copy: Option<NodeId>,
    /// Replicas stay eligible while the ISR is smaller than this, or than `min.insync.replicas`.
    eligible_below: usize,
}

impl<'a> Change<'a> {
    fn new(rules: &'a Rules<'a>, topic: TopicRules<'a>, before: &'a Partition) -> Change<'a> {
        let election = if topic.unclean { Election::Unclean } else { Election::Online };
        let after = before.clone();
        let is_unconfirmed = before.isr.len() == 1
            && !before.eligible_leader_replicas.is_empty()
            && confirms_sole_leader(rules.image, before);
        Change {
            rules,
            topic,
            before,
            after,
            election,
            new_epoch: false,
            stays_led: false,
            scrubbed: None,
            damaged: None,
            older_copy: None,
            eligible_below: if is_unconfirmed { 2 } else { 0 },
        }
    }

    pub fn leave_isr(&mut self, node: NodeId) {
        self.after.isr.retain(|member| *member != node);
    }

    /// Removes a replica whose broker has stopped. The controller cannot tell whether the rest of the ISR has stopped too.
    ///
    /// With `min.insync.replicas=1`, a sole leader could commit alone, and so would become the only eligible replica even if it is
    /// already dead. The last follower therefore stays eligible, and the leader commits nothing until its next AlterPartition,
    /// which proves that it runs, has cleared the ELR. After three brokers die together, the ISR goes from {1, 2, 3} to {2, 3}, to
    /// {3} with the ELR {2}, and to {} with the ELR {2, 3}. Any two brokers that return then include an eligible one.
    pub fn leave_on_failure(&mut self, node: NodeId) {
        self.leave_isr(node);
        if confirms_sole_leader(self.rules.image, self.before) {
            types::mark!("last-follower-stays-eligible", self.before.isr.len() == 2);
            self.eligible_below = 2;
        }
    }

    /// Clears the ELR of a sole leader if `min.insync.replicas` allows that. Other changes keep it.
    pub fn let_leader_commit_alone(&mut self) {
        self.eligible_below = 0;
    }

    /// The replica may have lost its log tail. It leaves the ISR and ELR unless it is their only member and no
    /// comparison could find a better log.
    pub fn lost_end(&mut self, node: NodeId) {
        let mut holders = self.before.isr.iter().chain(&self.before.eligible_leader_replicas);
        if holders.any(|holder| *holder != node) || self.rules.compares_logs(self.before) {
            self.leave_isr(node);
            self.damaged = Some(node);
        }
    }

    /// The replica is an older copy. Unlike one that has only lost its tail, it does not show which history was committed.
    /// An only replica then needs an unclean election, because it would reuse offsets that groups have passed.
    pub fn lost_history(&mut self, node: NodeId) {
        self.leave_isr(node);
        (self.damaged, self.older_copy) = (Some(node), Some(node));
    }

    /// The replica has lost its whole log. If no other has the records, the partition stays leaderless until an
    /// operator intervenes.
    pub fn lost_log(&mut self, node: NodeId) {
        self.leave_isr(node);
        // A comparison must still know that its disk may return.
        let compares = self.rules.compares_logs(self.before);
        self.after.last_known_elr.retain(|member| compares || *member != node);
        self.damaged = Some(node);
    }

    /// Lets a replica whose directory is missing start again empty, by assigning it an online directory. Only an operator's unclean
    /// election does that, because the disk may only be unmounted. `unclean.leader.election.enable` chooses among existing logs.
    pub fn give_up_missing(&mut self, index: PartitionIndex) {
        let after = &mut self.after;
        for (node, directory) in after.replicas.iter().zip(&mut after.directories).filter(|(_, id)| **id == MISSING) {
            let online = self.rules.broker(*node).filter(|broker| broker.is_alive()).map(|broker| &broker.directories);
            if let Some(online) = online.filter(|online| !online.is_empty()) {
                *directory = online[usize::try_from(index.0).unwrap_or(0) % online.len()];
                after.recovering = true;
            }
        }
    }

    /// Tells a replica, through its directory, to continue without its damaged records.
    pub fn give_up_damage(&mut self, node: NodeId) {
        let directories = self.after.replicas.iter().zip(&mut self.after.directories);
        directories.filter(|(replica, _)| **replica == node).for_each(|(_, directory)| *directory = GIVEN_UP);
    }

    /// The `PartitionChangeRecord`, or `None` if nothing changes.
    pub fn record(mut self, index: i32) -> Option<Record> {
        self.complete_reassignment();
        let compares = self.rules.compares_logs(&self.after);
        if !self.rules.keeps_eligible && self.after.isr.is_empty() {
            // Without ELR, the last ISR is kept to record which replicas have all committed records.
            self.after.isr.clone_from(&self.before.isr);
            let distrusted = if compares { self.damaged } else { self.older_copy };
            self.after.isr.retain(|member| distrusted != Some(*member));
        }
        if !compares || self.before.leader.is_some() {
            self.remove_fenced();
        }
        self.remove_lagging();
        self.compute_elr();
        self.elect(compares);
        self.remember_leader(compares);
        if self.stays_led && self.before.leader.is_some() && self.after.leader.is_none() {
            return None;
        }
        // A new leader epoch fences a removed replica.
        let dropped = self.before.replicas.iter().any(|replica| !self.after.replicas.contains(replica));
        // At these metadata versions, leaders need a new epoch to keep a removed follower out of the ISR.
        let bumps_on_shrink = self.rules.image.metadata_version() < MetadataVersion::STABLE_EPOCH_ON_ISR_SHRINK;
        let shrinks = || self.before.isr.iter().any(|member| !self.after.isr.contains(member));
        self.new_epoch |= dropped || bumps_on_shrink && shrinks();
        self.difference(index)
    }

    fn complete_reassignment(&mut self) {
        let needs_removed = self.after.needs_any_of(&self.after.removing_replicas, self.topic.min_isr);
        types::mark!("reassignment-keeps-second-copy", needs_removed && self.scrubbed.is_some());
        let after = &mut self.after;
        if !after.is_ready_to_complete()
            || needs_removed
            || self.rules.image.awaited_scrub(after).is_some_and(|node| self.scrubbed != Some(node))
        {
            return;
        }
        let stays = |node: &NodeId| !after.removing_replicas.contains(node);
        let isr: Vec<NodeId> = after.isr.iter().copied().filter(stays).collect();
        let placed = after.replicas.iter().copied().zip(after.directories.iter().copied());
        let (replicas, directories) = placed.filter(|(replica, _)| stays(replica)).unzip();
        (after.replicas, after.directories, after.isr) = (replicas, directories, isr);
        after.removing_replicas.clear();
        after.adding_replicas.clear();
    }

    /// Removes fenced brokers from the ISR if an unfenced one remains, so that the leader does not wait for them.
    fn remove_fenced(&mut self) {
        let is_unfenced = |node: &NodeId| self.rules.broker(*node).is_some_and(|broker| !broker.fenced);
        if self.after.isr.iter().any(is_unfenced) {
            self.after.isr.retain(is_unfenced);
        }
    }

    fn remove_lagging(&mut self) {
        let image = self.rules.image;
        if self.before.leader.is_some()
            && self.after.isr.iter().any(|node| image.lags(*node))
            && !image.needs_lagging_replicas(&self.after, self.topic.min_isr)
        {
            self.after.isr.retain(|node| !image.lags(*node));
        }
    }

    /// Computes the ELR: the replicas outside the ISR that have all committed records.
    fn compute_elr(&mut self) {
        let min_isr = self.topic.min_isr.max(self.eligible_below).min(self.after.replicas.len());
        let (before, after) = (self.before, &mut self.after);
        after.eligible_leader_replicas.clear();
        if !self.rules.keeps_eligible || after.isr.len() >= min_isr {
            return;
        }
        for node in before.eligible_leader_replicas.iter().chain(&before.isr) {
            let counts = after.replicas.contains(node) && !after.isr.contains(node) && self.damaged != Some(*node);
            if counts && !after.eligible_leader_replicas.contains(node) {
                after.eligible_leader_replicas.push(*node);
            }
        }
    }

    fn elect(&mut self, compares: bool) {
        let wins = |node: &NodeId, among: &[NodeId]| among.contains(node) && self.rules.may_lead(&self.after, *node);
        let first = |among: &[NodeId]| self.after.replicas.iter().copied().find(|node| wins(node, among));
        let (isr, image, rack) = (&self.after.isr, self.rules.image, self.topic.leader_rack);
        let preferred = image.preferred_leader(&self.after, rack).filter(|_| self.election == Election::Preferred);
        let in_rack = self.after.replicas.iter().copied().filter(|node| image.is_in_rack(*node, rack));
        let in_sync = [preferred, self.before.leader].into_iter().flatten().chain(in_rack);
        let in_sync = in_sync.chain(self.after.replicas.iter().copied()).filter(|node| wins(node, isr));
        let in_sync = in_sync.min_by_key(|node| image.fitness(&self.after, *node));
        let in_sync = in_sync.or_else(|| self.shutting_down_leader());
        if let Election::Winner { node, is_unclean } = self.election {
            self.lead_alone(node, is_unclean);
        } else if compares {
            self.after.leader = in_sync.filter(|_| self.before.leader.is_some());
        } else if in_sync.is_some() {
            self.after.leader = in_sync;
        } else if let Some(leader) = first(&self.after.eligible_leader_replicas) {
            self.lead_alone(leader, false);
        } else if let Some(leader) = self.unclean_leader() {
            self.lead_alone(leader, true);
        } else {
            self.after.leader = None;
        }
    }

    fn lead_alone(&mut self, leader: NodeId, is_unclean: bool) {
        (self.after.leader, self.after.isr) = (Some(leader), vec![leader]);
        self.compute_elr();
        if is_unclean {
            self.after.eligible_leader_replicas.clear();
            self.after.recovering = true;
        }
    }

    /// A leader in controlled shutdown that no ISR member can replace stays leader until it is fenced.
    fn shutting_down_leader(&self) -> Option<NodeId> {
        let leader = self.before.leader.filter(|leader| self.after.isr.contains(leader))?;
        self.rules.broker(leader).is_some_and(|broker| !broker.fenced).then_some(leader)
    }

    /// A leader that may lack committed records: the last known leader if the ISR and ELR are empty, or else any live
    /// replica in an unclean election.
    fn unclean_leader(&self) -> Option<NodeId> {
        let after = &self.after;
        let may_lead = |node: &NodeId| self.rules.may_lead(after, *node);
        let none_eligible = after.isr.is_empty() && after.eligible_leader_replicas.is_empty();
        let last = after.last_known_elr.first().copied().filter(|last| none_eligible && after.replicas.contains(last));
        let any_replica = || after.replicas.iter().copied().find(may_lead);
        last.filter(may_lead).or_else(|| (self.election == Election::Unclean).then(any_replica).flatten())
    }

    /// A comparison also needs the replicas that were complete until they lost records: they show which history was committed.
    fn remember_leader(&mut self, compares: bool) {
        let after = &mut self.after;
        if after.leader.is_some() || !self.rules.keeps_eligible && !compares {
            return after.last_known_elr.clear();
        }
        if after.isr.is_empty()
            && let Some(leader) = self.before.leader
            && self.damaged != Some(leader)
        {
            after.last_known_elr = vec![leader];
        }
        let dropped = self.damaged.filter(|node| compares && self.before.counts_on(*node));
        after.last_known_elr.extend(dropped.filter(|node| !after.last_known_elr.contains(node)));
        after.last_known_elr.retain(|node| self.older_copy != Some(*node));
    }

    fn difference(&self, index: i32) -> Option<Record> {
        let (before, after) = (self.before, &self.after);
        if before == after && !self.new_epoch {
            return None;
        }
        let changed = |before: &[NodeId], after: &[NodeId]| {
            (before != after).then(|| after.iter().map(|node| node.0).collect::<Vec<i32>>())
        };
        let replicas = changed(&before.replicas, &after.replicas);
        let moved = (replicas.is_some() || before.directories != after.directories)
            && (before.names_directories() || after.names_directories());
        let recovery_changes = before.recovering != after.recovering;
        let leader_changes = self.new_epoch || before.leader != after.leader;
        Some(Record::PartitionChange(PartitionChangeRecord {
            partition_id: index,
            topic_id: self.topic.id,
            isr: changed(&before.isr, &after.isr),
            leader: if leader_changes { after.leader.map_or(-1, |leader| leader.0) } else { LEADER_STAYS },
            replicas,
            removing_replicas: changed(&before.removing_replicas, &after.removing_replicas),
            adding_replicas: changed(&before.adding_replicas, &after.adding_replicas),
            leader_recovery_state: if recovery_changes { i8::from(after.recovering) } else { -1 },
            directories: moved.then(|| after.directories.clone()),
            eligible_leader_replicas: changed(&before.eligible_leader_replicas, &after.eligible_leader_replicas),
            last_known_elr: changed(&before.last_known_elr, &after.last_known_elr),
            ..Default::default()
        }))
    }
}

/// Calls `prepare` for every partition that `affects` selects, and returns the records of those that change.
pub(super) fn walk<'a>(
    rules: &'a Rules<'a>,
    affects: impl Fn(&Partition) -> bool,
    prepare: impl Fn(&mut Change<'_>),
) -> Vec<Record> {
    walk_topics(rules, &mut rules.image.topics(), usize::MAX, affects, prepare)
}

/// Like `walk`, but visits only the topics with a replica on `broker`.
pub(super) fn walk_broker<'a>(
    rules: &'a Rules<'a>,
    broker: NodeId,
    affects: impl Fn(&Partition) -> bool,
    prepare: impl Fn(&mut Change<'_>),
) -> Vec<Record> {
    walk_topics(rules, &mut rules.image.topics_of(broker), usize::MAX, affects, prepare)
}

/// Stops after `records_max` changes.
pub(super) fn walk_topics<'a>(
    rules: &'a Rules<'a>,
    topics: &mut dyn Iterator<Item = &'a Arc<Topic>>,
    records_max: usize,
    affects: impl Fn(&Partition) -> bool,
    prepare: impl Fn(&mut Change<'_>),
) -> Vec<Record> {
    let mut records = Vec::new();
    for topic in topics {
        let mut topic_rules = None;
        for (index, partition) in (0..).zip(&topic.partitions).filter(|(_, partition)| affects(partition)) {
            let topic_rules = *topic_rules.get_or_insert_with(|| rules.topic(topic));
            let mut change = Change::new(rules, topic_rules, partition);
            prepare(&mut change);
            records.extend(change.record(index));
            if records.len() == records_max {
                return records;
            }
        }
    }
    records
}
