//! Schemas and records of the registry's three formats: no input panics, a stored text parses to itself, and a record
//! that decodes is valid and can be encoded again.

use crate::{damage, pick};
use schema::frame::{self, Payload};
use schema::{Format, Import, Schema};
use std::sync::LazyLock;
use types::Rng;

struct Sample {
    format: Format,
    import: Import<'static>,
    text: &'static str,
    value: &'static str,
    /// Replacements for a word of the text.
    words: &'static [&'static str],
}

const SAMPLES: &[Sample] = &[
    Sample {
        format: Format::Avro,
        import: Import { name: "x.Kind", text: r#"{"type":"enum","name":"x.Kind","symbols":["A","B"]}"# },
        text: r#"{"type":"record","name":"Order","namespace":"x","aliases":["Old"],"fields":[
            {"name":"id","type":"long"},{"name":"kind","type":"Kind","default":"A"},
            {"name":"price","type":{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}},
            {"name":"at","type":{"type":"long","logicalType":"timestamp-millis"}},
            {"name":"tags","type":{"type":"map","values":["null","string","double"]},"default":{}},
            {"name":"parts","type":{"type":"array","items":"Order"},"default":[]}]}"#,
        value: r#"{"id":-7,"price":"12.50","at":"2024-02-29T10:00:00.000Z","tags":{"a":null,"b":"ž","c":0.5},
            "parts":[{"id":1,"kind":"B","price":0,"at":0}]}"#,
        words: &["null", "int", "float", "bytes", "string", "array", "fixed", "Order", "Kind", "date", "0", "38"],
    },
    Sample {
        format: Format::Protobuf,
        import: Import { name: "kind.proto", text: r#"syntax = "proto3"; package x; enum Kind { A = 0; B = 1; }"# },
        text: r#"syntax = "proto3"; package x; import "kind.proto"; import "google/protobuf/timestamp.proto";
            option java_package = "x";
            message Order { int64 id = 1; Kind kind = 2; repeated Order parts = 3; map<string, double> tags = 4;
              oneof payment { string card = 5; bytes token = 6; } google.protobuf.Timestamp at = 7; reserved 9 to 11;
              message Line { optional sint32 count = 1 [deprecated = true]; } Line line = 8; }"#,
        value: r#"{"id":"-7","kind":"B","parts":[{"token":"AAE="}],"tags":{"a":0.5},"card":"ž",
            "at":"2024-02-29T10:00:00Z","line":{"count":2}}"#,
        words: &[
            "proto2", "repeated", "optional", "bool", "fixed32", "string", "Order", "Kind", "enum", "max", "0", "12",
        ],
    },
    Sample {
        format: Format::Protobuf,
        import: Import { name: "kind.proto", text: "package x; enum Kind { A = 1; B = 2 [(gone) = 1]; }" },
        text: r#"edition = "2024"; package x; import "kind.proto"; export message Order { int64 id = 1 [(unit) = { a: 1 }];
            int32 _id = 2 [features.field_presence = IMPLICIT]; Kind kind = 3; reserved old; extensions 9 [(owner) = 1];
            repeated Order parts = 4 [features.message_encoding = DELIMITED]; }"#,
        value: r#"{"id":"-7","_id":1,"kind":"B","parts":[{"id":"1"}]}"#,
        words: &[
            "2023",
            "local",
            "option",
            "optional",
            "reserved",
            "LEGACY_REQUIRED",
            "deprecated",
            "Order",
            "enum",
            "0",
        ],
    },
    Sample {
        format: Format::Json,
        import: Import { name: "kind.json", text: r#"{"enum":["A","B"]}"# },
        text: r##"{"title":"Order","type":"object","required":["id"],"additionalProperties":false,"properties":{
            "id":{"type":"integer","minimum":-9},"kind":{"$ref":"kind.json"},"card":{"type":"string","pattern":"^(?:a|[b-d]{1,9})*(?!0).+$"},
            "parts":{"type":"array","items":{"$ref":"#"},"maxItems":3},"tag":{"$ref":"#/definitions/tag"}},
            "definitions":{"tag":{"oneOf":[{"type":"null"},{"type":"number","multipleOf":0.5}]}}}"##,
        value: r#"{"id":-7,"kind":"B","card":"ž","parts":[{"id":1,"card":"abc1","tag":null}],"tag":1.5}"#,
        words: &[
            "allOf",
            "anyOf",
            "not",
            "items",
            "const",
            "object",
            "string",
            "true",
            "tag",
            "definitions",
            "0",
            "1e400",
        ],
    },
];

