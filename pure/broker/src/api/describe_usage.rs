//! DescribeUsage 0, Vltava's own: what each user, client id, address and topic has recently used of this broker.

use super::authorization::Caller;
use super::{Outcome, Request, Shard, ShardOp, Step};
use crate::interface::usage::{Counter, Counts, Dimension, Origin, RowKey, Window};
use ::metadata::acl::{Operation, ResourceType};
use std::collections::BTreeMap;
use types::{ShardId, Text};
use wire::describe_usage_response::UsageRow;
use wire::{DescribeUsageRequest, DescribeUsageResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: DescribeUsageRequest) -> Step {
    if let Err(error_code) = Caller::of(shard, &request).may_on_cluster(shard, Operation::Describe) {
        return request.reply_counted(shard, error_code, &DescribeUsageResponse { error_code, ..Default::default() });
    }
    let is_long = u64::try_from(body.window_ms).is_ok_and(|ms| ms > Window::Short.period_ms());
    let window = if is_long { Window::Long } else { Window::Short };
    let shard_ops = (0..shard.context.node.shards).map(|shard| ShardOp::Usage { shard: ShardId(shard), window });
    Step::all(shard_ops.collect(), move |shard, outcomes| {
        let caller = Caller::of(shard, &request);
        let (mut elapsed_ms, mut rows) = (0, BTreeMap::new());
        for outcome in outcomes {
            let Outcome::Usage(usage) = outcome else { continue };
            elapsed_ms = usage.elapsed_ms.max(elapsed_ms);
            for (dimension, key, origin, counts) in usage.rows {
                let is_hidden = matches!((dimension, &key), (Dimension::Topic, RowKey::Named(name))
                    if !caller.sees(shard, Operation::Describe, ResourceType::Topic, name));
                let key = (dimension, if is_hidden { RowKey::Other } else { key });
                let (known, sum) = rows.entry(key).or_insert_with(|| (origin.clone(), Counts::default()));
                known.merge(&origin);
                *sum += &counts;
            }
        }
        let rows = rows.into_iter().map(row).collect();
        request.reply(&DescribeUsageResponse { elapsed_ms: signed(elapsed_ms), rows, ..Default::default() })
    })
}

fn row(((dimension, key), (origin, counts)): ((Dimension, RowKey), (Origin, Counts))) -> UsageRow {
    let (kind, name) = match key {
        RowKey::Named(name) => (0, name),
        RowKey::Other => (1, Text::default()),
        RowKey::Nodes => (2, Text::default()),
    };
    let [user, client_id, address] = origin.0;
    UsageRow {
        dimension: dimension as i8,
        kind,
        name,
        user,
        client_id,
        address,
        bytes_in: signed(counts[Counter::BytesIn]),
        bytes_out: signed(counts[Counter::BytesOut]),
        requests: signed(counts[Counter::Requests]),
        empty_requests: signed(counts[Counter::EmptyRequests]),
        errors: signed(counts[Counter::Errors]),
        throttle_ms: signed(counts[Counter::ThrottleUs].div_ceil(1000)),
        open_connections: signed(counts[Counter::OpenConnections]),
        new_connections: signed(counts[Counter::NewConnections]),
        evicted_connections: signed(counts[Counter::EvictedConnections]),
        producer_ids: signed(counts[Counter::ProducerIds]),
        ..Default::default()
    }
}

fn signed(count: u64) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}
