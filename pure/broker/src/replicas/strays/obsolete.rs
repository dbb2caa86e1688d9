//! Deletes a stray replica once its partition is known to have all its records. In any doubt, it stays.
//!
//! The metadata must show a partition that is assigned elsewhere, fully in sync, and has never had an unclean election. Because
//! metadata can be outdated, the leader's log must also continue the stray's, and then every replica must pass a scrub. Any
//! change of the partition in between ends the check. A shard checks one stray at a time.
//!
//! The check runs every minute with `vltava.healing.mode=on`, unless retention is paused. The strays of deleted or
//! unknown topics always stay, as does one with a quarantined file. So can that of a killed leader, which may have
//! records beyond the end of its epoch.

use super::{Place, Strays};
use crate::context::{Context, Deadline};
use crate::interface::Level;
use crate::interface::job::{Job, JobFor};
use crate::interface::repair::{RepairJob, ScrubRequest, ScrubState};
use crate::interface::strays::{LogEnd, ReadEnd, StrayRequest};
use crate::replicas::deletion::remove_replica_dir;
use crate::replicas::directories::Directories;
use log::Disk;
use metadata::Partition;
use metadata::balancer::{Mode, Policy};
use types::{Instant, LeaderEpoch, NodeId, Offset, TopicPartition};

/// The time before each pass over the strays.
pub(super) const PASS_MS: u64 = 60_000;
const POLL_MS_MIN: u64 = 50;
const POLL_MS_MAX: u64 = 5_000;
/// A request that is slower than the one before it must not start the scrub again.
const SCRUB_SLACK_MS: u64 = 10_000;

/// An epoch, and the offset after its last record.
type EpochEnd = (LeaderEpoch, Offset);

/// It always waits for exactly one timer, job or response.
#[derive(Default)]
pub(super) struct Pass {
    /// The last stray that it has considered.
    cursor: Option<Place>,
    check: Option<Check>,
}

struct Check {
    place: Place,
    partition: TopicPartition,
    /// As it was when the check began.
    state: Partition,
    since: Instant,
    /// The stray's last batch, until the leader has confirmed it.
    unconfirmed: Option<EpochEnd>,
    unscrubbed: Vec<NodeId>,
    bytes: u64,
}

impl Strays {
    /// Continues after `Deadline::Strays`. Pass the response to `epoch_ended` or `scrubbed`.
    pub fn check(&mut self, context: &mut Context, directories: &Directories) -> Option<StrayRequest> {
        let Some(check) = &self.pass.as_ref().filter(|_| !context.stopping)?.check else {
            self.begin_check(context, directories);
            return None;
        };
        let (partition, state) = (check.partition, &check.state);
        let Some(leader) = state.leader.filter(|_| replaced(context, partition) == Some(state)) else {
            self.end_check(context, 0);
            return None;
        };
        if let Some((epoch, _)) = check.unconfirmed {
            return Some(StrayRequest::EpochEnd { leader, partition, epoch, current_epoch: state.leader_epoch });
        }
        if let Some(node) = check.unscrubbed.last() {
            let max_age_ms = context.now.at.ms_since(check.since) + SCRUB_SLACK_MS;
            let request = ScrubRequest { max_age_ms, from: Offset::ZERO };
            return Some(StrayRequest::Scrub { node: *node, partition, request });
        }
        let ((directory, name), bytes) = (check.place.clone(), check.bytes);
        let path = directories.disk(directory).describe(&name);
        context
            .log(Level::Info, format!("deleting the stray replica {path}: the partition's replicas have its records"));
        remove_replica_dir(context, directories, directory, &name, partition);
        self.found.insert((directory, name), None);
        // Requested scrubs are not throttled, so this limits what they read on average.
        let rate = context.settings.unsigned(setting!(metadata::balancer::RATE));
        self.end_check(context, bytes.saturating_mul(1000) / rate.max(1));
        None
    }

