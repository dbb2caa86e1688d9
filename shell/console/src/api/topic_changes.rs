//! Creates, configures, grows, empties and deletes topics.

use super::lookup;
use crate::call::Call;
use crate::error::{ApiError, Doing};
use crate::reply::{Outcome, Reply};
use operations::error::{all_done, is_denial};
use serde_json::json;
use vltava_client::{ConfigChange, ConfigResource, NewTopic, OffsetSpec, Text};

/// A change of these can delete records.
pub const DESTRUCTIVE_CONFIGS: [&str; 9] = [
    "cleanup.policy",
    "delete.retention.ms",
    "min.compaction.lag.ms",
    "remote.log.delete.on.disable",
    "remote.storage.enable",
    "retention.bytes",
    "retention.ms",
    "unclean.leader.election.enable",
    "vltava.remote.backup.enable",
];

pub async fn create(call: &Call) -> Outcome {
    let name = call.params.text("topic")?;
    let value = |(name, value): (&str, Option<&str>)| {
        let value = value.ok_or_else(|| ApiError::invalid(format!("the config `{name}` needs a value")))?;
        Ok((Text::from(name), Text::from(value)))
    };
    let topic = NewTopic {
        name: name.into(),
        partitions: call.params.optional_integer("partitions", 1..=i32::MAX.into())?,
        replication_factor: call.params.optional_integer("replication_factor", 1..=i16::MAX.into())?,
        configs: call.params.entries("configs")?.into_iter().map(value).collect::<Result<_, ApiError>>()?,
        assignment: Vec::new(),
    };
    call.client().create_topic(topic).await.doing(format!("creating topic `{name}`"))?;
    Ok(Reply::Json(json!({ "topic": name })))
}

/// A null value restores the default.
pub fn changes(call: &Call) -> Result<Vec<(Text, ConfigChange)>, ApiError> {
    let configs = call.params.entries("configs")?;
    if configs.is_empty() {
        return Err(ApiError::invalid("`configs` must name at least one setting"));
    }
    let change = |value: Option<&str>| value.map_or(ConfigChange::Delete, |value| ConfigChange::Set(value.into()));
    Ok(configs.into_iter().map(|(name, value)| (Text::from(name), change(value))).collect())
}

pub async fn configure(call: &Call) -> Outcome {
    let (name, changes) = (call.params.text("topic")?, changes(call)?);
    if changes.iter().any(|(config, _)| DESTRUCTIVE_CONFIGS.contains(&config.as_str())) {
        call.params.confirm(name)?;
    }
    call.client()
        .alter_configs(ConfigResource::Topic(name.into()), changes, false)
        .await
        .doing(format!("configuring topic `{name}`"))?;
    Ok(Reply::Json(json!({ "topic": name })))
}

pub async fn add_partitions(call: &Call) -> Outcome {
    let (name, total) = (call.params.text("topic")?, call.params.integer("partitions", 1..=i32::MAX.into())?);
    check_destructive(call, name).await?;
    call.client().create_partitions(name, total, false).await.doing(format!("adding partitions to topic `{name}`"))?;
    Ok(Reply::Json(json!({ "topic": name })))
}

/// The offsets are fixed first, so that a retry deletes no later record.
pub async fn empty(call: &Call) -> Outcome {
    let name = call.params.text("topic")?;
    check_destructive(call, name).await?;
    let (topic, doing) = (lookup::topic(call, name).await?, format!("emptying topic `{name}`"));
    let ends = call.client().list_offsets(lookup::partitions(&topic), OffsetSpec::Latest).await.doing(&doing)?;
    let results = call.client().delete_records(ends).await.doing(&doing)?;
    let is_denied = results.iter().any(|(_, result)| result.as_ref().is_err_and(|why| is_denial(why.code)));
    all_done(&doing, results)
        .map_err(|error| if is_denied { ApiError::forbidden(error.message) } else { error.into() })?;
    Ok(Reply::Json(json!({ "topic": name })))
}

pub async fn delete(call: &Call) -> Outcome {
    let name = call.params.text("topic")?;
    check_destructive(call, name).await?;
    call.client().delete_topic(name).await.doing(format!("deleting topic `{name}`"))?;
    Ok(Reply::Json(json!({ "topic": name })))
}

/// Requires confirmation, and refuses an internal topic even where brokers allow these changes. Coordinators are chosen by the
/// partition count, so adding partitions also loses their state.
async fn check_destructive(call: &Call, name: &str) -> Result<(), ApiError> {
    call.params.confirm(name)?;
    if lookup::topic(call, name).await?.is_internal {
        return Err(ApiError::conflict(format!(
            "topic `{name}` is internal: deleting it or adding partitions would lose the state of groups, transactions or schemas"
        )));
    }
    Ok(())
}
