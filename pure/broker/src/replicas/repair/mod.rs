//! Finds, reports and repairs the damage of this shard's replicas, and reads records for those of other brokers.
//!
//! A damaged replica is closed, and reports its damage to the controller, which takes it out of the ISR and the eligible replicas.
//! Only then may its files change: a shorter log must never be elected on the strength of the records that it had. `plan` then
//! chooses one step at a time, a job of [`log::repair`] or a request to a peer, and this module runs it and feeds back the result.
//!
//! ```text
//! Survey -> wait for the controller -> for each hole: Salvage from a peer or the bucket, Patch -> Finish -> load again
//! ```
//!
//! If a round over all sources leaves a hole, the replica waits and tries again, or is copied anew from a leader that has passed a
//! scrub and has all records that this replica knew to be committed. An only replica opens with its damage (`unreadable`).

pub(super) mod attempt;
mod log_reports;
mod plan;
mod scrubber;
mod unreadable;

pub(super) use plan::Origin;
pub(super) use unreadable::{can_repair, may_serve_damaged};

use crate::context::{Context, Deadline};
use crate::interface::Level;
use crate::interface::job::{Job, JobFor, Recover};
use crate::interface::metrics::HealthIssue;
use crate::interface::operation::{Outcome, ReplyTo};
use crate::interface::repair::{PeerRequest, PeerResponse, RepairJob, ScrubRequest};
use crate::log_dir::{CheckpointRow, Freshness, replica_dirs};
use crate::replicas::Replicas;
use crate::replicas::log_config::is_uploaded;
use crate::replicas::placement::is_only_replica;
use crate::replicas::state::{Cause, Loading, Offline, State, committed_offset};
use attempt::{Repair, Stage};
use log::repair::{Action, Ending, Salvage, Scrubbed, Step, Stepped, Survey, Wanted};
use log::{Evidence, Identity, Summary, Trust};
use log_reports::LogReports;
use metadata::GIVEN_UP;
use plan::{Next, Plan, Situation};
use scrubber::Scrubber;
use std::collections::{BTreeMap, BTreeSet};
use std::task::Poll::{self, Pending, Ready};
use types::{ErrorCode, Instant, LeaderEpoch, Offset, TopicPartition};

/// The most jobs and requests at a time. Each may hold a few megabytes.
const RUNNING_MAX: usize = 4;
const RETRY_MS: u64 = 1_000;
/// A replica that fails again this soon after a repair that found or changed nothing has not been repaired.
const RELAPSE_MS: u64 = 600_000;

#[derive(Default)]
pub(super) struct Repairs {
    scrubber: Scrubber,
    pub reports: LogReports,
    /// The replicas that were last loaded with damaged offsets, and how many those were.
    unreadable: BTreeMap<TopicPartition, i64>,
    due: BTreeSet<TopicPartition>,
    /// The number of jobs and requests, including those of repairs that have ended.
    running: usize,
    requests: Vec<PeerRequest>,
    /// When each replica was last repaired, and how many repairs in a row found or changed nothing.
    history: BTreeMap<TopicPartition, (Instant, u32)>,
    retry_at: Option<Instant>,
}

impl Repairs {
    /// The partition's metadata or its repair has changed, so it may need a report or a next step.
    pub fn reconsider(&mut self, partition: TopicPartition) {
        self.due.insert(partition);
        self.reports.consider(partition);
    }

    pub fn forget(&mut self, partition: TopicPartition) {
        self.unreadable.remove(&partition);
        self.history.remove(&partition);
    }
}

impl Replicas {
    pub(super) fn repair_issue(&self, context: &Context) -> Option<HealthIssue> {
        let mut all = self.table.offline().iter().filter_map(|it| Some((*it, self.table.peek_repair(*it)?)));
        let (partition, repair) = all.next()?;
        let damage = Vec::from_iter(repair.plan.survey.iter().flat_map(Survey::damage));
        let progress = repair.waits_for.unwrap_or("it is being repaired");
        let is_stuck =
            repair.waits_for.is_some() && repair.plan.survey.is_some() && is_only_replica(context, partition);
        let remedy = if is_stuck {
            unreadable::remedy(context, partition)
        } else {
            "See \"Repair a damaged replica\" in docs/disks.md.".to_owned()
        };
        let text = format!("{}, and {progress}. {remedy}", unreadable::describe(context, partition, &damage));
        Some(unreadable::issue(context, &text, &Vec::from_iter(all.map(|(other, _)| other))))
    }

