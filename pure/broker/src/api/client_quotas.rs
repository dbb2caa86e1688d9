//! DescribeClientQuotas and AlterClientQuotas 0 and 1 (KIP-546).

use super::authorization::Caller;
use super::{Outcome, Request, Shard, ShardOp, Step};
use ::metadata::Refused;
use ::metadata::acl::Operation;
use ::metadata::controller::{Command, QuotaChange, Reply};
use ::metadata::quotas::{CLIENT_ID, Entity, IP, USER};
use std::collections::BTreeMap;
use types::{ErrorCode, Text};
use wire::alter_client_quotas_request::OpData;
use wire::describe_client_quotas_request::ComponentData;
use wire::describe_client_quotas_response::{EntityData, EntryData, ValueData};
use wire::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, DescribeClientQuotasRequest, DescribeClientQuotasResponse,
    alter_client_quotas_response,
};

// The match types of a filter component.
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;

/// The required name for each entity type: `Some(None)` is the default entity, and `None` matches any.
type Filter = BTreeMap<Text, Option<Option<Text>>>;

pub(crate) fn start_describe(shard: &mut Shard, request: Request, body: DescribeClientQuotasRequest) -> Step {
    let filter = match filter(&body.components) {
        Ok(filter) => filter,
        Err(refused) => {
            let (error_code, error_message) = request.counted_error(shard, Err(refused));
            return request.reply(&DescribeClientQuotasResponse {
                error_code,
                error_message,
                entries: None,
                ..Default::default()
            });
        }
    };
    let quotas = shard.context.image.quotas().iter().filter(|(entity, _)| fits(entity, &filter, body.strict));
    let part = |(kind, name): &(Text, Option<Text>)| EntityData {
        entity_type: kind.clone(),
        entity_name: name.clone(),
        ..Default::default()
    };
    let value = |(key, value): (&Text, &f64)| ValueData { key: key.clone(), value: *value, ..Default::default() };
    let entries = quotas.map(|(entity, limits)| EntryData {
        entity: entity.iter().map(part).collect(),
        values: limits.iter().map(value).collect(),
        ..Default::default()
    });
    request.reply(&DescribeClientQuotasResponse { entries: Some(entries.collect()), ..Default::default() })
}

fn filter(components: &[ComponentData]) -> Result<Filter, Refused> {
    let invalid = |why: String| Err(Refused::new(ErrorCode::INVALID_REQUEST, why));
    let mut filter = Filter::new();
    for ComponentData { entity_type: kind, match_type, r#match: name, .. } in components {
        if kind.is_empty() {
            return invalid("Invalid empty entity type.".to_owned());
        }
        if filter.contains_key(kind) {
            return invalid(format!("The filter repeats the entity type {kind}."));
        }
        if ![USER, CLIENT_ID, IP].contains(&kind.as_str()) {
            return Err(Refused::new(ErrorCode::UNSUPPORTED_VERSION, format!("Unsupported entity type {kind}")));
        }
        let unexpected_match = |what| invalid(format!("MATCH_TYPE_{what} takes no name to match."));
        let wanted = match (*match_type, name) {
            (EXACT, Some(name)) => Some(Some(name.clone())),
            (EXACT, None) => {
                return invalid("MATCH_TYPE_EXACT needs a name to match.".to_owned());
            }
            (DEFAULT, None) => Some(None),
            (DEFAULT, Some(_)) => return unexpected_match("DEFAULT"),
            (ANY, None) => None,
            (ANY, Some(_)) => return unexpected_match("SPECIFIED"),
            (other, _) => return invalid(format!("Unknown match type {other}")),
        };
        filter.insert(kind.clone(), wanted);
    }
    if filter.contains_key(IP) && filter.len() > 1 {
        let why = "A filter on ip cannot also filter on user or client-id.";
        return invalid(why.to_owned());
    }
    Ok(filter)
}

/// Whether an entity has all components of the filter and, if `strict`, no others. An empty strict filter matches
/// nothing.
fn fits(entity: &Entity, filter: &Filter, strict: bool) -> bool {
    let has = |(kind, wanted): (&Text, &Option<Option<Text>>)| {
        let part = entity.iter().find(|(known, _)| known == kind);
        part.is_some_and(|(_, name)| wanted.as_ref().is_none_or(|wanted| wanted == name))
    };
    filter.iter().all(has) && (!strict || entity.len() == filter.len())
}

pub(crate) fn start_alter(shard: &mut Shard, request: Request, body: AlterClientQuotasRequest) -> Step {
    let limit = |op: &OpData| (op.key.detached(), (!op.remove).then_some(op.value));
    let change = |entry: &wire::alter_client_quotas_request::EntryData| {
        let part = |part: &wire::alter_client_quotas_request::EntityData| {
            (part.entity_type.detached(), part.entity_name.as_ref().map(Text::detached))
        };
        // If an entity type is repeated, the last counts, as in Kafka.
        let entity: BTreeMap<Text, Option<Text>> = entry.entity.iter().map(part).collect();
        QuotaChange { entity: entity.into_iter().collect(), limits: entry.ops.iter().map(limit).collect() }
    };
    let changes: Vec<QuotaChange> = body.entries.iter().map(change).collect();
    let entities: Vec<Entity> = changes.iter().map(|change| change.entity.clone()).collect();
    if let Err(code) = Caller::of(shard, &request).may_on_cluster(shard, Operation::AlterConfigs) {
        let refused = Refused::new(code, "changing quotas requires the ALTER_CONFIGS operation on the cluster");
        let results = vec![Err(refused); entities.len()];
        return altered(shard, &request, entities, results);
    }
    let alter = ShardOp::controller(Command::AlterQuotas { changes, validate_only: body.validate_only });
    Step::one(alter, move |shard, outcome| {
        let results = match outcome {
            Outcome::Controller(Reply::AlterQuotas(results)) => results,
            other => vec![Err(other.into_refused()); entities.len()],
        };
        altered(shard, &request, entities, results)
    })
}

fn altered(shard: &mut Shard, request: &Request, entities: Vec<Entity>, results: Vec<Result<(), Refused>>) -> Step {
    let entry = |(entity, result): (Entity, _)| {
        let (error_code, error_message) = request.counted_error(shard, result);
        let part = |(entity_type, entity_name)| alter_client_quotas_response::EntityData {
            entity_type,
            entity_name,
            ..Default::default()
        };
        let entity = entity.into_iter().map(part).collect();
        alter_client_quotas_response::EntryData { error_code, error_message, entity, ..Default::default() }
    };
    // A duplicate entity gets its last result, as in Kafka.
    let results: BTreeMap<Entity, _> = entities.into_iter().zip(results).collect();
    let entries = results.into_iter().map(entry).collect();
    request.reply(&AlterClientQuotasResponse { entries, ..Default::default() })
}
