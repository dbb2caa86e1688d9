use super::{Schema, outcome, parse, record};
use crate::Import;
use expect_test::{Expect, expect};

/// The canonical text or the error of each schema.
#[track_caller]
fn check(texts: &[&str], expected: Expect) {
    let line = |text: &&str| {
        let canonical = Schema::parse(text, &[]).map(|schema| schema.canonical());
        canonical.iter().for_each(|canonical| assert_eq!(&parse(canonical).canonical(), canonical));
        outcome(canonical) + "\n"
    };
    expected.assert_eq(&String::from_iter(texts.iter().map(line)));
}

#[test]
fn the_canonical_text_keeps_all_that_has_meaning() {
    check(
        &[
            r#" { "type" : "string" } "#,
            r#"{"z": 1.50, "a": [123456789012345678901234567890, 1e10, -0], /* c */ "type": "long", "doc": "dropped"}"#,
            r#"{"aliases": ["x.Old", "y.Old", ".Old"], "size": 2, "name": "x.F", "type": "fixed", "namespace": "ignored"}"#,
            r#"{"default": "A", "symbols": ["A"], "doc": "é\u001f\/", "name": "Město", "namespace": "a-b", "type": "enum"}"#,
            &record("R", &[r#"a: "int", "p": 1, "aliases": ["b"], "order": "IGNORE", "default": "wrong", "doc": "d""#]),
            &record("R", &[r#"a: "float", "default": "NaN""#, r#"b: "long", "default": 9223372036854775807"#]),
            &record("x.R", &[r#"a: {"type": "fixed", "name": "F", "namespace": "", "size": 1}"#, r#"b: ["x.R", "F"]"#]),
            &record("R", &[format!("a: {}", record("x.R", &[r#"outer: [".R", {"type": "R"}]"#]))]),
        ],
        expect![[r#"
            "string"
            {"type":"long","z":1.5,"a":[123456789012345678901234567890,1.0E10,0]}
            {"type":"fixed","name":"F","namespace":"x","size":2,"aliases":["Old","y.Old",".Old"]}
            {"type":"enum","name":"Město","namespace":"a-b","doc":"é\u001F/","symbols":["A"],"default":"A"}
            {"type":"record","name":"R","fields":[{"name":"a","type":"int","doc":"d","default":"wrong","order":"ignore","aliases":["b"],"p":1}]}
            {"type":"record","name":"R","fields":[{"name":"a","type":"float","default":"NaN"},{"name":"b","type":"long","default":9223372036854775807}]}
            {"type":"record","name":"R","namespace":"x","fields":[{"name":"a","type":{"type":"fixed","name":"F","namespace":"","size":1}},{"name":"b","type":["R","F"]}]}
            {"type":"record","name":"R","fields":[{"name":"a","type":{"type":"record","name":"R","namespace":"x","fields":[{"name":"outer","type":[".R","R"]}]}}]}
        "#]],
    );
}

#[test]
fn an_error_names_its_cause() {
    check(
        &[
            "",
            "{\n  \"type\": \"int\",\n}",
            r#""int" "long""#,
            "7",
            r#"{"type": {"type": "int"}}"#,
            r#"{"type": "array"}"#,
            r#"["int", ["long"]]"#,
            r#"["int", {"type": "int", "logicalType": "date"}]"#,
            r#"{"type": "enum", "name": "E", "symbols": ["A", "A"]}"#,
            r#"{"type": "enum", "name": "E", "symbols": ["A"], "default": "B"}"#,
            r#"{"type": "fixed", "name": "F", "size": -1}"#,
            r#"{"type": "fixed", "name": "int", "size": 1}"#,
            &record("R", &[r#"a-b: "int""#]),
            &record("R", &[r#"a: "int""#, r#"a: "long""#]),
            &record("R", &[r#"a: "int", "order": "up""#]),
            &record("R", &[r#"a: "double", "default": "many""#]),
            &record("x.R", &[format!("a: {}", record("S", &[r#"b: "Missing""#]))]),
            &record("R", &[format!("a: {}", record("R", &[r#"b: "int""#]))]),
        ],
        expect![[r#"
            error: invalid JSON at line 1, column 1: expected a value
            error: invalid JSON at line 3, column 1: expected a key in double quotes
            error: invalid JSON at line 1, column 7: expected the end of the text
            error: a type is a name, an object or an array, not 7
            error: a type needs a string as its 'type'
            error: the array has no 'items'
            error: a union cannot contain a union
            error: the union has 'int' twice
            error: the enum has the symbol 'A' twice
            error: the enum's default 'B' is not one of its symbols
            error: the 'size' of a fixed must be an integer from 0 to 2147483639
            error: the fixed cannot have the name of the primitive type 'int'
            error: field 'a-b': the name 'a-b' must start with a letter or '_', and have only those and digits
            error: the record 'R' has the field 'a' twice
            error: field 'a': its 'order' must be ascending, descending or ignore
            error: field 'a': its default 'many' is not a number
            error: field 'a.b': the type 'x.Missing' is not defined before its use, or in a reference
            error: field 'a': the type 'R' is defined twice
        "#]],
    );
}

#[test]
fn the_normalized_text_disregards_the_order_of_properties_and_aliases() {
    let one =
        parse(&record("R", &[r#"a: "double", "default": 1, "aliases": ["c", "b"], "q": {"y": 1, "x": 2}, "p": 0"#]));
    let two =
        parse(&record("R", &[r#"a: "double", "default": 1.0, "aliases": ["b", "c"], "p": 0, "q": {"x": 2, "y": 1}"#]));
    assert_ne!(one.canonical(), two.canonical());
    assert_eq!((one.normalized(), two.normalized()), (two.canonical(), two.canonical()));
}

#[test]
fn imported_types_stay_names_unless_they_are_resolved() {
    let (inner, outer) = (r#"{"type":"enum","name":"x.E","symbols":["A"]}"#, record("x.S", &[r#"e: "E""#]));
    let imports = [("x.E", inner), ("x.S", &outer), ("again", inner)].map(|(name, text)| Import { name, text });
    let schema = Schema::parse(&record("y.R", &[r#"s: "x.S""#, r#"e: "x.E""#]), &imports).unwrap();
    let resolved = schema.formatted("resolved").unwrap();
    expect![[r#"
        {"type":"record","name":"R","namespace":"y","fields":[{"name":"s","type":"x.S"},{"name":"e","type":"x.E"}]}
        {"type":"record","name":"R","namespace":"y","fields":[{"name":"s","type":{"type":"record","name":"S","namespace":"x","fields":[{"name":"e","type":{"type":"enum","name":"E","symbols":["A"]}}]}},{"name":"e","type":"x.E"}]}
    "#]].assert_eq(&format!("{}\n{resolved}\n", schema.canonical()));
    assert_eq!(parse(&resolved).incompatibilities(&schema), []);
    assert_eq!(schema.formatted("serialized"), None);
    assert_eq!(Schema::parse(r#""x.S""#, &imports).unwrap().canonical(), r#""x.S""#);
    let incomplete = Schema::parse(r#""x.S""#, &imports[1..]).map(|schema| schema.canonical());
    expect!["error: reference 'x.S': field 'e': the type 'x.E' is not defined before its use, or in a reference"]
        .assert_eq(&outcome(incomplete));
}
