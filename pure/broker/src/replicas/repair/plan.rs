//! Decides the next step in the repair of one damaged replica.
//!
//! In the order of preference, it fills each hole from any other replica or the bucket, cuts off a damaged tail that the leader can replace, or
//! starts again as a copy of a leader that has been scrubbed. An only replica that none of these can help serves its intact records.
//! Its files stay unchanged for as long as the metadata counts on it, because they are the only evidence of its loss.

use crate::interface::repair::{PeerRequestKind, PeerResponse, ScrubRequest, ScrubState};
use log::repair::{Action, Ending, Patch, Survey, Wanted};
use metadata::{GIVEN_UP, Image, Partition};
use std::ops::Range;
use types::{Instant, LeaderEpoch, NodeId, Offset};

/// After this many repairs in a row that did not help, the fault is not in the records.
const ATTEMPTS_MAX: u32 = 4;

#[expect(clippy::large_enum_variant, reason = "it is only returned")]
pub(super) enum Next {
    Run(Action),
    Send(NodeId, PeerRequestKind),
    Download(Wanted),
    /// Its files need no repair.
    Load {
        start_offset: Offset,
    },
    /// Nothing can repair it, so it is loaded with its damage.
    ServeIntact,
    Wait(&'static str),
}

pub(super) struct Situation<'a> {
    pub image: &'a Image,
    pub state: &'a Partition,
    pub me: NodeId,
    /// The partition is uploaded.
    pub has_bucket: bool,
    /// `Next::ServeIntact` is possible, and has not failed yet.
    pub may_serve: bool,
    /// The replica's records below this offset are known to be committed.
    pub committed_offset: Offset,
    /// A power loss explains that no replica has the records from here on.
    pub unsynced_from: Option<Offset>,
}

/// How the damage showed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::replicas) enum Origin {
    Loading,
    Online,
    /// Its files are intact, but the leader cannot continue them.
    Outdated,
    /// Its log start offset is known only from a file without a checksum. A wrong one would spread to all replicas.
    UnconfirmedStart(Offset),
}

pub(in crate::replicas) struct Plan {
    pub origin: Origin,
    since: Instant,
    /// The last one in which the replica may have fetched.
    leader_epoch: LeaderEpoch,
    /// The earlier attempts that did not help.
    pub attempts: u32,
    pub survey: Option<Survey>,
    /// The survey followed a patch, so it lacks the findings that the patch has removed.
    pub is_resurveyed: bool,
    /// The survey began after the election that gives up the damage, and the repair has not waited since.
    is_survey_final: bool,
    /// The records below are deleted, as the controller has said, or a former leader during an earlier survey.
    start_offset: Offset,
    round: Round,
}

/// One pass over the holes and the other replicas.
#[derive(Default)]
struct Round {
    /// No replica can fill the holes below.
    passed: Offset,
    /// The replicas that cannot fill the current hole, with their responses.
    asked: Vec<(NodeId, Option<Peer>)>,
    bucket: Bucket,
    has_patched: bool,
    /// A source has not responded, and may have an intact copy.
    has_missed_source: bool,
    sent: Option<Request>,
    patch: Option<Patch>,
    /// The earliest records that any source has within the current hole.
    remainder: Option<Patch>,
    leader: Leader,
}

/// What the bucket has responded to the current request.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Bucket {
    #[default]
    Unknown,
    Lacking,
    Unavailable,
}

#[derive(Clone, Copy)]
struct Peer {
    start_offset: Offset,
    /// It has records of the hole, although they do not fit.
    has_records: bool,
    /// It has the batch that follows the hole.
    has_anchor: bool,
}

impl Peer {
    fn of(response: &PeerResponse) -> Option<Peer> {
        let PeerResponse::Read(salvaged) = response else { return None };
        Some(Peer {
            start_offset: salvaged.start_offset,
            has_records: !salvaged.records.is_empty(),
            has_anchor: salvaged.anchor.is_some(),
        })
    }
}

