//! Finds partitions that are under-replicated, under `min.insync.replicas` or offline, and disks that are nearly full.

use crate::error::OperationError;
use crate::session::AdminSession;
use crate::text::name;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;
use vltava_client::{
    ConfigEntry, Error, ErrorCode, Overview, Partition, Quorum, QuorumReplica, Reassignment, Text, Timestamp, Topic,
    TopicPartition,
};

const MIN_ISR: &str = "min.insync.replicas";
/// A disk is nearly full below 1/20 free space, or below `FREE_MIN_BYTES` if that is less. Retention may then be too
/// late.
const FREE_MIN_SHARE: u64 = 20;
const FREE_MIN_BYTES: u64 = 10 << 30;
/// A voter that has not fetched for longer counts as down.
pub const SILENCE_MS_MAX: i64 = 3_000;
const VOTER_POLL: Duration = Duration::from_millis(200);

/// Whether a node has stopped fetching the metadata log. The leader's own last fetch is the time of its response.
pub fn is_silent(quorum: &Quorum, replica: &QuorumReplica) -> bool {
    let Some(now) = leader_time(quorum) else { return false };
    replica.last_fetch.is_none_or(|at| now.0.saturating_sub(at.0) > SILENCE_MS_MAX)
}

/// Describes the quorum again until each voter has either fetched since `first` or become silent. A voter that stopped a moment
/// ago looks like a running one in a single description.
pub async fn confirm_voters(session: &dyn AdminSession, first: Quorum) -> Result<Quorum, Error> {
    let deadline = Instant::now() + 2 * Duration::from_millis(SILENCE_MS_MAX.unsigned_abs());
    let mut latest = first.clone();
    loop {
        let is_known = |voter: &QuorumReplica| {
            let is_unchanged = first.voters.iter().any(|it| (it.node, it.last_fetch) == (voter.node, voter.last_fetch));
            !is_unchanged
                || voter.last_fetch.is_none()
                || Some(voter.node) == latest.leader
                || is_silent(&latest, voter)
        };
        if latest.voters.iter().all(is_known) || Instant::now() >= deadline {
            return Ok(latest);
        }
        tokio::time::sleep(VOTER_POLL).await;
        latest = session.client().quorum().await?;
    }
}

/// The effective `min.insync.replicas` of these topics, and why some are missing, if any is.
pub(crate) async fn min_isr(
    session: &dyn AdminSession,
    topics: &[Text],
) -> (BTreeMap<Text, usize>, Option<OperationError>) {
    let described = match session.client().topic_configs(topics, &[Text::from_static(MIN_ISR)]).await {
        Ok(described) => described,
        Err(error) => return (BTreeMap::new(), Some(session.context("describing topic configurations")(error))),
    };
    let (mut found, mut failure) = (BTreeMap::new(), None);
    for (topic, configs) in described {
        match configs {
            Ok(configs) => {
                found.insert(
                    topic,
                    ConfigEntry::value_of(&configs, MIN_ISR).and_then(|it| it.parse().ok()).unwrap_or(1),
                );
            }
            // It was deleted meanwhile.
            Err(refused) if refused.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {}
            Err(refused) => {
                let doing = format!("describing the configuration of topic `{topic}`");
                failure.get_or_insert_with(|| session.context(doing)(refused.into()));
            }
        }
    }
    (found, failure)
}

pub type Moves = BTreeMap<TopicPartition, Reassignment>;

/// The ongoing reassignments. Empty if they cannot be listed, so that every replica outside an ISR counts as missing.
pub async fn moves(session: &dyn AdminSession) -> Moves {
    session.with_short_timeout(session.client().reassignments()).await.unwrap_or_default()
}

/// A move ends when its new replicas are in sync, so other topics need no request to the controller.
pub fn may_be_moving(topic: &Topic) -> bool {
    topic.partitions.iter().any(|partition| partition.isr.len() < partition.replicas.len())
}

