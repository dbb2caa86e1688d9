//! Executes a plan from `plan`: reassigns a few partitions at a time and waits for them. It is safe to interrupt at any
//! point.

use crate::error::OperationError;
use crate::plan::Move;
use crate::session::{self, AdminSession, Frontend, Unit};
use crate::text::{count, count_as, name, some};
use crate::throttle::{self, Rate, Temporary};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::pin::{Pin, pin};
use std::time::Duration;
use vltava_client::{ApiError, Error, ErrorCode, NodeId, PartitionIndex, Reassignment, TopicPartition};

/// The most concurrent moves: enough to keep brokers busy, and few enough that stopping leaves little in progress.
const MOVING_MAX: usize = 32;
const POLL: Duration = Duration::from_millis(500);
/// The number of polls between checks of how much has been copied.
const SIZES_EVERY: u32 = 4;
/// Enough retries to wait for a broker restart.
const TRIES_MAX: u32 = 30;
const TRY_WAIT: Duration = Duration::from_secs(1);

pub struct Executor<'a> {
    pub session: &'a dyn AdminSession,
    pub moves: Vec<Move>,
    pub throttle: Option<Rate>,
    pub live_brokers: BTreeSet<NodeId>,
    /// Reassignments that were already in progress. They are awaited and not submitted again.
    pub ongoing: BTreeMap<TopicPartition, Reassignment>,
    /// Partitions that need a preferred leader election in addition to those that move.
    pub elect: Vec<TopicPartition>,
    /// The command that resumes an interrupted run.
    pub resume_command: String,
}

/// The result of a completed plan.
#[derive(Debug, Default)]
pub struct Outcome {
    pub moved: usize,
    /// The reassignments that were already in progress and have completed.
    pub awaited: usize,
    /// Problems that did not prevent the moves.
    pub warnings: Vec<String>,
}

