//! Lists the mirror links.

use crate::call::Call;
use crate::error::Doing;
use crate::reply::{Outcome, Reply};
use operations::mirror::{self, LinkStatus, Summary};
use serde_json::{Value, json};
use std::cmp::Reverse;
use vltava_client::Error;

/// Of each link's topics, problems and notes.
const SHOWN_MAX: usize = 50;

pub async fn list(call: &Call) -> Outcome {
    let links = match mirror::statuses(call.client(), None).await {
        Err(Error::Unsupported) => Vec::new(),
        listed => listed.doing("listing mirror links")?,
    };
    Ok(Reply::Json(json!({ "links": links.iter().map(link).collect::<Value>() })))
}

fn link(status: &LinkStatus) -> Value {
    let mut summary = Summary::of(status);
    let topic_count = summary.topics.len();
    summary.topics.sort_by_key(|it| Reverse((it.unreported_partitions, it.lag_ms)));
    summary.topics.truncate(SHOWN_MAX);
    summary.problems.truncate(SHOWN_MAX);
    summary.notes.truncate(SHOWN_MAX);
    let mut json = json!(summary);
    json["topic_count"] = json!(topic_count);
    json
}
