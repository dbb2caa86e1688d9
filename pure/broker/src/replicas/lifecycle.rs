//! Makes the transitions between the states of a replica, except those of moves.

use crate::context::{Context, Deadline};
use crate::interface::job::{Job, JobFor, Recover};
use crate::interface::operation::Outcome;
use crate::interface::{Level, LogFields, Message};
use crate::log_dir::{CheckpointRow, Freshness, METADATA_DIR, replica_dirs};
use crate::replicas::deletion::remove_replica_dir;
use crate::replicas::directories::assigned;
use crate::replicas::futures::Future;
use crate::replicas::log_config::is_uploaded;
use crate::replicas::metadata_updates::{Placed, placed_one};
use crate::replicas::placement::{evidence_of_loss, is_only_replica};
use crate::replicas::repair::{Origin, can_repair, may_serve_damaged};
use crate::replicas::state::{Cause, Loading, Missing, Offline, State, committed_offset, current_row};
use crate::replicas::{Event, Phase, Replicas, placement, retention_pause};
use log::{Disk, Evidence, Identity, Log, Recovery, Report, Summary, Trust};
use metadata::names;
use replica::Replica;
use types::{ErrorCode, Offset, TopicPartition, Uuid};

/// How long to wait for the directory of a deleted topic of the same name to disappear, and the polling interval. The wait is
/// bounded, in case nothing removes the directory.
const NAME_WAIT_MS: u64 = 5_000;
const NAME_RETRY_MS: u64 = 20;

impl Replicas {
    /// Gives a partition that is not hosted its first state. Only the first image has future replicas.
    pub(super) fn open_partition(&mut self, context: &mut Context, place: Placed, future: Option<Future>) {
        let since = match self.table.state(place.partition) {
            // It is opened when its old directory is gone.
            Some(State::Deleting) => return,
            Some(State::Waiting { since }) => *since,
            _ => context.now.at,
        };
        let name = replica_dirs::name(&place.topic, place.partition.partition);
        let may_wait = self.phase != Phase::Opening && context.now.at < since.plus_ms(NAME_WAIT_MS);
        let mut found = Vec::new();
        for directory in self.directories.online().filter(|at| self.directories.disk(*at).exists(&name)) {
            // A read error is left to log recovery, which reports it and loses no data.
            let stored = self.directories.topic_id(directory, &name).unwrap_or(None);
            // The log may be that of a deleted topic with this name, whose id was lost or overwritten since.
            let row = self.directories[directory].last_run.row_with_records(&place.topic, place.partition.partition);
            let overrules = |row: &&CheckpointRow| {
                let is_other = row.partition.topic != place.partition.topic;
                stored.is_none() || is_other && row.is_final() && context.compares_logs(place.partition)
            };
            let row = row.filter(|_| self.phase == Phase::Opening).filter(overrules);
            let stored = row.map(|row| row.partition.topic).or(stored);
            // Recovery also reports a wrong id in a directory to which this very replica has synced records.
            let is_damaged = || {
                let row = self.directories.last_row(directory, &place.topic, place.partition);
                self.phase == Phase::Opening && row.summary.is_some() && row.recovery_point > Offset::ZERO
            };
            if stored.is_none_or(|topic| topic == place.partition.topic) || is_damaged() {
                found.push(directory);
            } else if may_wait {
                context.set_timer_in(NAME_RETRY_MS, Deadline::Names);
                return self.table.insert(place.partition, place.topic, directory, State::Waiting { since });
            } else {
                let path = self.directories.disk(directory).describe(&format!("{name}/partition.metadata"));
                context.log(Level::Warn, format!("{path} does not have the topic's id, {}", place.partition.topic));
                self.strays.set_aside(context, &self.directories, directory, &name);
            }
        }
        let assigned = self.directories.by_id(assigned(context, place.partition));
        // An interrupted move can leave an outdated copy, and only the assigned directory can show that.
        if let Some(offline) = assigned.filter(|at| !found.is_empty() && !self.directories.is_online(*at)) {
            return self.open_in_offline_directory(context, place, offline, future);
        }
        let Some(directory) = assigned.filter(|at| found.contains(at)).or(found.first().copied()) else {
            return self.open_absent(context, place, future);
        };
        for other in found.into_iter().filter(|other| *other != directory) {
            self.strays.set_aside(context, &self.directories, other, &name);
        }
        let stored = self.directories.row_of_replica(directory, &place.topic, place.partition);
        self.warn_of_unexpected_copy(context, &place, directory, stored.is_some());
        let stored = stored.unwrap_or_else(|| CheckpointRow::empty(directory, place.topic.clone(), place.partition));
        if stored.freshness == Freshness::Rebuilt && context.compares_logs(place.partition) {
            let (partition, start) = (place.partition, stored.log_start_offset);
            let reason = format!("another replica must confirm its log start offset, {start}");
            let replica = Box::new(Replica::offline(reason, context.node.id));
            self.begin_offline(
                context,
                place,
                directory,
                Offline { replica, cause: Cause::Damaged, stored: Some(stored), future },
            );
            return self.begin_repair(context, partition, Origin::UnconfirmedStart(start), None);
        }
        self.load(context, Loading::new(stored, future));
    }

