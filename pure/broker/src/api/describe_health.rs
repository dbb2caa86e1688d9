//! DescribeHealth 0, Vltava's own: this node's health issues, without those that only the shell knows, and the nodes
//! that are degraded or in maintenance.

use super::disclosure::Disclosure;
use super::{Outcome, Request, Shard, ShardOp, Step};
use crate::conditions;
use std::collections::BTreeSet;
use types::{ShardId, Text};
use wire::describe_health_response::{DescribedIssue, NodeCondition};
use wire::{DescribeHealthRequest, DescribeHealthResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, _: DescribeHealthRequest) -> Step {
    let shard_ops = (0..shard.context.node.shards).map(|shard| ShardOp::Health { shard: ShardId(shard) }).collect();
    Step::all(shard_ops, move |shard, outcomes| {
        let all =
            outcomes.into_iter().flat_map(|it| if let Outcome::Health(issues) = it { issues } else { Vec::new() });
        let distinct: BTreeSet<_> = all.map(|issue| (issue.kind, issue.text, issue.hinders)).collect();
        let disclosure = Disclosure::to(shard, &request);
        let issues = distinct.into_iter().map(|(kind, text, is_failure)| DescribedIssue {
            kind: Text::from_static(kind),
            message: disclosure.message(kind, &text),
            is_failure,
            ..Default::default()
        });
        let conditions = conditions::describe(&shard.context).into_iter().map(|(node, name, detail)| NodeCondition {
            node_id: node.0,
            condition: Text::from_static(name),
            detail: detail.into(),
            ..Default::default()
        });
        request.reply(&DescribeHealthResponse {
            issues: issues.collect(),
            conditions: conditions.collect(),
            ..Default::default()
        })
    })
}
