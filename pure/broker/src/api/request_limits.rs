//! Limits on requests that decode within their budget but would take far more memory to serve. Exceeding one closes the
//! connection, as a request above `socket.request.max.bytes` does.
//!
//! The budget itself is 32 MiB of memory: about 130,000 partitions or groups, or 16 MiB of names.

use super::{Request, Shard, Step};
use crate::requests::forwarding::is_for_controller;
use std::collections::BTreeSet;
use types::limits::{DECODED_REQUEST_BYTES_MAX, JOIN_GROUP_BYTES_MAX, REPEATED_RESOURCES_MAX};
use wire::ApiKey;

/// Refuses a large request whose bytes would be copied and kept.
pub(super) fn refuse_size(shard: &Shard, request: &Request) -> Option<Step> {
    let limit = match request.key {
        ApiKey::JoinGroup | ApiKey::ConsumerGroupHeartbeat => JOIN_GROUP_BYTES_MAX,
        // These are lists of names, each of which is copied up to five times, also into error messages.
        ApiKey::DescribeGroups
        | ApiKey::ConsumerGroupDescribe
        | ApiKey::ShareGroupDescribe
        | ApiKey::ShareGroupHeartbeat
        | ApiKey::DescribeShareGroupOffsets
        | ApiKey::StreamsGroupDescribe
        | ApiKey::DeleteGroups
        | ApiKey::DeleteTransactionalIds
        | ApiKey::DescribeTransactions => DECODED_REQUEST_BYTES_MAX / 8,
        key if key == ApiKey::SyncGroup || is_for_controller(key) => DECODED_REQUEST_BYTES_MAX,
        _ => return None,
    };
    // A group's metadata is stored as one record, so a cluster with very large groups has raised this setting.
    let limit = limit.max(usize::try_from(shard.context.settings.get(setting!("message.max.bytes"))).unwrap_or(0));
    (request.bytes > limit).then(|| Step::Close(format!("a {:?} request is larger than {limit} bytes", request.key)))
}

/// Refuses a request that repeats resources, each of which would be described in full again.
pub(super) fn refuse_repeats<T: Ord>(request: &Request, resources: impl Iterator<Item = T>) -> Option<Step> {
    let mut seen = BTreeSet::new();
    resources.map(|resource| seen.insert(resource)).filter(|is_new| !is_new).nth(REPEATED_RESOURCES_MAX)?;
    Some(Step::Close(format!("a {:?} request has more than {REPEATED_RESOURCES_MAX} duplicate entries", request.key)))
}

/// Refuses a request for very many partitions or groups while too many like it are in progress.
pub(super) fn admit(shard: &Shard, key: ApiKey, step: Step) -> Step {
    match step {
        Step::Call(call) if !shard.calls.has_room_for(call.shard_ops.len()) => {
            Step::Close(format!("too many large requests are in progress for another {key:?}: split it, or retry"))
        }
        step => step,
    }
}
