//! DescribeConfigs 0 to 4: config values with their sources and synonyms.
//!
//! 1 has sources and synonyms (KIP-226), 3 has types and documentation (KIP-569), 4 is flexible.

use super::authorization::Caller;
use super::request_limits::refuse_repeats;
use super::{Request, Shard, Step, error_fields, loggers};
use ::metadata::Refused;
use ::metadata::acl::Operation;
use ::metadata::config::{ConfigEntry, Resource, ResourceKind, Source, definitions, describe};
use types::limits::DESCRIBED_CONFIGS_MAX;
use types::{ErrorCode, Text};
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
    let mut results = Vec::with_capacity(body.resources.len());
    let caller = Caller::of(shard, &request);
    for resource in &body.resources {
        let (resource_type, resource_name) = (resource.resource_type, resource.resource_name.clone());
        let mut result = DescribeConfigsResult { resource_type, resource_name, ..Default::default() };
        match configs(shard, &caller, resource) {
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
) -> Result<Vec<DescribeConfigsResourceResult>, Refused> {
    let unknown =
        || Refused::new(ErrorCode::INVALID_REQUEST, format!("resource type {} is unknown", requested.resource_type));
    let kind = ResourceKind::from_code(requested.resource_type).ok_or_else(unknown)?;
    let resource = Resource::new(kind, requested.resource_name.clone());
    let allowed = caller.may_with_configs(shard, Operation::DescribeConfigs, &resource);
    allowed.map_err(|code| Refused::new(code, code.to_string()))?;
    // An empty list of names means all configs, like null.
    let keys = requested.configuration_keys.as_deref().filter(|keys| !keys.is_empty());
    let entries = describe(&resource, &shard.context.image, &shard.context.settings.values, keys)?;
    if kind == ResourceKind::BrokerLogger {
        return Ok(loggers::describe(&shard.context.node.loggers, keys));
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
