//! Requests that describe and alter client quotas.

use super::{AdminRequest, ApiError, done};
use crate::admin::Admin;
use std::collections::BTreeMap;
use types::Text;
use wire::alter_client_quotas_request::{EntityData, EntryData, OpData};
use wire::{AlterClientQuotasRequest, DescribeClientQuotasRequest, Request, Response};

/// A quota entity: entity types (`user`, `client-id`, `ip`), each with a name, or `None` for the default entity.
type Entity = BTreeMap<Text, Option<Text>>;

struct DescribeQuotas;

struct AlterQuotas {
    entity: Entity,
    /// `None` removes a quota.
    limits: BTreeMap<Text, Option<f64>>,
    validate_only: bool,
}

impl Admin {
    /// Lists all quota entities, with their quotas by Kafka's config keys.
    pub fn describe_quotas() -> impl AdminRequest<Answer = Vec<(Entity, BTreeMap<Text, f64>)>> {
        DescribeQuotas
    }

    /// Sets quotas of one entity, or removes those that are `None`. Unlisted quotas are unchanged.
    pub fn alter_quotas(
        entity: Entity,
        limits: BTreeMap<Text, Option<f64>>,
        validate_only: bool,
    ) -> impl AdminRequest<Answer = ()> {
        AlterQuotas { entity, limits, validate_only }
    }
}

impl AdminRequest for DescribeQuotas {
    type Answer = Vec<(Entity, BTreeMap<Text, f64>)>;

    fn request(&self) -> Request {
        DescribeClientQuotasRequest::default().into()
    }

    fn read(&self, response: Response) -> Result<Self::Answer, ApiError> {
        let Response::DescribeClientQuotas(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, response.error_message.as_ref())?;
        let mut quotas: Self::Answer = Vec::new();
        for entry in response.entries.into_iter().flatten() {
            let parts = entry.entity.iter();
            let parts = parts.map(|part| (part.entity_type.detached(), part.entity_name.as_ref().map(Text::detached)));
            quotas.push((parts.collect(), entry.values.iter().map(|one| (one.key.detached(), one.value)).collect()));
        }
        quotas.sort_by(|one, other| one.0.cmp(&other.0));
        Ok(quotas)
    }
}

impl AdminRequest for AlterQuotas {
    done!(AlterClientQuotas, entries);

    fn request(&self) -> Request {
        let part = |(kind, name): (&Text, &Option<Text>)| EntityData {
            entity_type: kind.clone(),
            entity_name: name.clone(),
            ..Default::default()
        };
        let op = |(key, value): (&Text, &Option<f64>)| OpData {
            key: key.clone(),
            value: value.unwrap_or_default(),
            remove: value.is_none(),
            ..Default::default()
        };
        let entry = EntryData {
            entity: self.entity.iter().map(part).collect(),
            ops: self.limits.iter().map(op).collect(),
            ..Default::default()
        };
        let validate_only = self.validate_only;
        AlterClientQuotasRequest { entries: vec![entry], validate_only, ..Default::default() }.into()
    }
}
