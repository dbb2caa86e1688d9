//! Represents any response as a tree of names and values, for comparison. It interprets no fields except the
//! identifying ones, by which lists are sorted.

use std::fmt::Debug;

/// A message, or a part of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Tree {
    Leaf(String),
    Fields(Vec<(String, Tree)>),
    List(Vec<Tree>),
}

/// One value of a message, with its path without list indexes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fact {
    pub path: String,
    /// As `path`, with list indexes.
    pub place: String,
    pub value: String,
}

/// The fields that identify a list item. Two brokers may list the same items in a different order.
const IDENTITIES: [&str; 21] = [
    "name",
    "topic",
    "topic_name",
    "topic_id",
    "key",
    "group_id",
    "resource_type",
    "resource_name",
    "partition_index",
    "partition",
    "index",
    "node_id",
    "broker_id",
    "api_key",
    "group_instance_id",
    "member_id",
    "client_id",
    "producer_id",
    "log_dir",
    "replica_id",
    "source",
];

impl Tree {
    /// Parses the `{:#?}` output of a message.
    #[must_use]
    pub fn of(message: &dyn Debug) -> Tree {
        let text = format!("{message:#?}");
        let mut lines = text.lines().map(str::trim);
        let first = lines.next().unwrap_or_default();
        Tree::read(first, &mut lines)
    }

