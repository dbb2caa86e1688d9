//! What a client saw of a cluster, as named values that can be compared.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Debug};

/// Differences shown per subject, such as one partition.
const SHOWN_PER_SUBJECT: usize = 3;

/// The first two words of a name are its subject.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct View(BTreeMap<String, String>);

impl View {
    pub fn add(&mut self, name: String, value: impl Debug) {
        self.0.insert(name, format!("{value:?}").replace(", unknown_tagged_fields: TaggedFields(None)", ""));
    }

    pub fn count(&self) -> usize {
        self.0.len()
    }

    pub fn filtered(&self, keep: impl Fn(&str) -> bool) -> View {
        View(self.0.iter().filter(|(name, _)| keep(name)).map(|(name, value)| (name.clone(), value.clone())).collect())
    }

    /// Report lines; none if the views are equal. `is_accepted` gets a name, and the expected and actual values.
    pub fn differences(&self, actual: &View, is_accepted: impl Fn(&str, [&str; 2]) -> bool) -> Vec<String> {
        let mut subjects: BTreeMap<Vec<&str>, Vec<String>> = BTreeMap::new();
        for name in self.0.keys().chain(actual.0.keys()).collect::<BTreeSet<_>>() {
            let [expected, found] = [self, actual].map(|view| view.0.get(name).map_or("nothing", String::as_str));
            if expected != found && !is_accepted(name, [expected, found]) {
                let line = format!("{name}: expected {expected}, found {found}");
                subjects.entry(name.split(' ').take(2).collect()).or_default().push(line);
            }
        }
        let abridge = |(subject, mut lines): (Vec<&str>, Vec<String>)| {
            let hidden = lines.len().saturating_sub(SHOWN_PER_SUBJECT);
            lines.truncate(SHOWN_PER_SUBJECT);
            lines.extend((hidden > 0).then(|| format!("{}: {hidden} more", subject.join(" "))));
            lines
        };
        subjects.into_iter().flat_map(abridge).collect()
    }
}

impl fmt::Display for View {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|(name, value)| writeln!(f, "{name}: {value}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_extra_and_changed_values_are_reported_per_subject() {
        let (mut expected, mut actual) = (View::default(), View::default());
        (0..6).for_each(|offset| expected.add(format!("log a-0 batch {offset}"), offset));
        assert!(expected.differences(&expected.clone(), |_, _| false).is_empty());
        (0..2).for_each(|offset| actual.add(format!("log a-0 batch {offset}"), 0));
        actual.add("log b-0 batch 0".to_owned(), 9);
        assert_eq!(
            expected.differences(&actual, |name, _| name == "log a-0 batch 5"),
            [
                "log a-0 batch 1: expected 1, found 0",
                "log a-0 batch 2: expected 2, found nothing",
                "log a-0 batch 3: expected 3, found nothing",
                "log a-0: 1 more",
                "log b-0 batch 0: expected nothing, found 9",
            ]
        );
    }
}
