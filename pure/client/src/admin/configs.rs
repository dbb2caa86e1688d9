//! Requests that describe and alter the configuration of topics, brokers and groups.

use super::request::{AdminRequest, ApiError, done};
use types::{NodeId, Text};
use wire::describe_configs_request::DescribeConfigsResource;
use wire::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::{DescribeConfigsRequest, IncrementalAlterConfigsRequest, ListConfigResourcesRequest, Request, Response};

/// A resource that has a configuration.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConfigResource {
    /// A topic, by name.
    Topic(Text),
    /// A broker, by node id. An empty name selects the cluster-wide defaults.
    Broker(Text),
    /// A broker's log levels, by node id.
    BrokerLogger(Text),
    /// A client metrics subscription (KIP-714).
    ClientMetrics(Text),
    /// A group, by id.
    Group(Text),
}

impl ConfigResource {
    /// The configuration of one broker.
    #[must_use]
    pub fn broker(node: NodeId) -> ConfigResource {
        ConfigResource::Broker(node.to_string().into())
    }

    fn on_wire(&self) -> (i8, Text) {
        match self {
            ConfigResource::Topic(name) => (2, name.clone()),
            ConfigResource::Broker(name) => (4, name.clone()),
            ConfigResource::BrokerLogger(name) => (8, name.clone()),
            ConfigResource::ClientMetrics(name) => (16, name.clone()),
            ConfigResource::Group(name) => (32, name.clone()),
        }
    }

    fn from_wire(kind: i8, name: Text) -> Option<ConfigResource> {
        let make = match kind {
            2 => ConfigResource::Topic,
            4 => ConfigResource::Broker,
            8 => ConfigResource::BrokerLogger,
            16 => ConfigResource::ClientMetrics,
            32 => ConfigResource::Group,
            _ => return None,
        };
        Some(make(name))
    }
}

/// Lists the resources that have configs. Brokers before Kafka 4.1 list only client metrics subscriptions.
#[derive(Clone, Copy, Debug)]
pub struct ListConfigResources;

impl AdminRequest for ListConfigResources {
    type Answer = Vec<ConfigResource>;

    fn request(&self) -> Request {
        ListConfigResourcesRequest::default().into()
    }

    fn read(&self, response: Response) -> Result<Vec<ConfigResource>, ApiError> {
        let Response::ListConfigResources(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, None)?;
        let known = response.config_resources.iter();
        let mut resources: Vec<ConfigResource> = known
            .filter_map(|known| ConfigResource::from_wire(known.resource_type, known.resource_name.detached()))
            .collect();
        resources.sort();
        Ok(resources)
    }
}

/// The source of a configuration value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigSource {
    /// A topic override.
    Topic,
    /// A dynamic setting of one broker.
    Broker,
    /// A dynamic cluster-wide default.
    AllBrokers,
    /// The broker's static configuration.
    BrokerFile,
    /// The built-in default.
    Default,
    /// A dynamic log level.
    BrokerLogger,
    /// A client metrics subscription.
    ClientMetrics,
    /// A group override.
    Group,
    /// An unknown source, with its protocol code.
    Other(i8),
}

/// One entry of a resource's configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigEntry {
    /// The setting's name.
    pub name: String,
    /// The effective value, or `None` if it is sensitive or unset.
    pub value: Option<String>,
    /// The source of the value.
    pub source: ConfigSource,
    /// Whether the setting cannot be changed dynamically.
    pub read_only: bool,
    /// Whether the value is a secret.
    pub sensitive: bool,
    /// The name, value and source of each setting that can supply the value, in order of precedence.
    pub synonyms: Vec<(String, Option<String>, ConfigSource)>,
    /// The broker's description of the setting.
    pub documentation: Option<String>,
}

impl ConfigEntry {
    /// Returns the value of the named setting, or `None` if it is missing, sensitive or unset.
    #[must_use]
    pub fn value_of<'a>(configs: &'a [ConfigEntry], name: &str) -> Option<&'a str> {
        configs.iter().find(|config| config.name == name)?.value.as_deref()
    }
}

#[derive(Clone, Debug)]
pub struct DescribeConfigs(pub ConfigResource);

impl AdminRequest for DescribeConfigs {
    type Answer = Vec<ConfigEntry>;