    /// Scrubs a whole log, however recently that was done.
    pub(crate) fn scrub_again(&mut self, context: &mut Context, partition: TopicPartition) {
        self.repairs.request_scrub(context, partition, ScrubRequest { max_age_ms: 0, from: Offset::ZERO });
    }

    pub(crate) fn scrub(&mut self, context: &mut Context) {
        self.repairs.scrub(context, &self.table);
    }

    pub(crate) fn scrubbed(&mut self, context: &mut Context, partition: TopicPartition, done: Scrubbed) {
        if self.repairs.scrubber.end_piece(context, &mut self.table, partition, done) {
            self.note_offline(context, partition);
            self.touch(partition);
        }
    }

    /// For a replica that has just gone offline with `Cause::Damaged`. `earlier` is the repair that did not help.
    pub(super) fn begin_repair(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        origin: Origin,
        earlier: Option<Box<Repair>>,
    ) {
        let Some(State::Offline(offline)) = self.table.state(partition) else { return };
        let Some(row) = offline.stored.as_ref().filter(|_| offline.cause == Cause::Damaged) else { return };
        let now = context.now.at;
        context.metrics.repairs.findings += u64::from(earlier.is_none());
        let trust = match origin {
            Origin::Online | Origin::Outdated => Trust::Killed,
            Origin::Loading | Origin::UnconfirmedStart(_) => {
                earlier.as_ref().map_or(self.directories[row.directory].last_run.trust, |it| it.trust)
            }
        };
        let relapses = self.repairs.history.get(&partition).filter(|(at, _)| now.ms_since(*at) < RELAPSE_MS);
        let state = context.image.partition(partition);
        let awaits_election = state.is_some_and(|it| it.leader.is_none() && context.image.compares_logs(it));
        let is_excused = earlier.as_ref().is_some_and(|it| it.is_excused(awaits_election));
        let attempts = match &earlier {
            Some(it) => it.plan.attempts + u32::from(!it.is_unrepaired() && !is_excused),
            None => relapses.map_or(0, |(_, count)| *count),
        };
        let repair = Box::new(Repair {
            plan: Plan::new(origin, now, state.map_or(LeaderEpoch::NONE, |it| it.leader_epoch), attempts),
            has_changed_bytes: false,
            excused: earlier.as_ref().map_or(0, |it| it.excused) + u32::from(is_excused),
            is_unservable: earlier.as_ref().is_some_and(|it| it.is_unrepaired()),
            trust,
            committed_offset: committed_offset(row, trust),
            summary: row.summary.or(earlier.and_then(|it| it.summary)),
            stage: Stage::Waiting,
            waits_for: None,
        });
        self.table.transition(partition, |state| match state {
            State::Offline(offline) => State::Repairing(offline, repair),
            other => other,
        });
        self.repairs.reconsider(partition);
    }

    /// For a replica that is online again.
    pub(super) fn end_repair(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        Repair { plan, stage, .. }: &Repair,
        has_new_damage: bool,
    ) {
        let has_cause = match stage {
            Stage::Unrepaired => has_new_damage,
            _ => {
                // A copy has also replaced whatever caused a false alarm.
                let is_copy = matches!(stage, Stage::Loading(Ending::Rebuilt));
                plan.origin == Origin::Outdated
                    || plan.is_resurveyed
                    || plan.survey.as_ref().is_some_and(|it| it.has_findings() && (is_copy || !it.was_false_alarm()))
            }
        };
        let relapses = if has_cause { 0 } else { plan.attempts + 1 };
        self.repairs.history.insert(partition, (context.now.at, relapses));
        context.checkpoint_soon();
        let (level, outcome) = match stage {
            Stage::Loading(Ending::Rebuilt) => {
                (Level::Info, "is being copied from its leader, and its old segments are quarantined")
            }
            Stage::Loading(Ending::GivenUp) => {
                (Level::Warn, "has given up its damaged records after an unclean election")
            }
            _ if self.repairs.unreadable.contains_key(&partition) => return,
            _ => (Level::Info, "is repaired"),
        };
        context.metrics.repairs.repairs += 1;
        context.log_partition(partition, level, format!("{} {outcome}", context.title(partition)));
    }

