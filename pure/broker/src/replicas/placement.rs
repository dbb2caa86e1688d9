//! Chooses the log directory of a replica, and recognizes one that must not start again empty.
//!
//! A partition whose only replica is missing stays offline, even with `unclean.leader.election.enable`, because its
//! disk may only be unmounted. If a reassignment was adding replicas, that setting elects an unfinished copy once the
//! original broker stops. When a missing disk returns, the old copies of replicas that were fetched again become
//! strays.

use crate::context::Context;
use crate::log_dir::{CheckpointRow, Freshness, METADATA_DIR, replica_dirs};
use crate::replicas::directories::{Directories, assigned};
use crate::replicas::metadata_updates::Placed;
use crate::replicas::table::Table;
use log::{Disk, Trust};
use types::{Offset, TopicPartition};

/// The log directory for a replica that was not found in any. The error is an offline directory that may hold it, which is
/// any if the metadata may not tell (`is_in_doubt`).
pub(super) fn choose(
    context: &Context,
    directories: &Directories,
    table: &Table,
    partition: TopicPartition,
    is_in_doubt: bool,
) -> Result<usize, usize> {
    if let Some(preferred) =
        directories.preferred.get(&partition).filter(|directory| directories.is_online(**directory))
    {
        return Ok(*preferred);
    }
    let (assigned, offline) = (assigned(context, partition), directories.first_offline());
    types::mark!("replica-may-be-in-offline-directory", is_in_doubt && offline.is_some());
    let lost = match directories.by_id(assigned) {
        _ if is_in_doubt && offline.is_some() => offline,
        Some(directory) if directories.is_online(directory) => return Ok(directory),
        Some(directory) => Some(directory),
        None if assigned.is_zero() => None,
        None => offline,
    };
    lost.map_or_else(|| Ok(emptiest(context, directories, table)), Err)
}

/// The directory with the fewest replicas of this shard, and a cordoned one only if all are. Each shard breaks ties differently.
fn emptiest(context: &Context, directories: &Directories, table: &Table) -> usize {
    let count = directories.iter().len();
    let load = |directory: &usize| {
        let is_cordoned = directories[*directory].is_cordoned(&context.settings.values);
        (is_cordoned, table.count_in(*directory), (directory + count - usize::from(context.me.0) % count) % count)
    };
    directories
        .online()
        .filter(|directory| directories[*directory].takes_replicas)
        .min_by_key(load)
        .unwrap_or(METADATA_DIR)
}

/// Whether no other broker has a copy. A replica that a reassignment is adding has none yet.
pub(super) fn is_only_replica(context: &Context, partition: TopicPartition) -> bool {
    context.image.partition(partition).is_some_and(|state| {
        let has_copy = |id: &&_| !state.adding_replicas.contains(id) || state.isr.contains(id);
        state.replicas.iter().filter(has_copy).all(|id| *id == context.node.id)
    })
}

/// Why an absent replica may have had records, and the row that shows it, if any. Replicas get their directory with their first
/// record, so absence alone shows neither that it is lost nor that it is empty. The directory `ignored` has only the copy of a move.
pub(super) fn evidence_of_loss(
    context: &Context,
    directories: &Directories,
    &Placed { partition, ref topic }: &Placed,
    ignored: Option<usize>,
) -> Option<(String, Option<CheckpointRow>)> {
    let assigned = assigned(context, partition);
    let rows: Vec<_> = directories.last_rows(topic, partition).filter(|row| Some(row.directory) != ignored).collect();
    // A power loss explains the loss of a log of which nothing was synced.
    let end = |row: &CheckpointRow| match directories[row.directory].last_run.trust {
        Trust::PowerLost => row.recovery_point,
        Trust::Stopped | Trust::Killed => row.recovery_point.max(row.high_watermark),
    };
    if let Some(row) = rows.iter().filter(|row| end(row) > Offset::ZERO).max_by_key(|row| end(row)) {
        let path = directories.disk(row.directory).describe(&replica_dirs::name(topic, partition.partition));
        return Some((format!("{path} is missing, but held the records below offset {}", end(row)), Some(row.clone())));
    }
    let replaced = directories.iter().find(|directory| directory.is_replacement);
    // A replica that failed names no directory either, and may have failed before its first record.
    let is_unplaced = assigned.is_zero() || assigned == metadata::LOST;
    types::mark!(
        "failed-replica-without-records",
        !assigned.is_zero() && is_unplaced && replaced.is_none() && rows.is_empty()
    );
    let is_elsewhere = if is_unplaced { replaced.is_some() } else { directories.by_id(assigned).is_none() };
    let reason = match replaced {
        Some(directory) => format!("it may have been in log directory {}, which is empty now", directory.path),
        None => {
            let paths: Vec<&str> = directories.iter().map(|directory| directory.path.as_str()).collect();
            format!("it is in none of the log directories ({})", paths.join(", "))
        }
    };
    let is_still_lost = context.compares_logs(partition) && rows.iter().any(|row| row.freshness == Freshness::Replaced);
    (is_elsewhere && rows.is_empty() || is_still_lost).then_some((reason, None))
}
