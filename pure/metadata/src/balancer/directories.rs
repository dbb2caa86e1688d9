//! Evens out the log directories of one broker. The broker does this itself, one replica at a time.
//!
//! It begins when the used shares of two directories are over 10 points apart.

use super::policy::is_pinned;
use super::{DirectoryLoad, Load, Policy};
use crate::Image;
use types::TopicPartition;

/// A smaller difference between the used shares of two disks is no imbalance.
const SPREAD_PERCENT_MAX: u64 = 10;

/// The replica to move from the fullest directory, and the index of the emptiest.
#[must_use]
pub fn next_directory_move(image: &Image, policy: &Policy, load: &Load) -> Option<(TopicPartition, usize)> {
    let online = || load.directories.iter().enumerate().filter(|(_, it)| it.total_bytes > 0);
    let (from, source) = online().max_by_key(|(_, it)| used_percent(it))?;
    let (to, target) = online().filter(|(_, it)| it.takes_replicas).min_by_key(|(_, it)| used_percent(it))?;
    let spread = used_percent(source).saturating_sub(used_percent(target));
    // With more, the target could end up as the fuller one.
    let bytes_max = (source.total_bytes.min(target.total_bytes) / 200 * spread).into();
    let is_full = source.room(policy.disk_percent_max) < 0;
    if !is_full && (spread <= SPREAD_PERCENT_MAX || bytes_max < i128::from(policy.tolerance_bytes)) {
        return None;
    }
    let bytes_max = target.room(policy.fill_percent()).min(bytes_max);
    let is_movable = |partition: &TopicPartition| {
        image.topic(partition.topic).is_some_and(|topic| !is_pinned(image, topic))
            && image
                .partition(*partition)
                .is_some_and(|it| !it.is_reassigning() && (is_full || it.isr.len() == it.replicas.len()))
    };
    let fitting = load.replicas.iter().filter(|(_, it)| it.directory == from && i128::from(it.bytes) <= bytes_max);
    let (partition, _) = fitting.filter(|(partition, _)| is_movable(partition)).max_by_key(|(_, it)| it.bytes)?;
    Some((*partition, to))
}

fn used_percent(directory: &DirectoryLoad) -> u64 {
    let used = u128::from(directory.total_bytes.saturating_sub(directory.usable_bytes));
    u64::try_from(used * 100 / u128::from(directory.total_bytes.max(1))).unwrap_or(100)
}
