//! Editions, and the other places where the libraries differ from protoc. `test/conform` checks the corpus with protoc.

use super::*;
use crate::frame::Payload;

pub fn corpus() -> impl Iterator<Item = (bool, &'static str)> {
    include_str!("dialects.txt")
        .lines()
        .filter_map(|line| line.split_once(' '))
        .map(|(word, text)| (word == "valid", text))
}

#[test]
fn the_verdicts_are_protocs() {
    for (is_valid, text) in corpus() {
        if is_valid {
            round_trip(text);
        } else {
            assert!(parse_with(text, &[]).is_err(), "{text}");
        }
    }
}

#[test]
fn an_edition_encodes_like_the_syntax_with_its_features() {
    let implicit = "message M { int32 _id = 1; int32 id = 2; repeated int32 r = 3; }";
    for (edition, older, json, bytes) in [
        (
            &*format!("option features.field_presence = IMPLICIT; {implicit}"),
            proto3(implicit),
            r#"{"_id":1,"id":0,"r":[1,2]}"#,
            &[0, 8, 1, 26, 2, 1, 2][..],
        ),
        (
            "option features.message_encoding = DELIMITED; option features.repeated_field_encoding = EXPANDED;
            message M { int32 a = 1 [features.field_presence = LEGACY_REQUIRED]; message G { repeated int32 r = 1; } G g = 2;
            map<int32, G> m = 3; int32 b = 4; }",
            proto2("message M { required int32 a = 1; optional group G = 2 { repeated int32 r = 1; }
            map<int32, G> m = 3; optional int32 b = 4; }"),
            r#"{"a":0,"g":{"r":[1,2]},"m":{"1":{"r":[]}},"b":0}"#,
            &[0, 8, 0, 19, 8, 1, 8, 2, 20, 26, 4, 8, 1, 18, 0, 32, 0],
        ),
    ] {
        let (edition, older) = (parse(&format!("edition = '2023'; {edition}")), parse(&older));
        for (reader, writer) in [(&edition, &older), (&older, &edition)] {
            assert_eq!(writer.encode(json, None).as_deref(), Ok(bytes));
            assert_eq!(reader.decode(Payload::new(bytes)).as_deref(), Ok(json));
            assert_eq!(reader.incompatibilities(writer), []);
        }
    }
}

#[test]
fn an_undeclared_option_stays_in_the_text_and_costs_no_other() {
    let text =
        proto3("option go_package = 'g'; message M { int32 a = 1 [(gone) = 1, (confluent.field_meta).tags = 'PII']; }");
    let schema = Schema::parse_lenient(&text, &[]).unwrap();
    assert_eq!(schema.canonical(), text);
    assert_eq!(serialized(&schema), serialized(&parse(&text.replace("(gone) = 1,", ""))));
    assert_eq!(refusal(&text), "the option (gone) is not declared in the schema or its imports");
    assert!(parse_with(&proto3("import 'm'; message N { M m = 1; }"), &[("m", &text)]).is_ok());
}
