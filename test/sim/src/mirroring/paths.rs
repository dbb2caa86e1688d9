//! Counts the seeds that reach each ending and each rare situation.

use std::fmt;

macro_rules! paths {
    ($($path:ident),*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Path { $($path),* }

        const ALL: &[Path] = &[$(Path::$path),*];
    };
}

paths!(
    Promotion,
    SinglePromotion,
    Refusal,
    Failover,
    Reversal,
    Failback,
    Cut,
    ReopenedTransaction,
    CopiedAgain,
    Chain,
    Divergence,
    Recreation,
    Outrun,
    OutrunFirstCopy,
    PurgedByStreams,
    ReportedStall,
    CopiedSchema,
    ExpiredTombstones,
    OldSource,
    SafePoint,
    RefusedWrite,
    CompactedGap,
    LostRecords,
    AbortedByFailover,
    CrashInFirstCopy,
    CrashWhileMirroring,
    CrashWhileFinishing,
    CrashWhileStopping,
    CrashAfterPromotion
);

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Paths([u32; ALL.len()]);

impl Paths {
    pub(super) fn reach(&mut self, path: Path) {
        self.0[path as usize] = 1;
    }

    pub(super) fn has(&self, path: Path) -> bool {
        self.0[path as usize] > 0
    }

    pub fn merge(&mut self, other: &Paths) {
        self.0.iter_mut().zip(other.0).for_each(|(sum, count)| *sum += count);
    }
}

impl fmt::Debug for Paths {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(ALL.iter().zip(self.0).filter(|(_, count)| *count > 0)).finish()
    }
}
