//! Deep, recursive and expanding input. Tests run on stacks of 2 MiB.

use super::super::wire;
use super::*;
use crate::frame::Payload;
use crate::limits::{INCOMPATIBILITIES_MAX, PAYLOAD_DEPTH_MAX, REFERENCES_MAX};
use prost_reflect::prost_types::DescriptorProto;

const OPTION: &str = "import 'google/protobuf/descriptor.proto'; enum E { LONG = 0; }
    message R { optional R r = 1; repeated E e = 2; } extend google.protobuf.FileOptions { optional R o = 5000; }";

#[track_caller]
fn assert_says(error: &str, part: &str) {
    assert!(error.contains(part), "{error}");
}

fn nested(open: &str, core: &str, close: &str, levels: usize) -> String {
    [open.repeat(levels), core.to_owned(), close.repeat(levels)].concat()
}

fn numbered(count: usize, item: impl Fn(usize) -> String) -> String {
    (1..=count).map(item).collect()
}

/// Messages that each have the next as this field.
fn chain(number: u32, levels: usize) -> Vec<u8> {
    (1..levels).fold(Vec::new(), |inner, _| field(number, &inner))
}

fn field(number: u32, bytes: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    wire::put_bytes(&mut out, number, bytes);
    out
}

#[test]
fn deep_schemas_are_refused() {
    round_trip(&nested("message M {", "map<bool, M> m = 1;", "}", 31));
    round_trip(&format!("message M {{ {} }}", nested("oneof o { group G = 1 {", "", "}}", 23)));
    round_trip(&format!("{OPTION} option (o) = {{ {} }};", nested("r {", "", "}", 47)));
    assert_says(&refusal(&nested("message M {", "", "}", 32)), "limit for nested messages");
    assert_says(&refusal(&nested("message M {", "", "}", 50_000)), "48 levels of nesting");
    assert_says(
        &refusal(&format!("{OPTION} option (o) = {{ {} }};", nested("r < /* > */", "", ">", 50_000))),
        "48 levels",
    );
    assert_says(&refusal(&format!("{OPTION} option (o){} = {{}};", ". r".repeat(50_000))), "32 parts in a name");
    let wrap =
        |inner, _| DescriptorProto { name: Some("M".to_owned()), nested_type: vec![inner], ..Default::default() };
    let deep = altered("message M {}", |file| file.message_type[0] = (0..98).fold(file.message_type[0].clone(), wrap));
    assert_says(&refusal(&deep), "31 levels of nested messages");
    assert_says(&refusal(&Base64::encode_string(&field(4, &chain(3, 2000)))), "100 levels");
    for (levels, reason) in [(60, "48 levels"), (98, "48 levels"), (101, "decode"), (2000, "decode")] {
        let bytes = [parse(OPTION).file.serialized(), field(8, &field(5000, &chain(1, levels)))].concat();
        assert_says(&refusal(&Base64::encode_string(&bytes)), reason);
    }
}

#[test]
fn expanding_schemas_are_refused() {
    let long = "N".repeat(500);
    assert_says(&refusal(&format!("extend {long}.{long} {{ optional bool a = 1; }}")), "512 bytes in a name");
    assert_says(&refusal(&format!("package {long}; message {long} {{}}")), "512 bytes in a full name");
    assert_says(&refusal(&format!("message M {{ reserved {}1; }}", "1,".repeat(200_000))), "300000 tokens");
    assert_says(
        &refusal(&format!("message M {{ reserved {}9999; }}", numbered(1000, |n| format!("{n},")))),
        "1000 reserved",
    );
    assert_says(&refusal("message M { extensions 1,2,3,4,5,6,7,8,9 [a = 1]; }"), "8 ranges that share options");
    assert_says(&refusal(&Base64::encode_string(&field(4, &[]).repeat(300_000))), "300000 tokens");
    assert_says(&refusal(&Base64::encode_string(&field(4, &field(1, b"M")).repeat(30_001))), "once parsed");
    let fields = numbered(2200, |n| format!("M f{n} = {n};"));
    assert_says(&refusal(&proto3(&format!("package {long}; message M {{ {fields} }}"))), "as formatted text");
    let values = field(8, &field(5000, &field(2, &vec![0; 100_000])));
    let bytes = [parse(&OPTION.replace("LONG", &long)).file.serialized(), values].concat();
    assert_says(&refusal(&Base64::encode_string(&bytes)), "as formatted text");
}

#[test]
fn long_and_dense_graphs_of_imports_resolve() {
    let text = |n: usize| numbered(if n < 40 { n - 1 } else { 1 }, |back| format!("import public 'f{}';", n - back));
    let files: Vec<_> =
        (1..=REFERENCES_MAX).map(|n| (format!("f{n}"), format!("{} message M{n} {{}}", text(n)))).collect();
    let imports: Vec<_> = files.iter().map(|(name, text)| (&name[..], &text[..])).collect();
    assert_eq!(parse_with("import 'f256'; message M { optional M1 m = 1; }", &imports).err(), None);
}

#[test]
fn a_long_chain_of_types_is_compared_up_to_the_limit_of_reasons() {
    let schema = |kind| {
        parse(&proto3(&numbered(1000, |n| format!("message M{n} {{ M{} m = 1; {kind} a = 2; }}", n % 1000 + 1))))
    };
    let (old, new) = (schema("bool"), schema("string"));
    assert_eq!((old.incompatibilities(&old).len(), new.incompatibilities(&old).len()), (0, INCOMPATIBILITIES_MAX));
}

#[test]
fn deep_payloads_are_refused() {
    let schema =
        parse(&proto3("import 'google/protobuf/any.proto'; message M { M m = 1; google.protobuf.Any a = 2; }"));
    let framed = |body: Vec<u8>| [vec![0], body].concat();
    let deepest = framed(chain(1, PAYLOAD_DEPTH_MAX));
    assert_eq!(schema.encode(&schema.decode(Payload::new(&deepest)).unwrap(), None).unwrap(), deepest);
    assert_says(&schema.validate(Payload::new(&framed(chain(1, PAYLOAD_DEPTH_MAX + 1)))).unwrap_err().0, "100 levels");
    assert_says(&schema.validate(Payload::new(&framed(vec![0x5b; 100_000]))).unwrap_err().0, "nested too deeply");
    let anys = (0..1000).fold(Vec::new(), |inner, _| field(2, &[field(1, b"x/M"), field(2, &inner)].concat()));
    assert_says(&schema.decode(Payload::new(&framed(anys))).unwrap_err().0, "100 levels");
    for open in [r#"{"m":"#, r#"{"@type":"x/M","a":"#] {
        let json = format!(r#"{{"{}":{}}}"#, if open.len() > 5 { "a" } else { "m" }, nested(open, "{}", "}", 5000));
        assert_says(&schema.encode(&json, None).unwrap_err().0, "100 levels");
    }
}

#[test]
fn expanding_payloads_are_refused() {
    let schema = parse(&proto3(&format!("message M {{ repeated M m = 1; bool {} = 2; }}", "n".repeat(500))));
    let empty_messages = |count| [vec![0], field(1, &[]).repeat(count)].concat();
    assert_eq!(schema.validate(Payload::new(&empty_messages(100_000))), Ok(()));
    assert_says(&schema.decode(Payload::new(&empty_messages(100_000))).unwrap_err().0, "16777216 bytes as JSON");
    assert_says(&schema.decode(Payload::new(&empty_messages(2_100_000))).unwrap_err().0, "2097152 values");
}