    fn request(&self) -> Request {
        let (resource_type, resource_name) = self.0.on_wire();
        let resource = DescribeConfigsResource { resource_type, resource_name, ..Default::default() };
        let resource = DescribeConfigsResource { configuration_keys: None, ..resource };
        let resources = vec![resource];
        DescribeConfigsRequest { resources, include_synonyms: true, include_documentation: true, ..Default::default() }
            .into()
    }

    fn read(&self, response: Response) -> Result<Vec<ConfigEntry>, ApiError> {
        let Response::DescribeConfigs(response) = response else { return Err(ApiError::foreign()) };
        configs(response.results.first().ok_or_else(ApiError::foreign)?)
    }
}

/// Describes selected configs of several topics.
#[derive(Clone, Debug)]
pub struct DescribeTopicConfigs {
    pub topics: Vec<Text>,
    pub names: Vec<Text>,
}

impl AdminRequest for DescribeTopicConfigs {
    type Answer = Vec<(Text, Result<Vec<ConfigEntry>, ApiError>)>;

    fn request(&self) -> Request {
        let resource = |topic: &Text| {
            let (resource_type, resource_name) = ConfigResource::Topic(topic.clone()).on_wire();
            let configuration_keys = Some(self.names.clone());
            DescribeConfigsResource { resource_type, resource_name, configuration_keys, ..Default::default() }
        };
        DescribeConfigsRequest { resources: self.topics.iter().map(resource).collect(), ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<Self::Answer, ApiError> {
        let Response::DescribeConfigs(response) = response else { return Err(ApiError::foreign()) };
        Ok(response.results.iter().map(|result| (result.resource_name.detached(), configs(result))).collect())
    }
}

fn configs(result: &wire::describe_configs_response::DescribeConfigsResult) -> Result<Vec<ConfigEntry>, ApiError> {
    ApiError::check(result.error_code, result.error_message.as_ref())?;
    let synonym = |known: &wire::describe_configs_response::DescribeConfigsSynonym| {
        (known.name.to_string(), known.value.as_ref().map(Text::to_string), source(known.source))
    };
    let config = |known: &wire::describe_configs_response::DescribeConfigsResourceResult| ConfigEntry {
        name: known.name.to_string(),
        value: known.value.as_ref().map(Text::to_string),
        source: source(known.config_source),
        read_only: known.read_only,
        sensitive: known.is_sensitive,
        synonyms: known.synonyms.iter().map(synonym).collect(),
        documentation: known.documentation.as_ref().map(Text::to_string),
    };
    let mut configs: Vec<ConfigEntry> = result.configs.iter().map(config).collect();
    configs.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(configs)
}

fn source(number: i8) -> ConfigSource {
    match number {
        1 => ConfigSource::Topic,
        2 => ConfigSource::Broker,
        3 => ConfigSource::AllBrokers,
        4 => ConfigSource::BrokerFile,
        5 => ConfigSource::Default,
        6 => ConfigSource::BrokerLogger,
        7 => ConfigSource::ClientMetrics,
        8 => ConfigSource::Group,
        other => ConfigSource::Other(other),
    }
}

/// An incremental change to a setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigChange {
    /// Sets the value.
    Set(Text),
    /// Removes the override.
    Delete,
    /// Adds items to a list.
    Append(Text),
    /// Removes items from a list.
    Subtract(Text),
}

/// Changes the listed configs and keeps the others (KIP-339).
#[derive(Clone, Debug)]
pub struct AlterConfigs {
    pub resource: ConfigResource,
    pub changes: Vec<(Text, ConfigChange)>,
    /// Validates the request without applying it.
    pub validate_only: bool,
}

impl AdminRequest for AlterConfigs {
    done!(IncrementalAlterConfigs, responses);

    fn request(&self) -> Request {
        let change = |(name, change): &(Text, ConfigChange)| {
            let (config_operation, value) = match change {
                ConfigChange::Set(value) => (0, Some(value.clone())),
                ConfigChange::Delete => (1, None),
                ConfigChange::Append(value) => (2, Some(value.clone())),
                ConfigChange::Subtract(value) => (3, Some(value.clone())),
            };
            AlterableConfig { name: name.clone(), config_operation, value, ..Default::default() }
        };
        let (resource_type, resource_name) = self.resource.on_wire();
        let configs = self.changes.iter().map(change).collect();
        let resource = AlterConfigsResource { resource_type, resource_name, configs, ..Default::default() };
        let validate_only = self.validate_only;
        IncrementalAlterConfigsRequest { resources: vec![resource], validate_only, ..Default::default() }.into()
    }
}
