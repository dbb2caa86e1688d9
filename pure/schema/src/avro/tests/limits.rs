//! Schemas and payloads that would exhaust the stack, memory or time. A test's thread has a stack of 2 MiB.

use super::{Schema, parse, record};
use crate::avro::binary::write_long;
use crate::frame::Payload;
use crate::limits::{DECODED_BYTES_MAX, INCOMPATIBILITIES_MAX, PAYLOAD_DEPTH_MAX, SCHEMA_DEPTH_MAX};
use crate::{Error, Import};

#[track_caller]
fn assert_refused<T>(result: Result<T, Error>, cause: &str) {
    let error = result.err().expect("it is refused").0;
    assert!(error.contains(cause) && error.len() < 2000, "{error}");
}

/// The last of records that each have `uses` fields of the one before. The first has one field of type `leaf`.
fn chain(length: usize, uses: usize, leaf: &str) -> Schema {
    let link = |index: usize| {
        let fields = Vec::from_iter((0..uses).map(|field| format!(r#"f{field}: "R{}", "default": {{}}"#, index - 1)));
        record(&format!("R{index}"), &fields)
    };
    let first = record("R0", &[format!(r#"a: "{leaf}", "default": null"#)]);
    let text = format!("[{first},{}]", Vec::from_iter((1..=length).map(link)).join(","));
    Schema::parse(&format!(r#""R{length}""#), &[Import { name: "all", text: &text }]).unwrap()
}

fn block_of(count: i64) -> Vec<u8> {
    let mut bytes = Vec::new();
    write_long(count, &mut bytes);
    [bytes, vec![0]].concat()
}

#[test]
fn a_schema_may_be_as_deep_as_the_limit() {
    let arrays = |depth| format!(r#"{}"int"{}"#, r#"{"type":"array","items":"#.repeat(depth), "}".repeat(depth));
    let text = arrays(SCHEMA_DEPTH_MAX);
    let schema = parse(&text);
    assert_eq!((schema.canonical(), schema.normalized()), (text.clone(), text));
    assert_eq!(schema.incompatibilities(&schema), []);
    assert_refused(Schema::parse(&arrays(SCHEMA_DEPTH_MAX + 1), &[]), "more than 100 levels");
    assert_refused(Schema::parse(&"[".repeat(1 << 20), &[]), "more than 100 levels");
}

#[test]
fn a_namespace_cannot_multiply_the_size_of_a_schema() {
    let with = |namespace: usize, aliases| {
        let (namespace, aliases) = ("n".repeat(namespace), vec!["a"; aliases]);
        Schema::parse(&format!(r#"{{"type":"fixed","size":1,"name":"{namespace}.F","aliases":{aliases:?}}}"#), &[])
    };
    assert_refused(with(100_000, 1), "the limit is 1024");
    assert_refused(with(1000, 20_000), "the names with their namespaces");
}

#[test]
fn a_payload_may_be_as_deep_as_the_limit() {
    let schema = parse(&record("R", &[r#"next: ["null", "R"]"#]));
    let list = |depth| [vec![2; depth - 1], vec![0]].concat();
    let json = schema.decode(Payload::new(&list(PAYLOAD_DEPTH_MAX))).unwrap();
    assert_eq!(schema.encode(&json, None).unwrap(), list(PAYLOAD_DEPTH_MAX));
    let named = format!(r#"{}{{"next":null}}{}"#, r#"{"next":{"R":"#.repeat(99), "}}".repeat(99));
    assert_eq!(schema.encode(&named, None).unwrap(), list(PAYLOAD_DEPTH_MAX));
    assert_refused(schema.validate(Payload::new(&list(PAYLOAD_DEPTH_MAX + 1))), "more than 100 levels");
    assert_refused(schema.encode(&format!(r#"{{"next":{json}}}"#), None), "more than 100 levels");
    assert_refused(schema.encode(&"[".repeat(1 << 20), None), "levels deep");
}

#[test]
fn a_record_that_contains_itself_has_no_value() {
    let schema = parse(&record("R", &[r#"a: "R", "default": {}"#, r#"b: "R", "default": {}"#]));
    assert_refused(schema.decode(Payload::new(b"")), "more than 100 levels");
    assert_refused(schema.encode("{}", None), "more than 100 levels");
}

#[test]
fn counts_are_checked_before_their_items() {
    let array = |items: &str| parse(&format!(r#"{{"type":"array","items":{items}}}"#));
    assert_eq!(array(r#""null""#).decode(Payload::new(&block_of(2))).unwrap(), "[null,null]");
    for items in [r#""null""#, r#"{"type":"fixed","name":"F","size":0}"#, &record("R", &[r#"a: "null""#])] {
        assert_refused(array(items).validate(Payload::new(&block_of(i64::MAX))), "values that take no bytes");
        assert_refused(array(items).validate(Payload::new(&block_of(i64::MIN))), "values that take no bytes");
    }
    assert_refused(array(r#""int""#).validate(Payload::new(&block_of(i64::MAX))), "1 bytes left");
}

#[test]
fn the_decoded_size_is_limited() {
    let schema =
        parse(&format!(r#"{{"type":"array","items":{}}}"#, record("R", &[format!(r#"{}: "null""#, "n".repeat(1000))])));
    assert_refused(schema.decode(Payload::new(&block_of(20_000))), "bytes as JSON");
    assert_refused(schema.encode(&" ".repeat(DECODED_BYTES_MAX + 1), None), "the limit is");
    assert_refused(schema.encode(&format!("[{}0]", "0,".repeat(1 << 21)), None), "values");
    let huge = parse(r#"{"type":"fixed","name":"F","size":2000000000,"logicalType":"decimal","precision":1}"#);
    assert_refused(huge.encode("1", None), "the encoded value has more than");
}

#[test]
fn exponentially_many_uses_of_a_type_take_no_time() {
    let schema = chain(80, 2, "null");
    assert!(schema.formatted("resolved").unwrap().len() < 20_000);
    assert_refused(schema.decode(Payload::new(b"")), "values that take no bytes");
    assert_refused(schema.encode("{}", None), "too many steps");
    assert_eq!(schema.incompatibilities(&schema), []);
    assert_eq!(schema.incompatibilities(&chain(80, 2, "int")).len(), 1);
}

#[test]
fn a_long_chain_of_types_does_not_overflow_the_stack() {
    let schema = chain(5000, 1, "null");
    assert_eq!((schema.canonical(), schema.formatted("resolved")), (r#""R5000""#.to_owned(), None));
    assert_refused(schema.decode(Payload::new(b"")), "more than 100 levels");
    assert_eq!(schema.incompatibilities(&schema)[0].kind, "SCHEMA_TOO_COMPLEX");
}

#[test]
fn unions_that_differ_only_deep_inside_are_not_tried_forever() {
    let schema = parse(&record("A", &[format!(r#"n: ["A", {}]"#, record("B", &[r#"n: ["A", "B"]"#]))]));
    assert_refused(schema.encode(&format!("{}1{}", r#"{"n":"#.repeat(60), "}".repeat(60)), None), "too many steps");
}

#[test]
fn wide_unions_are_compared_and_reasons_are_limited() {
    let union = |count, field: &str| {
        parse(&format!(
            "[{}]",
            Vec::from_iter((0..count).map(|index| record(&format!("R{index}"), &[field]))).join(",")
        ))
    };
    let (narrow, wide) = (union(500, r#"a: "int""#), union(500, r#"a: "long""#));
    assert_eq!(
        (wide.incompatibilities(&narrow).len(), narrow.incompatibilities(&wide).len()),
        (0, INCOMPATIBILITIES_MAX)
    );
    let widest = union(4000, r#"a: "int""#);
    assert_eq!(widest.incompatibilities(&widest)[0].kind, "SCHEMA_TOO_COMPLEX");
}