    /// For a replica that an operator has brought back, or whose disk has returned after it was replaced.
    fn warn_of_unexpected_copy(&self, context: &mut Context, place: &Placed, directory: usize, has_row: bool) {
        let (last_run, assigned) = (&self.directories[directory].last_run, assigned(context, place.partition));
        let is_reserved = [Uuid::ZERO, metadata::MISSING, metadata::LOST].contains(&assigned);
        let problem = if !is_reserved && self.directories.by_id(assigned).is_none() {
            format!("was last assigned to the log directory with id {assigned}, so this copy may be outdated")
        } else if !has_row && last_run.trust == Trust::Stopped && !last_run.is_takeover {
            "is in no checkpoint, so deleted records in its first segment are visible again".to_owned()
        } else {
            return;
        };
        let path =
            self.directories.disk(directory).describe(&replica_dirs::name(&place.topic, place.partition.partition));
        context.log_about(context.about(place.partition), Level::Warn, format!("{path} {problem}"));
    }

    pub(crate) fn retry_names(&mut self, context: &mut Context) {
        for partition in self.table.all_waiting() {
            match context.image.topic(partition.topic).and_then(|topic| placed_one(context, topic, partition.partition))
            {
                Some(place) => self.open_partition(context, place, None),
                None => drop(self.table.remove(partition)),
            }
        }
    }

    /// A replica that no online directory has is new, empty, in an offline directory, or lost.
    fn open_absent(&mut self, context: &mut Context, place: Placed, future: Option<Future>) {
        let (partition, is_opening) = (place.partition, self.phase == Phase::Opening);
        // The last run may have ended before it reported where it created a replica, or the source of a move may be offline.
        let is_in_doubt = is_opening && (assigned(context, partition).is_zero() || future.is_some());
        let directory = match placement::choose(context, &self.directories, &self.table, partition, is_in_doubt) {
            Ok(directory) => directory,
            Err(offline) => return self.open_in_offline_directory(context, place, offline, future),
        };
        let has_copy = !is_only_replica(context, partition)
            || context.compares_logs(partition)
            || future.as_ref().is_some_and(|future| future.has_caught_up(context, &self.directories));
        let unusable = future.as_ref().filter(|future| !future.is_usable(context, &self.directories));
        let ignored = unusable.map(|future| future.stored.directory);
        let mut loss = is_opening.then(|| evidence_of_loss(context, &self.directories, &place, ignored)).flatten();
        if let Some((why, stored)) = loss.take_if(|_| !has_copy) {
            let reason = format!(
                "{why}, and there is no other replica. Restore its directory or disk and restart this node, or give up its \
                 records with `vltava cluster elect-leaders {}:{} --unclean`",
                place.topic, partition.partition
            );
            let replica = Box::new(Replica::offline(reason, context.node.id));
            let directory = stored.as_ref().map_or(directory, |row| row.directory);
            let state = Offline { replica, cause: Cause::Missing(Missing::Unreported), stored, future };
            return self.begin_offline(context, place, directory, state);
        }
        if loss.is_none()
            && future.is_none()
            && self.partition_memory.postpones(context, &place, self.table.hosted_count())
        {
            // It may have been waiting for its name.
            return drop(self.table.remove(partition));
        }
        let is_lost = loss.is_some() && context.compares_logs(partition);
        // Recovery reports the missing directory as damage, and its row stays as the evidence until another replica leads.
        let row = loss.and_then(|(_, row)| row).filter(|row| is_lost && row.summary.is_some());
        match future.and_then(|future| future.promote(context, &self.directories, &mut self.strays)).or(row) {
            Some(stored) => self.load(context, Loading::new(stored, None)),
            None => self.create(context, place, directory, is_lost),
        }
    }

