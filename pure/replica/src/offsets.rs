//! ListOffsets, OffsetForLeaderEpoch and DeleteRecords.

use crate::role::Role;
use crate::{Failure, Isolation, Replica};
use log::{Log, Reason};
use types::{ErrorCode, LeaderEpoch, Now, Offset, Timestamp};

/// The offset that ListOffsets requests, by its special timestamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetSpec {
    /// -1: the latest offset for the isolation level.
    Latest,
    /// -2: the log start offset.
    Earliest,
    /// -3: the record with the largest timestamp.
    MaxTimestamp,
    /// -4: the first offset on the local disk.
    EarliestLocal,
    /// -5: the last offset in tiered storage.
    LatestTiered,
    /// -6: the first offset that tiered storage does not have yet.
    EarliestPendingUpload,
    /// The first record with this timestamp or a later one.
    At(Timestamp),
}

impl OffsetSpec {
    /// Reads the timestamp field of ListOffsets; `None` for a negative value without a meaning.
    #[must_use]
    pub fn from_timestamp(timestamp: i64) -> Option<OffsetSpec> {
        match timestamp {
            -1 => Some(OffsetSpec::Latest),
            -2 => Some(OffsetSpec::Earliest),
            -3 => Some(OffsetSpec::MaxTimestamp),
            -4 => Some(OffsetSpec::EarliestLocal),
            -5 => Some(OffsetSpec::LatestTiered),
            -6 => Some(OffsetSpec::EarliestPendingUpload),
            at if at >= 0 => Some(OffsetSpec::At(Timestamp(at))),
            _ => None,
        }
    }
}

/// A ListOffsets result; -1 in a field means none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListedOffset {
    pub offset: Offset,
    pub timestamp: Timestamp,
    pub leader_epoch: LeaderEpoch,
}

impl ListedOffset {
    pub const NONE: ListedOffset =
        ListedOffset { offset: Offset::NONE, timestamp: Timestamp::NONE, leader_epoch: LeaderEpoch::NONE };
}

impl Replica {
    /// Lookups by time cover only local records.
    pub fn list_offset(
        &mut self,
        spec: OffsetSpec,
        isolation: Isolation,
        current_leader_epoch: LeaderEpoch,
    ) -> Result<ListedOffset, Failure> {
        self.check_epoch(current_leader_epoch)?;
        let (high_watermark, stable) = (self.high_watermark, self.last_stable_offset());
        let leader_epoch = self.leader_epoch;
        let (log, leading) = self.leading()?;
        types::mark!(
            "log-end-listed-before-high-watermark",
            spec == OffsetSpec::Latest && isolation == Isolation::LogEnd && high_watermark < leading.epoch_start
        );
        // Earlier leaders may have committed up to the start of this epoch, which can be above the known high
        // watermark.
        let unknown = (isolation != Isolation::LogEnd && high_watermark < leading.epoch_start).then(|| {
            let message = format!("the high watermark has not reached the start of leader epoch {leader_epoch} yet");
            Failure::new(ErrorCode::OFFSET_NOT_AVAILABLE, message)
        });
        let end = match isolation {
            Isolation::HighWatermark => high_watermark,
            Isolation::Committed => stable,
            Isolation::LogEnd => log.end_offset(),
        };
        let undated = |offset, leader_epoch| ListedOffset { offset, timestamp: Timestamp::NONE, leader_epoch };
        let at = |log: &Log, offset| {
            // A log without records reports the current leader's epoch.
            let unwritten = log.latest_epoch().is_none().then_some(leader_epoch);
            undated(offset, log.epoch_at(offset).or(unwritten).unwrap_or(LeaderEpoch::NONE))
        };
        let found = match spec {
            OffsetSpec::Latest => {
                let latest = log.latest_epoch().unwrap_or(leader_epoch);
                return unknown.map_or(Ok(undated(end, latest)), Err);
            }
            OffsetSpec::Earliest | OffsetSpec::EarliestLocal => {
                let is_local = spec == OffsetSpec::EarliestLocal;
                return Ok(at(log, if is_local { log.local_start_offset() } else { log.start_offset() }));
            }
            OffsetSpec::LatestTiered | OffsetSpec::EarliestPendingUpload => {
                let (uploaded, is_tiered) = (log.uploaded_offset(), log.config().remote.is_tiered);
                // A new leader does not know what is uploaded until it has read the manifest.
                let is_known = is_tiered && (uploaded > Offset::ZERO || !log.has_remote_records());
                let pending = uploaded.max(log.start_offset());
                return Ok(match spec == OffsetSpec::LatestTiered {
                    true if is_known && uploaded > Offset::ZERO => at(log, uploaded.plus(-1)),
                    false if is_known && pending < end => at(log, pending),
                    true | false => ListedOffset::NONE,
                });
            }
            OffsetSpec::MaxTimestamp => log.max_timestamp(),
            OffsetSpec::At(timestamp) => log.offset_for_timestamp(timestamp),
        };
        match found {
            Ok(Some(found)) if found.offset < end => {
                Ok(ListedOffset { offset: found.offset, timestamp: found.timestamp, leader_epoch: found.leader_epoch })
            }
            Ok(_) => unknown.map_or(Ok(ListedOffset::NONE), Err),
            Err(error) => Err(self.failure(error)),
        }
    }

