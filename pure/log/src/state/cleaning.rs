//! How far a log is compacted, and whether a compaction may start.

use crate::segment::Segment;
use crate::state::durability::Generation;
use types::{Instant, Offset};

/// The backoff after a failed compaction.
const BACKOFF_MS: u64 = 15_000;

/// Cleaned segments that are ready to replace their sources.
#[derive(Debug, Default)]
pub struct Cleaned {
    pub(crate) groups: Vec<Group>,
    pub(crate) cleaned_to: Offset,
    pub(crate) purged_to: Offset,
    /// Above `cleaned_to` if the keys did not fit into the map.
    pub(crate) goal: Offset,
}

/// One new segment.
#[derive(Debug)]
pub(crate) struct Group {
    pub sources: Vec<Offset>,
    /// Its file is not open.
    pub segment: Segment,
}

#[derive(Debug)]
enum Phase {
    Idle {
        not_before: Instant,
    },
    Running(Generation),
    /// The result awaits a checkpoint of its purged offset.
    Postponed(Generation, Box<Cleaned>),
}

#[derive(Debug)]
pub(crate) struct Cleaning {
    phase: Phase,
    pub is_paused: bool,
    offset: Offset,
    synced_offset: Offset,
    /// Compactions follow each other up to here, whatever the dirty ratio. The last one had more keys than its map could hold.
    pub goal: Offset,
    /// See `Log::purged_offset`.
    pub purged_offset: Offset,
}

impl Cleaning {
    pub(crate) fn new(now: Instant) -> Cleaning {
        let phase = Phase::Idle { not_before: now };
        Cleaning {
            phase,
            is_paused: false,
            offset: Offset::ZERO,
            synced_offset: Offset::ZERO,
            goal: Offset::ZERO,
            purged_offset: Offset::ZERO,
        }
    }

    /// The log is compacted below this offset.
    pub(crate) fn offset(&self) -> Offset {
        self.offset
    }

    /// The cleaned segments are durable up to here. Recovery must not treat segments that a power loss restored as
    /// clean.
    pub(crate) fn synced_offset(&self) -> Offset {
        self.synced_offset
    }

    pub(crate) fn advance(&mut self, offset: Offset) {
        self.offset = self.offset.max(offset);
    }

    pub(crate) fn mark_synced(&mut self, offset: Offset) {
        self.synced_offset = self.synced_offset.max(offset);
    }

    pub(crate) fn truncate(&mut self, end: Offset) {
        (self.offset, self.synced_offset) = (self.offset.min(end), self.synced_offset.min(end));
        self.goal = self.goal.min(end);
    }

    pub(crate) fn reset(&mut self, offset: Offset) {
        (self.offset, self.synced_offset, self.goal) = (offset, offset, offset);
    }

    /// When the next compaction may start; `None` while one is running or cleaning is paused.
    pub(crate) fn earliest_start(&self) -> Option<Instant> {
        match self.phase {
            Phase::Idle { not_before } => (!self.is_paused).then_some(not_before),
            Phase::Running(_) | Phase::Postponed(..) => None,
        }
    }

    /// The generation in which the running compaction started.
    pub(crate) fn running(&self) -> Option<Generation> {
        match self.phase {
            Phase::Running(generation) => Some(generation),
            Phase::Idle { .. } | Phase::Postponed(..) => None,
        }
    }

    pub(crate) fn start(&mut self, generation: Generation) {
        self.phase = Phase::Running(generation);
    }

    /// Returns the generation in which the compaction started.
    pub(crate) fn finish(&mut self, now: Instant) -> Option<Generation> {
        match std::mem::replace(&mut self.phase, Phase::Idle { not_before: now }) {
            Phase::Running(generation) | Phase::Postponed(generation, _) => Some(generation),
            Phase::Idle { .. } => None,
        }
    }

    /// Keeps the result of the running compaction if it raises the purged offset, and otherwise returns it.
    pub(crate) fn postpone(&mut self, cleaned: Cleaned) -> Option<Cleaned> {
        match self.phase {
            Phase::Running(generation) if cleaned.purged_to > self.purged_offset => {
                self.purged_offset = cleaned.purged_to;
                self.phase = Phase::Postponed(generation, Box::new(cleaned));
                None
            }
            Phase::Idle { .. } | Phase::Running(_) | Phase::Postponed(..) => Some(cleaned),
        }
    }

    pub(crate) fn resume(&mut self) -> Option<Cleaned> {
        let Phase::Postponed(generation, _) = self.phase else { return None };
        match std::mem::replace(&mut self.phase, Phase::Running(generation)) {
            Phase::Postponed(_, cleaned) => Some(*cleaned),
            Phase::Idle { .. } | Phase::Running(_) => None,
        }
    }

    pub(crate) fn fail(&mut self, now: Instant) {
        self.phase = Phase::Idle { not_before: now.plus_ms(BACKOFF_MS) };
    }
}
