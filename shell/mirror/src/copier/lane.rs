//! A lane is one fetch session with one source broker: it fetches its partitions, appends them here, and repeats.

use super::halt::Halt;
use super::pace::Share;
use super::partition::{Assignment, SourceLog, Stage, Step};
use super::{Context, Shared};
use crate::peer::{Append, EARLIEST, Fetched, LATEST, Peer, Route, fetch_topics, records_of};
use crate::{Error, Name, Result, checkpoints};
use client::{FetchSession, FetchTarget, Target};
use futures_util::future::join4;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use types::{ErrorCode, Instant, LeaderEpoch, NodeId, Now, Offset, group_by};
use wire::fetch_request::{FetchTopic, ForgottenTopic};
use wire::fetch_response::PartitionData;
use wire::{FetchRequest, FetchResponse, Response};

const IDLE_MS: u64 = 100;
const WAIT_MS: i32 = 400;
const FETCH_TIMEOUT_MS: u64 = 30_000;
/// The least time between the fetches of a lane that has caught up. Larger appends cost less.
const LINGER_MS: u64 = 50;
/// The default size limit of a batch, of which a smaller fetch would return a useless part.
const PARTITION_BYTES_MIN: usize = 1 << 20;
/// A fetch that takes longer halves the next, so that a slow network does not end in timeouts.
const SLOW_FETCH_MS: u64 = 3_000;
/// A topic may be recreated unnoticed during a longer pause, because fetches before Kafka 3.1 have no topic ids.
const PAUSE_MS_MAX: u64 = 10_000;
/// No probe begins later than this after a fetch, so that the lane's other partitions are not delayed for long.
const PROBING_MS_MAX: u64 = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LaneKey {
    pub node: NodeId,
    pub is_backfill: bool,
    pub slot: u32,
}

/// The copier adds partitions, and the lane removes them.
pub(super) type Members = RefCell<BTreeMap<Name, Shared>>;

pub(super) struct Lane {
    key: LaneKey,
    context: Rc<Context>,
    members: Rc<Members>,
    source: Peer,
    local: Peer,
    session: FetchSession,
    share: Share,
    /// The size of a fetch that the network delivers in time.
    timely_bytes: usize,
    /// When the last fetch that followed no check ended.
    fetched_at: Option<Instant>,
    /// When the partitions that wait for a schema, and so are not fetched, were last checked.
    held_checked_at: Instant,
    fetches: usize,
}

impl Lane {
    pub fn new(key: LaneKey, context: &Rc<Context>, members: Rc<Members>) -> Lane {
        Lane {
            key,
            context: context.clone(),
            members,
            source: context.source.sibling(),
            local: context.local.sibling(),
            session: FetchSession::new(true),
            share: Share::new(&context.memory),
            timely_bytes: PARTITION_BYTES_MIN,
            fetched_at: None,
            held_checked_at: Instant(0),
            fetches: 0,
        }
    }

    pub async fn run(mut self) {
        let host = self.context.host.clone();
        loop {
            let allowed_at = self.context.pace.borrow().next_fetch_at(self.key.is_backfill);
            if allowed_at > host.now().at {
                host.sleep_until(allowed_at).await;
            }
            let has_checked = self.check().await;
            let (started, mut members) = (host.now(), self.select(|it| it.step != Step::Unchecked));
            members.retain(|it| !it.borrow().schemas.is_holding());
            let Some(bytes) = self.share.fetch_bytes().filter(|_| !members.is_empty()) else {
                host.sleep(IDLE_MS).await;
                continue;
            };
            let pause_ms = match self.fetch(&members, bytes).await {
                Ok(response) => self.copy(&members, started, response).await,
                Err(error) => {
                    self.session.restart();
                    members.iter().for_each(|it| self.halt(it, Halt::in_source(error.clone())));
                    IDLE_MS
                }
            };
            self.share.hold(0);
            self.fetched_at = (!has_checked).then(|| host.now().at);
            self.probe().await;
            if pause_ms > 0 {
                host.sleep_until(started.at.plus_ms(pause_ms)).await;
            }
        }
    }

    fn now(&self) -> Now {
        self.context.host.now()
    }

    /// The lane must not touch the partition afterwards.
    fn halt(&self, member: &Shared, halt: Halt) {
        member.borrow_mut().halt(self.now().at, halt);
    }

