//! CheckStop 0, Vltava's own: why each of these nodes should not stop now.

use super::disclosure::Disclosure;
use super::{Request, Shard, Step};
use crate::interface::metrics::HealthIssue;
use types::{NodeId, Text};
use wire::check_stop_response::StopReason;
use wire::{CheckStopRequest, CheckStopResponse};

pub(crate) fn start(_: &mut Shard, request: Request, body: CheckStopRequest) -> Step {
    Shard::check_stop(body.node_ids.into_iter().map(NodeId).collect(), move |shard, reasons| {
        let disclosure = Disclosure::to(shard, &request);
        let reason = |(node, HealthIssue { kind, text, hinders }): (NodeId, _)| StopReason {
            node_id: node.0,
            kind: Text::from_static(kind),
            message: disclosure.message(kind, &text),
            is_temporary: hinders,
            ..Default::default()
        };
        request.reply(&CheckStopResponse { reasons: reasons.into_iter().map(reason).collect(), ..Default::default() })
    })
}
