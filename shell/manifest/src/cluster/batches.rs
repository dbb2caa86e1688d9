//! Requests for many topics at once. The client's own take one, which would cost a metadata commit for each.

use crate::model::{Settings, Topic};
use crate::plan::guards::GUARDS;
use crate::settings::is_operational;
use vltava_client::{AdminRequest, ApiError, ConfigChange, ErrorCode, Request, Response, Text};
use wire::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use wire::describe_configs_request::DescribeConfigsResource;
use wire::describe_configs_response::DescribeConfigsResult;
use wire::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::{CreateTopicsRequest, DescribeConfigsRequest, IncrementalAlterConfigsRequest};

pub const TOPICS_MAX: usize = 200;
/// Kafka's controller refuses an operation of more than 10,000 records.
pub const RECORDS_MAX: usize = 5000;
const TOPIC_RESOURCE: i8 = 2;
const TOPIC_SOURCE: i8 = 1;

pub struct DescribeConfigs<'a>(pub &'a [Text]);

#[derive(Default)]
pub struct Configs {
    pub overrides: Settings,
    pub inherited: Settings,
    pub sensitive: Vec<Text>,
}

impl AdminRequest for DescribeConfigs<'_> {
    type Answer = Vec<(Text, Result<Configs, ApiError>)>;

    fn request(&self) -> Request {
        let resource = |name: &Text| DescribeConfigsResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: name.clone(),
            configuration_keys: None,
            ..Default::default()
        };
        DescribeConfigsRequest { resources: self.0.iter().map(resource).collect(), ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<Self::Answer, ApiError> {
        match response {
            Response::DescribeConfigs(response) if response.results.len() == self.0.len() => {
                Ok(response.results.iter().map(|it| (it.resource_name.detached(), configs(it))).collect())
            }
            _ => Err(ApiError::foreign()),
        }
    }
}

fn configs(result: &DescribeConfigsResult) -> Result<Configs, ApiError> {
    check(&result.resource_name, result.error_code, result.error_message.as_ref())?;
    let mut configs = Configs::default();
    for config in &result.configs {
        let (name, value) = (config.name.as_str(), config.value.as_ref());
        if config.config_source != TOPIC_SOURCE {
            let guarded = GUARDS.iter().find(|it| it.topic == name).zip(value);
            configs.inherited.extend(guarded.map(|(guard, value)| (Text::from_static(guard.topic), value.detached())));
        } else if !is_operational(name) {
            match value.filter(|_| !config.is_sensitive) {
                Some(value) => drop(configs.overrides.insert(name.into(), value.detached())),
                None => configs.sensitive.push(name.into()),
            }
        }
    }
    Ok(configs)
}

pub struct CreateTopics<'a> {
    pub topics: &'a [(&'a Text, &'a Topic)],
    pub timeout_ms: i32,
    pub validate_only: bool,
}

impl AdminRequest for CreateTopics<'_> {
    type Answer = ();

    fn request(&self) -> Request {
        let config = |(name, value): (&Text, &Text)| CreatableTopicConfig {
            name: name.clone(),
            value: Some(value.clone()),
            ..Default::default()
        };
        let topics = self.topics.iter().map(|&(name, topic)| CreatableTopic {
            name: name.clone(),
            num_partitions: topic.partitions.unwrap_or(-1),
            replication_factor: topic.replication_factor.unwrap_or(-1),
            configs: topic.config.iter().map(config).collect(),
            ..Default::default()
        });
        let CreateTopics { timeout_ms, validate_only, .. } = *self;
        CreateTopicsRequest { topics: topics.collect(), timeout_ms, validate_only, ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<(), ApiError> {
        let Response::CreateTopics(response) = response else { return Err(ApiError::foreign()) };
        // An earlier attempt or another node has created it. The next plan shows whether it differs.
        let mut results = response.topics.iter().filter(|it| it.error_code != ErrorCode::TOPIC_ALREADY_EXISTS);
        results.try_for_each(|it| check(&it.name, it.error_code, it.error_message.as_ref()))
    }
}

pub struct AlterConfigs<'a> {
    pub topics: &'a [(&'a Text, Vec<&'a (Text, ConfigChange)>)],
    pub validate_only: bool,
}

impl AdminRequest for AlterConfigs<'_> {
    type Answer = ();

    fn request(&self) -> Request {
        let config = |(name, change): &(Text, ConfigChange)| {
            let value = if let ConfigChange::Set(value) = change { Some(value.clone()) } else { None };
            // 0 is SET, and 1 is DELETE.
            AlterableConfig {
                name: name.clone(),
                config_operation: value.is_none().into(),
                value,
                ..Default::default()
            }
        };
        let resources = self.topics.iter().map(|(name, changes)| AlterConfigsResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: (*name).clone(),
            configs: changes.iter().copied().map(config).collect(),
            ..Default::default()
        });
        IncrementalAlterConfigsRequest {
            resources: resources.collect(),
            validate_only: self.validate_only,
            ..Default::default()
        }
        .into()
    }

    fn read(&self, response: Response) -> Result<(), ApiError> {
        let Response::IncrementalAlterConfigs(response) = response else { return Err(ApiError::foreign()) };
        response.responses.iter().try_for_each(|it| check(&it.resource_name, it.error_code, it.error_message.as_ref()))
    }
}

pub fn check(topic: &str, code: ErrorCode, message: Option<&Text>) -> Result<(), ApiError> {
    if code.is_ok() {
        return Ok(());
    }
    let why = message.filter(|it| !it.is_empty()).map(|it| format!(": {it}")).unwrap_or_default();
    Err(ApiError { code, message: Some(format!("topic {topic}{why}")) })
}
