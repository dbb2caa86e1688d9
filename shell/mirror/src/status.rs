//! What workers report about links. It travels as JSON, and a reader ignores the fields that it does not know.

use serde::{Deserialize, Serialize};

/// A link as one broker sees it or, after `merge`, as all do.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct LinkStatus {
    pub name: String,
    pub epoch: i64,
    /// The lowest epoch among the brokers. A change has taken effect everywhere once this reaches it.
    pub applied_epoch: i64,
    /// The text of its `Spec`.
    pub settings: String,
    pub is_paused: bool,
    /// Why the last planned promotion was refused.
    pub refusal: Option<String>,
    pub topics: Vec<TopicStatus>,
    /// Those that are being copied, and whose leader has responded.
    pub partitions: Vec<PartitionStatus>,
    /// Since the brokers started.
    pub copied_bytes: u64,
    pub bytes_per_second: u64,
    /// The time until the copy has caught up. `None` while the lag does not shrink.
    pub remaining_ms: Option<u64>,
    /// Only one broker reports it.
    pub supervisor: Option<SupervisorStatus>,
    /// The brokers that did not respond.
    pub unreachable: Vec<i32>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicStatus {
    pub name: String,
    /// The name of its `Phase`.
    pub phase: String,
    /// Zero if the topic was deleted here.
    pub partitions: i32,
    /// It waits for its diverged records to be set aside.
    pub is_diverged: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PartitionStatus {
    pub topic: String,
    pub topic_id: String,
    pub partition: i32,
    pub leader: i32,
    pub state: PartitionState,
    pub problem: Option<String>,
    /// `None` until the leader has described its log.
    pub log: Option<LogOffsets>,
    /// The source's high watermark, when it was last seen.
    pub source_end: Option<i64>,
    /// How old the oldest record that is not copied may be.
    pub lag_ms: Option<u64>,
    /// The source's leader epoch in which its log was found to continue this one.
    pub confirmed_epoch: Option<i32>,
    /// The offset at which this leader began the first copy.
    pub first_offset: Option<i64>,
    pub evidence: Evidence,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PartitionState {
    /// It is starting, paused, or retrying after a problem that began seconds ago.
    #[default]
    Waiting,
    Copying,
    /// Retries have failed for a while.
    Failing,
    /// It needs an operator.
    Stopped,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogOffsets {
    pub start: i64,
    pub stable: i64,
    pub end: i64,
}

/// What a partition's next leader needs to know in order to continue safely.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Evidence {
    /// The source's leader epoch of a copied batch, and the offset after that batch.
    pub epoch_end: Option<(i32, i64)>,
    /// All records that the source had at this time are copied.
    pub complete_at_ms: Option<i64>,
    /// When the first copy began.
    pub began_at_ms: Option<i64>,
    /// The source's log start offset when it was last found beyond the copy's end.
    pub skipped_to: Option<i64>,
    /// The first and last offset of the latest gap that the link has allowed.
    pub gap: Option<(i64, i64)>,
    /// The source lacked the partition when it last responded.
    pub is_deleted: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SupervisorStatus {
    pub node: i32,
    pub safe_point_age_ms: Option<u64>,
    /// This broker has made a safe point, so its problems include the groups that are further here.
    pub has_compared_groups: bool,
    /// What the next safe point waits for.
    pub delayed_by: Option<String>,
    pub problems: Vec<String>,
    /// Facts that need no action, such as a topic that the source has deleted.
    pub notes: Vec<String>,
    /// Of the last planned promotion that this broker has carried out.
    pub sample_check: Option<SampleCheck>,
    /// The groups that skip expired records because of that promotion.
    pub unread: Option<String>,
}

/// What a planned promotion has compared with the source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SampleCheck {
    pub samples: usize,
    /// They could not be read in time.
    pub skipped_samples: usize,
    pub partitions: usize,
}

/// Records that a share group has finished, and would get again here because an earlier one is unfinished.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Redelivery {
    pub group: String,
    pub topic: String,
    pub partition: i32,
    pub start_offset: i64,
    /// `None` if the source does not tell.
    pub records: Option<i64>,
}

/// What a failover would do now.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FailoverPlan {
    pub partitions: Vec<PartitionLoss>,
    pub warnings: Vec<String>,
}

