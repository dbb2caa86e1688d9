//! DescribeConfigs 0 to 4: config values with their sources and synonyms.
//!
//! 1 has sources and synonyms (KIP-226), 3 has types and documentation (KIP-569), 4 is flexible.

use super::authorization::Caller;
use super::request_limits::refuse_repeats;
use super::share_group_heartbeat::{group_op, reply_of};
use super::{Outcome, Request, Shard, ShardOp, Step, error_fields, loggers};
use crate::coordinators::Groups;
use ::metadata::Refused;
use ::metadata::acl::{Operation, ResourceType};
use ::metadata::config::{ConfigEntry, Resource, ResourceKind, Source, definitions, describe};
use coordinator::group::share::{Command, Reply};
use std::collections::BTreeSet;
use types::limits::DESCRIBED_CONFIGS_MAX;
use types::{ErrorCode, Text, group_by};
use wire::describe_configs_request::DescribeConfigsResource;
use wire::describe_configs_response::{DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym};
use wire::legacy_describe_configs_response::{LegacyConfig, LegacyResult};
use wire::{DescribeConfigsRequest, DescribeConfigsResponse, LegacyDescribeConfigsResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: DescribeConfigsRequest) -> Step {
    // Topics must exist to be described, so the cluster bounds their number.
    let kinds = body.resources.iter().filter_map(|resource| ResourceKind::from_code(resource.resource_type));
    if kinds.filter(|kind| *kind != ResourceKind::Topic).flat_map(definitions).nth(DESCRIBED_CONFIGS_MAX).is_some() {
        return Step::Close(format!("a DescribeConfigs request is for more than {DESCRIBED_CONFIGS_MAX} configs"));
    }
    let resources = body.resources.iter().map(|resource| (resource.resource_type, &resource.resource_name));
    if let Some(refused) = refuse_repeats(&request, resources) {
        return refused;
    }
    let caller = Caller::of(shard, &request);
    let (local, shard_ops) = ask_coordinators(shard, &caller, &body);
    if shard_ops.is_empty() {
        return respond(shard, &request, &body, &BTreeSet::new());
    }
    Step::all(shard_ops, move |shard, outcomes| {
        let mut older = BTreeSet::new();
        for (index, outcome) in outcomes.into_iter().enumerate() {
            if let Outcome::GroupDefaults(groups) = outcome {
                older.extend(groups);
            } else if matches!(reply_of(outcome), Ok(Reply::Described(group)) if !group.has_safe_defaults) {
                older.insert(local[index].clone());
            }
        }
        respond(shard, &request, &body, &older)
    })
}

/// A share group from Kafka or an earlier release keeps Kafka's defaults, which only its coordinator knows.
/// Returns the groups that this broker coordinates, and the operations, which begin with one for each of those.
fn ask_coordinators(shard: &Shard, caller: &Caller, body: &DescribeConfigsRequest) -> (Vec<Text>, Vec<ShardOp>) {
    let context = &shard.context;
    let groups = body.resources.iter().filter(|it| it.resource_type == ResourceKind::Group.code());
    let with_coordinator = |group: &Text| {
        caller.sees(shard, Operation::DescribeConfigs, ResourceType::Group, group).then_some(())?;
        Some((context.image.partition(Groups::partition(context, group)?)?.leader?, group.clone()))
    };
    let groups = groups.filter(|_| context.image.has_safe_queues()).map(|it| &it.resource_name);
    let mut by_coordinator = group_by(groups.filter_map(with_coordinator));
    let local = by_coordinator.remove(&context.node.id).unwrap_or_default();
    let describe = |group: &Text| group_op(shard, group, Ok(Command::Describe { group: group.clone() }));
    let remote = by_coordinator.into_iter().map(|(coordinator, groups)| ShardOp::GroupDefaults { coordinator, groups });
    let shard_ops = local.iter().map(describe).chain(remote).collect();
    (local, shard_ops)
}