    fn open_in_offline_directory(&mut self, context: &mut Context, place: Placed, at: usize, future: Option<Future>) {
        let reason = format!("log directory {} is offline", self.directories[at].path);
        let replica = Box::new(Replica::offline(reason, context.node.id));
        // A copy elsewhere keeps its offsets, because it is used if that directory never returns.
        let stored = self.directories.last_rows(&place.topic, place.partition).next().filter(|_| future.is_none());
        self.begin_offline(context, place, at, Offline { replica, cause: Cause::Directory, stored, future });
    }

    /// Nothing is written before the first append.
    fn create(&mut self, context: &mut Context, Placed { partition, topic }: Placed, directory: usize, is_lost: bool) {
        let config = self.configs.get(context, partition.topic, &topic);
        let identity =
            Identity { folder: replica_dirs::name(&topic, partition.partition).into(), topic: partition.topic };
        let log = Log::create(self.directories.disk(directory).clone(), identity, config, context.now);
        let mut replica = open_replica(context, log, Offset::ZERO);
        if is_lost {
            replica.set_replaced();
        } else if self.unapplied.created.remove(&partition) {
            replica.set_new();
        }
        self.table.insert(partition, topic, directory, State::Online(replica));
        self.directories.preferred.remove(&partition);
        self.take_role(context, partition);
    }

    fn begin_offline(&mut self, context: &mut Context, place: Placed, directory: usize, offline: Offline) {
        log_offline(context, &place, offline.replica.offline_reason().unwrap_or_default(), "");
        self.table.insert(place.partition, place.topic, directory, State::Offline(Box::new(offline)));
        self.directories.preferred.remove(&place.partition);
        self.take_role(context, place.partition);
    }

    fn load(&mut self, context: &mut Context, loading: Loading) {
        let trust = self.directories[loading.stored.directory].last_run.trust;
        self.load_with(context, loading, trust);
    }

    pub(super) fn load_with(&mut self, context: &mut Context, loading: Loading, trust: Trust) {
        let CheckpointRow { directory, topic, partition, .. } = loading.stored.clone();
        let mut job = self.recovery(context, &loading.stored, &replica_dirs::name(&topic, partition.partition), trust);
        job.serves_damaged = match &loading.repair {
            Some(repair) => repair.is_unrepaired(),
            None => {
                may_serve_damaged(context, partition) && !context.compares_logs(partition) && !is_uploaded(&job.config)
            }
        };
        self.table.insert(partition, topic, directory, State::Loading(Box::new(loading)));
        context.start_job(JobFor::Partition(partition), Job::Recover(Box::new(job)));
    }