/// Transactions that had not committed at the safe point may be partial. Applications may write the records from `safe_offset`
/// to the log's end again. From there to `source_end` and beyond, records are lost.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PartitionLoss {
    pub topic: String,
    pub partition: i32,
    /// `None` if no safe point has included the partition.
    pub safe_offset: Option<i64>,
    /// `None` if the partition is unavailable here.
    pub log: Option<LogOffsets>,
    pub source_end: Option<i64>,
    /// Records that the source received after this time may be lost.
    pub complete_at_ms: Option<i64>,
    /// They will be aborted.
    pub open_transactions: usize,
}

/// A topic after its promotion, for the check of a reversed link.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PromotedTopic {
    pub name: String,
    pub source_id: String,
    /// Where the copy of each partition ended.
    pub ends: Vec<i64>,
    pub partitions: Vec<PromotedPartition>,
    pub is_failover: bool,
    /// The settings with which the link may have kept fewer records than the original has.
    pub start_time_ms: Option<i64>,
    pub has_own_retention: bool,
    /// The link's patterns.
    pub groups: Vec<String>,
    pub excluded_groups: Vec<String>,
    /// The copy had all records of this time.
    pub complete_at_ms: Option<i64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PromotedPartition {
    /// The last stable offset when the copy ended.
    pub stable: i64,
    /// The original's leader epoch of a recently copied batch.
    pub last_epoch: Option<i32>,
}

/// A topic of a reversed link that may have records which the source lacks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DivergedTopic {
    pub name: String,
    pub id: String,
    pub partitions: Vec<DivergedPartition>,
    /// Why it is emptied instead of truncated.
    pub copied_again: Option<String>,
}

/// The log here has the offsets from `start` to `end`. Those from `first` on must be saved, and those from `cut` on are removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DivergedPartition {
    pub partition: i32,
    pub start: i64,
    pub first: i64,
    pub cut: i64,
    pub end: i64,
    /// Where the source's copy of it ended.
    pub copied: i64,
}

impl DivergedTopic {
    /// Whether saving this plan's records has saved those of a newer one.
    pub(crate) fn includes(&self, newer: &DivergedTopic) -> bool {
        let is_saved = |new: &DivergedPartition| {
            let mut old = self.partitions.iter().filter(|old| old.partition == new.partition);
            new.first == new.end || old.any(|old| old.first <= new.first && old.end == new.end)
        };
        self.id == newer.id && newer.partitions.iter().all(is_saved)
    }
}

impl PartitionStatus {
    #[must_use]
    pub fn lag_offsets(&self) -> Option<i64> {
        Some((self.source_end? - self.log?.end).max(0))
    }
}

impl LinkStatus {
    /// The largest lag of a partition.
    #[must_use]
    pub fn lag_ms(&self) -> Option<u64> {
        self.partitions.iter().filter_map(|partition| partition.lag_ms).max()
    }

    pub(crate) fn merge(&mut self, other: LinkStatus) {
        self.applied_epoch = self.applied_epoch.min(other.applied_epoch);
        self.partitions.extend(other.partitions);
        self.copied_bytes += other.copied_bytes;
        self.bytes_per_second += other.bytes_per_second;
        self.remaining_ms = self.remaining_ms.zip(other.remaining_ms).map(|(one, other)| one.max(other));
        self.supervisor = self.supervisor.take().or(other.supervisor);
    }
}

/// The first few of many messages, in one line.
#[must_use]
pub fn summary(messages: &[String]) -> String {
    const SHOWN: usize = 3;
    match messages.split_at_checked(SHOWN) {
        Some((shown, rest)) if !rest.is_empty() => format!("{}; and {} more", shown.join("; "), rest.len()),
        Some(_) | None => messages.join("; "),
    }
}
