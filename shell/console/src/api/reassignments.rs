//! Plans and runs a drain or a balance, and lists and cancels reassignments.

use crate::call::Call;
use crate::error::{ApiError, Doing};
use crate::reply::{Outcome, Reply};
use operations::cluster_snapshot::ClusterSnapshot;
use operations::reassignment_plan::{Plan, begin_drain, cancel_moves, check_drained};
use operations::session::Frontend;
use operations::text::{count, ids};
use operations::throttle::{self, Rate};
use serde_json::{Value, json};
use std::time::Duration;
use vltava_client::NodeId;

const SUBJECT: &str = "reassignment";

pub async fn list(call: &Call) -> Outcome {
    let moving = Vec::from_iter(call.client().reassignments().await.doing("listing reassignments")?);
    let page = Vec::from_iter(call.params.page(&moving)?.iter().map(|(partition, known)| (partition, known)));
    let remaining = operations::move_progress::measure(call, &page).await;
    let rows = page.iter().zip(remaining).map(|(((topic, partition), known), left)| {
        json!({ "topic": topic.as_str(), "partition": partition.0, "replicas": ids(&known.target()), "adding": ids(&known.adding), "removing": ids(&known.removing),
            "bytes_left": left.bytes, "seconds_left": left.seconds })
    });
    Ok(Reply::Json(json!({ "total": moving.len(), "reassignments": rows.collect::<Value>() })))
}

/// A drain of the broker in `drain`, or else a balance.
struct Planned {
    plan: Plan,
    snapshot: ClusterSnapshot,
    drain: Option<NodeId>,
    throttle: Option<Rate>,
}

async fn planned(call: &Call) -> Result<Planned, ApiError> {
    let drain = call.params.optional_integer("drain", 0..=i32::MAX.into())?.map(NodeId);
    let throttle = call
        .params
        .optional_text("throttle")?
        .map(throttle::rate)
        .transpose()
        .map_err(|why| ApiError::invalid(format!("`throttle`: {why}")))?;
    let allow_fewer_replicas = call.params.flag("allow_fewer_replicas")?;
    let snapshot = ClusterSnapshot::take_with_controller(call).await?;
    let plan = match drain {
        Some(broker) => Plan::drain(&snapshot, broker, allow_fewer_replicas, Frontend::Console)?,
        None if allow_fewer_replicas => return Err(ApiError::invalid("`allow_fewer_replicas` needs `drain`")),
        None => Plan::balance(&snapshot),
    };
    Ok(Planned { plan, snapshot, drain, throttle })
}

pub async fn plan(call: &Call) -> Outcome {
    let Planned { plan, throttle, .. } = planned(call).await?;
    let moves = call.params.page(&plan.moves)?.iter().map(|known| {
        json!({ "topic": known.topic, "partition": known.index, "from": known.from, "to": known.to, "bytes": known.bytes_copied(), "reasons": known.reasons })
    });
    Ok(Reply::Json(json!({
        "title": plan.title, "total": plan.moves.len(), "moves": moves.collect::<Value>(), "elections": plan.elect.len(),
        "bytes": plan.bytes(), "estimated_seconds": plan.seconds(throttle), "notes": plan.notes,
    })))
}

pub async fn start(call: &Call) -> Outcome {
    let Planned { plan, snapshot, drain, throttle } = planned(call).await?;
    call.params.confirm(&plan.title)?;
    let job = call.console.jobs.start(call, SUBJECT.to_owned(), plan.title.clone(), |call| {
        Box::pin(async move {
            if let Some(broker) = drain {
                begin_drain(&call, &snapshot, broker).await;
            }
            let outcome = plan.execute(&call, &snapshot, throttle).await?;
            outcome.warnings.iter().for_each(|warning| call.warn(warning));
            if let Some(broker) = drain {
                check_drained(&call, broker).await?.inspect(|note| call.warn(note));
            }
            Ok(format!("moved {}", count(outcome.moved, "partition")))
        })
    })?;
    Ok(Reply::Json(job))
}

pub async fn cancel(call: &Call) -> Outcome {
    call.params.confirm("cancel")?;
    // An empty request changes nothing, but needs the permission to cancel. Only with that may another user's job be stopped.
    call.client().reassign(Default::default()).await.doing("cancelling reassignments")?;
    if let Some(job) = call.console.jobs.stop(SUBJECT) {
        // Otherwise it could submit its next partitions after the cancellation.
        while job.is_running() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
    let moving = call.client().reassignments().await.doing("listing reassignments")?;
    cancel_moves(call, &moving).await?;
    Ok(Reply::Json(json!({ "cancelled": moving.len() })))
}
