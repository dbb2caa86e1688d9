//! Previews an offset reset, and commits exactly the offsets that were previewed.

use super::{group, lookup};
use crate::call::Call;
use crate::error::ApiError;
use crate::reply::{Outcome, Reply};
use operations::group_offsets::GroupOffsets;
use operations::offset_reset::{self, Plan, Target};
use operations::text::count;
use serde_json::{Value, json};
use vltava_client::{GroupDescription, Offset, PartitionIndex, Text, Timestamp, TopicPartition};

pub async fn preview(call: &Call) -> Outcome {
    let params = &call.params;
    let target = match params.choice("to", &["earliest", "latest", "offset", "time", "shift"])? {
        "offset" => Target::Offset(Offset(params.integer("value", 0..=i64::MAX)?)),
        "time" => Target::Time(Timestamp(params.integer("value", 0..=i64::MAX)?)),
        "shift" => Target::Shift(params.integer("value", i64::MIN..=i64::MAX)?),
        to if params.optional_text("value")?.is_some() => {
            return Err(ApiError::invalid(format!("to={to} takes no `value`")));
        }
        "latest" => Target::Latest,
        _ => Target::Earliest,
    };
    let partition = params.optional_integer("partition", 0..=i32::MAX.into())?.map(PartitionIndex);
    let selected = match (params.optional_text("topic")?, partition) {
        (Some(topic), Some(index)) => {
            lookup::check_partition(&lookup::topic(call, topic).await?, index)?;
            Some(vec![(Text::from(topic), index)])
        }
        (Some(topic), None) => Some(lookup::partitions(&lookup::topic(call, topic).await?).collect()),
        (None, Some(_)) => return Err(ApiError::invalid("`partition` needs `topic`")),
        (None, None) => None,
    };
    let group = group::find(call).await?;
    let plan = offset_reset::plan(call, GroupOffsets::new(&group.id, group.group_type), selected, &target).await?;
    Ok(reply(&group, &plan))
}

pub async fn execute(call: &Call) -> Outcome {
    call.params.confirm(call.params.text("group")?)?;
    let rows = call.params.value("offsets").and_then(Value::as_array).filter(|rows| !rows.is_empty());
    let offsets = rows.and_then(|rows| rows.iter().map(offset).collect());
    let offsets = offsets.ok_or_else(|| {
        ApiError::invalid("`offsets` must be a list of objects with `topic`, `partition` and `to`, as in the preview")
    })?;
    let group = group::find(call).await?;
    if !group.members.is_empty() {
        return Err(ApiError::conflict(format!(
            "group `{}` has {}: stop its consumers first",
            group.id,
            count(group.members.len(), "member")
        )));
    }
    let target = GroupOffsets::new(&group.id, group.group_type);
    let plan = offset_reset::plan(call, target, None, &Target::Offsets(offsets)).await?;
    offset_reset::execute(call, target, &plan).await?;
    Ok(reply(&group, &plan))
}

fn offset(row: &Value) -> Option<(TopicPartition, Offset)> {
    let topic = row["topic"].as_str().filter(|topic| topic.len() <= 249)?;
    let to = row["to"].as_i64().or_else(|| row["to"].as_str()?.parse().ok()).filter(|to| *to >= 0)?;
    Some(((topic.into(), PartitionIndex(row["partition"].as_i64()?.try_into().ok()?)), Offset(to)))
}

fn reply(group: &GroupDescription, plan: &Plan) -> Reply {
    let rows = plan.iter().map(|((topic, partition), change)| {
        json!({
            "topic": topic.as_str(), "partition": partition.0, "from": change.from.map(|offset| offset.0), "to": change.to.0,
            "lag": change.end.minus(change.to), "clamped": change.is_clamped,
        })
    });
    Reply::Json(json!({ "group": group.id, "member_count": group.members.len(), "offsets": rows.collect::<Value>() }))
}