enum Request {
    Start(NodeId),
    Hole(NodeId, Wanted),
    Download(Wanted),
    LastBatch(NodeId),
    Committed(NodeId, Wanted),
    Uploaded(Wanted),
    Scrub(NodeId),
    ScrubIncomplete,
}

/// What this round has learned about the leader's log.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Leader {
    #[default]
    Unknown,
    Continues,
    Differs,
    /// It has the records that this replica knows to be committed.
    Complete,
    Incomplete,
    /// It is incomplete, and was asked to scrub those records.
    Lacking,
    Intact,
    Unavailable,
}

impl Plan {
    pub fn new(origin: Origin, now: Instant, leader_epoch: LeaderEpoch, attempts: u32) -> Plan {
        Plan {
            origin,
            since: now,
            leader_epoch,
            attempts,
            survey: None,
            is_resurveyed: false,
            is_survey_final: false,
            start_offset: Offset::ZERO,
            round: Round::default(),
        }
    }

    /// Whether the leader may remember a fetch from before the damage. It would add the replica to the ISR on that evidence, even
    /// after the repair has shortened its log.
    pub fn needs_new_epoch(&self, state: &Partition) -> bool {
        state.leader.is_some() && state.leader_epoch <= self.leader_epoch
    }

    /// The partition's other replicas have deleted the records below `start`, so damage there needs no repair. Returns whether that
    /// changes the survey.
    pub fn raise_start(&mut self, start: Offset) -> bool {
        self.start_offset = self.start_offset.max(start);
        self.survey.as_mut().is_some_and(|survey| {
            let before = survey.start_offset();
            survey.raise_start(start);
            survey.start_offset() > before
        })
    }

    /// Whether its files may be those of another log.
    pub fn may_be_foreign(&self) -> bool {
        self.survey.as_ref().map_or(self.origin == Origin::Loading, Survey::is_foreign)
    }

    /// Whether its damage may include any of these offsets.
    pub fn may_lack(&self, offsets: &Range<Offset>) -> bool {
        let overlaps = |hole: Range<Offset>| hole.start < offsets.end && offsets.start < hole.end;
        self.survey.as_ref().is_none_or(|survey| survey.damage().any(overlaps))
    }

