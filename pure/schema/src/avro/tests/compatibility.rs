use super::{Schema, parse, record};
use crate::Import;
use expect_test::{Expect, expect};

#[track_caller]
fn check(reader: &str, writer: &str, expected: Expect) {
    let found = parse(reader).incompatibilities(&parse(writer));
    expected.assert_eq(&String::from_iter(found.iter().map(|it| format!("{}: {}\n", it.kind, it.description))));
}

#[test]
fn promotions_defaults_aliases_and_wider_unions_are_compatible() {
    let writer =
        [r#"a: "int""#, r#"b: "string""#, r#"gone: "int""#, r#"e: {"type":"enum","name":"E","symbols":["A","B"]}"#];
    let reader = [
        r#"a: ["null", "double"]"#,
        r#"renamed: "bytes", "aliases": ["b"]"#,
        r#"new: ["null", "R"], "default": null"#,
        r#"e: {"type":"enum","name":"F","aliases":["x.E"],"symbols":["A"],"default":"A"}"#,
    ];
    assert_eq!(parse(&record("y.R", &reader)).incompatibilities(&parse(&record("x.R", &writer))), []);
}

#[test]
fn each_reason_names_its_field() {
    let writer = [
        r#"a: {"type":"array","items":"long"}"#,
        r#"e: {"type":"enum","name":"E","symbols":["A","B","C"]}"#,
        r#"f: {"type":"fixed","name":"F","size":1}"#,
        r#"u: ["null", "int", "string"]"#,
    ];
    let reader = [
        r#"a: {"type":"array","items":"int"}"#,
        r#"e: {"type":"enum","name":"E","symbols":["A"]}"#,
        r#"f: {"type":"fixed","name":"G","size":2}"#,
        r#"u: ["null", "int"]"#,
        r#"new: ["null", "int"]"#,
    ];
    check(
        &record("R", &reader),
        &record("R", &writer),
        expect![[r#"
        TYPE_MISMATCH: The field 'a' at path '/fields/0/type/items' is int in the reader, which cannot read the writer's long
        MISSING_ENUM_SYMBOLS: The field 'e' at path '/fields/1/type/symbols' lacks the writer's symbols [B, C] in the reader
        NAME_MISMATCH: The field 'f' at path '/fields/2/type/name' has the name 'G' in the reader and 'F' in the writer
        FIXED_SIZE_MISMATCH: The field 'f' at path '/fields/2/type/size' has 2 bytes in the reader and 1 in the writer
        MISSING_UNION_BRANCH: The field 'u' at path '/fields/3/type/2' has no branch in the reader that reads the writer's string
        READER_FIELD_MISSING_DEFAULT_VALUE: The field 'new' at path '/fields/4' has no default in the reader and is missing in the writer
    "#]],
    );
    check(
        r#""int""#,
        r#""string""#,
        expect![[r#"
        TYPE_MISMATCH: The type at path '/' is int in the reader, which cannot read the writer's string
    "#]],
    );
}

#[test]
fn a_field_within_an_optional_record_is_named() {
    let user = |address: &[&str]| record("User", &[format!(r#"address: ["null", {}]"#, record("Address", address))]);
    check(
        &user(&[r#"next: ["null", "User"]"#, r#"zip: "int""#]),
        &user(&[r#"next: ["null", "User"]"#]),
        expect![[r#"
        MISSING_UNION_BRANCH: The field 'address' at path '/fields/0/type/1' has no branch in the reader that reads the writer's Address. The field 'address.zip' at path '/fields/0/type/1/fields/1' has no default in the reader and is missing in the writer
    "#]],
    );
}

#[test]
fn a_field_may_match_only_one_of_the_writer() {
    check(
        &record("R", &[r#"a: "int", "aliases": ["b"]"#]),
        &record("R", &[r#"a: "int""#, r#"b: "int""#]),
        expect![[r#"
            AMBIGUOUS_FIELD_ALIAS: The reader's field 'a' and its aliases match several fields of the writer
        "#]],
    );
}

#[test]
fn imported_types_are_compared_by_content() {
    let with = |field| Schema::parse(r#"["S"]"#, &[Import { name: "S", text: &record("S", &[field]) }]).unwrap();
    let (narrow, wide) = (with(r#"a: "int""#), with(r#"a: "long""#));
    assert_eq!((wide.incompatibilities(&narrow).len(), narrow.incompatibilities(&wide).len()), (0, 1));
}

/// The verdicts are those of Java's reader in Avro 1.11.
#[test]
fn a_default_counts_only_if_a_reader_can_use_it() {
    let inner = record("S", &[r#"a: "int""#, r#"b: "int", "default": 0"#]);
    for (of, default, is_usable) in [
        (r#""string""#, "null", false),
        (r#""int""#, "2147483648", false),
        (r#""long""#, r#""1""#, false),
        (r#""double""#, r#""NaN""#, true),
        (r#"["double","null"]"#, r#""NaN""#, false),
        (r#"["string","null"]"#, "null", false),
        (r#"{"type":"enum","name":"E","symbols":["A"]}"#, r#""B""#, false),
        (r#"{"type":"array","items":"int"}"#, "[1,null]", false),
        (&inner, r#"{"a":1}"#, true),
        (&inner, r#"{"b":1}"#, false),
        (r#""R""#, "{}", false),
    ] {
        let reader = parse(&record("R", &[format!(r#"n: {of}, "default": {default}"#)]));
        let reasons = reader.incompatibilities(&parse(&record("R", &[r#"old: "int""#])));
        assert_eq!((reader.flaws.is_empty(), reasons.is_empty()), (true, is_usable), "{of} {default}");
    }
}