impl Executor<'_> {
    /// Submits the moves, waits for them to complete, and elects the preferred leaders.
    pub async fn run(self) -> Result<Outcome, OperationError> {
        let mut outcome = Outcome::default();
        // From here on, a stop must be handled, so that the user learns what was left in place.
        let mut stop = pin!(self.session.stopped());
        let all: Vec<Move> = self.ongoing.iter().map(as_move).chain(self.moves.iter().cloned()).collect();
        let throttle = self.set_throttle(&all).await?;
        let result = self.moves(&mut stop, &mut outcome).await;
        if let Ok(Some(in_flight)) = result {
            if let Some(throttle) = throttle {
                let refused = throttle.interrupt().await;
                refused.iter().for_each(|why| self.session.warn(&format!("failed to restore a throttle: {why}")));
            }
            return Err(self.stopped(outcome.moved, in_flight));
        }
        if let Some(throttle) = throttle {
            let refused = throttle.end().await;
            if self.throttle.is_some() {
                outcome.warnings.extend(refused.iter().map(|why| format!("failed to remove a throttle: {why}")));
            }
        }
        result?;
        self.elect(&mut outcome).await?;
        Ok(outcome)
    }

    /// Returns the throttles to remove afterwards.
    async fn set_throttle(&self, moves: &[Move]) -> Result<Option<Temporary<'_>>, OperationError> {
        let (begin, copies) = (Temporary::begin(self.session, &self.live_brokers), throttle::copies(moves));
        let Some(rate) = self.throttle.filter(|_| !copies.is_empty()) else {
            // An interrupted command may have left its throttle.
            let may_resume = self.throttle.is_some() || !self.ongoing.is_empty();
            return Ok(if may_resume { begin.await.ok() } else { None });
        };
        let mut throttle = begin.await.map_err(throttle::not_set)?;
        let Err(error) = throttle.set(rate, &copies).await else { return Ok(Some(throttle)) };
        // Moves in progress keep whatever throttle they have.
        if self.ongoing.is_empty() {
            throttle.end().await;
        } else {
            throttle.interrupt().await;
        }
        Err(error)
    }

    /// If the user interrupts it, returns the number of moves in progress.
    async fn moves(
        &self,
        stop: &mut Pin<&mut impl Future<Output = ()>>,
        outcome: &mut Outcome,
    ) -> Result<Option<usize>, OperationError> {
        let mut waiting: VecDeque<&Move> = self.moves.iter().collect();
        let mut in_flight: BTreeMap<TopicPartition, &Move> = BTreeMap::new();
        let mut before = self.ongoing.clone();
        let mut refused = Vec::new();
        let progress = Progress::new(self);
        for round in 0_u32.. {
            let next: Vec<&Move> = waiting.drain(..waiting.len().min(MOVING_MAX - in_flight.len())).collect();
            refused.extend(self.submit(next, &mut in_flight).await?);
            if in_flight.is_empty() && waiting.is_empty() && before.is_empty() {
                break;
            }
            progress.show(self, outcome.moved, &in_flight, round).await;
            tokio::select! {
                () = &mut *stop => return Ok(Some(BTreeSet::from_iter(in_flight.keys().chain(before.keys())).len())),
                () = tokio::time::sleep(POLL) => {}
            }
            let moving = with_retries(async || self.session.client().reassignments().await).await;
            let moving = moving.map_err(self.session.context("listing reassignments"))?;
            before.retain(|partition, _| moving.contains_key(partition));
            let done: Vec<TopicPartition> =
                in_flight.keys().filter(|partition| !moving.contains_key(*partition)).cloned().collect();
            for known in done.iter().filter_map(|partition| in_flight.remove(partition)) {
                outcome.moved += 1;
                progress.finished(known);
            }
        }
        progress.bar.finish();
        outcome.awaited = self.ongoing.len();
        self.verify(&refused).await.map(|()| None)
    }

    /// Submits moves, and returns a message for each rejected one.
    async fn submit<'m>(
        &self,
        moves: Vec<&'m Move>,
        in_flight: &mut BTreeMap<TopicPartition, &'m Move>,
    ) -> Result<Vec<String>, OperationError> {
        if moves.is_empty() {
            return Ok(Vec::new());
        }
        let targets: BTreeMap<_, _> = moves.iter().copied().map(Move::target).collect();
        in_flight.extend(moves.iter().map(|known| (known.partition(), *known)));
        // A partition can gain replicas after the plan was made, as when the cluster grows. Its planned move would remove them.
        let keeps_factors = self.moves.iter().all(|known| known.from.len() == known.to.len());
        let client = self.session.client();
        let refused = with_retries(async || match keeps_factors {
            true => client.move_replicas(targets.clone()).await,
            false => client.reassign(targets.clone()).await,
        })
        .await;
        let refused = refused.map_err(self.session.context("moving replicas"))?;
        let messages = refused.into_iter().filter_map(|(partition, refused)| {
            in_flight.remove(&partition);
            // A topic that was deleted meanwhile needs no move.
            let is_deleted = refused.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
            let why = match refused.code {
                ErrorCode::INVALID_REPLICATION_FACTOR if keeps_factors => {
                    "its replication factor has changed since the plan was made".to_owned()
                }
                _ => refused.to_string(),
            };
            (!is_deleted).then(|| format!("{}: {why}", name(&partition)))
        });
        Ok(messages.collect())
    }

    fn stopped(&self, moved: usize, in_flight: usize) -> OperationError {
        let throttle = if self.throttle.is_some() { " and remove the throttle" } else { "" };
        let remedy = match self.session.frontend() {
            Frontend::CommandLine => format!(
                "Run `{}` to resume, `vltava cluster moves` to list them, or `vltava cluster moves --cancel`",
                self.resume_command
            ),
            Frontend::Console => "Start it again to resume, or choose Cancel all".to_owned(),
        };
        OperationError::failed(format!(
            "interrupted: {moved} of {} moved, and {} in the \
             background. {remedy} to cancel the rest{throttle}",
            count(self.moves.len(), "partition"),
            count_as(in_flight, ["reassignment continues", "reassignments continue"]),
        ))
    }

    /// A move that is no longer in progress may have been cancelled by someone else.
    async fn verify(&self, refused: &[String]) -> Result<(), OperationError> {
        let mut unmoved = refused.to_vec();
        if unmoved.is_empty() {
            unmoved = self.missed().await?;
        }
        if unmoved.is_empty() {
            return Ok(());
        }
        let (partitions, names) = (count(unmoved.len(), "partition"), some(unmoved.into_iter()));
        let remedy = match self.session.frontend() {
            Frontend::CommandLine => format!("run `{}`", self.resume_command),
            Frontend::Console => "start it again".to_owned(),
        };
        Err(OperationError::failed(format!("{partitions} did not move: {names}; {remedy} to retry")))
    }

    /// The partitions whose replicas differ from the plan, after allowing time for the metadata to propagate.
    async fn missed(&self) -> Result<Vec<String>, OperationError> {
        let mut missed = Vec::new();
        for _ in 0..20 {
            let overview = with_retries(async || self.session.client().overview().await).await;
            let overview = overview.map_err(self.session.context("verifying the reassignments"))?;
            let matches_plan = |known: &Move| {
                let topic = overview.topics.iter().find(|topic| topic.name == *known.topic.as_str());
                let partition = topic.and_then(|topic| topic.partition(PartitionIndex(known.index)));
                partition.is_none_or(|partition| {
                    let actual: BTreeSet<i32> = partition.replicas.iter().map(|node| node.0).collect();
                    actual == known.to.iter().copied().collect()
                })
            };
            missed =
                self.moves.iter().filter(|known| !matches_plan(known)).map(|known| name(&known.partition())).collect();
            if missed.is_empty() {
                break;
            }
            tokio::time::sleep(POLL).await;
        }
        Ok(missed)
    }

    async fn elect(&self, outcome: &mut Outcome) -> Result<(), OperationError> {
        let mut left: BTreeSet<TopicPartition> =
            self.moves.iter().map(Move::partition).chain(self.elect.iter().cloned()).collect();
        let mut failed: Vec<(TopicPartition, ApiError)> = Vec::new();
        for _ in 0..10 {
            if left.is_empty() {
                return Ok(());
            }
            failed = match self.session.client().elect_leaders(false, Some(left.iter().cloned().collect())).await {
                Err(Error::Unsupported) => {
                    outcome.warnings.push("the cluster does not support preferred leader election".to_owned());
                    return Ok(());
                }
                done => done.map_err(self.session.context("electing preferred leaders"))?,
            }
            .into_iter()
            .filter_map(|(topic_partition, result)| Some((topic_partition, result.err()?)))
            .collect();
            // The preferred leader may already lead, and a topic that was deleted meanwhile needs none.
            failed.retain(|(_, refused)| {
                !matches!(refused.code, ErrorCode::ELECTION_NOT_NEEDED | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
            });
            left = failed.iter().map(|(topic_partition, _)| topic_partition.clone()).collect();
            tokio::time::sleep(POLL).await;
        }
        let messages = failed.iter().map(|(topic_partition, refused)| format!("{} ({refused})", name(topic_partition)));
        outcome.warnings.push(format!("preferred leader election failed: {}", some(messages)));
        Ok(())
    }
}