    pub(super) fn next(&mut self, situation: &Situation, now: Instant) -> Next {
        let Situation { image, state, me, has_bucket, committed_offset, .. } = *situation;
        if let Origin::UnconfirmedStart(start) = self.origin
            && let Some(next) = self.round.confirm_start(start, situation)
        {
            return next;
        }
        let has_peers = image.compares_logs(state);
        let is_elected = state.directory(me) == Some(GIVEN_UP);
        let may_serve = situation.may_serve && self.attempts < ATTEMPTS_MAX && !is_elected;
        if may_serve && !has_peers && !has_bucket {
            return Next::ServeIntact;
        }
        let is_trusted = state.counts_on(me) || self.needs_new_epoch(state);
        let Some(survey) = &mut self.survey else {
            self.is_survey_final = is_elected;
            return Next::Run(Action::Survey);
        };
        survey.raise_start(self.start_offset);
        let finish = |survey: &Survey, ending| Next::Run(Action::Finish(survey.clone(), ending));
        let patch = self.round.patch.take().map(|patch| Next::Run(Action::Patch(survey.clone(), patch)));
        if is_elected {
            let next = patch.or_else(|| self.round.fill_holes(survey, situation));
            let next = next.unwrap_or_else(|| finish(survey, Ending::GivenUp));
            // The operator or the bucket may take days. Damage since the survey would be served, or cost all records behind it.
            self.is_survey_final &= !matches!(next, Next::Wait(_));
            // Another survey would miss unlocated damage whose signs a patch has removed.
            let is_kept = self.is_survey_final || survey.has_unlocated_damage() && survey.has_changed_bytes();
            if is_kept || !matches!(next, Next::Run(_)) {
                return next;
            }
            (self.start_offset, self.survey, self.round) = (survey.start_offset(), None, Round::default());
            return self.next(situation, now);
        }
        if let Some(next) = patch {
            return next;
        }
        if self.attempts >= ATTEMPTS_MAX {
            return Next::Wait("repairs have not helped, so it needs a restart");
        }
        let is_usable = match self.origin {
            Origin::Loading => false,
            Origin::UnconfirmedStart(_) => {
                return Next::Wait("it waits for another replica to confirm its log start offset");
            }
            // Only an index is damaged.
            Origin::Online => self.attempts == 0,
            // It may be the best log that is left.
            Origin::Outdated => state.leader.is_none(),
        };
        if is_usable && !survey.has_findings() && !survey.is_foreign() {
            return finish(survey, Ending::Repaired);
        }
        if !has_peers && !has_bucket {
            return Next::Wait("it has no other replica on a Vltava broker");
        }
        if has_peers && is_trusted {
            return Next::Wait("it waits for the controller");
        }
        if let Some(next) = self.round.fill_holes(survey, situation) {
            return next;
        }
        // What remains of a hole may be unsynced, and then ends the log. Or it is intact, and only seemed wrong beside the damage.
        // Another survey would miss unlocated damage, whose signs the patch has removed.
        let may_be_intact = state.leader.is_none() && !self.is_resurveyed && !survey.has_unlocated_damage();
        let may_have_shrunk = situation.unsynced_from.is_some() || may_be_intact;
        // A patch with the same bytes may still have corrected the epoch checkpoint, but it must not cause surveys forever.
        let has_changed = self.round.has_patched && !(self.is_resurveyed && survey.was_false_alarm());
        if may_have_shrunk && has_changed && survey.hole_after(Offset::ZERO).is_some() {
            self.is_resurveyed = true;
            self.end_round();
            return Next::Run(Action::Survey);
        }
        let is_filled = survey.hole_after(Offset::ZERO).is_none() && !survey.has_unlocated_damage();
        // After two failed repairs, copying the leader is safer. Without a leader, it tries a third and keeps the last attempt for a copy.
        let fills_max = if has_peers && state.leader.is_none() && !may_serve { ATTEMPTS_MAX - 1 } else { 2 };
        let is_whole = (survey.has_findings() || self.is_resurveyed) && is_filled && self.attempts < fills_max;
        // Without a comparison, it would lead again without the records that a damaged tail may have held.
        let may_end = if has_peers {
            !survey.lacks_tail() || self.round.leader == Leader::Continues
        } else {
            !survey.lacks_tail() && !survey.has_damaged_tail()
        };
        if is_whole && !survey.is_foreign() && may_end {
            return finish(survey, Ending::Repaired);
        }
        // Only an unclean election takes a lost tail from the bucket, and it cannot once the log has grown.
        let may_have_copy =
            self.round.has_missed_source || has_bucket && (survey.lacks_tail() || survey.has_damaged_tail());
        if may_serve && !may_have_copy && (!has_peers || state.leader.is_none()) {
            return Next::ServeIntact;
        }
        if !has_peers {
            return Next::Wait("it has no other replica on a Vltava broker, and the bucket cannot repair it");
        }
        let Some(leader) = state.leader else {
            return Next::Wait(match survey.has_findings() || survey.is_foreign() {
                true if is_filled && self.attempts >= fills_max => {
                    "repairs have not helped, so it waits for a leader to copy"
                }
                true => "no running replica has an intact copy",
                false => "its batches are intact but differ from its checkpoint, which no other replica can confirm",
            });
        };
        let is_given_up = survey.epochs().last().is_some_and(|(epoch, _)| *epoch < state.unclean_epoch);
        let committed = survey.last_committed(committed_offset).filter(|_| !is_given_up);
        let scrub = |from| PeerRequestKind::Scrub(ScrubRequest { max_age_ms: now.ms_since(self.since), from });
        let (request, kind) = match (self.round.leader, survey.last_batch()) {
            // The leader may have them only in the bucket.
            (Leader::Incomplete, _)
                if let Some(wanted) =
                    committed.clone().filter(|_| has_bucket && self.round.bucket == Bucket::Unknown) =>
            {
                self.round.sent = Some(Request::Uploaded(wanted.clone()));
                return Next::Download(wanted);
            }
            // Or its copy of them is damaged, and it does not know yet.
            (Leader::Incomplete, _) => {
                let from = committed.map_or(Offset::ZERO, |wanted| wanted.offsets.start);
                (Request::ScrubIncomplete, scrub(from))
            }
            (Leader::Lacking, _) => return Next::Wait("its leader lacks committed records that it has"),
            (Leader::Unavailable, _) => return Next::Wait("it waits for the leader"),
            (Leader::Intact, _) => return finish(survey, Ending::Rebuilt),
            _ if !survey.has_records() && !survey.is_foreign() => return finish(survey, Ending::Rebuilt),
            // A leader that has this batch has the committed ones too, whatever their damaged headers say here.
            (Leader::Unknown, Some(wanted)) => (Request::LastBatch(leader), PeerRequestKind::Read(wanted)),
            (Leader::Unknown | Leader::Differs, _) if let Some(wanted) = committed => {
                (Request::Committed(leader, wanted.clone()), PeerRequestKind::Read(wanted))
            }
            _ => (Request::Scrub(leader), scrub(Offset::ZERO)),
        };
        self.round.sent = Some(request);
        Next::Send(leader, kind)
    }

