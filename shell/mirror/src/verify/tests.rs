//! A log is a word for each offset: `KEY=VALUE`, a tombstone `KEY=`, `commit`, `abort`, or `-` for no record. A key in capitals
//! is transactional.

use super::*;
use record::{Builder, EndTransaction, Template};
use types::{ProducerEpoch, ProducerId, Timestamp};

fn fetch(log: &str, from: i64, producer_id: ProducerId) -> Vec<u8> {
    let batch = |(offset, word): (i64, &str)| {
        let template = Template {
            base_offset: Offset(offset),
            producer_id,
            producer_epoch: ProducerEpoch(0),
            ..Template::default()
        };
        let Some((key, value)) = word.split_once('=') else {
            return EndTransaction { commit: word == "commit", coordinator_epoch: 0 }
                .batch(template, Timestamp(offset));
        };
        let mut builder = Builder::new(Template { transactional: key != key.to_lowercase(), ..template });
        builder.append(
            Timestamp(offset),
            Some(key.as_bytes()),
            Some(value.as_bytes()).filter(|it| !it.is_empty()),
            &[],
        );
        builder.finish()
    };
    (0..).zip(log.split(' ')).filter(|(offset, word)| *offset >= from && *word != "-").take(2).flat_map(batch).collect()
}

fn check(rules: Rules, source: &str, here: &str) -> String {
    let (mut progress, end) = (Progress::new("rivers", 0), |log: &str| log.split(' ').map(|_| 1).sum::<i64>());
    progress.begin([(0, end(source)), (0, end(here))], None);
    while progress.outcome.is_none() && progress.next < end(here) {
        let (id, from) = (ProducerId(7), progress.next);
        let fetched = [fetch(source, from, id), fetch(here, from, record::copied_producer(id))];
        progress.compare([&fetched[SOURCE], &fetched[HERE]], rules).expect("the batches are intact");
        let json = serde_json::to_string(&progress).expect("it has only strings and numbers");
        progress = serde_json::from_str(&json).expect("it was just written");
    }
    match (progress.outcome, progress.unmatched.values().next()) {
        (Some(Outcome::Different(why)), _) => why,
        (_, Some(Unmatched(offset, side, _))) => format!("unmatched {offset} in {}", SIDES[*side]),
        _ => format!("{} equal", progress.records),
    }
}

#[test]
fn missing_and_changed_records_are_differences() {
    for (source, here, expected) in [
        ("a=1 B=2 commit c=3", "a=1 B=2 commit", "3 equal"),
        ("a=1 - - c=3", "a=1 - - c=3", "2 equal"),
        ("a=1 b=2 b=3", "a=1 - b=3", "only the source has offset 1"),
        ("a=1 - c=3", "a=1 b=2 c=3", "only the mirror has offset 1"),
        ("a=1 b=2", "a=1 b=", "the records at offset 1 differ in their value"),
        ("a=1", "b=1", "the records at offset 0 differ in their key"),
        ("A=1 commit", "A=1 abort", "the records at offset 1 differ in their transaction marker"),
        ("a=1", "a=1 b=2", "the source ends at offset 1, but offsets up to 1 were copied"),
    ] {
        assert_eq!(check(Rules::default(), source, here), expected, "{source} | {here}");
    }
}

#[test]
fn compaction_explains_only_what_it_may_remove() {
    for (source, here, expected) in [
        ("- b=1 c=1 d=1 a=2 b=2", "a=1 - c=1 d=1 a=2 b=2", "4 equal"),
        ("a=1 a= b=1", "- - b=1", "1 equal"),
        ("A=1 abort b=1", "- - b=1", "1 equal"),
        ("A=1 commit B=1 abort", "- commit - abort", "unmatched 0 in the source"),
        ("a=1 a=2 b=1", "a=1 - b=1", "unmatched 1 in the source"),
        ("- - b=1", "a=1 - b=1", "unmatched 0 in the mirror"),
    ] {
        assert_eq!(check(Rules { is_compacted: true, start_time: None }, source, here), expected, "{source} | {here}");
    }
}

#[test]
fn a_start_time_explains_only_older_records() {
    let rules = Rules { is_compacted: false, start_time: Some(Timestamp(1)) };
    assert_eq!(check(rules, "a=1 b=1 c=1", "- b=1 c=1"), "2 equal");
    assert_eq!(check(rules, "a=1 b=1 c=1", "- - c=1"), "only the source has offset 1");
}
