//! Commits offsets, manually and automatically, and fetches the committed offsets of newly assigned partitions.

use super::responses::cause_of;
use super::{Group, Phase};
use crate::admin::ApiError;
use crate::cluster::{Cluster, Failure, Outcome, Target};
use crate::consumer::buffer::Position;
use crate::consumer::fetcher::{Fetcher, Mode};
use crate::consumer::offsets::{self, Commit, OffsetAndMetadata};
use crate::consumer::{CommitError, ConsumerEvent, Context, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use types::{ErrorCode, Instant, NodeId, Offset, PartitionIndex};
use wire::*;

/// The most commits that may wait for coordinator discovery.
const HELD_COMMITS_MAX: usize = 100;

impl Group {
    /// Auto-commits the positions of a manual assignment before it is replaced.
    pub fn commit_before(&mut self, context: &mut Context, fetcher: &Fetcher) {
        if let Some(node) = self.coordinator.filter(|_| self.commits_by_itself()) {
            self.auto_commit(context, node, fetcher);
        }
    }

    pub fn open_commits(&self) -> Vec<BTreeMap<TopicPartition, Offset>> {
        self.commits.iter().chain(self.held.iter().map(|(commit, _)| commit)).map(Commit::offsets).collect()
    }

    pub fn commit(&mut self, context: &mut Context, commit: Commit) {
        let until = context.now.at.plus_ms(context.cluster.options.request_timeout_ms);
        if self.is_subscribed() && self.generation < 0 {
            return commit.done(context.events, Err(CommitError::NoMember));
        }
        self.overtake(&commit.offsets);
        match self.find(context) {
            Some(node) => self.send_commit(context, node, commit),
            None if self.held.len() < HELD_COMMITS_MAX => self.held.push((commit, until)),
            None => commit.done(context.events, Err(CommitError::Failed(Failure::NotSent))),
        }
    }

    /// Whether the positions of a manual assignment are committed automatically.
    pub(super) fn commits_by_itself(&self) -> bool {
        self.is_manual && self.options.auto_commit_ms.is_some()
    }

    pub(super) fn auto_commit_if_due(&mut self, context: &mut Context, node: NodeId, fetcher: &Fetcher) {
        let may_commit = self.is_polled || fetcher.mode != Mode::Polled && !self.has_new_partitions;
        if may_commit && context.now.at >= self.next_auto_commit && self.commits.has_room_for_periodic() {
            self.auto_commit(context, node, fetcher);
        }
    }

    pub(super) fn auto_commit(&mut self, context: &mut Context, node: NodeId, fetcher: &Fetcher) {
        if let Some(commit) = self.prepare_auto_commit(context.now.at, fetcher) {
            self.overtake(&commit.offsets);
            self.send_commit(context, node, commit);
        }
    }

    /// Restarts the interval, and returns the processed offsets if there are any to commit.
    pub(super) fn prepare_auto_commit(&mut self, now: Instant, fetcher: &Fetcher) -> Option<Commit> {
        self.next_auto_commit = now.plus_ms(self.options.auto_commit_ms?);
        let mut offsets = fetcher.processed_with_metadata();
        let is_owned = |partition: &TopicPartition| self.is_manual || self.owned.contains(partition);
        offsets.retain(|partition, _| is_owned(partition) && !self.awaiting_offsets.contains(partition));
        let may_commit = !offsets.is_empty() && (self.is_manual || self.generation >= 0);
        may_commit.then(|| Commit { number: None, offsets, retried_since: None, overtaken: BTreeSet::new() })
    }

    /// A retried automatic commit must not overwrite a newer commit.
    fn overtake(&mut self, offsets: &BTreeMap<TopicPartition, OffsetAndMetadata>) {
        types::mark!("held-auto-commit-overtaken", self.held.iter().any(|(commit, _)| commit.number.is_none()));
        let open = self.commits.iter_mut().chain(self.held.iter_mut().map(|(commit, _)| commit));
        for older in open.filter(|commit| commit.number.is_none()) {
            older.overtaken.extend(offsets.keys().cloned());
        }
    }

    pub(super) fn send_commit(&mut self, context: &mut Context, node: NodeId, commit: Commit) {
        if let Some(commit) = self.commits.admit(commit) {
            self.send_merged(context, node, vec![commit]);
        }
    }

    /// Sends the queued commits now, ahead of whatever follows.
    pub(super) fn send_queued(&mut self, context: &mut Context, node: NodeId) {
        let commits = self.commits.take_queued();
        if !commits.is_empty() {
            self.send_merged(context, node, commits);
        }
    }

    /// Sends commits in one request. The last offset of each partition wins.
    fn send_merged(&mut self, context: &mut Context, node: NodeId, commits: Vec<Commit>) {
        let mut merged = BTreeMap::new();
        merged.extend(commits.iter().flat_map(|commit| commit.offsets.clone()));
        let request = OffsetCommitRequest {
            group_id: self.options.id.clone(),
            generation_id_or_member_epoch: self.generation,
            member_id: self.member_id.clone(),
            group_instance_id: self.options.instance_id.clone(),
            retention_time_ms: -1,
            topics: offsets::topics(context.cluster, &merged),
            ..Default::default()
        };
        let call = context.cluster.call(context.now.at, Target::Coordinator(node), request);
        self.commits.on_sent(call, commits);
    }

    pub(super) fn begin_committing(&mut self) {
        self.phase = Phase::Committing;
        self.commits.await_all();
    }

    /// Whether the rebalance may continue. No heartbeat is sent until then, and the application may keep committing the
    /// partitions that it retains, so it cannot always wait until no commit is open.
    pub(super) fn has_committed(&self) -> bool {
        let is_urgent = self.commits.is_congested() || self.session.halfway_at() <= self.now;
        self.commits.is_empty() || is_urgent && !self.commits.has_awaited()
    }

    /// Fetches the committed offsets of newly assigned partitions.
    pub(super) fn fetch_offsets(&mut self, context: &mut Context, node: NodeId) {
        if self.awaiting_offsets.is_empty() || self.offset_fetch.is_some() {
            return;
        }
        let member =
            (self.uses_consumer_protocol() && !self.is_manual).then(|| (self.member_id.clone(), self.generation));
        let request = offsets::fetch_request(context.cluster, &self.options.id, member, &self.awaiting_offsets);
        let now = context.now.at;
        self.offset_fetch = Some((context.cluster.call(now, Target::Coordinator(node), request), now));
    }

    pub(super) fn on_offsets(
        &mut self,
        context: &mut Context,
        response: &OffsetFetchResponse,
        asked_at: Instant,
        fetcher: &mut Fetcher,
    ) -> ErrorCode {
        let by_id = |id| context.cluster.topic_by_id(id).map(|known| known.name.clone());
        let (found, code) = offsets::read_committed_offsets(response, by_id);
        for (partition, commit) in found {
            let position = Some(Position::from(&commit)).filter(|position| position.offset >= Offset::ZERO);
            if !self.start(fetcher, &partition, position) {
                continue;
            }
            fetcher.store_metadata(&partition, commit.offset, commit.metadata);
            let committed = position.map(|position| position.offset);
            context.events.push_back(ConsumerEvent::Found { partition: partition.clone(), committed, asked_at });
            if let Some(Position { epoch, .. }) = position {
                context.cluster.saw_epoch(&partition, epoch);
            }
        }
        // If the response omits partitions, back off before retrying.
        if code.is_ok() && !self.awaiting_offsets.is_empty() { ErrorCode::COORDINATOR_LOAD_IN_PROGRESS } else { code }
    }

    pub(super) fn on_commit_response(
        &mut self,
        context: &mut Context,
        fetcher: &mut Fetcher,
        commits: Vec<Commit>,
        result: &Outcome,
    ) {
        for commit in commits {
            let code = cause_for(&commit, context.cluster, result);
            self.committed(context, fetcher, commit, code);
        }
        match self.coordinator {
            _ if !self.commits.is_due() => {}
            Some(node) => self.send_queued(context, node),
            None => {
                for commit in self.commits.cancel_queued() {
                    self.committed(context, fetcher, commit, Err(Failure::NotSent));
                }
            }
        }
    }

    fn committed(
        &mut self,
        context: &mut Context,
        fetcher: &mut Fetcher,
        commit: Commit,
        code: Result<ErrorCode, Failure>,
    ) {
        let result = match code {
            Ok(ErrorCode::NONE) => Ok(()),
            Ok(code) => Err(CommitError::Refused(code)),
            Err(failure) => Err(CommitError::Failed(failure)),
        };
        // The last automatic commit is retried, or the next owner would consume its records again.
        let is_last =
            commit.number.is_none() && (self.closing || matches!(self.phase, Phase::Committing | Phase::Revoking));
        let is_retriable = match result {
            Err(CommitError::Refused(ErrorCode::REQUEST_TIMED_OUT)) => true,
            Err(CommitError::Refused(code)) => ApiError { code, message: None }.is_retriable(),
            Err(CommitError::Failed(failure)) => !matches!(failure, Failure::Unsupported | Failure::Denied),
            Err(CommitError::NoMember) | Ok(()) => false,
        };
        // After the rebalance timeout, the group has gone on without this member.
        let since = commit.retried_since.unwrap_or(context.now.at);
        let is_in_time = context.now.at.ms_since(since) < self.options.poll_interval_max_ms;
        let has_lost = self.has_subscribed && self.generation < 0;
        if is_last && is_retriable && is_in_time && !has_lost && self.held.len() < HELD_COMMITS_MAX {
            let until = context.now.at.plus_ms(context.cluster.options.request_timeout_ms);
            self.held.push((Commit { retried_since: Some(since), ..commit }, until));
            self.back_off(context);
        } else {
            commit.done(context.events, result);
        }
        let affects_member = match code {
            Ok(ErrorCode::NOT_COORDINATOR | ErrorCode::COORDINATOR_NOT_AVAILABLE | ErrorCode::REQUEST_TIMED_OUT)
            | Err(_) => true,
            // A manual assignment has a coordinator, but no membership.
            Ok(
                ErrorCode::ILLEGAL_GENERATION
                | ErrorCode::FENCED_MEMBER_EPOCH
                | ErrorCode::UNKNOWN_MEMBER_ID
                | ErrorCode::FENCED_INSTANCE_ID
                | ErrorCode::REBALANCE_IN_PROGRESS,
            ) => !self.is_manual,
            // A partition-level error does not affect membership.
            Ok(_) => false,
        };
        if affects_member {
            self.on_result(context, fetcher, code);
        }
    }
}

/// As `cause_of`, without the errors of partitions that only the other commits of the request contain.
fn cause_for(commit: &Commit, cluster: &Cluster, result: &Outcome) -> Result<ErrorCode, Failure> {
    let Ok(Response::OffsetCommit(response)) = result else { return cause_of(result) };
    for topic in &response.topics {
        let by_id = || cluster.topic_by_id(topic.topic_id).map(|known| &known.name);
        let name = Some(&topic.name).filter(|name| !name.is_empty()).or_else(by_id);
        let is_own =
            |index| name.is_none_or(|name| commit.offsets.contains_key(&(name.clone(), PartitionIndex(index))));
        if let Some(failed) = topic.partitions.iter().find(|it| !it.error_code.is_ok() && is_own(it.partition_index)) {
            return Ok(failed.error_code);
        }
    }
    Ok(ErrorCode::NONE)
}
