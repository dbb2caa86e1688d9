//! The `jsonschema` crate's own validator is the oracle.

use super::generator::Generator;
use super::*;
use serde_json::Value;

const SEEDS: u64 = 600;

struct Sample {
    text: String,
    schema: Schema,
    accepted: Vec<bool>,
}

/// `None` for a cycle of references that consumes nothing, which is the only invalid thing that is generated.
fn sample(document: &Value, values: &[Value]) -> Option<Sample> {
    let text = document.to_string();
    let schema = Schema::parse(&text, &[]).inspect_err(|error| assert!(error.0.contains("cycle"), "{text}: {error}"));
    let schema = schema.ok()?;
    let options = jsonschema::options().offline();
    let options =
        if document.get("$schema").is_some() { options } else { options.with_draft(jsonschema::Draft::Draft7) };
    let oracle = options.build(document).unwrap_or_else(|error| panic!("{text}: {error}"));
    Some(Sample { text, schema, accepted: values.iter().map(|value| oracle.is_valid(value)).collect() })
}

fn values(generator: &mut Generator, count: usize) -> Vec<Value> {
    (0..count).map(|_| generator.value(3)).collect()
}

#[test]
fn validation_agrees_with_the_oracle() {
    let mut counts = [0; 2];
    for seed in 0..SEEDS {
        let mut generator = Generator::new(seed);
        let values = values(&mut generator, 60);
        let Some(sample) = sample(&generator.document(), &values) else { continue };
        for (value, is_valid) in values.iter().zip(sample.accepted) {
            let verdict = sample.schema.validate(Payload::new(value.to_string().as_bytes()));
            assert_eq!(verdict.is_ok(), is_valid, "seed {seed}: {value} under {}: {verdict:?}", sample.text);
            counts[usize::from(is_valid)] += 1;
        }
    }
    assert!(counts.iter().all(|&count| count > 8000), "{counts:?}");
}

#[test]
fn a_compatible_reader_accepts_what_the_writer_does() {
    let (mut compatible, mut widened, mut incompatible, mut refuted, mut checked) = (0, 0, 0, 0, 0);
    for seed in 0..SEEDS {
        let mut generator = Generator::new(seed);
        let (values, mut document) = (values(&mut generator, 150), generator.document());
        let mut versions = Vec::new();
        for _ in 0..4 {
            versions.extend(sample(&document, &values));
            generator.mutate(&mut document);
        }
        for (writer, reader) in versions.iter().flat_map(|writer| versions.iter().map(move |reader| (writer, reader))) {
            let found = reader.schema.incompatibilities(&writer.schema);
            let lost = (0..values.len()).find(|&index| writer.accepted[index] && !reader.accepted[index]);
            let context = || format!("seed {seed}: writer {}, reader {}: {found:?}", writer.text, reader.text);
            assert!(found.iter().all(|found| found.kind != "SCHEMA_TOO_COMPLEX"), "{}", context());
            if writer.text == reader.text {
                assert!(found.is_empty(), "{}", context());
            } else if found.is_empty() {
                assert_eq!(lost.map(|index| values[index].to_string()), None, "{}", context());
                compatible += 1;
                widened += usize::from(writer.accepted != reader.accepted);
                checked += writer.accepted.iter().filter(|accepted| **accepted).count();
            } else {
                incompatible += 1;
                refuted += usize::from(lost.is_some());
            }
        }
    }
    let counts =
        format!("{compatible} compatible, {widened} wider, {incompatible} not, {refuted} refuted, {checked} values");
    println!("{counts}");
    assert!(compatible > 2000 && widened > 500 && incompatible > 1500 && checked > 100_000, "{counts}");
    assert!(refuted * 10 > incompatible * 7, "too many refusals have no counterexample: {counts}");
}

#[test]
fn texts_keep_their_meaning_and_are_idempotent() {
    for seed in 0..SEEDS {
        let mut generator = Generator::new(seed);
        let (mut document, value) = (generator.document(), generator.value(4));
        document["default"] = value.clone();
        // The text has its keys in order, apart from this one.
        let text = format!("{document:#}").replacen('{', "{ \"~\" : 1.0e0 ,", 1);
        let Ok(parsed) = Schema::parse(&text, &[]) else { continue };
        let (canonical, normalized, sorted) = (parsed.canonical(), parsed.normalized(), document.to_string());
        assert_eq!(canonical, format!("{{\"~\":1.0e0,{}", &sorted[1..]), "seed {seed}");
        assert_eq!(normalized, format!("{},\"~\":1.0e0}}", &sorted[..sorted.len() - 1]), "seed {seed}");
        assert_eq!(Schema::parse(&canonical, &[]).unwrap().canonical(), canonical, "seed {seed}");
        assert_eq!(Schema::parse(&normalized, &[]).unwrap().normalized(), normalized, "seed {seed}");
        assert_eq!(parsed.decode(Payload::new(format!("{value:#}").as_bytes())), Ok(value.to_string()), "seed {seed}");
    }
}

#[test]
fn damaged_texts_are_judged_as_serde_json_does() {
    let (anything, mut counts) = (schema("true"), [0; 2]);
    for seed in 0..5 * SEEDS {
        let mut generator = Generator::new(seed);
        let mut bytes = generator.document().to_string().into_bytes();
        let (at, damage) = (generator.below(bytes.len()), b"\"\\[]{}(),:#/%~-0a \xc3");
        bytes[at] = damage[generator.below(damage.len())];
        let is_json = serde_json::from_slice::<Value>(&bytes).is_ok();
        assert_eq!(anything.decode(Payload::new(&bytes)).is_ok(), is_json, "seed {seed}");
        assert_eq!(anything.validate(Payload::new(&bytes)).is_ok(), is_json, "seed {seed}");
        if let Ok(Ok(parsed)) = str::from_utf8(&bytes).map(|text| Schema::parse(text, &[])) {
            assert!(is_json && parsed.incompatibilities(&parsed).is_empty(), "seed {seed}");
        }
        counts[usize::from(is_json)] += 1;
    }
    assert!(counts.iter().all(|&count| count > 500), "{counts:?}");
}

#[test]
fn a_split_pattern_matches_as_the_whole_one_does() {
    let pieces =
        ["(?=a)", "(?!b)", "(?=.*c)", "(?!a|c)", "a", "b", "[)|]", "\\(", ".", "(a|b)", "(c)\\1", "|", "$", "b*"];
    let texts: Vec<Value> = ["", "a", "b", "c", "ab", "ac", "ba", "acc", "cc", "(", ")", "abc"].map(Value::from).into();
    for seed in 0..SEEDS / 4 {
        let mut generator = Generator::new(seed);
        let rest: String = (0..4).map(|index| pieces[generator.below(pieces.len().min(5 + 9 * index))]).collect();
        let sample = sample(&serde_json::json!({ "pattern": format!("^{rest}") }), &texts).unwrap();
        for (text, is_match) in texts.iter().zip(sample.accepted) {
            assert_eq!(verdict(&sample.schema, &text.to_string()) == "valid", is_match, "{text} under ^{rest}");
        }
    }
}