static PARSED: LazyLock<Vec<Schema>> =
    LazyLock::new(|| SAMPLES.iter().map(|sample| sample.parse(sample.text).expect("the sample is valid")).collect());

impl Sample {
    fn parse(&self, text: &str) -> Result<Schema, schema::Error> {
        Schema::parse_lenient(self.format, text, &[self.import])
    }
}

pub fn run(rng: &mut Rng) {
    let (sample, original) = *pick(rng, &Vec::from_iter(SAMPLES.iter().zip(PARSED.iter())));
    // Parsing takes much longer than the rest.
    let changed = if rng.one_in(4) { sample.parse(&change(rng, sample.text, sample.words)).ok() } else { None };
    if let Some(changed) = &changed {
        check_schema(sample, changed, original);
    }
    let schema = changed.as_ref().unwrap_or(original);
    if let Ok(body) = schema.encode(&change(rng, sample.value, &["null", "0", "1e400", "id", "A"]), None) {
        assert_eq!(schema.validate(Payload::new(&body)), Ok(()), "{}", schema.canonical());
    }
    let mut data = frame::join(1, &original.encode(sample.value, None).expect("the sample is valid"));
    let header = rng.one_in(8).then(|| if rng.one_in(2) { damage::noise(rng) } else { data.drain(..5).collect() });
    damage::damage(rng, &mut data, 0);
    if let Ok((_, payload)) = frame::split(&data, header.as_deref()) {
        check_payload(schema, payload);
    }
}

/// Replaces one word, which often leaves the text valid, or damages its bytes.
fn change(rng: &mut Rng, text: &str, words: &[&str]) -> String {
    if rng.one_in(3) {
        let mut bytes = text.as_bytes().to_vec();
        damage::damage(rng, &mut bytes, 0);
        return String::from_utf8_lossy(&bytes).into_owned();
    }
    let own = Vec::from_iter(text.split(|mark: char| !mark.is_alphanumeric()).filter(|word| !word.is_empty()));
    let word = *pick(rng, &own);
    let (position, _) = *pick(rng, &Vec::from_iter(text.match_indices(word)));
    [&text[..position], *pick(rng, words), &text[position + word.len()..]].concat()
}

fn check_schema(sample: &Sample, schema: &Schema, original: &Schema) {
    let parse = |text: &str| sample.parse(text).unwrap_or_else(|error| panic!("{error}: {text}"));
    let (canonical, normalized) = (schema.canonical(), schema.normalized());
    assert_eq!(parse(&canonical).canonical(), canonical);
    assert_eq!(parse(&normalized).normalized(), normalized);
    assert_eq!(parse(&canonical).new_flaw(Some(schema)).filter(|_| schema.new_flaw(None).is_none()), None);
    assert!(schema::Matcher::new(schema, &canonical, false).matches(&parse(&canonical), &canonical), "{canonical}");
    for reasons in [schema.incompatibilities(original), original.incompatibilities(schema)] {
        assert!(reasons.len() <= schema::limits::INCOMPATIBILITIES_MAX, "{canonical}");
    }
}

