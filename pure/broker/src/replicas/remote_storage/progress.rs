//! Describes how far this shard's leaders have uploaded, and hurries them.

use super::RemoteStorage;
use crate::context::Context;
use crate::interface::backup::{PartitionUploads, ShardUploads};
use crate::replicas::table::Table;
use remote::Backlog;
use std::collections::BTreeMap;
use types::Offset;

impl RemoteStorage {
    pub(super) fn uploads(&mut self, context: &Context, table: &Table, flushes: bool) -> ShardUploads {
        let (mut uploads, mut pending) = (ShardUploads::default(), BTreeMap::new());
        for (partition, replica) in table.replicas().filter(|(_, replica)| replica.is_leader()) {
            let Some(log) = replica.log() else { continue };
            let (leader_epoch, stable, is_uploaded) =
                (replica.leader_epoch(), replica.last_stable_offset(), log.config().remote.uploads);
            let mut progress = self.manager.progress(context.now.at, partition, log, leader_epoch, stable);
            // A copied transaction stays open while its link is paused. Nothing here depends on it, not even a copied group offset.
            let is_mirror = context.image.read_only_mirror(partition.topic).is_some();
            if is_mirror
                && stable < replica.high_watermark()
                && progress.uploaded.map_or(Offset::ZERO, |it| it.end) >= stable
            {
                progress.age_ms = Some(0);
            }
            let target = self.flush_targets.as_ref().map_or(Some(stable), |targets| targets.get(&partition).copied());
            let is_behind = |target: &Offset| progress.uploaded.map_or(Offset::ZERO, |it| it.end) < *target;
            if flushes && is_uploaded && !self.manager.is_failing(partition) {
                pending.extend(target.filter(is_behind).map(|target| (partition, target)));
            }
            let has_open_transaction = !is_mirror && self.manager.check_open_transaction(context.now, partition, log);
            let backlog = Some(Backlog { high_watermark: replica.high_watermark(), has_open_transaction })
                .filter(|it| is_uploaded && is_behind(&it.high_watermark));
            uploads.partitions.push(PartitionUploads { partition, leader_epoch, is_uploaded, progress, backlog });
        }
        uploads.is_flushing = !pending.is_empty();
        if flushes {
            self.manager.flush(context.now, pending.keys().copied());
            self.flush_targets = Some(pending);
        }
        uploads
    }
}
