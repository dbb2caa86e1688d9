//! Total retention of the records that are only remote. It raises the log start offset, and the writer deletes what lies below.
//!
//! During an outage of the bucket, `retention.bytes` still limits the local log. So does `retention.ms`, unless the
//! leader was elected during the outage. New replicas of tiered partitions wait for the bucket.

use crate::context::Context;
use crate::manifest::total_bytes;
use crate::{Extent, Manifest};
use log::{Error, Log, Reason, Span};
use types::Timestamp;

/// The longest sleep before a deadline in wall-clock time, because the clock may be set.
pub(crate) const RECHECK_MS: u64 = 600_000;

/// Only committed segments count towards the size, so failed uploads never evict anything.
pub(crate) fn expire(context: &mut Context<'_>, log: &mut Log, manifest: &Manifest) -> Result<(), Error> {
    let (config, local_start) = (log.config().clone(), log.local_start_offset());
    let retained = &manifest.extents[manifest.extents.partition_point(|extent| extent.end <= log.start_offset())..];
    let remote = &retained[..retained.partition_point(|extent| extent.base < local_start)];
    let Some(last) = remote.last().filter(|_| config.cleanup.delete && log.has_remote_records()) else { return Ok(()) };
    // It waits after a start, while the controller finds out whether the configs are from rolled-back disks.
    if !context.is_due(context.started_at.plus_ms(context.tuning.task_interval_ms)) {
        return Ok(());
    }
    let now = context.now;
    if now.at < log.retention_paused_until() {
        context.wake_at(log.retention_paused_until().min(now.at.plus_ms(RECHECK_MS)));
        return Ok(());
    }
    let mut remaining = total_bytes(remote).saturating_add(log.bytes_from(last.end));
    for extent in remote {
        remaining = remaining.saturating_sub(extent.bytes);
        let age_ms = crate::age_ms(config.expiry_time(now.wall), retained_since(log, manifest, extent));
        let left_ms = config.retention_ms.map(|ms| ms.saturating_add(1).saturating_sub(age_ms));
        if left_ms != Some(0) && config.retention_bytes.is_none_or(|bytes| remaining < bytes) {
            left_ms.into_iter().for_each(|ms| context.wake_at(now.at.plus_ms(ms.min(RECHECK_MS))));
            break;
        }
        log.discard(now, Span::Before(extent.end.min(local_start)), Reason::Retention)?;
    }
    Ok(())
}

/// The later of timestamp and arrival. The last upload bounds the arrival, so that a shorter retention applies at once.
fn retained_since(log: &Log, manifest: &Manifest, extent: &Extent) -> Timestamp {
    // A leader of an earlier release drops the manifest's arrivals, and this log may still have them.
    let [stored, own] = [&manifest.arrivals, log.arrivals()].map(|it| it.latest(extent.base..extent.end));
    let arrived = stored.max(own).unwrap_or(Timestamp::NONE);
    // A manifest that was rebuilt from its objects has no such time.
    let uploaded_at = Some(manifest.uploaded_at).filter(|at| *at > Timestamp(0));
    uploaded_at.map_or(arrived, |at| arrived.min(at)).max(extent.max_timestamp)
}
