//! Notices that a topic was deleted and created again, which makes the positions in it meaningless.

use super::{AutoOffsetReset, Fetcher, State};
use crate::consumer::{ConsumerEvent, ConsumerNotice, Context};
use types::Offset;

impl Fetcher {
    /// Restarts the partitions whose topic has a new id. All its records were produced while the consumer was running, so
    /// `auto.offset.reset=latest` skips none of them either.
    pub fn restart_recreated(&mut self, context: &mut Context) {
        if std::mem::replace(&mut self.metadata_epoch, context.cluster.metadata_epoch()) == self.metadata_epoch {
            return;
        }
        // After a failover to a mirror, topics have other ids but the same offsets.
        let is_same_cluster =
            std::mem::replace(&mut self.cluster_id, context.cluster.cluster_id().cloned()) == self.cluster_id;
        for (partition, partition_state) in &mut self.states {
            let current = context.cluster.topic(&partition.0).map(|topic| topic.id).filter(|id| !id.is_zero());
            let former = partition_state.topic_id.take_if(|id| !is_same_cluster || current.is_some_and(|it| it != *id));
            if former.is_none() || !is_same_cluster {
                continue;
            }
            partition_state.queue.clear();
            partition_state.forget_records();
            (partition_state.end, partition_state.preferred, partition_state.error) = (None, None, None);
            if self.options.reset == AutoOffsetReset::None {
                let position = std::mem::replace(&mut partition_state.position, super::NO_POSITION).offset;
                let diverged_at = Some(Offset::ZERO);
                partition_state
                    .stop(context, ConsumerEvent::Truncated { partition: partition.clone(), position, diverged_at });
            } else {
                partition_state.state = State::Unknown(AutoOffsetReset::Earliest);
                self.notices.push(ConsumerNotice::Recreated { partition: partition.clone() });
            }
        }
    }
}