/// Without the replicas that a reassignment is adding. A smaller ISR is under-replicated (KIP-352).
pub fn replication_factor(topic: &Text, partition: &Partition, moves: &Moves) -> usize {
    let moving = moves.get(&(topic.clone(), partition.index));
    partition.replicas.iter().filter(|node| moving.is_none_or(|moving| !moving.adding.contains(node))).count()
}

pub fn is_nearly_full(free_bytes: u64, total_bytes: u64) -> bool {
    free_bytes < (total_bytes / FREE_MIN_SHARE).min(FREE_MIN_BYTES)
}

#[derive(Debug, Default)]
pub struct Health {
    pub partitions: usize,
    /// Partitions with a replica outside the ISR.
    pub under_replicated: Vec<TopicPartition>,
    /// Partitions whose ISR is below `min.insync.replicas`, which reject `acks=all`.
    pub under_min_isr: Vec<TopicPartition>,
    /// Offline partitions.
    pub leaderless: Vec<TopicPartition>,
    /// The reassignments that `under_replicated` allows for.
    pub moves: Moves,
}

impl Health {
    pub async fn of(session: &dyn AdminSession, overview: &Overview) -> Result<Health, OperationError> {
        let (health, failure) = Health::best_effort(session, overview).await;
        failure.map_or(Ok(health), Err)
    }

    /// Also returns why `under_min_isr` is incomplete, if it is: it needs the topics' configurations.
    pub async fn best_effort(session: &dyn AdminSession, overview: &Overview) -> (Health, Option<OperationError>) {
        let topics = || overview.topics.iter().filter(|topic| topic.error.is_ok());
        let is_behind = |it: &Partition| it.isr.len() < it.replicas.len();
        let behind = topics().filter(|topic| topic.partitions.iter().any(is_behind)).map(|topic| topic.name.clone());
        let (found, failure) = min_isr(session, &Vec::from_iter(behind)).await;
        let required = |topic: &Text| found.get(topic).copied().unwrap_or(1);
        let health = Health {
            partitions: topics().map(|topic| topic.partitions.len()).sum(),
            under_replicated: select(overview, |_, it| is_behind(it)),
            under_min_isr: select(overview, |topic, it| is_behind(it) && it.isr.len() < required(topic)),
            leaderless: select(overview, |_, it| it.leader.is_none()),
            moves: Moves::new(),
        };
        (health, failure)
    }

    /// Drops the under-replication that is only due to these reassignments.
    #[must_use]
    pub fn during(self, moves: Moves, overview: &Overview) -> Health {
        let under_replicated = select(overview, |topic, it| it.isr.len() < replication_factor(topic, it, &moves));
        Health { under_replicated, moves, ..self }
    }

    pub fn json(&self) -> Value {
        let names = |partitions: &[TopicPartition]| partitions.iter().map(name).collect::<Value>();
        json!({ "partitions": self.partitions, "under_replicated": names(&self.under_replicated),
            "under_min_isr": names(&self.under_min_isr), "without_leader": names(&self.leaderless) })
    }
}

/// The partitions that pass a test, which also gets the topic's name.
fn select(overview: &Overview, test: impl Fn(&Text, &Partition) -> bool) -> Vec<TopicPartition> {
    let topics = overview.topics.iter().filter(|topic| topic.error.is_ok());
    let partitions = topics.flat_map(|topic| topic.partitions.iter().map(move |it| (&topic.name, it)));
    partitions.filter(|(topic, it)| test(topic, it)).map(|(topic, it)| (topic.clone(), it.index)).collect()
}

/// The voters, then the observers, each with its role: `leader`, `voter` or `observer`.
pub fn roles(quorum: &Quorum) -> impl Iterator<Item = (&'static str, &QuorumReplica)> {
    let all = quorum.voters.iter().map(|it| ("voter", it)).chain(quorum.observers.iter().map(|it| ("observer", it)));
    all.map(move |(role, it)| (if Some(it.node) == quorum.leader { "leader" } else { role }, it))
}

/// The leader's clock when it described the quorum, which it reports as its own last fetch.
pub fn leader_time(quorum: &Quorum) -> Option<Timestamp> {
    quorum.voters.iter().find(|voter| Some(voter.node) == quorum.leader)?.last_fetch
}
