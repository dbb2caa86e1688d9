//! The part of a link that runs on one broker: it follows the source's topics and ACLs, makes safe points, and promotes.
//!
//! A supervisor acts for one epoch of its link, and the cluster refuses its changes afterwards. Each change of a
//! topic's phase raises that epoch. The metadata has each topic's phase and every step can be repeated, so any broker
//! can take over at any time.

pub(crate) mod acls;
mod closing;
mod failback;
mod group_copy;
mod late_writes;
mod promotion;
pub(crate) mod reversal;
mod safe_point;
mod snapshot;
mod stall;
pub(crate) mod topics;

use crate::checkpoints::{self, Checkpoint, Checkpoints};
use crate::peer::{Peer, Route, local_routes};
use crate::status::{PartitionStatus, SampleCheck, SupervisorStatus, summary};
use crate::{Host, Link, Name, Phase, Result, worker};
use safe_point::Candidate;
use snapshot::Groups;
use stall::Stall;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use types::{Instant, Offset, PartitionIndex, Text};

const ROUND_MS: u64 = 5_000;
const RETRY_MS: u64 = 500;
/// A step that fails for a shorter time, as during an election, is not reported.
const REPORT_AFTER_MS: u64 = 10_000;
/// A checkpoint whose offsets have not changed is stored again after this long.
const CHECKPOINT_AGE_MS_MAX: i64 = 60_000;
const MESSAGES_MAX: usize = 100;

type Statuses = BTreeMap<Name, PartitionStatus>;

pub(crate) struct Supervisor {
    host: Rc<dyn Host>,
    link: Arc<Link>,
    source: Peer,
    local: Peer,
    findings: Rc<RefCell<Findings>>,
    /// As they are stored. `None` until they are loaded.
    checkpoints: Option<Checkpoints>,
    /// The oldest snapshot that the copy has not reached.
    candidate: Option<Candidate>,
    /// The source's log start offsets in the last snapshot.
    starts: BTreeMap<Name, Offset>,
    /// The log start offsets that were set here. An idle partition's status does not show them.
    raised: BTreeMap<(String, PartitionIndex), Offset>,
    /// The last reported `Evidence::skipped_to` of each partition.
    skipped: RefCell<BTreeMap<Name, i64>>,
    /// When the settings of all topics were last compared.
    configs_read_at: Option<Instant>,
    /// The ACLs that were last copied, and the number of ACLs here at that time.
    copied_acls: Option<(Vec<metadata::acl::Acl>, usize)>,
}

/// What a broker's supervisors of a link have found.
#[derive(Default)]
pub(crate) struct Findings {
    safe_at_ms: Option<i64>,
    delayed_by: Option<String>,
    /// `None` while no safe point is expected.
    stall: Option<Stall>,
    sample_check: Option<SampleCheck>,
    unread: Option<String>,
    /// With the time since which the subject has had any.
    problems: BTreeMap<Subject, (Instant, Vec<String>)>,
    logged: BTreeSet<Subject>,
    notes: BTreeMap<Subject, Vec<String>>,
    /// The source's groups at the last safe point.
    groups: Option<Rc<Groups>>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    SafePoint,
    Groups,
    DeniedGroups,
    Acls,
    Closing,
    Gaps,
    LateWrites,
}

impl Findings {
    pub fn status(&self, host: &dyn Host) -> SupervisorStatus {
        let now = host.now();
        let lasting = self.problems.iter().filter(|(subject, (since, _))| {
            **subject == Subject::LateWrites || now.at.ms_since(*since) >= REPORT_AFTER_MS
        });
        let is_explained = lasting.clone().any(|(subject, _)| *subject == Subject::SafePoint);
        let stall =
            self.stall.as_ref().filter(|_| !is_explained).and_then(|it| it.problem(now.at, self.delayed_by.as_deref()));
        SupervisorStatus {
            sample_check: self.sample_check,
            unread: self.unread.clone(),
            node: host.node().0,
            safe_point_age_ms: self.safe_at_ms.map(|at| u64::try_from(now.wall.0 - at).unwrap_or(0)),
            has_compared_groups: self.groups.is_some(),
            delayed_by: self.delayed_by.clone(),
            problems: lasting
                .flat_map(|(_, (_, messages))| messages.iter().take(MESSAGES_MAX).cloned())
                .chain(stall)
                .collect(),
            notes: self.notes.values().flat_map(|notes| notes.iter().take(MESSAGES_MAX).cloned()).collect(),
        }
    }
}