    /// Parses the value that begins at `line`, consuming the rest of it from `rest`.
    fn read<'a>(line: &str, rest: &mut impl Iterator<Item = &'a str>) -> Tree {
        let line = line.trim_end_matches(',');
        let inner = |rest: &mut dyn Iterator<Item = &'a str>| -> Vec<&'a str> {
            let mut depth = 1;
            let mut lines = Vec::new();
            for line in rest {
                match line.trim_end_matches(',') {
                    "}" | "]" | ")" => depth -= 1,
                    open if open.ends_with(['{', '[', '(']) && !open.ends_with(['"', '\'']) => depth += 1,
                    _ => {}
                }
                if depth == 0 {
                    break;
                }
                lines.push(line);
            }
            lines
        };
        if line == "[]" {
            return Tree::List(Vec::new());
        }
        match line.chars().last() {
            Some('[') => {
                let mut lines = inner(rest).into_iter();
                let mut items = Vec::new();
                while let Some(line) = lines.next() {
                    items.push(Tree::read(line, &mut lines));
                }
                Tree::List(items)
            }
            // Unwraps `Some(` and `Bytes(`.
            Some('(') => {
                let mut lines = inner(rest).into_iter();
                lines.next().map_or(Tree::Leaf("()".to_owned()), |line| Tree::read(line, &mut lines))
            }
            Some('{') => {
                let mut lines = inner(rest).into_iter();
                let mut fields = Vec::new();
                while let Some(line) = lines.next() {
                    let (name, value) = line.split_once(": ").unwrap_or(("", line));
                    let value = Tree::read(value, &mut lines);
                    if name != "unknown_tagged_fields" {
                        fields.push((name.to_owned(), value));
                    }
                }
                Tree::Fields(fields)
            }
            _ => Tree::Leaf(line.to_owned()),
        }
    }

    /// Calls `change` with each value and the name of its field.
    pub fn rewrite(&mut self, name: &str, change: &mut dyn FnMut(&str, &mut String)) {
        match self {
            Tree::Leaf(value) => change(name, value),
            Tree::Fields(fields) => fields.iter_mut().for_each(|(name, tree)| tree.rewrite(name, change)),
            Tree::List(items) => items.iter_mut().for_each(|tree| tree.rewrite(name, change)),
        }
    }

    /// Removes every list item whose `name` field is one of these.
    pub fn remove_named(&mut self, names: &[&str]) {
        let is_listed = |(field, value): &(String, Tree)| {
            field == "name" && matches!(value, Tree::Leaf(name) if names.contains(&name.trim_matches('"')))
        };
        match self {
            Tree::Leaf(_) => {}
            Tree::Fields(fields) => fields.iter_mut().for_each(|(_, tree)| tree.remove_named(names)),
            Tree::List(items) => {
                items.retain(|item| !matches!(item, Tree::Fields(fields) if fields.iter().any(is_listed)));
                items.iter_mut().for_each(|tree| tree.remove_named(names));
            }
        }
    }

    /// Sorts lists by their identifying fields.
    pub fn sort(&mut self) {
        match self {
            Tree::Leaf(_) => {}
            // The order of synonyms is their precedence.
            Tree::Fields(fields) => {
                fields.iter_mut().filter(|(name, _)| name != "synonyms").for_each(|(_, tree)| tree.sort());
                // Kafka returns these in hash order.
                let is_hashed =
                    |name: &str| ["unknown_state_filters", "subscribed_topic_names", "partitions"].contains(&name);
                let hashed = fields.iter_mut().filter(|(name, _)| is_hashed(name));
                hashed.for_each(|(_, tree)| tree.sort_values());
            }
            Tree::List(items) => {
                items.iter_mut().for_each(Tree::sort);
                items.sort_by_cached_key(Tree::identity);
            }
        }
    }

    fn sort_values(&mut self) {
        if let Tree::List(items) = self {
            items.sort_by_key(|item| if let Tree::Leaf(value) = item { value.clone() } else { String::new() });
        }
    }

    fn identity(&self) -> Vec<(i64, String)> {
        let Tree::Fields(fields) = self else { return Vec::new() };
        let named = |identity: &&str| fields.iter().find(|(name, _)| name == identity);
        let values = IDENTITIES.iter().filter_map(named).filter_map(|(_, tree)| match tree {
            Tree::Leaf(value) => Some((value.parse().unwrap_or_default(), value.clone())),
            Tree::Fields(_) | Tree::List(_) => None,
        });
        values.collect()
    }

    /// All values in order. An empty list is a value, too.
    #[must_use]
    pub fn facts(&self) -> Vec<Fact> {
        let mut facts = Vec::new();
        self.collect("", "", &mut facts);
        facts
    }

    fn collect(&self, path: &str, place: &str, facts: &mut Vec<Fact>) {
        let join = |path: &str, name: &str| if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") };
        match self {
            Tree::Leaf(value) => {
                facts.push(Fact { path: path.to_owned(), place: place.to_owned(), value: value.clone() });
            }
            Tree::Fields(fields) => {
                fields.iter().for_each(|(name, tree)| tree.collect(&join(path, name), &join(place, name), facts));
            }
            Tree::List(items) => {
                let count = items.len().to_string();
                facts.push(Fact { path: join(path, "len"), place: join(place, "len"), value: count });
                for (at, item) in items.iter().enumerate() {
                    item.collect(path, &format!("{place}[{at}]"), facts);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::{ErrorCode, Text};
    use wire::ListOffsetsResponse;
    use wire::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};

    #[test]
    fn a_message_is_flattened_with_sorted_lists() {
        let partition = |partition_index| ListOffsetsPartitionResponse {
            partition_index,
            error_code: ErrorCode::NOT_LEADER_OR_FOLLOWER,
            ..ListOffsetsPartitionResponse::default()
        };
        let topic = |name: &'static str, partitions| ListOffsetsTopicResponse {
            name: Text::from(name),
            partitions,
            ..ListOffsetsTopicResponse::default()
        };
        let topics = vec![topic("b { [", vec![partition(10), partition(9)]), topic("a", Vec::new())];
        let response = ListOffsetsResponse { topics, ..ListOffsetsResponse::default() };
        let mut tree = Tree::of(&response);
        tree.sort();
        let facts: Vec<String> = tree.facts().iter().map(|fact| format!("{}={}", fact.place, fact.value)).collect();
        assert_eq!(
            facts[..4],
            ["throttle_time_ms=0", "topics.len=2", "topics[0].name=\"a\"", "topics[0].partitions.len=0"]
        );
        assert!(facts.contains(&"topics[1].partitions[0].partition_index=9".to_owned()), "{facts:?}");
        assert!(facts.contains(&"topics[1].partitions[0].error_code=NOT_LEADER_OR_FOLLOWER".to_owned()));
        assert!(facts.contains(&"topics[1].name=\"b { [\"".to_owned()));
    }
}
