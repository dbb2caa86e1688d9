//! Describes and alters configurations and client quotas.

use super::Client;
use crate::error::Error;
use client::admin::*;
use client::{Admin, NodeId, Target, Text};
use std::collections::BTreeMap;

impl Client {
    /// Returns a resource's configuration, sorted by name.
    pub async fn configs(&self, resource: ConfigResource) -> Result<Vec<ConfigEntry>, Error> {
        self.call(owner(&resource), DescribeConfigs(resource)).await
    }

    /// As [`configs`](Self::configs), as one broker knows them. A change reaches the brokers at different times.
    ///
    /// # Errors
    /// As for `configs`.
    pub async fn configs_from(&self, node: NodeId, resource: ConfigResource) -> Result<Vec<ConfigEntry>, Error> {
        self.call(Target::Node(node), DescribeConfigs(resource)).await
    }

    /// Changes the given settings and keeps the others. With `validate_only`, checks the request without applying it.
    ///
    /// # Errors
    /// [`Error::Refused`] with `INVALID_CONFIG` if any change is invalid. None is applied then.
    pub async fn alter_configs(
        &self,
        resource: ConfigResource,
        changes: Vec<(Text, ConfigChange)>,
        validate_only: bool,
    ) -> Result<(), Error> {
        // A controller changes its own log levels, but only the active one changes configurations.
        let is_for_active = self.uses_controllers() && !matches!(resource, ConfigResource::BrokerLogger(_));
        let target = if is_for_active { Target::Controller } else { owner(&resource) };
        self.call(target, AlterConfigs { resource, changes, validate_only }).await
    }

    /// Lists the configurable resources. Brokers before Kafka 4.1 list only client metrics subscriptions.
    pub async fn config_resources(&self) -> Result<Vec<ConfigResource>, Error> {
        self.call(Target::Any, ListConfigResources).await
    }

    /// Returns all client quotas as pairs of an entity and its limits, such as `producer_byte_rate`.
    ///
    /// An entity maps types (`user`, `client-id`, `ip`) to names. `None` is the default entity of that type.
    pub async fn quotas(&self) -> Result<Vec<(BTreeMap<Text, Option<Text>>, BTreeMap<Text, f64>)>, Error> {
        self.call(Target::Any, Admin::describe_quotas()).await
    }

    /// Sets the given quotas of an entity; `None` removes one. With `validate_only`, checks the request without
    /// applying it.
    pub async fn alter_quotas(
        &self,
        entity: BTreeMap<Text, Option<Text>>,
        limits: BTreeMap<Text, Option<f64>>,
        validate_only: bool,
    ) -> Result<(), Error> {
        self.call(Target::Any, Admin::alter_quotas(entity, limits, validate_only)).await
    }
}

/// Only a broker itself serves its own configuration. Any broker serves the other resources.
fn owner(resource: &ConfigResource) -> Target {
    match resource {
        ConfigResource::Broker(name) | ConfigResource::BrokerLogger(name) => {
            name.parse().map_or(Target::Any, |id| Target::Node(NodeId(id)))
        }
        ConfigResource::Topic(_) | ConfigResource::Group(_) | ConfigResource::ClientMetrics(_) => Target::Any,
    }
}