    /// The result of ListOffsets 0, in descending order: the end, which counts as written `now`, and the first offsets of
    /// the segments. A timestamp leaves out those that were written later.
    pub fn list_segment_offsets(
        &mut self,
        spec: OffsetSpec,
        isolation: Isolation,
        count_max: usize,
        now: Timestamp,
    ) -> Result<Vec<Offset>, Failure> {
        let is_earliest = spec == OffsetSpec::Earliest;
        let highest = if is_earliest { spec } else { OffsetSpec::Latest };
        let highest = self.list_offset(highest, isolation, LeaderEpoch::NONE)?.offset;
        let (log, _) = self.leading()?;
        let starts = log.segment_starts().filter(|(offset, _)| !is_earliest && *offset < highest);
        let all = std::iter::once((highest, now)).chain(starts);
        let earlier = all.skip_while(|(_, written)| matches!(spec, OffsetSpec::At(limit) if *written > limit));
        Ok(earlier.map(|(offset, _)| offset).take(count_max).collect())
    }

    /// The largest epoch at or below `epoch` with the offset after its last record; -1 and -1 where none is known.
    pub fn offset_for_leader_epoch(
        &mut self,
        epoch: LeaderEpoch,
        current_leader_epoch: LeaderEpoch,
    ) -> Result<(LeaderEpoch, Offset), Failure> {
        self.check_epoch(current_leader_epoch)?;
        self.leading()?;
        // Compaction may have removed the epoch's last records, which a consumer may have read.
        match self.epoch_end(epoch)? {
            Some((epoch, end)) => Ok((epoch, self.next_batch(end)?)),
            None => Ok((LeaderEpoch::NONE, Offset::NONE)),
        }
    }

    /// Looks up the end offset of an epoch. A leader's own epoch counts even before its first record: until then it
    /// starts at the log end offset, where every epoch since the last record's also ends.
    pub(crate) fn epoch_end(&mut self, epoch: LeaderEpoch) -> Result<Option<(LeaderEpoch, Offset)>, Failure> {
        let current = match &self.role {
            Role::Leader(_) => Some(self.leader_epoch),
            Role::Follower(_) => None,
        };
        let log = self.online()?;
        let end = log.end_offset();
        Ok(match current {
            Some(current) if epoch == current => Some((epoch, end)),
            Some(current) if epoch >= LeaderEpoch(0) && epoch < current => {
                Some(log.epoch_end_offset(epoch).unwrap_or((log.latest_epoch().unwrap_or(epoch), end)))
            }
            Some(_) | None => log.epoch_end_offset(epoch),
        })
    }

    /// Raises the log start offset to `before` (-1 is the high watermark) for DeleteRecords, and returns the new value.
    pub fn delete_records(&mut self, before: Offset) -> Result<Offset, Failure> {
        let high_watermark = self.high_watermark;
        self.leading()?;
        let before = if before == Offset::NONE { high_watermark } else { before };
        if before > high_watermark || before < Offset::ZERO {
            let message = format!("offset {before} is not between 0 and the high watermark {high_watermark}");
            return Err(Failure::new(ErrorCode::OFFSET_OUT_OF_RANGE, message));
        }
        // DeleteRecords is never paused, so the time does not matter.
        self.raise_start_offset(Now::default(), before, Reason::DeleteRecords)?;
        let start = self.online()?.start_offset();
        self.waiters.change();
        Ok(start)
    }
}
