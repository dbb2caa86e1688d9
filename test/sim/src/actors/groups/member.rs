//! One member of a group, and its successors. It joins, revokes, commits, resubscribes, stalls, leaves and crashes.

use super::classic::Classic;
use super::connection::Connection;
use super::pick;
use super::share_consumer::ShareConsumer;
use crate::actor::{Actor, ActorInput, ActorOutput};
use crate::groups::{
    Assignment, GroupType, LATE_TOPIC, Ownership, SOURCE_SUBTOPOLOGY, STATEFUL_SUBTOPOLOGY, SharedHistory, TOPICS,
    Tenure,
};
use client::{Call, Cluster, Failure, Options};
use std::cell::RefMut;
use types::{Instant, Now, PartitionIndex, Rng, Text};
use wire::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::{OffsetCommitRequest, Request, Response};

pub(super) const RETRY_BACKOFF_MS: u64 = 30;

/// Patterns and the topics that they match.
const PATTERNS: [(&str, &[&str]); 3] = [
    ("t[0-9]", &[TOPICS[0], TOPICS[1], LATE_TOPIC]),
    ("t(1|2)", &[TOPICS[1], LATE_TOPIC]),
    ("[^a-su-z]0", &[TOPICS[0]]),
];

#[derive(Clone, Debug)]
pub struct MemberPlan {
    pub group: Text,
    pub group_type: GroupType,
    /// Unique in the world.
    pub slot: usize,
    pub instance_id: Option<Text>,
    /// Each process in this slot uses the classic protocol with this probability, in percent.
    pub classic_percent: u64,
    /// Whether the classic members of the group rebalance cooperatively.
    pub is_cooperative: bool,
    /// It subscribes to all initial topics and never changes that.
    pub has_fixed_subscription: bool,
    pub session_timeout_ms: u64,
    pub rebalance_timeout_ms: u64,
    /// The longest time between two chances to misbehave.
    pub pace_ms: u64,
    /// The replication factor of a streams group's internal topics.
    pub replicas: i16,
    pub options: Options,
}

/// The state that is lost when the member's process ends.
#[derive(Default)]
pub(super) struct Process {
    pub id: Text,
    /// The member epoch, or the generation of a classic member.
    pub epoch: i32,
    pub topics: Vec<Text>,
    pub pattern: Option<Text>,
    pub assignor: Option<Text>,
    pub owned: Assignment,
    pub standby: Assignment,
    /// What remains when the revocation in progress ends, and when that is.
    pub revocation: Option<(Assignment, Instant)>,
    /// The next heartbeat includes the fields that the coordinator should already have.
    pub sends_all: bool,
    /// A membership request was abandoned, and may still reach the coordinator.
    has_abandoned: bool,
    /// That request has an older subscription. No broker can tell that it is late, so the member has to repeat its own.
    pub may_be_overwritten: bool,
    pub owned_changed: bool,
    pub is_leaving: bool,
    pub has_ended: bool,
    pub next_request: Instant,
    pub classic: Option<Classic>,
    request: Option<Pending>,
    commit: Option<(Call, Tenure, Instant)>,
    wants_commit: bool,
    next_commit: Instant,
    stalled_until: Instant,
    consumer: Option<ShareConsumer>,
}

/// The membership request in flight.
struct Pending {
    call: Call,
    is_leave: bool,
    /// The epoch and the owned partitions that it reports.
    report: Option<(i32, Assignment)>,
}

/// A membership request to send.
pub(super) struct Outgoing {
    pub request: Request,
    pub report: Option<(i32, Assignment)>,
    /// How long the coordinator may delay its response.
    pub hold_ms: u64,
}

pub struct Member {
    pub(super) plan: MemberPlan,
    pub(super) history: SharedHistory,
    pub(super) rng: Rng,
    pub(super) connection: Connection,
    pub(super) process: Process,
    /// The last active tasks that a static streams member in this slot received, and in which epoch.
    pub(super) last_tasks: (i32, Assignment),
    processes: u64,
    next_act: Instant,
}

