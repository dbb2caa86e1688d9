//! ReportLoad 0, Vltava's own: a broker reports the free space of its disks, and the sizes and rates of its replicas.

use super::{ControllerOp, Request, Shard, ShardOp, Step};
use crate::interface::balancer::LoadReport;
use ::metadata::balancer::{DirectoryLoad, Load, ReplicaLoad};
use types::{NodeId, PartitionIndex, TopicPartition};
use wire::{ReportLoadRequest, ReportLoadResponse};

pub(crate) fn start(_: &mut Shard, request: Request, body: ReportLoadRequest) -> Step {
    let unsigned = |value: i64| u64::try_from(value).unwrap_or(0);
    let directories = body.directories.iter().map(|it| DirectoryLoad {
        total_bytes: unsigned(it.total_bytes),
        usable_bytes: unsigned(it.usable_bytes),
        takes_replicas: it.takes_replicas,
    });
    let replicas = body.replicas.iter().map(|it| {
        let partition = TopicPartition { topic: it.topic_id, partition: PartitionIndex(it.partition_index) };
        let directory = usize::try_from(it.directory).unwrap_or(usize::MAX);
        (
            partition,
            ReplicaLoad { directory, bytes: unsigned(it.size_bytes), bytes_per_second: unsigned(it.bytes_per_second) },
        )
    });
    let load = Load { directories: directories.collect(), replicas: replicas.collect() };
    let port = u16::try_from(body.voter_port).ok().filter(|port| *port > 0);
    let voter_endpoint = port.map(|port| quorum::Endpoint { host: body.voter_host.detached(), port });
    let report = LoadReport { broker: NodeId(body.broker_id), epoch: body.broker_epoch, voter_endpoint, load };
    Step::one(ShardOp::Controller(Box::new(ControllerOp::ReportLoad(report))), move |shard, outcome| {
        let error_code = outcome.into_error_code();
        request.reply_counted(shard, error_code, &ReportLoadResponse { error_code, ..Default::default() })
    })
}