impl Supervisor {
    pub fn new(host: &Rc<dyn Host>, link: Arc<Link>, findings: Rc<RefCell<Findings>>) -> Supervisor {
        let (checkpoints, candidate, starts, raised, skipped, configs_read_at, copied_acls) = Default::default();
        let (source, local, host) = (Peer::source(host, &link.spec), Peer::local(host), host.clone());
        Supervisor {
            host,
            link,
            source,
            local,
            findings,
            checkpoints,
            candidate,
            starts,
            raised,
            skipped,
            configs_read_at,
            copied_acls,
        }
    }

    pub async fn run(mut self) {
        let mut failures = 0;
        loop {
            let started = self.host.now().at;
            failures = if self.round().await { 0 } else { failures + 1 };
            let pause_ms = if failures == 0 { ROUND_MS } else { (RETRY_MS * failures).min(ROUND_MS) };
            self.host.sleep_until(started.plus_ms(pause_ms).max(self.host.now().at.plus_ms(RETRY_MS))).await;
        }
    }

    /// Returns whether it has succeeded.
    async fn round(&mut self) -> bool {
        let closed = self.close().await;
        let mut is_ok = self.report_result(Subject::Closing, closed);
        if !self.topics(|phase| phase == Phase::Finishing).is_empty() {
            self.findings.borrow_mut().stall = None;
            let finished = self.finish().await;
            return self.report_result(Subject::SafePoint, finished);
        }
        // Loading the checkpoints lets the status show the age of the last safe point, even while the source is down.
        is_ok &= self.checkpoints().await.is_ok();
        let is_open = self.host.image().is_link_open(&self.link.name);
        if is_open && !self.link.is_paused {
            self.findings.borrow_mut().stall.get_or_insert(Stall::new(self.host.now().at));
            let made = self.make_safe_point().await;
            is_ok &= self.report_result(Subject::SafePoint, made);
            let copied = self.copy_acls().await;
            self.report_result(Subject::Acls, copied);
        } else {
            [Subject::SafePoint, Subject::DeniedGroups, Subject::Acls]
                .into_iter()
                .for_each(|it| self.report(it, Vec::new()));
            if !is_open {
                self.report(Subject::Groups, Vec::new());
            }
            let mut findings = self.findings.borrow_mut();
            findings.stall = None;
            findings.delayed_by = is_open.then(|| "the link is paused".to_owned());
            findings.safe_at_ms = findings.safe_at_ms.filter(|_| is_open);
        }
        self.abort_leftovers().await;
        // An unreachable source must not delay the next attempt at a failover.
        if self.topics(|phase| matches!(phase, Phase::Stopping(_))).is_empty() {
            self.watch_source().await;
        }
        is_ok
    }

    fn report_result(&self, subject: Subject, result: Result<()>) -> bool {
        self.report(subject, Vec::from_iter(result.as_ref().err().map(ToString::to_string)));
        result.is_ok()
    }

    fn report(&self, subject: Subject, messages: Vec<String>) {
        let (mut findings, now) = (self.findings.borrow_mut(), self.host.now().at);
        let since = findings.problems.remove(&subject).map_or(now, |(since, _)| since);
        if messages.is_empty() {
            findings.logged.remove(&subject);
            return;
        }
        if now.ms_since(since) >= REPORT_AFTER_MS && findings.logged.insert(subject) {
            self.host.log(true, &format!("mirror link {}: {}", self.link.name, summary(&messages)));
        }
        findings.problems.insert(subject, (since, messages));
    }

