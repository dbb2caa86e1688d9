//! Detects that a partition has lost records for which a group has state, as in an unclean election. New records reuse
//! their offsets, and would count as delivered.
//!
//! Each write of the state names the leader epoch of its last record. A new leader looks up where that epoch ends in its own
//! log, as a follower does before it truncates, and discards the state from there on with its first write.

use coordinator::share_state::{Lineage, State};
use log::Log;
use replica::Replica;
use types::{LeaderEpoch, Offset};

/// The lineage of a state that covers the offsets before `end`.
pub(super) fn of(replica: &Replica, end: Offset) -> Option<Lineage> {
    let last = replica.log()?.epochs().iter().rfind(|(_, start)| *start < end).copied();
    let (record_epoch, epoch_start_offset) = last.unwrap_or((LeaderEpoch::NONE, end));
    Some(Lineage { leader_epoch: replica.leader_epoch(), record_epoch, epoch_start_offset })
}

/// The first offset whose state is about another record than the log has, or will have, if there is one.
pub(super) fn divergence(replica: &Replica, stored: &State, had_unclean_election: bool) -> Option<Offset> {
    let log = replica.log().filter(|_| stored.extension.precedes(replica.leader_epoch()))?;
    let common_end = match stored.extension.lineage {
        Some(Lineage { record_epoch, epoch_start_offset, .. }) => match log.epoch_end_offset(record_epoch) {
            Some((epoch, end)) if epoch == record_epoch => end,
            // The earlier epoch may have more records here than it had in the log that was lost.
            found => found.map_or(log.end_offset(), |(_, end)| end).min(epoch_start_offset),
        },
        // Without a loss, the offsets were reset beyond the end on purpose.
        None => had_unclean_election.then(|| log.end_offset())?,
    };
    Some(common_end.max(log.start_offset())).filter(|end| *end < stored.end_offset())
}

/// Whether the log no longer reaches `end`.
pub(super) fn is_beyond_log(replica: &Replica, end: Offset) -> bool {
    replica.log().map(Log::end_offset).is_some_and(|log_end| log_end < end)
}
