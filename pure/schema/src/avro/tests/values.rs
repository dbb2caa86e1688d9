use super::{outcome, parse, record};
use crate::frame::Payload;
use expect_test::{Expect, expect};

/// For each value, its bytes and what they decode to.
#[track_caller]
fn check(schema: &str, values: &[&str], expected: Expect) {
    let schema = parse(schema);
    let line = |json: &&str| {
        let describe = |bytes: Vec<u8>| {
            let decoded = schema.decode(Payload::new(&bytes)).unwrap();
            assert_eq!(schema.encode(&decoded, None).unwrap(), bytes);
            format!("{} {decoded}", String::from_iter(bytes.iter().map(|byte| format!("{byte:02x}"))))
        };
        outcome(schema.encode(json, None).map(describe)) + "\n"
    };
    expected.assert_eq(&String::from_iter(values.iter().map(line)));
}

#[test]
fn numbers_are_exact() {
    check(
        r#""long""#,
        &["-9223372036854775808", "9007199254740993", "9223372036854775808", "1.5"],
        expect![[r#"
        ffffffffffffffffff01 -9223372036854775808
        8280808080808020 9007199254740993
        error: expected long, found 9223372036854775808
        error: expected long, found 1.5
    "#]],
    );
    check(
        r#""int""#,
        &["-65", "2147483648", r#""1""#],
        expect![[r#"
        8101 -65
        error: expected int, found 2147483648
        error: expected int, found "1"
    "#]],
    );
    check(
        r#""float""#,
        &["0.1", "3", r#""NaN""#, r#""-Infinity""#, "1e39"],
        expect![[r#"
        cdcccc3d 0.1
        00004040 3.0
        0000c07f "NaN"
        000080ff "-Infinity"
        error: 1e39 is beyond the range of a float
    "#]],
    );
}

#[test]
fn bytes_are_code_points_and_have_no_length_at_the_top() {
    check(
        r#""bytes""#,
        &[r#""a\u0000ÿ""#, r#""ž""#],
        expect![[r#"
        6100ff "a\u0000\u00FF"
        error: bytes are code points up to U+00FF, not 'ž'
    "#]],
    );
    check(
        r#"["bytes"]"#,
        &[r#""a""#],
        expect![[r#"
        000261 "a"
    "#]],
    );
    check(
        r#"{"type":"fixed","name":"F","size":2}"#,
        &[r#""ab""#, r#""a""#],
        expect![[r#"
        6162 "ab"
        error: 'F' has 2 bytes, and the value has 1
    "#]],
    );
    let uuid = r#"{"type":"fixed","name":"F","size":16,"logicalType":"uuid"}"#;
    check(
        uuid,
        &[r#""00112233-4455-6677-8899-AABBCCDDEEFF""#, r#""0011""#],
        expect![[r#"
        00112233445566778899aabbccddeeff "00112233-4455-6677-8899-aabbccddeeff"
        error: expected a UUID, found "0011"
    "#]],
    );
}

#[test]
fn decimals_are_text_and_never_rounded() {
    let values =
        [r#""1.27""#, "1.28", "-1.28", "-1.290", "0", "5e-2", "99.99", "100", "0.001", "1e999999999", r#""x""#];
    check(
        r#"{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}"#,
        &values,
        expect![[r#"
        7f "1.27"
        0080 "1.28"
        80 "-1.28"
        ff7f "-1.29"
        00 "0.00"
        05 "0.05"
        270f "99.99"
        error: 100 has more than 2 digits before the point
        error: 0.001 has more than 2 digits after the point
        error: 1e999999999 has more than 2 digits before the point
        error: expected a decimal number, found 'x'
    "#]],
    );
    let optional = r#"["null",{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}]"#;
    check(
        optional,
        &[r#"{"bytes":"1"}"#],
        expect![[r#"
        020231 "0.49"
    "#]],
    );
    let fixed = r#"{"type":"fixed","name":"F","size":16,"logicalType":"decimal","precision":38}"#;
    let beyond = format!(r#"{{"bytes":"{}"}}"#, "z".repeat(16));
    check(
        fixed,
        &["-1", "99999999999999999999999999999999999999", &beyond],
        expect![[r#"
        ffffffffffffffffffffffffffffffff "-1"
        4b3b4ca85a86c47a098a223fffffffff "99999999999999999999999999999999999999"
        7a7a7a7a7a7a7a7a7a7a7a7a7a7a7a7a {"bytes":"zzzzzzzzzzzzzzzz"}
    "#]],
    );
}

#[test]
fn dates_and_times_are_iso_8601() {
    let of = |base, name| format!(r#"{{"type":"{base}","logicalType":"{name}"}}"#);
    check(
        &of("int", "date"),
        &[r#""2024-02-29""#, "-1", "2147483647", r#""2024-02-29T10:00""#],
        expect![[r#"
        8cb502 "2024-02-29"
        01 "1969-12-31"
        feffffff0f 2147483647
        error: expected an integer or text like "1970-01-01", found "2024-02-29T10:00"
    "#]],
    );
    check(
        &of("int", "time-millis"),
        &[r#""23:59:59.999""#, "86400000", r#""10:00:00.0001""#],
        expect![[r#"
        feefb252 "23:59:59.999"
        80f0b252 86400000
        error: expected an integer or text like "00:00:00.000", found "10:00:00.0001"
    "#]],
    );
    let moments = [r#""1970-01-01T01:00:01+01:00""#, "-1", r#""9999-12-31T23:59:59.999Z""#, r#""2024-01-01T00:00:00""#];
    check(
        &of("long", "timestamp-millis"),
        &moments,
        expect![[r#"
        d00f "1970-01-01T00:00:01.000Z"
        01 "1969-12-31T23:59:59.999Z"
        feeffea1fa9d73 "9999-12-31T23:59:59.999Z"
        error: expected an integer or text like "1970-01-01T00:00:00.000Z", found "2024-01-01T00:00:00"
    "#]],
    );
    check(
        &of("long", "local-timestamp-nanos"),
        &["9223372036854775807", r#""2024-01-01T00:00+01:00""#],
        expect![[r#"
        feffffffffffffffff01 "2262-04-11T23:47:16.854775807"
        error: expected an integer or text like "1970-01-01T00:00:00.000000000", found "2024-01-01T00:00+01:00"
    "#]],
    );
}

#[test]
fn a_union_takes_the_branch_that_keeps_the_value_or_that_is_named() {
    let numbers = ["1", "4294967296", "0.5", "0.123456789012", r#"{"long":1}"#, r#"{"int":"x"}"#, "null"];
    check(
        r#"["float","double","int","long"]"#,
        &numbers,
        expect![[r#"
            0402 1
            068080808020 4294967296
            000000003f 0.5
            0212954637dd9abf3f 0.123456789012
            0602 {"long":1}
            error: expected int, found "x"
            error: expected one of [float, double, int, long], found null
        "#]],
    );
    check(
        r#"["null","bytes","string"]"#,
        &["null", r#""x""#, r#"{"bytes":"x"}"#, r#"{"string":"x"}"#],
        expect![[r#"
            00 null
            040278 "x"
            020278 {"bytes":"x"}
            040278 "x"
        "#]],
    );
    check(
        r#"["string",{"type":"map","values":"string"}]"#,
        &[r#"{"string":"x"}"#, r#"{"map":{}}"#, r#"{"map":{"string":"x"}}"#],
        expect![[r#"
            000278 "x"
            0200 {}
            02020c737472696e67027800 {"map":{"string":"x"}}
        "#]],
    );
    check(
        r#"["string",{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}]"#,
        &[r#""1.50""#, "1.5", r#"{"decimal":"1.50"}"#],
        expect![[r#"
            0008312e3530 "1.50"
            02040096 {"decimal":"1.50"}
            02040096 {"decimal":"1.50"}
        "#]],
    );
    let records = [record("x.A", &[r#"a: "int""#, r#"b: "int", "default": 2"#]), record("x.B", &[r#"a: "int""#])];
    let values = [r#"{"a":1}"#, r#"{"x.A":{"a":1}}"#, r#"{"A":{"a":1}}"#, r#"{"a":1,"b":true}"#];
    check(
        &format!("[{}]", records.join(",")),
        &values,
        expect![[r#"
        0202 {"a":1}
        000204 {"a":1,"b":2}
        000204 {"a":1,"b":2}
        error: field 'b': expected int, found true
    "#]],
    );
}

#[test]
fn a_record_fills_defaults_and_refuses_unknown_fields() {
    let fields = [
        r#"id: "int""#,
        r#"price: {"type":"bytes","logicalType":"decimal","precision":4,"scale":2}, "default": "\u0001""#,
        r#"kind: {"type":"enum","name":"E","symbols":["A","B"]}, "default": "B""#,
        r#"parts: {"type":"array","items":"R"}, "default": []"#,
    ];
    let values = [
        r#"{"parts":[{"id":2}],"id":1}"#,
        "{}",
        r#"{"id":1,"id":2}"#,
        r#"{"id":1,"parts":[{"id":2,"colour":1}]}"#,
        r#"{"id":1,"kind":"C"}"#,
        r#"{"id":1} 2"#,
    ];
    check(
        &record("R", &fields),
        &values,
        expect![[r#"
        0202010202040201020000 {"id":1,"price":"0.01","kind":"B","parts":[{"id":2,"price":"0.01","kind":"B","parts":[]}]}
        error: field 'id': it is missing and has no default
        error: field 'id': it is given twice
        error: field 'parts[0].colour': 'R' has no such field
        error: field 'kind': 'E' has no symbol 'C'
        error: invalid JSON at line 1, column 10: expected the end of the text
    "#]],
    );
    check(
        &record("R", &[r#"a: "string", "default": null"#]),
        &["{}"],
        expect![[r#"
        error: field 'a(default)': expected string, found null
    "#]],
    );
    assert!(parse(r#""int""#).encode("1", Some("Message")).is_err());
}

#[test]
fn a_malformed_payload_is_refused_with_its_field() {
    let items = r#"["boolean","int","string",{"type":"enum","name":"E","symbols":["A"]}]"#;
    let schema = parse(&record("R", &[format!(r#"a: {{"type":"array","items":{items}}}"#)]));
    let payloads: [&[u8]; 12] = [
        b"\x01\x04\x00\x01\x02\x02\x54\x00",
        b"\x01\x06\x00\x01\x00",
        b"",
        b"\x00\x00",
        b"\x02\x00\x02\x00",
        b"\x02\x02\x80\x80\x80\x80\x10\x00",
        b"\x02\x02\xff\xff\xff\xff\xff\xff\xff\xff\xff\x02\x00",
        b"\x02\x04\x02\xff\x00",
        b"\x02\x04\x01\x00",
        b"\x02\x04\xfe\xff\xff\xff\x0f",
        b"\x02\x06\x02\x00",
        b"\x02\x08\x00",
    ];
    let line = |body| {
        let decoded = schema.decode(Payload::new(body));
        assert_eq!(schema.validate(Payload::new(body)).err(), decoded.clone().err());
        outcome(decoded) + "\n"
    };
    expect![[r#"
        {"a":[true,42]}
        error: field 'a': a block states a size of 3 bytes, and its items take 2
        error: field 'a': the payload ends too early
        error: the payload has 1 bytes after its value
        error: field 'a[0]': a boolean is 0 or 1, not 2
        error: field 'a[0]': 2147483648 is beyond the range of an int
        error: field 'a[0]': an integer has more than 64 bits
        error: field 'a[0]': a string is not valid UTF-8
        error: field 'a[0]': the length -1 is invalid
        error: field 'a[0]': the value needs 2147483647 bytes, and the payload has 0 left
        error: field 'a[0]': the enum has no symbol with index 1
        error: field 'a[0]': the union has no branch with index 4
    "#]]
    .assert_eq(&payloads.map(line).concat());
}

#[test]
fn the_record_name_is_that_of_the_payloads_branch() {
    let name = |text: &str, body| parse(text).record_name(Payload::new(body));
    let named = record("x.R", &[r#"a: "null""#]);
    let union = format!(r#"["null",{named}]"#);
    assert_eq!([name(&named, b""), name(&union, b"\x02")], [Some("x.R".to_owned()), Some("x.R".to_owned())]);
    assert_eq!([name(&union, b"\x00"), name(&union, b"\x04"), name(r#""int""#, b"\x00")], [None, None, None]);
}
