//! Runs the repairs of this shard's damaged replicas, and reads records for those of other brokers.

mod plan;

pub(super) use plan::Origin;

use crate::context::{Context, Deadline};
use crate::interface::Level;
use crate::interface::job::{Job, JobFor, Recover};
use crate::interface::metrics::HealthIssue;
use crate::interface::operation::{Outcome, ReplyTo};
use crate::interface::repair::{PeerRequest, PeerResponse, RepairJob};
use crate::log_dir::{CheckpointRow, Freshness, replica_dirs};
use crate::replicas::Replicas;
use crate::replicas::lifecycle::committed_offset;
use crate::replicas::state::{Cause, Loading, State};
use log::repair::{Action, Ending, Salvage, Step, Stepped, Survey, Wanted};
use log::{Evidence, Identity, Summary, Trust};
use metadata::Partition;
use plan::{Next, Plan, Situation};
use std::collections::{BTreeMap, BTreeSet};
use types::{ErrorCode, Instant, LeaderEpoch, Offset, TopicPartition};

/// The most jobs and requests at a time. Each may hold a few megabytes.
const RUNNING_MAX: usize = 4;
const RETRY_MS: u64 = 1_000;
/// A replica that fails again this soon after a repair that found nothing has not been repaired.
const RELAPSE_MS: u64 = 600_000;

#[derive(Default)]
pub(super) struct Repairs {
    all: BTreeMap<TopicPartition, Repair>,
    due: BTreeSet<TopicPartition>,
    /// The number of jobs and requests, including those of repairs that have ended.
    running: usize,
    requests: Vec<PeerRequest>,
    /// When each replica was last repaired, and how many repairs in a row found nothing.
    history: BTreeMap<TopicPartition, (Instant, u32)>,
    retry_at: Option<Instant>,
}

struct Repair {
    plan: Plan,
    /// How the files are read.
    trust: Trust,
    committed_offset: Offset,
    /// From before the repair, which may empty the log.
    summary: Option<log::Summary>,
    stage: Stage,
    /// Why the last round ended without a result.
    waits_for: Option<&'static str>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Waiting,
    /// The job or request with this id is running.
    Running(u64),
    Finishing(u64, Ending),
    /// The log is being opened again.
    Loading(Ending),
}

impl Repairs {
    /// What the repair has found, and the offset below which the replica's records were committed.
    pub fn survey(&self, partition: TopicPartition) -> Option<(&Survey, Offset)> {
        let repair = self.all.get(&partition).filter(|repair| !matches!(repair.stage, Stage::Finishing(..)))?;
        Some((repair.plan.survey.as_ref()?, repair.committed_offset))
    }

    pub fn is_start_in_doubt(&self, partition: TopicPartition) -> bool {
        self.all.get(&partition).is_some_and(|repair| matches!(repair.plan.origin, Origin::UnconfirmedStart(_)))
    }

    /// See [`Plan::needs_new_epoch`].
    pub fn needs_new_epoch(&self, partition: TopicPartition, state: &Partition) -> bool {
        self.all.get(&partition).is_some_and(|repair| repair.plan.needs_new_epoch(state))
    }

    pub fn repaired_at(&self, partition: TopicPartition) -> Option<Instant> {
        self.history.get(&partition).map(|(at, _)| *at)
    }

    /// If a repair has emptied `log`, now or before it was damaged again, tells it which committed records it had.
    pub fn note_rebuild(&self, partition: TopicPartition, state: &Partition, log: &mut log::Log) {
        let Some(repair) = self.all.get(&partition) else { return };
        let is_current =
            |survey: &&Survey| survey.epochs().last().is_some_and(|(epoch, _)| *epoch >= state.unclean_epoch);
        let emptied = repair.plan.survey.as_ref().filter(|_| repair.stage == Stage::Loading(Ending::Rebuilt));
        let committed = emptied.filter(is_current).map(|survey| repair.committed_offset.min(survey.end_offset()));
        let earlier = repair.summary.map(|summary| summary.committed_before_rebuild(state.unclean_epoch));
        if let Some(offset) = committed.max(earlier).filter(|offset| *offset > Offset::ZERO) {
            log.set_rebuilt(offset, state.leader_epoch);
        }
    }

    /// The partition's metadata has changed.
    pub fn reconsider(&mut self, partition: TopicPartition) {
        self.due.extend(self.all.contains_key(&partition).then_some(partition));
    }

    pub fn forget(&mut self, partition: TopicPartition) {
        self.all.remove(&partition);
        self.history.remove(&partition);
    }

