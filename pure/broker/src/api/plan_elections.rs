//! PlanElections 0, Vltava's own: the dry run of an unclean election.

use super::{Outcome, Request, Shard, ShardOp, Step, error_fields};
use ::metadata::Refused;
use ::metadata::controller::{Command, ElectionPlan, Reply};
use types::PartitionIndex;
use wire::plan_elections_response::{LostRange, PlannedElection, PlannedTopicResult};
use wire::{PlanElectionsRequest, PlanElectionsResponse};

pub(crate) fn start(_: &mut Shard, request: Request, body: PlanElectionsRequest) -> Step {
    let topics: Vec<_> = body.topics.into_iter().map(|topic| (topic.name.detached(), topic.partitions)).collect();
    let partitions =
        topics.iter().flat_map(|(name, indexes)| indexes.iter().map(|index| (name.clone(), PartitionIndex(*index))));
    let plan = ShardOp::controller(Command::PlanElections { partitions: partitions.collect() });
    Step::one(plan, move |shard, outcome| {
        let response = match outcome {
            Outcome::Controller(Reply::PlanElections(plans)) => {
                let mut plans = plans.into_iter();
                let topics = topics.into_iter().map(|(name, indexes)| {
                    let partitions = indexes.into_iter().zip(&mut plans).map(planned).collect();
                    PlannedTopicResult { name, partitions, ..Default::default() }
                });
                PlanElectionsResponse { topics: topics.collect(), ..Default::default() }
            }
            other => PlanElectionsResponse { error_code: other.into_failure().0, ..Default::default() },
        };
        request.reply_counted(shard, response.error_code, &response)
    })
}

fn planned((partition_index, plan): (i32, Result<Option<ElectionPlan>, Refused>)) -> PlannedElection {
    let Ok(Some(plan)) = plan else {
        let (error_code, error_message) = error_fields(plan.map(drop));
        return PlannedElection { partition_index, error_code, error_message, ..Default::default() };
    };
    let lost =
        plan.lost.iter().map(|it| LostRange { start_offset: it.start.0, end_offset: it.end.0, ..Default::default() });
    PlannedElection {
        partition_index,
        leader_id: plan.leader.0,
        end_offset: plan.end_offset.0,
        lost: lost.collect(),
        not_compared: plan.not_compared.iter().map(|node| node.0).collect(),
        ..Default::default()
    }
}
