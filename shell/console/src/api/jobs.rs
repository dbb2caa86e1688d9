//! Lists and stops the caller's jobs.

use crate::call::Call;
use crate::error::ApiError;
use crate::reply::{Outcome, Reply};
use serde_json::{Value, json};

pub async fn list(call: &Call) -> Outcome {
    Ok(Reply::Json(json!({ "jobs": call.console.jobs.of(call).iter().map(|job| job.json()).collect::<Value>() })))
}

pub async fn stop(call: &Call) -> Outcome {
    let id: i64 = call.params.integer("id", 1..=i64::MAX)?;
    let job = call
        .console
        .jobs
        .of(call)
        .into_iter()
        .find(|job| job.id == id)
        .ok_or_else(|| ApiError::missing(format!("you have no job {id}")))?;
    if job.is_running() {
        job.report.stop();
    }
    Ok(Reply::Json(job.json()))
}
