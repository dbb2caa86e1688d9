//! Lists, sets and deletes client quotas. In an entity, null names the default user, client id or address.

use crate::call::Call;
use crate::error::{ApiError, Doing};
use crate::reply::{Outcome, Reply};
use operations::names::QUOTA_LIMITS;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use vltava_client::Text;

type Entity = BTreeMap<Text, Option<Text>>;

pub async fn list(call: &Call) -> Outcome {
    let quotas = call.client().quotas().await.doing("listing quotas")?;
    let rows = call.params.page(&quotas)?.iter().map(|(entity, limits)| {
        let limits: BTreeMap<&str, f64> = limits.iter().map(|(name, value)| (name.as_str(), *value)).collect();
        json!({ "entity": to_json(entity), "limits": limits })
    });
    Ok(Reply::Json(json!({ "total": quotas.len(), "quotas": rows.collect::<Value>() })))
}

/// A null limit is removed, and limits that are not named stay.
pub async fn set(call: &Call) -> Outcome {
    let invalid =
        || ApiError::invalid(format!("`limits` must map some of {} to a number or null", QUOTA_LIMITS.join(", ")));
    let given = call
        .params
        .value("limits")
        .and_then(Value::as_object)
        .filter(|limits| !limits.is_empty())
        .ok_or_else(invalid)?;
    let limit = |(name, value): (&String, &Value)| {
        (QUOTA_LIMITS.contains(&name.as_str()) && (value.is_null() || value.is_number()))
            .then(|| (Text::from(name.as_str()), value.as_f64()))
    };
    let (entity, limits) = (entity(call)?, given.iter().map(limit).collect::<Option<_>>().ok_or_else(invalid)?);
    call.client().alter_quotas(entity.clone(), limits, false).await.doing("setting the quota")?;
    Ok(Reply::Json(json!({ "entity": to_json(&entity) })))
}

pub async fn delete(call: &Call) -> Outcome {
    let entity = entity(call)?;
    call.params.confirm("delete")?;
    let found = call.client().quotas().await.doing("listing quotas")?.into_iter().find(|(known, _)| *known == entity);
    let (_, limits) = found.ok_or_else(|| ApiError::missing("this entity has no quota"))?;
    call.client()
        .alter_quotas(entity.clone(), limits.into_keys().map(|name| (name, None)).collect(), false)
        .await
        .doing("deleting the quota")?;
    Ok(Reply::Json(json!({ "entity": to_json(&entity) })))
}

fn entity(call: &Call) -> Result<Entity, ApiError> {
    let entries = call.params.entries("entity")?;
    if entries.is_empty() {
        return Err(ApiError::invalid("`entity` must have `user`, `client-id`, both, or `ip`"));
    }
    Ok(entries.into_iter().map(|(kind, name)| (kind.into(), name.map(Text::from))).collect())
}

fn to_json(entity: &Entity) -> Value {
    entity.iter().map(|(kind, name)| (kind.as_str(), name.as_deref())).collect()
}
