//! The state of one attempt to repair a replica.

use super::plan::{Origin, Plan};
use log::Trust;
use log::repair::{Ending, Survey};
use metadata::Partition;
use types::Offset;

/// A disk that is damaged anew during so many repairs in a row will not keep the next one either.
const EXCUSED_MAX: u32 = 32;

pub(in crate::replicas) struct Repair {
    pub plan: Plan,
    /// A patch has replaced damaged bytes.
    pub(super) has_changed_bytes: bool,
    /// How many of the earlier repairs were excused; see `is_excused`.
    pub(super) excused: u32,
    /// It could not be loaded with its damage.
    pub(super) is_unservable: bool,
    /// How the files are read.
    pub(super) trust: Trust,
    pub(super) committed_offset: Offset,
    /// From before the repair, which may empty the log.
    pub(super) summary: Option<log::Summary>,
    pub(super) stage: Stage,
    /// Why the last round ended without a result.
    pub(super) waits_for: Option<&'static str>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    Waiting,
    /// The job or request with this id is running.
    Running(u64),
    Finishing(u64, Ending),
    /// The log is being opened again.
    Loading(Ending),
    /// The log is being opened with its damage.
    Unrepaired,
}

impl Repair {
    /// What it has found, and the offset below which the replica's records were committed.
    pub fn survey(&self) -> Option<(&Survey, Offset)> {
        let survey = self.plan.survey.as_ref().filter(|_| !matches!(self.stage, Stage::Finishing(..)))?;
        Some((survey, self.committed_offset.max(survey.committed_offset())))
    }

    pub fn is_start_in_doubt(&self) -> bool {
        matches!(self.plan.origin, Origin::UnconfirmedStart(_))
    }

    pub fn is_unrepaired(&self) -> bool {
        self.stage == Stage::Unrepaired
    }

    /// Whether this repair, after which the log has failed to load, is excused from counting as a failed attempt. Failed attempts
    /// end in a copy of the leader, but the election of one may be waiting for this log.
    pub(super) fn is_excused(&self, awaits_election: bool) -> bool {
        awaits_election && self.has_changed_bytes && self.excused < EXCUSED_MAX
    }

    /// If a repair has emptied `log`, now or before it was damaged again, tells it which committed records it had.
    pub fn note_rebuild(&self, state: &Partition, log: &mut log::Log) {
        let is_current =
            |survey: &&Survey| survey.epochs().last().is_some_and(|(epoch, _)| *epoch >= state.unclean_epoch);
        let emptied = self.plan.survey.as_ref().filter(|_| self.stage == Stage::Loading(Ending::Rebuilt));
        let committed = emptied.filter(is_current).map(|survey| self.committed_offset.min(survey.end_offset()));
        let earlier = self.summary.map(|summary| summary.committed_before_rebuild(state.unclean_epoch));
        if let Some(offset) = committed.max(earlier).filter(|offset| *offset > Offset::ZERO) {
            log.set_rebuilt(offset, state.leader_epoch);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::{Instant, LeaderEpoch};

    #[test]
    fn only_32_repairs_are_excused_and_only_if_they_changed_bytes_and_an_election_waits() {
        let is_excused = |(excused, has_changed_bytes, awaits_election)| {
            let repair = Repair {
                plan: Plan::new(Origin::Loading, Instant(0), LeaderEpoch(1), 0),
                has_changed_bytes,
                excused,
                is_unservable: false,
                trust: Trust::Killed,
                committed_offset: Offset::ZERO,
                summary: None,
                stage: Stage::Waiting,
                waits_for: None,
            };
            repair.is_excused(awaits_election)
        };
        let cases = [(0, true, true), (31, true, true), (32, true, true), (0, false, true), (0, true, false)];
        assert_eq!(cases.map(is_excused), [true, true, false, false, false]);
    }
}
