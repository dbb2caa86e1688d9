//! Safe points: snapshots of the source's group offsets that are committed in the destination once the copy has all
//! that they imply. The destination is the cluster that runs the link, which comments and messages call *here*.
//!
//! A committed offset says that a group has processed its input up to there, and has written the resulting output. But
//! partitions are copied independently of each other. If an offset arrived here before that output and the source were
//! then lost, the application would resume behind input whose output exists nowhere.
//!
//! So a group's offset is committed here only after every record that the source had committed before it, in all of the
//! link's partitions. After a failover, an application may repeat the work since the last safe point, but it skips
//! none. The link does not know which output belongs to which group, and does not need to:
//!
//! 1. It reads the source's group offsets, and *then* the high watermarks of all partitions (`snapshot`). Whatever was
//!    written before those commits is below these watermarks. The snapshot becomes the [`Candidate`].
//! 2. It waits until each partition's *last stable offset* here has reached its watermark. The log end offset would not
//!    do, because a failover aborts the transactions that are still open here. The copy's last batch must also have been
//!    found in the source in the snapshot's leader epoch or a later one, so that no election there has replaced it.
//! 3. It commits the candidate's offsets here, each limited to the offsets of its log, unless the group is in use here
//!    (`group_copy`). The snapshot is now a safe point, even if such groups were skipped. Offsets that the source
//!    had deleted are now deleted here too. So are the records that it had deleted before the previous snapshot, unless
//!    the link has its own retention.
//!
//! The next round takes a new candidate, once the schemas are copied and every selected topic has its mirror.
//!
//! # Example
//!
//! An application reads offset 7 of `in`, writes offset 40 of `out` in a transaction, and commits 8. The snapshot has
//! that 8, and the watermarks 10 for `in` and 41 for `out`, whose marker is yet to be written.
//!
//! | Copy of `in` | Copy of `out` | The group's offset here |
//! |---|---|---|
//! | Ends at 10 | Ends at 35 | That of the previous safe point |
//! | Ends at 12 | Ends at 41, and the last stable offset is 40 | The same, because a failover would abort offset 40 |
//! | Ends at 12 | Has the marker, and the last stable offset is 42 | 8, even if the source has moved on to 12 |
//!
//! # Candidates that are not reached
//!
//! A round begins every five seconds, but keeps a waiting candidate: a copy that always lags would never reach the
//! newest snapshot. A candidate is dropped if the source no longer has what it waits for, or if the copy has skipped
//! records that the source deleted after the snapshot. One partition that is stuck therefore holds back the offsets of
//! all groups. Meanwhile, a group without any position here gets the start of the log, so that it skips nothing
//! whatever its `auto.offset.reset` is.

use super::group_copy::Mode;
use super::snapshot::Snapshot;
use super::stall::Stall;
use super::{ROUND_MS, Statuses, Subject, Supervisor, title};
use crate::peer::TIMEOUT_MS;
use crate::status::PartitionStatus;
use crate::{Error, Name, Result};
use client::Target;
use client::admin::{AdminRequest, DeleteRecords};
use futures_util::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use types::{Instant, NodeId, Offset, group_by};
use wire::{Request, link_epoch};

const POLL_MS: (u64, u64) = (100, 1_000);
const DELETE_TIMEOUT_MS: i32 = 4_000;

/// A snapshot that is not reached yet.
pub(super) struct Candidate {
    pub snapshot: Rc<Snapshot>,
    awaited: BTreeSet<Name>,
    /// The source's log start offsets in the previous snapshot. They were read before these group offsets, so no group
    /// needs the records below them, which are deleted here once the candidate is reached.
    starts: BTreeMap<Name, Offset>,
}

/// Why a candidate is not a safe point, with the message for the link's status.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Delay {
    /// It may still become one.
    Waiting(String),
    /// It never will be one, and is dropped: the copy has skipped records that the source deleted after the snapshot.
    Overtaken(String),
}

impl Candidate {
    pub fn new(snapshot: Rc<Snapshot>, starts: BTreeMap<Name, Offset>) -> Candidate {
        Candidate { awaited: snapshot.partitions.keys().cloned().collect(), snapshot, starts }
    }

    fn advance(&mut self, statuses: &Statuses) -> Option<Delay> {
        let awaited = self.first_awaited(statuses);
        match self.overtaken(statuses) {
            Some(name) => {
                Some(Delay::Overtaken(format!("{}: the source deletes records before they are copied", title(name))))
            }
            None => awaited.map(Delay::Waiting),
        }
    }

