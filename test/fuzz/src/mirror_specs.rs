//! The settings of mirror links: no text panics, and what is accepted reads back from its own text form.

use crate::{damage, pick};
use metadata::mirror::{Source, Spec};
use types::Rng;

const NUMBERS: &[&str] = &["1", "+3", "064", "0", "-1", "32768", "18446744073709551615", ""];
const PATTERNS: &[&str] = &[".*", "a|b", "a=b", "(?x) a #", "a)(b", "[ž-a]", "a{2}\r", "\\", ""];
const SETTINGS: &[(&[&str], &[&str])] = &[
    (&["source.file", "source.address", "cluster.id"], &["east", "a:1,b:2", "../east", "user@a:1", " ", ""]),
    (&["topic", "exclude.topic", "group", "exclude.group", "allow.gaps"], PATTERNS),
    (&["acls", "schemas", "reverse"], &["true", "false", "TRUE"]),
    (&["registry.url"], &["http://a:1", "http://user@a", ""]),
    (&["rate", "connections", "quiet.ms", "start.time", "replication.factor"], NUMBERS),
    (&["config.retention.ms", "config.delete.retention.ms", "config."], NUMBERS),
];

pub fn run(rng: &mut Rng) {
    let mut text = Spec::new(Source::Address("a:1".to_owned())).to_string();
    assert!(Spec::parse(&text).is_ok(), "{text:?}");
    for _ in 0..rng.below(5) {
        let (names, values) = pick(rng, SETTINGS);
        text += &format!("{}={}\n", pick(rng, names), pick(rng, values));
    }
    let mut bytes = text.into_bytes();
    if rng.one_in(3) {
        damage::damage(rng, &mut bytes, 0);
    }
    if let Ok(spec) = Spec::parse(&String::from_utf8_lossy(&bytes)) {
        assert_eq!(Spec::parse(&spec.to_string()).as_ref(), Ok(&spec));
        assert!(!spec.selects_topic("__consumer_offsets"), "{spec}");
    }
}