    /// The job that opens the log in the directory `name` from its checkpointed offsets.
    pub(super) fn recovery(&mut self, context: &Context, row: &CheckpointRow, name: &str, trust: Trust) -> Recover {
        let last_run = &self.directories[row.directory].last_run;
        // After a crash, the row may still count the records that a failback has removed.
        let cut = context.image.mirror_cut(row.partition).map(|(_, cut)| cut);
        let cut = cut.filter(|cut| !row.is_final() && row.recovery_point.max(committed_offset(row, trust)) <= cut.end);
        let recovery = Recovery {
            disk: self.directories.disk(row.directory).clone(),
            identity: Identity { folder: name.into(), topic: row.partition.topic },
            config: self.configs.get(context, row.partition.topic, &row.topic),
            now: context.now,
            trust,
            recovery_point: cut.map_or(row.recovery_point, |cut| cut.stable.min(row.recovery_point)),
            start_offset: row.log_start_offset,
            cleaned_to: row.cleaned_to,
        };
        let is_current = replica_dirs::parse_future(name).is_none();
        let is_repairable = is_current && !last_run.is_takeover && context.compares_logs(row.partition);
        let directory = context.image.partition(row.partition).and_then(|it| it.directory(context.node.id));
        let evidence = Evidence {
            refuses_loss: is_repairable
                && context.image.metadata_version() >= metadata::MetadataVersion::DIRECTORIES
                && directory != Some(metadata::GIVEN_UP),
            committed_offset: is_repairable.then(|| cut.map_or(committed_offset(row, trust), |_| types::Offset::ZERO)),
            is_takeover: last_run.is_takeover,
            // It was created after the last checkpoint, when it would have been empty.
            summary: row.summary.or(is_repairable.then(Summary::empty)),
            is_final: row.is_final() && (row.summary.is_some() || !is_repairable),
            is_only_replica: is_only_replica(context, row.partition) && is_current && cut.is_none(),
        };
        let leader_epoch = context.image.partition(row.partition).map(|state| state.leader_epoch);
        let journal = self.directories[row.directory].journal.clone();
        Recover { recovery, journal, evidence, segments: row.segments.clone(), leader_epoch, serves_damaged: false }
    }

    pub(crate) fn partition_opened(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        opened: Result<Box<(Log, Report)>, log::Error>,
    ) {
        if matches!(self.table.state(partition), Some(State::Loading(_)))
            && let Some((topic, _, State::Loading(loading))) = self.table.remove(partition)
        {
            let is_retry = loading.is_retry;
            self.finish_loading(context, Placed { partition, topic }, *loading, opened.map(|opened| *opened));
            if !is_retry {
                self.log_progress(context);
            }
        }
        self.advance_phase(context);
    }

