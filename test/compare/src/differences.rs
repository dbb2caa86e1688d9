//! Finds the fields in which two responses differ, except for the intended differences in `differences.txt`.

use crate::side::Exchange;

const LISTED: &str = include_str!("../differences.txt");

/// A response field in which the two brokers differ.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Difference {
    pub key: String,
    pub path: String,
    pub place: String,
    pub kafka: String,
    pub vltava: String,
}

/// An intended difference: patterns with `*` for the API key, the field and both values, and the reason.
pub struct Accepted {
    patterns: [String; 4],
    /// The pattern that the request must match.
    request_text: String,
    pub reason: String,
}

/// The rows of the list: `KEY | FIELD | KAFKA'S VALUE | OURS | ASKED | REASON`.
pub fn accepted() -> Result<Vec<Accepted>, String> {
    let rows = LISTED.lines().filter(|line| !line.starts_with('#') && !line.trim().is_empty());
    rows.map(|line| {
        let cells: Vec<String> = line.split(" | ").map(|cell| cell.trim().to_owned()).collect();
        match <[String; 6]>::try_from(cells) {
            Ok([key, path, kafka, vltava, request_text, reason]) if !reason.is_empty() => {
                Ok(Accepted { patterns: [key, path, kafka, vltava], request_text, reason })
            }
            _ => Err(format!("differences.txt: {line:?} is not `KEY | FIELD | KAFKA | VLTAVA | ASKED | REASON`")),
        }
    })
    .collect()
}

/// The fields in which two responses to the same request differ, except for the intended differences.
#[must_use]
pub fn between(kafka: &Exchange, vltava: &Exchange, accepted: &[Accepted]) -> Vec<Difference> {
    let absent = "absent";
    let value = |exchange: &Exchange, place: &str| {
        exchange.reply.iter().find(|fact| fact.place == place).map_or(absent.to_owned(), |fact| fact.value.clone())
    };
    let mut differences: Vec<Difference> = Vec::new();
    for fact in kafka.reply.iter().chain(&vltava.reply) {
        if differences.iter().any(|known| known.place == fact.place) {
            continue;
        }
        let difference = Difference {
            key: kafka.key.name().to_owned(),
            path: fact.path.clone(),
            place: fact.place.clone(),
            kafka: value(kafka, &fact.place),
            vltava: value(vltava, &fact.place),
        };
        if difference.kafka != difference.vltava {
            differences.push(difference);
        }
    }
    differences.retain(|difference| !accepted.iter().any(|one| one.explains(difference, &kafka.request_text)));
    differences
}

impl Accepted {
    /// Whether this row accepts a difference that `directories` found in the value called `name`.
    pub(crate) fn explains_directories(&self, name: &str, [kafka, vltava]: [&str; 2]) -> bool {
        let [key, patterns @ ..] = &self.patterns;
        key == "directories"
            && patterns.iter().zip([name, kafka, vltava]).all(|(pattern, value)| matches(pattern, value))
    }

    fn explains(&self, difference: &Difference, request_text: &str) -> bool {
        let values = [&difference.key, &difference.path, &difference.kafka, &difference.vltava];
        self.patterns.iter().zip(values).all(|(pattern, value)| matches(pattern, value))
            && matches(&self.request_text, request_text)
    }
}

/// Whether `value` matches the pattern, in which `*` is a wildcard.
fn matches(pattern: &str, value: &str) -> bool {
    match pattern.split_once('*') {
        None => pattern == value,
        Some((front, rest)) => {
            let Some(value) = value.strip_prefix(front) else { return false };
            (0..=value.len()).filter(|at| value.is_char_boundary(*at)).any(|at| matches(rest, &value[at..]))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_whole_values() {
        assert!(matches("*", "") && matches("a*c", "abc") && matches("a*b*", "a--b--") && matches("abc", "abc"));
        assert!(!matches("a", "ab") && !matches("a*c", "ab") && !matches("*b", "ab c"));
    }

    #[test]
    fn the_list_can_be_read() {
        assert_eq!(accepted().err(), None);
    }
}
