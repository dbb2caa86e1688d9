//! AlterConfigs and IncrementalAlterConfigs.

use super::elections::reconsider_configured;
use super::{ConfigChange, config_changes, min_isr, repeated};
use crate::api_error::refuse;
use crate::config::{self, Overrides, Resource, ResourceKind, Settings};
use crate::default_replication::{self, IMPLIED_MINIMUM, MINIMUM, Replication};
use crate::generated::Record;
use crate::image::Image;
use crate::names;
use crate::{KafkaRelease, Refused, deletion_protection, remote_storage};
use types::{ErrorCode, NodeId};

type Altered = Vec<(Resource, Result<(), Refused>)>;

/// Each resource changes atomically, and independently of the others.
pub(super) fn alter(
    image: &Image,
    settings: &Settings,
    kafka: Option<KafkaRelease>,
    changes: &[(Resource, ConfigChange)],
) -> (Vec<Record>, Altered) {
    let repeated = repeated(changes.iter().map(|(resource, _)| resource));
    let mut records = Vec::new();
    let mut altered = Altered::new();
    for (resource, change) in changes {
        let result = if repeated.contains(resource) {
            Err(Refused::new(ErrorCode::INVALID_REQUEST, "Each resource must appear at most once."))
        } else {
            alter_one(image, settings, kafka, resource, change).map(|changed| records.extend(changed))
        };
        altered.push((resource.clone(), result));
    }
    if records.iter().any(affects_leaders) {
        // In one batch, so that the new configs and the resulting partition changes become visible together.
        let image = super::after(image, &records);
        records.extend(reconsider_configured(&image, &settings.with_dynamic(&image)));
    }
    (records, altered)
}

/// Whether a config change can affect leadership or eligible leader replicas.
fn affects_leaders(record: &Record) -> bool {
    let Record::Config(config) = record else {
        return false;
    };
    [MINIMUM, "unclean.leader.election.enable"].contains(&config.name.as_str())
}

fn alter_one(
    image: &Image,
    settings: &Settings,
    kafka: Option<KafkaRelease>,
    resource: &Resource,
    change: &ConfigChange,
) -> Result<Vec<Record>, Refused> {
    check_name(image, resource)?;
    let empty = Overrides::new();
    let stored = image.overrides(resource).unwrap_or(&empty);
    let topic = image.topic_by_name(&resource.name).filter(|_| resource.kind == ResourceKind::Topic);
    let explicit = topic.map(|topic| image.explicit_overrides(topic));
    let current = explicit.as_ref().unwrap_or(stored);
    let (mut next, named) = match change {
        ConfigChange::Refused(refused) => return Err(refused.clone()),
        ConfigChange::Replace(given) => {
            let mut next = config::replace(settings, resource, given)?;
            deletion_protection::keep_unless_listed(current, &mut next);
            (next, Vec::from_iter(given.iter().map(|(name, _)| name)))
        }
        ConfigChange::Incremental(operations) => {
            let next = config::alter(settings, resource, current, operations)?;
            (next, Vec::from_iter(operations.iter().map(|(name, _)| name)))
        }
    };
    let is_cluster = resource.kind == ResourceKind::Broker && resource.name.is_empty();
    let mut records = Vec::from_iter(is_cluster.then(|| min_isr::settle(image, settings, change, &mut next)).flatten());
    min_isr::check(image, resource, current, &next, named.into_iter())?;
    topic.map_or(Ok(()), |topic| deletion_protection::check_retention(settings, &topic.name, current, &next))?;
    // Last, as in Kafka: an invalid value takes precedence over an unknown topic.
    check_topic(image, resource)?;
    super::mirror_topics::check_configs(image, resource, current, &next)?;
    kafka.map_or(Ok(()), |kafka| kafka.check_configs(resource, current, &next))?;
    remote_storage::check_change(settings, kafka, resource, current, &next)?;
    let resource = Resource { kind: resource.kind, name: resource.name.detached() };
    if let Some(topic) = topic.filter(|topic| image.implies_minimum(topic)) {
        if next.contains_key(MINIMUM) {
            records.push(default_replication::record(topic.id, Some(Replication::Settled { implies_minimum: false })));
        } else {
            next.insert(MINIMUM.into(), IMPLIED_MINIMUM.into());
        }
    }
    records.extend(config_changes(&resource, stored, &next));
    Ok(records)
}

/// The limit for the name of a group or a client metrics subscription.
const NAME_BYTES_MAX: usize = 1024;

/// Validates the resource's name and, for a broker, that it is registered.
fn check_name(image: &Image, resource: &Resource) -> Result<(), Refused> {
    let name = &resource.name;
    match resource.kind {
        ResourceKind::Group | ResourceKind::ClientMetrics if name.len() > NAME_BYTES_MAX => {
            refuse!(INVALID_REQUEST, "The name is longer than {NAME_BYTES_MAX} bytes.")
        }
        ResourceKind::Topic if name.is_empty() => refuse!(INVALID_REQUEST, "Default topic resources are not allowed."),
        ResourceKind::Topic => names::validate_topic(name),
        ResourceKind::Broker if name.is_empty() => Ok(()),
        ResourceKind::Broker => match name.parse::<i32>() {
            Err(_) => refuse!(INVALID_REQUEST, "The name of a broker resource must be a node id."),
            Ok(id) if id < 0 => refuse!(INVALID_REQUEST, "Invalid negative broker ID."),
            // A Kafka broker accepts only its own id, and returns `INVALID_REQUEST` for any other.
            Ok(id) if image.broker(NodeId(id)).is_none() && image.controller(NodeId(id)).is_none() => {
                refuse!(INVALID_REQUEST, "No broker with id {id} found.")
            }
            Ok(_) => Ok(()),
        },
        ResourceKind::BrokerLogger => {
            refuse!(INVALID_REQUEST, "Log levels must be altered on the broker itself, not through the controller.")
        }
        ResourceKind::ClientMetrics if name.is_empty() => refuse!(INVALID_REQUEST, "Subscription name can't be empty"),
        ResourceKind::Group if name.is_empty() => refuse!(INVALID_REQUEST, "Default group resources are not allowed."),
        ResourceKind::ClientMetrics | ResourceKind::Group => Ok(()),
    }
}

fn check_topic(image: &Image, resource: &Resource) -> Result<(), Refused> {
    let name = &resource.name;
    if resource.kind == ResourceKind::Topic && image.topic_by_name(name).is_none() {
        return refuse!(UNKNOWN_TOPIC_OR_PARTITION, "The topic '{name}' does not exist.");
    }
    Ok(())
}