    /// Returns the size of the records that it accepts.
    pub fn receive(&mut self, response: &PeerResponse, leader: Option<NodeId>) -> usize {
        let (sent, round) = (self.round.sent.take(), &mut self.round);
        if let Some(Request::Start(peer)) = sent {
            round.asked.push((peer, Peer::of(response)));
        }
        let Some(survey) = &self.survey else { return 0 };
        if let (Some(Request::Hole(_, wanted) | Request::Download(wanted)), PeerResponse::Read(salvaged)) =
            (&sent, response)
        {
            round.patch = survey.accept(wanted, salvaged);
            if round.patch.is_some() {
                round.next_hole();
                round.has_patched = true;
                return salvaged.records.len();
            }
            let remainders = round.remainder.take().into_iter().chain(survey.accept_remainder(wanted, salvaged));
            round.remainder = remainders.min_by_key(Patch::first_offset);
        }
        round.has_missed_source |= !matches!(response, PeerResponse::Read(_));
        match (sent, response) {
            (Some(Request::Uploaded(wanted)), PeerResponse::Read(salvaged)) if survey.is_covered(&wanted, salvaged) => {
                round.leader = Leader::Complete
            }
            (Some(Request::Download(_) | Request::Uploaded(_)), PeerResponse::Read(_)) => {
                round.bucket = Bucket::Lacking
            }
            (Some(Request::Download(_) | Request::Uploaded(_)), _) => round.bucket = Bucket::Unavailable,
            (Some(Request::Hole(peer, _)), PeerResponse::Read(_)) => round.asked.push((peer, Peer::of(response))),
            (Some(Request::Hole(peer, _)), _) => {
                round.asked.push((peer, None));
                round.leader = if leader == Some(peer) { Leader::Unavailable } else { round.leader };
            }
            (Some(Request::LastBatch(peer)), PeerResponse::Read(salvaged)) if leader == Some(peer) => {
                round.leader = if survey.ends_with(salvaged) { Leader::Continues } else { Leader::Differs };
            }
            (Some(Request::Committed(peer, wanted)), PeerResponse::Read(salvaged)) if leader == Some(peer) => {
                round.leader = if survey.is_covered(&wanted, salvaged) { Leader::Complete } else { Leader::Incomplete };
            }
            (Some(Request::Scrub(peer)), PeerResponse::Scrub(ScrubState::Intact | ScrubState::Repaired))
                if leader == Some(peer) =>
            {
                round.leader = Leader::Intact;
            }
            (Some(Request::ScrubIncomplete), _) => round.leader = Leader::Lacking,
            _ => round.leader = Leader::Unavailable,
        }
        0
    }

    /// The next step begins with the first hole and the first replica again.
    pub fn end_round(&mut self) {
        self.round = Round::default();
    }
}