    fn first_awaited(&mut self, statuses: &Statuses) -> Option<String> {
        let obstacle = |name: &Name| {
            let source = &self.snapshot.partitions[name];
            let Some(PartitionStatus { log, confirmed_epoch, problem, .. }) = statuses.get(name) else {
                return Some("its leader here is unavailable".to_owned());
            };
            // In an earlier epoch of the source, the same offsets may have had other records.
            match log.filter(|_| *confirmed_epoch >= Some(source.route.leader_epoch.0)) {
                Some(log) if log.stable >= source.end.0 => None,
                Some(log) if log.end >= source.end.0 => {
                    Some(format!("the transaction at offset {} is open", log.stable))
                }
                Some(log) if problem.is_none() => Some(format!("the copy is at offset {} of {}", log.end, source.end)),
                Some(_) | None => Some(problem.clone().unwrap_or_else(|| "the copy is starting".to_owned())),
            }
        };
        self.awaited.retain(|name| obstacle(name).is_some());
        let first =
            self.awaited.iter().min_by_key(|name| statuses.get(*name).is_some_and(|it| it.problem.is_none()))?;
        Some(format!("{}: {}", title(first), obstacle(first)?))
    }

    /// A partition whose copy has skipped records that the source deleted after the snapshot. A group can no longer
    /// read them here, and the output that it made of them in the source may lie beyond the snapshot's watermarks.
    fn overtaken(&self, statuses: &Statuses) -> Option<&Name> {
        let skipped_to = |name| statuses.get(name)?.evidence.skipped_to;
        let mut partitions = self.snapshot.partitions.iter();
        Some(partitions.find(|(name, it)| it.deleted_to < it.end && skipped_to(name) > Some(it.deleted_to.0))?.0)
    }

    /// The offsets that it still waits for.
    fn remaining(&self, statuses: &Statuses) -> i64 {
        let stable = |name| statuses.get(name).and_then(|it| it.log).map_or(0, |log| log.stable);
        self.awaited
            .iter()
            .map(|name| (self.snapshot.partitions[name].end.0 - stable(name)).max(0))
            .fold(0, i64::saturating_add)
    }

    /// Whether the source still has what it waits for.
    fn is_reachable(&self, newer: &Snapshot) -> bool {
        self.snapshot.partitions.iter().all(|(name, old)| {
            newer.partitions.get(name).is_some_and(|new| {
                new.route.topic_id == old.route.topic_id
                    && new.route.leader_epoch >= old.route.leader_epoch
                    && new.end >= old.end
            })
        })
    }
}

impl Supervisor {
    pub(super) async fn make_safe_point(&mut self) -> Result<()> {
        let deadline = self.host.now().at.plus_ms(ROUND_MS);
        let newest = self.snapshot(None).await.map(Rc::new);
        let read = self.copy_schemas().await;
        let read = newest.as_ref().map_err(Error::clone).and_then(|it| it.completeness.clone()).and(read);
        if let (Ok(newest), Ok(())) = (&newest, &read) {
            let starts = std::mem::replace(&mut self.starts, newest.starts());
            self.candidate.take_if(|candidate| !candidate.is_reachable(newest));
            self.candidate.get_or_insert_with(|| Candidate::new(newest.clone(), starts));
        }
        let mut candidate = self.candidate.take();
        let (statuses, delay) = match &mut candidate {
            Some(candidate) => self.await_copy(candidate, deadline).await,
            None => (self.statuses().await, read.as_ref().err().map(|it| Delay::Waiting(it.to_string()))),
        };
        if let Some((stall, candidate)) = self.findings.borrow_mut().stall.as_mut().zip(candidate.as_ref()) {
            stall.note_remaining(self.host.now().at, candidate.remaining(&statuses));
        }
        candidate.take_if(|_| matches!(delay, Some(Delay::Overtaken(_))));
        let delayed_by = delay.map(|(Delay::Waiting(why) | Delay::Overtaken(why))| why);
        let reached = candidate.take_if(|_| delayed_by.is_none());
        (self.candidate, self.findings.borrow_mut().delayed_by) = (candidate, delayed_by);
        if let Some(reached) = &reached {
            self.commit_groups(&reached.snapshot, &statuses).await?;
        }
        self.store_progress(&statuses, reached.as_ref().map(|it| &*it.snapshot)).await?;
        if let Some(newest) =
            newest.ok().filter(|newest| reached.as_ref().is_none_or(|it| !Rc::ptr_eq(&it.snapshot, newest)))
        {
            self.copy_groups(&newest, &statuses, Mode::Seed).await?;
        }
        self.raise_starts(&statuses, &reached.map(|it| it.starts).unwrap_or_default()).await?;
        read
    }

    /// Returns the last statuses, and what the candidate still waits for at the deadline.
    pub(super) async fn await_copy(&self, candidate: &mut Candidate, deadline: Instant) -> (Statuses, Option<Delay>) {
        let mut pause_ms = POLL_MS.0;
        loop {
            let statuses = self.statuses().await;
            let delay = candidate.advance(&statuses);
            if !matches!(delay, Some(Delay::Waiting(_))) || self.host.now().at >= deadline {
                return (statuses, delay);
            }
            self.host.sleep(pause_ms).await;
            pause_ms = (2 * pause_ms).min(POLL_MS.1);
        }
    }

    async fn commit_groups(&self, snapshot: &Snapshot, statuses: &Statuses) -> Result<()> {
        self.delete_offsets(snapshot).await?;
        self.report(Subject::Groups, self.copy_groups(snapshot, statuses, Mode::Changes).await?);
        let mut findings = self.findings.borrow_mut();
        (findings.groups, findings.safe_at_ms) = (Some(snapshot.groups.clone()), Some(snapshot.at.0));
        findings.stall = Some(Stall::new(self.host.now().at));
        Ok(())
    }

