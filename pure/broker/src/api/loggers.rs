//! Describes and alters `broker-logger` resources (KIP-412). Levels are local to this process and not persisted.

use crate::interface::loggers::{LogLevel, Loggers, REQUESTS, ROOT};
use ::metadata::Refused;
use ::metadata::config::{Operation, Source};
use types::{ErrorCode, NodeId, Text};
use wire::describe_configs_response::DescribeConfigsResourceResult;

/// All loggers, or only the named ones.
pub(super) fn describe(loggers: &Loggers, names: Option<&[Text]>) -> Vec<DescribeConfigsResourceResult> {
    let levels = loggers.levels().into_iter();
    let selected = levels.filter(|(name, _)| names.is_none_or(|names| names.iter().any(|it| it == name)));
    let entry = |(name, level): (&'static str, LogLevel)| DescribeConfigsResourceResult {
        name: Text::from_static(name),
        value: Some(Text::from_static(level.name())),
        config_source: Source::BrokerLogger.code(),
        ..Default::default()
    };
    selected.map(entry).collect()
}

/// Changes all the named levels, or none.
pub(super) fn alter(
    own: NodeId,
    loggers: &Loggers,
    broker: &str,
    operations: &[(Text, Operation)],
    validate_only: bool,
) -> Result<(), Refused> {
    let refused = |code, message: String| Err(Refused::new(code, message));
    match broker.parse::<i32>() {
        Ok(id) if id == own.0 => {}
        Ok(id) => {
            let message = format!("Unexpected node id. Expected {own}, but received {id}");
            return refused(ErrorCode::INVALID_REQUEST, message);
        }
        Err(_) => {
            return refused(ErrorCode::INVALID_REQUEST, format!("Expected a numeric node id, found '{broker}'."));
        }
    }
    let mut changes = Vec::new();
    for (name, operation) in operations {
        if ![ROOT, REQUESTS].iter().any(|known| name == known) {
            let message = format!("Logger {name} does not exist! There are {ROOT} and {REQUESTS}");
            return refused(ErrorCode::INVALID_CONFIG, message);
        }
        if changes.iter().any(|(other, _)| *other == name) {
            return refused(ErrorCode::INVALID_REQUEST, "Error due to duplicate config keys".to_owned());
        }
        let level = match operation {
            Operation::Set(level) => match LogLevel::named(level) {
                None => {
                    let message = format!(
                        "Unknown level {level} for logger {name}: use TRACE, DEBUG, INFO, WARN, ERROR or FATAL"
                    );
                    return refused(ErrorCode::INVALID_CONFIG, message);
                }
                known => known,
            },
            Operation::Delete if name == ROOT => {
                let message = "Removing the log level of the root logger is not allowed".to_owned();
                return refused(ErrorCode::INVALID_REQUEST, message);
            }
            Operation::Delete => None,
            Operation::Append(_) | Operation::Subtract(_) => {
                let word = if matches!(operation, Operation::Append(_)) { "APPEND" } else { "SUBTRACT" };
                let message = format!("{word} operation is not allowed for the BROKER_LOGGER resource");
                return refused(ErrorCode::INVALID_REQUEST, message);
            }
        };
        changes.push((name, level));
    }
    if !validate_only {
        changes.into_iter().for_each(|(name, level)| loggers.set(name, level));
    }
    Ok(())
}
