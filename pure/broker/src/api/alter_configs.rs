//! AlterConfigs 0 to 2, which replaces all of a resource's values, and IncrementalAlterConfigs 0 and 1, which changes
//! some (KIP-339). The last version of each is flexible.

use super::authorization::Caller;
use super::split_request::Split;
use super::{Outcome, Request, Shard, ShardOp, Step, error_fields, loggers};
use crate::requests::forwarding::Route;
use ::metadata::Refused;
use ::metadata::acl;
use ::metadata::config::{self, Operation, Overrides, Resource, ResourceKind};
use ::metadata::controller::{Command, ConfigChange, Reply};
use std::collections::{BTreeMap, VecDeque};
use types::codec::Reader;
use types::{ErrorCode, Text};
use wire::alter_configs_response::AlterConfigsResourceResponse as ResourceResult;
use wire::{
    AlterConfigsRequest, AlterConfigsResponse, ApiKey, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
    incremental_alter_configs_response,
};

/// A resource in the request, and its change.
struct ResourceChange {
    kind: i8,
    name: Text,
    change: ConfigChange,
}

/// As in Kafka, a broker changes its log levels and rejects invalid broker configs itself, and forwards the other resources.
pub(super) fn route(shard: &mut Shard, request: &Request, body: &Reader) -> Route {
    macro_rules! split {
        ($request:ident, $changes:ident) => {{
            let Ok(mut local) = request.decode::<$request>(body.clone()) else { return Route::Controller(None) };
            let changes = $changes(local.clone());
            let (resources, mut position) = (std::mem::take(&mut local.resources), positions(&changes));
            let mut remainder = local.clone();
            for (change, resource) in changes.iter().zip(resources) {
                let part = if is_local(shard, request, change) { &mut local } else { &mut remainder };
                part.resources.push(resource);
            }
            match (local.resources.is_empty(), remainder.resources.is_empty()) {
                (true, _) => Route::Controller(None),
                (false, true) => Route::Local,
                (false, false) => Split { local, remainder }.route(shard, request, move |response, local| {
                    response.responses.extend(local.responses);
                    response.responses.sort_by_cached_key(|it| position(it.resource_type, &it.resource_name));
                }),
            }
        }};
    }
    match request.key {
        ApiKey::AlterConfigs => split!(AlterConfigsRequest, replacements),
        ApiKey::IncrementalAlterConfigs => split!(IncrementalAlterConfigsRequest, operations),
        _ => Route::Controller(None),
    }
}

/// A response lists the resources in the order of its request. Each position is returned once, so duplicates keep theirs.
fn positions(requested: &[ResourceChange]) -> impl FnMut(i8, &Text) -> Option<usize> + use<> {
    let mut positions = positions_by_resource(requested);
    move |kind, name| positions.get_mut(&(kind, name.clone()))?.pop_front()
}

fn positions_by_resource(requested: &[ResourceChange]) -> BTreeMap<(i8, Text), VecDeque<usize>> {
    let mut positions = BTreeMap::<_, VecDeque<_>>::new();
    for (at, resource) in requested.iter().enumerate() {
        positions.entry((resource.kind, resource.name.clone())).or_default().push_back(at);
    }
    positions
}

fn is_local(shard: &Shard, request: &Request, entry: &ResourceChange) -> bool {
    match ResourceKind::from_code(entry.kind) {
        Some(ResourceKind::BrokerLogger) => request.key == ApiKey::IncrementalAlterConfigs,
        Some(ResourceKind::Broker) => {
            let resource = Resource::new(ResourceKind::Broker, entry.name.clone());
            Caller::of(shard, request).runs(shard, acl::Operation::AlterConfigs)
                && check_locally(shard, request, &resource, &entry.change).is_err()
        }
        _ => false,
    }
}