    pub(super) async fn store_progress(&mut self, statuses: &Statuses, safe: Option<&Snapshot>) -> Result<()> {
        let gaps = statuses.iter().filter_map(|(name, it)| {
            Some((name, it.evidence.gap.filter(|gap| gap.1 >= self.start_of(name, it).0 - 1)?))
        });
        self.note(
            Subject::Gaps,
            gaps.map(|(name, (first, last))| {
                format!(
                    "{} lacks offsets {first} to {last}, which the source deleted before they were copied",
                    title(name)
                )
            }),
        );
        let known =
            statuses.iter().filter(|(_, it)| it.log.is_some()).map(|(name, it)| (name.clone(), it.topic_id.clone()));
        self.update_checkpoints(known.collect(), &|name, checkpoint| {
            let status = &statuses[name];
            (checkpoint.end, checkpoint.evidence) = (status.log.unwrap_or_default().end, status.evidence);
            checkpoint.source_end = status.source_end.or(checkpoint.source_end);
            checkpoint.safe = safe.and_then(|it| Some((it.partitions.get(name)?.end.0, it.at.0))).or(checkpoint.safe);
        })
        .await
    }

    /// Moves each log start offset to where its copy began, and to the source's unless the link has its own retention.
    pub(super) async fn raise_starts(
        &mut self,
        statuses: &Statuses,
        source_starts: &BTreeMap<Name, Offset>,
    ) -> Result<()> {
        let follows = !self.link.spec.has_own_retention();
        let due = statuses.iter().filter_map(|(name, status)| {
            let start = source_starts.get(name).filter(|_| follows).copied().max(status.first_offset.map(Offset))?;
            let is_due = self.start_of(name, status) < start && start.0 <= status.log?.end;
            is_due.then(|| (NodeId(status.leader), (name.clone(), Some(start))))
        });
        let (local, epoch) = (&self.local, self.link.epoch);
        let delete = async |(leader, before): (NodeId, Vec<_>)| {
            let delete = DeleteRecords { before: before.into_iter().collect(), timeout_ms: DELETE_TIMEOUT_MS };
            let mut request = delete.request();
            if let Request::DeleteRecords(request) = &mut request {
                request.unknown_tagged_fields = link_epoch::fields(epoch);
            }
            Ok::<_, Error>(delete.read(local.call(Target::Node(leader), request, TIMEOUT_MS).await?)?)
        };
        for results in join_all(group_by(due).into_iter().map(delete)).await {
            for (name, start) in results? {
                let start = start
                    .map_err(|it| Error::from(it).context(format!("cannot move the start of {}", title(&name))))?;
                self.raised.extend(statuses.get(&name).map(|status| ((status.topic_id.clone(), name.1), start)));
            }
        }
        Ok(())
    }

    /// Where the copied records begin. The log start offset follows only later.
    pub(super) fn copy_start(&self, name: &Name, statuses: &Statuses) -> Offset {
        let start = |it: &PartitionStatus| self.start_of(name, it).max(Offset(it.first_offset.unwrap_or(0)));
        statuses.get(name).map_or(Offset::ZERO, start)
    }

    fn start_of(&self, name: &Name, status: &PartitionStatus) -> Offset {
        let raised = self.raised.get(&(status.topic_id.clone(), name.1)).copied();
        raised.unwrap_or(Offset::ZERO).max(Offset(status.log.unwrap_or_default().start))
    }
}

#[cfg(test)]
mod tests {
    use super::super::snapshot::SourcePartition;
    use super::*;
    use crate::peer::Route;
    use crate::status::{Evidence, LogOffsets};
    use types::{LeaderEpoch, PartitionIndex, Timestamp, Uuid};

    /// The source had offsets 10 to 19, and the copy has reached their end by skipping to 15.
    fn check(deleted_to: i64) -> Option<Delay> {
        let name: Name = ("t".into(), PartitionIndex(0));
        let route = Route { topic_id: Uuid::ZERO, leader: NodeId(1), leader_epoch: LeaderEpoch(0) };
        let source = SourcePartition { route, start: Offset(10), end: Offset(20), deleted_to: Offset(deleted_to) };
        let partitions = [(name.clone(), source)].into();
        let snapshot = Snapshot { at: Timestamp(0), groups: Rc::default(), partitions, completeness: Ok(()) };
        let status = PartitionStatus {
            log: Some(LogOffsets { start: 0, stable: 20, end: 20 }),
            confirmed_epoch: Some(0),
            evidence: Evidence { skipped_to: Some(15), ..Evidence::default() },
            ..PartitionStatus::default()
        };
        Candidate::new(Rc::new(snapshot), BTreeMap::new()).advance(&[(name, status)].into())
    }

    #[test]
    fn only_a_deletion_after_the_snapshot_overtakes_it() {
        assert!(matches!(check(10), Some(Delay::Overtaken(_))));
        assert_eq!(check(15), None);
    }
}
