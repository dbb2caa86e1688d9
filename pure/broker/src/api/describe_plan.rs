//! DescribePlan 0, Vltava's own: the moves of healing, balancing and decommissioning, and what they wait for.

use super::disclosure::Disclosure;
use super::{Outcome, Request, Shard, ShardOp, Step};
use crate::interface::balancer::{PlanView, Remaining};
use ::metadata::Image;
use ::metadata::balancer::Move;
use types::Text;
use wire::describe_plan_response::DescribedMove;
use wire::{DescribePlanRequest, DescribePlanResponse};

pub(crate) fn start(_: &mut Shard, request: Request, _: DescribePlanRequest) -> Step {
    Step::one(ShardOp::DescribePlan, move |shard, outcome| {
        let response = match outcome {
            Outcome::Plan(view) => response(&shard.context.image, &Disclosure::to(shard, &request), *view),
            other => DescribePlanResponse { error_code: other.into_failure().0, ..Default::default() },
        };
        request.reply_counted(shard, response.error_code, &response)
    })
}

fn response(
    image: &Image,
    disclosure: &Disclosure<'_>,
    PlanView { policy, drained, notes, obstacles, count, moves, remaining }: PlanView,
) -> DescribePlanResponse {
    let signed = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
    let described = |(step, state, remaining): (Move, &'static str, Remaining)| {
        Some(DescribedMove {
            topic_name: disclosure.topic(&image.topic(step.partition.topic)?.name).into(),
            partition_index: step.partition.partition.0,
            source_id: step.from.0,
            target_id: step.to.0,
            size_bytes: signed(step.bytes),
            bytes_left: signed(remaining.bytes),
            seconds_left: remaining.seconds.map_or(-1, signed),
            reason: Text::from_static(step.reason.name()),
            state: Text::from_static(state),
            ..Default::default()
        })
    };
    DescribePlanResponse {
        healing_mode: Text::from_static(policy.healing.name()),
        balancing_mode: Text::from_static(policy.balancing.name()),
        decommissioned: policy.decommissioned.iter().map(|node| node.0).collect(),
        drained: drained.iter().map(|node| node.0).collect(),
        notes: notes.iter().map(|text| disclosure.partitions_in(text)).collect(),
        obstacles: obstacles.iter().map(|text| disclosure.partitions_in(text)).collect(),
        move_count: i32::try_from(count).unwrap_or(i32::MAX),
        bytes_left: signed(remaining.bytes),
        seconds_left: remaining.seconds.map_or(-1, signed),
        moves: moves.into_iter().filter_map(described).collect(),
        ..Default::default()
    }
}
