//! QueryMirror 0, Vltava's own: a JSON query for this broker's mirror worker, such as its status or the check of a source.

use super::authorization::Caller;
use super::disclosure::Disclosure;
use super::{Outcome, Request, Shard, ShardOp, Step};
use ::metadata::acl::Operation;
use types::ErrorCode;
use wire::{QueryMirrorRequest, QueryMirrorResponse};

const QUERY_BYTES_MAX: usize = 1 << 20;

pub(crate) fn start(shard: &mut Shard, request: Request, body: QueryMirrorRequest) -> Step {
    let caller = Caller::of(shard, &request);
    let may_alter = caller.runs(shard, Operation::ClusterAction) || caller.runs(shard, Operation::Alter);
    let allowed = if may_alter { Ok(()) } else { caller.may_on_cluster(shard, Operation::Describe) };
    let operation = match body.query.len() {
        0..=QUERY_BYTES_MAX => ShardOp::QueryMirror { query: body.query, may_alter },
        _ => ShardOp::refused(ErrorCode::INVALID_REQUEST, format!("the query exceeds {QUERY_BYTES_MAX} bytes")),
    };
    Step::one(operation.where_allowed(allowed), move |shard, outcome| {
        let mut response = QueryMirrorResponse::default();
        match outcome {
            // Brokers and the link's operators act on the names, and write its settings back.
            Outcome::MirrorReport(report) if may_alter => response.report = report,
            Outcome::MirrorReport(report) => response.report = Disclosure::to(shard, &request).mirror_report(report),
            other => (response.error_code, response.error_message) = other.into_response_error(),
        }
        request.reply_counted(shard, response.error_code, &response)
    })
}
