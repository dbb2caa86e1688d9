//! Turns pushed metrics into Prometheus series. Every name gets a prefix, so that a client cannot report a broker's metric.

use super::otlp::{self, AttributeValue, Malformed, Point};
use crate::interface::metrics::{CLIENT_METRIC_PREFIX, ClientSeries};
use std::collections::BTreeMap;
use types::Text;

/// The most points that one push may have. Further ones are dropped.
const POINTS_MAX: usize = 2000;
const NAME_BYTES_MAX: usize = 200;
const LABELS_MAX: usize = 16;
/// Longer values are cut.
const LABEL_BYTES_MAX: usize = 256;
/// Of the standard metrics.
const KAFKA_PREFIX: &str = "org.apache.kafka.";

/// The labels that the broker adds to every series.
pub const CLIENT_LABELS: [&str; 5] =
    ["client_id", "client_instance_id", "client_software_name", "client_software_version", "principal"];
/// Labels that mean something to Prometheus.
const RESERVED_LABELS: [&str; 4] = ["instance", "job", "le", "quantile"];

/// The content of one push.
#[derive(Debug, Default)]
pub struct Decoded {
    /// Sorted and distinct.
    pub series: Vec<ClientSeries>,
    /// Requested points that are over a limit, or are not numbers.
    pub dropped: u64,
}

/// Decodes the metrics whose names begin with one of `requested`, which is `*` for all.
pub fn decode(data: &[u8], requested: &[Text]) -> Result<Decoded, Malformed> {
    let (mut all, mut points, mut dropped) = (BTreeMap::new(), 0, 0);
    otlp::read(data, |point| {
        points += 1;
        if points > POINTS_MAX {
            dropped += 1;
        } else if requested.iter().any(|prefix| prefix.as_str() == "*" || point.name.starts_with(prefix.as_str())) {
            match (point.value, name(&point), labels(&point)?) {
                (Some(value), Some(name), Some(labels)) => drop(all.insert((name, labels), value)),
                _ => dropped += 1,
            }
        }
        Ok(())
    })?;
    let series = all.into_iter().map(|((name, labels), value)| ClientSeries { name, labels, value }).collect();
    Ok(Decoded { series, dropped })
}

fn name(point: &Point<'_>) -> Option<String> {
    let name = point.name.strip_prefix(KAFKA_PREFIX).unwrap_or(point.name);
    let name = identifier(name)?;
    let suffix = if point.is_counter && !name.ends_with("_total") { "_total" } else { "" };
    Some(format!("{CLIENT_METRIC_PREFIX}{name}{suffix}"))
}

/// Sorted by name. `None` if there are too many.
fn labels(point: &Point<'_>) -> Result<Option<Vec<(String, String)>>, Malformed> {
    let (mut labels, mut count) = (BTreeMap::new(), 0);
    for attributes in point.attributes {
        attributes.each(|key, value| {
            count += 1;
            let Some(name) = (count <= LABELS_MAX).then(|| label_name(key)).flatten() else { return };
            let value = match value {
                AttributeValue::Text(text) => label_value(text),
                AttributeValue::Boolean(value) => value.to_string(),
                AttributeValue::Integer(value) => value.to_string(),
                AttributeValue::Float(value) => format!("{value:?}"),
            };
            // To Prometheus, an empty label is an absent one.
            if !value.is_empty() {
                labels.insert(name, value);
            }
        })?;
    }
    Ok((count <= LABELS_MAX).then(|| labels.into_iter().collect()))
}

fn label_name(key: &str) -> Option<String> {
    let name = identifier(key)?;
    let is_taken = CLIENT_LABELS.contains(&name.as_str()) || RESERVED_LABELS.contains(&name.as_str());
    let is_valid = name.starts_with(|first: char| first.is_ascii_alphabetic());
    Some(if is_valid && !is_taken { name } else { format!("exported_{name}") })
}

/// `None` if the text is empty or too long.
fn identifier(text: &str) -> Option<String> {
    let valid = |character: char| if character.is_ascii_alphanumeric() { character } else { '_' };
    (1..=NAME_BYTES_MAX).contains(&text.len()).then(|| text.chars().map(valid).collect())
}

/// The encoder escapes quotes and backslashes.
pub fn label_value(text: &str) -> String {
    text[..text.floor_char_boundary(LABEL_BYTES_MAX)].replace(char::is_control, " ")
}
