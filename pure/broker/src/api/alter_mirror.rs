//! AlterMirror 0, Vltava's own: changes a mirror link. See `metadata::mirror::Action`.

use super::authorization::Caller;
use super::{Outcome, Request, Shard, ShardOp, Step};
use ::metadata::acl::{Acl, Operation};
use ::metadata::controller::{Command, Reply};
use ::metadata::mirror::{Action, Change, Cut, SourceTopic, Spec};
use types::codec::TaggedFields;
use types::{ErrorCode, PartitionIndex, Timestamp, TopicPartition};
use wire::alter_mirror_request::{AlteredMirrorTopic, MirrorTopicConfig, MirroredAcl};
use wire::alter_mirror_response::MirrorFailure;
use wire::{AlterMirrorRequest, AlterMirrorResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: AlterMirrorRequest) -> Step {
    let action = action(&body, shard.context.now.wall);
    let needed = if action.as_ref().is_ok_and(|it| !it.is_for_operators()) {
        Operation::ClusterAction
    } else {
        Operation::Alter
    };
    let allowed = Caller::of(shard, &request).may_on_cluster(shard, needed);
    let (link, epoch) = (body.link.detached(), Some(body.link_epoch).filter(|epoch| *epoch >= 0));
    let operation = match action.map(|action| Change { link, epoch, action, validate_only: body.validate_only }) {
        Ok(change) => ShardOp::controller(Command::AlterMirror(Box::new(change))),
        Err(why) => ShardOp::refused(ErrorCode::INVALID_REQUEST, why),
    };
    Step::one(operation.where_allowed(allowed), move |shard, outcome| {
        let mut response = AlterMirrorResponse::default();
        match outcome {
            Outcome::Controller(Reply::AlterMirror(Ok(altered))) => {
                let failure = |(name, message): (_, String)| MirrorFailure {
                    name,
                    message: message.into(),
                    ..Default::default()
                };
                response.link_epoch = altered.epoch;
                response.failures = altered.failures.into_iter().map(failure).collect();
            }
            other => (response.error_code, response.error_message) = other.into_response_error(),
        }
        request.reply_counted(shard, response.error_code, &response)
    })
}

/// Whether a request of another API comes from a link. Fails if the link has changed since it was sent.
pub(super) fn is_from_link(shard: &Shard, fields: &TaggedFields) -> Result<bool, ErrorCode> {
    match wire::link_epoch::read(fields) {
        Some(epoch) if shard.context.image.fences_link_epoch(epoch) => Err(ErrorCode::INVALID_UPDATE_VERSION),
        epoch => Ok(epoch.is_some()),
    }
}

fn action(body: &AlterMirrorRequest, now: Timestamp) -> Result<Action, String> {
    let names = || body.topics.iter().map(|topic| topic.name.detached()).collect();
    let since = body.argument.parse().map_or(now, Timestamp).min(now);
    Ok(match (body.action.as_str(), &body.topics[..]) {
        ("create", _) => Action::Create(Spec::parse(&body.argument)?),
        ("alter", _) => Action::Alter(Spec::parse(&body.argument)?),
        ("pause", _) => Action::Pause,
        ("resume", _) => Action::Resume,
        ("promote", _) => Action::Promote(names()),
        ("failover", _) => Action::Failover(names()),
        ("remove", _) => Action::Remove,
        ("sync-topics", topics) => Action::SyncTopics { topics: topics.iter().map(source_topic).collect(), now: since },
        ("adopt-diverged", topics) => {
            Action::AdoptDiverged { topics: topics.iter().map(source_topic).collect(), since }
        }
        ("rewind", [it]) => Action::Rewind {
            topic: it.topic_id,
            cuts: it.configs.iter().map(cut).collect::<Option<_>>().ok_or("invalid offsets")?,
        },
        ("recreate", [it]) => Action::Recreate { topic: it.topic_id, now },
        ("sync-acls", _) => Action::SyncAcls(body.acls.iter().map(acl).collect()),
        ("advance", _) => Action::Advance(names()),
        ("refuse", _) => Action::Refuse(body.argument.to_string()),
        ("stop", [it]) => Action::Stop {
            partition: TopicPartition { topic: it.topic_id, partition: PartitionIndex(it.partition) },
            reason: body.argument.to_string(),
        },
        _ => return Err("unknown action".to_owned()),
    })
}

fn cut(entry: &MirrorTopicConfig) -> Option<(PartitionIndex, Cut)> {
    Some((PartitionIndex(entry.name.parse().ok()?), Cut::parse(&entry.value)?))
}

fn source_topic(topic: &AlteredMirrorTopic) -> SourceTopic {
    SourceTopic {
        name: topic.name.detached(),
        id: topic.topic_id,
        partitions: topic.partition_count,
        replication_factor: topic.replication_factor,
        configs: topic.configs.iter().map(|it| (it.name.detached(), it.value.detached())).collect(),
        adopts: topic.adopts,
    }
}

fn acl(acl: &MirroredAcl) -> Acl {
    Acl {
        resource_type: acl.resource_type,
        resource_name: acl.resource_name.detached(),
        pattern_type: acl.pattern_type,
        principal: acl.principal.detached(),
        host: acl.host.detached(),
        operation: acl.operation,
        permission_type: acl.permission_type,
        ..Acl::default()
    }
}
