//! Finds and removes the diverged records of a reversed link. The caller saves them in between.

use super::{DivergedTopic, failure, query};
use crate::error::OperationError;
use crate::session::AdminSession;
use ::mirror::requests::Query;
use serde::de::DeserializeOwned;
use std::time::Duration;
use vltava_client::Target;

/// They outlast an election.
const ATTEMPTS: u32 = 5;

/// Those of the topics that wait for `set_aside`.
pub async fn plan_set_aside(
    session: &dyn AdminSession,
    link: &str,
    topics: &[String],
) -> Result<Vec<DivergedTopic>, OperationError> {
    let plan = Query::PlanSetAside { link: link.to_owned(), topics: topics.to_vec() };
    repeat(session, plan, "finding the diverged records").await
}

pub async fn set_aside(session: &dyn AdminSession, link: &str, saved: &[DivergedTopic]) -> Result<(), OperationError> {
    let removal = Query::SetAside { link: link.to_owned(), saved: saved.to_vec() };
    repeat(session, removal, "removing the diverged records").await
}

async fn repeat<T: DeserializeOwned>(
    session: &dyn AdminSession,
    request: Query,
    doing: &str,
) -> Result<T, OperationError> {
    for attempt in 1..ATTEMPTS {
        match query(session, Target::Any, request.clone()).await {
            Err(error) if super::worker_message(&error).is_some() => {
                tokio::time::sleep(Duration::from_millis(500) * attempt).await;
            }
            result => return result.map_err(failure(session, doing)),
        }
    }
    query(session, Target::Any, request).await.map_err(failure(session, doing))
}