    pub fn health_issue(&self, context: &Context) -> Option<HealthIssue> {
        let (partition, repair) = self.all.first_key_value()?;
        let damage = repair.plan.survey.iter().flat_map(Survey::damage).take(3);
        let damage: Vec<String> =
            damage.map(|offsets| format!("{} to {}", offsets.start, offsets.end.plus(-1))).collect();
        let offsets = if damage.is_empty() { String::new() } else { format!(" at offsets {}", damage.join(", ")) };
        let progress = repair.waits_for.unwrap_or("it is being repaired");
        let others: Vec<TopicPartition> = self.all.keys().skip(1).copied().collect();
        let others =
            if others.is_empty() { String::new() } else { format!(" Also damaged: {}.", context.titles(&others)) };
        let text = format!(
            "{} is damaged{offsets}, and {progress}.{others} See \"Repair a damaged replica\" in docs/disks.md",
            context.title(*partition)
        );
        Some(HealthIssue::note("damaged_replicas", text))
    }
}

impl Replicas {
    /// For a replica that has just become `Cause::Damaged`.
    pub(super) fn begin_repair(&mut self, context: &mut Context, partition: TopicPartition, origin: Origin) {
        let Some(row) = self.stored_row(partition) else { return };
        let (repairs, now) = (&mut self.repairs, context.now.at);
        let earlier = repairs.all.remove(&partition);
        context.metrics.repairs.findings += u64::from(earlier.is_none());
        let trust = match origin {
            Origin::Online | Origin::Outdated => Trust::Killed,
            Origin::Loading | Origin::UnconfirmedStart(_) => {
                earlier.as_ref().map_or(self.directories[row.directory].last_run.trust, |it| it.trust)
            }
        };
        let summary = row.summary.or(earlier.as_ref().and_then(|it| it.summary));
        let relapses = repairs.history.get(&partition).filter(|(at, _)| now.ms_since(*at) < RELAPSE_MS);
        let attempts = earlier.map_or(relapses.map_or(0, |(_, count)| *count), |it| it.plan.attempts + 1);
        let leader_epoch = context.image.partition(partition).map_or(LeaderEpoch::NONE, |state| state.leader_epoch);
        let (plan, stage) = (Plan::new(origin, now, leader_epoch, attempts), Stage::Waiting);
        repairs.all.insert(
            partition,
            Repair { plan, trust, committed_offset: committed_offset(&row, trust), summary, stage, waits_for: None },
        );
        repairs.due.insert(partition);
        self.reports.consider(partition);
    }

    /// For a replica that is online. Does nothing unless it was being repaired.
    pub(super) fn end_repair(&mut self, context: &mut Context, partition: TopicPartition) {
        let Some(Repair { plan, stage: Stage::Loading(ending), .. }) = self.repairs.all.remove(&partition) else {
            return;
        };
        let has_cause = plan.origin == Origin::Outdated || plan.survey.is_some_and(|survey| survey.has_findings());
        let relapses = if has_cause { 0 } else { plan.attempts + 1 };
        self.repairs.history.insert(partition, (context.now.at, relapses));
        context.metrics.repairs.repairs += 1;
        let (level, outcome) = match ending {
            Ending::Repaired => (Level::Info, "is repaired"),
            Ending::Rebuilt => (Level::Info, "is being copied from its leader, and its old segments are quarantined"),
            Ending::GivenUp => (Level::Warn, "has given up its damaged records after an unclean election"),
        };
        context.log_about(context.about(partition), level, format!("{} {outcome}", context.title(partition)));
        self.checkpoint_soon(context);
    }

    fn stored_row(&self, partition: TopicPartition) -> Option<CheckpointRow> {
        let State::Offline(offline) = self.table.get(partition)?.state() else { return None };
        offline.stored.clone().filter(|_| offline.cause == Cause::Damaged)
    }

    pub(crate) fn retry_repairs(&mut self) {
        self.repairs.retry_at = None;
        self.repairs.due.extend(self.repairs.all.keys());
    }

    /// Starts the steps that are due, and returns those that are requests to other brokers.
    pub(crate) fn drive_repairs(&mut self, context: &mut Context) -> Vec<PeerRequest> {
        while self.repairs.running < RUNNING_MAX
            && !context.stopping
            && let Some(partition) = self.repairs.due.pop_first()
        {
            self.step_repair(context, partition);
        }
        std::mem::take(&mut self.repairs.requests)
    }