    fn begin_check(&mut self, context: &mut Context, directories: &Directories) {
        let cursor = self.pass.take().and_then(|pass| pass.cursor);
        let mut rest = self.found.iter().filter(|(place, _)| Some(*place) > cursor.as_ref());
        let next = rest.find_map(|(place, partition)| {
            let state = replaced(context, (*partition)?)?;
            let exists = directories.is_online(place.0) && directories.disk(place.0).exists(&place.1);
            exists.then_some((place, (*partition)?, state))
        });
        let Some((place, partition, state)) = next else {
            if self.found.values().any(Option::is_some) {
                self.pass = Some(Pass::default());
                context.set_timer_in(PASS_MS, Deadline::Strays);
            }
            return;
        };
        let job = ReadEnd { disk: directories.disk(place.0).clone(), name: place.1.clone() };
        let (place, unscrubbed, state) = (place.clone(), state.replicas.clone(), state.clone());
        let (cursor, since) = (Some(place.clone()), context.now.at);
        let check = Check { place, partition, state, since, unconfirmed: None, unscrubbed, bytes: 0 };
        self.pass = Some(Pass { cursor, check: Some(check) });
        context.start_job(JobFor::Stray, Job::Repair(Box::new(RepairJob::ReadEnd(job))));
    }

    pub fn was_read(&mut self, context: &mut Context, directories: &Directories, end: Result<LogEnd, String>) {
        let Some(check) = self.current() else { return };
        match end {
            Err(error) => self.keep(context, directories, &format!("it cannot be checked: {error}")),
            // Removing a replica starts a new epoch.
            Ok(end) if end.last.is_some_and(|(epoch, _)| epoch >= check.state.leader_epoch) => {
                self.keep(context, directories, "it is newer than the cluster's metadata");
            }
            Ok(end) => {
                (check.unconfirmed, check.bytes) = (end.last, end.bytes);
                context.set_timer(context.now.at, Deadline::Strays);
            }
        }
    }

    /// `None` if the request has failed.
    pub fn epoch_ended(&mut self, context: &mut Context, directories: &Directories, leaders: Option<EpochEnd>) {
        let Some(check) = self.current() else { return };
        match leaders.zip(check.unconfirmed.take()) {
            None => self.end_check(context, 0),
            Some(((epoch, end), own)) if epoch == own.0 && end >= own.1 => {
                context.set_timer(context.now.at, Deadline::Strays)
            }
            Some(_) => self.keep(context, directories, "it ends with records that the partition does not have"),
        }
    }

    /// `None` if the request has failed, or the replica is damaged.
    pub fn scrubbed(&mut self, context: &mut Context, state: Option<ScrubState>) {
        let Some(check) = self.current() else { return };
        let pause_ms = match state {
            None => return self.end_check(context, 0),
            Some(ScrubState::Running) => (context.now.at.ms_since(check.since) / 4).clamp(POLL_MS_MIN, POLL_MS_MAX),
            Some(ScrubState::Intact | ScrubState::Repaired) => {
                check.unscrubbed.pop();
                0
            }
        };
        context.set_timer_in(pause_ms, Deadline::Strays);
    }

    fn current(&mut self) -> Option<&mut Check> {
        self.pass.as_mut()?.check.as_mut()
    }

    /// Leaves it to the operator.
    fn keep(&mut self, context: &mut Context, directories: &Directories, reason: &str) {
        if let Some(place) = self.current().map(|check| check.place.clone()) {
            let path = directories.disk(place.0).describe(&place.1);
            context.log(Level::Warn, format!("keeping the stray replica {path}, because {reason}"));
            self.found.insert(place, None);
        }
        self.end_check(context, 0);
    }

    fn end_check(&mut self, context: &mut Context, pause_ms: u64) {
        self.pass.iter_mut().for_each(|pass| pass.check = None);
        context.set_timer_in(pause_ms, Deadline::Strays);
    }
}

/// The partition, if by the metadata its replicas have replaced this broker's.
fn replaced(context: &Context, partition: TopicPartition) -> Option<&Partition> {
    let (image, settings, me) = (&context.image, &context.settings.values, context.node.id);
    let state = image.partition(partition)?;
    let is_whole = state.leader.is_some()
        && !state.is_reassigning()
        && state.replicas.iter().all(|node| *node != me && state.isr.contains(node) && !image.is_kafka_broker(*node))
        && image.offline_replicas(state).is_empty();
    let may_delete = || {
        image.is_native()
            && image.broker(me).is_some_and(|broker| broker.is_alive())
            && !settings.pauses_retention()
            && Policy::of(image, settings).healing == Mode::On
    };
    (is_whole && !state.recovering && state.unclean_epoch == LeaderEpoch::NONE && may_delete()).then_some(state)
}