/// `older` are the groups with Kafka's defaults.
fn respond(shard: &mut Shard, request: &Request, body: &DescribeConfigsRequest, older: &BTreeSet<Text>) -> Step {
    let mut results = Vec::with_capacity(body.resources.len());
    let caller = Caller::of(shard, request);
    for resource in &body.resources {
        let (resource_type, resource_name) = (resource.resource_type, resource.resource_name.clone());
        let mut result = DescribeConfigsResult { resource_type, resource_name, ..Default::default() };
        match configs(shard, &caller, resource, older) {
            Ok(configs) => result.configs = configs,
            Err(refused) => (result.error_code, result.error_message) = error_fields(Err(refused)),
        }
        for config in &mut result.configs {
            if !body.include_synonyms {
                config.synonyms.clear();
            }
            if !body.include_documentation {
                config.documentation = None;
            }
        }
        shard.context.metrics.error(request.key, result.error_code);
        results.push(result);
    }
    if request.is_legacy() {
        let results = results.into_iter().map(legacy_result).collect();
        return request.reply(&LegacyDescribeConfigsResponse { throttle_time_ms: 0, results });
    }
    request.reply(&DescribeConfigsResponse { results, ..Default::default() })
}

fn legacy_result(result: DescribeConfigsResult) -> LegacyResult {
    let DescribeConfigsResult { error_code, error_message, resource_type, resource_name, configs, .. } = result;
    // Clients take every config of a topic that is not a default for the topic's own.
    let is_default = |source| match resource_type == ResourceKind::Topic.code() {
        true => source != Source::DynamicTopic.code(),
        false => source == Source::Default.code(),
    };
    let configs = configs.into_iter().map(|config| LegacyConfig {
        name: config.name,
        value: config.value,
        read_only: config.read_only,
        is_default: is_default(config.config_source),
        is_sensitive: config.is_sensitive,
    });
    LegacyResult { error_code, error_message, resource_type, resource_name, configs: configs.collect() }
}

fn configs(
    shard: &Shard,
    caller: &Caller,
    requested: &DescribeConfigsResource,
    older: &BTreeSet<Text>,
) -> Result<Vec<DescribeConfigsResourceResult>, Refused> {
    let unknown =
        || Refused::new(ErrorCode::INVALID_REQUEST, format!("resource type {} is unknown", requested.resource_type));
    let kind = ResourceKind::from_code(requested.resource_type).ok_or_else(unknown)?;
    let resource = Resource::new(kind, requested.resource_name.clone());
    let allowed = caller.may_with_configs(shard, Operation::DescribeConfigs, &resource);
    allowed.map_err(|code| Refused::new(code, code.to_string()))?;
    // An empty list of names means all configs, like null.
    let keys = requested.configuration_keys.as_deref().filter(|keys| !keys.is_empty());
    let mut entries = describe(&resource, &shard.context.image, &shard.context.settings.values, keys)?;
    if kind == ResourceKind::BrokerLogger {
        return Ok(loggers::describe(&shard.context.node.loggers, keys));
    }
    if kind == ResourceKind::Group && older.contains(&resource.name) {
        entries.iter_mut().for_each(ConfigEntry::use_kafkas_group_default);
    }
    Ok(entries.into_iter().map(config).collect())
}

fn config(entry: ConfigEntry) -> DescribeConfigsResourceResult {
    let synonym = |synonym: ::metadata::config::Synonym| DescribeConfigsSynonym {
        name: synonym.name,
        value: synonym.value,
        source: synonym.source.code(),
        ..Default::default()
    };
    DescribeConfigsResourceResult {
        name: entry.name,
        value: entry.value,
        read_only: entry.read_only,
        config_source: entry.source.code(),
        is_sensitive: entry.sensitive,
        synonyms: entry.synonyms.into_iter().map(synonym).collect(),
        config_type: entry.kind.code(),
        documentation: Some(Text::from_static(entry.documentation)),
        ..Default::default()
    }
}
