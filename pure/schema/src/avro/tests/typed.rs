//! Rust types through serde, and schema resolution.

use super::record;
use crate::frame::Payload;
use crate::{Format, Resolved, Schema};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

const SUIT: &str = r#"{"type":"enum","name":"Suit","symbols":["Clubs","Hearts"]}"#;
const MILLIS: &str = r#"{"type":"long","logicalType":"timestamp-millis"}"#;
const CENTS: &str = r#"{"type":"bytes","logicalType":"decimal","precision":5,"scale":2}"#;

fn parse(text: &str) -> Schema {
    Schema::parse(Format::Avro, text, &[]).unwrap()
}

fn array(items: &str) -> String {
    format!(r#"{{"type":"array","items":{items}}}"#)
}

fn write(text: &str, value: &impl Serialize) -> Result<Vec<u8>, String> {
    let mut out = vec![0xee];
    parse(text).write_avro(value, &mut out).map_err(|error| error.0)?;
    Ok(out.split_off(1))
}

fn read<T: DeserializeOwned>(writer: &str, reader: Option<&str>, body: &[u8]) -> Result<T, String> {
    let resolved = Resolved::new(parse(writer), reader.map(|text| Arc::new(parse(text))));
    resolved.and_then(|resolved| resolved.read_avro(body)).map_err(|error| error.0)
}

/// The value has the encoding of this JSON, and is read back.
#[track_caller]
fn check<T: Serialize + DeserializeOwned + PartialEq + Debug>(text: &str, value: T, json: &str) {
    let body = write(text, &value).unwrap();
    assert_eq!(body, parse(text).encode(json, None).unwrap());
    assert_eq!(read(text, None, &body), Ok(value));
}

#[track_caller]
fn refused<T: Debug>(result: Result<T, String>, why: &str) {
    assert!(result.as_ref().is_err_and(|error| error.contains(why)), "{why}: {result:?}");
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Suit {
    Clubs,
    Hearts,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Id(String);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Point {
    y: i32,
    x: i32,
}

#[test]
fn scalars_and_collections_round_trip() {
    check(r#""boolean""#, true, "true");
    check(r#""long""#, i64::MIN, "-9223372036854775808");
    check(r#""int""#, 7_u64, "7");
    check(r#""float""#, 1.5_f32, "1.5");
    check(r#""string""#, 'ž', r#""ž""#);
    check(r#""string""#, Suit::Hearts, r#""Hearts""#);
    check(SUIT, Suit::Hearts, r#""Hearts""#);
    check(SUIT, Id("Clubs".into()), r#""Clubs""#);
    check(r#""bytes""#, vec![b'a'; 200], &format!("\"{}\"", "a".repeat(200)));
    check(r#"{"type":"fixed","name":"F","size":2}"#, *b"ab", r#""ab""#);
    check(&array(r#""int""#), (1, 2), "[1,2]");
    for count in [0, 1, 63, 64, 9000] {
        check(&array(r#""int""#), Vec::from_iter(0..count), &json!(Vec::from_iter(0..count)).to_string());
    }
    let map = r#"{"type":"map","values":"int"}"#;
    check(map, BTreeMap::from([(Id("a".into()), 1)]), r#"{"a":1}"#);
    check(map, BTreeMap::from([(Suit::Clubs, 1)]), r#"{"Clubs":1}"#);
    check(map, Point { y: 1, x: 2 }, r#"{"y":1,"x":2}"#);
}

#[test]
fn logical_types_are_numbers_or_text() {
    check(MILLIS, 1500_i64, "1500");
    check(MILLIS, "1970-01-01T00:00:01.500Z".to_owned(), "1500");
    assert_eq!(write(MILLIS, &"1970-01-01T01:00:01.500999999+01:00"), write(MILLIS, &1500));
    check(r#"{"type":"int","logicalType":"date"}"#, "1970-01-03".to_owned(), "2");
    check(CENTS, "-1.50".to_owned(), "-1.5");
    check(&CENTS.replace(r#""bytes""#, r#""fixed","name":"F","size":4"#), "-1.50".to_owned(), "-1.5");
    let uuid = "01234567-89ab-cdef-0123-456789abcdef";
    check(r#"{"type":"fixed","name":"F","size":16,"logicalType":"uuid"}"#, uuid.to_owned(), &format!("{uuid:?}"));
}

#[test]
fn a_variant_or_an_option_selects_the_branch() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Shape {
        Null,
        Long(i64),
        String(String),
        Suit(Suit),
        Point(Point),
        Size { x: i32, y: i32 },
        Array(i32, i32),
    }
    let [point, size] = ["a.Point", "Size"].map(|name| record(name, &[r#"x: "int""#, r#"y: "int""#]));
    let union = format!(r#"["int","null","long","string",{SUIT},{size},{point},{}]"#, array(r#""int""#));
    check(&union, Shape::Null, "null");
    check(&union, None::<Shape>, "null");
    check(&union, Some(Shape::Long(1)), r#"{"long":1}"#);
    check(&union, Shape::String("Clubs".into()), r#"{"string":"Clubs"}"#);
    check(&union, Shape::Suit(Suit::Clubs), r#"{"Suit":"Clubs"}"#);
    check(&union, Shape::Point(Point { y: 1, x: 2 }), r#"{"Point":{"x":2,"y":1}}"#);
    check(&union, Shape::Size { x: 2, y: 1 }, r#"{"Size":{"x":2,"y":1}}"#);
    check(&union, Shape::Array(1, 2), "[1,2]");
    check(&union, 1_i32, r#"{"int":1}"#);
    check(&union, 1_i64, r#"{"long":1}"#);
    check(&union, Some(Suit::Hearts), r#"{"Suit":"Hearts"}"#);
    check(&union, Point { y: 1, x: 2 }, r#"{"Point":{"x":2,"y":1}}"#);
    refused(write(&union, &json!({"x": 1, "y": 2})), "fits several branches");
    refused(read::<Shape>(&union, None, &[0, 2]), "unknown variant `int`");
}

#[test]
fn fields_come_in_any_order_or_from_their_defaults() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Flat {
        #[serde(skip_serializing_if = "Option::is_none")]
        note: Option<String>,
        #[serde(flatten)]
        point: Point,
    }
    let text = record("R", &[r#"x: "int""#, r#"z: "int", "default": 9"#, r#"note: ["string","null"]"#, r#"y: "int""#]);
    check(&text, Point { y: 1, x: 2 }, r#"{"x":2,"note":null,"y":1}"#);
    check(&text, Flat { note: None, point: Point { y: 1, x: 2 } }, r#"{"x":2,"note":null,"y":1}"#);
    check(&text, Flat { note: Some("n".into()), point: Point { y: 1, x: 2 } }, r#"{"x":2,"note":"n","y":1}"#);
    refused(write(&text, &json!({"x": 1})), "field 'y': it is missing and has no default");
    refused(write(&text, &json!({"w": 1})), "field 'w': 'R' has no such field");
}

#[test]
fn a_value_that_does_not_fit_is_refused() {
    refused(write(&array(r#""int""#), &[1, 1_i64 << 31]), "field '[1]': expected int, found the integer 2147483648");
    refused(write(r#""long""#, &u64::MAX), "beyond the range");
    refused(write(r#""float""#, &1e300), "expected float");
    refused(write(r#""string""#, &None::<String>), "expected string, found null");
    refused(write(SUIT, &"Spades"), "expected Suit");
    refused(write(r#""bytes""#, &[256]), "256 is not a byte");
    refused(write(r#"{"type":"fixed","name":"F","size":2}"#, b"abc"), "expected F");
    refused(write(CENTS, &"1.505"), "digits after the point");
    refused(write(MILLIS, &"yesterday"), "expected text like");
    let deep = (0..101).fold(Value::Null, |inner, _| json!({ "next": inner }));
    refused(write(&record("R", &[r#"next: ["null","R"]"#]), &deep), "nested more than 100");
}

#[test]
fn lengths_and_counts_are_checked_against_the_payload() {
    let huge = [0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f];
    let list = record("R", &[r#"next: ["null","R"]"#]);
    for (text, body, why) in [
        (r#""string""#, &huge[..], "the payload has 0 left"),
        (&array(r#""int""#), &huge, "payload"),
        (&array(r#""null""#), &huge, "values that take no bytes"),
        (&list, &[2; 1000], "nested more than 100"),
        (r#""int""#, &[0, 0], "1 bytes after its value"),
    ] {
        refused(read::<Value>(text, None, body), why);
        refused(read::<IgnoredAny>(text, None, body), why);
        refused(read::<Value>(text, Some(&format!("[{text}]")), body), why);
    }
    refused(read::<(i32,)>(&array(r#""int""#), None, &[4, 2, 2, 0]), "more items than its Rust type");
    let long_default = format!(r#"a: "string", "default": "{}""#, "a".repeat(1000));
    let (writer, reader) = (array(&record("R", &[""; 0])), array(&record("R", &[long_default])));
    refused(read::<IgnoredAny>(&writer, Some(&reader), &[0x80, 0x80, 0x10, 0]), "grows by more than");
}

#[test]
fn a_payload_is_resolved_to_the_readers_schema() {
    let resolve = |writer: &str, reader: &str, json: &str| {
        let body = parse(writer).encode(json, None).unwrap();
        assert_eq!(parse(writer).validate(Payload::new(&body)), Ok(()));
        read::<Value>(writer, Some(reader), &body)
    };
    let writer = record("R", &[r#"a: "int""#, r#"gone: "string""#, r#"b: "float""#, r#"last: "long""#]);
    let json = r#"{"a":1,"gone":"x","b":0.5,"last":3}"#;
    let (a, b) = (r#"a: ["null","double"]"#, r#"renamed: "double", "aliases": ["b"]"#);
    for fields in [[a, r#"c: "int", "default": 7"#, b], [b, a, r#"c: "int", "default": 7"#]] {
        let resolved = resolve(&array(&writer), &array(&record("other.R", &fields)), &format!("[{json},{json}]"));
        let expected = json!({"a": 1.0, "renamed": 0.5, "c": 7});
        assert_eq!(resolved, Ok(json!([expected, expected])));
    }
    assert_eq!(resolve(r#""int""#, r#"["double","int"]"#, "1"), Ok(json!(1)));
    assert_eq!(resolve(r#""bytes""#, r#""string""#, r#""raw""#), Ok(json!("raw")));
    assert_eq!(resolve(r#"["null","int"]"#, r#""long""#, "1"), Ok(json!(1)));
    refused(resolve(r#"["null","int"]"#, r#""long""#, "null"), "null cannot be read as long");
    let fewer = r#"{"type":"enum","name":"Suit","symbols":["Other","Clubs"]}"#;
    assert_eq!(resolve(SUIT, fewer, r#""Clubs""#), Ok(json!("Clubs")));
    refused(resolve(SUIT, fewer, r#""Hearts""#), "neither the symbol 'Hearts' nor a default");
    assert_eq!(resolve(SUIT, &fewer.replace('}', r#","default":"Other"}"#), r#""Hearts""#), Ok(json!("Other")));
    refused(resolve(&writer, &record("S", &[a]), json), "R cannot be read as S");
    refused(resolve(&writer, &record("R", &[r#"last: "int""#]), json), "field 'last': long cannot be read as int");
    refused(resolve(MILLIS, &MILLIS.replace("millis", "micros"), "1"), "another unit or scale");
    refused(resolve(CENTS, &CENTS.replace('2', "3"), "1"), "another unit or scale");
}

#[test]
fn a_unit_variant_with_the_name_of_the_type_does_not_replace_other_values() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Tag {
        String,
        Suit,
        Clubs,
    }
    check(r#""string""#, Tag::String, r#""String""#);
    for text in [r#""string""#, r#"["null","string"]"#, SUIT] {
        refused(read::<Option<Tag>>(text, None, &write(text, &Tag::Clubs).unwrap()), r#"cannot hold "Clubs""#);
    }
}

#[test]
fn a_skipped_none_does_not_become_another_default() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Sparse {
        #[serde(skip_serializing_if = "Option::is_none")]
        note: Option<String>,
    }
    check(&record("R", &[r#"note: ["null","string"], "default": null"#]), Sparse { note: None }, r#"{"note":null}"#);
    let text = record("R", &[r#"note: ["string","null"], "default": "n""#]);
    refused(write(&text, &Sparse { note: None }), "field 'note': it could be null or its default");
}

#[test]
fn a_long_becomes_the_nearest_float() {
    // As a double, it is exactly halfway between two floats.
    let number = (1_i64 << 60) + (1 << 36) + 1;
    let nearest = ((1_i64 << 60) + (1 << 37)) as f32;
    assert_eq!(write(r#""float""#, &number), write(r#""float""#, &nearest));
    assert_eq!(read(r#""long""#, Some(r#""float""#), &write(r#""long""#, &number).unwrap()), Ok(nearest));
}