    fn step_repair(&mut self, context: &mut Context, partition: TopicPartition) {
        let (image, id) = (context.image.clone(), context.next_id());
        let Some((state, row)) = image.partition(partition).zip(self.stored_row(partition)) else { return };
        let config = self.configs.get(context, partition.topic, &row.topic).remote;
        let bucket = self.remote.as_ref().filter(|_| config.uploads || config.is_tiered).and_then(|it| it.manager());
        let Some(repair) = self.repairs.all.get_mut(&partition).filter(|it| it.stage == Stage::Waiting) else {
            return;
        };
        let next = if !self.directories.is_online(row.directory) {
            Next::Wait("its log directory is offline")
        } else if context.has_running_job(partition) {
            Next::Wait("it is about to be examined")
        } else {
            let situation = Situation {
                image: &image,
                state,
                me: context.node.id,
                has_bucket: bucket.is_some(),
                committed_offset: repair.committed_offset,
                unsynced_from: (repair.trust == Trust::PowerLost).then_some(row.recovery_point),
            };
            repair.plan.next(&situation, context.now.at)
        };
        match next {
            Next::Load { start_offset } => self.load_confirmed(context, partition, start_offset),
            Next::Wait(why) => self.pause_repair(context, partition, why),
            Next::Send(to, kind) => {
                (repair.stage, self.repairs.running) = (Stage::Running(id), self.repairs.running + 1);
                self.repairs.requests.push(PeerRequest { to, partition, id: Some(id), kind });
            }
            Next::Download(wanted) => {
                (repair.stage, self.repairs.running) = (Stage::Running(id), self.repairs.running + 1);
                let job = RepairJob::Download(bucket.expect("the plan has a bucket").salvage(partition, wanted));
                context.start_job(JobFor::Repair { partition, id }, Job::Repair(Box::new(job)));
            }
            Next::Run(action) => {
                repair.stage = if let Action::Finish(_, ending) = action {
                    Stage::Finishing(id, ending)
                } else {
                    Stage::Running(id)
                };
                self.repairs.running += 1;
                let (trust, committed_offset) = (repair.trust, Some(repair.committed_offset));
                let name = replica_dirs::name(&row.topic, partition.partition);
                let Recover { recovery, evidence } = self.recovery(context, &row, &name, trust);
                let replica = self.table.hosted(partition).and_then(|entry| entry.state().replica());
                let fingerprints = replica.map(|it| it.segment_fingerprints()).unwrap_or_default();
                let step = Step { recovery, evidence: Evidence { committed_offset, ..evidence }, fingerprints, action };
                context.start_job(JobFor::Repair { partition, id }, Job::Repair(Box::new(RepairJob::Step(step))));
            }
        }
    }

    fn pause_repair(&mut self, context: &mut Context, partition: TopicPartition, why: &'static str) {
        if let Some(repair) = self.repairs.all.get_mut(&partition) {
            (repair.stage, repair.waits_for) = (Stage::Waiting, Some(why));
            repair.plan.end_round();
        }
        if self.repairs.retry_at.is_none() {
            context.reset_timer(&mut self.repairs.retry_at, context.now.at.plus_ms(RETRY_MS), Deadline::Repairs);
        }
    }

    pub(crate) fn on_peer_response(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        id: u64,
        response: &PeerResponse,
    ) {
        self.repairs.running -= 1;
        if let Some(repair) = self.repairs.all.get_mut(&partition).filter(|it| it.stage == Stage::Running(id)) {
            let leader = context.image.partition(partition).and_then(|state| state.leader);
            context.metrics.repairs.fetched_bytes += repair.plan.receive(response, leader) as u64;
            repair.stage = Stage::Waiting;
            self.repairs.due.insert(partition);
        }
    }

    pub(crate) fn repair_stepped(
        &mut self,
        context: &mut Context,
        (partition, id): (TopicPartition, u64),
        stepped: Result<Stepped, log::Error>,
    ) {
        self.repairs.running -= 1;
        let Some(repair) = self.repairs.all.get_mut(&partition) else { return };
        let ending = match repair.stage {
            Stage::Running(current) if current == id => None,
            Stage::Finishing(current, ending) if current == id => Some(ending),
            _ => return,
        };
        let (about, title) = (context.about(partition), context.title(partition));
        let Stepped { survey, notes } = match stepped {
            Ok(stepped) => stepped,
            Err(error) => return self.repair_failed(context, partition, &error),
        };
        notes.iter().for_each(|note| context.log_about(about.clone(), Level::Warn, format!("{title}: {note}")));
        if let Some(ending) = ending {
            repair.stage = Stage::Loading(ending);
            let trust = repair.trust;
            return self.load_repaired(context, partition, &survey, trust);
        }
        (repair.plan.survey, repair.stage, repair.waits_for) = (Some(survey), Stage::Waiting, None);
        self.repairs.due.insert(partition);
        self.reports.consider(partition);
    }

