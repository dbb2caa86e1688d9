//! Parsing and printing.

use super::super::builtins;
use super::*;
use expect_test::expect;

#[test]
fn proto3_is_printed_from_its_descriptor() {
    let text = proto3(
        r#"package shop; import "google/protobuf/timestamp.proto";
        option java_package = "com.shop"; option java_multiple_files = true;
        enum State { option allow_alias = true; NEW = 0; OPEN = 0 [deprecated = true]; LOST = -1; reserved 5 to max; }
        // An order.
        message Order {
          reserved 9, 11 to 13; reserved "old";
          message Line { string sku = 1; }
          int64 order_id = 1 [json_name = "orderId"]; map<string, Line> lines = 2;
          oneof payment { string card = 4 [json_name = "pan"]; Empty cash = 3; }
          optional State state = 5; repeated sint32 deltas = 6 [packed = false];
          google.protobuf.Timestamp at = 7;
          message Note {}
        }
        message Empty {}
        service Shop { rpc Put(stream Order) returns (Empty); rpc Get(Empty) returns (stream Order) { option deprecated = true; } }"#,
    );
    expect![[r#"
        syntax = "proto3";
        package shop;

        import "google/protobuf/timestamp.proto";

        option java_multiple_files = true;
        option java_package = "com.shop";

        message Order {
          reserved 9, 11 to 13;
          reserved "old";

          message Line {
            string sku = 1;
          }

          int64 order_id = 1;
          map<string, .shop.Order.Line> lines = 2;

          oneof payment {
            string card = 4 [json_name = "pan"];
            .shop.Empty cash = 3;
          }

          optional .shop.State state = 5;
          repeated sint32 deltas = 6 [packed = false];
          .google.protobuf.Timestamp at = 7;

          message Note {}
        }
        message Empty {}
        enum State {
          reserved 5 to max;

          option allow_alias = true;

          NEW = 0;
          OPEN = 0 [deprecated = true];
          LOST = -1;
        }

        service Shop {
          rpc Put (stream .shop.Order) returns (.shop.Empty);
          rpc Get (.shop.Empty) returns (stream .shop.Order) {
            option deprecated = true;
          }
        }
    "#]]
    .assert_eq(&round_trip(&text));
}

#[test]
fn proto2_keeps_defaults_groups_extensions_and_custom_options() {
    let text = r#"package a.b; import "google/protobuf/descriptor.proto";
        message Rule { optional string text = 1; repeated int32 codes = 2; map<string, Rule> more = 3; optional group G = 4 { optional float f = 1; } }
        extend google.protobuf.FieldOptions { optional Rule rule = 5000; repeated string tag = 5001; }
        extend google.protobuf.ExtensionRangeOptions { optional int32 owner = 5000; }
        message M {
          required string s = 1 [default = "a\"\\\n\001ž", (tag) = "x", (tag) = "y", (rule).text = "t"];
          optional bytes b = 2 [default = "\xff\0", (rule) = { codes: 1 codes: -2 more { key: "z" } more { key: "a" value { G { f: -inf } } } }];
          optional double d = 3 [default = -inf]; optional float f = 4 [default = 1e30, debug_redact = true];
          repeated group Item = 5 { optional E e = 1 [default = TWO]; }
          oneof o { group Choice = 6 {} uint64 u = 7 [default = 0xffffffffffffffff]; }
          enum E { ONE = 1; TWO = 2; }
          extensions 100 to 199 [(owner) = 7]; extensions 500 to max;
          extend M { optional group Extra = 100 { optional bool on = 1; } }
        }"#;
    expect![[r#"
        syntax = "proto2";
        package a.b;

        import "google/protobuf/descriptor.proto";

        message Rule {
          optional string text = 1;
          repeated int32 codes = 2;
          map<string, .a.b.Rule> more = 3;
          optional group G = 4 {
            optional float f = 1;
          }
        }
        message M {
          required string s = 1 [default = "a\"\\\n\001ž", (a.b.rule) = { text: "t" }, (a.b.tag) = "x", (a.b.tag) = "y"];
          optional bytes b = 2 [default = "\377\000", (a.b.rule) = { codes: [1, -2], more: [{ key: "a", value: { G: { f: -inf } } }, { key: "z", value: {} }] }];
          optional double d = 3 [default = -inf];
          optional float f = 4 [default = 1e30, debug_redact = true];
          repeated group Item = 5 {
            optional .a.b.M.E e = 1 [default = TWO];
          }

          oneof o {
            group Choice = 6 {}
            uint64 u = 7 [default = 18446744073709551615];
          }
          extend .a.b.M {
            optional group Extra = 100 {
              optional bool on = 1;
            }
          }
          enum E {
            ONE = 1;
            TWO = 2;
          }

          extensions 100 to 199 [(a.b.owner) = 7];
          extensions 500 to max;
        }
        extend .google.protobuf.FieldOptions {
          optional .a.b.Rule rule = 5000;
          repeated string tag = 5001;
        }
        extend .google.protobuf.ExtensionRangeOptions {
          optional int32 owner = 5000;
        }
    "#]].assert_eq(&round_trip(text));
    expect![[r#"
        syntax = "proto2";
        package a.b;

        import "google/protobuf/descriptor.proto";

        message Rule {
          optional string text = 1;
          repeated int32 codes = 2;
          map<string, .a.b.Rule> more = 3;
          optional group G = 4 {
            optional float f = 1;
          }
        }
        message M {
          required string s = 1 [default = "a\"\\\n\001ž"];
          optional bytes b = 2 [default = "\377\000"];
          optional double d = 3 [default = -inf];
          optional float f = 4 [default = 1e30, debug_redact = true];
          repeated group Item = 5 {
            optional .a.b.M.E e = 1 [default = TWO];
          }

          oneof o {
            group Choice = 6 {}
            uint64 u = 7 [default = 18446744073709551615];
          }
          message Extra {
            optional bool on = 1;
          }
          enum E {
            ONE = 1;
            TWO = 2;
          }
        }
    "#]]
    .assert_eq(&parse(text).formatted("ignore_extensions").unwrap());
}

#[test]
fn a_shadowed_option_gets_a_leading_dot() {
    let text = proto3(
        "package a.a; import 'google/protobuf/descriptor.proto';
        extend google.protobuf.FileOptions { int32 level = 5000; } option (level) = 1;",
    );
    assert!(round_trip(&text).contains("option (.a.a.level) = 1;"));
}

#[test]
fn confluents_spellings_are_accepted() {
    let text = proto3(
        "package io.confluent.demo; message M {
          repeated .io.confluent.demo.M.TagsEntry tags = 1 [(confluent.field_meta) = { params: [{ key: 'k', value: 'v' }] }];
          message TagsEntry { option map_entry = true; string key = 1; int32 value = 2; }
          repeated Pair pairs = 2;
          message Pair { option map_entry = true; string key = 1; int32 value = 2; }
        }",
    );
    expect![[r#"
        syntax = "proto3";
        package io.confluent.demo;

        import "confluent/meta.proto";

        message M {
          map<string, int32> tags = 1 [(confluent.field_meta) = { params: [{ key: "k", value: "v" }] }];
          repeated .io.confluent.demo.M.Pair pairs = 2;

          message Pair {
            option map_entry = true;

            string key = 1;
            int32 value = 2;
          }
        }
    "#]]
    .assert_eq(&round_trip(&text));
}

#[test]
fn normalizing_disregards_order_but_keeps_message_indexes() {
    let one = proto3(
        "import 'google/type/date.proto'; import 'google/protobuf/any.proto'; enum E { Z = 0; B = 2; A = 1; }
        message M { reserved 8, 7; map<int32, E> b = 2; message N {} map<int32, E> a = 1; oneof o { bool y = 4; bool x = 3; } }",
    );
    let other = proto3(
        "import 'google/protobuf/any.proto'; import 'google/type/date.proto'; enum E { Z = 0; A = 1; B = 2; }
        message M { oneof o { bool x = 3; bool y = 4; } map<int32, .E> a = 1; message N {} map<int32, E> b = 2; reserved 7 to 8; }",
    );
    let (one, other) = (parse(&one), parse(&other));
    assert_ne!(one.canonical(), other.canonical());
    assert_eq!(one.normalized(), other.normalized());
    assert_eq!(parse(&one.normalized()).encode("{}", Some("M.N")), Ok(vec![4, 0, 2]));
}

#[test]
fn every_builtin_can_be_imported() {
    let standard =
        ["any", "api", "descriptor", "duration", "empty", "field_mask", "struct", "timestamp", "type", "wrappers"];
    let names = standard.map(|name| format!("google/protobuf/{name}.proto")).into_iter();
    let names = names.chain(builtins::FILES.map(|(name, _)| name.to_owned()));
    let imports: String = names.map(|name| format!("import '{name}';")).collect();
    let schema =
        parse(&proto3(&format!("{imports} message M {{ google.type.Money m = 1; confluent.type.Decimal d = 2; }}")));
    assert_eq!(schema.encode(r#"{"m":{"units":3},"d":{"scale":2}}"#, None), Ok(vec![0, 10, 2, 16, 3, 18, 2, 24, 2]));
}

#[test]
fn a_builtin_can_be_registered_and_referenced() {
    for name in ["google/protobuf/descriptor.proto", "google/protobuf/timestamp.proto"] {
        let stored = parse(&Base64::encode_string(&builtins::standard(name).unwrap().encode_to_vec())).canonical();
        assert!(parse_with(&proto3(&format!("import '{name}'; option go_package = 'x';")), &[(name, &stored)]).is_ok());
    }
    let own = proto3("package google.type; message Date { string text = 1; }");
    let text = proto3("import 'google/type/date.proto'; message M { google.type.Date date = 1; }");
    let schema = parse_with(&text, &[("google/type/date.proto", &own)]).unwrap();
    assert!(schema.encode(r#"{"date":{"text":"today"}}"#, None).is_ok());
}

#[test]
fn imports_may_be_serialized_and_public() {
    let base = serialized(&parse(&proto3("package base; message Id { int32 n = 1; }")));
    let imports = [("a", &base[..]), ("b", "import public 'a';"), ("c", "import public 'b';"), ("d", "import 'a';")];
    let schema =
        parse_with(&proto3("import weak 'd'; import public 'c'; message M { base.Id id = 1; }"), &imports).unwrap();
    let file = FileDescriptorProto::decode(&Base64::decode_vec(&serialized(&schema)).unwrap()[..]).unwrap();
    assert_eq!((file.name(), &file.dependency[..]), ("default", &["d".to_owned(), "c".to_owned()][..]));
    assert_eq!((&file.weak_dependency[..], &file.public_dependency[..]), (&[0][..], &[1][..]));
    assert_eq!(file.message_type[0].field[0].type_name(), ".base.Id");
    assert!(parse_with(&proto3("import 'd'; message M { base.Id id = 1; }"), &imports).is_err());
    assert_eq!(parse_with("import public 'a';", &imports).unwrap().encode(r#"{"n":1}"#, None), Ok(vec![0, 8, 1]));
}

#[test]
fn errors_say_what_and_where() {
    let message = proto2("message M { optional bytes b = 1; map<int32, int32> m = 2; }");
    let errors = [
        refusal(" "),
        refusal("// new\nedition = \"2019\"; message M {}"),
        refusal(&altered(&message, |file| file.syntax = Some("editions".to_owned()))),
        refusal("syntax = 'proto3';\nmessage M {\n  int32 a 1;\n}"),
        refusal("syntax = 'proto3';\nmessage M {\n  Missing a = 1;\n}"),
        refusal("import 'Cargo.toml';"),
        refusal("garbage"),
        refusal("message M { reserved 1 to 5, 3; }"),
        refusal("message M { option map_entry = true; }"),
        refusal(&altered(&message, |file| file.message_type[0].name = Some("A {} message B".to_owned()))),
        refusal(&altered(&message, |file| file.message_type[0].nested_type[0].field.clear())),
        refusal(&altered(&message, |file| file.message_type[0].field[0].default_value = Some("\\777".to_owned()))),
        refusal(&altered(&message, |file| {
            file.options.get_or_insert_default().uninterpreted_option.push(Default::default())
        })),
        refusal(
            "package google.protobuf; message FileOptions { optional int32 java_package = 1; } option java_package = 1;",
        ),
        parse_with("import 'a';", &[("a", "import 'b';"), ("b", "import public 'a';")]).err().unwrap(),
        parse_with("import 'a';", &[("a", "message {}")]).err().unwrap(),
    ];
    expect![[r#"
        the schema is empty
        the edition 2019 is not supported; use one of 2023, 2024
        the edition number 0 is not supported; use one of 2023, 2024
        line 3:11: expected '=', but found '1'
        line 3:3: name 'Missing' is not defined
        the import "Cargo.toml" is not built in, and the schema has no reference of that name
        neither .proto text nor a FileDescriptorProto in base64: invalid Base64 encoding
        M has reserved or extension ranges that overlap or are empty
        the map entry M must have only an integer or string key = 1 and a value = 2
        "A {} message B" is not a valid name
        the map entry M.MEntry must have only an integer or string key = 1 and a value = 2
        the default of the field M.b has an invalid escape
        neither .proto text nor a FileDescriptorProto in base64: field uninterpreted_option of google.protobuf.FileOptions: the data has the wire type of another field type
        the schema's options contradict their definitions
        the import "a" is circular
        in the import "a": line 1:9: expected an identifier, but found '{'"#]].assert_eq(&errors.join("\n"));
}