    fn select(&self, mut wanted: impl FnMut(&mut Assignment) -> bool) -> Vec<Shared> {
        let mut selected = Vec::new();
        self.members.borrow_mut().retain(|_, member| {
            let mut partition = member.borrow_mut();
            let Some(assignment) = partition.assignment().filter(|it| it.lane == self.key) else { return false };
            if assignment.is_outdated {
                partition.stage = Stage::default();
                return false;
            }
            selected.extend(wanted(assignment).then(|| member.clone()));
            true
        });
        selected
    }

    /// Compares the offsets and epochs of new members with the source's. Returns whether there were any.
    async fn check(&mut self) -> bool {
        let (started, mut routes) = (self.now(), Vec::<Route>::new());
        let has_paused = self.fetched_at.take().is_some_and(|at| started.at.ms_since(at) > PAUSE_MS_MAX);
        if started.at.ms_since(self.held_checked_at) > PAUSE_MS_MAX {
            self.held_checked_at = started.at;
            for member in self.select(|_| true).iter().filter(|it| it.borrow().schemas.is_holding()) {
                member.borrow_mut().set_step(Step::Unchecked);
            }
        }
        let members = self.select(|it| {
            let is_due = has_paused || it.step == Step::Unchecked;
            routes.extend(is_due.then_some(it.route));
            is_due
        });
        if members.is_empty() {
            return false;
        }
        let all = Vec::from_iter(members.iter().map(|it| it.borrow().name.clone()).zip(routes));
        let mut logs = self.source_logs(&members, &all).await;
        self.reload_checkpoints(&members, &mut logs).await;
        for ((member, (_, route)), log) in members.iter().zip(&all).zip(logs) {
            match log.map_err(Halt::in_source).and_then(|log| member.borrow_mut().check(started, *route, &log)) {
                // A full fetch replaces the session, so that the response has every partition.
                Ok(()) => self.session.epoch = 0,
                Err(halt) => self.halt(member, halt),
            }
        }
        true
    }

    /// Only the stored checkpoint tells whether a safe point has included a partition that the source has outrun.
    async fn reload_checkpoints(&self, members: &[Shared], logs: &mut [Result<SourceLog>]) {
        let mut outrun = Vec::from_iter(members.iter().zip(logs));
        outrun.retain(|(it, log)| log.as_ref().is_ok_and(|log| it.borrow().would_restart(log.start)));
        if outrun.is_empty() {
            return;
        }
        let mut loaded = checkpoints::load(&self.local, &self.context.link).await;
        for (member, log) in outrun {
            let partition = &mut *member.borrow_mut();
            match &mut loaded {
                Ok(all) => partition.checkpoint = Some(all.remove(&partition.name).unwrap_or_default()),
                Err(error) => *log = Err(error.clone()),
            }
        }
    }

    async fn source_logs(&self, members: &[Shared], all: &[(Name, Route)]) -> Vec<Result<SourceLog>> {
        let source = &self.source;
        let epochs =
            Vec::from_iter(members.iter().map(|it| LeaderEpoch(it.borrow().evidence.epoch_end.map_or(-1, |it| it.0))));
        let (identity, starts, ends, epoch_ends) = join4(
            source.overview(Target::Node(self.key.node), Some(Vec::new())),
            source.list_offsets(all, EARLIEST, false),
            source.list_offsets(all, LATEST, false),
            source.epoch_ends(all, &epochs),
        )
        .await;
        let by_time = match self.context.spec.start_time.filter(|_| members.iter().any(|it| it.borrow().is_blank())) {
            Some(time) => source.list_offsets(all, time.0, false).await,
            None => Vec::new(),
        };
        // Kafka 2.2 allows the request only to brokers.
        let is_unavailable =
            |it: &Error| [ErrorCode::CLUSTER_AUTHORIZATION_FAILED, ErrorCode::UNSUPPORTED_VERSION].contains(&it.code);
        let log = |at: usize| {
            identity.as_ref().map_err(Error::clone)?;
            let (start, end) = (starts[at].clone()?, ends[at].clone()?);
            let epoch_end =
                Some(epoch_ends[at].clone()).filter(|it| epochs[at].0 >= 0 && !it.as_ref().is_err_and(is_unavailable));
            let start_by_time =
                by_time.get(at).cloned().transpose()?.map(|it| if it < Offset::ZERO { end } else { it });
            Ok(SourceLog { start, end, epoch_end: epoch_end.transpose()?, start_by_time })
        };
        (0..all.len()).map(log).collect()
    }