fn check_payload(schema: &Schema, payload: Payload<'_>) {
    let (validity, name) = (schema.validate(payload), schema.record_name(payload));
    let Ok(json) = schema.decode(payload) else { return };
    assert!(!json.contains('\n') && serde_json::from_str::<serde_json::Value>(&json).is_ok(), "{json}");
    // JSON that does not match its schema can still be shown.
    assert!(validity.is_ok() || schema.format() == Format::Json, "{validity:?}: {json}");
    if validity.is_ok() {
        let message = name.filter(|_| schema.format() == Format::Protobuf);
        let body = schema.encode(&json, message.as_deref()).unwrap_or_else(|error| panic!("{error}: {json}"));
        let value = |json: &str| serde_json::from_str::<serde_json::Value>(json).ok();
        assert_eq!(schema.decode(Payload::new(&body)).map(|again| value(&again)), Ok(value(&json)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Schemas that take the most memory for their text. `@` is replaced by the items, and `#` in an item by its number.
    const SHAPES: &[(Format, &str, &str, &str, usize)] = &[
        (
            Format::Avro,
            r#"{"type":"record","name":"R","fields":[@]}"#,
            r#"{"name":"f#","type":["null","int"]}"#,
            ",",
            2000,
        ),
        (
            Format::Avro,
            "[@]",
            r#"{"type":"record","name":"R#","aliases":["a"],"a":1,"fields":[{"name":"a","type":"int"}]}"#,
            ",",
            2000,
        ),
        (Format::Avro, r#"{"type":"enum","name":"E","symbols":[@]}"#, r#""s#""#, ",", 2000),
        (Format::Json, r#"{"allOf":[@]}"#, "{}", ",", 2000),
        (Format::Json, r#"{"allOf":[@]}"#, r#"{"properties":{"a":{}},"required":["a"],"enum":[1]}"#, ",", 2000),
        (Format::Json, r#"{"enum":[@]}"#, r#"[[#],{"":""}]"#, ",", 2000),
        (Format::Json, r#"{"allOf":[@]}"#, r#"{"pattern":"a|#"}"#, ",", 20),
        (Format::Json, r#"{"allOf":[@]}"#, r#"{"pattern":"[ab]*a[ab]{12}$|x#"}"#, ",", 20),
        (Format::Json, r#"{"allOf":[@]}"#, r#"{"pattern":"\\p{L}{1,50}|#"}"#, ",", 2),
        (Format::Json, r#"{"allOf":[@]}"#, r#"{"pattern":"(?<!x#)\\w"}"#, ",", 20),
        (Format::Protobuf, "message M{}@", "", "", 1),
        (Format::Protobuf, "@", "message M#{}", "", 2000),
        (Format::Protobuf, "package %;@", "message M#{optional int32 a=1;}", "", 1000),
        (Format::Protobuf, "message M{@}", "optional M a#=#;", "", 2000),
        (Format::Protobuf, "message M{@}", "optional int32 a#=#[deprecated=true];", "", 2000),
        (Format::Protobuf, "message M{@}", "map<int32,M> a#=#;", "", 500),
        (Format::Protobuf, "enum E{@}", "a#=#;", "", 2000),
        (Format::Protobuf, "message M{}service S{@}", "rpc a#(M)returns(M);", "", 2000),
        (Format::Protobuf, "message M{reserved @;}", r#""a#""#, ",", 2000),
        (
            Format::Protobuf,
            "import 'confluent/meta.proto';message M{@}",
            "optional int32 a#=#[(confluent.field_meta)={params:[{},{},{}]}];",
            "",
            500,
        ),
    ];

    #[test]
    fn a_schema_takes_no_more_memory_than_it_reports() {
        let letters = (0..40_000_u32).map(|at| if at.wrapping_mul(at).count_ones() % 2 == 0 { 'a' } else { 'b' });
        let payload = format!("\"{}a{}\"", String::from_iter(letters), "b".repeat(12));
        for (format, outer, item, separator, count) in SHAPES {
            let items = Vec::from_iter((1..=*count).map(|number| item.replace('#', &number.to_string())));
            let text = outer.replace('@', &items.join(separator)).replace('%', &"p".repeat(400));
            let used = || {
                let schema = Schema::parse(*format, &text, &[]).unwrap_or_else(|error| panic!("{item}: {error}"));
                // Matching fills the patterns' caches.
                let _ = schema.validate(Payload::new(payload.as_bytes()));
                schema
            };
            // The libraries build their own tables once.
            used();
            let (schema, actual) = crate::allocations::retained(used);
            let reported = schema.memory_bytes();
            assert!(
                (actual..50 * actual).contains(&reported),
                "{item}: it takes {actual} bytes, and reports {reported}"
            );
        }
    }
}
