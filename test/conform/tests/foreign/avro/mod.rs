//! Compares Avro's parser, printer and compatibility checker with those of Confluent's Java client.

#[path = "../../../../../pure/schema/src/avro/tests/generator.rs"]
mod generator;

use generator::Model;
use schema::{Format, Schema};
use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use types::Rng;

const PAIRS: usize = 10_000;

#[test]
#[ignore = "needs third-party clients"]
fn verdicts_and_texts_agree_with_the_java_client() {
    // A few more, because some changes make a schema invalid.
    let seeded = (0..PAIRS as u64 * 21 / 20).map(pair);
    let unusual = include_str!("unusual.txt").lines().map(|text| [text.to_owned(), text.to_owned()]);
    let pairs = Vec::from_iter(seeded.chain(unusual));
    let verdicts = java_verdicts(&pairs);
    assert_eq!(verdicts.lines().count(), pairs.len());
    let (mut counts, mut differences) = (BTreeMap::<String, usize>::new(), Vec::new());
    for ([reader, writer], theirs) in pairs.iter().zip(verdicts.lines()) {
        let ours = verdict(reader, writer);
        let mut theirs = Vec::from_iter(theirs.split('\t'));
        let outcomes = match theirs[..] {
            [_, _, ""] => vec!["compatible"],
            [_, _, kinds] => kinds.split(',').chain(["incompatible"]).collect(),
            _ => vec!["invalid"],
        };
        outcomes.into_iter().for_each(|outcome| *counts.entry(outcome.to_owned()).or_default() += 1);
        // Java's normalization fails for some schemas, and moves a type without a namespace into the enclosing one.
        if let [canonical, normalized, _] = &mut theirs[..]
            && (normalized.is_empty() || canonical.contains(r#""namespace":"""#))
        {
            *normalized = ours.get(1).map_or("", String::as_str);
        }
        if ours != theirs {
            differences.push(format!("reader {reader}\nwriter {writer}\nours   {ours:?}\nJava's {theirs:?}\n"));
        }
    }
    println!("{} pairs: {counts:?}", pairs.len());
    differences.sort_by_key(String::len);
    assert!(
        differences.is_empty(),
        "{} differ:\n{}",
        differences.len(),
        differences[..differences.len().min(5)].join("\n")
    );
    assert!(counts["compatible"] + counts["incompatible"] >= PAIRS);
    assert!(counts["compatible"].min(counts["incompatible"]) > PAIRS / 3);
    assert!(counts.len() == 10 && counts.values().all(|&count| count > 20), "a reason is missing or rare");
}

fn pair(seed: u64) -> [String; 2] {
    let mut rng = Rng::new(seed);
    let old = Model::new(&mut rng);
    let mut new = old.clone();
    (0..=rng.below(3)).for_each(|_| new.mutate(&mut rng));
    if rng.one_in(3) { [old.text(), new.text()] } else { [new.text(), old.text()] }
}

/// What `AvroVerdicts.java` prints.
fn verdict(reader: &str, writer: &str) -> Vec<String> {
    let [Ok(reader), Ok(writer)] = [reader, writer].map(|text| Schema::parse(Format::Avro, text, &[])) else {
        return vec!["invalid".to_owned()];
    };
    let kinds = reader.incompatibilities(&writer).into_iter().map(|reason| reason.kind);
    let kinds = BTreeSet::from_iter(kinds.map(|kind| if kind == "AMBIGUOUS_FIELD_ALIAS" { "EXCEPTION" } else { kind }));
    vec![reader.canonical(), reader.normalized(), Vec::from_iter(kinds).join(",")]
}

fn java_verdicts(pairs: &[[String; 2]]) -> String {
    let classpath = conform_suite::foreign::install_confluent_client().expect("Maven installs the client");
    let file = format!("{}/avro-pairs-{}", env!("CARGO_TARGET_TMPDIR"), std::process::id());
    std::fs::write(&file, String::from_iter(pairs.iter().map(|pair| pair.join("\t") + "\n"))).expect("it is writable");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/foreign/avro/AvroVerdicts.java");
    let output = Command::new("java").args(["-XX:TieredStopAtLevel=1", "-cp", &classpath, source, &file]).output();
    std::fs::remove_file(&file).expect("it was just written");
    let output = output.expect("Java is installed");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("it prints UTF-8")
}