    /// Asks about the compacted partitions for which the source returns nothing, the longest overdue first. One that has records
    /// spoils the evidence for its whole group, so each failure halves the next group.
    async fn probe(&self) {
        let started = self.now().at;
        let mut due = self.select(|it| it.step != Step::Unchecked);
        due.retain(|it| it.borrow().probe_at().is_some_and(|at| at <= started));
        due.sort_by_key(|it| it.borrow().probe_at());
        let probes = due.into_iter().filter_map(|it| Some((it.clone().borrow().probe()?, it)));
        let (mut probes, mut members): (Vec<_>, Vec<_>) = probes.unzip();
        while let Some(first) = probes.first().filter(|_| self.now().at.ms_since(started) < PROBING_MS_MAX) {
            let alike = probes.iter().take_while(|it| it.route.leader == first.route.leader);
            let count = alike.take(members[0].borrow().probe_group_max()).count();
            // A failure proves nothing, and the next fetch meets it too if it matters.
            let tails = self.source.cleaned_tails(&Vec::from_iter(probes.drain(..count))).await.unwrap_or(None);
            let mut tails = tails.into_iter().flatten();
            members.drain(..count).for_each(|it| it.borrow_mut().probed(self.now().at, count, tails.next()));
        }
    }

    async fn fetch(&mut self, members: &[Shared], share_bytes: usize) -> Result<FetchResponse> {
        let rate = self.context.spec.bytes_per_second_max.and_then(|rate| usize::try_from(rate / 16).ok());
        let bytes = share_bytes.min(self.timely_bytes).min(rate.unwrap_or(usize::MAX)).max(1);
        let (request, sent_at) = (self.request(members, bytes), self.now().at);
        let response = self.source.call(Target::Node(self.key.node), request.into(), FETCH_TIMEOUT_MS).await;
        // Kafka 2.2 never serves a fetch that exceeds the window of its quota.
        let is_throttled = matches!(&response, Ok(Response::Fetch(it)) if it.throttle_time_ms > 0);
        let is_slow = is_throttled || self.now().at.ms_since(sent_at) > SLOW_FETCH_MS;
        self.timely_bytes = if is_slow { (bytes / 2).max(PARTITION_BYTES_MIN / 16) } else { bytes * 2 };
        let Response::Fetch(response) = response? else { return Err(Error::unexpected()) };
        self.session.on_response(response.error_code, response.session_id);
        Error::check(response.error_code, None).map(|()| response)
    }

    fn request(&mut self, members: &[Shared], bytes: usize) -> FetchRequest {
        let mut lagging = 0;
        let target = |member: &Shared| {
            let mut it = member.borrow_mut();
            let (offset, route) = (it.fetch_offset()?, it.assignment()?.route);
            lagging += usize::from(it.source_end > Some(offset));
            Some((it.name.clone(), route.at(offset)))
        };
        let wanted = BTreeMap::from_iter(members.iter().filter_map(target));
        let first = wanted.first_key_value().map(|(name, it)| (name.clone(), *it));
        let (mut changed, forgotten) = self.session.difference(wanted);
        // Only a topic without an id keeps the request at a version with names.
        changed.extend(first.filter(|_| self.session.is_named));
        let as_i32 = |bytes: usize| i32::try_from(bytes).unwrap_or(i32::MAX);
        let id = |it: FetchTarget| if self.session.is_named { types::Uuid::ZERO } else { it.topic };
        let changed = changed.into_iter().map(|(name, it)| (name, FetchTarget { topic: id(it), ..it }));
        let mut topics = fetch_topics(changed, as_i32((bytes / lagging.max(1)).max(PARTITION_BYTES_MIN)));
        // A broker without a free session fills each response in the order of the request.
        self.fetches += 1;
        let (turn, count) = (self.fetches, topics.len().max(1));
        topics.rotate_left(turn % count);
        for FetchTopic { partitions, .. } in &mut topics {
            let first = turn / count % partitions.len();
            partitions.rotate_left(first);
        }
        let forgotten =
            group_by(forgotten.into_iter().map(|((topic, index), it)| ((topic, id(it)), index.0))).into_iter();
        FetchRequest {
            max_wait_ms: WAIT_MS,
            min_bytes: 1,
            max_bytes: as_i32(bytes),
            session_id: self.session.id,
            session_epoch: self.session.epoch,
            topics,
            forgotten_topics_data: forgotten
                .map(|((topic, topic_id), partitions)| ForgottenTopic {
                    topic,
                    topic_id,
                    partitions,
                    ..Default::default()
                })
                .collect(),
            unknown_tagged_fields: wire::arrivals::request(),
            ..Default::default()
        }
    }

