//! Shows and changes the configuration of brokers, and checks whether one may stop.

use super::topic_changes::changes;
use super::topics::config_row;
use crate::call::Call;
use crate::error::{ApiError, Doing};
use crate::reply::{Outcome, Reply};
use operations::stop_check::{self, Reason};
use serde_json::{Value, json};
use vltava_client::{ConfigResource, ConfigSource, NodeId};

pub async fn configs(call: &Call) -> Outcome {
    let id: i32 = call.params.integer("broker", 0..=i32::MAX.into())?;
    check_running(call, id).await?;
    let configs = call.client().configs(ConfigResource::broker(NodeId(id))).await;
    let mut configs = configs.doing(format!("describing the configuration of broker {id}"))?;
    configs.sort_by(|one, other| one.name.cmp(&other.name));
    let rows = configs.iter().map(|config| {
        let source = match config.source {
            ConfigSource::Broker => "broker",
            ConfigSource::AllBrokers => "cluster",
            ConfigSource::BrokerFile => "file",
            _ => "default",
        };
        let mut row = config_row(config, source);
        row["sensitive"] = config.sensitive.into();
        row
    });
    Ok(Reply::Json(json!({ "configs": rows.collect::<Value>() })))
}

pub async fn can_stop(call: &Call) -> Outcome {
    let id: i32 = call.params.integer("broker", 0..=i32::MAX.into())?;
    let reasons = stop_check::check(call, Some(NodeId(id))).await?;
    Ok(Reply::Json(
        json!({ "can_stop": reasons.is_empty(), "reasons": reasons.iter().map(Reason::json).collect::<Value>() }),
    ))
}

/// Any setting may delete records or lock clients out, so each change needs a confirmation.
pub async fn configure(call: &Call) -> Outcome {
    let id: Option<i32> = call.params.optional_integer("broker", 0..=i32::MAX.into())?;
    let (name, changes) = (id.map(|id| id.to_string()), changes(call)?);
    call.params.confirm(name.as_deref().unwrap_or("all"))?;
    if let Some(id) = id {
        check_running(call, id).await?;
    }
    let resource = ConfigResource::Broker(name.unwrap_or_default().into());
    call.client().alter_configs(resource, changes, false).await.doing("configuring brokers")?;
    Ok(Reply::Json(json!({ "broker": id })))
}

async fn check_running(call: &Call, id: i32) -> Result<(), ApiError> {
    let is_running = super::lookup::brokers(call).await?.iter().any(|broker| broker.node.0 == id);
    if is_running { Ok(()) } else { Err(ApiError::missing(format!("broker {id} is not running"))) }
}