    fn finish_loading(
        &mut self,
        context: &mut Context,
        place: Placed,
        Loading { parked, stored, future, is_retry, repair }: Loading,
        opened: Result<(Log, Report), log::Error>,
    ) {
        let (partition, directory) = (place.partition, stored.directory);
        let name = replica_dirs::name(&place.topic, partition.partition);
        // A final row holds only as long as the log has not been opened.
        let must_checkpoint = (stored.freshness == Freshness::Unopened) == opened.is_ok() && stored.is_final();
        match opened {
            Ok((mut log, report)) => {
                log.set_config(self.configs.get(context, partition.topic, &place.topic));
                let about = LogFields::partition(place.topic.clone(), partition.partition);
                for note in report.notes {
                    context.log_about(about.clone(), Level::Warn, format!("{name}: {note}"));
                }
                if is_retry {
                    context.log_about(about, Level::Info, format!("{name} is online again"));
                }
                if let Some((repair, state)) = repair.as_ref().zip(context.image.partition(partition)) {
                    repair.note_rebuild(state, &mut log);
                }
                let mut replica = open_replica(context, log, stored.high_watermark);
                // The row may be older than its return to the ISR.
                let has_caught_up = context.image.partition(partition).is_some_and(|it| it.counts_on(context.node.id));
                if stored.freshness == Freshness::Replaced && !has_caught_up {
                    replica.set_replaced();
                }
                self.table.insert(partition, place.topic, directory, State::Online(replica));
                future.into_iter().for_each(|future| self.resume_move(context, future));
                let has_new_damage = self.repairs.note_unreadable(context, &self.table, partition);
                repair.into_iter().for_each(|repair| self.end_repair(context, partition, &repair, has_new_damage));
                // It failed while it was online, and recovery does not read everything.
                if stored.summary.is_some_and(|summary| summary.is_interrupted()) {
                    self.scrub_again(context, partition);
                }
                self.take_offline_with_directory(context, partition);
            }
            Err(error) => {
                let (reason, is_full) = (error.to_string(), matches!(error, log::Error::Full(_)));
                if !(is_retry && is_full) {
                    log_offline(context, &place, &reason, if is_full { " until disk space is freed" } else { "" });
                }
                let freshness = if stored.is_final() { Freshness::Unopened } else { Freshness::Running };
                let cause = match error {
                    log::Error::Full(_) => Cause::Transient,
                    log::Error::Corrupt { .. } if can_repair(context) => Cause::Damaged,
                    _ => Cause::Unrecovered,
                };
                let offline = Offline {
                    replica: Box::new(Replica::offline(reason.clone(), context.node.id)),
                    cause,
                    stored: Some(CheckpointRow { freshness, ..stored }),
                    future,
                };
                self.table.insert(partition, place.topic, directory, State::Offline(Box::new(offline)));
                match cause {
                    Cause::Damaged => self.begin_repair(context, partition, Origin::Loading, repair),
                    _ => self.repairs.forget(partition),
                }
                if error.is_of_disk() {
                    self.disk_failed(context, directory, &reason);
                }
            }
        }
        if must_checkpoint {
            context.checkpoint_soon();
        }
        self.take_role(context, partition);
        self.perform_parked(context, partition, parked);
    }

    /// Loads the replicas again whose cause may have passed.
    pub(super) fn reopen_partitions(&mut self, context: &mut Context) {
        let may_retry = |partition: &TopicPartition| {
            let is_online = self.table.directory(*partition).is_some_and(|at| self.directories.is_online(at));
            is_online && self.table.cause(*partition) == Some(Cause::Transient)
        };
        for partition in self.table.offline().iter().copied().filter(may_retry).collect::<Vec<_>>() {
            let Some((_, _, State::Offline(mut offline))) = self.table.remove(partition) else { continue };
            offline.replica.take_fired(&mut self.work.fired);
            let stored = offline.stored.expect("a replica that was loaded has a row");
            self.load(context, Loading { is_retry: true, ..Loading::new(stored, offline.future) });
        }
    }

    /// Follows the operator's decision about a missing replica in the metadata.
    pub(super) fn review_missing(&mut self, context: &Context, partition: TopicPartition) {
        let Some(Cause::Missing(missing)) = self.table.cause(partition) else { return };
        let assigned = assigned(context, partition);
        let next = match missing {
            Missing::Unreported if assigned == metadata::MISSING => Missing::Reported,
            Missing::Reported if self.directories.by_id(assigned).is_some() => Missing::GivenUp,
            Missing::Unreported | Missing::Reported | Missing::GivenUp => return,
        };
        self.table.transition(partition, |mut state| {
            if let State::Offline(offline) = &mut state {
                offline.cause = Cause::Missing(next);
                offline.stored.take_if(|_| next == Missing::GivenUp);
            }
            state
        });
        self.events.extend((next == Missing::GivenUp).then_some(Event::AwaitsCheckpoint { partition, move_id: None }));
    }

    /// Starts a replica again that the operator has given up.
    pub(crate) fn restart_given_up(&mut self, context: &mut Context, partition: TopicPartition) {
        if self.table.cause(partition) == Some(Cause::Missing(Missing::GivenUp))
            && let Some((topic, _, State::Offline(offline))) = self.table.remove(partition)
        {
            let text = format!("{} was given up by an unclean election, and starts again", context.title(partition));
            context.log_partition(partition, Level::Warn, text);
            self.open_absent(context, Placed { partition, topic }, offline.future);
        }
    }

