//! The JSON files that Kafka's tools read: a versioned list of partitions or topics.

use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::BTreeMap;
use terminal::error::CliError;
use terminal::kafka::arguments::Arguments;
use terminal::output::name;
use vltava_client::{PartitionIndex, Text, TopicPartition};

/// Visits the entries of `list` in the file that `option` names.
pub fn each_entry(
    given: &Arguments,
    option: &str,
    list: &str,
    mut visit: impl FnMut(&Value) -> Result<(), String>,
) -> Result<(), CliError> {
    let path = given.need(option)?;
    let mut read = || {
        let text = std::fs::read_to_string(path).map_err(|error| error.to_string())?;
        let file: Value = serde_json::from_str(&text).map_err(|error| error.to_string())?;
        if let Some(version) = file.get("version").filter(|version| **version != 1) {
            return Err(format!("version {version} is not supported, only 1"));
        }
        let entries: Vec<Value> = field(&file, list)?;
        entries
            .iter()
            .enumerate()
            .try_for_each(|(at, entry)| visit(entry).map_err(|why| format!("{list}[{at}]: {why}")))
    };
    read().map_err(|why| CliError::usage(format!("--{option} {path}: {why}")))
}

/// The partitions in the file, each with what `read` takes from its entry.
pub fn partitions<T>(
    given: &Arguments,
    option: &str,
    read: impl Fn(&Value) -> Result<T, String>,
) -> Result<BTreeMap<TopicPartition, T>, CliError> {
    let mut partitions = BTreeMap::new();
    each_entry(given, option, "partitions", |entry| {
        let partition = (Text::from(field::<String>(entry, "topic")?), PartitionIndex(field(entry, "partition")?));
        let earlier = partitions.insert(partition.clone(), read(entry)?);
        earlier.map_or(Ok(()), |_| Err(format!("{} is listed twice", name(&partition))))
    })?;
    Ok(partitions)
}

pub fn field<T: DeserializeOwned>(object: &Value, name: &str) -> Result<T, String> {
    let value = object.get(name).ok_or_else(|| format!("the field `{name}` is missing"))?;
    T::deserialize(value).map_err(|error| format!("`{name}`: {error}"))
}