/// Validates what the active controller cannot or may not. Other faults of the change are left to it.
fn check_locally(shard: &Shard, request: &Request, resource: &Resource, change: &ConfigChange) -> Result<(), Refused> {
    if resource.kind != ResourceKind::Broker {
        return Ok(());
    }
    let (image, settings) = (&shard.context.image, &shard.context.settings.values);
    let current = image.overrides(resource).cloned().unwrap_or_default();
    let next = match change {
        ConfigChange::Replace(given) => config::replace(settings, resource, given),
        ConfigChange::Incremental(operations) => config::alter(settings, resource, &current, operations),
        ConfigChange::Refused(refused) => Err(refused.clone()),
    };
    // Kafka's controller stores broker configs unchecked: it relies on the forwarding broker.
    if let Some(kafka) = image.oldest_kafka(shard.membership.controller()) {
        let next = next.as_ref().map_err(Refused::clone)?;
        kafka.check_configs(resource, &current, next)?;
        // A forwarding broker has done this, perhaps as Kafka with its own plugins.
        if request.envelope.is_none() {
            config::check_change_for_kafka(settings, image.metadata_version(), resource, &current, next)?;
        }
    }
    // The controller does not know the static settings that these changes must fit.
    let is_default = resource.name.is_empty() && request.envelope.is_none();
    let is_own = resource.name.parse() == Ok(shard.context.node.id.0);
    match next {
        // Only a dedicated controller has skipped this check.
        Ok(next) if is_default => config::check_consistency(settings, resource, &next).map_err(|refused| {
            let advice = "by this controller's settings; if the brokers have others, send the change to a broker";
            Refused::new(refused.code, format!("{} ({advice})", refused.message))
        }),
        Ok(next) => check_listeners(shard, request, resource, &current, &next),
        Err(refused) if is_default || is_own => Err(refused),
        Err(_) => Ok(()),
    }
}

/// Only the broker itself can read its key and trust stores.
fn check_listeners(
    shard: &Shard,
    request: &Request,
    resource: &Resource,
    current: &Overrides,
    next: &Overrides,
) -> Result<(), Refused> {
    let (node, settings) = (&shard.context.node, &shard.context.settings.values);
    let Some(validator) = node.security.validator.as_ref().filter(|_| !resource.name.is_empty()) else { return Ok(()) };
    let is_set =
        |(name, value): (&Text, &Text)| name.starts_with(config::LISTENER_PREFIX) && current.get(name) != Some(value);
    let checked = if resource.name.parse() == Ok(node.id.0) {
        validator.validate(&settings.with_overrides(resource, next))
    } else if request.envelope.is_none() && next.iter().any(is_set) {
        Err(format!("Listener settings of broker {} must be sent to that broker, which validates them", resource.name))
    } else {
        Ok(())
    };
    checked.map_err(|message| Refused::new(ErrorCode::INVALID_REQUEST, message))
}

fn replacements(body: AlterConfigsRequest) -> Vec<ResourceChange> {
    let resource = |resource: wire::alter_configs_request::AlterConfigsResource| {
        let pair = |config: wire::alter_configs_request::AlterableConfig| {
            (config.name.detached(), config.value.as_ref().map(Text::detached))
        };
        let change = ConfigChange::Replace(resource.configs.into_iter().map(pair).collect());
        ResourceChange { kind: resource.resource_type, name: resource.resource_name.detached(), change }
    };
    refuse_duplicates(body.resources.into_iter().map(resource).collect())
}

pub(crate) fn start(shard: &mut Shard, request: Request, body: AlterConfigsRequest) -> Step {
    let validate_only = body.validate_only;
    alter(shard, request, replacements(body), validate_only, |request, responses| {
        request.reply(&AlterConfigsResponse { responses, ..Default::default() })
    })
}

fn operations(body: IncrementalAlterConfigsRequest) -> Vec<ResourceChange> {
    let resource = |resource: wire::incremental_alter_configs_request::AlterConfigsResource| {
        let operation = |config: wire::incremental_alter_configs_request::AlterableConfig| {
            let value = config.value.as_ref().map(Text::detached);
            Ok((config.name.detached(), Operation::read(config.config_operation, &config.name, value)?))
        };
        let operations: Result<Vec<_>, Refused> = resource.configs.into_iter().map(operation).collect();
        let change = operations.map_or_else(ConfigChange::Refused, ConfigChange::Incremental);
        ResourceChange { kind: resource.resource_type, name: resource.resource_name.detached(), change }
    };
    refuse_duplicates(body.resources.into_iter().map(resource).collect())
}

