//! ReportUploads 0, Vltava's own: a broker reports how far the partitions that it leads are in the bucket.

use super::{Request, Shard, ShardOp, Step};
use crate::interface::backup::{PartitionUploads, UploadReport};
use crate::interface::operation::ControllerOp;
use remote::{Backlog, Progress, Uploaded};
use types::{LeaderEpoch, NodeId, Offset, PartitionIndex, Timestamp, TopicPartition};
use wire::report_uploads_request::ReportedUploads;
use wire::{ReportUploadsRequest, ReportUploadsResponse};

pub(crate) fn start(_: &mut Shard, request: Request, body: ReportUploadsRequest) -> Step {
    let partitions = body.partitions.into_iter().map(|it| uploads(&it)).collect();
    let report = UploadReport { broker: NodeId(body.broker_id), wall: Timestamp(body.timestamp_ms), partitions };
    Step::one(ShardOp::Controller(Box::new(ControllerOp::ReportUploads(report))), move |shard, outcome| {
        let error_code = outcome.into_error_code();
        request.reply_counted(shard, error_code, &ReportUploadsResponse { error_code, ..Default::default() })
    })
}

fn uploads(reported: &ReportedUploads) -> PartitionUploads {
    let (start, end) = (Offset(reported.start_offset), Offset(reported.end_offset));
    let manifest = reported.manifest_id.parse().ok().filter(|_| Offset::ZERO <= start && start <= end);
    PartitionUploads {
        partition: TopicPartition { topic: reported.topic_id, partition: PartitionIndex(reported.partition_index) },
        leader_epoch: LeaderEpoch(reported.leader_epoch),
        is_uploaded: reported.is_uploaded,
        progress: Progress {
            uploaded: manifest.map(|manifest| Uploaded { manifest, start, end }),
            age_ms: reported.age_ms.try_into().ok(),
        },
        backlog: (reported.high_watermark >= 0).then_some(Backlog {
            high_watermark: Offset(reported.high_watermark),
            has_open_transaction: reported.has_open_transaction,
        }),
    }
}
