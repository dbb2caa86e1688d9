//! Lists open transactions, and aborts one.

use super::lookup;
use crate::call::Call;
use crate::error::{ApiError, Doing};
use crate::reply::{Outcome, Reply};
use operations::names::{OPEN_TRANSACTION_STATES as OPEN, TRANSACTION_STATE};
use operations::session::all;
use operations::text::name;
use serde_json::{Value, json};
use vltava_client::Text;

const PARTITIONS_SHOWN_MAX: usize = 20;

pub async fn list(call: &Call) -> Outcome {
    let states = OPEN.map(Text::from_static);
    let mut open = lookup::from_each(call, "transactions", TRANSACTION_STATE, |node| {
        call.client().transactions_on(node, states.to_vec())
    })
    .await?;
    open.sort_by(|(_, one), (_, other)| one.cmp(other));
    let page = call.params.page(&open)?;
    let details =
        all(page.iter().map(|(_, listed)| call.with_short_timeout(call.client().transaction(listed.id.as_str()))))
            .await;
    let now = call.client().wall().0;
    let rows = page.iter().zip(details).map(|((_, listed), detail)| {
        let detail = detail.as_ref().ok();
        let partitions = detail.map_or(&[][..], |detail| &detail.partitions);
        json!({
            "id": listed.id, "state": listed.state, "producer_id": listed.producer_id,
            "client": detail.and_then(|detail| detail.client.as_ref()), "timeout_ms": detail.map(|detail| detail.timeout_ms),
            "age_ms": detail.and_then(|detail| detail.started_at).map(|at| now.saturating_sub(at.0).max(0)),
            "partition_count": partitions.len(), "partitions": partitions.iter().take(PARTITIONS_SHOWN_MAX).map(name).collect::<Value>(),
        })
    });
    Ok(Reply::Json(json!({ "total": open.len(), "transactions": rows.collect::<Value>() })))
}

pub async fn abort(call: &Call) -> Outcome {
    let id = call.params.text("id")?;
    call.params.confirm(id)?;
    // Fencing would create an unknown id, and would stop a producer that is between transactions.
    let state = call.client().transaction(id).await.doing(format!("describing transactional id `{id}`"))?.state;
    if !OPEN.contains(&state.as_str()) {
        return Err(ApiError::conflict(format!("`{id}` has no open transaction")));
    }
    call.client().fence_producer(id).await.doing(format!("aborting the transaction of `{id}`"))?;
    Ok(Reply::Json(json!({ "id": id })))
}