pub(crate) fn start_incremental(shard: &mut Shard, request: Request, body: IncrementalAlterConfigsRequest) -> Step {
    let validate_only = body.validate_only;
    alter(shard, request, operations(body), validate_only, |request, entries| {
        let response = |result: ResourceResult| incremental_alter_configs_response::AlterConfigsResourceResponse {
            error_code: result.error_code,
            error_message: result.error_message,
            resource_type: result.resource_type,
            resource_name: result.resource_name,
            ..Default::default()
        };
        let responses = entries.into_iter().map(response).collect();
        request.reply(&IncrementalAlterConfigsResponse { responses, ..Default::default() })
    })
}

/// The controller would not see a duplicate whose other entry is handled locally.
fn refuse_duplicates(mut requested: Vec<ResourceChange>) -> Vec<ResourceChange> {
    for at in positions_by_resource(&requested).into_values().filter(|positions| positions.len() > 1).flatten() {
        let refused = Refused::new(ErrorCode::INVALID_REQUEST, "Each resource must appear at most once.");
        requested[at].change = ConfigChange::Refused(refused);
    }
    requested
}

fn alter(
    shard: &mut Shard,
    request: Request,
    requested: Vec<ResourceChange>,
    validate_only: bool,
    reply: fn(&Request, Vec<ResourceResult>) -> Step,
) -> Step {
    let mut position = positions(&requested);
    let (done, changes) = preprocess(shard, &request, requested, validate_only);
    let mut respond = move |shard: &mut Shard, mut entries: Vec<ResourceResult>| {
        entries.sort_by_cached_key(|it| position(it.resource_type, &it.resource_name));
        request.count_errors(shard, entries.iter().map(|entry| entry.error_code));
        reply(&request, entries)
    };
    let resources: Vec<Resource> = changes.iter().map(|(resource, _)| resource.clone()).collect();
    if resources.is_empty() {
        return respond(shard, done);
    }
    let alter = ShardOp::controller(Command::AlterConfigs { changes, validate_only });
    Step::one(alter, move |shard: &mut Shard, outcome| {
        let results = match outcome {
            Outcome::Controller(Reply::AlterConfigs(results)) => results,
            other => other.refuse_all(resources),
        };
        let entries = results.into_iter().map(|(it, result)| resource_result(it.kind.code(), it.name, result));
        respond(shard, entries.chain(done).collect())
    })
}

/// Returns the results that need no controller, and the changes that do.
fn preprocess(
    shard: &Shard,
    request: &Request,
    requested: Vec<ResourceChange>,
    validate_only: bool,
) -> (Vec<ResourceResult>, Vec<(Resource, ConfigChange)>) {
    let (mut done, mut changes) = (Vec::new(), Vec::with_capacity(requested.len()));
    let caller = Caller::of(shard, request);
    let may = |resource: &Resource| {
        let may = caller.may_with_configs(shard, acl::Operation::AlterConfigs, resource);
        may.map_err(|code| Refused::new(code, code.to_string()))
    };
    for ResourceChange { kind, name, change } in requested {
        let Some(known) = ResourceKind::from_code(kind) else {
            let refused = Refused::new(ErrorCode::INVALID_REQUEST, format!("resource type {kind} is unknown"));
            done.push(resource_result(kind, name, Err(refused)));
            continue;
        };
        let resource = Resource::new(known, name);
        if let Err(refused) = may(&resource).and_then(|()| check_locally(shard, request, &resource, &change)) {
            done.push(resource_result(kind, resource.name, Err(refused)));
        } else if known == ResourceKind::BrokerLogger {
            let node = &shard.context.node;
            let result = match change {
                ConfigChange::Incremental(operations) => {
                    loggers::alter(node.id, &node.loggers, &resource.name, &operations, validate_only)
                }
                ConfigChange::Refused(refused) => Err(refused),
                // Kafka's error message.
                ConfigChange::Replace(_) => {
                    Err(Refused::new(ErrorCode::INVALID_REQUEST, format!("Unknown resource type {kind}")))
                }
            };
            done.push(resource_result(kind, resource.name, result));
        } else {
            changes.push((resource, change));
        }
    }
    (done, changes)
}

fn resource_result(resource_type: i8, resource_name: Text, result: Result<(), Refused>) -> ResourceResult {
    let (error_code, error_message) = error_fields(result);
    ResourceResult { resource_type, resource_name, error_code, error_message, ..Default::default() }
}
