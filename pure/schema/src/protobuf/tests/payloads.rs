//! Converting and validating records.

use super::*;
use crate::frame::Payload;
use expect_test::expect;

fn decode(schema: &Schema, bytes: &[u8]) -> String {
    let decoded = schema.decode(Payload::new(bytes));
    assert_eq!(schema.validate(Payload::new(bytes)), decoded.clone().map(drop));
    decoded.unwrap_or_else(|error| error.0)
}

/// Each JSON after encoding and decoding, or the error.
fn check(text: &str, values: &[&str]) -> String {
    let schema = parse(text);
    let convert = |json: &&str| schema.encode(json, None).map_or_else(|error| error.0, |bytes| decode(&schema, &bytes));
    values.iter().map(convert).collect::<Vec<_>>().join("\n")
}

#[test]
fn unknown_fields_survive_json() {
    let schema = parse(&proto3("message M { int32 a = 1; M m = 2; }"));
    let bytes = b"\0\x08\x01\x12\x02\x18\x07\x22\x01x";
    let json = decode(&schema, bytes);
    assert_eq!(json, r#"{"a":1,"m":{"a":0,"@unknown":"GAc="},"@unknown":"IgF4"}"#);
    assert_eq!(schema.encode(&json, None).unwrap(), bytes);
    assert!(schema.encode(r#"{"@unknown":"IgV4"}"#, None).is_err(), "it ends within a value");
}

#[test]
fn json_has_the_schemas_names_and_shows_defaults() {
    let text = proto3(
        "enum E { NONE = 0; ONE = 1; }
        message M { int64 order_id = 1; E e = 2; repeated float f = 3; map<sint32, bytes> m = 4; optional bool b = 5;
          oneof o { string x = 6; M y = 7; } }",
    );
    let values = [
        "{}",
        r#"{"orderId":9007199254740993,"e":1,"f":[0.1,"NaN","-Infinity"],"m":{"10":"_w","-2":"YQ=="},"b":false,"x":"\"ž"}"#,
        r#"{"order_id":"1e3","e":7,"x":null}"#,
        r#"{"order":1}"#,
        r#"{"order_id":1,"orderId":2}"#,
        r#"{"order_id":1.5}"#,
        r#"{"y":{"e":"TWO"}}"#,
        r#"{"f":[1e39]}"#,
        r#"{"f":1}"#,
        r#"{"m":{"k":""}}"#,
        r#"{"x":"","y":{}}"#,
        "[]",
        "{",
    ];
    expect![[r#"
        {"order_id":"0","e":"NONE","f":[],"m":{}}
        {"order_id":"9007199254740993","e":"ONE","f":[0.1,"NaN","-Infinity"],"m":{"-2":"YQ==","10":"/w=="},"b":false,"x":"\"ž"}
        {"order_id":"1000","e":7,"f":[],"m":{}}
        M has no field "order"
        field order_id of M: it is given under both of its names
        field order_id of M: expected a value of type int64, found 1.5
        field e of M: expected a value of E, found "TWO"
        field f of M: expected a value of type float, found 1e39
        field f of M: expected an array, found 1
        field key of M.MEntry: expected a value of type sint32, found "k"
        field y of M: x of the same oneof is also given
        M: expected an object, found []
        invalid JSON: EOF while parsing an object at line 1 column 1"#]].assert_eq(&check(&text, &values));
}

#[test]
fn standard_messages_have_their_own_json() {
    let imports = ["any", "duration", "field_mask", "struct", "timestamp", "wrappers"];
    let imports = imports.map(|name| format!("import 'google/protobuf/{name}.proto';")).concat();
    let fields = "G.Any a = 1; G.Duration d = 2; G.FieldMask f = 3; G.Struct s = 4; G.Timestamp t = 5; G.Int64Value w = 6; G.Value v = 7;";
    let text = proto3(&format!("{imports} message M {{ {} }}", fields.replace("G.", "google.protobuf.")));
    let unchanged = [
        r#"{"d":"-0.500s","f":"a.orderId,b","s":{"k":[1.5,null,true,{"x":"y"}]},"t":"2024-02-29T12:00:00.250Z","w":"0","v":null}"#,
        r#"{"a":{"@type":"x/M","a":{"@type":"x/google.protobuf.Duration","value":"3s"}}}"#,
        r#"{"a":{"type_url":"x/Unknown","value":"CAE="},"t":{"seconds":"999999999999","nanos":0}}"#,
        r#"{"a":{},"d":{"seconds":"1","nanos":-1},"f":{"paths":["a_1"]},"s":{}}"#,
    ];
    assert_eq!(check(&text, &unchanged), unchanged.join("\n"));
    let others = [r#"{"t":"2024-01-01T01:00:00+01:00"}"#, r#"{"t":"noon"}"#, r#"{"a":{"@type":"x/Unknown"}}"#];
    expect![[r#"
        {"t":"2024-01-01T00:00:00Z"}
        "noon" is not a valid google.protobuf.Timestamp
        the schema has no type for the @type "x/Unknown""#]]
    .assert_eq(&check(&text, &others));
    let extended = r#"{"t":{"seconds":"5","nanos":0,"@unknown":"SAE="}}"#;
    assert_eq!(check(&text, &[extended]), extended);
    let (not_a_number, extended) = (b"\0\x3a\x09\x11\0\0\0\0\0\0\xf8\x7f", b"\0\x32\x02\x48\x01");
    expect![[r#"
        JSON cannot express a google.protobuf.Value that is NaN or infinite
        JSON cannot express a google.protobuf.Int64Value with unknown fields"#]]
    .assert_eq(
        &[&not_a_number[..], extended].map(|bytes| parse(&text).decode(Payload::new(bytes)).unwrap_err().0).join("\n"),
    );
}

#[test]
fn proto2_has_required_fields_groups_and_extensions() {
    let text = proto2(
        "package p; message M { required int32 id = 1; repeated group G = 2 { required bool on = 1; } extensions 9; }
        extend M { optional string note = 9; }",
    );
    let values = [r#"{"id":0,"g":[{"on":true}],"[p.note]":"n"}"#, "{}", r#"{"id":1,"g":[{}]}"#];
    expect![[r#"
        {"id":0,"g":[{"on":true}],"[p.note]":"n"}
        field id of p.M: it is required and missing
        field on of p.M.G: it is required and missing"#]]
    .assert_eq(&check(&text, &values));
    let wide = (1..=200).map(|number| format!("required bool f{number} = {number};")).collect::<String>();
    let members: Vec<_> = (1..=200).map(|number| format!("\"f{number}\":true")).collect();
    let schema = parse(&format!("message M {{ {wide} }}"));
    let encode =
        |count| schema.encode(&format!("{{{}}}", members[..count].join(",")), None).map(drop).map_err(|error| error.0);
    assert_eq!((encode(200), encode(199)), (Ok(()), Err("field f200 of M: it is required and missing".to_owned())));
}

#[test]
fn payloads_are_read_like_any_parser_does() {
    let schema = parse(&proto3(
        "message M { int32 a = 1; repeated int32 r = 2; M m = 3; oneof o { string x = 4; bool y = 5; } }",
    ));
    let payloads: [&[u8]; 11] = [
        b"\0\x08\x01\x08\x02\x10\x01\x12\x02\x02\x03",
        b"\0\x1a\x02\x08\x07\x1a\x02\x10\x01",
        b"\0\x22\x01a\x28\x01",
        b"\0\x50\x01\x5b\x08\x01\x5c",
        b"\0\x5b\x08\x01\x64",
        b"\0\x0a\x00",
        b"\0\x22\x01\xff",
        b"\0\x22\xff\xff\xff\xff\x0f",
        b"\0\x12\x01\x80",
        b"\0\0\0",
        b"",
    ];
    expect![[r#"
        {"a":2,"r":[1,2,3]}
        {"a":0,"r":[],"m":{"a":7,"r":[1]}}
        {"a":0,"r":[],"y":true}
        {"a":0,"r":[],"@unknown":"UAFbCAFc"}
        M: a tag has an invalid wire type
        field a of M: the data has the wire type of another field type
        field x of M: the string is not UTF-8
        M: the data ends within a value
        field r of M: the data ends within a value
        M: a tag has an invalid field number
        the schema id is not followed by valid message indexes"#]]
    .assert_eq(&payloads.map(|bytes| decode(&schema, bytes)).join("\n"));
}

#[test]
fn message_indexes_select_the_type() {
    let schema =
        parse(&proto3("package p; message A {} message B { map<bool, bool> m = 1; message C { int32 c = 1; } }"));
    for (name, indexes) in [("A", &[0][..]), ("p.B", &[2, 2]), ("B.C", &[4, 2, 2]), (".p.B.C", &[4, 2, 2])] {
        assert_eq!(schema.encode("{}", Some(name)).unwrap(), indexes);
        assert!(format!(".{}", schema.record_name(Payload::new(indexes)).unwrap()).ends_with(name));
    }
    let name = |indexes: &[u8]| schema.record_name(Payload::new(indexes));
    assert_eq!([name(&[2, 0]).unwrap(), name(&[4, 2, 0]).unwrap()], ["p.A", "p.B.C"]);
    assert_eq!(
        [name(&[2, 4]), name(&[1]), name(&[4, 2]), name(&[0xfe, 0xff, 0xff, 0x7f, 0, 0])],
        [None, None, None, None]
    );
    assert_eq!(schema.decode(Payload { header_rest: Some(&[4, 2, 2]), body: &[8, 5] }).unwrap(), r#"{"c":5}"#);
    assert_eq!(schema.record_name(Payload { header_rest: Some(&[]), body: &[2, 2] }).unwrap(), "p.A");
    assert_eq!(schema.encode("{}", Some("D")).unwrap_err().0, "the schema has no message type \"D\"");
}