    /// Changes the state of a replica whose log has failed, and logs why.
    pub(crate) fn note_offline(&mut self, context: &mut Context, partition: TopicPartition) {
        let Some(entry) = self.table.get(partition) else { return };
        let replica = match entry.state() {
            State::Online(replica) => replica,
            // A swap checks when it has ended.
            State::Moving(replica, moving) if !moving.is_swapping() => replica,
            _ => return,
        };
        let Some(reason) = replica.offline_reason() else { return };
        let (place, directory) = (Placed { partition, topic: entry.topic().clone() }, entry.directory());
        let disk_failure = replica.has_disk_failed().then(|| reason.to_owned());
        log_offline(context, &place, reason, "");
        if replica.is_damaged() && can_repair(context) {
            self.close_for_repair(context, partition, Origin::Online);
        } else {
            self.take_offline(context, partition, Cause::Failed);
        }
        disk_failure.into_iter().for_each(|reason| self.disk_failed(context, directory, &reason));
    }

    /// For a follower whose batches are intact, but not the leader's: see [`Replica::is_outdated`] and [`Replica::is_contradicted`].
    pub(crate) fn rebuild_outdated(&mut self, context: &mut Context, partition: TopicPartition, reason: &str) {
        let Some(replica) = self.table.replica(partition) else { return };
        replica.go_offline(reason.to_owned());
        let text = format!("{} will be copied again: {reason}", context.title(partition));
        context.log_partition(partition, Level::Warn, text);
        self.close_for_repair(context, partition, Origin::Outdated);
        self.touch(partition);
    }

    pub(super) fn close_for_repair(&mut self, context: &mut Context, partition: TopicPartition, origin: Origin) {
        self.take_offline(context, partition, Cause::Damaged);
        self.events.push(Event::Follows { partition, leader: None });
        self.forget_remote(partition);
        self.begin_repair(context, partition, origin, None);
    }

    /// For a replica that has lost its log. It keeps its last offsets, and the copy of its move.
    pub(super) fn take_offline(&mut self, context: &Context, partition: TopicPartition, cause: Cause) {
        let Some((topic, directory)) = self.table.get(partition).map(|it| (it.topic().clone(), it.directory())) else {
            return;
        };
        self.table.transition(partition, |state| {
            let (future, replica) = match state {
                State::Online(replica) => (None, replica),
                State::Moving(replica, moving) => (Some(moving.suspend(&replica)), replica),
                other => return other,
            };
            let stored = current_row(&replica, directory, &topic, partition);
            // The summary of a completed move describes its source.
            let stored =
                stored.map(|row| CheckpointRow { summary: row.summary.filter(|_| cause != Cause::Transient), ..row });
            State::Offline(Box::new(Offline { replica, cause, stored, future }))
        });
        self.repairs.forget_scrubs(partition);
        self.assignments.consider(context, &self.directories, &self.table, partition);
    }

    /// Takes a directory offline. In the metadata directory only the affected partition goes offline, and the broker
    /// exits if the metadata log cannot be written.
    pub(crate) fn disk_failed(&mut self, context: &mut Context, directory: usize, reason: &str) {
        if directory == METADATA_DIR || !self.directories.is_online(directory) {
            return;
        }
        context.broadcast(|| Message::DirectoryFailed { directory, reason: reason.to_owned() });
        let path = &self.directories[directory].path;
        context.log(Level::Error, format!("log directory {path} failed and its replicas are offline: {reason}"));
        self.directory_failed(context, directory);
    }

    /// Takes the directory's replicas offline until a restart finds it healthy, and cancels the moves to it.
    pub(crate) fn directory_failed(&mut self, context: &mut Context, directory: usize) {
        if !self.directories.fail(directory) {
            return;
        }
        let inside = self.table.entries().filter(|(_, entry)| entry.directory() == directory);
        for partition in inside.map(|(partition, _)| partition).collect::<Vec<_>>() {
            self.take_offline_with_directory(context, partition);
        }
        self.cancel_moves_to(context, directory);
        self.events.push(Event::DirectoryFailed(directory));
    }

