//! Describes how far this shard's leaders have uploaded, and hurries them.

use crate::context::Context;
use crate::interface::backup::{PartitionUploads, ShardUploads};
use crate::replicas::Replicas;
use remote::Backlog;
use std::collections::BTreeMap;
use types::{Offset, TopicPartition};

impl Replicas {
    /// The records that a leader has now do not wait for the upload interval.
    pub(crate) fn upload_soon(&mut self, context: &Context, partition: TopicPartition) {
        let log =
            self.table.peek(partition).and_then(|replica| replica.log()).filter(|log| log.config().remote.uploads);
        if let Some((remote, log)) = self.remote.as_mut().filter(|remote| remote.is_active).zip(log) {
            remote.manager.upload_soon(context.now, partition, log.end_offset());
        }
    }

    pub(crate) fn uploads(&mut self, context: &mut Context, flushes: bool) -> ShardUploads {
        let Some(remote) = self.remote.as_mut().filter(|remote| remote.is_active) else {
            return ShardUploads::default();
        };
        let (mut uploads, mut pending) = (ShardUploads::default(), BTreeMap::new());
        for (partition, replica) in self.table.replicas().filter(|(_, replica)| replica.is_leader()) {
            let Some(log) = replica.log() else { continue };
            let (leader_epoch, stable, is_uploaded) =
                (replica.leader_epoch(), replica.last_stable_offset(), log.config().remote.uploads);
            let mut progress = remote.manager.progress(context.now.at, partition, log, (leader_epoch, stable));
            // A copied transaction stays open while its link is paused. Nothing here depends on it, not even a copied group offset.
            let is_mirror = context.image.read_only_mirror(partition.topic).is_some();
            if is_mirror
                && stable < replica.high_watermark()
                && progress.uploaded.map_or(Offset::ZERO, |it| it.end) >= stable
            {
                progress.age_ms = Some(0);
            }
            let target = remote.flush_targets.as_ref().map_or(Some(stable), |targets| targets.get(&partition).copied());
            let is_behind = |target: &Offset| progress.uploaded.map_or(Offset::ZERO, |it| it.end) < *target;
            if flushes && is_uploaded && !remote.manager.is_failing(partition) {
                pending.extend(target.filter(is_behind).map(|target| (partition, target)));
            }
            let has_open_transaction = !is_mirror && remote.manager.check_open_transaction(context.now, partition, log);
            let backlog = Some(Backlog { high_watermark: replica.high_watermark(), has_open_transaction })
                .filter(|it| is_uploaded && is_behind(&it.high_watermark));
            uploads.partitions.push(PartitionUploads { partition, leader_epoch, is_uploaded, progress, backlog });
        }
        uploads.is_flushing = !pending.is_empty();
        if flushes {
            remote.manager.flush(context.now, pending.keys().copied());
            remote.flush_targets = Some(pending);
        }
        uploads
    }
}