    fn note(&self, subject: Subject, notes: impl IntoIterator<Item = String>) {
        self.findings.borrow_mut().notes.insert(subject, notes.into_iter().collect());
    }

    fn topics(&self, is_wanted: impl Fn(Phase) -> bool) -> BTreeSet<Text> {
        let image = self.host.image();
        image.link_topics(&self.link.name).filter(|(_, it)| is_wanted(it.phase)).map(|(name, _)| name.clone()).collect()
    }

    /// The named topics that are being copied, or all.
    fn selection(&self, named: &[String]) -> Result<BTreeSet<Text>> {
        let (all, mut copying) = (self.topics(|_| true), self.topics(Phase::is_copying));
        if let Some(name) = named.iter().find(|name| !all.contains(name.as_str())) {
            return Err(format!("link {} has no topic {name}", self.link.name).into());
        }
        copying.retain(|topic| named.is_empty() || named.iter().any(|name| topic == name.as_str()));
        Ok(copying)
    }

    /// The partitions of these topics here: those with a leader, and the others.
    fn partitions(&self, topics: &BTreeSet<Text>) -> (Vec<(Name, Route)>, Vec<Name>) {
        let (image, mut led, mut leaderless) = (self.host.image(), Vec::new(), Vec::new());
        for (name, route) in topics.iter().flat_map(|topic| local_routes(&image, topic)) {
            match route {
                Some(route) => led.push((name, route)),
                None => leaderless.push(name),
            }
        }
        (led, leaderless)
    }

    async fn statuses(&self) -> Statuses {
        let partitions =
            worker::gather(&self.local, Some(&self.link.name)).await.into_iter().flat_map(|it| it.partitions);
        let statuses =
            Statuses::from_iter(partitions.map(|it| ((it.topic.as_str().into(), PartitionIndex(it.partition)), it)));
        self.skipped
            .replace(statuses.iter().filter_map(|(name, it)| Some((name.clone(), it.evidence.skipped_to?))).collect());
        statuses
    }

    async fn checkpoints(&mut self) -> Result<&Checkpoints> {
        if self.checkpoints.is_none() {
            let loaded = checkpoints::load(&self.local, &self.link.name).await?;
            let mut findings = self.findings.borrow_mut();
            findings.safe_at_ms =
                loaded.values().map(|it| it.safe.map(|(_, at)| at)).fold(findings.safe_at_ms, Option::max);
            self.checkpoints = Some(loaded);
        }
        Ok(self.checkpoints.get_or_insert_default())
    }

    /// Changes the checkpoints of these partitions, each with its topic's id, and stores those that are due.
    async fn update_checkpoints(
        &mut self,
        partitions: Vec<(Name, String)>,
        change: &dyn Fn(&Name, &mut Checkpoint),
    ) -> Result<()> {
        let (stored_at_ms, mut due) = (self.host.now().wall.0, Checkpoints::new());
        let has_own_retention = self.link.spec.has_own_retention();
        let stored = self.checkpoints().await?;
        let offsets = |it: &Checkpoint| {
            (
                it.end,
                it.source_end,
                it.safe.map(|(offset, _)| offset),
                it.final_end,
                it.evidence.epoch_end,
                it.had_own_retention,
            )
        };
        for (name, topic_id) in partitions {
            let before = stored.get(&name).filter(|it| it.topic_id == topic_id);
            let mut after = Checkpoint { topic_id, stored_at_ms, ..before.cloned().unwrap_or_default() };
            change(&name, &mut after);
            after.had_own_retention |= has_own_retention;
            if before.is_none_or(|it| {
                offsets(it) != offsets(&after) || stored_at_ms - it.stored_at_ms >= CHECKPOINT_AGE_MS_MAX
            }) {
                due.insert(name, after);
            }
        }
        checkpoints::store(&self.local, &self.link, &due).await?;
        self.checkpoints.get_or_insert_default().extend(due);
        Ok(())
    }
}

fn title((topic, index): &Name) -> String {
    format!("{topic}-{index}")
}
