//! Safe points: snapshots of the source's group offsets that are committed here once the copy has all that they imply.
//!
//! An application reads offset 7 of its input, writes offset 40 of its output, and commits 8. If the 8 were copied before the
//! 40, a failover would lose that output for good. So the high watermarks are read after the group offsets, and the offsets are
//! committed once every partition's last stable offset here has reached its watermark.

use super::group_copy::Mode;
use super::snapshot::Snapshot;
use super::{ROUND_MS, Statuses, Subject, Supervisor, title};
use crate::peer::{TIMEOUT_MS, group_by};
use crate::status::PartitionStatus;
use crate::{Error, Name, Result};
use client::Target;
use client::admin::{AdminRequest, DeleteRecords};
use futures_util::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use types::{Instant, NodeId, Offset};
use wire::{Request, link_epoch};

const POLL_MS: (u64, u64) = (100, 1_000);
const DELETE_TIMEOUT_MS: i32 = 4_000;

/// A snapshot that is not reached yet.
pub(super) struct Candidate {
    pub snapshot: Rc<Snapshot>,
    awaited: BTreeSet<Name>,
    /// The source's log start offsets from before the group offsets, so that no group needs the records below.
    starts: BTreeMap<Name, Offset>,
}

impl Candidate {
    pub fn new(snapshot: Rc<Snapshot>, starts: BTreeMap<Name, Offset>) -> Candidate {
        Candidate { awaited: snapshot.partitions.keys().cloned().collect(), snapshot, starts }
    }

    /// Returns what it still waits for.
    fn advance(&mut self, statuses: &Statuses) -> Option<String> {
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

    /// Whether the copy has skipped records that the source deleted after the snapshot. They were processed, but nothing waits for
    /// their output.
    fn is_overtaken(&self, statuses: &Statuses) -> bool {
        let skipped_to = |name| statuses.get(name)?.evidence.skipped_to;
        self.snapshot.partitions.iter().any(|(name, it)| it.start < it.end && skipped_to(name) > Some(it.start.0))
    }

    /// Whether the source still has what it waits for.
    fn is_reachable(&self, newer: &Snapshot) -> bool {
        self.snapshot.partitions.iter().all(|(name, old)| {
            newer.partitions.get(name).is_some_and(|new| new.route.topic_id == old.route.topic_id && new.end >= old.end)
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
            let starts = newest.partitions.iter().map(|(name, it)| (name.clone(), it.start)).collect();
            let starts = std::mem::replace(&mut self.starts, starts);
            self.candidate.take_if(|candidate| !candidate.is_reachable(newest));
            self.candidate.get_or_insert_with(|| Candidate::new(newest.clone(), starts));
        }
        let mut candidate = self.candidate.take();
        let (statuses, delayed_by) = match &mut candidate {
            Some(candidate) => self.await_copy(candidate, deadline).await,
            None => (self.statuses().await, read.as_ref().err().map(ToString::to_string)),
        };
        candidate.take_if(|candidate| candidate.is_overtaken(&statuses));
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
    pub(super) async fn await_copy(&self, candidate: &mut Candidate, deadline: Instant) -> (Statuses, Option<String>) {
        let mut pause_ms = POLL_MS.0;
        loop {
            let statuses = self.statuses().await;
            let delayed_by = candidate.advance(&statuses);
            if delayed_by.is_none() || self.host.now().at >= deadline {
                return (statuses, delayed_by);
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
        let follows = !self.link.spec.configs.keys().any(|name| name.starts_with("retention."));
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

    pub(super) fn start_of(&self, name: &Name, status: &PartitionStatus) -> Offset {
        let raised = self.raised.get(&(status.topic_id.clone(), name.1)).copied();
        raised.unwrap_or(Offset::ZERO).max(Offset(status.log.unwrap_or_default().start))
    }
}