    /// Appends a response's records. Returns how long after `sent` the next fetch is due.
    async fn copy(&mut self, members: &[Shared], sent: Now, response: FetchResponse) -> u64 {
        let now = self.now();
        let throttle_ms = u64::try_from(response.throttle_time_ms).unwrap_or(0).min(FETCH_TIMEOUT_MS);
        let mut fetched = Fetched::new(response);
        self.share.hold(2 * fetched.bytes);
        self.context.pace.borrow_mut().fetched(sent.at, fetched.bytes);
        let is_empty = fetched.bytes == 0 && throttle_ms == 0;
        let (mut appends, mut appending, mut current) = (Vec::new(), Vec::new(), Vec::new());
        for member in members {
            let data = member.borrow().route().and_then(|route| fetched.take(&member.borrow().name, route.topic_id));
            // A throttled response omits partitions that have changed.
            if data.is_none() && throttle_ms > 0 {
                continue;
            }
            match self.receive(now, member, data.as_ref(), is_empty) {
                Ok(Some((append, last))) if !append.records.is_empty() => {
                    appends.push(append);
                    appending.push((member, last));
                }
                Ok(Some(_)) => current.push(member),
                Ok(None) => {}
                Err(halt) => self.halt(member, halt),
            }
        }
        for (((member, last), append), result) in
            appending.into_iter().zip(&appends).zip(self.local.append(&appends, false).await)
        {
            match result {
                Ok(log) => {
                    self.context.pace.borrow_mut().copied_bytes += append.records.len() as u64;
                    member.borrow_mut().appended(log, last);
                    current.push(member);
                }
                Err(error) => {
                    member.borrow_mut().tail = None;
                    self.halt(member, Halt::here(error));
                }
            }
        }
        let mut has_more = false;
        for member in current {
            let mut partition = member.borrow_mut();
            partition.note_progress(sent.wall);
            has_more |= partition.source_end > Some(partition.end());
            let is_behind = partition.is_behind(now.wall);
            partition.assignment().into_iter().for_each(|it| it.lane.is_backfill = is_behind);
        }
        throttle_ms.max(if has_more && fetched.bytes > 0 { 0 } else { LINGER_MS })
    }

    /// Returns the append with its last batch, or `None` if the partition has moved to another lane.
    fn receive(
        &self,
        now: Now,
        member: &Shared,
        data: Option<&PartitionData>,
        is_empty: bool,
    ) -> std::result::Result<Option<(Append, Option<record::Header>)>, Halt> {
        let mut partition = member.borrow_mut();
        if let Some(data) = data {
            Error::check(data.error_code, None).map_err(Halt::in_source)?;
            if data.preferred_read_replica >= 0 && data.preferred_read_replica != self.key.node.0 {
                partition.assignment().into_iter().for_each(|it| it.lane.node = NodeId(data.preferred_read_replica));
                return Ok(None);
            }
            // A follower's high watermark, or that of a leader that has just started, may be lower.
            partition.source_end = partition.source_end.max(Some(Offset(data.high_watermark)));
        }
        if is_empty {
            partition.starve(now.at);
        }
        let next = partition.continuation(now, data.map_or(&[], records_of))?;
        let arrivals = data.map_or_else(Vec::new, |data| wire::arrivals::read(&data.unknown_tagged_fields));
        Ok(Some((
            Append { name: partition.name.clone(), route: partition.here, records: next.bytes.into(), arrivals },
            next.last,
        )))
    }
}