/// Retries an idempotent request while the broker is unreachable.
async fn with_retries<T>(request: impl AsyncFn() -> Result<T, Error>) -> Result<T, Error> {
    let mut tries = 0;
    loop {
        match request().await {
            Err(Error::TimedOut { .. } | Error::Disconnected { .. }) if tries < TRIES_MAX => {
                tries += 1;
                tokio::time::sleep(TRY_WAIT).await;
            }
            done => return done,
        }
    }
}

fn as_move(((topic, index), moving): (&TopicPartition, &Reassignment)) -> Move {
    let target = moving.target();
    let from = target.iter().chain(&moving.removing).filter(|node| !moving.adding.contains(node));
    let (from, to) = (from.map(|node| node.0).collect(), target.iter().map(|node| node.0).collect());
    Move { topic: topic.to_string(), index: index.0, from, to, ..Move::default() }
}

/// The progress bar. It counts bytes if there are any to copy, and otherwise partitions.
struct Progress {
    bar: Box<dyn session::Progress>,
    finished_bytes: std::cell::Cell<u64>,
    has_bytes: bool,
}

impl Progress {
    fn new(executor: &Executor<'_>) -> Progress {
        let bytes = executor.moves.iter().map(Move::bytes_copied).fold(0, u64::saturating_add);
        let has_bytes = bytes > 0;
        let total = if has_bytes { bytes } else { executor.moves.len() as u64 };
        let bar = executor.session.progress(Some(total), if has_bytes { Unit::Bytes } else { Unit::Items });
        Progress { bar, finished_bytes: std::cell::Cell::new(0), has_bytes }
    }

    fn finished(&self, known: &Move) {
        self.finished_bytes.set(self.finished_bytes.get().saturating_add(known.bytes_copied()));
    }

    async fn show(
        &self,
        executor: &Executor<'_>,
        moved: usize,
        in_flight: &BTreeMap<TopicPartition, &Move>,
        round: u32,
    ) {
        if !self.bar.is_visible() {
            return;
        }
        self.bar.set_message(format!("{moved} of {}", count(executor.moves.len(), "partition")));
        if !self.has_bytes {
            return self.bar.set_position(moved as u64);
        }
        if round.is_multiple_of(SIZES_EVERY) {
            let copied = copied(executor.session, in_flight).await;
            self.bar.set_position(self.finished_bytes.get().saturating_add(copied));
        }
    }
}

/// The bytes copied for the moves in progress. A broker that does not respond counts as 0.
async fn copied(session: &dyn AdminSession, in_flight: &BTreeMap<TopicPartition, &Move>) -> u64 {
    let destinations: BTreeSet<i32> = in_flight.values().flat_map(|known| known.adding()).collect();
    let mut sum = 0_u64;
    for taker in destinations {
        for size in session.client().broker_sizes(NodeId(taker)).await.unwrap_or_default() {
            if let Some(known) = in_flight.get(&size.partition).filter(|known| known.adding().any(|id| id == taker)) {
                sum = sum.saturating_add(size.size_bytes.min(known.bytes));
            }
        }
    }
    sum
}
