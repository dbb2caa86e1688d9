//! Filters the JSON reports of the mirror worker. A text in an unlisted field could name any topic or group.

use super::{Disclosure, HIDDEN, is_plain};
use ::metadata::acl::ResourceType::{Group, Topic};
use bytes::Bytes;
use serde_json::Value;
use std::collections::BTreeMap;

/// Numbers the hidden topics of a report, so that its reader can still match partitions with their topics.
type Aliases = BTreeMap<String, usize>;

impl Disclosure<'_> {
    pub fn mirror_report(&self, report: Bytes) -> Bytes {
        let Some(withheld) = self.withheld(&[Topic, Group]) else { return report };
        let mut report = serde_json::from_slice(&report).unwrap_or(Value::Null);
        self.filter("", &mut report, &withheld, &mut Aliases::new());
        report.to_string().into()
    }

    fn filter(&self, field: &str, value: &mut Value, withheld: &str, aliases: &mut Aliases) {
        match value {
            Value::Array(items) => items.iter_mut().for_each(|item| self.filter(field, item, withheld, aliases)),
            Value::Object(fields) => {
                let is_link = fields.contains_key("settings");
                for (field, value) in fields.iter_mut().filter(|(field, _)| !is_link || *field != "name") {
                    self.filter(field, value, withheld, aliases);
                }
            }
            Value::String(text) => match field {
                "name" | "topic" if !self.sees(Topic, text) => {
                    let next = aliases.len() + 1;
                    *text = format!("(hidden {})", aliases.entry(text.clone()).or_insert(next));
                }
                "settings" => *text = text.lines().map(|line| self.setting(line) + "\n").collect(),
                // A reversed link decides by the group patterns which offsets it may replace.
                "name" | "topic" | "topic_id" | "source_id" | "phase" | "state" | "groups" | "excluded_groups" => {}
                _ => withheld.clone_into(text),
            },
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }

    /// A line of a link's `Spec`, which stays valid.
    fn setting(&self, line: &str) -> String {
        let (name, resource, pattern) = match line.split_once('=') {
            Some((name @ ("topic" | "exclude.topic" | "allow.gaps"), pattern)) => (name, Topic, pattern),
            Some((name @ ("group" | "exclude.group"), pattern)) => (name, Group, pattern),
            _ => return line.to_owned(),
        };
        let is_shown = !self.restricted.contains(&resource)
            || pattern == ".*"
            || is_plain(pattern) && self.sees(resource, pattern);
        format!("{name}={}", if is_shown { pattern } else { HIDDEN })
    }
}
