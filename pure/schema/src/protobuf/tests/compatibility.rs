//! The verdict for each kind of change.

use super::*;
use expect_test::expect;

/// Each line is `WRITER => READER => KINDS`, with the bodies of a message.
fn check(syntax: fn(&str) -> String, cases: &str) {
    let schema =
        |body| parse(&syntax(&format!("message M {{ {body} }} message A {{}} message B {{}} enum E {{ Z = 0; }}")));
    for case in cases.lines() {
        let [writer, reader, kinds] = case.split("=>").collect::<Vec<_>>()[..] else { panic!("{case}") };
        let found: Vec<_> = schema(reader).incompatibilities(&schema(writer)).iter().map(|found| found.kind).collect();
        assert_eq!(found.join(" "), kinds.trim(), "{case}");
    }
}

#[test]
fn proto3_changes() {
    check(
        proto3,
        "int32 a = 1; bool b = 2; => uint64 renamed = 1; string c = 3; =>
        int32 a = 1; => E a = 1; =>
        int32 a = 1; => sint32 a = 1; => FIELD_SCALAR_KIND_CHANGED
        float a = 1; => double a = 1; => FIELD_SCALAR_KIND_CHANGED
        string a = 1; => bytes a = 1; =>
        bytes a = 1; => string a = 1; => FIELD_SCALAR_KIND_CHANGED
        A a = 1; => bytes a = 1; => FIELD_KIND_CHANGED
        A a = 1; => B a = 1; => FIELD_NAMED_TYPE_CHANGED
        repeated A a = 1; repeated string s = 2; => A a = 1; optional string s = 2; =>
        int32 a = 1; int32 b = 2; => repeated int32 a = 1; optional int32 b = 2; =>
        optional int32 a = 1; => repeated int32 a = 1; => FIELD_NUMERIC_LABEL_CHANGED
        repeated int32 a = 1; => int32 a = 1; => FIELD_NUMERIC_LABEL_CHANGED
        repeated int32 a = 1 [packed = false]; => int32 a = 1; =>
        map<int32, A> a = 1; map<bool, A> b = 2; => map<int64, A> renamed = 1; =>
        map<int32, A> a = 1; => map<string, A> a = 1; => FIELD_SCALAR_KIND_CHANGED
        map<int32, A> a = 1; => map<int32, B> a = 1; => FIELD_NAMED_TYPE_CHANGED
        map<int32, A> a = 1; => repeated A a = 1; => FIELD_KIND_CHANGED
        message X {} message Y {} enum F { V = 0; } => message Y {} message X {} message W {} =>
        message X {} => => MESSAGE_REMOVED
        message X { bool a = 1; } => message X { string a = 1; } => FIELD_SCALAR_KIND_CHANGED
        bool a = 1; => oneof o { bool a = 1; bool b = 2; } =>
        oneof o { bool a = 1; bool b = 2; } => oneof p { bool a = 1; bool b = 2; } =>
        oneof o { bool a = 1; bool b = 2; } => bool a = 1; bool b = 2; =>
        oneof o { bool a = 1; bool b = 2; } optional bool c = 3; => =>
        oneof o { bool a = 1; bool b = 2; } => oneof o { bool a = 1; } => ONEOF_FIELD_REMOVED
        bool a = 1; optional bool b = 2; => oneof o { bool a = 1; bool b = 2; } => MULTIPLE_FIELDS_MOVED_TO_ONEOF
        oneof o { bool a = 1; } bool b = 2; => oneof o { bool a = 1; bool b = 2; } => FIELD_MOVED_TO_EXISTING_ONEOF
        oneof o { bool a = 1; } oneof p { bool b = 2; } => oneof o { bool a = 1; bool b = 2; } => FIELD_MOVED_TO_EXISTING_ONEOF",
    );
}

#[test]
fn proto2_changes() {
    check(
        proto2,
        "=> required bool a = 1; => REQUIRED_FIELD_ADDED
        required bool a = 1; => => REQUIRED_FIELD_REMOVED
        required bool a = 1; => optional bool a = 1; => FIELD_NUMERIC_LABEL_CHANGED
        required string a = 1; => optional string a = 1; =>
        optional string a = 1; => required string a = 1; => REQUIRED_FIELD_ADDED
        optional group G = 1 {} => =>
        optional group G = 1 {} => message G {} optional G g = 1; => FIELD_KIND_CHANGED
        optional group G = 1 {} => optional group G = 1 { required A a = 1; } => REQUIRED_FIELD_ADDED
        enum F { X = 0; Y = 1; } optional F f = 1; => enum F { X = 0; } optional F f = 1; =>
        enum F { X = 0; Y = 1; } required F f = 1; => enum F { X = 0; } required F f = 1; => ENUM_CONST_REMOVED
        required int32 a = 1; => required E a = 1; => FIELD_SCALAR_KIND_CHANGED
        extensions 5; extend M { optional A a = 5; } => optional bool a = 5; => FIELD_KIND_CHANGED",
    );
}

#[test]
fn descriptions_name_the_field_also_in_imports() {
    let schema = |package: &str, street: &str| {
        let text =
            proto3(&format!("package {package}; import 'a'; message Order {{ geo.Address to = 3; Order next = 4; }}"));
        parse_with(&text, &[("a", &proto3(&format!("package geo; message Address {{ {street} street = 1; }}")))])
            .unwrap()
    };
    let found = schema("shop", "int32").incompatibilities(&schema("store", "string"));
    let lines: Vec<_> = found.iter().map(|found| format!("{}: {}", found.kind, found.description)).collect();
    expect![[r#"
        PACKAGE_CHANGED: The package is 'shop' in the reader and 'store' in the writer
        FIELD_SCALAR_KIND_CHANGED: The field 'street' (number 1) of message 'geo.Address' has the type int32 in the reader and string in the writer
        FIELD_NAMED_TYPE_CHANGED: The field 'to' (number 3) of message 'shop.Order' has the imported type 'geo.Address', which differs in the writer"#]].assert_eq(&lines.join("\n"));
}