    /// Does nothing if the replica's directory is online.
    pub(super) fn take_offline_with_directory(&mut self, context: &Context, partition: TopicPartition) {
        let directory = self.table.directory(partition);
        let Some(directory) = directory.filter(|directory| !self.directories.is_online(*directory)) else { return };
        let Some(replica) = self.table.replica(partition) else { return };
        replica.go_offline(format!("log directory {} is offline", self.directories[directory].path));
        if !self.table.is_held(partition) {
            self.take_offline(context, partition, Cause::Directory);
        }
        self.events.push(Event::Follows { partition, leader: None });
        self.touch(partition);
    }

    /// Stops hosting a partition: fails its waiters with `code` and deletes its files.
    pub(super) fn drop_partition(&mut self, context: &mut Context, partition: TopicPartition, code: ErrorCode) {
        let Some((topic, directory, state)) = self.table.remove(partition) else { return };
        let (replica, parked, future) = match state {
            State::Waiting { .. } | State::Deleting => unreachable!("only a hosted partition is dropped"),
            State::Loading(loading) => (None, loading.parked, loading.future),
            State::Online(replica) => (Some(replica), Vec::new(), None),
            State::Offline(offline) | State::Repairing(offline, _) => {
                (Some(offline.replica), Vec::new(), offline.future)
            }
            State::Moving(replica, mut moving) => match moving.parked().map(std::mem::take) {
                // A running swap removes its directories when it completes.
                Some(parked) => (Some(replica), parked, None),
                None => {
                    let future = moving.suspend(&replica);
                    (Some(replica), Vec::new(), Some(future))
                }
            },
        };
        if let Some(mut replica) = replica {
            replica.resign(code);
            replica.take_fired(&mut self.work.fired);
        }
        context.done.extend(parked.into_iter().map(|(_, to)| (to, Outcome::refused(code, ""))));
        if let Some(Future { dir_name, stored }) = future {
            remove_replica_dir(context, &self.directories, stored.directory, &dir_name, partition);
        }
        self.events.push(Event::Follows { partition, leader: None });
        self.events.extend(names::is_internal(&topic).then_some(Event::Coordinates { partition, leads: false }));
        self.table.insert(partition, topic, directory, State::Deleting);
        self.backpressure.note_role_change();
        self.forget_remote(partition);
        self.repairs.forget_scrubs(partition);
        self.repairs.forget(partition);
        self.repairs.reports.reconsider_scrub(partition, false);
        self.degraded.refresh(context, partition, None);
        self.producer_memory.refresh(partition, None);
        self.directories.preferred.remove(&partition);
        self.touch(partition);
        self.finish_deletion(context, partition);
    }

    /// Removes the directory of a dropped partition once no job refers to its files. The partition may have returned meanwhile.
    pub(crate) fn finish_deletion(&mut self, context: &mut Context, partition: TopicPartition) {
        if matches!(self.table.state(partition), Some(State::Deleting))
            && !context.has_running_job(partition)
            && let Some((topic, directory, _)) = self.table.remove(partition)
        {
            let name = replica_dirs::name(&topic, partition.partition);
            remove_replica_dir(context, &self.directories, directory, &name, partition);
            self.reconcile(context, partition);
        }
    }
}

fn open_replica(context: &Context, mut log: Log, high_watermark: Offset) -> Box<Replica> {
    log.set_checkpointed_start(log.start_offset());
    let mut replica = Box::new(Replica::open(log, context.node.id, high_watermark));
    retention_pause::apply(context, &mut replica);
    replica
}

fn log_offline(context: &mut Context, Placed { partition, topic }: &Placed, reason: &str, until: &str) {
    let text = format!("{topic}-{} is offline{until}: {reason}", partition.partition);
    context.log_about(LogFields::partition(topic.clone(), partition.partition), Level::Error, text);
}