    /// Closes the log for a repair once the operator has given its damage up, or another replica has the records.
    pub(super) fn review_unreadable(&mut self, context: &mut Context, partition: TopicPartition) {
        if self.repairs.unreadable_offsets(&self.table, partition).is_empty() {
            return;
        }
        self.repairs.reports.consider(partition);
        let directory = context.image.partition(partition).and_then(|state| state.directory(context.node.id));
        if (directory == Some(GIVEN_UP) || !is_only_replica(context, partition))
            && let Some(replica) = self.table.replica(partition)
        {
            replica.go_offline("its damaged records are being replaced or given up".to_owned());
            self.close_for_repair(context, partition, Origin::Online);
        }
    }

    pub(crate) fn retry_repairs(&mut self) {
        self.repairs.retry_at = None;
        self.repairs.due.extend(self.table.offline());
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
        let waiting = self.table.repairing(partition).filter(|(repair, _)| repair.stage == Stage::Waiting);
        let Some((repair, row)) = waiting.map(|(repair, row)| (repair, row.clone())) else { return };
        let (image, id) = (context.image.clone(), context.next_id());
        let Some(state) = image.partition(partition) else { return };
        let config = self.configs.get(context, partition.topic, &row.topic);
        let bucket = self.remote.as_ref().filter(|_| is_uploaded(&config)).and_then(|it| it.manager());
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
                may_serve: !repair.is_unservable && may_serve_damaged(context, partition),
                committed_offset: repair.committed_offset,
                unsynced_from: (repair.trust == Trust::PowerLost).then_some(row.recovery_point),
            };
            repair.plan.next(&situation, context.now.at)
        };
        match next {
            Next::Load { start_offset } => self.load_confirmed(context, row, start_offset),
            Next::ServeIntact => self.load_again(context, row, Some(Stage::Unrepaired)),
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
                let Recover { recovery, evidence, segments: fingerprints, .. } =
                    self.recovery(context, &row, &name, trust);
                let step = Step { recovery, evidence: Evidence { committed_offset, ..evidence }, fingerprints, action };
                let job = RepairJob::Step(step, state.leader_epoch);
                context.start_job(JobFor::Repair { partition, id }, Job::Repair(Box::new(job)));
            }
        }
    }

    fn pause_repair(&mut self, context: &mut Context, partition: TopicPartition, why: &'static str) {
        if let Some((repair, _)) = self.table.repairing(partition) {
            (repair.stage, repair.waits_for) = (Stage::Waiting, Some(why));
            repair.plan.end_round();
        }
        context.set_timer_by(&mut self.repairs.retry_at, context.now.at.plus_ms(RETRY_MS), Deadline::Repairs);
    }

    pub(crate) fn on_peer_response(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        id: u64,
        response: &PeerResponse,
    ) {
        self.repairs.running -= 1;
        if let Some((repair, _)) = self.table.repairing(partition).filter(|(it, _)| it.stage == Stage::Running(id)) {
            let leader = context.image.partition(partition).and_then(|state| state.leader);
            context.metrics.repairs.fetched_bytes += repair.plan.receive(response, leader) as u64;
            repair.stage = Stage::Waiting;
            self.repairs.due.insert(partition);
        }
    }

    pub(crate) fn repair_stepped(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        id: u64,
        stepped: Result<Stepped, log::Error>,
    ) {
        self.repairs.running -= 1;
        let Some((repair, row)) = self.table.repairing(partition) else { return };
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
            let row = row.clone();
            return self.load_repaired(context, row, &survey, ending);
        }
        repair.has_changed_bytes |= survey.has_changed_bytes();
        (repair.plan.survey, repair.stage, repair.waits_for) = (Some(survey), Stage::Waiting, None);
        self.repairs.reconsider(partition);
    }

    /// The files may have changed halfway, so the next attempt surveys them again.
    fn repair_failed(&mut self, context: &mut Context, partition: TopicPartition, error: &log::Error) {
        let text = format!("failed to repair {}: {error}", context.title(partition));
        context.log_partition(partition, Level::Error, text);
        if let Some((repair, _)) = self.table.repairing(partition) {
            repair.plan.survey = None;
        }
        self.pause_repair(context, partition, "its repair has failed and will be retried");
        if !error.is_fatal() {
            return;
        }
        let directory = self.table.directory(partition);
        self.table.transition(partition, |state| match state {
            State::Repairing(offline, _) => State::Offline(Box::new(Offline { cause: Cause::Unrecovered, ..*offline })),
            other => other,
        });
        if let Some(directory) = directory.filter(|_| error.is_of_disk()) {
            self.disk_failed(context, directory, &error.to_string());
        }
    }

    fn load_confirmed(&mut self, context: &mut Context, row: CheckpointRow, log_start_offset: Offset) {
        let partition = row.partition;
        context.metrics.repairs.repairs += 1;
        if log_start_offset < row.log_start_offset {
            let text = format!(
                "{} starts at offset {log_start_offset}, because no replica confirms {}. If the records below that were deleted, delete them again",
                context.title(partition),
                row.log_start_offset
            );
            context.log_partition(partition, Level::Warn, text);
        }
        self.load_again(context, CheckpointRow { log_start_offset, freshness: Freshness::Running, ..row }, None);
    }

    /// Without a `stage`, the repair ends here.
    fn load_again(&mut self, context: &mut Context, stored: CheckpointRow, stage: Option<Stage>) {
        let Some((_, _, State::Repairing(mut offline, repair))) = self.table.remove(stored.partition) else { return };
        offline.replica.take_fired(&mut self.work.fired);
        let (trust, repair) = (repair.trust, stage.map(|stage| Box::new(Repair { stage, ..*repair })));
        self.load_with(context, Loading { is_retry: true, repair, ..Loading::new(stored, offline.future) }, trust);
    }

    fn load_repaired(&mut self, context: &mut Context, row: CheckpointRow, survey: &Survey, ending: Ending) {
        if context.stopping {
            return;
        }
        let end = survey.end_offset();
        let stored = CheckpointRow {
            log_start_offset: survey.start_offset(),
            recovery_point: row.recovery_point.min(end),
            high_watermark: row.high_watermark.min(end),
            cleaned_to: row.cleaned_to.min(end),
            // It still shows which derived files are wrong.
            summary: row.summary.filter(|_| survey.has_records()).map(Summary::interrupted),
            segments: survey.repaired_list(row.segments),
            freshness: Freshness::Running,
            ..row
        };
        self.load_again(context, stored, Some(Stage::Loading(ending)));
    }

    /// Reads records for another broker's repair.
    pub(super) fn salvage(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        wanted: Wanted,
        to: ReplyTo,
    ) -> Poll<Outcome> {
        let entry = self.table.hosted(partition).filter(|entry| self.directories.is_online(entry.directory()));
        let plan = self.table.peek_repair(partition).map(|repair| &repair.plan);
        let entry = entry.filter(|_| !plan.is_some_and(Plan::may_be_foreign) && !self.table.is_held(partition));
        let Some((entry, replica)) = entry.zip(self.table.peek(partition)) else {
            return Ready(Outcome::refused(ErrorCode::REPLICA_NOT_AVAILABLE, ""));
        };
        let [row, _] = entry.rows(partition);
        let name = replica_dirs::name(entry.topic(), partition.partition);
        let is_final = row.as_ref().is_some_and(CheckpointRow::is_final);
        let job = Salvage {
            disk: self.directories.disk(entry.directory()).clone(),
            identity: Identity { folder: name.into(), topic: partition.topic },
            start_offset: row.as_ref().map_or(Offset::ZERO, |row| row.log_start_offset),
            is_start_outdated: plan.is_some_and(|plan| plan.origin == Origin::Loading) && !is_final,
            may_lack_records: plan.is_some_and(|plan| plan.may_lack(&wanted.offsets))
                || self.repairs.unreadable.contains_key(&partition),
            epochs: match plan.and_then(|plan| plan.survey.as_ref()) {
                Some(survey) => survey.known_epochs(),
                None => replica.log().map(log::Log::known_epochs).unwrap_or_default(),
            },
            fingerprints: row
                .filter(|row| row.is_final() || replica.summary().is_some())
                .map(|row| row.segments)
                .unwrap_or_default(),
            wanted,
        };
        context.start_job(JobFor::Salvage(to), Job::Repair(Box::new(RepairJob::Salvage(job))));
        Pending
    }
}