impl Round {
    fn next_hole(&mut self) {
        self.asked.clear();
        (self.bucket, self.remainder) = (Bucket::Unknown, None);
    }

    /// A running replica that was not asked yet, the leader first.
    fn next_peer(&self, &Situation { image, state, me, .. }: &Situation) -> Option<NodeId> {
        let is_running =
            |node: &NodeId| image.compares_logs(state) && image.broker(*node).is_some_and(|broker| !broker.fenced);
        let is_new = |node: &NodeId| *node != me && self.asked.iter().all(|(asked, _)| asked != node);
        state.leader.iter().chain(&state.replicas).copied().find(|node| is_new(node) && is_running(node))
    }

    fn response_of(&self, node: NodeId) -> Option<Peer> {
        self.asked.iter().find(|(asked, _)| *asked == node)?.1
    }

    /// Keeps `start` as far as another replica has deleted too. `None` if one that could confirm more has not responded.
    fn confirm_start(&mut self, start: Offset, situation: &Situation) -> Option<Next> {
        let Situation { state, me, .. } = *situation;
        let highest = self.asked.iter().filter_map(|(_, peer)| Some(peer.as_ref()?.start_offset)).max();
        let has_responded = |node: NodeId| node == me || self.response_of(node).is_some();
        if highest >= Some(start)
            || state.leader.is_some_and(|leader| leader != me && has_responded(leader))
            || state.replicas.iter().copied().all(has_responded)
        {
            return Some(Next::Load { start_offset: highest.unwrap_or(start).min(start) });
        }
        let peer = self.next_peer(situation)?;
        self.sent = Some(Request::Start(peer));
        Some(Next::Send(peer, PeerRequestKind::Read(Wanted { offsets: start..start, anchor: start })))
    }

    /// The next request for a hole, until all sources were tried for all of them.
    fn fill_holes(&mut self, survey: &mut Survey, situation: &Situation) -> Option<Next> {
        let Situation { state, me, has_bucket, unsynced_from, .. } = *situation;
        while let Some(wanted) = survey.hole_after(self.passed) {
            if let Some(peer) = self.next_peer(situation) {
                self.sent = Some(Request::Hole(peer, wanted.clone()));
                return Some(Next::Send(peer, PeerRequestKind::Read(wanted)));
            }
            if has_bucket && self.bucket == Bucket::Unknown {
                self.sent = Some(Request::Download(wanted.clone()));
                return Some(Next::Download(wanted));
            }
            if self.bucket == Bucket::Unavailable && state.directory(me) == Some(GIVEN_UP) {
                return Some(Next::Wait("it waits for the bucket, which may have an intact copy"));
            }
            if let Some(patch) = self.remainder.take().filter(|_| state.directory(me) == Some(GIVEN_UP)) {
                self.next_hole();
                return Some(Next::Run(Action::Patch(survey.clone(), patch)));
            }
            let is_unsynced = state.leader.is_none() && unsynced_from.is_some_and(|from| from <= survey.start_offset());
            let start_of = |node: NodeId| {
                let peer = self.response_of(node)?;
                Some(if is_unsynced && !peer.has_records { wanted.offsets.end } else { peer.start_offset })
            };
            // Without a leader, only the first records can pass for deleted, and only if every replica has deleted them.
            // One that has nothing up to there cannot tell.
            let abstains = |node| {
                self.response_of(node).is_some_and(|it| !it.has_records && !it.has_anchor)
                    && start_of(node) < Some(wanted.offsets.end)
            };
            let others = || state.replicas.iter().copied().filter(|node| *node != me && !abstains(*node));
            let agreed = || others().map(start_of).min().flatten();
            let is_first = survey.is_lost_head(&wanted);
            let start =
                state.leader.map_or_else(|| agreed().filter(|_| is_first).min(Some(wanted.offsets.end)), start_of);
            let before = survey.start_offset();
            survey.raise_start(start.filter(|start| *start > wanted.offsets.start).unwrap_or(before));
            if survey.start_offset() == before {
                self.passed = wanted.offsets.end;
            }
            self.next_hole();
        }
        None
    }
}