impl Member {
    pub fn new(plan: MemberPlan, history: SharedHistory, seed: u64) -> Member {
        let connection = Connection::new(plan.options.clone(), plan.group.clone());
        let process = Process { has_ended: true, ..Process::default() };
        Member {
            plan,
            history,
            rng: Rng::new(seed),
            connection,
            process,
            last_tasks: Default::default(),
            processes: 0,
            next_act: Instant(0),
        }
    }

    pub(super) fn ownership(&self) -> RefMut<'_, Ownership> {
        RefMut::map(self.history.borrow_mut(), |history| &mut history.ownership)
    }

    fn misbehaves(&mut self, one_in: u64) -> bool {
        !self.history.borrow().is_healing && self.rng.one_in(one_in)
    }

    /// Replaces the process without telling the coordinator.
    fn restart(&mut self, now: Instant, out: &mut Vec<ActorOutput>) {
        if let Some(consumer) = &mut self.process.consumer {
            consumer.crash(&mut self.history.borrow_mut());
        }
        let options = Options { seed: self.rng.next_u64(), ..self.plan.options.clone() };
        self.connection.host.replace(Cluster::new(options), out);
        self.connection.reset();
        self.processes += 1;
        let MemberPlan { group, group_type, slot, .. } = self.plan.clone();
        let id = Text::from(format!("m{slot}.{}", self.processes));
        let rng = &mut self.rng;
        self.process = Process {
            id: id.clone(),
            assignor: pick(rng, &[None, Some("uniform"), Some("range")]).map(Text::from_static),
            sends_all: true,
            next_request: now.plus_ms(rng.below(200)),
            classic: (rng.below(100) < self.plan.classic_percent).then(Classic::default),
            consumer: (group_type == GroupType::Share)
                .then(|| ShareConsumer::new(group.clone(), id.clone(), rng.next_u64())),
            ..Process::default()
        };
        self.ownership().start(now, slot, group, group_type, id);
        self.connection.host.engine.learn(now);
        self.subscribe(now);
    }

    fn subscribe(&mut self, now: Instant) {
        let has_patterns = self.plan.group_type == GroupType::Consumer && self.process.classic.is_none();
        let (names, pattern): (&[&str], _) = match self.plan.group_type {
            GroupType::Streams => (&[SOURCE_SUBTOPOLOGY, STATEFUL_SUBTOPOLOGY], None),
            _ if self.plan.has_fixed_subscription => (&TOPICS, None),
            _ if has_patterns && self.rng.one_in(3) => {
                (pick(&mut self.rng, &[&TOPICS[..0], &TOPICS[..1]]), Some(pick(&mut self.rng, &PATTERNS)))
            }
            _ => (pick(&mut self.rng, &[&TOPICS[..], &TOPICS[..], &TOPICS[..1], &TOPICS[1..]]), None),
        };
        let process = &mut self.process;
        process.topics = names.iter().copied().map(Text::from_static).collect();
        // An empty pattern removes the previous one, while null would keep it.
        let removal = process.pattern.as_ref().map(|_| Text::default());
        process.pattern = pattern.map(|(pattern, _)| Text::from_static(pattern)).or(removal);
        (process.sends_all, process.may_be_overwritten) = (true, process.has_abandoned);
        let matched = pattern.into_iter().flat_map(|(_, topics)| topics);
        let all = names.iter().chain(matched).copied().map(Text::from_static).collect();
        self.ownership().subscribe(now, self.plan.slot, all);
    }

    fn act(&mut self, now: Instant) {
        self.next_act = now.plus_ms(1 + self.rng.below(self.plan.pace_ms));
        if self.history.borrow().is_healing {
            return;
        }
        let process = &mut self.process;
        match self.rng.below(16) {
            0 | 1 => process.is_leaving = true,
            2 => process.has_ended = true,
            3 => process.stalled_until = now.plus_ms(self.rng.below(2 * self.plan.session_timeout_ms)),
            4 | 5 if !self.plan.has_fixed_subscription => self.subscribe(now),
            6..10 => process.wants_commit = !process.owned.is_empty(),
            _ => {}
        }
    }

    /// Takes new partitions at once, and revokes the others after a delay that may exceed the rebalance timeout.
    pub(super) fn reconcile(&mut self, now: Instant, assignment: Assignment) {
        let all = self.process.owned.union(&assignment).cloned().collect();
        self.set_owned(now, all);
        let delay_ms = if self.misbehaves(8) { 2 * self.plan.rebalance_timeout_ms } else { 60 };
        let at = self.process.revocation.take().map_or(now.plus_ms(self.rng.below(delay_ms)), |(_, at)| at);
        self.process.revocation = (self.process.owned != assignment).then_some((assignment, at));
    }

    pub(super) fn set_owned(&mut self, now: Instant, owned: Assignment) {
        if owned != self.process.owned {
            self.ownership().set_owned(now, self.plan.slot, &owned);
            (self.process.owned, self.process.owned_changed) = (owned, true);
        }
    }

    /// Gives up all partitions, because the member was fenced or its generation ended.
    pub(super) fn end_tenure(&mut self, now: Instant) {
        self.ownership().begin_tenure(now, self.plan.slot);
        let process = &mut self.process;
        (process.owned, process.standby, process.revocation) = Default::default();
        (process.epoch, process.sends_all) = (0, true);
    }

    /// The outcome of the last request is unknown.
    pub(super) fn retry(&mut self, now: Instant) {
        self.connection.forget_coordinator();
        self.process.sends_all = true;
        self.process.next_request = now.plus_ms(RETRY_BACKOFF_MS);
    }

    fn receive(&mut self, now: Instant, call: Call, result: Result<Response, Failure>) {
        assert!(!matches!(result, Err(Failure::Unsupported | Failure::Denied)), "{}: {result:?}", self.process.id);
        let is_lost = self.misbehaves(30);
        if let Some(pending) = self.process.request.take_if(|pending| pending.call == call) {
            let is_abandoned = matches!(result, Err(Failure::TimedOut | Failure::Disconnected));
            self.process.has_abandoned |= is_abandoned;
            types::mark!("subscription-abandoned", is_abandoned && self.process.sends_all);
            self.process.may_be_overwritten |= is_abandoned && self.process.sends_all;
            if let Some((epoch, owned)) = pending.report.filter(|_| is_abandoned) {
                self.ownership().abandon_request(self.plan.slot, epoch, owned);
            }
            match result.ok().filter(|_| !is_lost) {
                _ if pending.is_leave => self.process.has_ended = true,
                None => self.retry(now),
                Some(response) if self.process.classic.is_some() => self.on_classic_response(now, &response),
                Some(response) => self.on_heartbeat_response(now, &response),
            }
        } else if let Some((_, tenure, sent_at)) = self.process.commit.take_if(|(pending, ..)| *pending == call) {
            self.process.next_commit = now.plus_ms(RETRY_BACKOFF_MS);
            if let Ok(Response::OffsetCommit(response)) = result
                && response.topics[0].partitions[0].error_code.is_ok()
            {
                self.ownership().commit_accepted(tenure, sent_at);
            }
        } else if let Some(consumer) = &mut self.process.consumer {
            let (cluster, history) = (&mut self.connection.host.engine, &mut self.history.borrow_mut());
            consumer.receive(now, call, result, is_lost, cluster, history);
        }
    }

    fn advance(&mut self, now: Instant) {
        let has_coordinator = self.connection.find_coordinator(now);
        if has_coordinator {
            self.commit(now);
        }
        if let Some((remaining, _)) = self.process.revocation.take_if(|(_, at)| *at <= now) {
            self.set_owned(now, remaining);
            self.process.next_request = now;
        }
        let process = &mut self.process;
        if let Some(consumer) = &mut process.consumer {
            let assigned = if process.is_leaving { &Assignment::new() } else { &process.owned };
            consumer.advance(now, assigned, &mut self.connection.host.engine, &mut self.history.borrow_mut());
        }
        if self.next_request().is_some_and(|at| at <= now) {
            self.send_request(now);
        }
    }

    fn next_request(&self) -> Option<Instant> {
        let process = &self.process;
        let is_closing = process.is_leaving && process.consumer.as_ref().is_some_and(ShareConsumer::has_sessions);
        (self.connection.has_coordinator() && process.request.is_none() && !is_closing).then_some(process.next_request)
    }

    fn send_request(&mut self, now: Instant) {
        let is_leave = self.process.is_leaving;
        if is_leave {
            self.set_owned(now, Assignment::new());
        }
        let outgoing = if self.process.classic.is_some() { self.classic_request(now) } else { self.heartbeat() };
        let call = self.connection.call_coordinator(now, outgoing.request, outgoing.hold_ms);
        self.process.request = Some(Pending { call, is_leave, report: outgoing.report });
    }

    fn commit(&mut self, now: Instant) {
        let is_wanted = self.process.wants_commit || self.ownership().needs_commit(self.plan.slot);
        let process = &self.process;
        let can_commit = process.consumer.is_none() && process.epoch > 0 && process.commit.is_none();
        if !is_wanted || !can_commit || now < process.next_commit {
            return;
        }
        let initial = process.owned.iter().find(|(name, _)| TOPICS.contains(&name.as_str()));
        let (name, index) = initial.cloned().unwrap_or((Text::from_static(TOPICS[0]), PartitionIndex(0)));
        let committed_offset = i64::try_from(self.rng.below(100)).expect("small");
        let partition =
            OffsetCommitRequestPartition { partition_index: index.0, committed_offset, ..Default::default() };
        let topic_id = self.history.borrow().topic_id(&name);
        let request = OffsetCommitRequest {
            group_id: self.plan.group.clone(),
            generation_id_or_member_epoch: process.epoch,
            member_id: process.classic.as_ref().map_or(&process.id, |classic| &classic.member_id).clone(),
            group_instance_id: self.plan.instance_id.clone(),
            topics: vec![OffsetCommitRequestTopic {
                name,
                topic_id,
                partitions: vec![partition],
                ..Default::default()
            }],
            ..Default::default()
        };
        let hold_ms = if process.classic.is_some() { self.plan.rebalance_timeout_ms } else { 0 };
        let call = self.connection.call_coordinator(now, request.into(), hold_ms);
        let tenure = self.ownership().tenure(self.plan.slot);
        (self.process.commit, self.process.wants_commit) = (Some((call, tenure, now)), false);
    }
}

impl Actor for Member {
    fn handle(&mut self, now: Now, input: ActorInput, out: &mut Vec<ActorOutput>) {
        self.connection.host.input(now, input);
        let now = now.at;
        for (call, result) in self.connection.poll(now) {
            self.receive(now, call, result);
        }
        if now >= self.next_act && self.processes > 0 {
            self.act(now);
        }
        if self.process.has_ended {
            self.restart(now, out);
        }
        if now >= self.process.stalled_until {
            self.advance(now);
        }
        self.connection.host.output(out);
    }

    fn next_wake(&self) -> Option<Instant> {
        let process = &self.process;
        let own = [
            self.connection.next_wake(),
            self.next_request(),
            process.revocation.as_ref().map(|(_, at)| *at),
            process.consumer.as_ref().and_then(ShareConsumer::next_wake),
        ];
        let own = own.into_iter().flatten().map(|at| at.max(process.stalled_until));
        own.chain(self.connection.host.engine.next_wake()).chain([self.next_act]).min()
    }
}