    /// The files may have changed halfway, so the next attempt surveys them again.
    fn repair_failed(&mut self, context: &mut Context, partition: TopicPartition, error: &log::Error) {
        let text = format!("failed to repair {}: {error}", context.title(partition));
        context.log_about(context.about(partition), Level::Error, text);
        if let Some(repair) = self.repairs.all.get_mut(&partition) {
            repair.plan.survey = None;
        }
        self.pause_repair(context, partition, "its repair has failed and will be retried");
        if !error.is_fatal() {
            return;
        }
        self.repairs.all.remove(&partition);
        let directory = self.table.get(partition).map(|entry| entry.directory());
        self.table.transition(partition, |mut state| {
            if let State::Offline(offline) = &mut state {
                offline.cause = Cause::Unrecovered;
            }
            (state, ())
        });
        if let Some(directory) = directory.filter(|_| error.is_of_disk()) {
            self.disk_failed(context, directory, &error.to_string());
        }
    }

    fn load_confirmed(&mut self, context: &mut Context, partition: TopicPartition, log_start_offset: Offset) {
        let Some((row, repair)) = self.stored_row(partition).zip(self.repairs.all.remove(&partition)) else { return };
        context.metrics.repairs.repairs += 1;
        if log_start_offset < row.log_start_offset {
            let text = format!(
                "{} starts at offset {log_start_offset}, because no replica confirms {}. If the records below that were deleted, delete them again",
                context.title(partition),
                row.log_start_offset
            );
            context.log_about(context.about(partition), Level::Warn, text);
        }
        self.load_again(
            context,
            CheckpointRow { log_start_offset, freshness: Freshness::Running, ..row },
            repair.trust,
        );
    }

    fn load_again(&mut self, context: &mut Context, stored: CheckpointRow, trust: Trust) {
        let Some((_, _, State::Offline(mut offline))) = self.table.remove(stored.partition) else { return };
        offline.replica.take_fired(&mut self.work.fired);
        self.load_with(context, Loading { parked: Vec::new(), stored, future: offline.future, is_retry: true }, trust);
    }

    fn load_repaired(&mut self, context: &mut Context, partition: TopicPartition, survey: &Survey, trust: Trust) {
        let (Some(row), false) = (self.stored_row(partition), context.stopping) else { return };
        let end = survey.end_offset();
        let stored = CheckpointRow {
            log_start_offset: survey.start_offset(),
            recovery_point: row.recovery_point.min(end),
            high_watermark: row.high_watermark.min(end),
            cleaned_to: row.cleaned_to.min(end),
            // It still shows which derived files are wrong.
            summary: row.summary.filter(|_| survey.has_records()).map(Summary::interrupted),
            freshness: Freshness::Running,
            ..row
        };
        self.load_again(context, stored, trust);
    }

    /// Reads records for another broker's repair. `None` if the outcome comes later.
    pub(super) fn salvage(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        wanted: Wanted,
        to: ReplyTo,
    ) -> Option<Outcome> {
        let entry = self.table.hosted(partition).filter(|entry| self.directories.is_online(entry.directory()));
        let plan = self.repairs.all.get(&partition).map(|repair| &repair.plan);
        let entry = entry.filter(|_| !plan.is_some_and(Plan::may_be_foreign));
        let Some(entry) = entry.filter(|entry| !self.is_held(partition) && entry.state().replica().is_some()) else {
            return Some(Outcome::refused(ErrorCode::REPLICA_NOT_AVAILABLE, ""));
        };
        let [row, _] = entry.rows(partition);
        let name = replica_dirs::name(entry.topic(), partition.partition);
        let is_final = row.as_ref().is_some_and(CheckpointRow::is_final);
        let replica = entry.state().replica();
        let job = Salvage {
            disk: self.directories.disk(entry.directory()).clone(),
            identity: Identity { folder: name.into(), topic: partition.topic },
            start_offset: row.map_or(Offset::ZERO, |row| row.log_start_offset),
            is_start_outdated: plan.is_some_and(|plan| plan.origin == Origin::Loading) && !is_final,
            may_lack_records: plan.is_some_and(|plan| plan.may_lack(&wanted.offsets)),
            epochs: match plan.and_then(|plan| plan.survey.as_ref()) {
                Some(survey) => survey.known_epochs(),
                None => replica.and_then(|it| Some(it.log()?.known_epochs())).unwrap_or_default(),
            },
            fingerprints: replica.map(|it| it.segment_fingerprints()).unwrap_or_default(),
            wanted,
        };
        context.start_job(JobFor::Salvage(to), Job::Repair(Box::new(RepairJob::Salvage(job))));
        None
    }
}
